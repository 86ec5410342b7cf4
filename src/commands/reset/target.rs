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
    Pvc(String),
    Database {
        secret: String,
        key: String,
    },
    /// A database that was emptied or compared for this other Horizon, under the same plan.
    Shared(String),
    /// A database that may hold lost ledgers, and that this other Horizon uses. The node stays stopped.
    InUse(String),
}

impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pvc(name) => write!(f, "the PVC {name}"),
            Self::Database { secret, .. } => {
                write!(f, "everything in schema public of the database in Secret {secret}")
            }
            Self::Shared(other) => write!(f, "nothing, because {other} uses its database and needs no reset"),
            Self::InUse(other) => write!(f, "nothing, and it stays stopped, because {other} uses its database"),
        }
    }
}

/// The plan for which a node needs a reset that it has not had.
fn plan_of(node: &CompleteNode) -> Option<&String> {
    let hold = node.added.status.recovery.as_ref()?.hold.as_ref()?;
    (hold.needs_reset && node.annotations().get(labels::RESET) != Some(&hold.plan)).then_some(&hold.plan)
}

/// Whether the data of a node is known to hold no ledger that this plan lost.
fn is_cleared(node: &CompleteNode, plan: &String) -> bool {
    let hold = node
        .added
        .status
        .recovery
        .as_ref()
        .and_then(|status| status.hold.as_ref());
    node.annotations().get(labels::RESET) == Some(plan)
        || hold.is_some_and(|hold| hold.plan == *plan && !hold.needs_reset)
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
        let other = nodes
            .iter()
            .filter(keeps_it)
            .max_by_key(|other| is_cleared(other, &plan));
        let data = match (node.base.spec.node_type, other) {
            (NodeType::Validator, _) => return None,
            (NodeType::SorobanRpc, _) => Data::Pvc(labels::claim_name(&name)),
            (NodeType::Horizon, Some(other)) if is_cleared(other, &plan) => Data::Shared(other.name_any()),
            (NodeType::Horizon, Some(other)) => Data::InUse(other.name_any()),
            (NodeType::Horizon, None) => database(node).map(|(secret, key)| Data::Database {
                secret: secret.to_owned(),
                key: key.to_owned(),
            })?,
        };
        Some(Target { name, plan, data })
    };
    let is_chosen =
        |node: &&CompleteNode| networks.is_none_or(|all| all.contains(&Network::parse(&node.base.spec.network)));
    nodes.iter().filter(is_chosen).filter_map(target).collect()
}

/// The database that the [`psql_pod`] of a Deployment would empty. A Deployment can lag behind its spec.
pub(super) fn deployed_database(deployment: &Value) -> Option<Data> {
    let env = deployment["spec"]["template"]["spec"]["containers"][0]["env"].as_array()?;
    let source = &env.iter().rfind(|one| one["name"] == "DATABASE_URL")?["valueFrom"]["secretKeyRef"];
    Some(Data::Database {
        secret: source["name"].as_str()?.to_owned(),
        key: source["key"].as_str()?.to_owned(),
    })
}

/// A pod like those of this Deployment of Horizon, with psql in its place. So the credentials stay in the cluster.
pub(super) fn psql_pod(deployment: &Value, name: &str, image: &str) -> Value {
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
            Data::Pvc("rpc-data".into()),
            Data::Database {
                secret: "a".into(),
                key: labels::DATABASE_URL_KEY.into(),
            },
            Data::Shared("writer".into()),
        ];
        assert_eq!(
            found.into_iter().map(|target| target.data).collect::<Vec<_>>(),
            expected
        );
    }

    #[test]
    fn a_horizon_that_came_after_the_plan_releases_no_other() {
        let mut added = node("added", Some("a"), false, "");
        added.added.status.recovery = None;
        let found = find(&[node("horizon", Some("a"), true, ""), added], None);
        assert_eq!(found[0].data, Data::InUse("added".into()));
    }

    #[test]
    fn a_deployment_that_lags_has_another_database_than_the_listed_one() {
        let listed = find(&[node("horizon", Some("new"), true, "")], None)
            .pop()
            .map(|one| one.data);
        let usual = labels::DATABASE_URL_KEY;
        for (name, key, is_same) in [("new", usual, true), ("old", usual, false), ("new", "other", false)] {
            let env =
                json!([{ "name": "DATABASE_URL", "valueFrom": { "secretKeyRef": { "name": name, "key": key } } }]);
            let deployment = json!({ "spec": { "template": { "spec": { "containers": [{ "env": env }] } } } });
            assert_eq!(deployed_database(&deployment) == listed, is_same, "{name} {key}");
        }
    }
}
