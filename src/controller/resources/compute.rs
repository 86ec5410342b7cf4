//! Sets the CPU, memory and ephemeral storage of the containers in a node's pod.
//!
//! The defaults for stellar-core depend on the network. *Helper* containers, which run the operator's own binary, have
//! small fixed defaults. The spec can override both.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::ResourceRequirements;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use serde_json::{Value, json};

use crate::crd::Network;
use crate::kubernetes::quantity;
use crate::labels;

/// The resources that stellar-core requests if the spec sets none.
#[derive(Clone, Copy)]
struct DefaultRequests {
    cpu: &'static str,
    memory: &'static str,
}

impl DefaultRequests {
    fn to_json(self) -> Value {
        json!({ "requests": { "cpu": self.cpu, "memory": self.memory } })
    }
}

/// Three quarters of the machine that SDF recommends, which has 8 CPUs and 16 GB (Stellar docs, "Prerequisites"). A pod
/// that requested the full amount would not fit on that machine.
const MAINNET_REQUESTS: DefaultRequests = DefaultRequests {
    cpu: "6",
    memory: "12Gi",
};

/// The requests in SDF's own chart, whose default network is testnet (stellar/helm-charts, `charts/core/values.yaml`).
const TESTNET_REQUESTS: DefaultRequests = DefaultRequests {
    cpu: "250m",
    memory: "2Gi",
};

/// On an idle private network, stellar-core uses a hundredth of a CPU and 42 MB.
const PRIVATE_REQUESTS: DefaultRequests = DefaultRequests {
    cpu: "100m",
    memory: "256Mi",
};

/// The space reserved for the operator's binary and libraries, which take 36 MiB when copied into a pod's `emptyDir`.
const BINARY_MIB: u64 = 64;

/// If a pod's ephemeral storage limits add up to this much, the binary fits. They are then not raised, because a
/// LimitRange may forbid higher limits.
const SUFFICIENT_LIMIT_MIB: u64 = 512;

/// The containers that get stellar-core's resources, because they run its image or may restore its ledger.
const CORE_SIZED_CONTAINERS: [&str; 3] = [
    labels::AWAIT_CONTAINER,
    labels::NEW_DB_CONTAINER,
    labels::CORE_CONTAINER,
];

/// Returns the resources of a helper container. A resource that `overrides` does not mention keeps its default.
///
/// The defaults set both a request and a limit, because a ResourceQuota may reject a container that lacks either. The
/// two are equal, so that a validator with guaranteed resources stays in that QoS class.
pub(super) fn helper_resources(overrides: Option<&ResourceRequirements>) -> Value {
    let mut requests: BTreeMap<String, Quantity> = overrides.and_then(|user| user.requests.clone()).unwrap_or_default();
    let mut limits: BTreeMap<String, Quantity> = overrides.and_then(|user| user.limits.clone()).unwrap_or_default();

    for (resource, default) in [("cpu", "50m"), ("memory", "64Mi")] {
        // Combining a default with a user's value could put the request above the limit.
        if !requests.contains_key(resource) && !limits.contains_key(resource) {
            requests.insert(resource.to_owned(), Quantity(default.to_owned()));
            limits.insert(resource.to_owned(), Quantity(default.to_owned()));
        }
    }

    json!({ "requests": requests, "limits": limits })
}

/// Raises a tight `ephemeral-storage` limit, so that the pod has room for its copy of the operator's binary.
///
/// The kubelet evicts a pod that exceeds the sum of its containers' limits, even if some containers have no limit.
/// Only the sum matters, so the space is added to the smallest limit.
pub(super) fn reserve_storage_for_binary(pod_spec: &mut Value) {
    let mut limits = Vec::new();
    // Collect the limits of the regular containers and native sidecars. Looping over all fields of the pod spec allows
    // mutable borrows of both `containers` and `initContainers`.
    for (field, containers) in pod_spec.as_object_mut().into_iter().flatten() {
        for container in containers.as_array_mut().into_iter().flatten() {
            let is_long_running = field == "containers" || container["restartPolicy"] == "Always";
            if is_long_running
                && let Some(limit) = container.pointer_mut("/resources/limits/ephemeral-storage")
                && let Some(bytes) = limit.as_str().and_then(quantity::Quantity::parse)
            {
                let mib = bytes.whole_units().div_ceil(1 << 20);
                limits.push((mib, limit));
            }
        }
    }

    let total_mib: u64 = limits.iter().map(|(mib, _)| mib).sum();
    if total_mib < SUFFICIENT_LIMIT_MIB
        && let Some((mib, limit)) = limits.into_iter().min_by_key(|(mib, _)| *mib)
    {
        *limit = json!(format!("{}Mi", mib + BINARY_MIB));
    }
}

/// Adds the default resource requests to the StatefulSet of a new validator.
///
/// Without requests, the validator would be the first pod that a kubelet evicts when memory runs short.
pub fn request_defaults(stateful_set: &mut Value, network: &Network) {
    let is_mainnet = network.is_public();
    let requests = if is_mainnet {
        MAINNET_REQUESTS
    } else if network.is_private() {
        PRIVATE_REQUESTS
    } else {
        TESTNET_REQUESTS
    };

    fill_missing_resources(stateful_set, &requests.to_json());
}

/// Carries the default requests over from the stored StatefulSet, if it has them.
///
/// A validator that an earlier release created without requests gets none, because its machine may be too small.
pub(super) fn keep_default_requests(desired: &mut Value, stored: &StatefulSet) {
    let pod_spec = stored.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
    let mut containers = pod_spec.into_iter().flat_map(|spec| &spec.containers);
    let core = containers.find(|container| container.name == labels::CORE_CONTAINER);
    let stored_resources = json!(core.and_then(|core| core.resources.as_ref()));

    let defaults = [MAINNET_REQUESTS, TESTNET_REQUESTS, PRIVATE_REQUESTS].map(DefaultRequests::to_json);
    if let Some(default) = defaults.iter().find(|default| **default == stored_resources) {
        fill_missing_resources(desired, default);
    }
}

/// Sets `resources` on each of the [`CORE_SIZED_CONTAINERS`] that has none.
fn fill_missing_resources(stateful_set: &mut Value, resources: &Value) {
    let pod_spec = &mut stateful_set["spec"]["template"]["spec"];
    for field in ["initContainers", "containers"] {
        for container in pod_spec[field].as_array_mut().into_iter().flatten() {
            let name = container["name"].as_str().unwrap_or_default();
            if CORE_SIZED_CONTAINERS.contains(&name) && container["resources"].is_null() {
                container["resources"] = resources.clone();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stateful_set(resources: &Value) -> Value {
        let core = json!({ "name": labels::CORE_CONTAINER, "resources": resources });
        let others = json!([{ "name": labels::NEW_DB_CONTAINER }, { "name": labels::HEALTH_CONTAINER }]);
        json!({ "spec": {
            "selector": {}, "serviceName": "a",
            "template": { "spec": { "initContainers": others, "containers": [core] } },
        } })
    }

    fn core_resources(set: &Value) -> Value {
        set["spec"]["template"]["spec"]["containers"][0]["resources"].clone()
    }

    #[test]
    fn helper_resources_use_defaults_only_for_resources_missing_from_spec() {
        let default = json!({ "cpu": "50m", "memory": "64Mi" });
        assert_eq!(
            helper_resources(None),
            json!({ "requests": default, "limits": default })
        );

        let spec = json!({ "requests": { "memory": "128Mi", "ephemeral-storage": "1Mi" } });
        let spec: ResourceRequirements = serde_json::from_value(spec).unwrap();
        let expected = json!({
            "requests": { "cpu": "50m", "memory": "128Mi", "ephemeral-storage": "1Mi" },
            "limits": { "cpu": "50m" },
        });
        assert_eq!(helper_resources(Some(&spec)), expected);
    }

    fn new_stateful_set(resources: &Value, network: &str) -> Value {
        let mut set = stateful_set(resources);
        request_defaults(&mut set, &Network::parse(network));
        set
    }

    #[test]
    fn new_validator_without_resources_gets_default_requests_of_its_network() {
        let mainnet = new_stateful_set(&Value::Null, "mainnet");
        let private = new_stateful_set(&Value::Null, "mine");
        let opted_out = new_stateful_set(&json!({}), "mainnet");

        assert_eq!(core_resources(&mainnet)["requests"]["memory"], "12Gi");
        assert_eq!(core_resources(&private)["requests"]["memory"], "256Mi");
        assert_eq!(core_resources(&opted_out), json!({}));
        // A ResourceQuota requires requests on `new-db` too.
        let init_containers = &mainnet["spec"]["template"]["spec"]["initContainers"];
        assert_eq!(init_containers[0]["resources"], core_resources(&mainnet));
        assert_eq!(init_containers[1]["resources"], Value::Null);
    }

    #[test]
    fn update_keeps_stored_default_requests_but_never_adds_them() {
        let with_defaults = new_stateful_set(&Value::Null, "mainnet");
        let defaults = core_resources(&with_defaults);
        let custom = json!({ "requests": { "cpu": "1" } });
        let unset = Value::Null;

        for (case, stored, in_spec, expected) in [
            ("defaults stay", with_defaults.clone(), &unset, &defaults),
            ("spec replaces defaults", with_defaults, &custom, &custom),
            ("never had requests", stateful_set(&unset), &unset, &unset),
            ("removed from the spec", stateful_set(&custom), &unset, &unset),
        ] {
            let mut desired = stateful_set(in_spec);

            keep_default_requests(&mut desired, &serde_json::from_value(stored).unwrap());

            assert_eq!(core_resources(&desired), *expected, "{case}");
        }
    }
}
