//! The objects of a StellarNode that serves an API: a Deployment, a Service, and their dependencies.
//!
//! Pure, like all builders. This file and `deployment` hold the common part of both kinds of server; `horizon` and
//! `rpc` hold the environment of each; `consumer` adds what a node needs to follow the validators of its namespace. The database's URL stays in its Secret; the objects only refer to it.

pub(crate) mod consumer;
mod deployment;
mod horizon;
mod rpc;

pub(super) use horizon::IMAGE as HORIZON_IMAGE;
use kube::{Resource as _, ResourceExt as _};
pub(super) use rpc::IMAGE as RPC_IMAGE;
use serde_json::{Value, json};

use super::{BuildError, owned_metadata, pvc, selector};
use crate::controller::model::node::Node;
use crate::controller::model::options::PodSecurity;
use crate::controller::model::upstream::is_consumer;
use crate::core_config::TestingKeys;
use crate::crd::{
    AddedSpec, HorizonConfig, Network, NodeType, SorobanConfig, StellarNode, StellarNodeSpec, StorageConfig,
    StorageMode,
};
use crate::{core_config, labels};

pub use crate::released::build_server as build;

/// Mount path of the volume, and the working directory.
const DATA_DIR: &str = "/data";
/// Mount path of the ConfigMap `{name}-config`.
const CONFIG_DIR: &str = "/etc/stellar";
/// Path of stellar-core in both images (the Dockerfiles of stellar/stellar-horizon and stellar/stellar-rpc).
const CORE_BINARY: &str = "/usr/bin/stellar-core";

/// The objects of one Horizon or SorobanRpc, for server-side apply.
#[derive(Clone, Debug)]
pub struct HorizonRpcObjects {
    /// ConfigMap `{name}-config` with the captive core's config; `None` without a captive core.
    pub config_map: Option<Value>,
    /// The volume claim of a SorobanRpc with storage.
    pub claim: Option<Value>,
    pub service: Value,
    /// The complete Deployment, for a new one and after a change of the spec.
    pub deployment: Value,
    /// The fields of the Deployment that are repaired at any time: labels, owner and replicas.
    pub deployment_kept: Value,
    /// The PodDisruptionBudget, if the spec asks for one.
    pub disruption_budget: Option<Value>,
    pub replicas: i32,
    /// The URL at which it serves.
    pub endpoint: String,
}

/// The input of the builders for one server.
struct ConsumerInput<'a> {
    name: String,
    namespace: String,
    owner: Value,
    spec: &'a StellarNodeSpec,
    added: &'a AddedSpec,
    kind: Kind<'a>,
}

enum Kind<'a> {
    Horizon(&'a HorizonConfig),
    SorobanRpc(&'a SorobanConfig),
}

/// Builds the objects of a Horizon or a SorobanRpc. Fails when the webhook would refuse its spec, or its captive core
/// could not start.
pub(crate) fn build_objects(node: Node<'_>, security: PodSecurity) -> Result<HorizonRpcObjects, BuildError> {
    super::check_node(node)?;
    let server = ConsumerInput::new(node)?;
    let config_map = server
        .kind
        .captive_core(server.spec)?
        .map(|text| server.config_map(&text));
    Ok(HorizonRpcObjects {
        config_map,
        claim: server
            .pvc_storage()
            .map(|storage| pvc::build(server.metadata(&labels::claim_name(&server.name)), storage)),
        service: server.service(),
        deployment: deployment::build(&server, security)?,
        deployment_kept: deployment::always_applied_fields(&server),
        disruption_budget: server.disruption_budget(),
        replicas: server.replicas(),
        endpoint: endpoint(&server.name, &server.namespace),
    })
}

/// The URL at which a node serves inside the cluster.
pub fn endpoint(name: &str, namespace: &str) -> String {
    format!("http://{name}.{namespace}.svc:{}", labels::API_PORT)
}

/// The fields of the Deployment that are repaired at any time – labels, owner and replicas, not the pod template –,
/// even where the rest cannot be built from the spec. Fails when the object does not come from an API server.
pub fn kept(node: &StellarNode) -> Result<Value, BuildError> {
    Ok(deployment::always_applied_fields(&ConsumerInput::new(
        Node::from_base(node),
    )?))
}

/// Checks for problems that the webhook cannot refuse and that keep a server from starting. Fails when a network
/// without defaults lacks its trusted validators or its archives.
pub(super) fn check(spec: &StellarNodeSpec) -> Result<(), BuildError> {
    let kind = Kind::new(spec)?;
    if !is_consumer(spec) {
        kind.captive_core(spec)?;
        kind.archives(spec)?;
    }
    Ok(())
}

impl<'a> Kind<'a> {
    fn new(spec: &'a StellarNodeSpec) -> Result<Self, BuildError> {
        match spec.node_type {
            NodeType::Horizon => spec.horizon_config.as_ref().map(Self::Horizon),
            NodeType::SorobanRpc => spec.soroban_config.as_ref().map(Self::SorobanRpc),
            NodeType::Validator => None,
        }
        .ok_or(BuildError::NoServerConfig)
    }

    fn component(&self) -> &'static str {
        match self {
            Self::Horizon(_) => labels::HORIZON,
            Self::SorobanRpc(_) => labels::SOROBAN_RPC,
        }
    }

    /// Whether the pod runs a stellar-core.
    fn has_captive_core(&self) -> bool {
        match self {
            Self::Horizon(config) => config.enable_ingest,
            Self::SorobanRpc(_) => true,
        }
    }

    /// The config of the captive core, where there is one.
    fn captive_core(&self, spec: &StellarNodeSpec) -> Result<Option<String>, BuildError> {
        if !self.has_captive_core() {
            return Ok(None);
        }
        let network = Network::parse(&spec.network);
        // On a private network a text may leave its validators to the operator, which has none here.
        let given = self
            .user_captive_core_config()
            .filter(|text| !network.is_private() || core_config::names_validators(text));
        Ok(Some(core_config::captive_core_config(given, &network)?))
    }

    /// The `captiveCoreConfig`.
    fn user_captive_core_config(&self) -> Option<&'a str> {
        match self {
            Self::Horizon(config) => config.captive_core_config.as_deref(),
            Self::SorobanRpc(config) => config.captive_core_config.as_deref(),
        }
    }

    /// The history archives, as both programs take them.
    fn archives(&self, spec: &StellarNodeSpec) -> Result<String, BuildError> {
        let given = match self {
            Self::Horizon(config) => &config.history_archive_urls,
            Self::SorobanRpc(config) => &config.history_archive_urls,
        };
        if !given.is_empty() {
            return Ok(given.join(","));
        }
        let network = Network::parse(&spec.network);
        match core_config::history_archives(&network) {
            [] if self.has_captive_core() => Err(BuildError::NoArchives(network.display_name())),
            archives => Ok(archives.join(",")),
        }
    }
}

impl<'a> ConsumerInput<'a> {
    fn new(Node { base: node, added }: Node<'a>) -> Result<Self, BuildError> {
        Ok(Self {
            name: node.name_any(),
            namespace: node.namespace().ok_or(BuildError::NoMetadata("namespace"))?,
            owner: json!(node.controller_owner_ref(&()).ok_or(BuildError::NoMetadata("uid"))?),
            spec: &node.spec,
            added,
            kind: Kind::new(&node.spec)?,
        })
    }
}

impl ConsumerInput<'_> {
    fn metadata(&self, name: &str) -> Value {
        owned_metadata(name, &self.namespace, &self.name, self.kind.component(), &self.owner)
    }

    fn replicas(&self) -> i32 {
        if self.spec.suspended { 0 } else { self.spec.replicas }
    }

    /// The storage, if it is a volume.
    fn storage(&self) -> Option<&StorageConfig> {
        let storage = self.spec.storage.as_ref();
        storage.filter(|storage| storage.mode() == StorageMode::PersistentVolume)
    }

    /// The storage, if it has a claim. Horizon can fetch all of its data again, so each of its pods has an ephemeral
    /// volume.
    fn pvc_storage(&self) -> Option<&StorageConfig> {
        match self.kind {
            Kind::Horizon(_) => None,
            Kind::SorobanRpc(_) => self.storage(),
        }
    }

    fn config_map(&self, captive_core: &str) -> Value {
        json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": self.metadata(&labels::config_map_name(&self.name)),
            "data": { labels::CAPTIVE_CORE_KEY: captive_core },
        })
    }

    fn service(&self) -> Value {
        json!({
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": self.metadata(&self.name),
            "spec": {
                "selector": selector(&self.name),
                // The admin port stays private: it has no authentication.
                "ports": [{
                    "name": labels::API_PORT_NAME,
                    "port": labels::API_PORT,
                    "targetPort": labels::API_PORT_NAME,
                    "protocol": "TCP",
                }],
            },
        })
    }

    fn disruption_budget(&self) -> Option<Value> {
        let (field, amount) = match (&self.spec.min_available, &self.spec.max_unavailable) {
            (Some(least), _) => ("minAvailable", least),
            (None, Some(most)) => ("maxUnavailable", most),
            (None, None) => return None,
        };
        let mut budget = json!({
            "apiVersion": "policy/v1",
            "kind": "PodDisruptionBudget",
            "metadata": self.metadata(&self.name),
            "spec": {
                "selector": { "matchLabels": selector(&self.name) },
                // A pod that is not ready must not block the drain of its Kubernetes node.
                "unhealthyPodEvictionPolicy": "AlwaysAllow",
            },
        });
        budget["spec"][field] = json!(amount);
        Some(budget)
    }

    /// The environment variables that both programs share.
    fn common_env(&self) -> Result<Vec<Value>, BuildError> {
        let network = Network::parse(&self.spec.network);
        let mut env = vec![
            env("NETWORK_PASSPHRASE", network.passphrase()),
            env("HISTORY_ARCHIVE_URLS", &self.kind.archives(self.spec)?),
        ];
        if self.kind.has_captive_core() {
            let config = format!("{CONFIG_DIR}/{}", labels::CAPTIVE_CORE_KEY);
            env.extend([
                self::env("CAPTIVE_CORE_CONFIG_PATH", &config),
                self::env("CAPTIVE_CORE_STORAGE_PATH", DATA_DIR),
                self::env("STELLAR_CORE_BINARY_PATH", CORE_BINARY),
            ]);
        }
        if TestingKeys::from_config(self.kind.user_captive_core_config()).is_accelerated() {
            env.extend(self.default_env("CHECKPOINT_FREQUENCY", "8"));
        }
        Ok(env)
    }

    /// A variable that `spec.env` may replace.
    fn default_env(&self, name: &str, value: &str) -> Option<Value> {
        let is_given = self.spec.pod.env.iter().any(|variable| variable.name == name);
        (!is_given).then(|| env(name, value))
    }

    /// The friendbot of SDF's test networks.
    fn friendbot(&self) -> Option<&'static str> {
        let network = Network::parse(&self.spec.network);
        let testnet = network.is_testnet().then_some("https://friendbot.stellar.org/");
        testnet.or(network
            .is_futurenet()
            .then_some("https://friendbot-futurenet.stellar.org/"))
    }
}

/// A readiness probe that runs a script. The images have curl, with which their stellar-core reads archives.
fn script_probe(script: &str) -> Value {
    json!({ "exec": { "command": ["sh", "-c", script] }, "periodSeconds": 10, "timeoutSeconds": 5 })
}

fn env(name: &str, value: &str) -> Value {
    json!({ "name": name, "value": value })
}

#[cfg(test)]
mod horizon_rpc_tests;
