//! Decides whether the user has requested new pods for a Horizon or RPC node.
//!
//! The pod template stores a digest of the last request, or an empty text if there was none. A template without that
//! annotation has seen no request, and its node may carry one that was meant for validators. Upgrading the operator
//! must not act on it. For such a template, only a request with [`labels::REBUILD_PREFIX`] counts.

use k8s_openapi::api::apps::v1::Deployment;
use kube::ResourceExt as _;

use crate::controller::model::template::requested_restart;
use crate::crd::StellarNode;
use crate::labels;

pub(crate) fn is_restart_pending(node: &StellarNode, deployment: &Deployment) -> bool {
    let Some(request) = node.annotations().get(labels::RESTART) else {
        return false;
    };

    let metadata = deployment
        .spec
        .as_ref()
        .and_then(|spec| spec.template.metadata.as_ref());
    match metadata.and_then(|metadata| metadata.annotations.as_ref()?.get(labels::RESTART)) {
        Some(applied) => requested_restart(node).as_ref() != Some(applied),
        None => request.starts_with(labels::REBUILD_PREFIX),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::kubernetes::join::restart_digest;

    #[test]
    fn restart_is_pending_only_for_a_new_request() {
        let monday = restart_digest("monday");

        for (case, request, applied, is_pending) in [
            ("no request", None, Some(""), false),
            ("first request", Some("monday"), Some(""), true),
            ("applied request", Some("monday"), Some(&*monday), false),
            ("second request", Some("tuesday"), Some(&*monday), true),
            ("removed request", None, Some(&*monday), false),
            ("request that an earlier release ignored", Some("monday"), None, false),
            (
                "command for a pod of an earlier release",
                Some("rebuild-monday"),
                None,
                true,
            ),
        ] {
            let annotations = |value: Option<&str>| value.map(|value| json!({ labels::RESTART: value }));
            let node = json!({
                "metadata": { "annotations": annotations(request) },
                "spec": { "nodeType": "SorobanRpc", "network": "testnet", "version": "27.0.0" },
            });
            let template = json!({ "metadata": { "annotations": annotations(applied) } });
            let deployment = json!({ "spec": { "selector": {}, "template": template } });

            let node = serde_json::from_value(node).unwrap();
            let deployment = serde_json::from_value(deployment).unwrap();

            assert_eq!(is_restart_pending(&node, &deployment), is_pending, "{case}");
        }
    }
}
