//! Creates the validators, several at once.

use std::ops::RangeInclusive;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::PostParams;
use serde_json::{Value, from_value, json};
use stellar_k8s::crd::StellarNode;
use stellar_k8s::labels;
use test_kit::{TestEnv, Validators, wait_for};

use crate::{TIMEOUT, lists};

const CONCURRENT_CREATES: usize = 16;
/// How many validators are in every quorum set. A set of a thousand would dominate the measurement.
const TRUSTED: usize = 4;

/// Creates validators in groups of the same size. Each group has its own list.
///
/// The trusted validators come first, because a simulated pod can be Ready without the quorum of its written set. If
/// another were Ready before them, the operator would assume that the network has begun, and give no start permit to
/// further pods with empty volumes.
pub(crate) async fn validators(env: &TestEnv, count: usize, groups: usize) {
    let validators = Validators::new(count);
    let template = template(&validators);
    let client = env.cluster().client().await;
    let secrets: Api<Secret> = Api::namespaced(client.clone(), env.namespace());
    let nodes: Api<StellarNode> = Api::namespaced(client, env.namespace());
    let parameters = PostParams::default();

    let create = async |number: usize| {
        let secret = from_value(validators.secret(number)).expect("a Secret");
        secrets.create(&parameters, &secret).await?;
        let node = from_value(node(&template, number, groups)).expect("a StellarNode");
        nodes.create(&parameters, &node).await.map(drop)
    };
    let create_all = async |numbers: RangeInclusive<usize>| {
        let creates = stream::iter(numbers).map(&create).buffer_unordered(CONCURRENT_CREATES);
        creates.try_collect::<()>().await.expect("each validator is created");
    };

    create_all(1..=TRUSTED).await;
    wait_for("the trusted validators to be listed", TIMEOUT, async || {
        (lists::lengths(env).await.iter().sum::<usize>() == TRUSTED).then_some(())
    })
    .await;
    create_all(TRUSTED + 1..=count).await;
}

/// A validator whose quorum set has the trusted validators.
fn template(validators: &Validators) -> Value {
    let keys: Vec<&str> = (1..=TRUSTED).map(|number| validators.public_key(number)).collect();
    let mut node = validators.node(1);
    node["spec"]["validatorConfig"]["quorumSet"] =
        json!(format!("[QUORUM_SET]\nTHRESHOLD_PERCENT=67\nVALIDATORS={keys:?}\n"));
    node
}

/// The validator with this number. Consecutive numbers are in different groups, if there are several.
fn node(template: &Value, number: usize, groups: usize) -> Value {
    let name = Validators::name(number);
    let list = match (number - 1) % groups {
        0 => labels::DEFAULT_PEERS_CONFIG_MAP.to_owned(),
        group => format!("{}-{group}", labels::DEFAULT_PEERS_CONFIG_MAP),
    };
    let mut node = template.clone();
    node["spec"]["validatorConfig"]["seedSecretRef"] = json!(format!("{name}-seed"));
    node["spec"]["validatorConfig"]["knownPeersRef"] = json!({ "name": list });
    node["metadata"]["name"] = json!(name);
    node
}
