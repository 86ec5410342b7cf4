//! Answers which ledgers the stellar-core in the same pod has closed. A question causes no request to it.

use std::sync::{Mutex, MutexGuard, PoisonError};

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use serde_json::Value;
use tokio::sync::watch;

use super::LatestPoll;
use super::stellar_core::StellarCore;
use super::upgrades::MAX_QUOTE_LENGTH;
use crate::ledger::live::{Report, SeenLedgers, UpgradeReport};
use crate::ledger::upgrade::Vote;
use crate::ledger::{Ledger, to_text};
use crate::util::text::truncate;

#[derive(Debug, Default)]
pub(super) struct LedgerReporter(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    seen: SeenLedgers,
    /// The slot that stellar-core tracks, or one next to it.
    slot: Option<u32>,
}

/// `/info` describes the slot before the tracked one (`ApplicationImpl::getJsonInfo`). After a jump stellar-core does not
/// know that slot, and its next step may take 35 s. `/quorum` describes the last slot that it knows.
async fn slot(core: &StellarCore, info: &Value) -> Option<u32> {
    let of = |quorum: &Value| u32::try_from(quorum["qset"]["ledger"].as_u64()?).ok();
    match of(&info["quorum"]) {
        None if info["state"] == "Catching up" => of(&core.command("/quorum?compact=true").await.ok()?.parse().ok()?),
        told => told,
    }
}

impl LedgerReporter {
    /// Remembers the ledger of each answer of `/info`, until the sender is dropped.
    pub(super) async fn monitor(&self, core: &StellarCore, mut latest: watch::Receiver<LatestPoll>) {
        while latest.changed().await.is_ok() {
            let info = latest.borrow_and_update().info();
            if let Some(info) = info {
                self.note(core, &info).await;
            }
        }
    }

    async fn note(&self, core: &StellarCore, info: &Value) {
        if let Some(ledger) = Ledger::from_info(info) {
            self.known().seen.record(ledger);
        }
        let slot = slot(core, info).await;
        self.known().slot = slot;
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn respond(&self, info: Option<&Value>, vote: Option<Vote>, query: &str) -> Response {
        match info.and_then(|info| self.report(info, vote, query)) {
            Some(report) => ([(header::CONTENT_TYPE, "application/json")], to_text(&report)).into_response(),
            None => (StatusCode::SERVICE_UNAVAILABLE, "stellar-core does not answer\n").into_response(),
        }
    }

    fn report(&self, info: &Value, vote: Option<Vote>, query: &str) -> Option<Report> {
        let mut notes = info["status"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str);
        let armed = notes.find_map(|note| note.strip_prefix("Armed with network upgrades: "));
        let ledger = Ledger::from_info(info)?;
        let known = self.known();
        Some(Report {
            ledger,
            heard: known.slot.filter(|heard| heard.saturating_sub(ledger.number) > 1),
            protocol: u32::try_from(info["ledger"]["version"].as_u64()?).ok()?,
            earlier: known.seen.query(query),
            upgrades: UpgradeReport {
                supported: info["protocol_version"]
                    .as_u64()
                    .and_then(|number| number.try_into().ok()),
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

    use super::super::stellar_core::tests::{ok, stand_in};
    use super::*;

    fn info(number: u32) -> Value {
        json!({ "ledger": { "num": number, "hash": format!("{number:016x}"), "version": 27 } })
    }

    async fn core_at_slot_70() -> StellarCore {
        StellarCore::new(stand_in(Mutex::new(ok(r#"{"qset":{"ledger":70}}"#)).into()).await)
    }

    #[tokio::test]
    async fn it_reports_a_slot_beyond_a_gap_from_the_first_one_on() {
        let (ledgers, core) = (LedgerReporter::default(), core_at_slot_70().await);
        for (state, slot, heard) in [
            ("Synced!", Some(35), None),
            ("Synced!", Some(37), None),
            ("Catching up", Some(69), Some(69)),
            ("Catching up", None, Some(70)),
            ("Synced!", None, None),
        ] {
            let mut info = info(36);
            (info["state"], info["quorum"]) = (json!(state), json!({ "qset": { "ledger": slot } }));
            ledgers.note(&core, &info).await;
            assert_eq!(ledgers.report(&info, None, "").unwrap().heard, heard, "{info}");
        }
    }

    #[tokio::test]
    async fn it_reports_the_last_ledger_and_those_that_it_saw() {
        let core = core_at_slot_70().await;
        let (ledgers, (sender, latest)) = (LedgerReporter::default(), watch::channel(LatestPoll::default()));
        let mut following = Box::pin(ledgers.monitor(&core, latest));
        for number in [5, 6] {
            sender.send_modify(|latest| latest.info = Some(info(number).into()));
            assert_eq!((&mut following).now_or_never(), None);
        }
        assert_eq!(
            to_text(&ledgers.report(&info(6), None, "at=4,5").unwrap()),
            r#"{"ledger":"6:0000000000000006","protocol":27,"earlier":["5:0000000000000005"]}"#
        );
        assert_eq!(
            ledgers.respond(None, None, "").status(),
            StatusCode::SERVICE_UNAVAILABLE
        );
        let recorded = super::super::arming::tests::info("core-info-armed.json");
        let UpgradeReport { supported, armed, .. } = ledgers.report(&recorded, None, "").unwrap().upgrades;
        assert_eq!(supported, Some(27));
        assert!(armed.unwrap().ends_with("protocolversion=27, basereserve=5000000"));
    }
}
