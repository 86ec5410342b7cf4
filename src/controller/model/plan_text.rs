//! A recovery plan in words. The condition `Ledger` and `stellar-operator recover` say the same.

use crate::crd::{RecoveryPlan, RecoveryRole};

/// What one validator does.
pub(crate) fn describe_role(plan: &RecoveryPlan) -> String {
    let RecoveryPlan { source, ledger, .. } = plan;
    match plan.role {
        RecoveryRole::Continue if *ledger <= 1 => "it begins a new ledger".to_owned(),
        RecoveryRole::Continue => "it goes on from there".to_owned(),
        RecoveryRole::Restore => format!("it restores ledger {ledger} from the backup"),
        RecoveryRole::Follow => format!("it follows {source} to ledger {ledger}"),
        RecoveryRole::CatchUp => format!("it joins once the others vote from ledger {ledger}"),
    }
}

/// What a confirmation may cost, a sentence each. It is empty only for a plan that provably loses no ledger.
pub(crate) fn describe_risks(plan: &RecoveryPlan) -> Vec<String> {
    let mut risks = Vec::new();
    let next = plan.ledger.saturating_add(1);
    if plan.ledger <= 1 {
        risks.push("The network starts over, without any accounts that it had.".to_owned());
    }
    match plan.lost_up_to {
        Some(last) => risks.push(format!(
            "Ledgers {next} to {last} were closed and are lost, and later ones may be. Their numbers are used again."
        )),
        None if plan.lossless || plan.ledger <= 1 => {}
        None => risks.push(format!(
            "Ledgers from {next} on may have been closed. They would be lost, and their numbers used again."
        )),
    }
    if plan.from_backup {
        risks.push("The old validators must run nowhere, now or later: they would be a second network.".to_owned());
    }
    if !plan.not_compared.is_empty() {
        let names = plan.not_compared.join(", ");
        risks.push(format!("Not compared: {names}. Wipe such a volume before it returns."));
    }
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

/// Why the validators of a plan cannot vote, and what to edit; `None` if they can.
pub(crate) fn describe_missing_validators(plan: &RecoveryPlan) -> Option<String> {
    (!plan.lacks.is_empty()).then(|| {
        format!(
            "The quorum sets cannot be met without {}. Resume or create them, or take them out of \
             spec.validatorConfig.quorumSet of each validator.",
            plan.lacks.join(", ")
        )
    })
}
