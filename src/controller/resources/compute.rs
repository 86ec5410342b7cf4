//! CPU, memory and ephemeral storage of the containers in a validator's pod.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::ResourceRequirements;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use serde_json::{Value, json};

use crate::crd::Network;
use crate::kubernetes::quantity;
use crate::labels;

/// CPU and memory that a stellar-core requests where its spec says nothing.
type Requests = (&'static str, &'static str);

/// Three quarters of the machine that SDF recommends, 8 CPUs and 16 GB (Stellar docs, "Prerequisites"): a pod that
/// requests all of it would not fit on that machine.
const PUBLIC: Requests = ("6", "12Gi");
/// The requests in SDF's own chart, whose default network is testnet (stellar/helm-charts, `charts/core/values.yaml`).
const TEST: Requests = ("250m", "2Gi");
/// A stellar-core of a private network at rest needs a hundredth of a CPU and 42 MB.
const PRIVATE: Requests = ("100m", "256Mi");

/// MiB for the copy of this program and its libraries in an `emptyDir`. It takes 36.
const PROGRAM_MIB: u64 = 64;
/// MiB from which a pod's limit stays as written: the copy fits, and a LimitRange may allow no more.
const AMPLE_MIB: u64 = 512;

/// The containers with stellar-core's image, and the one that may restore its ledger.
const OF_CORE: [&str; 3] = [
    labels::AWAIT_CONTAINER,
    labels::NEW_DB_CONTAINER,
    labels::CORE_CONTAINER,
];

/// The resources of this program's containers in a node's pod: what the spec does not name keeps its default.
///
/// The default requests and limits are equal: a quota refuses a pod with a container that lacks one of them, and a
/// validator with guaranteed resources keeps this class.
pub(super) fn helper_resources(given: Option<&ResourceRequirements>) -> Value {
    let amount = BTreeMap::from([("cpu", "50m"), ("memory", "64Mi")].map(|(name, amount)| {
        let amount = Quantity(amount.to_owned());
        (name.to_owned(), amount)
    }));
    let none = BTreeMap::new();
    let part = |part: fn(&ResourceRequirements) -> &Option<BTreeMap<String, Quantity>>| {
        given.and_then(|given| part(given).as_ref()).unwrap_or(&none)
    };
    let (requests, limits) = (part(|given| &given.requests), part(|given| &given.limits));
    let merged = |given: &BTreeMap<String, Quantity>| {
        let mut all = amount.clone();
        // A default next to a given amount could be a request above its limit.
        all.retain(|name, _| !requests.contains_key(name) && !limits.contains_key(name));
        all.extend(given.clone());
        all
    };
    json!({ "requests": merged(requests), "limits": merged(limits) })
}

/// Adds the copy of this program to a small limit of `ephemeral-storage`.
///
/// The kubelet evicts a pod that uses more than the limits of its containers together, even if some of them have none.
pub(super) fn reserve_storage_for_binary(pod: &mut Value) {
    let mut limits = Vec::new();
    for (list, containers) in pod.as_object_mut().into_iter().flatten() {
        for container in containers.as_array_mut().into_iter().flatten() {
            if (list == "containers" || container["restartPolicy"] == "Always")
                && let Some(limit) = container.pointer_mut("/resources/limits/ephemeral-storage")
                && let Some(amount) = limit.as_str().and_then(quantity::Quantity::parse)
            {
                limits.push((amount.whole_units().div_ceil(1 << 20), limit));
            }
        }
    }
    if limits.iter().map(|(mib, _)| mib).sum::<u64>() < AMPLE_MIB
        && let Some((mib, limit)) = limits.into_iter().min_by_key(|(mib, _)| *mib)
    {
        *limit = json!(format!("{}Mi", mib + PROGRAM_MIB));
    }
}

/// Adds the default requests to the StatefulSet of a new validator. Without requests, its pod would be the first one
/// that a kubelet stops when memory is short.
pub fn request_defaults(stateful_set: &mut Value, network: &Network) {
    let requests = if network.is_public() {
        PUBLIC
    } else if network.is_private() {
        PRIVATE
    } else {
        TEST
    };
    set_missing(stateful_set, &resources(requests));
}

/// Keeps the default requests of a validator that has them. One from an earlier version has none and gets none: the
/// machine that it runs on may be too small for them.
pub(super) fn keep_default_requests(desired: &mut Value, stored: &StatefulSet) {
    let spec = stored.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
    let mut containers = spec.into_iter().flat_map(|spec| &spec.containers);
    let core = containers.find(|container| container.name == labels::CORE_CONTAINER);
    let present = json!(core.and_then(|core| core.resources.as_ref()));
    let defaults = [PUBLIC, TEST, PRIVATE].map(resources);
    if let Some(kept) = defaults.iter().find(|requests| **requests == present) {
        set_missing(desired, kept);
    }
}

fn resources((cpu, memory): Requests) -> Value {
    json!({ "requests": { "cpu": cpu, "memory": memory } })
}

/// Sets the resources of stellar-core's containers that have none.
fn set_missing(stateful_set: &mut Value, resources: &Value) {
    let pod = &mut stateful_set["spec"]["template"]["spec"];
    for list in ["initContainers", "containers"] {
        let containers = pod[list].as_array_mut().into_iter().flatten();
        let of_core = containers.filter(|one| one["name"].as_str().is_some_and(|name| OF_CORE.contains(&name)));
        for container in of_core.filter(|one| one["resources"].is_null()) {
            container["resources"] = resources.clone();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(resources: &Value) -> Value {
        let core = json!({ "name": labels::CORE_CONTAINER, "resources": resources });
        let others = json!([{ "name": labels::NEW_DB_CONTAINER }, { "name": labels::HEALTH_CONTAINER }]);
        json!({ "spec": {
            "selector": {}, "serviceName": "a",
            "template": { "spec": { "initContainers": others, "containers": [core] } },
        } })
    }

    fn of_core(set: &Value) -> Value {
        set["spec"]["template"]["spec"]["containers"][0]["resources"].clone()
    }

    #[test]
    fn a_helper_has_each_resource_that_the_spec_names_and_the_defaults_for_the_rest() {
        let of = |given: Value| {
            let given: ResourceRequirements = serde_json::from_value(given).unwrap();
            helper_resources(Some(&given))
        };
        let amount = json!({ "cpu": "50m", "memory": "64Mi" });
        assert_eq!(helper_resources(None), json!({ "requests": amount, "limits": amount }));
        assert_eq!(
            of(json!({ "requests": { "memory": "128Mi", "ephemeral-storage": "1Mi" } })),
            json!({
                "requests": { "cpu": "50m", "memory": "128Mi", "ephemeral-storage": "1Mi" },
                "limits": { "cpu": "50m" },
            })
        );
    }

    #[test]
    fn only_a_new_validator_gets_default_requests() {
        let (mainnet, private) = (Network::parse("mainnet"), Network::parse("mine"));
        let new = |resources: Value, network: &Network| {
            let mut set = set(&resources);
            request_defaults(&mut set, network);
            set
        };
        let default = new(Value::Null, &mainnet);
        assert_eq!(of_core(&default)["requests"]["memory"], "12Gi");
        let before = &default["spec"]["template"]["spec"]["initContainers"];
        assert_eq!(
            before[0]["resources"],
            of_core(&default),
            "a quota asks for them in each"
        );
        assert_eq!(before[1]["resources"], Value::Null);
        assert_eq!(of_core(&new(Value::Null, &private))["requests"]["memory"], "256Mi");
        assert_eq!(of_core(&new(json!({}), &mainnet)), json!({}), "switched off");

        let updated = |wanted: Value, stored: &Value| {
            let (mut desired, stored) = (set(&wanted), serde_json::from_value(stored.clone()).unwrap());
            keep_default_requests(&mut desired, &stored);
            of_core(&desired)
        };
        let own = json!({ "requests": { "cpu": "1" } });
        assert_eq!(updated(Value::Null, &default), of_core(&default));
        assert_eq!(updated(own.clone(), &default), own);
        assert_eq!(updated(Value::Null, &set(&Value::Null)), Value::Null);
        assert_eq!(updated(Value::Null, &set(&own)), Value::Null, "taken out of the spec");
    }
}
