//! Serves the quorum report: stellar-core's quorum set, and the validators in it from which no votes are arriving.
//!
//! Before the operator stops a validator, it checks in these reports that the other nodes would still have a quorum.
//! stellar-core is queried only on demand, and a short-lived cache limits the load however many clients there are.

use std::time::Duration;

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use serde::Deserialize;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::json_response;
use super::stellar_core::StellarCore;
use crate::pod_messages::quorum_report::{QuorumReport, Set};
use crate::pod_messages::{from_text, to_text};

const CACHE_TTL: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct QuorumReporter {
    core: StellarCore,
    /// The time of the last request to stellar-core, and the report as JSON if that request succeeded.
    cache: Mutex<Option<(Instant, Option<String>)>>,
}

impl QuorumReporter {
    pub(super) fn new(core: StellarCore) -> Self {
        Self {
            core,
            cache: Mutex::default(),
        }
    }

    /// Responds with the report, or with status 503 if stellar-core is out of sync or does not respond.
    pub(super) async fn respond(&self, is_in_sync: bool) -> Response {
        if is_in_sync && let Some(report) = self.report().await {
            return json_response(report);
        }

        let message = "stellar-core is not in sync with the network, or is not responding\n";
        (StatusCode::SERVICE_UNAVAILABLE, message).into_response()
    }

    async fn report(&self) -> Option<String> {
        let mut cache = self.cache.lock().await;
        if let Some((requested_at, report)) = &*cache
            && requested_at.elapsed() < CACHE_TTL
        {
            return report.clone();
        }

        // Record the request as failed until it succeeds. This future is dropped if the client disconnects, and the
        // next client must not cause another request within `CACHE_TTL`.
        let requested_at = Instant::now();
        *cache = Some((requested_at, None));

        let body = self.core.command("/quorum?fullkeys=true").await.ok()?;
        let report = to_text(&from_text::<Quorum>(&body)?.into_report());
        *cache = Some((requested_at, Some(report.clone())));
        Some(report)
    }
}

/// The relevant fields of stellar-core's `/quorum` response.
#[derive(Deserialize)]
struct Quorum {
    /// The public key of this node.
    node: String,
    qset: Ballot,
}

/// The state of consensus on the latest ledger. stellar-core writes an empty list as `null` (`SCP::getJsonQuorumInfo`).
#[derive(Deserialize)]
struct Ballot {
    /// This node's quorum set.
    value: Set,
    agree: Option<Vec<String>>,
    /// Validators whose last vote was for the previous ledger. This is common for healthy validators.
    delayed: Option<Vec<String>>,
    /// Whether this node has validated the ledger. A watcher omits the field.
    validated: Option<bool>,
}

impl Quorum {
    fn into_report(self) -> QuorumReport {
        let keys = self.qset.value.keys();
        let missing = keys
            .into_iter()
            .filter(|key| !self.receives_votes_from(key))
            .cloned()
            .collect();
        QuorumReport {
            set: self.qset.value,
            missing,
        }
    }

    fn receives_votes_from(&self, key: &str) -> bool {
        // A node lists itself as agreeing even if it is a watcher, which does not vote.
        if key == self.node {
            return self.qset.validated == Some(true);
        }

        let mut voters = self.qset.agree.iter().chain(&self.qset.delayed).flatten();
        voters.any(|voter| voter == key)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::{Value, json};

    use super::*;
    use crate::pod::health::stellar_core::tests::{ok, stand_in};

    const ONE_MISSING: &str = include_str!("../../../tests/data/stellar-27/core-quorum-one-missing.json");

    #[test]
    fn a_key_is_heard_if_it_agrees_or_is_delayed_and_the_own_one_only_if_it_validates() {
        let real: Value = serde_json::from_str(ONE_MISSING).unwrap();
        let (own, absent) = (&real["node"], &real["qset"]["missing"][0]);
        for (change, expected) in [
            (json!({}), json!([absent])),
            (json!({ "delayed": [absent] }), json!([])),
            (json!({ "disagree": [absent] }), json!([absent])),
            (json!({ "delayed": [absent], "validated": null }), json!([own])),
            (json!({ "delayed": [absent], "validated": false }), json!([own])),
        ] {
            let mut answer = real.clone();
            json_patch::merge(&mut answer["qset"], &change);
            let report = serde_json::from_value::<Quorum>(answer).unwrap().into_report();
            assert_eq!(
                json!(report),
                json!({ "set": real["qset"]["value"], "missing": expected }),
                "{change}"
            );
        }
    }

    #[tokio::test]
    async fn only_a_stellar_core_that_follows_the_ledger_and_names_its_set_has_a_report() {
        for (answer, follows_ledger, status) in [
            (ONE_MISSING, true, 200),
            (ONE_MISSING, false, 503),
            (r#"{"node":"G","qset":{}}"#, true, 503),
        ] {
            let core = StellarCore::new(stand_in(Arc::new(ok(answer).into())).await);
            assert_eq!(QuorumReporter::new(core).respond(follows_ledger).await.status(), status);
        }
    }
}
