//! Decides how much of a validator's existing StatefulSet a reconcile may update.
//!
//! Changing the pod template restarts the pod. While stellar-core is running, the reconcile therefore only sets the
//! replica count, and the template waits for a restart slot. A stopped validator gets the new template at once.

use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt as _;

use crate::controller::model::template;
use crate::core_config::pod_paths::ONLY_KEY_FLAG;
use crate::kubernetes::stored::{built_from, program_of, runs};
use crate::labels;

/// The warning about extra pods lists the PVCs of ordinals below this limit.
const MAX_LISTED_ORDINALS: i32 = 8;

/// The desired state that a StatefulSet is compared with.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DesiredWorkload<'a> {
    pub(crate) replicas: i32,
    pub(crate) spec_hash: &'a str,
    /// The identity of the pod template: the spec hash combined with any requested restart.
    pub(crate) template: &'a str,
    pub(crate) operator_image: &'a str,
}

/// What a reconcile may write without restarting a running validator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WorkloadStep {
    /// Whether the ConfigMap with stellar-core's config may be updated now. The config must match the pod template, so
    /// it waits whenever a new spec is waiting for a restart slot.
    pub(crate) may_update_config: bool,
    pub(crate) part: Part,
}

/// The part of a StatefulSet to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// The pod template and the replica count. This also replaces an outdated operator image.
    Whole,
    Replicas(i32),
    Nothing,
}

impl WorkloadStep {
    pub(crate) fn new(stored: &StatefulSet, desired: DesiredWorkload<'_>) -> Self {
        let is_stopped = !runs(stored) || only_reports_key(stored);
        let has_current_spec = built_from(stored) == Some(desired.spec_hash);
        let has_current_template = template::of_stored(stored).as_deref() == Some(desired.template);
        let has_current_operator_image = program_of(stored) == Some(desired.operator_image);

        let part = if is_stopped && (!has_current_template || !has_current_operator_image) {
            Part::Whole
        } else if desired.replicas > 0 {
            Part::Replicas(desired.replicas)
        } else {
            // The caller handles scaling to zero.
            Part::Nothing
        };

        Self {
            may_update_config: has_current_spec || is_stopped,
            part,
        }
    }
}

/// Returns `true` if the pod only reports its public key for a generated quorum set, and never starts stellar-core.
fn only_reports_key(stored: &StatefulSet) -> bool {
    let pod = stored.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
    let mut containers = pod.into_iter().flat_map(|pod| pod.init_containers.iter().flatten());
    let render = containers.find(|container| container.name == labels::RENDER_CONTAINER);
    render.is_some_and(|render| render.args.iter().flatten().any(|arg| arg == ONLY_KEY_FLAG))
}

/// Returns a warning if somebody scaled the StatefulSet to several pods, which would all use the same seed.
///
/// `replicas` is the count that the StatefulSet is being scaled back to. The warning lists the PVCs of the extra pods,
/// because Kubernetes does not delete them.
pub(crate) fn extra_pods_warning(stored: &StatefulSet, replicas: i32) -> Option<String> {
    let spec = stored.spec.as_ref()?;
    let requested = spec.replicas.unwrap_or(1);
    if requested <= 1 {
        return None;
    }

    let pod_count = requested.max(stored.status.as_ref().map_or(0, |status| status.replicas));
    let mut extra_pvcs = Vec::new();
    for template in spec.volume_claim_templates.iter().flatten() {
        let Some(name) = &template.metadata.name else { continue };
        for ordinal in 1..pod_count.min(MAX_LISTED_ORDINALS) {
            extra_pvcs.push(format!("{name}-{}-{ordinal}", stored.name_any()));
        }
    }

    let mut warning = format!(
        "the StatefulSet was set to {requested} pods, which would all use the same seed, so the operator scaled it \
         to {replicas}"
    );
    if !extra_pvcs.is_empty() {
        warning.push_str("; delete any PVCs left behind by the extra pods: ");
        warning.push_str(&extra_pvcs.join(", "));
        if pod_count > MAX_LISTED_ORDINALS {
            warning.push_str(" and so on");
        }
    }

    Some(warning)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn stored(replicas: i32, present: i32, spec_hash: &str, operator_image: &str) -> StatefulSet {
        let template = json!({
            "metadata": { "annotations": { labels::SPEC_HASH: spec_hash } },
            "spec": {
                "containers": [],
                "initContainers": [{ "name": labels::RENDER_CONTAINER, "image": operator_image }],
            },
        });
        let spec = json!({ "replicas": replicas, "selector": {}, "serviceName": "a", "template": template });
        serde_json::from_value(json!({ "spec": spec, "status": { "replicas": present } })).unwrap()
    }

    #[test]
    fn who_runs_keeps_its_template_and_who_is_stopped_gets_the_present_one() {
        let step = |base_config, part| WorkloadStep {
            may_update_config: base_config,
            part,
        };
        for (what, stored, replicas, expected) in [
            ("at rest", stored(1, 1, "new", "p:2"), 1, step(true, Part::Replicas(1))),
            (
                "runs with an older spec",
                stored(1, 1, "old", "p:2"),
                1,
                step(false, Part::Replicas(1)),
            ),
            (
                "runs with an older program",
                stored(1, 1, "new", "p:1"),
                1,
                step(true, Part::Replicas(1)),
            ),
            (
                "its pod has not ended",
                stored(0, 1, "old", "p:2"),
                1,
                step(false, Part::Replicas(1)),
            ),
            (
                "stopped, and comes back",
                stored(0, 0, "new", "p:2"),
                1,
                step(true, Part::Replicas(1)),
            ),
            (
                "comes back with a newer spec",
                stored(0, 0, "old", "p:2"),
                1,
                step(true, Part::Whole),
            ),
            (
                "comes back with a newer program",
                stored(0, 0, "new", "p:1"),
                1,
                step(true, Part::Whole),
            ),
            (
                "stays stopped",
                stored(0, 0, "new", "p:2"),
                0,
                step(true, Part::Nothing),
            ),
            (
                "stopped, with a newer spec",
                stored(0, 0, "old", "p:2"),
                0,
                step(true, Part::Whole),
            ),
            (
                "is being stopped",
                stored(0, 1, "new", "p:2"),
                0,
                step(true, Part::Nothing),
            ),
        ] {
            let desired = DesiredWorkload {
                replicas,
                spec_hash: "new",
                template: "new",
                operator_image: "p:2",
            };
            assert_eq!(WorkloadStep::new(&stored, desired), expected, "{what}");
        }
    }

    #[test]
    fn a_pod_that_only_reports_its_key_is_replaced_at_once() {
        let mut waits = stored(1, 1, "old", "p:2");
        let pod = waits.spec.as_mut().unwrap().template.spec.as_mut().unwrap();
        pod.init_containers.as_mut().unwrap()[0].args = Some(vec![ONLY_KEY_FLAG.to_owned()]);
        let desired = DesiredWorkload {
            replicas: 1,
            spec_hash: "new",
            template: "new",
            operator_image: "p:2",
        };
        assert_eq!(WorkloadStep::new(&waits, desired).part, Part::Whole);
    }

    #[test]
    fn the_claims_of_second_pods_are_named() {
        let set = |replicas: i32, present: i32, claims: &[&str]| {
            let mut set = stored(replicas, present, "new", "p:2");
            set.metadata.name = Some("a".to_owned());
            let claims = claims.iter().map(|name| json!({ "metadata": { "name": name } }));
            let claims = serde_json::from_value(claims.collect()).unwrap();
            set.spec.as_mut().unwrap().volume_claim_templates = Some(claims);
            extra_pods_warning(&set, 1)
        };
        assert_eq!(set(1, 1, &["data"]), None);
        assert_eq!(set(0, 1, &["data"]), None);
        let told =
            "the StatefulSet was set to 2 pods, which would all use the same seed, so the operator scaled it to 1";
        assert_eq!(set(2, 2, &[]).as_deref(), Some(told));
        let claims = "; delete any PVCs left behind by the extra pods: ";
        assert_eq!(set(2, 1, &["data"]), Some(format!("{told}{claims}data-a-1")));
        assert_eq!(
            set(2, 3, &["data", "b"]),
            Some(format!("{told}{claims}data-a-1, data-a-2, b-a-1, b-a-2"))
        );
        let many = set(i32::MAX, 1, &["data"]).unwrap();
        assert!(many.ends_with("data-a-6, data-a-7 and so on"), "{many}");
    }
}
