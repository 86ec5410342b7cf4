//! The garbage collector, the StatefulSet controller, and the eviction API.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::{Value, json};

use super::api::Object;
use super::consensus::Keys;
use super::kubelet::Process;
use super::world::{Millis, World, whole_second};
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;
use crate::peers::NodeId;
use crate::util::digest;

/// The time that a pod needs to end.
const ENDS: Millis = 300;

#[derive(Clone, Default)]
pub(super) struct Controllers {
    /// Whether Kubernetes keeps an outdated pod that is not Ready, as from 1.37 on.
    pub(super) keeps_unready: bool,
    /// The addresses of ended pods, if new pods get them.
    pub(super) free_addresses: Option<Vec<String>>,
    /// A StatefulSet with the template of each revision.
    pub(super) revisions: BTreeMap<String, Arc<Object<StatefulSet>>>,
    /// The revisions that differ from the hash of their template, by that hash.
    renamed: BTreeMap<String, String>,
    /// Since when each StatefulSet has a spec that its controller has not seen.
    unobserved: BTreeMap<NodeId, Millis>,
    /// The version of the API server at which nothing was left to do.
    idle_at: Option<u64>,
    addresses: u32,
}

impl Controllers {
    /// Lets the template of this StatefulSet count as that revision.
    pub(super) fn rename_template(&mut self, set: &Arc<Object<StatefulSet>>, revision: &str) {
        self.renamed.insert(template_hash(set), revision.to_owned());
        self.revisions.insert(revision.to_owned(), Arc::clone(set));
    }
}

fn template_hash(set: &Object<StatefulSet>) -> String {
    digest::short_hex(set["spec"]["template"].to_string().as_bytes(), 8)
}

pub(super) fn replicas(set: &Object<StatefulSet>) -> u8 {
    set["spec"]["replicas"].as_u64().unwrap_or(1).try_into().unwrap()
}

fn is_ready(pod: &Object<Pod>) -> bool {
    pod["status"]["conditions"][0]["status"] == "True" && pod["metadata"]["deletionTimestamp"].is_null()
}

impl World {
    pub(super) fn run_controllers(&mut self) {
        let ended = self
            .processes
            .iter()
            .filter(|(_, process)| process.ends_at.is_some_and(|end| end <= self.now));
        for id in ended.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            let address = self.processes.remove(&id).unwrap().ip;
            self.controllers
                .free_addresses
                .iter_mut()
                .for_each(|free| free.push(address.clone()));
            self.api.pods.remove(&id);
        }
        let version = self.api.nodes.version + self.api.sets.version + self.api.pods.version;
        if self.controllers.idle_at.replace(version) == Some(version) {
            return;
        }
        self.collect_garbage();
        for (id, set) in self.api.sets.all.clone() {
            self.control(&id, &set);
        }
    }

    fn collect_garbage(&mut self) {
        let nodes: BTreeSet<&str> = self.api.nodes.all.values().map(|node| node.uid()).collect();
        let lives = |owner: Option<&str>| owner.is_none_or(|owner| nodes.contains(owner));
        self.api.sets.retain(|set| lives(set.owner()));
        self.api.configs.retain(|config| lives(config.owner()));
        self.api.services.retain(|service| lives(service.owner()));
        for (id, pod) in self.api.pods.all.clone() {
            if pod
                .owner()
                .is_some_and(|owner| self.api.sets.all.values().all(|set| set.uid() != owner))
            {
                self.delete(&id);
            }
        }
    }

    fn control(&mut self, id: &NodeId, set: &Arc<Object<StatefulSet>>) {
        let Some(revision) = self.observe_spec(id, set) else {
            self.controllers.idle_at = None;
            return;
        };
        let owners = || json!([{ "apiVersion": "apps/v1", "kind": "StatefulSet", "name": id.name, "uid": set.uid(), "controller": true }]);
        for ordinal in 0..replicas(set) {
            let name = NodeId::new(&id.namespace, format!("{}-{ordinal}", id.name));
            match self.api.pods.get(&name) {
                None if self.hosts.entry(name.clone()).or_default().no_machine => self.controllers.idle_at = None,
                None => self.create_pod(
                    &name,
                    ordinal,
                    set,
                    &json!({ "ownerReferences": owners(), "labels": { labels::REVISION: revision } }),
                ),
                Some(pod) if pod.owner().is_none() => {
                    _ = self
                        .api
                        .pods
                        .patch(&name, &json!({ "metadata": { "ownerReferences": owners() } }));
                }
                Some(_) => {}
            }
            if set["spec"]["podManagementPolicy"] == "OrderedReady"
                && !self.api.pods.get(&name).is_some_and(|pod| is_ready(&pod))
            {
                break;
            }
        }
        let own = self
            .api
            .pods
            .all
            .iter()
            .filter(|(name, pod)| pod.owner() == Some(set.uid()) && self.processes[*name].set == *id);
        let own: Vec<_> = own.map(|(name, pod)| (name.clone(), Arc::clone(pod))).collect();
        let mut updated = 0;
        for (name, pod) in &own {
            let is_updated = pod.label(labels::REVISION) == Some(&revision);
            let rolls = set["spec"]["updateStrategy"]["type"] != "OnDelete"
                && (is_ready(pod) || !self.controllers.keeps_unready);
            updated += usize::from(is_updated);
            if self.processes[name].ordinal >= replicas(set) {
                self.delete(name);
            } else if !is_updated && rolls {
                assert!(
                    self.processes[name].is_stellar_node || pod.label(labels::JOINED).is_none(),
                    "R3: Kubernetes replaces {name} without a slot"
                );
                self.delete(name);
            }
        }
        let status = json!({
            "observedGeneration": set["metadata"]["generation"], "updateRevision": revision,
            "replicas": own.len(), "updatedReplicas": updated,
        });
        self.api.sets.set(id, "status", status);
    }

    /// The revision of its template; `None` until the controller has seen that.
    fn observe_spec(&mut self, id: &NodeId, set: &Arc<Object<StatefulSet>>) -> Option<String> {
        if set["status"]["observedGeneration"] == set["metadata"]["generation"] {
            return set["status"]["updateRevision"].as_str().map(str::to_owned);
        }
        let since = *self.controllers.unobserved.entry(id.clone()).or_insert(self.now);
        if since + self.timing.controller_lag > self.now {
            return None;
        }
        self.controllers.unobserved.remove(id);
        let hash = template_hash(set);
        let revision = self.controllers.renamed.get(&hash).cloned().unwrap_or(hash);
        self.controllers.revisions.insert(revision.clone(), Arc::clone(set));
        Some(revision)
    }

    fn create_pod(&mut self, name: &NodeId, ordinal: u8, set: &Object<StatefulSet>, metadata: &Value) {
        let mut pod = set["spec"]["template"].clone();
        json_patch::merge(&mut pod["metadata"], metadata);
        for claim in set["spec"]["volumeClaimTemplates"].as_array().into_iter().flatten() {
            let volume = claim["metadata"]["name"].as_str().unwrap();
            let claim = format!("{volume}-{}", name.name);
            let volume = json!({ "name": volume, "persistentVolumeClaim": { "claimName": claim } });
            pod["spec"]["volumes"].as_array_mut().unwrap().push(volume);
        }
        if self.consensus.sidecars_do_not_dial {
            json_patch::merge(
                &mut pod["metadata"]["annotations"],
                &json!({ labels::DIALS_PEERS: null }),
            );
        }
        self.controllers.addresses += 1;
        let ip = match &mut self.controllers.free_addresses {
            Some(free) if !free.is_empty() => free.remove(0),
            _ => format!(
                "10.0.{}.{}",
                self.controllers.addresses / 256,
                self.controllers.addresses % 256
            ),
        };
        self.api.pods.create(name, pod, whole_second(self.now));
        let mut process = Process::new(&self.api.pods.all[name], set, ordinal, ip, self.now);
        if self.hosts[name].has_new_seed {
            (process.earlier_key, process.key) = (Some(process.key), Keys::replacement_for(process.key));
        }
        self.processes.insert(name.clone(), process);
    }

    pub(super) fn delete(&mut self, name: &NodeId) {
        if let Some(process) = self.processes.get_mut(name).filter(|process| process.ends_at.is_none()) {
            process.ends_at = Some(self.now + ENDS);
            self.api.pods.patch(
                name,
                &json!({ "metadata": { "deletionTimestamp": whole_second(self.now) } }),
            );
        }
    }

    /// Evicts a pod if the stored budget allows it (`pkg/registry/core/pod/storage/eviction.go`).
    pub(super) fn evict(&mut self, name: &NodeId) -> bool {
        let Some(pod) = self.api.pods.get(name) else {
            return false;
        };
        let selects = |spec: &Value, pod: &Object<Pod>| {
            let mut wanted = spec["selector"]["matchLabels"].as_object().unwrap().iter();
            pod["metadata"]["namespace"] == name.namespace
                && wanted.all(|(label, value)| pod.label(label) == value.as_str())
        };
        let budget = self
            .api
            .budgets
            .all
            .iter()
            .find(|(id, budget)| id.namespace == name.namespace && selects(&budget["spec"], &pod));
        if let Some((_, budget)) = budget {
            let spec = &budget["spec"];
            let selected = self.api.pods.all.values().filter(|other| selects(spec, other));
            let least = spec["minAvailable"].as_u64().unwrap_or_else(|| {
                (selected.clone().count() as u64).saturating_sub(spec["maxUnavailable"].as_u64().unwrap())
            });
            let staying = selected
                .filter(|other| other.uid() != pod.uid() && is_ready(other))
                .count() as u64;
            let is_free = !is_ready(&pod) && spec["unhealthyPodEvictionPolicy"] == "AlwaysAllow";
            if staying < least && !is_free {
                return false;
            }
            self.check_eviction(name);
        }
        self.delete(name);
        true
    }
}
