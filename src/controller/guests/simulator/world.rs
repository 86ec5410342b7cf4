//! The StatefulSet controller, the kubelets, and stellar-cores that need two thirds of their validators.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::operator::Operator;
use crate::admission::join::tests::{admit, chart, with};
use crate::controller::guests::tests::{key, pod_spec};
use crate::controller::model::organisation::Affiliation;
use crate::controller::model::snapshot::Validator;
use crate::controller::samples::{self, at};
use crate::crd::Network;
use crate::labels;
use crate::ledger::introduction::{Identity, Introduction, State};
use crate::util::digest;

/// The seconds of one step.
const STEP: i64 = 5;
/// The seconds from the start of a pod until it can vote.
const BOOT: i64 = 10;
pub(super) const PRIVATE: &str = "Ours ; 2026";

/// What a pod template makes of stellar-core.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    Good(u8),
    /// It serves and is Ready, and never votes.
    Mute,
    Crashing,
    /// The same as `Mute`, and its sidecar does not answer.
    Silent,
    OtherKey,
    OtherNetwork,
    Watcher(u8),
}

/// What a user applies.
#[derive(Clone, Copy, Debug)]
pub(super) struct Values {
    pub(super) version: Version,
    /// Whether it has the label and the annotations.
    pub(super) joins: bool,
    pub(super) is_protected: bool,
    pub(super) replicas: usize,
    pub(super) has_several: bool,
    pub(super) is_ordered: bool,
    pub(super) has_claim: bool,
}

pub(super) struct Set {
    pub(super) values: Values,
    pub(super) object: Value,
}

pub(super) struct Pod {
    pub(super) object: Value,
    pub(super) version: Version,
    /// Its StatefulSet and its ordinal.
    pub(super) place: (usize, usize),
    born: i64,
}

/// A StellarNode of the organisation.
pub(super) struct Node {
    pub(super) validator: Validator,
    pub(super) affiliation: Affiliation,
}

pub(super) struct World {
    pub(super) now: i64,
    pub(super) network: Network,
    pub(super) sets: Vec<Set>,
    pub(super) pods: BTreeMap<String, Pod>,
    pub(super) nodes: Vec<Node>,
    /// The votes that close a ledger.
    threshold: usize,
    /// The version that has stopped voting in all its pods.
    pub(super) hung: Option<Version>,
    pub(super) operator: Operator,
}

impl Pod {
    pub(super) fn has_sidecar(&self) -> bool {
        self.object["metadata"]["annotations"][labels::ADDED].is_string()
    }

    pub(super) fn is_ready(&self) -> bool {
        self.object["status"]["conditions"][0]["status"] == "True"
    }

    pub(super) fn is_of(&self, set: &Set) -> bool {
        self.object["metadata"]["labels"][labels::REVISION] == set.revision()
    }

    fn is_deleted(&self) -> bool {
        self.object["metadata"]["deletionTimestamp"].is_string()
    }
}

impl Set {
    fn revision(&self) -> String {
        digest::short_hex(self.object["spec"]["template"].to_string().as_bytes(), 8)
    }

    pub(super) fn is_held(&self) -> bool {
        self.object["spec"]["updateStrategy"]["type"] == "OnDelete"
    }

    /// Stores a request that admission allows.
    pub(super) fn update(&mut self, mut sent: Value) -> bool {
        sent["status"] = self.object["status"].clone();
        let Ok(mut new) = admit(&sent, Some(&self.object).filter(|old| !old.is_null()), "image") else {
            return false;
        };
        let generation = self.object["metadata"]["generation"].as_i64().unwrap_or_default();
        new["metadata"]["generation"] = json!(generation + i64::from(new["spec"] != self.object["spec"]));
        self.object = new;
        true
    }
}

impl World {
    /// The StatefulSets `s0`, `s1`, … with these numbers of pods, beside so many StellarNodes. All run.
    pub(super) fn new(network: &str, sizes: &[usize], nodes: usize, edit: impl Fn(&mut Values)) -> Self {
        let (network, count) = (Network::parse(network), sizes.iter().sum::<usize>() + nodes);
        let names: BTreeMap<String, String> = (0..nodes)
            .map(|index| (key(100 + index), format!("n{index}")))
            .collect();
        let nodes = names.iter().zip(1..).map(|((key, name), index)| {
            let mut validator = samples::member(name, &format!("10.1.0.{index}"));
            (validator.network, validator.public_key) = (network.clone(), Some(key.clone()));
            samples::pod(&mut validator).list = Some(labels::DEFAULT_PEERS_CONFIG_MAP.to_owned());
            let affiliation = Affiliation {
                wanted: names.clone().into(),
                running: Some(names.keys().cloned().collect()),
                ..Affiliation::default()
            };
            Node { validator, affiliation }
        });
        let sets = sizes.iter().map(|&replicas| Set {
            values: Values {
                version: Version::Good(0),
                joins: true,
                is_protected: true,
                replicas,
                has_several: replicas > 1,
                is_ordered: false,
                has_claim: true,
            },
            object: Value::Null,
        });
        let mut world = Self {
            now: 0,
            nodes: nodes.collect(),
            network,
            sets: sets.collect(),
            pods: BTreeMap::new(),
            threshold: count - (count - 1) / 3,
            hung: None,
            operator: Operator::new(),
        };
        world.upgrade_all(edit);
        world.run(80);
        world
    }

    /// Sends the whole manifest, as `kubectl replace` does. As in SDF's chart, only the pod template has the label.
    pub(super) fn upgrade(&mut self, index: usize, edit: impl Fn(&mut Values)) {
        let (name, mut values) = (format!("s{index}"), self.sets[index].values);
        edit(&mut values);
        let annotations = json!({
            "version": format!("{:?}", values.version),
            labels::PROTECT: (values.joins && values.is_protected).then_some("true"),
            labels::DISTINCT_SEEDS: (values.joins && values.has_several).then_some("true"),
        });
        let label = json!({ labels::JOIN: values.joins.then_some(labels::DEFAULT_PEERS_CONFIG_MAP) });
        let mut changes = json!({ "metadata": { "uid": name }, "spec": {
            "replicas": values.replicas,
            "podManagementPolicy": if values.is_ordered { "OrderedReady" } else { "Parallel" },
            "updateStrategy": { "type": "RollingUpdate" },
            "template": { "metadata": { "labels": label, "annotations": annotations } },
        } });
        if !values.has_claim {
            changes["spec"]["volumeClaimTemplates"] = json!([]);
        }
        if self.sets[index].update(with(chart(&name), "", &changes)) {
            self.sets[index].values = values;
        }
    }

    pub(super) fn upgrade_all(&mut self, edit: impl Fn(&mut Values)) {
        (0..self.sets.len()).for_each(|index| self.upgrade(index, &edit));
    }

    pub(super) fn annotate(&mut self, index: usize, name: &str, value: &Value) {
        let sent = with(
            self.sets[index].object.clone(),
            "/metadata/annotations",
            &json!({ name: value }),
        );
        assert!(self.sets[index].update(sent));
    }

    pub(super) fn delete(&mut self, name: &str) {
        if let Some(pod) = self.pods.get_mut(name) {
            pod.object["metadata"]["deletionTimestamp"] = json!(at(self.now));
        }
    }

    pub(super) fn run(&mut self, seconds: i64) {
        for _ in 0..seconds / STEP {
            self.now += STEP;
            self.pods.retain(|_, pod| !pod.is_deleted());
            (0..self.sets.len()).for_each(|index| self.control(index));
            self.report_pods();
            self.cycle();
        }
    }

    fn control(&mut self, index: usize) {
        let (set, owner) = (&mut self.sets[index], format!("s{index}"));
        self.pods
            .retain(|_, pod| pod.place.0 != index || pod.place.1 < set.values.replicas);
        for ordinal in 0..set.values.replicas {
            let name = format!("{owner}-{ordinal}");
            let pod = self.pods.entry(name.clone()).or_insert_with(|| {
                let owner = json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "name": owner, "uid": owner, "controller": true });
                let metadata = json!({
                    "name": name, "namespace": "stellar", "uid": format!("{name}@{}", self.now), "ownerReferences": [owner],
                    "labels": { labels::REVISION: set.revision() },
                });
                Pod {
                    object: json!({ "spec": pod_spec(&set.object), "metadata": with(set.object["spec"]["template"]["metadata"].clone(), "", &metadata) }),
                    version: set.values.version,
                    place: (index, ordinal),
                    born: self.now,
                }
            });
            if set.values.is_ordered && !pod.is_ready() {
                break;
            }
        }
        let own = self.pods.values().filter(|pod| pod.place.0 == index);
        let (all, updated) = (own.clone().count(), own.filter(|pod| pod.is_of(set)).count());
        assert!(
            set.is_held() || all == updated,
            "Kubernetes replaces a pod of {owner} without a slot"
        );
        set.object["status"] = json!({
            "observedGeneration": set.object["metadata"]["generation"], "updateRevision": set.revision(),
            "replicas": all, "updatedReplicas": updated,
        });
    }

    fn report_pods(&mut self) {
        let (now, has_quorum) = (self.now, self.has_quorum());
        for pod in self.pods.values_mut() {
            let runs = pod.version != Version::Crashing;
            // Without a sidecar the operator believes the probe, so that one must be true.
            let is_true = now >= pod.born + BOOT && matches!(pod.version, Version::Good(_));
            let is_ready = if runs && (pod.has_sidecar() || is_true) {
                "True"
            } else {
                "False"
            };
            let state = |runs: bool| json!({ "running": runs.then(|| json!({ "startedAt": at(pod.born) })) });
            pod.object["status"] = json!({
                "phase": "Running", "podIP": format!("10.{}.{}.{}", pod.born % 251, pod.place.0 + 1, pod.place.1),
                "containerStatuses": [{ "name": "core", "state": state(runs) }, { "name": "health", "state": state(pod.has_sidecar()) }],
                "conditions": [{ "type": "Ready", "status": is_ready, "lastTransitionTime": at(now.min(pod.born + BOOT)) }],
            });
        }
        for node in &mut self.nodes {
            let votes = has_quorum && node.can_vote(now);
            let pod = samples::pod(&mut node.validator);
            pod.voting_since = pod.voting_since.or(Some(at(now))).filter(|_| votes);
            pod.silent_since = pod.silent_since.or(Some(at(now))).filter(|_| !votes);
        }
    }

    fn has_booted(&self, pod: &Pod) -> bool {
        self.now >= pod.born + BOOT && !pod.is_deleted() && self.hung != Some(pod.version)
    }

    pub(super) fn can_vote(&self, pod: &Pod) -> bool {
        self.has_booted(pod) && matches!(pod.version, Version::Good(_))
    }

    /// The validators that vote, or would with a quorum.
    pub(super) fn able(&self) -> usize {
        self.pods.values().filter(|pod| self.can_vote(pod)).count()
            + self.nodes.iter().filter(|node| node.can_vote(self.now)).count()
    }

    pub(super) fn has_quorum(&self) -> bool {
        self.able() >= self.threshold
    }

    pub(super) fn answer(&self, pod: &Pod) -> Introduction {
        let state = match pod.version {
            Version::Silent => return Introduction::default(),
            Version::Crashing => State::Starting,
            Version::Good(_) | Version::OtherKey | Version::Watcher(_) if self.has_booted(pod) && self.has_quorum() => {
                State::InSync
            }
            _ => State::Behind,
        };
        let own = 10 * pod.place.0 + pod.place.1;
        let core = Identity {
            network: if pod.version == Version::OtherNetwork {
                "Another"
            } else {
                self.network.passphrase()
            }
            .to_owned(),
            public_key: key(match pod.version {
                Version::OtherKey => own + 110,
                Version::Watcher(number) if number > 0 => own + 180,
                _ => own,
            }),
            is_validator: (state == State::InSync).then_some(!matches!(pod.version, Version::Watcher(_))),
            protocol: Some(27),
            has_ledgers: true,
        };
        Introduction {
            state,
            core: state.serves().then_some(core),
            delivered: None,
            has_peer: true,
        }
    }

    pub(super) fn count(&self, version: Version) -> usize {
        self.pods.values().filter(|pod| pod.version == version).count()
    }
}

impl Node {
    pub(super) fn can_vote(&self, now: i64) -> bool {
        self.validator.pod.as_ref().unwrap().started <= Some(at(now - BOOT))
    }
}
