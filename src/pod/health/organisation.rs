//! Answers what the stellar-core in the same pod sees of the other validators of its organisation.
//!
//! It asks stellar-core only when it is asked itself, and at most twice a second, however many ask.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::stellar_core::StellarCore;
use crate::ledger::maintenance::{MaintenanceReport, Presence};
use crate::ledger::to_text;

/// How long one answer serves all who ask.
const SHARED_FOR: Duration = Duration::from_millis(500);

/// How long it counts that a colleague had the same members. stellar-core knows the quorum set of another validator
/// only from its ballot for the newest ledger, so for a part of each round it knows none.
const SAME_FOR: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct OrganisationReporter {
    core: StellarCore,
    /// The public keys of its home domain; they may lack the validator's own.
    members: BTreeSet<String>,
    memory: Mutex<Memory>,
}

#[derive(Debug, Default)]
struct Memory {
    /// When stellar-core was last asked, and what followed.
    last: Option<(Instant, Option<MaintenanceReport>)>,
    /// When each colleague last showed the same members.
    same: BTreeMap<String, Instant>,
    /// The last ledger at which each was missing. It is kept here, so that a new leader knows it too.
    missed: BTreeMap<String, u32>,
}

impl OrganisationReporter {
    pub(super) fn new(core: StellarCore, members: BTreeSet<String>) -> Self {
        Self {
            core,
            members,
            memory: Mutex::default(),
        }
    }

    /// `voting` is the last closed ledger of a validator that votes.
    pub(super) async fn respond(&self, voting: Option<u32>, uploads: bool) -> Response {
        match self.report(voting).await {
            Some(report) => {
                let text = to_text(&MaintenanceReport { uploads, ..report });
                ([(header::CONTENT_TYPE, "application/json")], text).into_response()
            }
            None => (StatusCode::SERVICE_UNAVAILABLE, "stellar-core does not answer\n").into_response(),
        }
    }

    async fn report(&self, voting: Option<u32>) -> Option<MaintenanceReport> {
        if voting.is_none() || self.members.is_empty() {
            return Some(MaintenanceReport {
                ledger: voting,
                ..MaintenanceReport::default()
            });
        }
        let mut memory = self.memory.lock().await;
        if let Some((asked, report)) = &memory.last
            && asked.elapsed() < SHARED_FOR
        {
            return report.clone();
        }
        let asked = Instant::now();
        // A client that hangs up ends this call, and must not cause a new round by that.
        memory.last = Some((asked, None));
        let report = self.ask(&mut memory, asked).await;
        memory.last = Some((asked, report.clone()));
        report
    }

    async fn ask(&self, memory: &mut Memory, now: Instant) -> Option<MaintenanceReport> {
        let Memory { same, missed, .. } = memory;
        let own = self.quorum("").await?;
        // The ledger of consensus, and not the last closed one: a validator that is slow to apply has the same clock.
        let ledger = own["qset"]["ledger"].as_u64()?.try_into().ok()?;
        let own_key = own["node"].as_str()?;
        let members: BTreeSet<&str> = self.members.iter().map(String::as_str).chain([own_key]).collect();
        let mut colleagues = BTreeMap::new();
        for key in members.iter().copied().filter(|key| *key != own_key) {
            let presence = if takes_part(&own, key) {
                match self.quorum(&format!("&node={key}")).await.as_ref().and_then(set_of) {
                    Some(set) if beside(set, key).as_ref() == Some(&members) => _ = same.insert(key.to_owned(), now),
                    Some(_) => _ = same.remove(key),
                    None => {}
                }
                match same.get(key) {
                    Some(seen) if now.duration_since(*seen) < SAME_FOR => Presence::Present,
                    _ => Presence::OtherMembers,
                }
            } else {
                same.remove(key);
                missed.insert(key.to_owned(), ledger);
                Presence::Missing
            };
            colleagues.insert(key.to_owned(), presence);
        }
        Some(MaintenanceReport {
            ledger: Some(ledger),
            colleagues,
            missed: missed.clone(),
            uploads: false,
        })
    }

    async fn quorum(&self, more: &str) -> Option<Value> {
        let answer = self.core.command(&format!("/quorum?fullkeys=true{more}")).await;
        serde_json::from_str(&answer.ok()?).ok()
    }
}

/// A healthy validator is often `delayed`. One that is stopped or catches up is `missing` (`SCP::getState`).
fn takes_part(answer: &Value, key: &str) -> bool {
    let lists = ["agree", "delayed"].map(|state| answer["qset"][state].as_array());
    lists.into_iter().flatten().flatten().any(|one| one == key)
}

fn set_of(answer: &Value) -> Option<&Value> {
    answer["qset"].get("value")
}

/// The keys of the inner set that holds `key`. stellar-core makes one inner set of each home domain
/// (`Config::generateQuorumSetHelper`).
fn beside<'a>(set: &'a Value, key: &str) -> Option<BTreeSet<&'a str>> {
    let entries = set["v"].as_array()?;
    let keys: BTreeSet<&str> = entries.iter().filter_map(Value::as_str).collect();
    if keys.contains(key) {
        return Some(keys);
    }
    entries.iter().find_map(|inner| beside(inner, key))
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
    use crate::util::recorded::recorded;

    /// The own key of the recordings is the third of this organisation.
    const FIRST: &str = "GAO2QB66E5POWQYFANGDCTSUZL6DX5JENLH6F7VDWK6PI63DFFF365ZD";
    const SECOND: &str = "GAZYZ4O3X633MXHR44TPEFZKYOKJZKLJBPM37IMAQORJFK65NMOVTGEW";

    /// The answers of a stellar-core about itself, and about any other validator.
    type Answers = Arc<Mutex<(Value, Value)>>;

    fn quorum(name: &str) -> Value {
        serde_json::from_str(&recorded(name)).unwrap()
    }

    async fn organisation(answers: Answers, requests: Arc<AtomicUsize>) -> OrganisationReporter {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/info", listener.local_addr().unwrap());
        let answer = move |uri: Uri| {
            requests.fetch_add(1, Ordering::Relaxed);
            let (own, other) = answers.lock().unwrap().clone();
            let is_other = uri.query().unwrap().contains("node=");
            std::future::ready(if is_other { other } else { own }.to_string())
        };
        tokio::spawn(async move { axum::serve(listener, Router::new().route("/quorum", get(answer))).await });
        let members = [FIRST, SECOND].map(str::to_owned).into();
        OrganisationReporter::new(StellarCore::new(url.parse().unwrap()), members)
    }

    #[tokio::test]
    async fn it_tells_who_takes_part_and_counts_the_same_members() {
        use Presence::{Missing, OtherMembers, Present};
        let (all, one_missing) = (quorum("core-quorum-all.json"), quorum("core-quorum-one-missing.json"));
        let mut delayed = one_missing.clone();
        delayed["qset"]["delayed"] = delayed["qset"]["missing"].take();
        let mut disagrees = one_missing.clone();
        disagrees["qset"]["disagree"] = disagrees["qset"]["missing"].take();
        let mut new_key = all.clone();
        new_key["qset"]["value"]["v"][0]["v"][2] = json!("GNEW");
        let no_ballot = json!({ "qset": { "phase": "expired" } });
        let answers = Answers::default();
        let organisation = organisation(Arc::clone(&answers), Arc::default()).await;
        let (mut memory, start) = (Memory::default(), Instant::now());
        for (second, own, other, expected) in [
            (0, &all, &no_ballot, [OtherMembers, OtherMembers]),
            (0, &all, &all, [Present, Present]),
            (9, &all, &no_ballot, [Present, Present]),
            (10, &all, &no_ballot, [OtherMembers, OtherMembers]),
            (11, &delayed, &all, [Present, Present]),
            (12, &one_missing, &all, [Present, Missing]),
            (13, &all, &no_ballot, [Present, OtherMembers]),
            (14, &disagrees, &all, [Present, Missing]),
            (15, &all, &new_key, [OtherMembers, OtherMembers]),
        ] {
            *answers.lock().unwrap() = (own.clone(), other.clone());
            let now = start + Duration::from_secs(second);
            let report = organisation.ask(&mut memory, now).await.unwrap();
            assert_eq!([FIRST, SECOND].map(|key| report.colleagues[key]), expected, "{second}");
            assert_eq!(json!(report.ledger), own["qset"]["ledger"]);
            let missed = (second >= 12).then(|| json!({ SECOND: one_missing["qset"]["ledger"] }));
            assert_eq!(json!(report.missed), missed.unwrap_or(json!({})), "{second}");
        }
        *answers.lock().unwrap() = (json!({ "exception": "booting" }), all);
        assert_eq!(organisation.ask(&mut memory, start).await, None);
    }

    #[tokio::test]
    async fn many_clients_cost_stellar_core_one_round_in_each_period() {
        let (all, requests) = (quorum("core-quorum-all.json"), Arc::new(AtomicUsize::new(0)));
        let organisation = organisation(Arc::new(Mutex::new((all.clone(), all))), Arc::clone(&requests)).await;
        assert_eq!(organisation.report(None).await, Some(MaintenanceReport::default()));
        assert_eq!(requests.load(Ordering::Relaxed), 0);
        let start = Instant::now();
        futures::future::join_all((0..200).map(|_| organisation.report(Some(3)))).await;
        let periods = 1 + start.elapsed().div_duration_f64(SHARED_FOR) as usize;
        assert!((3..=3 * periods).contains(&requests.load(Ordering::Relaxed)));
    }
}
