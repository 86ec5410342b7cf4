//! Validators run in a namespace with a LimitRange and a quota, and take their seeds from one Secret.

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, TWO, TestEnv, Validators, wait_for};

use crate::fixtures::list_manifest;

/// The smallest container that the namespace allows, larger than the operator's own.
const MIN_MEMORY: &str = "100Mi";

fn policies() -> [Value; 2] {
    let limits = json!([{ "type": "Container", "min": { "memory": MIN_MEMORY } }]);
    [
        json!({ "apiVersion": "v1", "kind": "LimitRange", "metadata": { "name": "least" }, "spec": { "limits": limits } }),
        json!({
            "apiVersion": "v1", "kind": "ResourceQuota", "metadata": { "name": "disk" },
            "spec": { "hard": { "requests.ephemeral-storage": "10Gi" } },
        }),
    ]
}

/// Validators whose seeds are keys of one Secret.
fn manifests(validators: &Validators, helper_resources: &Value) -> String {
    let mut items = policies().to_vec();
    items.push(json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "seeds" },
        "stringData": { "one": validators.seed(1), "two": validators.seed(2) },
    }));
    for (number, key) in [(1, "one"), (2, "two")] {
        let mut node = validators.node(number);
        node["spec"]["resources"] = json!({ "requests": { "memory": MIN_MEMORY, "ephemeral-storage": "1Gi" } });
        let config = json!({ "seedSecretRef": "seeds", "seedSecretKey": key, "helperResources": helper_resources });
        json_patch::merge(&mut node["spec"]["validatorConfig"], &config);
        items.push(node);
    }
    list_manifest(items)
}

#[tokio::test(flavor = "multi_thread")]
async fn helper_resources_let_pods_meet_the_limits_of_their_namespace() {
    let env = TestEnv::start("limits", Options::default()).await;
    let validators = Validators::new(4);

    // With their default resources, the operator's containers are refused.
    env.apply(&manifests(&validators, &Value::Null));
    wait_for("the pod to be refused", DEFAULT_TIMEOUT, async || {
        env.reason("validator-1", "PodBlocked").map(|_| ())
    })
    .await;
    assert!(env.get("pod/validator-1-0").is_none());

    let helper_resources = json!({
        "requests": { "memory": MIN_MEMORY, "ephemeral-storage": "10Mi" },
        "limits": { "memory": MIN_MEMORY },
    });
    env.apply(&manifests(&validators, &helper_resources));
    env.wait_until_converged(&TWO).await;
    for (number, name) in [(1, "validator-1-0"), (2, "validator-2-0")] {
        let config = env.rendered_config(name).expect("the rendered config");
        let seed = config["NODE_SEED"].as_str().expect("a seed");
        assert!(validators.is_seed_of(number, seed), "{name}");
    }
}
