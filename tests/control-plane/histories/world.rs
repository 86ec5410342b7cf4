//! The expected state of up to six validators, the manual changes, and the comparison with the cluster.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use stellar_k8s::labels;
use stellar_k8s::peers::Report;
use test_kit::{TestEnv, Validators};

/// The most validators.
pub(crate) const MOST: usize = 6;
/// What a damaged list holds in place of its JSON.
const BROKEN_JSON: &str = "{";

/// The expected spec of a validator.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Spec {
    pub(crate) port: u16,
    pub(crate) version: u32,
    pub(crate) suspended: bool,
}

/// The expected state.
#[derive(Debug)]
pub(crate) struct World {
    validators: Validators,
    /// The existing validators by number.
    pub(crate) specs: BTreeMap<usize, Spec>,
    /// How many reasons for a restart each validator has had.
    reasons: BTreeMap<String, usize>,
    /// The validators taken down by hand, each with the length of the record at that time.
    by_hand: Vec<ByHand>,
}

impl World {
    pub(crate) fn new() -> Self {
        Self {
            validators: Validators::new(MOST),
            specs: BTreeMap::new(),
            reasons: (1..=MOST).map(|number| (Validators::name(number), 0)).collect(),
            by_hand: Vec::new(),
        }
    }

    /// The current and future members.
    pub(crate) fn members(&self) -> Vec<usize> {
        let wanted = self.specs.iter().filter(|(_, spec)| !spec.suspended);
        wanted.map(|(number, _)| *number).collect()
    }

    /// The suspended validators.
    pub(crate) fn suspended(&self) -> Vec<usize> {
        let suspended = self.specs.iter().filter(|(_, spec)| spec.suspended);
        suspended.map(|(number, _)| *number).collect()
    }

    /// The validators that do not exist.
    pub(crate) fn absent(&self) -> Vec<usize> {
        (1..=MOST).filter(|number| !self.specs.contains_key(number)).collect()
    }

    /// The members, their ports or several addresses changed, so each validator may restart once more.
    pub(crate) fn all_have_a_reason(&mut self) {
        self.reasons.values_mut().for_each(|count| *count += 1);
    }

    pub(crate) fn has_a_reason(&mut self, number: usize) {
        *self.reasons.entry(Validators::name(number)).or_default() += 1;
    }

    /// Notes that the test takes the present pod of this validator down. No other pod is excused.
    pub(crate) fn goes_down_by_hand(&mut self, env: &TestEnv, number: usize) {
        let (history, validator) = (env.recorder().history(), Validators::name(number));
        let pods = history.readiness_of_pods().filter(|(name, ..)| *name == validator);
        self.by_hand.push(ByHand {
            seen: history.readiness_of_pods().count(),
            pod: pods.last().map(|(_, pod, _)| pod.to_owned()).unwrap_or_default(),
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

    /// The first difference from the expected state; `None` at the end of a history.
    pub(crate) fn amiss(&self, env: &TestEnv) -> Option<String> {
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
            for (condition, right) in [("PeersReady", "Loaded"), ("UpdatePending", "UpToDate")] {
                let reason = env.reason(name, condition);
                if reason.as_deref() != Some(right) {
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

    /// Asserts that the operator took down one validator at a time, and none more often than it had reasons.
    pub(crate) fn judge(&self, env: &TestEnv) {
        let history = env.recorder().history();
        let (downs, at_once) = by_us(history.readiness_of_pods(), &self.by_hand);
        assert!(
            at_once.len() <= 1,
            "the operator had these down at once: {at_once:?}\n{history}"
        );
        for (name, count) in &downs {
            let just = self.reasons[name] + 1;
            assert!(
                *count <= just,
                "{name} was restarted {count} times for {just} reasons\n{history}"
            );
        }
        let (most, reasons) = (downs.values().sum::<usize>(), self.reasons.values().sum::<usize>());
        println!(
            "  {most} restarts by the operator, {reasons} reasons, {} pods lost by hand: {downs:?}",
            self.by_hand.len()
        );
        // Otherwise the test would not have measured anything.
        assert!(most > 0, "the operator restarted no validator\n{history}");
    }

    /// The content of a damaged ConfigMap.
    pub(crate) fn damage() -> String {
        json!({ "data": { labels::KNOWN_PEERS: "192.0.2.1:11625", labels::PEERS_JSON: BROKEN_JSON } }).to_string()
    }

    /// Whether the ConfigMap has that content now.
    pub(crate) fn is_damaged(env: &TestEnv) -> bool {
        let list = env.get("configmap/stellar-peers");
        list.is_some_and(|list| list["data"][labels::PEERS_JSON] == BROKEN_JSON)
    }
}

/// The UID of the present pod of this validator.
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
    let report = containers.find_map(|one| Report::parse(one["state"]["terminated"]["message"].as_str()?))?;
    Some(report == Report::Unreadable)
}

/// A pod that the test took down.
#[derive(Debug)]
struct ByHand {
    /// The length of the record at that time.
    seen: usize,
    validator: String,
    pod: String,
}

/// How often the operator took each validator down, and the most that it had down at once.
fn by_us<'a>(
    seen: impl Iterator<Item = (&'a str, &'a str, bool)>,
    by_hand: &[ByHand],
) -> (BTreeMap<String, usize>, BTreeSet<String>) {
    let mut downs = BTreeMap::new();
    let (mut voting, mut down, mut most) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for (index, (validator, pod, ready)) in seen.enumerate() {
        for change in by_hand.iter().filter(|change| change.seen == index) {
            // From now on the manual change is why it is down.
            down.remove(&change.validator);
        }
        if ready {
            voting.insert(validator);
            down.remove(validator);
        } else if voting.remove(validator) && by_hand.iter().all(|change| change.pod != pod) {
            *downs.entry(validator.to_owned()).or_default() += 1;
            down.insert(validator.to_owned());
        }
        if down.len() > most.len() {
            most.clone_from(&down);
        }
    }
    (downs, most)
}

#[test]
fn only_the_pod_that_was_taken_down_by_hand_does_not_count() {
    let seen = [
        ("a", "a1", true),
        ("b", "b1", true),
        ("a", "a1", false),
        ("b", "b1", false),
        ("b", "b2", true),
        ("a", "a2", true),
        ("a", "a2", false),
    ];
    let judged = |by_hand: &[(usize, &str)]| {
        let change = |(seen, pod): &(usize, &str)| ByHand {
            seen: *seen,
            validator: pod[..1].to_owned(),
            pod: (*pod).to_owned(),
        };
        let (downs, most) = by_us(seen.into_iter(), &by_hand.iter().map(change).collect::<Vec<_>>());
        format!("{downs:?} {most:?}")
    };
    assert_eq!(judged(&[]), r#"{"a": 2, "b": 1} {"a", "b"}"#);
    // The second was lost while the first was down, and the first was lost once more when all voted.
    assert_eq!(judged(&[(3, "b1"), (6, "a2")]), r#"{"a": 1} {"a"}"#);
    // A pod that was down already excuses no later one.
    assert_eq!(judged(&[(3, "a1")]), r#"{"a": 1, "b": 1} {"b"}"#);
}
