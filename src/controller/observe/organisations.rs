//! StellarNodes, pods and budgets → what they say about organisations. Pure.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use kube::ResourceExt as _;

use super::assemble::Objects;
use super::cached_node::CachedNode;
use super::convert::strict_budget_evictions;
use crate::controller::model::budget::ExpectedPods;
use crate::controller::model::organisation::OrgMembership;
use crate::controller::model::snapshot::{ListId, Snapshot};
use crate::kubernetes::watched::Pod;
use crate::labels;
use crate::ledger::maintenance::parse_members;

pub(super) fn affiliation(node: &CachedNode, pod: Option<&Pod>) -> Option<OrgMembership> {
    let running = pod.and_then(|pod| pod.annotations().get(labels::ORGANISATION));
    (running.is_some() || !node.organisation().is_empty()).then(|| OrgMembership {
        desired_members: Arc::clone(node.organisation()),
        monitored_keys: running.map(|text| parse_members(text)),
        stored_status: node.added.status.organisation.clone().unwrap_or_default(),
    })
}

pub(super) fn strict_budgets(snapshot: &Snapshot, objects: &Objects) -> BTreeMap<ListId, u32> {
    let expected = LazyCell::new(|| ExpectedPods::new(&snapshot.validators));
    let strict_budgets = objects.budgets.iter().filter_map(|budget| {
        let policy = budget.spec.as_ref()?.unhealthy_pod_eviction_policy.as_deref();
        policy.filter(|policy| *policy == labels::STRICT_EVICTION)?;
        let id = ListId {
            namespace: budget.namespace()?,
            name: budget.name_any(),
        };
        let most = strict_budget_evictions(budget, expected.count(&id))?;
        Some((id, most))
    });
    strict_budgets.collect()
}
