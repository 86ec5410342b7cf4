//! The life of a pod: it reads its list and its config, starts, serves, and reports its status.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::api::Object;
use super::consensus::{Key, Keys, QuorumModel, public_key};
use super::world::{Host, Millis, Version, World, whole_second};
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;
use crate::peers::{NodeId, PeerList, Report};

/// The annotation of a pod template with its [`Program`].
pub(super) const PROGRAM: &str = "program";
/// The annotation with the config of a user's own pod.
pub(super) const CONFIG: &str = "config";

/// The times from the creation of a pod until it has read its list, until stellar-core starts, and until that serves.
const RENDER_DELAY: Millis = 400;
const START_DELAY: Millis = 2_000;
const SERVE_DELAY: Millis = 2_500;
/// The delay before a crashed container starts again.
const BACK_OFF: Millis = 5_000;
/// The time until a slow stellar-core is so far behind that its sidecar says so.
const LAG_DETECTION_DELAY: Millis = 60_000;

/// What runs in the pods of one template.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Program {
    pub(super) version: Version,
    pub(super) seed: Key,
    pub(super) network: String,
    pub(super) list: String,
    pub(super) port: u16,
}

impl Program {
    pub(super) fn from_metadata(metadata: &Value) -> Self {
        serde_json::from_str(metadata["annotations"][PROGRAM].as_str().unwrap()).unwrap()
    }

    pub(super) fn key(&self, ordinal: u8) -> Key {
        match self.version {
            Version::OtherKey | Version::Watcher(1..) => Keys::replacement_for(self.seed + ordinal),
            _ => self.seed + ordinal,
        }
    }
}

/// A core container that crashes again and again in a pod that stays.
#[derive(Clone, Copy, Debug)]
pub(super) struct Crash {
    pub(super) from: Millis,
    pub(super) until: Millis,
    /// How long it runs each time.
    pub(super) runs: Millis,
}

/// The truth about one pod.
#[derive(Clone, Debug)]
pub(super) struct Process {
    pub(super) uid: String,
    pub(super) set: NodeId,
    pub(super) ordinal: u8,
    pub(super) program: Program,
    pub(super) key: Key,
    /// The key with which its volume ran before.
    pub(super) earlier_key: Option<Key>,
    pub(super) is_stellar_node: bool,
    pub(super) has_sidecar: bool,
    /// Whether its sidecar is of a release that does not tell what it hears.
    pub(super) has_old_sidecar: bool,
    pub(super) has_pvc: bool,
    pub(super) ip: String,
    pub(super) address: String,
    pub(super) created_at: Millis,
    pub(super) ends_at: Option<Millis>,
    /// `None` until it has read its config.
    pub(super) quorum_set: Option<Arc<QuorumModel>>,
    /// The termination message of `render-config`.
    pub(super) report: Option<String>,
    /// The addresses that its stellar-core dials.
    pub(super) dials: BTreeSet<String>,
    /// When its core container last started.
    started: Option<Millis>,
    pub(super) serves: bool,
    /// Whether it closes ledgers if it has a quorum.
    pub(super) is_healthy: bool,
    /// Whether its votes come too late for the others.
    is_late: bool,
    /// Whether it closes ledgers.
    pub(super) follows: bool,
    /// Until when its sidecar says that it closes ledgers.
    pub(super) in_sync_until: Option<Millis>,
    /// What its stored status says.
    shown: Option<(bool, Option<Millis>, bool, bool)>,
    readiness_changed: Millis,
}

impl Process {
    pub(super) fn new(pod: &Object<Pod>, set: &Object<StatefulSet>, ordinal: u8, ip: String, now: Millis) -> Self {
        let (program, annotations) = (
            Program::from_metadata(&pod["metadata"]),
            &pod["metadata"]["annotations"],
        );
        let text = |field: &str| set["metadata"][field].as_str().unwrap();
        Self {
            uid: pod.uid().to_owned(),
            set: NodeId::new(text("namespace"), text("name")),
            ordinal,
            key: program.key(ordinal),
            earlier_key: None,
            is_stellar_node: pod.label(labels::INSTANCE).is_some(),
            has_sidecar: annotations[labels::ADDED].is_string()
                || pod["spec"]["initContainers"][0]["name"] == labels::RENDER_CONTAINER,
            has_old_sidecar: false,
            has_pvc: set["spec"]["volumeClaimTemplates"][0].is_object(),
            address: format!("{ip}:{}", program.port),
            ip,
            created_at: now,
            ends_at: None,
            quorum_set: annotations[CONFIG]
                .as_str()
                .map(|config| QuorumModel::from_config(config, program.key(ordinal))),
            program,
            report: None,
            dials: BTreeSet::new(),
            started: None,
            serves: false,
            is_healthy: false,
            is_late: false,
            follows: false,
            in_sync_until: None,
            shown: None,
            readiness_changed: now,
        }
    }

    /// Whether the others can count on it.
    pub(super) fn can_vote(&self) -> bool {
        self.is_healthy
            && self.ends_at.is_none()
            && !self.is_late
            && !matches!(self.program.version, Version::Watcher(_))
    }

    pub(super) fn votes(&self) -> bool {
        self.follows && self.can_vote()
    }

    pub(super) fn reports_in_sync(&self, now: Millis) -> bool {
        self.in_sync_until >= Some(now)
    }

    /// The start of the core container; `None` while it does not run.
    fn last_start(&self, place: &Host, now: Millis) -> Option<Millis> {
        let first = self.created_at + START_DELAY;
        if now < first || self.program.version == Version::Crashing || self.quorum_set.is_none() {
            return None;
        }
        let Some(crash) = place.crash.filter(|crash| crash.until > first && crash.from <= now) else {
            return Some(first);
        };
        let (begin, round) = (crash.from.max(first), BACK_OFF + crash.runs);
        // After the crashes end, the container starts once more.
        let start = begin + (now.min(crash.until - 1) - begin) / round * round + BACK_OFF;
        (start <= now).then_some(start)
    }

    fn is_ready(&self, now: Millis) -> bool {
        match (self.has_sidecar, self.is_stellar_node) {
            (true, true) => self.reports_in_sync(now),
            // The probe of SDF's chart passes without a ledger.
            (true, false) => self.serves,
            // The operator must believe this probe.
            (false, _) => self.can_vote() && self.program.version != Version::OtherKey,
        }
    }

    fn status(&self, is_ready: bool, now: Millis) -> Value {
        let running = |since: Option<Millis>| json!({ "running": since.map(|since| json!({ "startedAt": whole_second(since) })) });
        let ended = |name: &str, message: &str| {
            let terminated = json!({ "exitCode": 0, "finishedAt": whole_second(self.created_at + RENDER_DELAY), "message": message });
            json!({ "name": name, "state": { "terminated": terminated } })
        };
        let core = if self.is_stellar_node {
            labels::CORE_CONTAINER
        } else {
            "core"
        };
        let mut containers = vec![json!({ "name": core, "ready": self.serves, "state": running(self.started) })];
        let mut init = Vec::new();
        if self.has_sidecar && !self.is_stellar_node && now >= self.created_at + START_DELAY {
            containers.push(
                json!({ "name": labels::HEALTH_CONTAINER, "state": running(Some(self.created_at + START_DELAY)) }),
            );
        } else if self.has_sidecar
            && let Some(report) = &self.report
        {
            let started = json!({ "earlierKeys": self.earlier_key.map(public_key).as_slice() });
            init = vec![
                ended(labels::RENDER_CONTAINER, report),
                ended(labels::AWAIT_CONTAINER, &started.to_string()),
            ];
        }
        let ready = if is_ready { "True" } else { "False" };
        json!({
            "phase": if now >= self.created_at + START_DELAY { "Running" } else { "Pending" }, "podIP": self.ip,
            "containerStatuses": containers, "initContainerStatuses": init,
            "conditions": [{ "type": "Ready", "status": ready, "lastTransitionTime": whole_second(self.readiness_changed) }],
        })
    }
}

impl World {
    pub(super) fn start_containers(&mut self) {
        let now = self.now;
        let due = self
            .processes
            .iter()
            .filter(|(_, process)| process.quorum_set.is_none() && now >= process.created_at + RENDER_DELAY);
        for name in due.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.render_config(&name);
        }
        for (name, process) in &mut self.processes {
            let place = &self.hosts[name];
            process.started = process.last_start(place, now);
            let age = process.started.map_or(0, |started| now - started + START_DELAY);
            let works = match process.program.version {
                Version::Mute | Version::Crashing | Version::Silent | Version::OtherNetwork => false,
                Version::Slow => age < LAG_DETECTION_DELAY,
                Version::FailsLate => age < 35_000,
                Version::Good(_) | Version::OtherKey | Version::Watcher(_) => {
                    self.consensus.hung != Some(process.program.version)
                }
            };
            process.serves = age >= SERVE_DELAY && process.ends_at.is_none() && now >= place.unready_until;
            let is_behind = place.lags_since.is_some_and(|since| now - since >= LAG_DETECTION_DELAY);
            process.is_healthy = process.serves && age >= self.timing.boot && works && !place.broken && !is_behind;
            process.is_late = process.program.version == Version::Slow || place.lags_since.is_some();
        }
    }

    /// The list that a kubelet mounts for this pod at that time.
    pub(super) fn mounted_list(&self, process: &Process, at: Millis) -> Option<Arc<PeerList>> {
        let is_its = |id: &NodeId| id.namespace == process.set.namespace && id.name == process.program.list;
        let mut lists = self.lists.iter().rev();
        let (.., list) = lists.find(|(written, id, _)| written + self.timing.kubelet_lag <= at && is_its(id))?;
        Some(Arc::clone(list))
    }

    fn render_config(&mut self, name: &NodeId) {
        let process = &self.processes[name];
        let config = NodeId::new(&name.namespace, labels::config_map_name(&process.set.name));
        let Some(config) = self.api.configs.get(&config) else {
            return;
        };
        let config = config["data"][labels::BASE_CONFIG_KEY].as_str().unwrap();
        let list = self.mounted_list(process, process.created_at + RENDER_DELAY);
        let report = list
            .as_ref()
            .map_or_else(Report::of_nothing, |list| Report::of_list(list, &process.set));
        let process = self.processes.get_mut(name).unwrap();
        process.quorum_set = Some(QuorumModel::from_config(config, process.key));
        process.report = Some(report.to_message(public_key(process.key)));
        process
            .dials
            .extend(list.iter().flat_map(|list| list.addresses()).map(str::to_owned));
        process.dials.extend(self.hosts[name].database.values().cloned());
    }

    pub(super) fn report_pods(&mut self) {
        let now = self.now;
        for (name, process) in self
            .processes
            .iter_mut()
            .filter(|(_, process)| process.ends_at.is_none() && now >= process.created_at + RENDER_DELAY)
        {
            let is_ready = process.is_ready(now);
            let shown = (
                now >= process.created_at + START_DELAY,
                process.started,
                process.serves,
                is_ready,
            );
            if process.shown == Some(shown) {
                continue;
            }
            if process.shown.replace(shown).is_some_and(|(.., was_ready)| was_ready) != is_ready {
                process.readiness_changed = now;
            }
            self.api.pods.set(name, "status", process.status(is_ready, now));
        }
    }
}
