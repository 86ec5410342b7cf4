//! Serves the ledger report: the ledgers that stellar-core has recently closed, and the state of its upgrade vote.
//!
//! The operator compares these reports between nodes to detect forks and halts. The nodes are rarely at the same
//! ledger, so the sidecar remembers recent hashes, and a request can ask for specific earlier ledgers. A background
//! task collects the data, so serving a report sends no request to stellar-core.

use std::sync::{Mutex, MutexGuard, PoisonError};

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use serde_json::Value;
use tokio::sync::watch;

use super::stellar_core::{StellarCore, as_u32, status_messages};
use super::upgrades::MAX_QUOTE_LENGTH;
use super::{LatestPoll, json_response};
use crate::pod_messages::live::{Report, SeenLedgers, UpgradeReport};
use crate::pod_messages::upgrade::Vote;
use crate::pod_messages::{Ledger, to_text};
use crate::util::text::truncate;

#[derive(Debug, Default)]
pub(super) struct LedgerReporter(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    seen: SeenLedgers,
    /// The ledger that the network is voting on, according to stellar-core's peers. It may be off by one.
    network_ledger: Option<u32>,
}

/// Returns the number of the ledger that stellar-core sees its network voting on.
async fn fetch_network_ledger(core: &StellarCore, info: &Value) -> Option<u32> {
    let from_info = as_u32(&info["quorum"]["qset"]["ledger"]);
    if from_info.is_some() || info["state"] != "Catching up" {
        return from_info;
    }

    // `/info` describes the previous consensus round (`ApplicationImpl::getJsonInfo`). A node that has just jumped
    // ahead to its network's round never saw the previous round, so the field can be missing for 35 s. `/quorum`
    // describes the last round that the node did see.
    let body = core.command("/quorum?compact=true").await.ok()?;
    let response: Value = body.parse().ok()?;
    as_u32(&response["qset"]["ledger"])
}

impl LedgerReporter {
    /// Records the ledger from each poll of `/info`.
    pub(super) async fn monitor(&self, core: &StellarCore, mut latest: watch::Receiver<LatestPoll>) {
        while latest.changed().await.is_ok() {
            let info = latest.borrow_and_update().info();
            if let Some(info) = info {
                self.record(core, &info).await;
            }
        }
    }

    async fn record(&self, core: &StellarCore, info: &Value) {
        if let Some(ledger) = Ledger::from_info(info) {
            self.lock().seen.record(ledger);
        }

        let network_ledger = fetch_network_ledger(core, info).await;
        self.lock().network_ledger = network_ledger;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Responds with the report. `query` is the request's query string, which names earlier ledgers, as in `at=4,5`.
    pub(super) fn respond(&self, info: Option<&Value>, vote: Option<Vote>, query: &str) -> Response {
        match info.and_then(|info| self.report(info, vote, query)) {
            Some(report) => json_response(to_text(&report)),
            None => (StatusCode::SERVICE_UNAVAILABLE, "stellar-core is not responding\n").into_response(),
        }
    }

    fn report(&self, info: &Value, vote: Option<Vote>, query: &str) -> Option<Report> {
        let armed = status_messages(info).find_map(|message| message.strip_prefix("Armed with network upgrades: "));
        let ledger = Ledger::from_info(info)?;

        let state = self.lock();
        Some(Report {
            ledger,
            // The network's ledger may be off by one, so only a larger distance shows that this node is behind.
            network_ledger: state
                .network_ledger
                .filter(|number| number.saturating_sub(ledger.number) > 1),
            protocol: as_u32(&info["ledger"]["version"])?,
            earlier: state.seen.query(query),
            upgrades: UpgradeReport {
                supported: as_u32(&info["protocol_version"]),
                armed: armed.map(|armed| truncate(armed.to_owned(), MAX_QUOTE_LENGTH)),
                vote,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use serde_json::json;

    use super::*;
    use crate::pod::health::fixtures::{http_ok, mock_core, recorded_info};

    fn info(number: u32) -> Value {
        json!({ "ledger": { "num": number, "hash": format!("{number:016x}"), "version": 27 } })
    }

    /// Returns a stellar-core whose `/quorum` shows the network at ledger 70.
    async fn core_with_network_at_70() -> StellarCore {
        StellarCore::new(mock_core(Mutex::new(http_ok(r#"{"qset":{"ledger":70}}"#)).into()).await)
    }

    #[tokio::test]
    async fn network_ledger_is_reported_only_when_more_than_one_ahead() {
        let core = core_with_network_at_70().await;
        let reporter = LedgerReporter::default();

        for (case, state, network_ledger_in_info, expected) in [
            ("one behind", "Synced!", Some(35), None),
            ("one ahead", "Synced!", Some(37), None),
            ("far ahead", "Catching up", Some(69), Some(69)),
            ("missing, so read from /quorum", "Catching up", None, Some(70)),
            ("missing while synced", "Synced!", None, None),
        ] {
            let mut info = info(36);
            info["state"] = json!(state);
            info["quorum"] = json!({ "qset": { "ledger": network_ledger_in_info } });

            reporter.record(&core, &info).await;

            let report = reporter.report(&info, None, "").unwrap();
            assert_eq!(report.network_ledger, expected, "{case}");
        }
    }

    #[tokio::test]
    async fn report_has_last_ledger_and_requested_ledgers_seen_earlier() {
        let core = core_with_network_at_70().await;
        let reporter = LedgerReporter::default();
        let (sender, latest) = watch::channel(LatestPoll::default());
        let mut monitoring = Box::pin(reporter.monitor(&core, latest));

        for number in [5, 6] {
            sender.send_modify(|latest| latest.info = Some(info(number).into()));
            assert_eq!((&mut monitoring).now_or_never(), None);
        }

        assert_eq!(
            to_text(&reporter.report(&info(6), None, "at=4,5").unwrap()),
            r#"{"ledger":"6:0000000000000006","protocol":27,"earlier":["5:0000000000000005"]}"#
        );
        let without_info = reporter.respond(None, None, "");
        assert_eq!(without_info.status(), StatusCode::SERVICE_UNAVAILABLE);
    }

    #[test]
    fn report_has_supported_protocol_and_armed_upgrades() {
        let info = recorded_info("core-info-armed.json");

        let report = LedgerReporter::default().report(&info, None, "").unwrap();

        let UpgradeReport { supported, armed, .. } = report.upgrades;
        assert_eq!(supported, Some(27));
        assert!(armed.unwrap().ends_with("protocolversion=27, basereserve=5000000"));
    }
}
