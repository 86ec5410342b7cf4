//! Which data `reset` deletes, and the pod that empties a database. Pure.

use std::fmt;

use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::crd::{CompleteNode, HorizonConfig, Network, NodeType};
use crate::labels;

/// Both statements are one transaction. `$(…)` would have the kubelet write the password into the container's spec.
const EMPTY: &str =
    r#"exec psql --no-psqlrc --no-password "$DATABASE_URL" -c 'DROP SCHEMA public CASCADE; CREATE SCHEMA public'"#;

/// A Horizon or RPC that waits for a reset.
#[derive(Debug, PartialEq)]
pub(super) struct Target {
    pub(super) name: String,
    /// The value of the annotation that lets it start.
    pub(super) plan: String,
    pub(super) data: Data,
}

#[derive(Debug, PartialEq)]
pub(super) enum Data {
    Claim(String),
    /// With the name of its Secret.
    Database(String),
    /// A database with which this other Horizon goes on.
    Shared(String),
}

impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Claim(name) => write!(f, "the PVC {name}"),
            Self::Database(secret) => write!(f, "everything in schema public of the database in Secret {secret}"),
            Self::Shared(other) => write!(f, "nothing, because {other} uses its database and needs no reset"),
        }
    }
}

/// The plan for which a node needs a reset that it has not had.
fn plan_of(node: &CompleteNode) -> Option<&String> {
    let hold = node.added.status.recovery.as_ref()?.hold.as_ref()?;
    (hold.needs_reset && node.annotations().get(labels::RESET) != Some(&hold.plan)).then_some(&hold.plan)
}

fn database(node: &CompleteNode) -> Option<(&str, &str)> {
    let HorizonConfig {
        database_secret_ref,
        database_secret_key,
        ..
    } = node.base.spec.horizon_config.as_ref()?;
    Some((
        database_secret_ref,
        database_secret_key.as_deref().unwrap_or(labels::DATABASE_URL_KEY),
    ))
}

/// With `networks`, only the nodes of those.
pub(super) fn find(nodes: &[CompleteNode], networks: Option<&[Network]>) -> Vec<Target> {
    let target = |node: &CompleteNode| {
        let (name, plan) = (node.name_any(), plan_of(node)?.clone());
        let keeps_it = |other: &&CompleteNode| database(other) == database(node) && plan_of(other).is_none();
        let data = match (node.base.spec.node_type, nodes.iter().find(keeps_it)) {
            (NodeType::Validator, _) => return None,
            (NodeType::SorobanRpc, _) => Data::Claim(labels::claim_name(&name)),
            (NodeType::Horizon, Some(other)) => Data::Shared(other.name_any()),
            (NodeType::Horizon, None) => Data::Database(database(node)?.0.to_owned()),
        };
        Some(Target { name, plan, data })
    };
    let is_chosen =
        |node: &&CompleteNode| networks.is_none_or(|all| all.contains(&Network::parse(&node.base.spec.network)));
    nodes.iter().filter(is_chosen).filter_map(target).collect()
}

/// A pod like those of this Deployment of Horizon, with psql in its place. So the credentials stay in the cluster.
pub(super) fn emptying_pod(deployment: &Value, name: &str, image: &str) -> Value {
    let mut spec = deployment["spec"]["template"]["spec"].clone();
    let mut horizon = spec["containers"][0].take();
    for list in [&mut spec["volumes"], &mut horizon["volumeMounts"]] {
        if let Some(list) = list.as_array_mut() {
            list.retain(|one| one["name"] != labels::DATA_VOLUME);
        }
    }
    let resources = json!({ "cpu": "50m", "memory": "64Mi" });
    let container = json!({
        "name": "psql",
        "image": image,
        "command": ["sh", "-c", EMPTY],
        "env": horizon["env"],
        "volumeMounts": horizon["volumeMounts"],
        "securityContext": horizon["securityContext"],
        "resources": { "requests": resources, "limits": resources },
    });
    json_patch::merge(
        &mut spec,
        &json!({ "containers": [container], "initContainers": null, "restartPolicy": "Never" }),
    );
    let metadata = json!({ "name": name, "ownerReferences": deployment["metadata"]["ownerReferences"] });
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, secret: Option<&str>, needs_reset: bool, reset_for: &str) -> CompleteNode {
        let hold = json!({ "plan": "new", "ledger": { "number": 7, "hash": "0" }, "needsReset": needs_reset });
        let node = json!({
            "metadata": { "name": name, "annotations": { labels::RESET: reset_for } },
            "spec": {
                "nodeType": secret.map_or("SorobanRpc", |_| "Horizon"), "network": "A b", "version": "27",
                "horizonConfig": secret.map(|secret| json!({ "databaseSecretRef": secret })),
            },
            "status": { "recovery": { "hold": hold } },
        });
        serde_json::from_value(node).unwrap()
    }

    #[test]
    fn the_recovery_of_one_network_offers_no_data_of_another() {
        let nodes = [node("rpc", None, true, "")];
        let count = |network| find(&nodes, Some(&[Network::parse(network)])).len();
        assert_eq!(["A b", "C d"].map(count), [1, 0]);
    }

    #[test]
    fn data_is_deleted_once_for_a_plan_and_never_under_another_horizon() {
        let found = find(
            &[
                node("rpc", None, true, "old"),
                node("done", None, true, "new"),
                node("level", None, false, ""),
                node("horizon", Some("a"), true, ""),
                node("reader", Some("b"), true, ""),
                node("writer", Some("b"), true, "new"),
            ],
            None,
        );
        let expected = [
            Data::Claim("rpc-data".into()),
            Data::Database("a".into()),
            Data::Shared("writer".into()),
        ];
        assert_eq!(
            found.into_iter().map(|target| target.data).collect::<Vec<_>>(),
            expected
        );
    }
}
