//! Asks the `health` container of a running node for its ledger: on a private network, or if it votes for upgrades.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::ledger_progress::ProgressTracker;
use super::sidecars::{self, Poller, SidecarAddress};
use crate::controller::model::snapshot::Validator;
use crate::controller::model::starts::{LiveLedgers, StartState};
use crate::controller::observe::observed::Observed;
use crate::labels;
use crate::ledger::live::{MAX_REQUESTED_LEDGERS, PATH, Report, find_forks};

/// Time between two questions to a pod.
const INTERVAL: Duration = Duration::from_secs(10);
/// The same while a decision waits for its answer.
const SHORT_INTERVAL: Duration = Duration::from_secs(2);

/// The answers of one round, by the uid of the pod.
type Reports = BTreeMap<String, Report>;

/// A pod to ask.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) pod_uid: String,
    /// The uid of its StellarNode.
    pub(super) node_uid: String,
    server: SidecarAddress,
    /// Namespace and network. The numbers that one namespace claims are not asked of another.
    group: (String, String),
    /// The uids of the pods of its group that wait for an order. Shared, because hundreds may start at once.
    pub(super) waiting_pods: Arc<BTreeSet<String>>,
    /// Whether it is about to stop, so that its next answer may be its last.
    is_stopping: bool,
    awaits_upgrade: bool,
}

impl Target {
    /// Whether a decision about ledgers waits for its answer.
    fn is_urgent(&self) -> bool {
        self.is_stopping || !self.waiting_pods.is_empty()
    }
}

/// The pods that serve their peers, and the Horizon and RPC pods beside them.
pub(super) fn targets(observed: &Observed) -> Vec<Target> {
    let group = |validator: &Validator| {
        let network = validator.network.short_hash().to_owned();
        (validator.id.namespace.clone(), network)
    };
    let able = observed.snapshot.validators.iter().filter_map(|validator| {
        let details = Some(observed.roster.get(&validator.id)).filter(|details| {
            details.has_sidecar || details.user_managed.as_ref().is_some_and(|guest| !guest.lacks_sidecar)
        })?;
        Some((validator, details, validator.pod.as_ref()?))
    });
    let waits = |start: Option<&StartState>| {
        start.is_some_and(|start| start.report.is_some() && start.permit.is_none() && start.started.is_none())
    };
    let mut groups: BTreeMap<_, Arc<BTreeSet<String>>> = BTreeMap::new();
    for (validator, details, pod) in able.clone().filter(|(_, details, _)| details.has_sidecar) {
        let waiting = Arc::make_mut(groups.entry(group(validator)).or_default());
        waiting.extend(waits(details.volume.start.as_ref()).then(|| pod.uid.clone()));
    }
    let validators = able.filter_map(|(validator, details, pod)| {
        // A guest is asked only beside a StellarNode, whose start may depend on it.
        let is_asked = (details.user_managed.is_some() && validator.network.is_private())
            || details.volume.start.is_some()
            || details.upgrades.desired.is_some();
        let is_stopping = pod.started.is_some() && (pod.deleting || !validator.is_wanted());
        (is_asked && (pod.ready || is_stopping)).then_some(Target {
            pod_uid: pod.uid.clone(),
            node_uid: validator.uid.clone(),
            server: (pod.ip.clone()?, labels::HEALTH_PORT),
            waiting_pods: Arc::clone(groups.get(&group(validator))?),
            group: group(validator),
            is_stopping,
            awaits_upgrade: details.upgrades.is_pending(),
        })
    });
    // Their ledgers matter only to a decision about validators.
    let consumers = observed.consumers.iter().flat_map(|consumer| {
        let group = (consumer.node.namespace.clone(), consumer.network.clone());
        let waiting = groups.get(&group);
        consumer.pods.iter().filter_map(move |(pod, address)| {
            Some(Target {
                pod_uid: pod.clone(),
                node_uid: consumer.uid.clone(),
                server: (address.clone()?, labels::CONSUMER_HEALTH_PORT),
                waiting_pods: Arc::clone(waiting?),
                group: (consumer.node.to_string(), consumer.network.clone()),
                ..Target::default()
            })
        })
    });
    validators.chain(consumers).collect()
}

#[derive(Default)]
pub(super) struct LedgerPoller {
    memory: ProgressTracker,
    /// The number of pods in a fork.
    forked: usize,
    /// When all pods are asked again.
    due: Option<Instant>,
    /// The pods whose last answer stands until then, unless a decision begins to wait for them.
    resting: BTreeSet<String>,
}

impl Poller for LedgerPoller {
    type Target = Target;
    type Answers = LiveLedgers;

    fn interval(target: &Target) -> Duration {
        if Self::is_awaited(target) {
            SHORT_INTERVAL
        } else {
            INTERVAL
        }
    }

    fn is_awaited(target: &Target) -> bool {
        target.awaits_upgrade || target.is_urgent()
    }

    fn next_due(&self) -> Option<Instant> {
        self.due
    }

    async fn round(&mut self, asked: &[Target], before: &LiveLedgers) -> (LiveLedgers, bool) {
        let mut resting = std::mem::take(&mut self.resting);
        if self.due.take_if(|due| *due <= Instant::now()).is_some() {
            resting.clear();
        }
        let rests = |target: &Target| !Self::is_awaited(target) && resting.contains(&target.pod_uid);
        let answers = round(asked, &before.reports, rests).await;
        self.due.get_or_insert(Instant::now() + INTERVAL);
        // A Horizon or RPC may stop with its validators, and its target does not tell.
        let validators = asked
            .iter()
            .filter(|target| target.server.1 != labels::CONSUMER_HEALTH_PORT);
        let calm = validators.filter(|target| !Self::is_awaited(target));
        self.resting = calm.map(|target| target.pod_uid.clone()).collect();
        let count = |group: &Vec<(&str, &Report)>| find_forks(group.iter().copied()).len();
        let now = by_group(asked, &answers).values().map(count).sum();
        let has_advanced = answers.iter().any(|(pod, new)| {
            let old = before.reports.get(pod);
            new.heard.is_some() || old.is_none_or(|old| (old.protocol, &old.upgrades) != (new.protocol, &new.upgrades))
        });
        let mut after = self.memory.record_round(asked, answers, Instant::now().into_std());
        // An old answer does not show that a pod stands still.
        for Target { pod_uid: pod, .. } in asked.iter().filter(|target| rests(target)) {
            if let Some((pace, known)) = after.progress.get_mut(pod).zip(before.progress.get(pod)) {
                *pace = *known;
            }
        }
        let mut urgent = asked.iter().filter(|target| target.is_urgent());
        let has_risen =
            urgent.any(|target| before.last_ledgers.get(&target.node_uid) != after.last_ledgers.get(&target.node_uid));
        let has_forked = std::mem::replace(&mut self.forked, now) != now;
        let is_news = has_forked || has_advanced || has_risen || before.progress != after.progress;
        (after, is_news)
    }
}

fn by_group<'a>(
    targets: &'a [Target],
    reports: &'a Reports,
) -> BTreeMap<&'a (String, String), Vec<(&'a str, &'a Report)>> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for target in targets {
        let report = reports
            .get(&target.pod_uid)
            .map(|report| (target.pod_uid.as_str(), report));
        groups.entry(&target.group).or_default().extend(report);
    }
    groups
}

/// Asks each for its last ledger, and for those at which the slowest of its group stood in the round before.
/// A target that `rests` keeps its answer.
async fn round(targets: &[Target], before: &Reports, rests: impl Fn(&Target) -> bool) -> Reports {
    let slowest = by_group(targets, before).into_iter().map(|(group, reports)| {
        let numbers: BTreeSet<u32> = reports.iter().map(|(_, report)| report.ledger.number).collect();
        let numbers: Vec<String> = numbers.iter().take(MAX_REQUESTED_LEDGERS).map(u32::to_string).collect();
        (group, numbers.join(","))
    });
    let slowest: BTreeMap<_, _> = slowest.collect();
    let (resting, due): (Vec<&Target>, Vec<&Target>) = targets.iter().partition(|target| rests(target));
    let questions = due.into_iter().map(|target| {
        let numbers = slowest.get(&target.group).map_or("", String::as_str);
        ask(target.clone(), format!("{PATH}?at={numbers}"))
    });
    let questions: Vec<_> = questions.collect();
    let answers = sidecars::run_concurrently(questions).await;
    let kept = resting
        .into_iter()
        .map(|target| Some((target.pod_uid.clone(), before.get(&target.pod_uid)?.clone())));
    answers.into_iter().chain(kept).flatten().collect()
}

async fn ask(
    Target {
        pod_uid: pod, server, ..
    }: Target,
    path: String,
) -> Option<(String, Report)> {
    Some((pod, sidecars::fetch(&server, &path).await?))
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use axum::http::Uri;
    use axum::routing::get;

    use super::*;
    use crate::controller::model::consumer::{Consumer, PersistentData};
    use crate::controller::samples::{member, snapshot};
    use crate::ledger::live::SeenLedgers;
    use crate::ledger::{Ledger, to_text};
    use crate::peers::NodeId;

    /// A pod on loopback that has closed ledgers up to `last`, all with this hash, and pads its answer.
    async fn pod(name: &str, last: u32, hash: u64, padding: usize) -> Target {
        let answer = move |uri: Uri| {
            let mut seen = SeenLedgers::default();
            (1..=last).for_each(|number| seen.record(Ledger { number, hash }));
            let report = Report {
                ledger: Ledger { number: last, hash },
                protocol: 0,
                earlier: seen.query(uri.query().unwrap()),
                heard: None,
                upgrades: Default::default(),
            };
            ready(to_text(&report) + &" ".repeat(padding))
        };
        Target {
            pod_uid: name.to_owned(),
            server: sidecars::fake_sidecar(PATH, get(answer)).await,
            ..Target::default()
        }
    }

    #[tokio::test]
    async fn the_second_round_shows_a_fork_behind_the_newest_ledger() {
        let targets = [
            pod("ahead", 90, 1, 0).await,
            pod("stuck", 38, 2, 0).await,
            pod("talkative", 38, 3, sidecars::MAX_RESPONSE_BYTES).await,
        ];
        let forked = |reports: &Reports| find_forks(reports.iter()).into_keys().cloned().collect::<Vec<_>>();
        let first = round(&targets, &Reports::new(), |_| false).await;
        assert_eq!((first.len(), forked(&first).len()), (2, 0));
        assert_eq!(forked(&round(&targets, &first, |_| false).await), ["ahead", "stuck"]);
    }

    #[tokio::test]
    async fn a_stopping_pod_has_no_other_asked_before_its_time() {
        let (mut ledgers, mut live) = (LedgerPoller::default(), LiveLedgers::default());
        for (ledger, is_due, waiting, heard) in [
            (1, false, None, 1),
            (2, false, None, 1),
            (3, true, None, 3),
            (4, false, Some("new"), 4),
            (5, false, None, 5),
            (6, false, None, 5),
        ] {
            let mut targets = [pod("stopping", ledger, 1, 0).await, pod("other", ledger, 1, 0).await];
            targets[0].is_stopping = true;
            targets[1].waiting_pods = Arc::new(waiting.map(str::to_owned).into_iter().collect());
            ledgers.due = Some(Instant::now() + INTERVAL * u32::from(!is_due));
            live = ledgers.round(&targets, &live).await.0;
            assert_eq!(
                ["stopping", "other"].map(|pod| live.reports[pod].ledger.number),
                [ledger, heard]
            );
        }
    }

    #[test]
    fn a_pod_without_a_sidecar_is_no_target() {
        let snapshot = snapshot(vec![member("a", "10.0.0.1")]);
        for has_sidecar in [false, true] {
            let mut observed = Observed::from(snapshot.clone());
            let details = observed.roster.get_mut(&snapshot.validators[0].id);
            (details.has_sidecar, details.volume.start) = (has_sidecar, Some(StartState::default()));
            observed.consumers.push(Consumer {
                node: NodeId::new("stellar", "rpc"),
                uid: "rpc".to_owned(),
                network: snapshot.validators[0].network.short_hash().to_owned(),
                pods: vec![("rpc-pod".to_owned(), Some("10.0.0.2".to_owned()))],
                data: PersistentData::Used,
                current_ledger: None,
                recovery_status: None,
                reset_for_plan: None,
                last_ledger: None,
            });
            assert_eq!(targets(&observed).len(), 2 * usize::from(has_sidecar));
        }
    }
}
