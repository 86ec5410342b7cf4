//! Simulates the parts of Kubernetes that create and delete pods: the StatefulSet controller, the garbage collector and
//! the eviction API.
//!
//! Each pod has an API object, a [`Process`] with its true state, and a *host* with the faults that outlive the pod.
//! Rule numbers refer to the invariants in `docs/architecture.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::{Value, json};

use super::api::Object;
use super::consensus::KeySet;
use super::kubelet::Process;
use super::world::{Millis, World, whole_second};
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;
use crate::peers::NodeId;
use crate::util::digest;

/// How long a deleted pod takes to terminate.
const TERMINATION_DELAY: Millis = 300;

/// The state and settings of the simulated controllers.
#[derive(Clone, Default)]
pub(super) struct Controllers {
    /// Whether a rolling update skips an outdated pod that is not Ready, as it does from Kubernetes 1.37.
    pub(super) keeps_unready_pods: bool,
    /// The IP addresses of terminated pods, or `None` if addresses are never reused.
    pub(super) free_addresses: Option<Vec<String>>,
    /// For each revision, a StatefulSet with that revision's template.
    pub(super) revisions: BTreeMap<String, Arc<Object<StatefulSet>>>,
    /// Overrides for revision names, by template hash. A revision is normally named after that hash.
    renamed: BTreeMap<String, String>,
    /// When each StatefulSet got a spec that the controller has not observed yet.
    unobserved: BTreeMap<NodeId, Millis>,
    /// The API write count at the last run, or `None` to force another run.
    writes_at_last_run: Option<u64>,
    allocated_addresses: u32,
}

impl Controllers {
    fn allocate_ip(&mut self) -> String {
        self.allocated_addresses += 1;
        let number = self.allocated_addresses;
        match &mut self.free_addresses {
            Some(free) if !free.is_empty() => free.remove(0),
            _ => format!("10.0.{}.{}", number / 256, number % 256),
        }
    }

    /// Makes the StatefulSet's current template count as `revision`.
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

fn owner_references(id: &NodeId, set: &Object<StatefulSet>) -> Value {
    json!([{ "apiVersion": "apps/v1", "kind": "StatefulSet", "name": id.name, "uid": set.uid(), "controller": true }])
}

/// Returns `true` if the pod's labels match the selector in a PodDisruptionBudget's `spec`.
fn selects(spec: &Value, pod: &Object<Pod>) -> bool {
    let selector = spec["selector"]["matchLabels"].as_object().unwrap();
    selector.iter().all(|(label, value)| pod.label(label) == value.as_str())
}

/// Returns `true` if the object has an owner whose UID is not among the `existing` UIDs.
fn is_garbage<K>(object: &Object<K>, existing: &BTreeSet<&str>) -> bool {
    object.owner().is_some_and(|owner| !existing.contains(owner))
}

impl World {
    /// Runs each controller once, unless nothing has changed since the last run.
    pub(super) fn run_controllers(&mut self) {
        self.remove_terminated_pods();

        let write_count = self.api.nodes.version + self.api.sets.version + self.api.pods.version;
        if self.controllers.writes_at_last_run == Some(write_count) {
            return;
        }
        self.controllers.writes_at_last_run = Some(write_count);

        self.collect_garbage();
        for (id, set) in self.api.sets.all.clone() {
            let Some(revision) = self.observe_spec(&id, &set) else {
                self.controllers.writes_at_last_run = None;
                continue;
            };
            self.create_or_adopt_pods(&id, &set, &revision);
            self.roll_pods(&id, &set, &revision);
        }
    }

    fn remove_terminated_pods(&mut self) {
        let terminated: Vec<NodeId> = self
            .processes
            .iter()
            .filter(|(_, process)| process.ends_at.is_some_and(|end| end <= self.now))
            .filter(|(id, _)| !self.hosts[*id].never_terminates)
            .map(|(id, _)| id.clone())
            .collect();

        for id in terminated {
            let process = self.processes.remove(&id).unwrap();
            if let Some(free) = &mut self.controllers.free_addresses {
                free.push(process.ip);
            }
            self.api.pods.remove(&id);
        }
    }

    fn collect_garbage(&mut self) {
        let nodes: BTreeSet<&str> = self.api.nodes.all.values().map(|node| node.uid()).collect();
        self.api.sets.retain(|set| !is_garbage(set, &nodes));
        self.api.configs.retain(|config| !is_garbage(config, &nodes));
        self.api.services.retain(|service| !is_garbage(service, &nodes));

        for (id, pod) in self.api.pods.all.clone() {
            if let Some(owner) = pod.owner()
                && self.api.sets.all.values().all(|set| set.uid() != owner)
            {
                self.delete(&id);
            }
        }
    }

    fn create_or_adopt_pods(&mut self, id: &NodeId, set: &Object<StatefulSet>, revision: &str) {
        let is_ordered = set["spec"]["podManagementPolicy"] == "OrderedReady";

        for ordinal in 0..replicas(set) {
            let name = NodeId::new(&id.namespace, format!("{}-{ordinal}", id.name));
            match self.api.pods.get(&name) {
                // The pod cannot be scheduled, so try again in the next step.
                None if self.hosts.entry(name.clone()).or_default().no_machine => {
                    self.controllers.writes_at_last_run = None;
                }
                None => {
                    let owners = owner_references(id, set);
                    let metadata = json!({ "ownerReferences": owners, "labels": { labels::REVISION: revision } });
                    self.create_pod(&name, ordinal, set, &metadata);
                }
                Some(pod) if pod.owner().is_none() => {
                    let patch = json!({ "metadata": { "ownerReferences": owner_references(id, set) } });
                    self.api.pods.patch(&name, &patch);
                }
                Some(_) => {}
            }

            if is_ordered && !self.api.pods.get(&name).is_some_and(|pod| is_ready(&pod)) {
                break;
            }
        }
    }

    /// Deletes surplus pods and, in a rolling update, outdated pods. Then updates the StatefulSet's status.
    fn roll_pods(&mut self, id: &NodeId, set: &Object<StatefulSet>, revision: &str) {
        let pods: Vec<_> = self
            .api
            .pods
            .all
            .iter()
            .filter(|(name, pod)| pod.owner() == Some(set.uid()) && self.processes[*name].set == *id)
            .map(|(name, pod)| (name.clone(), Arc::clone(pod)))
            .collect();
        let is_rolling_update = set["spec"]["updateStrategy"]["type"] != "OnDelete";

        let mut updated = 0;
        for (name, pod) in &pods {
            let is_updated = pod.label(labels::REVISION) == Some(revision);
            updated += usize::from(is_updated);

            let may_replace = is_rolling_update && (is_ready(pod) || !self.controllers.keeps_unready_pods);
            if self.processes[name].ordinal >= replicas(set) {
                self.delete(name);
            } else if !is_updated && may_replace {
                // Kubernetes may replace a StellarNode's pod, because the operator changes that template only during a
                // restart slot. A user-managed pod that has joined a peer list must be deleted by the operator itself.
                assert!(
                    self.processes[name].is_stellar_node || pod.label(labels::JOINED).is_none(),
                    "R3: Kubernetes replaces {name} without a slot"
                );
                self.delete(name);
            }
        }

        let status = json!({
            "observedGeneration": set["metadata"]["generation"],
            "updateRevision": revision,
            "replicas": pods.len(),
            "updatedReplicas": updated,
        });
        self.api.sets.set(id, "status", status);
    }

    /// Returns the revision of the StatefulSet's template, or `None` while the controller lags behind the spec.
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
        for template in set["spec"]["volumeClaimTemplates"].as_array().into_iter().flatten() {
            let volume_name = template["metadata"]["name"].as_str().unwrap();
            let pvc_name = format!("{volume_name}-{}", name.name);
            let volume = json!({ "name": volume_name, "persistentVolumeClaim": { "claimName": pvc_name } });
            pod["spec"]["volumes"].as_array_mut().unwrap().push(volume);
        }
        if self.consensus.sidecars_do_not_dial {
            json_patch::merge(
                &mut pod["metadata"]["annotations"],
                &json!({ labels::DIALS_PEERS: null }),
            );
        }
        self.api.pods.create(name, pod, whole_second(self.now));

        let ip = self.controllers.allocate_ip();
        let mut process = Process::new(&self.api.pods.all[name], set, ordinal, ip, self.now);
        if self.hosts[name].has_new_seed {
            process.earlier_key = Some(process.key);
            process.key = KeySet::replacement_for(process.key);
        }
        self.processes.insert(name.clone(), process);
    }

    /// Starts terminating a pod, without regard to any budget.
    pub(super) fn delete(&mut self, name: &NodeId) {
        if let Some(process) = self.processes.get_mut(name).filter(|process| process.ends_at.is_none()) {
            process.ends_at = Some(self.now + TERMINATION_DELAY);
            self.api.pods.patch(
                name,
                &json!({ "metadata": { "deletionTimestamp": whole_second(self.now) } }),
            );
        }
    }

    /// Evicts a pod if its PodDisruptionBudget allows it. Returns `true` on success.
    pub(super) fn try_evict(&mut self, name: &NodeId) -> bool {
        let Some(pod) = self.api.pods.get(name) else {
            return false;
        };

        let budget = self
            .api
            .budgets
            .all
            .iter()
            .find(|(id, budget)| id.namespace == name.namespace && selects(&budget["spec"], &pod));
        if let Some((_, budget)) = budget {
            if !self.budget_allows_eviction(&budget["spec"], &pod) {
                return false;
            }
            // Fail the test if the budget should not have allowed this eviction.
            self.check_eviction(name);
        }

        self.delete(name);
        true
    }

    /// Follows `pkg/registry/core/pod/storage/eviction.go` in Kubernetes.
    fn budget_allows_eviction(&self, spec: &Value, pod: &Object<Pod>) -> bool {
        if !is_ready(pod) && spec["unhealthyPodEvictionPolicy"] == "AlwaysAllow" {
            return true;
        }

        let namespace = &pod["metadata"]["namespace"];
        let selected = self
            .api
            .pods
            .all
            .values()
            .filter(|other| other["metadata"]["namespace"] == *namespace && selects(spec, other));
        let min_available = spec["minAvailable"].as_u64().unwrap_or_else(|| {
            let max_unavailable = spec["maxUnavailable"].as_u64().unwrap();
            (selected.clone().count() as u64).saturating_sub(max_unavailable)
        });

        let remaining = selected.filter(|other| other.uid() != pod.uid() && is_ready(other));
        remaining.count() as u64 >= min_available
    }
}
