//! Answers which validators of its quorum set the stellar-core in the same pod does not hear.
//!
//! It asks stellar-core only when it is asked itself, and at most twice a second, however many ask.

use std::time::Duration;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use serde::Deserialize;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::stellar_core::StellarCore;
use crate::ledger::quorum_report::{QuorumReport, Set};
use crate::ledger::{from_text, to_text};

/// How long one answer serves all who ask.
const SHARED_FOR: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct QuorumReporter {
    core: StellarCore,
    /// When stellar-core was last asked, and the report that followed.
    last: Mutex<Option<(Instant, Option<String>)>>,
}

impl QuorumReporter {
    pub(super) fn new(core: StellarCore) -> Self {
        Self {
            core,
            last: Mutex::default(),
        }
    }

    pub(super) async fn respond(&self, follows_ledger: bool) -> Response {
        if follows_ledger && let Some(report) = self.report().await {
            return ([(header::CONTENT_TYPE, "application/json")], report).into_response();
        }
        (
            StatusCode::SERVICE_UNAVAILABLE,
            "stellar-core does not follow the ledger, or does not answer\n",
        )
            .into_response()
    }

    async fn report(&self) -> Option<String> {
        let mut last = self.last.lock().await;
        if let Some((asked, report)) = &*last
            && asked.elapsed() < SHARED_FOR
        {
            return report.clone();
        }
        let asked = Instant::now();
        // A client that hangs up ends this call, and must not cause a new request by that.
        *last = Some((asked, None));
        let answer = self.core.command("/quorum?fullkeys=true").await.ok()?;
        let report = to_text(&from_text::<Quorum>(&answer)?.into_report());
        *last = Some((asked, Some(report.clone())));
        Some(report)
    }
}

/// stellar-core's `/quorum`, without the costs that are most of it.
#[derive(Deserialize)]
struct Quorum {
    node: String,
    qset: Ballot,
}

/// `SCP::getJsonQuorumInfo` writes an empty list as null.
#[derive(Deserialize)]
struct Ballot {
    value: Set,
    agree: Option<Vec<String>>,
    /// Heard for the ledger before, as a healthy validator often is.
    delayed: Option<Vec<String>>,
    validated: Option<bool>,
}

impl Quorum {
    fn into_report(self) -> QuorumReport {
        let Ballot {
            value: set,
            agree,
            delayed,
            validated,
        } = self.qset;
        let is_heard = |key: &String| {
            // A node agrees with itself even as a watcher.
            if *key == self.node {
                return validated == Some(true);
            }
            agree.iter().chain(&delayed).any(|keys| keys.contains(key))
        };
        let missing = set.keys().into_iter().filter(|key| !is_heard(key)).cloned().collect();
        QuorumReport { set, missing }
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
