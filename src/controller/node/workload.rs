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

    const RUNNING: Scale = Scale { replicas: 1, pods: 1 };
    const STOPPING: Scale = Scale { replicas: 0, pods: 1 };
    const STOPPED: Scale = Scale { replicas: 0, pods: 0 };

    #[derive(Clone, Copy)]
    struct Scale {
        replicas: i32,
        pods: i32,
    }

    fn desired(replicas: i32) -> DesiredWorkload<'static> {
        DesiredWorkload {
            replicas,
            spec_hash: "new",
            template: "new",
            operator_image: "operator:2",
        }
    }

    fn stored(scale: Scale, spec_hash: &str, operator_image: &str) -> StatefulSet {
        let template = json!({
            "metadata": { "annotations": { labels::SPEC_HASH: spec_hash } },
            "spec": {
                "containers": [],
                "initContainers": [{ "name": labels::RENDER_CONTAINER, "image": operator_image }],
            },
        });
        let spec = json!({ "replicas": scale.replicas, "selector": {}, "serviceName": "a", "template": template });
        serde_json::from_value(json!({ "spec": spec, "status": { "replicas": scale.pods } })).unwrap()
    }

    #[test]
    fn template_is_replaced_only_while_validator_has_no_pod() {
        let up_to_date = |scale| stored(scale, "new", "operator:2");
        let old_spec = |scale| stored(scale, "old", "operator:2");
        let old_operator = |scale| stored(scale, "new", "operator:1");

        #[rustfmt::skip]
        let cases = [
            ("running",                        up_to_date(RUNNING),   desired(1), Part::Replicas(1), true),
            ("running, older spec",            old_spec(RUNNING),     desired(1), Part::Replicas(1), false),
            ("running, older operator",        old_operator(RUNNING), desired(1), Part::Replicas(1), true),
            ("resumed before the pod is gone", old_spec(STOPPING),    desired(1), Part::Replicas(1), false),
            ("resumed",                        up_to_date(STOPPED),   desired(1), Part::Replicas(1), true),
            ("resumed, older spec",            old_spec(STOPPED),     desired(1), Part::Whole,       true),
            ("resumed, older operator",        old_operator(STOPPED), desired(1), Part::Whole,       true),
            ("stopped",                        up_to_date(STOPPED),   desired(0), Part::Nothing,     true),
            ("stopped, older spec",            old_spec(STOPPED),     desired(0), Part::Whole,       true),
            ("stopping",                       up_to_date(STOPPING),  desired(0), Part::Nothing,     true),
        ];
        for (case, stored, desired, part, may_update_config) in cases {
            let expected = WorkloadStep {
                may_update_config,
                part,
            };
            assert_eq!(WorkloadStep::new(&stored, desired), expected, "{case}");
        }
    }

    #[test]
    fn template_is_replaced_at_once_when_pod_only_reports_its_key() {
        let mut set = stored(RUNNING, "old", "operator:2");
        let pod = set.spec.as_mut().unwrap().template.spec.as_mut().unwrap();
        pod.init_containers.as_mut().unwrap()[0].args = Some(vec![ONLY_KEY_FLAG.to_owned()]);

        assert_eq!(WorkloadStep::new(&set, desired(1)).part, Part::Whole);
    }

    #[test]
    fn warning_about_extra_pods_lists_their_pvcs() {
        let warning = |replicas: i32, pods: i32, pvc_templates: &[&str]| {
            let mut set = stored(Scale { replicas, pods }, "new", "operator:2");
            set.metadata.name = Some("a".to_owned());
            let templates = pvc_templates.iter().map(|name| json!({ "metadata": { "name": name } }));
            let templates = serde_json::from_value(templates.collect()).unwrap();
            set.spec.as_mut().unwrap().volume_claim_templates = Some(templates);
            extra_pods_warning(&set, 1)
        };
        let scaled =
            "the StatefulSet was set to 2 pods, which would all use the same seed, so the operator scaled it to 1";
        let listing = |pvcs: &str| {
            Some(format!(
                "{scaled}; delete any PVCs left behind by the extra pods: {pvcs}"
            ))
        };

        assert_eq!(warning(1, 1, &["data"]), None);
        assert_eq!(warning(0, 1, &["data"]), None);
        assert_eq!(warning(2, 2, &[]).as_deref(), Some(scaled));
        assert_eq!(warning(2, 1, &["data"]), listing("data-a-1"));
        assert_eq!(
            warning(2, 3, &["data", "b"]),
            listing("data-a-1, data-a-2, b-a-1, b-a-2")
        );
        let truncated = warning(i32::MAX, 1, &["data"]).unwrap();
        assert!(truncated.ends_with("data-a-6, data-a-7 and so on"), "{truncated}");
    }
}
