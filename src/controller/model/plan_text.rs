//! Describes a plan for recovering a halted network to the user who has to confirm it.
//!
//! The `Ledger` condition and the `stellar-operator recover` command share this text, so that they always agree.
//! Older releases of `recover` split that condition's message at the first ". " and at "To confirm" (see
//! `recovery::conditions::for_plan`). So a role must not contain ". ", and no text here may contain "To confirm".

use crate::crd::{RecoveryPlan, RecoveryRole};

/// Returns `true` if the plan starts a new history. Ledger 1 is the genesis ledger.
fn starts_from_genesis(plan: &RecoveryPlan) -> bool {
    plan.ledger <= 1
}

/// Describes what a validator does in the recovery. Each validator has a copy of the plan with its own role.
pub(crate) fn describe_role(plan: &RecoveryPlan) -> String {
    let RecoveryPlan { source, ledger, .. } = plan;
    match plan.role {
        RecoveryRole::Continue if starts_from_genesis(plan) => "it begins a new ledger".to_owned(),
        RecoveryRole::Continue => "it goes on from there".to_owned(),
        RecoveryRole::Restore => format!("it restores ledger {ledger} from the backup"),
        RecoveryRole::Follow => format!("it follows {source} to ledger {ledger}"),
        RecoveryRole::CatchUp => format!("it joins once the others vote from ledger {ledger}"),
    }
}

/// Lists the risks of confirming the plan. The list can be empty only if the plan is proven to lose no ledger.
pub(crate) fn describe_risks(plan: &RecoveryPlan) -> Vec<String> {
    let mut risks = Vec::new();

    // Data that is lost.
    let next = plan.ledger.saturating_add(1);
    if starts_from_genesis(plan) {
        risks.push("The network starts over, without any accounts that it had.".to_owned());
    }
    match plan.lost_up_to {
        Some(last) => risks.push(format!(
            "Ledgers {next} to {last} were closed and are lost, and later ones may be. Their numbers are used again."
        )),
        None if plan.lossless || starts_from_genesis(plan) => {}
        None => risks.push(format!(
            "Ledgers from {next} on may have been closed. They would be lost, and their numbers used again."
        )),
    }

    // Validators that could continue the old history.
    if plan.from_backup {
        risks.push("The old validators must run nowhere, now or later: they would be a second network.".to_owned());
    }
    if !plan.not_compared.is_empty() {
        let names = plan.not_compared.join(", ");
        risks.push(format!("Not compared: {names}. Wipe such a volume before it returns."));
    }

    // Effects on Horizon and RPC nodes.
    if !plan.lossless {
        risks.push("The operator stops any Horizon and RPC of this namespace first. Stop others yourself.".to_owned());
    }
    if !plan.needs_reset.is_empty() {
        risks.push(format!(
            "These need a reset afterwards: {}.",
            plan.needs_reset.join(", ")
        ));
    }

    if plan.replaces_quorum_set {
        risks.push("The quorum set becomes that of the present validators.".to_owned());
    }
    if plan.original_runs {
        risks.push("Another namespace runs a validator with one of these seeds: stop it first.".to_owned());
    }

    risks
}

/// Returns a message if the quorum sets need validators that are not part of the plan.
pub(crate) fn describe_missing_validators(plan: &RecoveryPlan) -> Option<String> {
    if plan.lacks.is_empty() {
        return None;
    }

    let names = plan.lacks.join(", ");
    Some(format!(
        "The quorum sets cannot be met without {names}. Resume or create them, or take them out of \
         spec.validatorConfig.quorumSet of each validator."
    ))
}
