//! One row per validator, with the operator's data about it. Pure.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use jiff::Timestamp;
use serde::Serialize;

use super::live::Live;
use super::settings::OperatorState;
use crate::commands::network;
use crate::controller::discovery::decide::Plan;
use crate::controller::model::conditions::{ConditionType, PeersReady};
use crate::controller::model::severity::{Condition, Severity};
use crate::controller::model::snapshot::Validator;
use crate::controller::model::{ledger_condition, problems, upgrade_votes};
use crate::controller::rollout::needs::loaded_view;
use crate::controller::status::report::Report;
use crate::crd::GuardedNode;
use crate::util::text::plain;

/// How a validator is, for `--check`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Health {
    /// Nothing is to be done, or it is suspended.
    Well,
    /// Something is still to happen, such as a restart.
    Waits,
    /// A person has to act.
    Wrong,
}

/// One validator in the output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Row {
    pub(crate) namespace: String,
    pub(crate) name: String,
    /// Display name of the network.
    pub(crate) network: String,
    /// The ConfigMap of its peer group.
    pub(crate) list: String,
    pub(crate) pod: Option<String>,
    /// Its StatefulSet, if that has several pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stateful_set: Option<String>,
    pub(crate) address: Option<String>,
    /// Whether the pod is Ready, which means that it votes.
    pub(crate) ready: bool,
    /// Number of other members of the group.
    pub(crate) known: i32,
    /// Number of members that its pod loaded at its start, those that have left since included; `None` without a
    /// report.
    pub(crate) loaded: Option<i32>,
    /// Whether its pod loaded the present members; `None` if that is not known.
    pub(crate) up_to_date: Option<bool>,
    /// Reason of the pending restart, if any.
    pub(crate) pending_restart: Option<String>,
    pub(crate) health: Health,
    /// The status in one word.
    pub(crate) status: String,
    /// The reason for the status, in a sentence.
    pub(crate) why: String,
    pub(crate) created: Timestamp,
    /// What its stellar-core says, with `--live`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) live: Option<Live>,
}

impl Row {
    /// The names by which a user can ask for it.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        [&self.name].into_iter().chain(&self.stateful_set)
    }

    /// Escapes control characters in all texts.
    fn plain(mut self) -> Self {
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
            health: _,
            status,
            why,
            created: _,
            live: _,
        } = &mut self;
        let texts = [namespace, name, network, list, status, why].into_iter();
        for text in texts.chain([pod, stateful_set, address, pending_restart].into_iter().flatten()) {
            *text = plain(text);
        }
        self
    }
}

/// The rows of all validators, sorted by namespace and name, with control characters escaped.
pub(crate) fn rows(parts: &[(OperatorState, Plan)]) -> Vec<Row> {
    let mut rows: Vec<Row> = parts
        .iter()
        .flat_map(|(part, plan)| {
            let validators = part.observed.snapshot.validators.iter();
            let nodes = validators.filter(|validator| !part.observed.roster.is_user_managed(validator));
            let guests = part
                .observed
                .user_managed_nodes()
                .filter_map(|(validator, ..)| row_of_guest(validator, plan));
            nodes
                .map(|validator| row(validator, plan, part))
                .chain(guests)
                .map(Row::plain)
        })
        .collect();
    rows.sort_by(|a, b| (&a.namespace, &a.name).cmp(&(&b.namespace, &b.name)));
    rows
}

/// Says of each validator that waits for its first pod whether an operator has seen it. The decision assumes one.
pub(crate) fn mark_unseen(rows: &mut [Row], nodes: &[Arc<GuardedNode>]) {
    let nodes = nodes.iter().filter_map(|node| node.0.as_ref().ok());
    let unseen: BTreeSet<(&str, &str)> = nodes
        .filter(|node| network::is_unseen(node))
        .filter_map(|node| node.metadata.namespace.as_deref().zip(node.metadata.name.as_deref()))
        .collect();
    for row in rows {
        if row.pod.is_none() && row.health == Health::Waits && unseen.contains(&(&*row.namespace, &*row.name)) {
            (row.status, row.why) = ("NotSeen".to_owned(), network::unseen_message(&row.namespace));
        }
    }
}

fn row(validator: &Validator, plan: &Plan, part: &OperatorState) -> Row {
    let report = plan.reports.get(&validator.id).cloned();
    let report = report.map(|base| plan.complete_report(&validator.id, Some(validator), base, &part.observed));
    let report = report.as_ref();
    let conditions = report.map(Report::conditions).unwrap_or_default();
    // Another operator has other rules for its StellarNodes.
    let is_invalid = validator.spec_hash.is_none() && !part.options.no_node_controller;
    let peers = report.map(|report| report.base.peers.clone()).unwrap_or_default();
    let (status, why) = if is_invalid && !validator.deleting {
        let why = "no objects can be built from its spec: its condition ConfigInvalid says why";
        ("ConfigInvalid".to_owned(), why.to_owned())
    } else {
        status(validator, &conditions)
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
        up_to_date: loaded_view(validator).map(|view| plan.view(validator) == Some(view)),
        pending_restart: peers.pending_restart,
        health: if is_invalid {
            Health::Wrong
        } else {
            health(validator, &conditions)
        },
        status,
        why,
        created: validator.created,
        live: None,
    }
}

fn row_of_guest(validator: &Validator, plan: &Plan) -> Option<Row> {
    let (condition, peers) = plan.user_managed.statuses.get(&validator.id)?.clone();
    Some(Row {
        namespace: validator.id.namespace.clone(),
        name: validator.id.name.clone(),
        network: match validator.public_key {
            Some(_) => validator.network.display_name().trim_matches('"').to_owned(),
            None => "-".to_owned(),
        },
        list: validator.list.name.clone(),
        pod: validator.pod.as_ref().map(|pod| pod.name.clone()),
        address: peers.address,
        ready: validator.is_voting(),
        known: peers.known,
        stateful_set: Some(validator.stateful_set().to_owned()).filter(|set| *set != validator.id.name),
        loaded: None,
        up_to_date: None,
        pending_restart: peers.pending_restart,
        health: match condition.severity {
            Severity::Healthy => Health::Well,
            Severity::Waiting => Health::Waits,
            Severity::NeedsUser => Health::Wrong,
        },
        status: condition.reason.to_owned(),
        why: condition.message,
        created: validator.created,
        live: None,
    })
}

fn health(validator: &Validator, conditions: &[Condition<'_>]) -> Health {
    match conditions.iter().map(|one| one.severity).max() {
        Some(Severity::NeedsUser) => Health::Wrong,
        _ if validator.deleting => Health::Waits,
        Some(Severity::Waiting) if !validator.suspended => Health::Waits,
        _ => Health::Well,
    }
}

/// Reason and message of the gravest condition. Among equals, the more urgent type comes first.
fn status(validator: &Validator, conditions: &[Condition<'_>]) -> (String, String) {
    let order = [
        ConditionType::SeedInUse.as_str(),
        ledger_condition::CONDITION,
        ConditionType::PodBlocked.as_str(),
        problems::PROTOCOL,
        problems::STORAGE,
        upgrade_votes::CONDITION,
        ConditionType::RolloutStalled.as_str(),
        ConditionType::Joined.as_str(),
        ConditionType::PeersReady.as_str(),
        ConditionType::UpdatePending.as_str(),
        ConditionType::PeerGroupJoined.as_str(),
    ];
    let rank = |one: &Condition<'_>| order.iter().take_while(|r#type| **r#type != one.r#type).count();
    let telling = conditions.iter().filter(|one| {
        (one.severity > Severity::Healthy || one.has_type(ConditionType::PeersReady))
            && !one.has_type(ConditionType::Reconciling)
    });
    let gravest = telling.min_by_key(|one| (Reverse(one.severity), rank(one)));
    let is_silent = gravest.is_some_and(|one| one.reason == <&str>::from(PeersReady::NotReported));
    let (status, why) = match (gravest, &validator.pod) {
        _ if validator.deleting => ("Deleting", "it is being deleted"),
        (_, None) if is_silent => ("Starting", "it has no pod yet"),
        (_, Some(pod)) if is_silent && pod.deleting => ("Stopping", "its pod is stopping, and a new one follows"),
        (Some(one), _) if one.r#type == upgrade_votes::CONDITION => ("UpgradeRefused", one.message),
        (Some(one), _) => (one.reason, one.message),
        (None, _) => ("", ""),
    };
    (status.to_owned(), why.to_owned())
}

/// New and changed rows. A removed row appears with its last values and the status Gone.
pub(crate) fn changes(before: &[Row], now: &[Row]) -> Vec<Row> {
    let is_same = |a: &Row, b: &Row| a.namespace == b.namespace && a.name == b.name;
    let mut changed: Vec<Row> = now.iter().filter(|row| !before.contains(row)).cloned().collect();
    let gone = before
        .iter()
        .filter(|row| !now.iter().any(|other| is_same(row, other)))
        .cloned()
        .map(|row| Row {
            status: "Gone".to_owned(),
            why: "it is no longer there".to_owned(),
            ready: false,
            ..row
        });
    changed.extend(gone);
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
    use crate::controller::observe::observed::Observed;
    use crate::controller::samples::{member, snapshot};

    #[test]
    fn a_stored_ledger_counts_where_the_command_cannot_know_better() {
        for (reason, may_read_claims, expected) in [
            (LedgerReason::Forked, true, Some(Health::Wrong)),
            (LedgerReason::NeedsConfirmation, false, Some(Health::Wrong)),
            (LedgerReason::Halted, false, Some(Health::Wrong)),
            (LedgerReason::Recovering, false, Some(Health::Waits)),
            (LedgerReason::Halted, true, Some(Health::Wrong)),
            (LedgerReason::Recovering, true, None),
        ] {
            let mut validator = member("a", "10.0.0.1");
            validator.spec_hash = Some("built".to_owned());
            crate::controller::samples::workload(&mut validator).spec_hash = validator.spec_hash.clone();
            let (id, options) = (validator.id.clone(), Options::default());
            let mut observed = Observed::from(snapshot(vec![validator]));
            let unread = (!may_read_claims).then(|| id.namespace.clone());
            observed.roster.get_mut(&id).volume.ledger_condition = Some(LedgerCondition::new(reason, "the cause"));
            let mut plan = make_plan(&observed, &options);
            stored::fill_in(&mut plan, &observed, &[], &unread.into_iter().collect());
            let part = OperatorState {
                options,
                observed,
                unread_slots: None,
            };
            let parts = [(part, plan)];
            let row = rows(&parts).remove(0);
            let is_shown = (row.status.as_str(), row.why.as_str()) == (reason.as_str(), "the cause");
            assert_eq!(is_shown.then_some(row.health), expected, "{row:?}");
            assert_eq!(dry_run::render(&parts).contains("the cause"), is_shown);
        }
    }

    #[test]
    fn a_namespace_that_no_operator_watches_is_named() {
        let mut validator = member("a", "10.0.0.1");
        (validator.pod, validator.workload) = (None, None);
        validator.spec_hash = Some("built".to_owned());
        let (namespace, options) = (validator.id.namespace.clone(), Options::default());
        let observed = Observed::from(snapshot(vec![validator]));
        let plan = make_plan(&observed, &options);
        let part = OperatorState {
            options,
            observed,
            unread_slots: None,
        };
        let parts = [(part, plan)];
        let seen = json!({ "conditions": [{ "type": "Joined", "status": "False" }] });
        for (status, is_named) in [(json!({ "observedGeneration": -1 }), true), (seen, false)] {
            let node = json!({
                "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode",
                "metadata": { "name": "a", "namespace": namespace }, "status": status,
                "spec": { "nodeType": "Validator", "network": "A b", "version": "27" },
            });
            let mut rows = rows(&parts);
            mark_unseen(&mut rows, &[Arc::new(serde_json::from_value(node).unwrap())]);
            let words = format!("an operator must watch the namespace {namespace}");
            assert_eq!(rows[0].why.ends_with(&words), is_named, "{rows:?}");
        }
    }

    #[test]
    fn no_text_of_a_tenant_is_obeyed_by_a_terminal() {
        let evil = "a\u{1b}[2J\r\nb\u{9b}1m\u{202e}";
        let row = Row {
            stateful_set: None,
            namespace: evil.to_owned(),
            name: evil.to_owned(),
            network: evil.to_owned(),
            list: evil.to_owned(),
            pod: Some(evil.to_owned()),
            address: Some(evil.to_owned()),
            ready: true,
            known: 1,
            loaded: Some(1),
            up_to_date: Some(true),
            pending_restart: Some(evil.to_owned()),
            health: Health::Well,
            status: evil.to_owned(),
            why: evil.to_owned(),
            created: Timestamp::UNIX_EPOCH,
            live: None,
        };
        let rows = [row.plain()];
        let shown = [
            Table::new(true).render(&rows, true, Timestamp::UNIX_EPOCH),
            serde_json::to_string_pretty(&rows).unwrap(),
            serde_saphyr::to_string(&rows).unwrap(),
        ];
        for shown in shown {
            let lines: Vec<String> = shown.lines().map(str::to_owned).collect();
            assert!(lines.iter().all(|line| *line == plain(line)), "{shown:?}");
        }
        assert_eq!(
            Table::new(true)
                .render(&rows, false, Timestamp::UNIX_EPOCH)
                .lines()
                .count(),
            1
        );
    }
}
