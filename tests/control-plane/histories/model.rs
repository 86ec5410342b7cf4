//! A model of what the test has done to up to six validators, and its comparison with the cluster.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use stellar_k8s::labels;
use stellar_k8s::peers::Report;
use test_kit::{TestEnv, Validators};

pub(crate) const MAX_VALIDATORS: usize = 6;
/// The content of `peers.json` in a damaged list.
const BROKEN_JSON: &str = "{";
/// The restarts that each validator may have beyond those that its changes justify.
const RESTART_TOLERANCE: usize = 1;

/// The expected spec of a validator.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Spec {
    pub(crate) port: u16,
    pub(crate) version: u32,
    pub(crate) suspended: bool,
}

/// The state that the cluster should converge to, and the restarts that the operator may use to get there.
#[derive(Debug)]
pub(crate) struct Model {
    validators: Validators,
    /// The existing validators by number.
    pub(crate) specs: BTreeMap<usize, Spec>,
    /// How many changes have justified a restart, by validator.
    allowed_restarts: BTreeMap<String, usize>,
    manual_outages: Vec<ManualOutage>,
}

impl Model {
    pub(crate) fn new() -> Self {
        Self {
            validators: Validators::new(MAX_VALIDATORS),
            specs: BTreeMap::new(),
            allowed_restarts: (1..=MAX_VALIDATORS)
                .map(|number| (Validators::name(number), 0))
                .collect(),
            manual_outages: Vec::new(),
        }
    }

    /// The validators that exist and are not suspended, including those that have not started yet.
    pub(crate) fn members(&self) -> Vec<usize> {
        let active = self.specs.iter().filter(|(_, spec)| !spec.suspended);
        active.map(|(number, _)| *number).collect()
    }

    pub(crate) fn suspended(&self) -> Vec<usize> {
        let suspended = self.specs.iter().filter(|(_, spec)| spec.suspended);
        suspended.map(|(number, _)| *number).collect()
    }

    /// The validators that do not exist.
    pub(crate) fn absent(&self) -> Vec<usize> {
        (1..=MAX_VALIDATORS)
            .filter(|number| !self.specs.contains_key(number))
            .collect()
    }

    /// The members, their ports or several addresses changed, so each validator may restart once more.
    pub(crate) fn allow_restart_of_all(&mut self) {
        self.allowed_restarts.values_mut().for_each(|count| *count += 1);
    }

    pub(crate) fn allow_restart(&mut self, number: usize) {
        *self.allowed_restarts.entry(Validators::name(number)).or_default() += 1;
    }

    /// Records that the test takes down this validator's current pod, so that the operator is not blamed for it.
    pub(crate) fn record_manual_outage(&mut self, env: &TestEnv, number: usize) {
        let history = env.recorder().history();
        let validator = Validators::name(number);
        let pods = history.readiness_of_pods().filter(|(name, ..)| *name == validator);
        self.manual_outages.push(ManualOutage {
            history_length: history.readiness_of_pods().count(),
            pod: pods.last().map_or_default(|(_, pod, _)| pod.to_owned()),
            validator,
        });
    }

    /// Applies the specs of these validators in one command.
    pub(crate) fn apply(&self, env: &TestEnv, numbers: &[usize]) {
        let items = numbers.iter().flat_map(|number| {
            let Spec {
                port,
                version,
                suspended,
            } = self.specs[number];
            let mut node = self.validators.node(*number);
            node["spec"]["validatorConfig"]["peerPort"] = json!(port);
            node["spec"]["version"] = json!(format!("{version}.0.0"));
            node["spec"]["suspended"] = json!(suspended);
            [self.validators.secret(*number), node]
        });
        let items: Vec<Value> = items.collect();
        env.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string());
    }

    /// Describes the first difference between the cluster and the model; `None` once the cluster has converged.
    pub(crate) fn first_difference(&self, env: &TestEnv) -> Option<String> {
        let members = self.members();
        let names: Vec<String> = members.iter().map(|number| Validators::name(*number)).collect();
        let voting = env.recorder().history().voting();
        if let Some(name) = names.iter().find(|name| !voting.contains(*name)) {
            return Some(format!("{name} does not vote"));
        }

        let mut addresses: BTreeMap<&str, String> = BTreeMap::new();
        for (number, name) in members.iter().zip(&names) {
            let Spec { port, version, .. } = self.specs[number];
            let Some(ip) = env.pod_ip(name) else {
                return Some(format!("{name} has no address"));
            };
            addresses.insert(name, format!("{ip}:{port}"));

            let pod = env.get(&format!("pod/{name}-0")).unwrap_or_default();
            let image = pod["spec"]["containers"][0]["image"].as_str().unwrap_or_default();
            if !image.ends_with(&format!(":{version}.0.0")) {
                return Some(format!("{name} runs {image}"));
            }

            for (condition, expected) in [("PeersReady", "Loaded"), ("UpdatePending", "UpToDate")] {
                let reason = env.reason(name, condition);
                if reason.as_deref() != Some(expected) {
                    return Some(format!("{condition} of {name} is {reason:?}"));
                }
            }
        }

        let list: BTreeSet<String> = addresses.values().cloned().collect();
        if env.peers() != list {
            return Some(format!("the list is {:?}, not {list:?}", env.peers()));
        }
        None
    }

    /// Asserts that the operator took down one validator at a time, and none more often than its changes justify.
    pub(crate) fn assert_no_excess_restarts(&self, env: &TestEnv) {
        let history = env.recorder().history();
        let (restarts, concurrent) = operator_outages(history.readiness_of_pods(), &self.manual_outages);

        assert!(
            concurrent.len() <= 1,
            "the operator took these validators down at once: {concurrent:?}\n{history}"
        );
        for (name, count) in &restarts {
            let max = self.allowed_restarts[name] + RESTART_TOLERANCE;
            assert!(
                *count <= max,
                "{name} was restarted {count} times, expected at most {max}\n{history}"
            );
        }

        let total: usize = restarts.values().sum();
        let allowed: usize = self.allowed_restarts.values().sum();
        println!(
            "  {total} restarts by the operator, {allowed} reasons, {} pods lost by hand: {restarts:?}",
            self.manual_outages.len()
        );
        // Otherwise the test would not have measured anything.
        assert!(total > 0, "the operator restarted no validator\n{history}");
    }
}

/// A merge patch that damages the peer list.
pub(crate) fn damage_patch() -> String {
    json!({ "data": { labels::KNOWN_PEERS: "192.0.2.1:11625", labels::PEERS_JSON: BROKEN_JSON } }).to_string()
}

pub(crate) fn is_list_damaged(env: &TestEnv) -> bool {
    let list = env.get("configmap/stellar-peers");
    list.is_some_and(|list| list["data"][labels::PEERS_JSON] == BROKEN_JSON)
}

/// The UID of this validator's current pod.
pub(crate) fn pod_uid(env: &TestEnv, number: usize) -> Option<String> {
    let pod = env.get(&format!("pod/{}-0", Validators::name(number)))?;
    pod["metadata"]["uid"].as_str().map(str::to_owned)
}

/// Whether the pod of this validator found the list unreadable; `None` if it is being deleted or has not reported.
pub(crate) fn found_list_unreadable(env: &TestEnv, number: usize) -> Option<bool> {
    let pod = env.get(&format!("pod/{}-0", Validators::name(number)))?;
    if !pod["metadata"]["deletionTimestamp"].is_null() {
        return None;
    }
    let mut containers = pod["status"]["initContainerStatuses"].as_array()?.iter();
    let report =
        containers.find_map(|container| Report::parse(container["state"]["terminated"]["message"].as_str()?))?;
    Some(report == Report::Unreadable)
}

/// A pod that the test took down.
#[derive(Debug)]
struct ManualOutage {
    /// How many changes of readiness had been recorded at that time.
    history_length: usize,
    validator: String,
    /// The pod's UID; empty if the validator had no pod yet.
    pod: String,
}

/// Returns how often the operator took each validator down, and the largest set that it had down at once.
///
/// Each item of `readiness` is a validator, the UID of its pod, and whether that pod is Ready.
fn operator_outages<'a>(
    readiness: impl Iterator<Item = (&'a str, &'a str, bool)>,
    manual_outages: &[ManualOutage],
) -> (BTreeMap<String, usize>, BTreeSet<String>) {
    let mut restarts = BTreeMap::new();
    let mut voting = BTreeSet::new();
    let mut down = BTreeSet::new();
    let mut max_down = BTreeSet::new();

    for (index, (validator, pod, is_ready)) in readiness.enumerate() {
        for outage in manual_outages.iter().filter(|outage| outage.history_length == index) {
            // From now on, the validator is down because of the test.
            down.remove(&outage.validator);
        }
        if is_ready {
            voting.insert(validator);
            down.remove(validator);
        } else if voting.remove(validator) && manual_outages.iter().all(|outage| outage.pod != pod) {
            // A voting pod went down, and the test did not cause it.
            *restarts.entry(validator.to_owned()).or_default() += 1;
            down.insert(validator.to_owned());
        }
        if down.len() > max_down.len() {
            max_down.clone_from(&down);
        }
    }
    (restarts, max_down)
}

#[test]
fn operator_outages_exclude_only_pods_that_the_test_took_down() {
    let readiness = [
        ("a", "a1", true),
        ("b", "b1", true),
        ("a", "a1", false),
        ("b", "b1", false),
        ("b", "b2", true),
        ("a", "a2", true),
        ("a", "a2", false),
    ];
    let manual = |pod: &str, history_length| ManualOutage {
        history_length,
        validator: pod[..1].to_owned(),
        pod: pod.to_owned(),
    };

    // `manual("b1", 3)`: the test deletes pod b1 after the first three entries of `readiness`.
    // `expected` has the restarts by validator, and then the largest set that was down at once.
    for (case, manual_outages, expected) in [
        ("no manual outage", vec![], r#"{"a": 2, "b": 1} {"a", "b"}"#),
        (
            "b is deleted while a is down, and a is deleted later",
            vec![manual("b1", 3), manual("a2", 6)],
            r#"{"a": 1} {"a"}"#,
        ),
        (
            "deleting a pod that is already down excuses no later pod",
            vec![manual("a1", 3)],
            r#"{"a": 1, "b": 1} {"b"}"#,
        ),
    ] {
        let (restarts, max_down) = operator_outages(readiness.into_iter(), &manual_outages);

        assert_eq!(format!("{restarts:?} {max_down:?}"), expected, "{case}");
    }
}
