//! StellarNodes, pods and budgets → what they say about organisations. Pure.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use kube::ResourceExt as _;

use super::assemble::Objects;
use super::cached_node::CachedNode;
use super::convert::strict_budget;
use crate::controller::model::budget::Expected;
use crate::controller::model::organisation::{Affiliation, Organisations};
use crate::controller::model::snapshot::{ListId, Snapshot};
use crate::labels;
use crate::ledger::maintenance::members_of;
use crate::peers::NodeId;

pub(super) fn of(snapshot: &Snapshot, objects: &Objects, nodes: &[Arc<CachedNode>]) -> Organisations {
    let pods = objects.pods.iter();
    let lists: BTreeMap<&String, &String> = pods
        .filter_map(|pod| {
            pod.metadata
                .uid
                .as_ref()
                .zip(pod.annotations().get(labels::ORGANISATION))
        })
        .collect();
    let validators = snapshot.validators.iter().filter(|_| !lists.is_empty());
    let running: BTreeMap<&String, &String> = validators
        .filter_map(|validator| Some((&validator.uid, *lists.get(&validator.pod.as_ref()?.uid)?)))
        .collect();
    let affiliations = nodes.iter().filter_map(|node| {
        let running = node
            .base
            .0
            .as_ref()
            .ok()?
            .metadata
            .uid
            .as_ref()
            .and_then(|uid| running.get(uid));
        if running.is_none() && node.organisation().is_empty() {
            return None;
        }
        let affiliation = Affiliation {
            wanted: Arc::clone(node.organisation()),
            running: running.map(|text| members_of(text)),
            anyway: node.annotations().get(labels::RESTART_ANYWAY).cloned(),
            stored: node.added.status.organisation.clone().unwrap_or_default(),
        };
        Some((NodeId::new(node.namespace()?, node.name_any()), affiliation))
    });
    let expected = LazyCell::new(|| Expected::of(&snapshot.validators));
    let strict_budgets = objects.budgets.iter().filter_map(|budget| {
        let policy = budget.spec.as_ref()?.unhealthy_pod_eviction_policy.as_deref();
        policy.filter(|policy| *policy == labels::STRICT_EVICTION)?;
        let id = ListId {
            namespace: budget.namespace()?,
            name: budget.name_any(),
        };
        let most = strict_budget(budget, expected.pods(&id))?;
        Some((id, most))
    });
    Organisations {
        affiliations: affiliations.collect(),
        strict_budgets: strict_budgets.collect(),
        reports: BTreeMap::new(),
    }
}
