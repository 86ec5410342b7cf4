//! Asks the stellar-core of each validator whether it answers as a peer: `--probe-peers`.
//!
//! It dials only the present addresses of running pods, and sends one HELLO to each. A validator that does not answer
//! gets a condition; it never leaves a list for that. With `--probe-before-listing` a new one joins only once it has
//! answered.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures::{StreamExt as _, stream};
use strum::VariantArray as _;
use tokio::sync::watch;

use super::decide::Plan;
use crate::controller::model::conditions::{ConditionType, Finding, Joined, Reachable, Reason};
use crate::controller::model::snapshot::{Pod, Snapshot, Validator};
use crate::crd::{GuardedNode, Network};
use crate::overlay::{HandshakeError, handshake};
use crate::peers::NodeId;
use crate::util::error_chain::on_one_line;
use crate::util::shared::Shared;
use crate::util::survive::survive;

/// Validators that are asked at once.
const AT_ONCE: usize = 16;
/// How soon one that did not answer is asked again.
const AGAIN: Duration = Duration::from_secs(10);
/// Questions in a row without the right answer that make a condition: a stellar-core may be about to stop.
const ENOUGH: u32 = 2;

/// A stellar-core to ask.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Target {
    /// Uid of its pod.
    pod: String,
    address: String,
    network: Network,
    /// The public key that its pod reports.
    key: Option<String>,
}

/// Why a stellar-core is not what its pod says.
type Trouble = (Reachable, String);

/// What is known of one pod.
#[derive(Clone, Debug)]
struct Heard {
    asked: Instant,
    failures: u32,
    /// Whether it answered as expected, and has not failed [`ENOUGH`] times since.
    answers: bool,
    trouble: Option<Trouble>,
}

impl Heard {
    /// The condition; `None` while nothing is certain.
    fn finding(&self) -> Option<Finding> {
        if let Some((reason, message)) = &self.trouble {
            return Some(Finding::new(*reason, false, message.clone()).warning());
        }
        let message = "its stellar-core answers the operator as a peer";
        self.answers.then(|| Finding::new(Reachable::Answers, true, message))
    }
}

/// The condition that a node has already.
fn stored(node: &GuardedNode) -> Option<Finding> {
    let conditions = &node.0.as_ref().ok()?.status.as_ref()?.conditions;
    let about = ConditionType::Reachable.as_str();
    let found = conditions.iter().find(|one| one.r#type == about)?;
    let mut reasons = Reachable::VARIANTS.iter();
    let reason = reasons.find(|reason| Reason::from(**reason).as_str() == found.reason)?;
    let finding = Finding::new(*reason, found.status == "True", found.message.clone());
    Some(if finding.status { finding } else { finding.warning() })
}

/// The last answer of each stellar-core, by the uid of its pod.
#[derive(Debug, Default)]
pub(super) struct ProbeResults(Mutex<HashMap<String, Heard>>);

impl ProbeResults {
    fn all(&self) -> MutexGuard<'_, HashMap<String, Heard>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets `answers` of each pod in a snapshot.
    pub(super) fn mark_reachable_pods(&self, snapshot: &mut Snapshot) {
        let all = self.all();
        // A change copies the validator, so only pods whose answer differs are changed.
        for validator in &mut snapshot.validators {
            let answers = |pod: &Pod| all.get(&pod.uid).is_some_and(|heard| heard.answers);
            let pod = validator.pod.as_ref();
            if pod.is_some_and(|pod| pod.answers != answers(pod))
                && let Some(pod) = &mut validator.pod
            {
                pod.answers = !pod.answers;
            }
        }
    }

    /// The condition of each validator that serves its peers. What the stored `node` says stays until its stellar-core
    /// was asked: a new leader knows nothing yet.
    pub(super) fn findings(
        &self,
        snapshot: &Snapshot,
        node: impl Fn(&NodeId) -> Option<Arc<GuardedNode>>,
    ) -> BTreeMap<NodeId, Finding> {
        let all = self.all();
        let findings = snapshot.validators.iter().filter_map(|validator| {
            let pod = validator.pod.as_ref().filter(|pod| pod.ready)?;
            let heard = all.get(&pod.uid).and_then(Heard::finding);
            Some((validator.id.clone(), heard.or_else(|| stored(&*node(&validator.id)?))?))
        });
        findings.collect()
    }

    /// At most [`AT_ONCE`] targets whose turn it is, and the time until the next one's. Those that were never asked
    /// come first, so that many silent ones do not delay a newcomer.
    fn due(&self, targets: &[Target], interval: Duration, now: Instant) -> (Vec<Target>, Duration) {
        let mut all = self.all();
        let present: HashSet<&str> = targets.iter().map(|target| target.pod.as_str()).collect();
        all.retain(|pod, _| present.contains(pod.as_str()));
        let rest = |heard: &Heard| {
            let pause = if heard.failures > 0 {
                AGAIN.min(interval)
            } else {
                interval
            };
            pause.saturating_sub(now.saturating_duration_since(heard.asked))
        };
        let known = targets.iter().map(|target| (all.get(&target.pod), target));
        let (mut due, later): (Vec<_>, Vec<_>) =
            known.partition(|(heard, _)| heard.is_none_or(|heard| rest(heard).is_zero()));
        due.sort_by_key(|(heard, _)| heard.map(|heard| heard.asked));
        let next = later.into_iter().filter_map(|(heard, _)| heard.map(rest)).min();
        let due = due.into_iter().take(AT_ONCE).map(|(_, target)| target.clone());
        (due.collect(), next.unwrap_or(interval))
    }

    /// Remembers an answer, and returns whether anything follows from it.
    fn note(&self, pod: &str, answer: Result<(), Trouble>, now: Instant) -> bool {
        let mut all = self.all();
        let heard = all.entry(pod.to_owned()).or_insert(Heard {
            asked: now,
            failures: 0,
            answers: false,
            trouble: None,
        });
        heard.asked = now;
        let before = (heard.answers, heard.trouble.clone());
        match answer {
            Ok(()) => (heard.failures, heard.answers, heard.trouble) = (0, true, None),
            Err(trouble) => {
                heard.failures = heard.failures.saturating_add(1);
                if heard.failures >= ENOUGH {
                    (heard.answers, heard.trouble) = (false, Some(trouble));
                }
            }
        }
        before != (heard.answers, heard.trouble.clone())
    }
}

/// Adds to each report whether its validator answers, and the number of those that do not to the metrics. Pure.
pub(super) fn report(findings: &BTreeMap<NodeId, Finding>, snapshot: &Snapshot, plan: &mut Plan) {
    let mut silent: HashMap<(&String, &String), usize> = HashMap::new();
    for validator in &snapshot.validators {
        let serves = validator.pod.as_ref().is_some_and(|pod| pod.ready);
        let Some(report) = plan.reports.get_mut(&validator.id).filter(|_| serves) else {
            continue;
        };
        for finding in &mut report.conditions {
            if finding.reason == Joined::NeverReady.into() {
                finding.message =
                    "its stellar-core has not answered the operator yet, see --probe-before-listing".into();
            }
        }
        if let Some(finding) = findings.get(&validator.id) {
            let list = (&validator.list.namespace, &validator.list.name);
            *silent.entry(list).or_default() += usize::from(!finding.status);
            report.conditions.push(finding.clone());
        }
    }
    for group in &mut plan.group_metrics {
        let count = silent.get(&(&group.namespace, &group.config_map)).copied();
        group.unreachable = Some(count.unwrap_or_default());
    }
}

/// The stellar-cores that serve their peers.
pub(super) fn targets(snapshot: &Snapshot) -> Vec<Target> {
    let target = |validator: &Shared<Validator>| {
        let pod = validator.pod.as_ref().filter(|pod| pod.ready)?;
        let (address, _) = pod.address(validator.spec_port)?;
        Some(Target {
            pod: pod.uid.clone(),
            address,
            network: validator.network.clone(),
            key: validator.public_key.clone(),
        })
    };
    snapshot.validators.iter().filter_map(target).collect()
}

/// Asks the newest targets again and again, and calls `changed` when something follows from an answer.
pub(super) async fn run(
    answers: Arc<ProbeResults>,
    mut newest: watch::Receiver<Vec<Target>>,
    interval: Duration,
    changed: impl Fn(),
) {
    loop {
        let targets = newest.borrow_and_update().clone();
        let (due, pause) = answers.due(&targets, interval, Instant::now());
        let is_idle = due.is_empty();
        let ask = |target: Target| {
            let (answers, changed) = (&answers, &changed);
            async move {
                let answer = survive(ask(&target)).await;
                if answer.is_some_and(|answer| answers.note(&target.pod, answer, Instant::now())) {
                    changed();
                }
            }
        };
        stream::iter(due).for_each_concurrent(None, ask).await;
        if is_idle {
            tokio::select! {
                newer = newest.changed() => if newer.is_err() { return },
                () = tokio::time::sleep(pause) => {}
            }
        }
    }
}

/// Whether the right stellar-core answers.
async fn ask(target: &Target) -> Result<(), Trouble> {
    let Target {
        address, network, key, ..
    } = target;
    match handshake(address, network).await {
        Ok(answer) if key.as_ref().is_none_or(|key| *key == answer.key) => Ok(()),
        Ok(answer) => {
            let message = format!(
                "the stellar-core at {address} has the public key {}, and its pod reports another one",
                answer.key
            );
            Err((Reachable::OtherKey, message))
        }
        Err(error) => {
            let reason = match error {
                HandshakeError::Connect(_) | HandshakeError::Timeout => Reachable::NoAnswer,
                HandshakeError::Closed(_) | HandshakeError::Replayed | HandshakeError::Hello(_) => {
                    Reachable::WrongAnswer
                }
            };
            let message = format!("its stellar-core does not answer the operator at {address}: ");
            Err((reason, message + &on_one_line(&error)))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::controller::discovery::decide::make_plan;
    use crate::controller::model::options::Options;
    use crate::controller::observe::observed::Observed;
    use crate::controller::samples::{member, pod, snapshot};
    use crate::overlay::tests::stellar_core;

    fn target(pod: &str, address: &str) -> Target {
        Target {
            pod: pod.to_owned(),
            address: address.to_owned(),
            network: Network::parse("testnet"),
            key: None,
        }
    }

    fn silence() -> Result<(), Trouble> {
        Err((Reachable::NoAnswer, "no connection".to_owned()))
    }

    #[tokio::test]
    async fn the_right_stellar_core_has_to_answer() {
        let address = stellar_core("testnet").await;
        assert_eq!(ask(&target("a", &address)).await, Ok(()));
        let reason = async |target: Target| ask(&target).await.unwrap_err().0;
        let other_key = Target {
            key: Some("GOTHER".to_owned()),
            ..target("a", &address)
        };
        assert_eq!(reason(other_key).await, Reachable::OtherKey);
        let other_network = Target {
            network: Network::parse("mainnet"),
            ..target("a", &address)
        };
        assert_eq!(reason(other_network).await, Reachable::WrongAnswer);
        assert_eq!(reason(target("a", "127.0.0.1:1")).await, Reachable::NoAnswer);
    }

    #[test]
    fn one_silence_is_no_condition() {
        let (answers, now) = (ProbeResults::default(), Instant::now());
        assert!(answers.note("a-pod", Ok(()), now));
        assert!(!answers.note("a-pod", silence(), now), "it may be about to stop");
        let mut snapshot = snapshot(vec![member("a", "10.0.0.1")]);
        answers.mark_reachable_pods(&mut snapshot);
        assert!(snapshot.validators[0].pod.as_ref().unwrap().answers);
        assert!(answers.note("a-pod", silence(), now));
        assert!(!answers.note("a-pod", silence(), now), "that is known");
        answers.mark_reachable_pods(&mut snapshot);
        assert!(!snapshot.validators[0].pod.as_ref().unwrap().answers);
        assert!(answers.note("a-pod", Ok(()), now));
    }

    #[test]
    fn each_is_asked_in_its_time() {
        let (answers, start) = (ProbeResults::default(), Instant::now());
        let all = [target("a", "10.0.0.1:1"), target("b", "10.0.0.2:1")];
        let minute = Duration::from_secs(60);
        let due = |after: u64| {
            let (due, next) = answers.due(&all, minute, start + Duration::from_secs(after));
            let pods: String = due.into_iter().map(|target| target.pod).collect();
            (pods, next.as_secs())
        };
        assert_eq!(due(0), ("ab".to_owned(), 60));
        answers.note("a", Ok(()), start);
        answers.note("b", silence(), start);
        assert_eq!(due(4), (String::new(), 6));
        assert_eq!(due(10), ("b".to_owned(), 50));
        assert_eq!(due(60), ("ab".to_owned(), 60));
    }

    #[test]
    fn many_silent_ones_do_not_delay_a_newcomer() {
        let (answers, now) = (ProbeResults::default(), Instant::now());
        let names: Vec<String> = (0..50).map(|number| format!("p{number}")).collect();
        let mut all: Vec<Target> = names.iter().map(|name| target(name, "10.0.0.1:1")).collect();
        for name in &names {
            answers.note(name, silence(), now);
        }
        all.push(target("new", "10.0.0.2:1"));
        let (due, _) = answers.due(&all, Duration::from_secs(60), now + AGAIN);
        assert_eq!((due.len(), due[0].pod.as_str()), (AT_ONCE, "new"));
    }

    #[test]
    fn a_new_leader_keeps_what_the_last_one_heard() {
        let snapshot = snapshot(vec![member("a", "10.0.0.1")]);
        let said = |answers: &ProbeResults| {
            let mut observed = Observed::from(snapshot.clone());
            let stored = json!({
                "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode", "metadata": { "name": "a" },
                "spec": { "nodeType": "Validator", "network": "testnet", "version": "26.0.1" },
                "status": { "conditions": [
                    { "type": "Reachable", "status": "False", "reason": "OtherKey", "message": "another" },
                ] },
            });
            let node = |_: &NodeId| serde_json::from_value(stored.clone()).ok().map(Arc::new);
            observed.probes = Some(answers.findings(&snapshot, node));
            let plan = make_plan(&observed, &Options::default());
            let report = plan.reports.into_values().next().unwrap();
            let about = |one: &Finding| one.condition() == ConditionType::Reachable;
            let found = report.conditions.into_iter().find(about).unwrap();
            (found.reason.as_str(), plan.group_metrics[0].unreachable)
        };
        let answers = ProbeResults::default();
        assert_eq!(said(&answers), ("OtherKey", Some(1)));
        answers.note("a-pod", Ok(()), Instant::now());
        assert_eq!(said(&answers), ("Answers", Some(0)));
    }

    #[test]
    fn only_pods_that_serve_are_asked() {
        let mut starting = member("b", "10.0.0.2");
        pod(&mut starting).ready = false;
        let mut gone = member("c", "10.0.0.3");
        gone.pod = None;
        let asked = targets(&snapshot(vec![member("a", "10.0.0.1"), starting, gone]));
        let addresses: Vec<&str> = asked.iter().map(|target| target.address.as_str()).collect();
        assert_eq!(addresses, ["10.0.0.1:11625"]);
    }
}
