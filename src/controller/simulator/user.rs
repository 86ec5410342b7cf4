//! The manifests that people apply, and the commands that they type.

use std::sync::LazyLock;

use serde_json::{Value, json};

use super::consensus::{Key, Keys, public_key};
use super::kubelet::{CONFIG, PROGRAM, Program};
use super::world::{PRIVATE, Version, World, whole_second};
use crate::admission::context::NoContext;
use crate::admission::fixtures::mutate;
use crate::admission::join::tests::{admit, chart, with};
use crate::labels;
use crate::peers::NodeId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    StellarNode,
    /// A StatefulSet of the shape of SDF's chart.
    UserManaged,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quorum {
    Generated,
    /// This percentage of these keys.
    Written(Keys, usize),
    /// These keys share a home domain, and each of those has its own.
    Organisation {
        ours: Keys,
        others: Keys,
    },
}

/// What a person has applied last.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Values {
    pub(super) kind: Kind,
    pub(super) id: NodeId,
    pub(super) exists: bool,
    pub(super) version: Version,
    /// The key of its first pod.
    pub(super) seed: Key,
    /// For a StellarNode, 0 means suspended.
    pub(super) replicas: u8,
    pub(super) network: &'static str,
    pub(super) list: &'static str,
    pub(super) port: u16,
    pub(super) quorum: Quorum,
    /// The namespaces that a StellarNode asks to form a group with.
    pub(super) peer_group: &'static [&'static str],
    /// Whether a StatefulSet has the label and the annotations.
    pub(super) joins: bool,
    pub(super) is_protected: bool,
    pub(super) has_distinct_seeds: bool,
    pub(super) is_ordered: bool,
    pub(super) has_pvc: bool,
}

impl Values {
    pub(super) fn new(kind: Kind, index: usize) -> Self {
        let prefix = if kind == Kind::StellarNode { "validator-" } else { "s" };
        Self {
            kind,
            id: NodeId::new("stellar", format!("{prefix}{index}")),
            exists: true,
            version: Version::Good(0),
            seed: Keys::first_of_release(index),
            replicas: 1,
            network: PRIVATE,
            list: labels::DEFAULT_PEERS_CONFIG_MAP,
            port: 11625,
            quorum: Quorum::Generated,
            peer_group: &[],
            joins: true,
            is_protected: true,
            has_distinct_seeds: false,
            is_ordered: false,
            has_pvc: true,
        }
    }

    pub(super) fn pod(&self, ordinal: u8) -> NodeId {
        NodeId::new(&self.id.namespace, format!("{}-{ordinal}", self.id.name))
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = Key> + use<> {
        self.seed..self.seed + self.replicas
    }

    fn program(&self) -> Program {
        Program {
            version: self.version,
            seed: self.seed,
            network: self.network.to_owned(),
            list: self.list.to_owned(),
            port: self.port,
        }
    }

    /// The quorum set as stellar-core's config has it.
    fn quorum_set(&self) -> Option<String> {
        let entry = |key: Key, domain: &str| {
            let public = public_key(key);
            format!("[[VALIDATORS]]\nNAME=\"v{key}\"\nHOME_DOMAIN=\"{domain}\"\nPUBLIC_KEY=\"{public}\"\n")
        };
        let domain = |name: &str| format!("[[HOME_DOMAINS]]\nHOME_DOMAIN=\"{name}\"\nQUALITY=\"MEDIUM\"\n");
        match self.quorum {
            Quorum::Generated => None,
            Quorum::Written(keys, percent) => {
                let keys: Vec<&str> = keys.iter().map(public_key).collect();
                Some(format!(
                    "[QUORUM_SET]\nTHRESHOLD_PERCENT={percent}\nVALIDATORS={keys:?}\n"
                ))
            }
            Quorum::Organisation { ours, others } => {
                let mut text = domain(HOME_DOMAIN);
                text.extend(
                    ours.iter()
                        .filter(|key| *key != self.seed)
                        .map(|key| entry(key, HOME_DOMAIN)),
                );
                for key in others.iter() {
                    let name = format!("other-{key}.example");
                    text.extend([domain(&name), entry(key, &name)]);
                }
                Some(text)
            }
        }
    }

    fn stellar_node(&self) -> Value {
        let (program, is_generated) = (self.program(), self.quorum == Quorum::Generated);
        let node = json!({
            "apiVersion": labels::API_VERSION, "kind": labels::KIND,
            "metadata": { "annotations": { labels::PUBLIC_KEY: is_generated.then(|| public_key(program.key(0))) } },
            "spec": {
                "nodeType": "Validator", "network": self.network, "version": "27.1.0", "suspended": self.replicas == 0,
                "podAnnotations": { PROGRAM: json!(program).to_string() },
                "validatorConfig": {
                    "seedSecretRef": format!("seed-{}", program.key(0)),
                    "peerPort": self.port,
                    "knownPeersRef": { "name": self.list },
                    "quorum": is_generated.then(|| json!({ "from": "Group" })),
                    "quorumSet": self.quorum_set(),
                    "coreConfig": (!is_generated).then_some("UNSAFE_QUORUM=true\nFAILURE_SAFETY=0\n"),
                    "homeDomain": matches!(self.quorum, Quorum::Organisation { .. }).then_some(HOME_DOMAIN),
                    "peerGroup": (!self.peer_group.is_empty()).then(|| json!({ "name": "both", "namespaces": self.peer_group })),
                },
            },
        });
        // A merge drops the nulls.
        with(json!({}), "", &node)
    }

    /// As in SDF's chart, only the pod template has the label.
    fn stateful_set(&self) -> Value {
        static CHART: LazyLock<Value> = LazyLock::new(|| chart("core"));
        let annotations = json!({
            PROGRAM: json!(self.program()).to_string(),
            CONFIG: self.quorum_set(),
            labels::PROTECT: (self.joins && self.is_protected).then_some("true"),
            labels::DISTINCT_SEEDS: (self.joins && self.has_distinct_seeds).then_some("true"),
        });
        let mut changes = json!({ "spec": {
            "replicas": self.replicas,
            "podManagementPolicy": if self.is_ordered { "OrderedReady" } else { "Parallel" },
            "updateStrategy": { "type": "RollingUpdate" },
            "selector": { "matchLabels": { "app": self.id.name } },
            "template": { "metadata": {
                "labels": { "app": self.id.name, labels::JOIN: self.joins.then_some(self.list) },
                "annotations": annotations,
            } },
        } });
        if !self.has_pvc {
            changes["spec"]["volumeClaimTemplates"] = json!([]);
        }
        with(CHART.clone(), "", &changes)
    }
}

pub(super) const HOME_DOMAIN: &str = "ours.example";

impl World {
    /// Applies a changed manifest, or deletes its object. What admission refuses changes nothing.
    pub(super) fn upgrade(&mut self, index: usize, edit: impl Fn(&mut Values)) {
        let mut values = self.releases[index].clone();
        edit(&mut values);
        match (values.kind, values.exists) {
            (Kind::StellarNode, false) => self.api.nodes.remove(&values.id),
            (Kind::UserManaged, false) => self.api.sets.remove(&values.id),
            (Kind::StellarNode, true) => self.apply_node(&values),
            (Kind::UserManaged, true) if self.replace_set(&values.id, values.stateful_set()) => {}
            (Kind::UserManaged, true) => return,
        }
        self.releases[index] = values;
    }

    pub(super) fn upgrade_all(&mut self, edit: impl Fn(&mut Values)) {
        (0..self.releases.len()).for_each(|index| self.upgrade(index, &edit));
    }

    pub(super) fn set_version(&mut self, version: Version) {
        self.upgrade_all(|values| values.version = version);
    }

    /// Adds a release like the last one.
    pub(super) fn add(&mut self, edit: impl Fn(&mut Values)) {
        let (index, last) = (self.releases.len(), self.releases.last().unwrap().clone());
        let Values { id, seed, .. } = Values::new(last.kind, index);
        self.releases.push(Values {
            id,
            seed,
            exists: true,
            replicas: 1,
            ..last
        });
        self.upgrade(index, edit);
    }

    fn apply_node(&mut self, values: &Values) {
        let (id, mut node) = (&values.id, values.stellar_node());
        (node["metadata"]["name"], node["metadata"]["namespace"]) = (json!(id.name), json!(id.namespace));
        let patch = mutate(&node, None, &NoContext).patch;
        json_patch::patch(&mut node, &patch).unwrap();
        match self.api.nodes.get(id) {
            Some(stored) if stored["spec"] == node["spec"] => return,
            Some(_) => self.api.nodes.set(id, "spec", node["spec"].take()),
            None => _ = self.api.nodes.create(id, node, whole_second(self.now)),
        }
        self.annotate_node(id, &json!({}));
    }

    fn annotate_node(&mut self, id: &NodeId, annotations: &Value) {
        let written = json!([{ "time": whole_second(self.now) }]);
        self.api.nodes.patch(
            id,
            &json!({ "metadata": { "annotations": annotations, "managedFields": written } }),
        );
    }

    /// Sends a whole StatefulSet, as `kubectl replace` does. Returns whether admission allows it.
    pub(super) fn replace_set(&mut self, id: &NodeId, mut sent: Value) -> bool {
        sent["metadata"]["name"] = json!(id.name);
        let stored = self.api.sets.get(id).map(|stored| stored.to_json());
        if let Some(stored) = &stored {
            sent["status"] = stored["status"].clone();
            for field in ["uid", "creationTimestamp", "generation", "resourceVersion"] {
                sent["metadata"][field] = stored["metadata"][field].clone();
            }
        }
        let Ok(admitted) = admit(&sent, stored.as_ref(), "image") else {
            return false;
        };
        match stored {
            Some(_) => self.api.sets.replace(id, admitted),
            None => _ = self.api.sets.create(id, admitted, whole_second(self.now)),
        }
        true
    }

    pub(super) fn annotate(&mut self, index: usize, name: &str, value: &Value) {
        let (Values { kind, id, .. }, annotations) = (self.releases[index].clone(), json!({ name: value }));
        if kind == Kind::StellarNode {
            self.annotate_node(&id, &annotations);
        } else if let Some(stored) = self.api.sets.get(&id) {
            assert!(self.replace_set(&id, with(stored.to_json(), "/metadata/annotations", &annotations)));
        }
    }

    /// `kubectl delete statefulset --cascade=orphan`.
    pub(super) fn orphan(&mut self, index: usize) {
        let id = self.releases[index].id.clone();
        for (pod, _) in self.processes.iter().filter(|(_, process)| process.set == id) {
            self.api
                .pods
                .patch(pod, &json!({ "metadata": { "ownerReferences": null } }));
        }
        self.api.sets.remove(&id);
    }

    /// Types the command at the end of a message. Returns whether it has one.
    pub(super) fn run_command_in(&mut self, message: &str) -> bool {
        let command = message.rsplit_once("kubectl ").map_or("", |(_, command)| command);
        match command.split(' ').collect::<Vec<_>>()[..] {
            ["delete", "pod", name, "--namespace", namespace] => self.delete(&NodeId::new(namespace, name)),
            [
                "annotate",
                kind,
                name,
                "--namespace",
                namespace,
                "--overwrite",
                annotation,
            ] => {
                let kind = if kind == "stellarnode" {
                    Kind::StellarNode
                } else {
                    Kind::UserManaged
                };
                let id = NodeId::new(namespace, name);
                let index = self
                    .releases
                    .iter()
                    .position(|values| values.kind == kind && values.id == id)
                    .unwrap();
                let (name, value) = annotation.split_once('=').unwrap();
                self.annotate(index, name, &json!(value));
                self.tally.record_approval(&id, name);
            }
            _ => return false,
        }
        true
    }
}
