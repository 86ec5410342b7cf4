//! The validators that the PodDisruptionBudget of a group counts.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::snapshot::{ListId, Validator};
use crate::labels;
use crate::util::shared::Shared;

/// How many validators should have a pod, by namespace and by the label [`PEERS`](labels::PEERS) that budgets select.
#[derive(Debug)]
pub(crate) struct ExpectedPods<'a>(BTreeMap<(&'a str, Cow<'a, str>), u32>);

impl<'a> ExpectedPods<'a> {
    pub(crate) fn new(validators: &'a [Shared<Validator>]) -> Self {
        let mut counts = BTreeMap::new();
        for validator in validators {
            if let Some(label) = label_of(validator) {
                *counts.entry((validator.id.namespace.as_str(), label)).or_default() += 1;
            }
        }
        Self(counts)
    }

    /// The number of pods that the budget of this list should find.
    pub(crate) fn count(&self, list: &ListId) -> u32 {
        let label = labels::peers_value(&list.name);
        let key = (list.namespace.as_str(), Cow::Borrowed(label.as_str()));
        let counts: &BTreeMap<(&str, Cow<'_, str>), u32> = &self.0;
        counts.get(&key).copied().unwrap_or_default()
    }
}

/// Whether a budget of the operator counts the pod of this validator.
pub(crate) fn covers(validator: &Validator) -> bool {
    label_of(validator).is_some()
}

/// The label of a validator's pod, or of the pod that it lacks; `None` if it should have no pod, or one without the
/// label. A suspended validator counts until its StatefulSet is scaled to 0: the others may still need it.
fn label_of(validator: &Validator) -> Option<Cow<'_, str>> {
    let workload = validator.workload.as_ref();
    let runs = workload.map_or(!validator.suspended, |workload| workload.replicas > 0);
    if validator.deleting || !runs {
        return None;
    }
    match &validator.pod {
        Some(pod) => pod.list.as_deref().map(Cow::Borrowed),
        None => workload
            .map_or(validator.mirror.is_some(), |workload| workload.reports)
            .then(|| labels::peers_value(&validator.list.name).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::samples::{list_id, member, pod, snapshot, workload};

    #[test]
    fn a_validator_counts_while_it_should_have_a_pod_that_the_budget_selects() {
        type Change = fn(&mut Validator);
        let cases: [(&str, Change, u32); 7] = [
            ("it runs", |_| {}, 1),
            ("its pod is refused", |one| one.pod = None, 1),
            ("it is suspended and still runs", |one| one.suspended = true, 1),
            ("it is scaled to 0", |one| workload(one).replicas = 0, 0),
            ("it is being deleted", |one| one.deleting = true, 0),
            ("its pod has no label", |one| pod(one).list = None, 0),
            (
                "its pod reads another list",
                |one| pod(one).list = Some("other".to_owned()),
                0,
            ),
        ];
        for (what, change, expected) in cases {
            let mut validator = member("a", "10.0.0.1");
            pod(&mut validator).list = Some(labels::DEFAULT_PEERS_CONFIG_MAP.to_owned());
            change(&mut validator);
            let snapshot = snapshot(vec![validator]);
            let counted = ExpectedPods::new(&snapshot.validators);
            assert_eq!(counted.count(&list_id("stellar")), expected, "{what}");
            assert_eq!(counted.count(&list_id("tenant")), 0, "{what}");
        }
    }
}
