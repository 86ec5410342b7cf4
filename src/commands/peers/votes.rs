//! Finds out whose votes the validators receive, for the members of their quorum sets that the cluster does not show.
//!
//! Such an *outside* validator belongs to a partner, or runs in another namespace or cluster. The evidence is each
//! sidecar's quorum report. A user-managed node also reveals its quorum set that way.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use kube::Client;
use tokio::time::sleep;

use super::live;
use crate::controller::model::observed::Observed;
use crate::controller::model::quorum_report::TrackedQuorumReport;
use crate::controller::model::snapshot::Validator;
use crate::core_config::QuorumSet;
use crate::crd::Network;
use crate::pod_messages::{from_text, quorum_report};

/// How long the pods have, all together, to report.
const POLL_TIMEOUT: Duration = Duration::from_secs(1);

const MAX_CONCURRENT_REQUESTS: usize = 64;

/// The report of each validator that answered, by its UID.
pub(crate) type Reports = BTreeMap<String, TrackedQuorumReport>;

/// Polls the validators whose quorum set is unknown or has outside validators. Without `pods/proxy`, the result is
/// empty.
pub(crate) async fn poll(client: &Client, observed: &Observed) -> Reports {
    let validators = observed.snapshot.validators.iter().map(|validator| &**validator);
    let local_keys: BTreeSet<&str> = validators.clone().filter_map(public_key).collect();
    let is_in_sight = |set: &QuorumSet| set.keys().iter().all(|key| local_keys.contains(key));

    let mut requests = Vec::new();
    for validator in validators {
        // A validator that has never voted may simply not be connected yet.
        let can_report = (validator.is_voting() || validator.has_voted_since_joining()) && validator.runs_sidecar();
        let path = if validator.is_voting() {
            quorum_report::PATH
        } else {
            quorum_report::UNSYNCED_PATH
        };
        if can_report && !validator.quorum_set.as_deref().is_some_and(is_in_sight) {
            requests.push(async move {
                let pod = &validator.pod.as_ref()?.name;
                let text = live::fetch(client, &validator.id.namespace, pod, path).await;
                let report = TrackedQuorumReport::after_poll(None, from_text(&text.ok()?), observed.snapshot.now)?;
                Some((validator.uid.clone(), report))
            });
        }
    }

    let responses = stream::iter(requests).buffer_unordered(MAX_CONCURRENT_REQUESTS);
    let responses: Vec<_> = responses.take_until(sleep(POLL_TIMEOUT)).collect().await;
    responses.into_iter().flatten().collect()
}

fn public_key(validator: &Validator) -> Option<&str> {
    validator.public_key.as_deref()
}

/// The state of all quorum sets of one network.
#[derive(Debug, Default)]
pub(crate) struct Votes<'a> {
    /// For the key of each outside validator, whether any validator here receives its votes. `None` if none says.
    pub(crate) outside: BTreeMap<&'a str, Option<bool>>,
    /// Whether the outside validators alone satisfy a quorum set, so that the network may run without those here.
    pub(crate) has_quorum_outside: bool,
    /// The validators for which the state of every member of the quorum set is known, by UID.
    pub(crate) quorums: BTreeMap<&'a str, Quorum<'a>>,
}

/// A validator's quorum set, and the members of it that do not vote.
#[derive(Debug)]
pub(crate) struct Quorum<'a> {
    pub(crate) validator: &'a Validator,
    pub(crate) set: &'a QuorumSet,
    pub(crate) down: BTreeSet<&'a str>,
}

impl Quorum<'_> {
    /// Returns `true` if the set is met, and stays so without the votes of `keys`.
    pub(crate) fn survives(&self, keys: &[&str]) -> bool {
        let failed = self.down.iter().chain(keys).copied().collect();
        !self.set.is_blocked_by(&failed)
    }
}

/// Whether any validator here receives the votes of one outside validator. A field is `None` without a report.
#[derive(Default)]
struct Hearing {
    by_voters: Option<bool>,
    by_others: Option<bool>,
}

impl Hearing {
    fn record(&mut self, reporter: &Validator, is_heard: bool) {
        let heard = if reporter.is_voting() {
            &mut self.by_voters
        } else {
            &mut self.by_others
        };
        *heard.get_or_insert(false) |= is_heard;
    }
}

impl<'a> Votes<'a> {
    pub(crate) fn new(observed: &'a Observed, network: &Network, reports: &'a Reports) -> Self {
        let validators = observed.snapshot.validators.iter().map(|validator| &**validator);
        let validators: Vec<&Validator> = validators.filter(|validator| validator.network == *network).collect();

        // A key votes if any validator with that key does.
        let mut local: BTreeMap<&str, bool> = BTreeMap::new();
        let mut sets = Vec::new();
        for &validator in &validators {
            if let Some(key) = public_key(validator) {
                *local.entry(key).or_default() |= validator.is_voting();
            }

            let report = reports.get(&validator.uid);
            let set = report
                .map(|report| &report.quorum_set)
                .or(validator.quorum_set.as_ref());
            if let Some(set) = set.filter(|_| validator.is_wanted()) {
                sets.push((validator, &**set, report));
            }
        }

        let mut hearings: BTreeMap<&str, Hearing> = BTreeMap::new();
        for (validator, set, report) in &sets {
            for key in set.keys().into_iter().filter(|key| !local.contains_key(key)) {
                let hearing = hearings.entry(key).or_default();
                if let Some(report) = report {
                    hearing.record(validator, !report.missing.contains(key));
                }
            }
        }

        let mut votes = Self::default();
        for (key, hearing) in hearings {
            // A validator that does not vote may itself be cut off, so its report counts only if no voter has one.
            votes.outside.insert(key, hearing.by_voters.or(hearing.by_others));
        }
        let local_keys = local.keys().copied().collect();
        votes.has_quorum_outside = sets.iter().any(|(_, set, _)| !set.is_blocked_by(&local_keys));

        for (validator, set, report) in sets {
            let report = report.filter(|_| validator.is_voting());
            let mut down = BTreeSet::new();
            let mut is_known = true;
            for key in set.keys() {
                let is_voting = local.get(key).copied().or_else(|| *votes.outside.get(key)?);
                is_known &= is_voting.is_some();
                if is_voting == Some(false) || report.is_some_and(|report| report.missing.contains(key)) {
                    down.insert(key);
                }
            }
            if is_known {
                votes.quorums.insert(&validator.uid, Quorum { validator, set, down });
            }
        }

        // A key that nobody hears may be that of a validator here, which has not started far enough to report it.
        if validators
            .iter()
            .any(|validator| validator.is_wanted() && validator.public_key.is_none())
        {
            votes.outside.retain(|_, is_heard| *is_heard == Some(true));
            votes.has_quorum_outside = false;
        }
        votes
    }

    /// Returns the quorums of the validators that vote.
    pub(crate) fn of_voters(&self) -> impl Iterator<Item = &Quorum<'a>> {
        self.quorums.values().filter(|quorum| quorum.validator.is_voting())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::controller::samples::{at, member, pod_mut, public_key, snapshot};

    #[test]
    fn validator_without_a_vote_speaks_only_where_no_voter_does() {
        // For each of two validators: whether it votes, and whether it reports hearing the partner.
        for (case, reports, expected) in [
            ("halted", [(false, Some(false)), (false, Some(false))], Some(false)),
            (
                "one still hears it",
                [(false, Some(false)), (false, Some(true))],
                Some(true),
            ),
            (
                "a voter overrules",
                [(true, Some(false)), (false, Some(true))],
                Some(false),
            ),
            (
                "only the restarted one reports",
                [(true, None), (false, Some(false))],
                Some(false),
            ),
            ("no report", [(false, None), (false, None)], None),
        ] {
            let partner = public_key(3);
            let set = Arc::new(QuorumSet {
                threshold: 3,
                validators: [1, 2, 3].map(public_key).into(),
                inner: Vec::new(),
            });
            let mut validators = Vec::new();
            let mut by_uid = Reports::new();
            for (number, (is_voting, is_heard)) in (1..).zip(reports) {
                let mut validator = member(&format!("v{number}"), &format!("10.0.0.{number}"));
                validator.public_key = Some(public_key(number));
                validator.quorum_set = Some(Arc::clone(&set));
                pod_mut(&mut validator).voting_since = is_voting.then(|| at(0));
                let report = is_heard.map(|is_heard| TrackedQuorumReport {
                    quorum_set: Arc::clone(&set),
                    missing: (!is_heard).then(|| partner.clone()).into_iter().collect(),
                    returned_at: BTreeMap::new(),
                    stale_since: None,
                });
                by_uid.extend(report.map(|report| (validator.uid.clone(), report)));
                validators.push(validator);
            }
            let network = validators[0].network.clone();
            let observed = Observed::from(snapshot(validators));

            let votes = Votes::new(&observed, &network, &by_uid);

            assert_eq!(votes.outside[partner.as_str()], expected, "{case}");
            assert!(!votes.has_quorum_outside, "{case}");
        }
    }
}
