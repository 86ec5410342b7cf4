//! Describes a plan for recovering a halted network to the user who has to confirm it.
//!
//! The `Ledger` condition and the `stellar-operator recover` command share this text, so that they always agree.

use crate::crd::{RecoveryPlan, RecoveryRole};

/// The section of the manual that tells several parties how to recover together.
pub(crate) const SEVERAL_PARTIES: &str = "docs/recovery.md, \"Several parties\"";

/// Returns `true` if the plan starts a new history. Ledger 1 is the genesis ledger.
fn starts_from_genesis(plan: &RecoveryPlan) -> bool {
    plan.ledger <= 1
}

/// Describes what a validator does in the recovery. Each validator has a copy of the plan with its own role.
///
/// The text completes a line such as "validator-1: its volume holds ledger 338; ...".
pub(crate) fn describe_role(plan: &RecoveryPlan) -> String {
    let RecoveryPlan { source, ledger, .. } = plan;
    match plan.role {
        RecoveryRole::Continue if starts_from_genesis(plan) => "it starts from the genesis ledger".to_owned(),
        RecoveryRole::Continue => "it resumes from that ledger".to_owned(),
        RecoveryRole::Restore if plan.from_trusted_archive => {
            format!("it restores ledger {ledger} from a trusted archive")
        }
        RecoveryRole::Restore => format!("it restores ledger {ledger} from the backup"),
        RecoveryRole::Follow => format!("it follows {source} to ledger {ledger}"),
        RecoveryRole::CatchUp => format!("it catches up once the other validators resume from ledger {ledger}"),
    }
}

/// Lists the risks of confirming the plan. The list can be empty only if the plan is proven to lose no ledger.
pub(crate) fn describe_risks(plan: &RecoveryPlan) -> Vec<String> {
    let mut risks = Vec::new();

    // Data that is lost.
    let next = plan.ledger.saturating_add(1);
    if starts_from_genesis(plan) {
        risks.push("The network starts over from the genesis ledger, and all its accounts are lost.".to_owned());
    }
    // `lost_up_to` is set only if ledgers after the plan's are known to have closed.
    match plan.lost_up_to {
        Some(last) => risks.push(format!(
            "Ledgers {next} to {last} were closed and are lost, as are any later ledgers. Their numbers will be \
             reused."
        )),
        None if plan.lossless || starts_from_genesis(plan) => {}
        None => risks.push(format!(
            "Ledgers from {next} on may have been closed. They would be lost, and their numbers reused."
        )),
    }

    // Validators that could continue the old history.
    if plan.from_backup {
        risks.push(
            "Stop any old copies of these validators and never start them again: they would fork the network."
                .to_owned(),
        );
    }
    if !plan.not_compared.is_empty() {
        let names = plan.not_compared.join(", ");
        risks.push(format!(
            "Not compared: {names}. Confirming discards any newer ledgers on their volumes, so wipe those volumes \
             before their validators start again."
        ));
    }

    if !plan.outside.is_empty() && !plan.lossless {
        let keys = plan.outside.join(", ");
        risks.push(format!(
            "Validators outside this group may have newer ledgers: {keys}. If they are voting, nothing is lost, and \
             this group catches up with them. Otherwise, confirm only if no other party has a newer ledger \
             ({SEVERAL_PARTIES})."
        ));
    }

    // Effects on Horizon and RPC nodes.
    if !plan.lossless {
        risks.push(
            "The operator stops any Horizon and RPC nodes in this namespace first. Stop this network's other Horizon \
             and RPC nodes yourself."
                .to_owned(),
        );
    }
    if !plan.needs_reset.is_empty() {
        let names = plan.needs_reset.join(", ");
        risks.push(format!(
            "These Horizon or RPC nodes need a data reset afterwards: {names}."
        ));
    }

    if plan.replaces_quorum_set {
        risks.push("The generated quorum set will contain only the remaining validators.".to_owned());
    }
    let is_seed_running_elsewhere = plan.original_runs;
    if is_seed_running_elsewhere {
        risks.push(
            "Another namespace runs a validator with the same seed as a validator in this plan (both have the same \
             status.peers.publicKey). Stop the validator in that namespace first, or the network will fork."
                .to_owned(),
        );
    }

    risks
}

/// Returns a message if the quorum sets need validators that are not part of the plan.
pub(crate) fn describe_missing_validators(plan: &RecoveryPlan) -> Option<String> {
    let missing_validators = &plan.lacks;
    if missing_validators.is_empty() {
        return None;
    }

    let names = missing_validators.join(", ");
    Some(format!(
        "The quorum sets cannot be met without {names}. Resume or create those validators, or remove them from \
         spec.validatorConfig.quorumSet of each validator."
    ))
}
