//! Condenses the operator's plan into one row per validator, for the output of `peers`.
//!
//! A validator has many status conditions, and a row shows only the most important. The serialised names of [`Row`]'s
//! fields and [`Health`]'s variants are part of the JSON and YAML output.

use std::collections::BTreeSet;
use std::sync::Arc;

use jiff::Timestamp;
use serde::Serialize;

use super::live::Live;
use super::settings::OperatorState;
use crate::commands::network;
use crate::controller::cached_node::CachedNode;
use crate::controller::discovery::decide::Plan;
use crate::controller::model::conditions::{ConditionType, PeersReady};
use crate::controller::model::severity::{Condition, Severity};
use crate::controller::model::snapshot::Validator;
use crate::controller::model::{diagnosis, problems, upgrade_votes};
use crate::controller::rollout::needs::loaded_view;
use crate::controller::status::report::Report;
use crate::util::text::plain;

/// A validator's health, from best to worst. This determines the exit code of `--check`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) enum Health {
    /// The validator is healthy or suspended.
    #[serde(rename = "well")]
    Healthy,
    /// Something is pending, such as a restart.
    #[serde(rename = "waits")]
    Waiting,
    /// The user has to act.
    #[serde(rename = "wrong")]
    NeedsUser,
}

/// One validator in the output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Row {
    pub(crate) namespace: String,
    pub(crate) name: String,
    /// Display name of the network.
    pub(crate) network: String,
    /// The name of the peer list.
    pub(crate) list: String,
    pub(crate) pod: Option<String>,
    /// The user-managed StatefulSet, if the row is named after one of its pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stateful_set: Option<String>,
    /// The validator's address in the peer list, or `None` if it is not listed.
    pub(crate) address: Option<String>,
    /// Whether the pod is Ready, which means that it votes.
    pub(crate) ready: bool,
    /// Number of other members of the group.
    pub(crate) known: i32,
    /// Number of members that the pod loaded at start-up, including any that have since left. `None` if not reported.
    pub(crate) loaded: Option<i32>,
    /// Whether the pod loaded the current members, if that is known.
    pub(crate) up_to_date: Option<bool>,
    /// Reason of the pending restart, if any.
    pub(crate) pending_restart: Option<String>,
    /// The check of the gate that blocks the pending restart, if that is known. `docs/architecture.md` lists them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) check: Option<&'static str>,
    pub(crate) health: Health,
    /// The status in one word.
    pub(crate) status: String,
    /// The reason for the status, in a sentence.
    pub(crate) why: String,
    pub(crate) created: Timestamp,
    /// stellar-core's current state. Set only with `--live`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) live: Option<Live>,
}

impl Row {
    /// Returns the names that select this row on the command line.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        [&self.name].into_iter().chain(&self.stateful_set)
    }

    fn is_same_validator(&self, other: &Self) -> bool {
        self.namespace == other.namespace && self.name == other.name
    }

    /// Escapes control characters, because tenants control most of these strings.
    fn escaped(mut self) -> Self {
        // Every field is listed, so that a new field cannot be overlooked.
        let Self {
            namespace,
            name,
            network,
            list,
            pod,
            stateful_set,
            address,
            ready: _,
            known: _,
            loaded: _,
            up_to_date: _,
            pending_restart,
            check: _,
            health: _,
            status,
            why,
            created: _,
            live: _,
        } = &mut self;

        let required = [namespace, name, network, list, status, why];
        let optional = [pod, stateful_set, address, pending_restart];
        for text in required.into_iter().chain(optional.into_iter().flatten()) {
            *text = plain(text);
        }
        self
    }
}

/// Returns the rows of all validators, sorted by namespace and name, with control characters escaped.
pub(crate) fn rows(plans: &[(OperatorState, Plan)]) -> Vec<Row> {
    let mut rows = Vec::new();
    for (operator, plan) in plans {
        let observed = &operator.observed;
        for validator in &observed.snapshot.validators {
            if !validator.is_user_managed() {
                rows.push(stellar_node_row(validator, plan, operator).escaped());
            }
        }
        for (validator, ..) in observed.user_managed_nodes() {
            if let Some(row) = user_managed_row(validator, plan) {
                rows.push(row.escaped());
            }
        }
    }

    rows.sort_by(|a, b| (&a.namespace, &a.name).cmp(&(&b.namespace, &b.name)));
    rows
}

/// Marks the validators that have no pod because no operator has seen them.
///
/// This command computes the plan as if an operator were running, so these validators would appear to be starting.
pub(crate) fn mark_unseen(rows: &mut [Row], nodes: &[Arc<CachedNode>]) {
    let unseen: BTreeSet<(&str, &str)> = nodes
        .iter()
        .filter_map(|node| node.parsed())
        .filter(|node| network::has_no_conditions(node))
        .filter_map(|node| Some((node.metadata.namespace.as_deref()?, node.metadata.name.as_deref()?)))
        .collect();

    for row in rows {
        let is_waiting_for_pod = row.pod.is_none() && row.health == Health::Waiting;
        if is_waiting_for_pod && unseen.contains(&(row.namespace.as_str(), row.name.as_str())) {
            row.status = "NotSeen".to_owned();
            row.why = network::no_operator_message(&row.namespace);
        }
    }
}

fn stellar_node_row(validator: &Validator, plan: &Plan, operator: &OperatorState) -> Row {
    // A report is the status that the operator would write. `plan.reports` has only the part about peers, to which
    // `complete_report` adds recovery, upgrades and backups.
    let report = plan
        .reports
        .get(&validator.id)
        .map(|peering| plan.complete_report(&validator.id, Some(validator), peering.clone(), &operator.observed));
    let report = report.as_ref();
    let conditions = report.map_or_default(Report::conditions);
    let peers = report.map_or_default(|report| report.peering.peers.clone());

    // Only a valid spec has a hash. With `--no-node-controller`, another operator decides which specs are valid.
    let is_invalid = validator.spec_hash.is_none() && !operator.options.no_node_controller;
    let (status, message) = summarise(validator, &conditions, is_invalid);
    // This condition counts as healthy, so it never decides the status.
    let why = match conditions
        .iter()
        .find(|condition| condition.r#type == problems::SIDECAR)
    {
        Some(sidecar) => format!("{message}; {}", sidecar.message),
        None => message.to_owned(),
    };

    Row {
        namespace: validator.id.namespace.clone(),
        name: validator.id.name.clone(),
        network: validator.network.display_name().trim_matches('"').to_owned(),
        list: validator.list.name.clone(),
        pod: validator.pod.as_ref().map(|pod| pod.name.clone()),
        address: peers.address,
        ready: validator.is_voting(),
        known: peers.known,
        loaded: peers.loaded,
        stateful_set: None,
        up_to_date: loaded_view(validator).map(|loaded| plan.view(validator) == Some(loaded)),
        pending_restart: peers.pending_restart,
        check: blocking_check(validator, plan),
        health: if is_invalid {
            Health::NeedsUser
        } else {
            health(validator, &conditions)
        },
        status: status.to_owned(),
        why,
        created: validator.created,
        live: None,
    }
}

fn user_managed_row(validator: &Validator, plan: &Plan) -> Option<Row> {
    let (condition, peers) = plan.user_managed.statuses.get(&validator.id)?.clone();
    // The network is unknown until the sidecar has reported the node's identity.
    let network = match validator.public_key {
        Some(_) => validator.network.display_name().trim_matches('"').to_owned(),
        None => "-".to_owned(),
    };
    // A node is named after its StatefulSet, unless that StatefulSet may have several pods.
    let stateful_set = if validator.stateful_set() == validator.id.name {
        None
    } else {
        Some(validator.stateful_set().to_owned())
    };

    Some(Row {
        namespace: validator.id.namespace.clone(),
        name: validator.id.name.clone(),
        network,
        list: validator.list.name.clone(),
        pod: validator.pod.as_ref().map(|pod| pod.name.clone()),
        address: peers.address,
        ready: validator.is_voting(),
        known: peers.known,
        stateful_set,
        loaded: None,
        up_to_date: None,
        pending_restart: peers.pending_restart,
        check: blocking_check(validator, plan),
        health: match condition.severity {
            Severity::Healthy => Health::Healthy,
            Severity::Waiting => Health::Waiting,
            Severity::NeedsUser => Health::NeedsUser,
        },
        status: condition.reason.to_owned(),
        why: condition.message,
        created: validator.created,
        live: None,
    })
}

fn blocking_check(validator: &Validator, plan: &Plan) -> Option<&'static str> {
    plan.rollout.hold(&validator.id).map(|hold| hold.check.name())
}

fn health(validator: &Validator, conditions: &[Condition<'_>]) -> Health {
    match conditions.iter().map(|condition| condition.severity).max() {
        Some(Severity::NeedsUser) => Health::NeedsUser,
        _ if validator.deleting => Health::Waiting,
        Some(Severity::Waiting) if !validator.suspended => Health::Waiting,
        _ => Health::Healthy,
    }
}

/// Returns the status word and the message for a StellarNode's row.
fn summarise<'a>(validator: &Validator, conditions: &'a [Condition<'a>], is_invalid: bool) -> (&'a str, &'a str) {
    // A deletion cannot complete while the pod is on a lost machine.
    let is_machine_lost = conditions.iter().any(|condition| condition.r#type == problems::MACHINE);
    if validator.deleting && !is_machine_lost {
        return ("Deleting", "the StellarNode is being deleted");
    }
    if is_invalid {
        let message = "the spec is invalid: see the StellarNode's ConfigInvalid condition";
        return ("ConfigInvalid", message);
    }

    // A healthy validator shows the state of its peers.
    let peers_ready = conditions
        .iter()
        .find(|condition| condition.has_type(ConditionType::PeersReady));
    let Some(condition) = diagnosis::diagnose(conditions.iter().copied()).or(peers_ready.copied()) else {
        return ("", "");
    };

    // The state of the pod may explain why it has not reported its peers.
    if condition.reason == <&str>::from(PeersReady::NotReported) {
        match &validator.pod {
            None => return ("Starting", "the validator has no pod yet"),
            Some(pod) if pod.deleting => {
                return (
                    "Stopping",
                    "the pod is stopping, and a new pod follows once it has stopped",
                );
            }
            Some(_) => {}
        }
    }

    // The `Upgraded` condition is shown with one status word, whatever its reason.
    if condition.r#type == upgrade_votes::CONDITION {
        return ("UpgradeRefused", condition.message);
    }
    (condition.reason, condition.message)
}

/// Returns the new and changed rows. A removed row is included with its last values and the status `Gone`.
pub(crate) fn changes(previous: &[Row], current: &[Row]) -> Vec<Row> {
    let mut changed: Vec<Row> = current.iter().filter(|row| !previous.contains(row)).cloned().collect();

    for row in previous {
        if !current.iter().any(|other| other.is_same_validator(row)) {
            changed.push(Row {
                status: "Gone".to_owned(),
                why: "the validator no longer exists".to_owned(),
                ready: false,
                ..row.clone()
            });
        }
    }
    changed
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::commands::peers::table::Table;
    use crate::commands::peers::{dry_run, stored};
    use crate::controller::Options;
    use crate::controller::discovery::decide::make_plan;
    use crate::controller::model::ledger_condition::{LedgerCondition, LedgerReason};
    use crate::controller::model::observed::Observed;
    use crate::controller::samples::{member, snapshot, workload_mut};

    #[test]
    fn row_shows_stored_ledger_condition_when_user_must_act_or_pvcs_are_unread() {
        for (reason, may_read_pvcs, expected_health) in [
            (LedgerReason::Forked, true, Some(Health::NeedsUser)),
            (LedgerReason::NeedsConfirmation, false, Some(Health::NeedsUser)),
            (LedgerReason::Halted, false, Some(Health::NeedsUser)),
            (LedgerReason::Recovering, false, Some(Health::Waiting)),
            (LedgerReason::Halted, true, Some(Health::NeedsUser)),
            (LedgerReason::Recovering, true, None),
        ] {
            let mut validator = member("a", "10.0.0.1");
            validator.spec_hash = Some("built".to_owned());
            workload_mut(&mut validator).spec_hash = validator.spec_hash.clone();
            let id = validator.id.clone();
            let mut observed = Observed::from(snapshot(vec![validator]));
            observed.snapshot.validator_mut(&id).volume.ledger_condition =
                Some(LedgerCondition::new(reason, "the cause"));
            let unread_namespace = (!may_read_pvcs).then(|| id.namespace.clone());
            let options = Options::default();
            let mut plan = make_plan(&observed, &options);

            stored::fill_in(&mut plan, &observed, &[], &unread_namespace.into_iter().collect());
            let operator = OperatorState {
                options,
                observed,
                unread_slots_namespace: None,
            };
            let plans = [(operator, plan)];
            let row = rows(&plans).remove(0);

            let case = format!("{reason:?}, may read PVCs: {may_read_pvcs}");
            let is_shown = row.status == reason.as_str() && row.why == "the cause";
            assert_eq!(is_shown.then_some(row.health), expected_health, "{case}: {row:?}");
            assert_eq!(dry_run::render(&plans).contains("the cause"), is_shown, "{case}");
        }
    }

    #[test]
    fn row_asks_for_an_operator_when_none_has_written_the_status() {
        let mut validator = member("a", "10.0.0.1");
        validator.pod = None;
        validator.workload = None;
        validator.spec_hash = Some("built".to_owned());
        let namespace = validator.id.namespace.clone();
        let observed = Observed::from(snapshot(vec![validator]));
        let options = Options::default();
        let plan = make_plan(&observed, &options);
        let operator = OperatorState {
            options,
            observed,
            unread_slots_namespace: None,
        };
        let plans = [(operator, plan)];
        let advice = format!("an operator must watch the namespace {namespace}");

        let written_status = json!({ "conditions": [{ "type": "Joined", "status": "False" }] });
        for (case, status, has_advice) in [
            ("default status", json!({ "observedGeneration": -1 }), true),
            ("written status", written_status, false),
        ] {
            let node = json!({
                "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode",
                "metadata": { "name": "a", "namespace": namespace }, "status": status,
                "spec": { "nodeType": "Validator", "network": "A b", "version": "27" },
            });
            let mut rows = rows(&plans);

            mark_unseen(&mut rows, &[Arc::new(serde_json::from_value(node).unwrap())]);

            assert_eq!(rows[0].why.ends_with(&advice), has_advice, "{case}: {rows:?}");
        }
    }

    #[test]
    fn every_output_format_escapes_terminal_control_characters() {
        let untrusted = "a\u{1b}[2J\r\nb\u{9b}1m\u{202e}";
        let row = Row {
            stateful_set: None,
            namespace: untrusted.to_owned(),
            name: untrusted.to_owned(),
            network: untrusted.to_owned(),
            list: untrusted.to_owned(),
            pod: Some(untrusted.to_owned()),
            address: Some(untrusted.to_owned()),
            ready: true,
            known: 1,
            loaded: Some(1),
            up_to_date: Some(true),
            pending_restart: Some(untrusted.to_owned()),
            check: None,
            health: Health::Healthy,
            status: untrusted.to_owned(),
            why: untrusted.to_owned(),
            created: Timestamp::UNIX_EPOCH,
            live: None,
        };

        let rows = [row.escaped()];

        let table = |with_header| Table::new(true).render(&rows, with_header, Timestamp::UNIX_EPOCH);
        for (format, output) in [
            ("table", table(true)),
            ("JSON", serde_json::to_string_pretty(&rows).unwrap()),
            ("YAML", serde_saphyr::to_string(&rows).unwrap()),
        ] {
            assert!(output.lines().all(|line| line == plain(line)), "{format}: {output:?}");
        }
        assert_eq!(table(false).lines().count(), 1);
    }
}
