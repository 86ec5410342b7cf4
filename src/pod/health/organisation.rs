//! Serves the maintenance report, which tells the operator whether the rest of this validator's organisation is voting.
//!
//! An organisation's validators may run in different clusters, whose operators cannot see each other's pods. Each
//! operator restarts a validator only while that validator receives votes from all other members. To avoid simultaneous
//! restarts, each member gets its own window of ledger numbers. The windows are derived from the list of members, so
//! everyone must agree on that list. Each member is therefore reported as one of:
//!
//! - [`Presence::Present`]: it is voting, and its quorum set lists the same organisation members.
//! - [`Presence::OtherMembers`]: it is voting, but its list of members is different or unknown.
//! - [`Presence::Missing`]: it is not voting.
//!
//! stellar-core is queried only on demand, and a short-lived cache limits the load however many clients there are.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::json_response;
use super::stellar_core::{StellarCore, as_u32};
use crate::pod_messages::maintenance::{MaintenanceReport, Presence};
use crate::pod_messages::to_text;

const CACHE_TTL: Duration = Duration::from_millis(500);

/// How long a member's matching quorum set is remembered. stellar-core learns another validator's quorum set only from
/// its ballot for the newest ledger, so the set is unknown during part of every consensus round.
const MEMBERSHIP_TTL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct OrganisationReporter {
    core: StellarCore,
    /// The public keys of the organisation's validators, with or without this validator's.
    members: BTreeSet<String>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The time of the last request to stellar-core, and the report if that request succeeded.
    cache: Option<(Instant, Option<MaintenanceReport>)>,
    /// When each member was last seen to agree on the membership.
    agreed_at: BTreeMap<String, Instant>,
    /// The last ledger at which each member was missing. The pod keeps this, so it survives a restart of the operator.
    last_missed_ledger: BTreeMap<String, u32>,
}

impl OrganisationReporter {
    pub(super) fn new(core: StellarCore, members: BTreeSet<String>) -> Self {
        Self {
            core,
            members,
            state: Mutex::default(),
        }
    }

    /// Responds with the report. `voting_ledger` is this validator's last closed ledger, or `None` if it is not voting.
    ///
    /// `has_pending_uploads` means that checkpoints are waiting to be published to a history archive.
    pub(super) async fn respond(&self, voting_ledger: Option<u32>, has_pending_uploads: bool) -> Response {
        let Some(mut report) = self.report(voting_ledger).await else {
            return (StatusCode::SERVICE_UNAVAILABLE, "stellar-core is not responding\n").into_response();
        };

        report.has_pending_uploads = has_pending_uploads;
        json_response(to_text(&report))
    }

    /// Returns `None` if stellar-core gives no usable response. A validator that is not voting reports on no members.
    async fn report(&self, voting_ledger: Option<u32>) -> Option<MaintenanceReport> {
        if voting_ledger.is_none() || self.members.is_empty() {
            return Some(MaintenanceReport {
                ledger: voting_ledger,
                ..MaintenanceReport::default()
            });
        }

        let mut state = self.state.lock().await;
        if let Some((requested_at, report)) = &state.cache
            && requested_at.elapsed() < CACHE_TTL
        {
            return report.clone();
        }

        // Record the request as failed until it succeeds. This future is dropped if the client disconnects, and the
        // next client must not cause another request within `CACHE_TTL`.
        let requested_at = Instant::now();
        state.cache = Some((requested_at, None));

        let report = self.fetch_report(&mut state, requested_at).await;
        state.cache = Some((requested_at, report.clone()));
        report
    }

    async fn fetch_report(&self, state: &mut State, now: Instant) -> Option<MaintenanceReport> {
        let quorum = self.fetch_quorum("").await?;
        // Report the ledger that is being voted on. Unlike the last closed ledger, it is the same on a slow validator.
        let ledger = as_u32(&quorum["qset"]["ledger"])?;
        let local_key = quorum["node"].as_str()?;
        let members: BTreeSet<&str> = self.members.iter().map(String::as_str).chain([local_key]).collect();

        let mut presences = BTreeMap::new();
        for key in members.iter().copied().filter(|key| *key != local_key) {
            let presence = if !is_voting(&quorum, key) {
                state.agreed_at.remove(key);
                state.last_missed_ledger.insert(key.to_owned(), ledger);
                Presence::Missing
            } else if self.agrees_on_members(state, key, &members, now).await {
                Presence::Present
            } else {
                Presence::OtherMembers
            };
            presences.insert(key.to_owned(), presence);
        }

        Some(MaintenanceReport {
            ledger: Some(ledger),
            colleagues: presences,
            missed: state.last_missed_ledger.clone(),
            // `respond` fills this in, so that it is not cached.
            has_pending_uploads: false,
        })
    }

    /// Returns `true` if the quorum set of validator `key` has recently listed exactly `members` as its organisation.
    async fn agrees_on_members(&self, state: &mut State, key: &str, members: &BTreeSet<&str>, now: Instant) -> bool {
        if let Some(quorum) = self.fetch_quorum(&format!("&node={key}")).await
            && let Some(quorum_set) = quorum["qset"].get("value")
        {
            if find_organisation(quorum_set, key).as_ref() == Some(members) {
                state.agreed_at.insert(key.to_owned(), now);
            } else {
                state.agreed_at.remove(key);
            }
        }

        let agreed_at = state.agreed_at.get(key);
        agreed_at.is_some_and(|at| now.duration_since(*at) < MEMBERSHIP_TTL)
    }

    /// Queries `/quorum` about this validator, or about another validator if `extra_query` is `&node=KEY`.
    async fn fetch_quorum(&self, extra_query: &str) -> Option<Value> {
        let body = self.core.command(&format!("/quorum?fullkeys=true{extra_query}")).await;
        serde_json::from_str(&body.ok()?).ok()
    }
}

/// Returns `true` if a `/quorum` response shows votes from `key`.
///
/// A healthy validator is often `delayed`, while one that is stopped or catching up is `missing` (`SCP::getState`).
fn is_voting(quorum: &Value, key: &str) -> bool {
    ["agree", "delayed"]
        .into_iter()
        .filter_map(|list| quorum["qset"][list].as_array())
        .flatten()
        .any(|voter| voter == key)
}

/// Returns the keys of the (possibly nested) set that directly contains `key`.
///
/// stellar-core generates one inner set for each home domain (`Config::generateQuorumSetHelper`).
fn find_organisation<'a>(quorum_set: &'a Value, key: &str) -> Option<BTreeSet<&'a str>> {
    // `v` lists both public keys and inner sets.
    let entries = quorum_set["v"].as_array()?;
    let keys: BTreeSet<&str> = entries.iter().filter_map(Value::as_str).collect();
    if keys.contains(key) {
        return Some(keys);
    }
    entries.iter().find_map(|inner| find_organisation(inner, key))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::{Arc, Mutex};

    use axum::Router;
    use axum::http::Uri;
    use axum::routing::get;
    use serde_json::json;

    use super::*;
    use crate::pod::health::fixtures::recorded_json;

    /// The other two members of the recorded validator's organisation.
    const FIRST: &str = "GAO2QB66E5POWQYFANGDCTSUZL6DX5JENLH6F7VDWK6PI63DFFF365ZD";
    const SECOND: &str = "GAZYZ4O3X633MXHR44TPEFZKYOKJZKLJBPM37IMAQORJFK65NMOVTGEW";

    /// The `/quorum` responses of the mock stellar-core: about itself, and about any other validator.
    type Responses = Arc<Mutex<(Value, Value)>>;

    /// Starts a mock stellar-core that counts its `requests`, and returns a reporter that queries it.
    async fn start_reporter(responses: Responses, requests: Arc<AtomicUsize>) -> OrganisationReporter {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/info", listener.local_addr().unwrap());
        let respond = move |uri: Uri| {
            requests.fetch_add(1, Ordering::Relaxed);
            let (local, other) = responses.lock().unwrap().clone();
            let is_other = uri.query().unwrap().contains("node=");
            std::future::ready(if is_other { other } else { local }.to_string())
        };
        tokio::spawn(async move { axum::serve(listener, Router::new().route("/quorum", get(respond))).await });
        let members = [FIRST, SECOND].map(str::to_owned).into();
        OrganisationReporter::new(StellarCore::new(url.parse().unwrap()), members)
    }

    #[tokio::test]
    async fn member_is_present_only_if_it_votes_and_lists_the_same_members() {
        use Presence::{Missing, OtherMembers, Present};

        let all = recorded_json("core-quorum-all.json");
        let one_missing = recorded_json("core-quorum-one-missing.json");
        let mut delayed = one_missing.clone();
        delayed["qset"]["delayed"] = delayed["qset"]["missing"].take();
        let mut disagrees = one_missing.clone();
        disagrees["qset"]["disagree"] = disagrees["qset"]["missing"].take();
        let mut new_key = all.clone();
        new_key["qset"]["value"]["v"][0]["v"][2] = json!("GNEW");
        let no_ballot = json!({ "qset": { "phase": "expired" } });

        let responses = Responses::default();
        let reporter = start_reporter(Arc::clone(&responses), Arc::default()).await;
        let mut state = State::default();
        let start = Instant::now();

        for (step, second, local, other, expected) in [
            ("quorum sets unknown", 0, &all, &no_ballot, [OtherMembers; 2]),
            ("quorum sets match", 0, &all, &all, [Present; 2]),
            ("match is remembered", 9, &all, &no_ballot, [Present; 2]),
            ("match is forgotten", 10, &all, &no_ballot, [OtherMembers; 2]),
            ("SECOND is delayed", 11, &delayed, &all, [Present; 2]),
            ("SECOND is missing", 12, &one_missing, &all, [Present, Missing]),
            ("SECOND returns", 13, &all, &no_ballot, [Present, OtherMembers]),
            ("SECOND disagrees", 14, &disagrees, &all, [Present, Missing]),
            ("others list a new key", 15, &all, &new_key, [OtherMembers; 2]),
        ] {
            *responses.lock().unwrap() = (local.clone(), other.clone());
            let now = start + Duration::from_secs(second);

            let report = reporter.fetch_report(&mut state, now).await.unwrap();

            assert_eq!([FIRST, SECOND].map(|key| report.colleagues[key]), expected, "{step}");
            assert_eq!(json!(report.ledger), local["qset"]["ledger"], "{step}");
            let missed = (second >= 12).then(|| json!({ SECOND: one_missing["qset"]["ledger"] }));
            assert_eq!(json!(report.missed), missed.unwrap_or(json!({})), "{step}");
        }

        *responses.lock().unwrap() = (json!({ "exception": "booting" }), all);
        assert_eq!(reporter.fetch_report(&mut state, start).await, None);
    }

    #[tokio::test]
    async fn concurrent_reports_query_stellar_core_once_per_cache_period() {
        let all = recorded_json("core-quorum-all.json");
        let requests = Arc::new(AtomicUsize::new(0));
        let reporter = start_reporter(Arc::new(Mutex::new((all.clone(), all))), Arc::clone(&requests)).await;

        // A validator that is not voting queries nothing.
        assert_eq!(reporter.report(None).await, Some(MaintenanceReport::default()));
        assert_eq!(requests.load(Ordering::Relaxed), 0);

        let start = Instant::now();
        futures::future::join_all((0..200).map(|_| reporter.report(Some(3)))).await;

        // A report takes one request for each of the three members.
        let periods = 1 + start.elapsed().div_duration_f64(CACHE_TTL) as usize;
        assert!((3..=3 * periods).contains(&requests.load(Ordering::Relaxed)));
    }
}
