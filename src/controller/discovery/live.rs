//! Asks the `health` container of a running validator for its ledger: on a private network, or if it votes for upgrades.
//!
//! An answer is a claim of bounded size and time. No answer means unknown, and holds up nothing but the status.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::time::Duration;

use axum::http::Method;
use futures::{StreamExt as _, stream};
use tokio::sync::watch;

use crate::controller::model::snapshot::Snapshot;
use crate::controller::model::starts::Starts;
use crate::controller::model::votes::Votes;
use crate::labels;
use crate::ledger::from_text;
use crate::ledger::live::{MOST_ASKED, PATH, Report, forks};
use crate::util::http::client::request;

/// Time between two rounds.
const INTERVAL: Duration = Duration::from_secs(10);
/// The same while somebody may wait for an upgrade.
const SHORT_INTERVAL: Duration = Duration::from_secs(2);

/// Pods that are asked at once.
const AT_ONCE: usize = 16;

/// Most bytes of an answer.
const LARGEST: usize = 4096;

/// The answers of one round, by the uid of the pod.
pub(super) type Reports = BTreeMap<String, Report>;

/// A pod to ask.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Target {
    pod: String,
    server: (String, u16),
    /// Namespace and network. The numbers that one namespace claims are not asked of another.
    group: (String, String),
    awaits_upgrade: bool,
}

/// The pods that serve their peers. A simulated one is never asked.
pub(super) fn targets(snapshot: &Snapshot, starts: &Starts, votes: &Votes) -> Vec<Target> {
    let pending = votes.pending();
    let targets = snapshot.validators.iter().filter_map(|validator| {
        let pod = validator.pod.as_ref().filter(|pod| pod.ready)?;
        let is_asked = starts.pods.contains_key(&pod.uid) || votes.wishes.contains_key(&validator.id);
        (is_asked && starts.real.contains(&pod.uid)).then_some(Target {
            awaits_upgrade: pending.contains(&validator.id),
            pod: pod.uid.clone(),
            server: (pod.ip.clone()?, labels::HEALTH_PORT),
            group: (
                validator.id.namespace.clone(),
                validator.network.short_hash().to_owned(),
            ),
        })
    });
    targets.collect()
}

/// Asks the newest targets again and again, and calls `changed` when a fork appears or ends, or upgrades advance.
pub(super) async fn run(targets: watch::Receiver<Vec<Target>>, reports: watch::Sender<Reports>, changed: impl Fn()) {
    let mut forked = 0;
    loop {
        let is_awaited = targets.borrow().iter().any(|target| target.awaits_upgrade);
        tokio::time::sleep(if is_awaited { SHORT_INTERVAL } else { INTERVAL }).await;
        let (targets, before) = (targets.borrow().clone(), reports.borrow().clone());
        let answers = round(&targets, &before).await;
        let count = |group: &Vec<(&str, &Report)>| forks(group.iter().copied()).len();
        let now = by_group(&targets, &answers).values().map(count).sum();
        let has_advanced = answers.iter().any(|(pod, new)| {
            let old = before.get(pod);
            old.is_none_or(|old| (old.protocol, &old.upgrades) != (new.protocol, &new.upgrades))
        });
        reports.send_replace(answers);
        if std::mem::replace(&mut forked, now) != now || has_advanced {
            changed();
        }
    }
}

fn by_group<'a>(
    targets: &'a [Target],
    reports: &'a Reports,
) -> BTreeMap<&'a (String, String), Vec<(&'a str, &'a Report)>> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for target in targets {
        let report = reports.get(&target.pod).map(|report| (target.pod.as_str(), report));
        groups.entry(&target.group).or_default().extend(report);
    }
    groups
}

/// Asks each for its last ledger, and for those at which the slowest of its group stood in the round before.
async fn round(targets: &[Target], before: &Reports) -> Reports {
    let groups = by_group(targets, before);
    let questions = targets.iter().map(|target| {
        let reports = groups.get(&target.group).into_iter().flatten();
        let numbers: BTreeSet<u32> = reports.map(|(_, report)| report.ledger.number).collect();
        let numbers: Vec<String> = numbers.iter().take(MOST_ASKED).map(u32::to_string).collect();
        ask(target.clone(), format!("{PATH}?at={}", numbers.join(",")))
    });
    let answers = stream::iter(questions.collect::<Vec<_>>()).buffer_unordered(AT_ONCE);
    answers.filter_map(ready).collect().await
}

async fn ask(Target { pod, server, .. }: Target, path: String) -> Option<(String, Report)> {
    let answer = request(Method::GET, (&server.0, server.1), &path, LARGEST).await;
    Some((pod, from_text(&answer.ok()?)?))
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::http::Uri;
    use axum::routing::get;

    use super::*;
    use crate::controller::model::starts::{Stage, Start};
    use crate::controller::samples::{member, snapshot};
    use crate::ledger::live::Seen;
    use crate::ledger::{Ledger, to_text};

    /// A pod on loopback that has closed ledgers up to `last`, all with this hash, and pads its answer.
    async fn pod(name: &str, last: u32, hash: u64, padding: usize) -> Target {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let answer = move |uri: Uri| {
            let mut seen = Seen::default();
            (1..=last).for_each(|number| seen.note(Ledger { number, hash }));
            let report = Report {
                ledger: Ledger { number: last, hash },
                protocol: 0,
                earlier: seen.asked(uri.query().unwrap()),
                upgrades: Default::default(),
            };
            ready(to_text(&report) + &" ".repeat(padding))
        };
        tokio::spawn(async move { axum::serve(listener, Router::new().route(PATH, get(answer))).await });
        Target {
            pod: name.to_owned(),
            server: ("127.0.0.1".to_owned(), port),
            group: Default::default(),
            awaits_upgrade: false,
        }
    }

    #[tokio::test]
    async fn the_second_round_shows_a_fork_behind_the_newest_ledger() {
        let targets = [
            pod("ahead", 90, 1, 0).await,
            pod("stuck", 38, 2, 0).await,
            pod("talkative", 38, 3, LARGEST).await,
        ];
        let forked = |reports: &Reports| forks(reports.iter()).into_keys().cloned().collect::<Vec<_>>();
        let first = round(&targets, &Reports::new()).await;
        assert_eq!((first.len(), forked(&first).len()), (2, 0));
        assert_eq!(forked(&round(&targets, &first).await), ["ahead", "stuck"]);
    }

    #[test]
    fn a_simulated_pod_is_no_target() {
        let snapshot = snapshot(vec![member("a", "10.0.0.1")]);
        for is_real in [false, true] {
            let mut starts = Starts::default();
            let (volume, stage) = (String::new(), Stage::Before);
            starts.pods.insert("a-pod".to_owned(), Start { volume, stage });
            starts.real.extend(is_real.then(|| "a-pod".to_owned()));
            assert_eq!(
                targets(&snapshot, &starts, &Votes::default()).len(),
                usize::from(is_real)
            );
        }
    }
}
