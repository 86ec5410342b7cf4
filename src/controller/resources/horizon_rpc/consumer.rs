//! The objects of a Horizon or SorobanRpc that follows the validators of its namespace.
//!
//! Its spec is completed from theirs, and its pod gets two sidecars of a validator. `health` has the captive core dial
//! them by name, and is ready while it is in sync. `history` stands for their archives, and holds the server back until
//! the first checkpoint. Both follow the ConfigMap while they run, so only another quorum set replaces the pods.
//! A server that is down while its pod is replaced keeps its set for as long as that serves.

use jiff::Timestamp;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::EnvVar;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::{CONFIG_DIR, HorizonRpcObjects};
use crate::controller::model::node::Node;
use crate::controller::model::upstream::{CaptiveQuorumSet, Upstream};
use crate::controller::resources::{BuildError, BuildSettings, check_admission, compute, container_security};
use crate::core_config::pod_paths::{CHECKPOINT_PATH, VOTING_PATH};
use crate::core_config::{self, UpstreamSettings};
use crate::crd::StellarNode;
use crate::kubernetes::stored;
use crate::labels::{self, CONFIG_VOLUME, CONSUMER_HEALTH_PORT, HEALTH_CONTAINER, HISTORY_CONTAINER, HISTORY_PORT};
use crate::peers::{PeerList, PeerRecord};
use crate::util::digest;

/// Horizon allows each address one request a second, and all clients of a port-forward share one.
const RATE_LIMIT: &str = "PER_HOUR_RATE_LIMIT";

/// Fails when the webhook would refuse the spec, or neither it nor the validators name an archive.
pub(crate) fn build(
    node: Node<'_>,
    upstream: &Upstream,
    stored: Option<&Deployment>,
    settings: &BuildSettings,
) -> Result<HorizonRpcObjects, BuildError> {
    check_admission(node)?;
    let kept = stored.and_then(|stored| set_to_keep(node, stored, &upstream.quorum_set));
    let upstream = &Upstream {
        quorum_set: kept.unwrap_or_else(|| upstream.quorum_set.clone()),
        ..upstream.clone()
    };
    let (whole, has_sidecar) = complete(node.base, upstream, &settings.cluster_domain)?;
    let mut objects = super::build_objects(Node { base: &whole, ..node }, settings.pod_security)?;
    if let Some(config_map) = &mut objects.config_map {
        let list = PeerList::new(Timestamp::UNIX_EPOCH, upstream.members.clone());
        config_map["data"][labels::PEERS_JSON] = json!(list.to_json());
    }
    let template = &mut objects.deployment["spec"]["template"];
    template["metadata"]["annotations"][labels::SPEC_HASH] = json!(node.spec_hash());
    let taken = json!([
        upstream.quorum_set.threshold_percent,
        upstream.quorum_set.validators,
        upstream.archives,
        upstream.testing.describe_differences(Default::default())
    ]);
    template["metadata"]["annotations"][labels::UPSTREAM] = json!(digest::short_hex(taken.to_string().as_bytes(), 16));
    template["metadata"]["annotations"][labels::TRUSTED] = json!(json!(upstream.quorum_set).to_string());
    let health = probed(
        sidecar(HEALTH_CONTAINER, CONSUMER_HEALTH_PORT, node, settings),
        "readinessProbe",
        VOTING_PATH,
        3,
    );
    // Stellar RPC exits if no archive answers, and neither program serves before the first checkpoint.
    let history = probed(
        sidecar(HISTORY_CONTAINER, HISTORY_PORT, node, settings),
        "startupProbe",
        CHECKPOINT_PATH,
        i32::MAX,
    );
    template["spec"]["initContainers"] = std::iter::once(health).chain(has_sidecar.then_some(history)).collect();
    let probes = node.base.spec.pod.probes.as_ref();
    if probes.is_none_or(|probes| probes.readiness.is_none()) {
        let readiness = &mut template["spec"]["containers"][0]["readinessProbe"];
        // Without a rate limit it can ask often, so that a new pod serves soon.
        (readiness["periodSeconds"], readiness["failureThreshold"]) = (json!(2), json!(15));
    }
    Ok(objects)
}

/// The quorum set of a Deployment that stops its pod before it starts the next, if that set serves as the present one.
/// A new spec replaces the pod anyway, and so takes the present set.
fn set_to_keep(node: Node<'_>, deployment: &Deployment, present: &CaptiveQuorumSet) -> Option<CaptiveQuorumSet> {
    let spec = deployment.spec.as_ref()?;
    let template = spec.template.metadata.as_ref()?;
    let has_outage = spec.strategy.as_ref()?.type_.as_deref() == Some("Recreate");
    if !has_outage || stored::template_from(template) != Some(&node.spec_hash()) {
        return None;
    }
    let loaded: CaptiveQuorumSet = serde_json::from_str(template.annotations.as_ref()?.get(labels::TRUSTED)?).ok()?;
    loaded.can_stand_in_for(present).then_some(loaded)
}

/// The node with all that its spec leaves to the operator, and whether it needs the `history` sidecar.
fn complete(node: &StellarNode, upstream: &Upstream, domain: &str) -> Result<(StellarNode, bool), BuildError> {
    let mut whole = node.clone();
    let spec = &mut whole.spec;
    if spec.horizon_config.is_some() && !spec.pod.env.iter().any(|variable| variable.name == RATE_LIMIT) {
        spec.pod.env.push(EnvVar {
            name: RATE_LIMIT.to_owned(),
            value: Some("0".to_owned()),
            value_from: None,
        });
    }
    let (captive, archives) = match (&mut spec.horizon_config, &mut spec.soroban_config) {
        (Some(config), _) => (&mut config.captive_core_config, &mut config.history_archive_urls),
        (_, Some(config)) => (&mut config.captive_core_config, &mut config.history_archive_urls),
        (None, None) => return Err(BuildError::NoServerConfig),
    };
    let has_sidecar = archives.is_empty() && upstream.members.iter().any(|member| member.history.is_some());
    if has_sidecar {
        archives.push(core_config::sidecar_url());
    } else if archives.is_empty() {
        archives.clone_from(&upstream.archives);
    }
    let address = |PeerRecord { node, port, .. }: &PeerRecord| {
        format!("{}.svc.{domain}:{port}", labels::pod_host(&node.name, &node.namespace))
    };
    let following = UpstreamSettings {
        peers: upstream.members.iter().map(address).collect(),
        threshold_percent: upstream.quorum_set.threshold_percent,
        public_keys: upstream.quorum_set.validators.clone(),
        testing: upstream.testing,
        has_sidecar,
    };
    *captive = Some(core_config::complete_captive_config(captive.as_deref(), following)?);
    Ok((whole, has_sidecar))
}

/// A native sidecar that runs the subcommand of its name.
fn sidecar(name: &str, port: u16, node: Node<'_>, settings: &BuildSettings) -> Value {
    let Node { base: node, added } = node;
    let given = [&added.horizon_config, &added.soroban_config]
        .into_iter()
        .find_map(|config| config.helper_resources.as_ref());
    // Admission refuses resources that cannot be read.
    let resources = given.and_then(|given| given.read().ok());
    json!({
        "name": name,
        "image": settings.operator_image,
        "restartPolicy": "Always",
        "command": ["stellar-operator"],
        "args": [
            name,
            "--listen", format!("[::]:{port}"),
            "--node", format!("{}/{}", node.namespace().unwrap_or_default(), node.name_any()),
            "--peers", format!("{CONFIG_DIR}/{}", labels::PEERS_JSON),
            "--cluster-domain", settings.cluster_domain,
        ],
        "ports": [{ "name": name, "containerPort": port, "protocol": "TCP" }],
        "volumeMounts": [{ "name": CONFIG_VOLUME, "mountPath": CONFIG_DIR, "readOnly": true }],
        "resources": compute::helper_resources(resources.as_ref()),
        "securityContext": container_security(),
    })
}

fn probed(mut sidecar: Value, probe: &str, path: &str, failures: i32) -> Value {
    sidecar[probe] = json!({
        "httpGet": { "path": path, "port": sidecar["name"] },
        "periodSeconds": 1,
        "timeoutSeconds": 5,
        "failureThreshold": failures,
    });
    sidecar
}

#[cfg(test)]
#[path = "consumer_tests.rs"]
mod tests;
