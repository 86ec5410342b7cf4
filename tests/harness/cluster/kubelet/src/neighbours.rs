//! Records the public keys of the StellarNodes in a pod's group, its *neighbours*, for the simulated quorum in `links`.
//!
//! `links` assumes that an unknown key votes outside the cluster. A neighbour's vote needs its pod to be running.

use std::collections::HashSet;
use std::path::Path;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams};
use kube::{Api, Client, ResourceExt as _};

use crate::links::{MAX_NETWORK_SIZE, RENDER_CONFIG};
use crate::{keypair, status};

const FILE: &str = "neighbours";

/// Writes the public keys of a pod's group to a file in its directory. Writes nothing if the namespace has more than
/// [`MAX_NETWORK_SIZE`] StellarNodes, because `links` simulates no quorum for networks of that size.
pub(crate) async fn record(client: &Client, pod: &Pod, directory: &Path) -> anyhow::Result<()> {
    let namespace = &pod.namespace().unwrap_or_default();
    let kind = ApiResource::from_gvk(&GroupVersionKind::gvk("stellar.org", "v1alpha1", "StellarNode"));
    let nodes = Api::<DynamicObject>::namespaced_with(client.clone(), namespace, &kind);
    let nodes =
        status::with_timeout(nodes.list(&ListParams::default().limit(u32::try_from(MAX_NETWORK_SIZE)? + 1))).await?;
    if nodes.items.len() > MAX_NETWORK_SIZE {
        return Ok(());
    }
    let secrets = Api::<Secret>::namespaced(client.clone(), namespace);
    let secrets = status::with_timeout(secrets.list(&ListParams::default())).await?;
    let sets = Api::<StatefulSet>::namespaced(client.clone(), namespace);
    let sets = status::with_timeout(sets.list(&ListParams::default())).await?;
    let pod_owner = nodes.iter().find(|node| node.name_any() + "-0" == pod.name_any());
    let keys: Vec<String> = nodes
        .iter()
        .filter(|node| pod_owner.is_some_and(|pod_owner| group(pod_owner) == group(node)))
        // A node without a StatefulSet counts too: the operator may be about to create it.
        .filter(|node| {
            sets.iter()
                .find(|set| set.name_any() == node.name_any())
                .is_none_or(has_render_container)
        })
        .filter_map(|node| public_key(node, &secrets.items))
        .collect();
    Ok(std::fs::write(directory.join(FILE), keys.join("\n"))?)
}

/// The network and the peer list of a StellarNode.
fn group(node: &DynamicObject) -> [&serde_json::Value; 2] {
    let spec = &node.data["spec"];
    [&spec["network"], &spec["validatorConfig"]["knownPeersRef"]["name"]]
}

/// `links` tracks only pods with this init container, which a user's own StatefulSet lacks.
fn has_render_container(set: &StatefulSet) -> bool {
    let pod = set.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
    let containers = pod.and_then(|pod| pod.init_containers.as_ref());
    containers.is_some_and(|all| all.iter().any(|container| container.name == RENDER_CONFIG))
}

/// The keys that [`record`] wrote; empty if it wrote no file.
pub(crate) fn read(pod_directory: &Path) -> HashSet<String> {
    let keys = std::fs::read_to_string(pod_directory.join(FILE)).unwrap_or_default();
    keys.lines().map(str::to_owned).collect()
}

fn public_key(node: &DynamicObject, secrets: &[Secret]) -> Option<String> {
    let config = &node.data["spec"]["validatorConfig"];
    let secret = secrets
        .iter()
        .find(|secret| config["seedSecretRef"] == secret.name_any())?;
    let entry = config["seedSecretKey"].as_str().unwrap_or("STELLAR_CORE_SEED");
    let seed = secret.data.as_ref()?.get(entry)?;
    keypair::public_key(str::from_utf8(&seed.0).ok()?.trim())
}
