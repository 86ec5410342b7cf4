//! Keeps stellar-core *armed* with (set to vote for) the network upgrades that the operator has requested.
//!
//! The operator puts the desired upgrades into a pod annotation, which the kubelet mounts as a file. Once a second,
//! [`arming`] works out which upgrades are *due* (not yet on the ledger, and possible to vote for), and this module
//! sends stellar-core the necessary command.
//!
//! A user can also arm stellar-core by hand. While no upgrade is requested, or after the request has expired, the
//! sidecar withdraws its own vote but leaves any other vote alone.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::watch;
use tracing::{debug, info};

use super::LatestPoll;
use super::arming::{self, CLEAR_COMMAND, LedgerInfo, SorobanSettings};
use super::stellar_core::{CommandError, StellarCore};
use crate::pod_messages::from_text;
use crate::pod_messages::upgrade::{EXPIRED_MESSAGE, Parameters, Progress, Vote};
use crate::util::error_chain::on_one_line;
use crate::util::http::client::encode_query_value;
use crate::util::text::{plain, truncate};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The length limit for text from stellar-core that is quoted in a report.
pub(super) const MAX_QUOTE_LENGTH: usize = 250;

#[derive(Debug)]
pub(super) struct UpgradeVoter {
    core: StellarCore,
    file: PathBuf,
    /// The parameters that this sidecar last tried to arm. They identify its own vote when that has to be withdrawn.
    last_due: Option<Parameters>,
}

impl UpgradeVoter {
    pub(super) fn new(core: StellarCore, file: PathBuf) -> Self {
        Self {
            core,
            file,
            last_due: None,
        }
    }

    /// Runs forever, publishing the state of the vote after each round.
    pub(super) async fn run(mut self, latest: watch::Receiver<LatestPoll>, vote: watch::Sender<Option<Vote>>) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let Some(info) = latest.borrow().info() else { continue };
            match self.round(&info).await {
                Ok(state) => drop(vote.send_replace(state)),
                Err(error) => debug!("stellar-core's upgrades cannot be checked: {}", on_one_line(&error)),
            }
        }
    }

    /// Brings stellar-core's vote in line with the request in the file, and returns the state of that vote.
    ///
    /// Normally, stellar-core is armed with the requested upgrades that are due. If the request has been removed or has
    /// expired, the sidecar withdraws its own vote. If the file cannot be read or parsed, the vote stays as it is.
    ///
    /// Returns `None` if there is no readable request, or if the validator is still at the genesis ledger.
    async fn round(&mut self, info: &Value) -> Result<Option<Vote>, CommandError> {
        // The kubelet leaves the file empty while the pod has no such annotation.
        let text = tokio::fs::read_to_string(&self.file).await;
        if text.as_deref().is_ok_and(str::is_empty) {
            self.withdraw_removed_request().await?;
        }

        let Some(desired) = text.ok().and_then(|text| from_text::<Parameters>(&text)) else {
            return Ok(None);
        };
        let Some(ledger_info) = LedgerInfo::from_info(info) else {
            return Ok(None);
        };
        let settings = self.fetch_soroban_settings(&desired, &ledger_info).await?;
        let (due, progress) = arming::due_parameters(&desired, &ledger_info, settings);

        let has_expired = ledger_info.has_expired(&desired);
        let progress = if has_expired {
            self.withdraw_expired_request().await?;
            match progress {
                Progress::Applied => progress,
                Progress::Armed | Progress::Refused(_) => Progress::Refused(EXPIRED_MESSAGE.to_owned()),
            }
        } else {
            self.last_due = Some(due.clone());
            match self.arm(&due, &ledger_info).await? {
                Some(refusal) => Progress::Refused(refusal),
                None => progress,
            }
        };

        Ok(Some(Vote {
            parameters: desired.digest(),
            expired: has_expired && progress != Progress::Applied,
            progress,
        }))
    }

    /// Arms stellar-core with `due` if necessary. Returns `None` on success, or else a message that explains the
    /// refusal.
    async fn arm(&self, due: &Parameters, ledger_info: &LedgerInfo) -> Result<Option<String>, CommandError> {
        let Some(armed) = self.fetch_armed().await? else {
            return Ok(Some(
                "stellar-core did not report which upgrades it is voting for; check the log of container stellar-core"
                    .to_owned(),
            ));
        };
        let Some(command) = arming::update_command(due, &armed, ledger_info) else {
            return Ok(None);
        };

        // stellar-core always responds with status 200. Only an empty body means success.
        let response = self.core.command(&command).await?;
        if !response.is_empty() {
            return Ok(Some(format!(
                "stellar-core rejected the upgrades: {}",
                truncate(plain(&response), MAX_QUOTE_LENGTH)
            )));
        }

        // Read the vote back. Only the time is compared, because a ledger may have applied the values in the meantime.
        // If nothing is due, the command cleared the vote, so there is no time to compare.
        let armed = self.fetch_armed().await?;
        let was_stored = armed.is_some_and(|armed| due.is_empty() || armed.time == due.time);
        if !was_stored {
            return Ok(Some(
                "stellar-core accepted the upgrades but did not store them; check its log".to_owned(),
            ));
        }

        info!(command, "changed the network upgrades that stellar-core votes for");
        Ok(None)
    }

    /// Clears a vote for the values that this sidecar armed, whatever time the vote is scheduled for.
    async fn withdraw_removed_request(&mut self) -> Result<(), CommandError> {
        self.withdraw(Parameters::has_values_of).await
    }

    /// Clears a vote only if both its values and its time are those that this sidecar armed.
    ///
    /// Suppose that the sidecar has armed an upgrade for tomorrow, and the user moves the request to last week. The
    /// request has now expired, but stellar-core would still vote tomorrow. A vote for the same values at another time
    /// stays armed, because the user may be retrying the expired upgrade by hand.
    async fn withdraw_expired_request(&mut self) -> Result<(), CommandError> {
        self.withdraw(Parameters::eq).await
    }

    /// Clears stellar-core's vote if, according to `is_same`, it is still the vote that this sidecar armed.
    async fn withdraw(&mut self, is_same: fn(&Parameters, &Parameters) -> bool) -> Result<(), CommandError> {
        if let Some(last_due) = &self.last_due
            && !last_due.is_empty()
            && self.fetch_armed().await?.is_some_and(|armed| is_same(&armed, last_due))
        {
            self.core.command(CLEAR_COMMAND).await?;
            info!("withdrew stellar-core's vote for network upgrades");
        }

        self.last_due = None;
        Ok(())
    }

    async fn fetch_armed(&self) -> Result<Option<Parameters>, CommandError> {
        Ok(arming::parse_armed(&self.core.command("/upgrades?mode=get").await?))
    }

    async fn fetch_soroban_settings(
        &self,
        desired: &Parameters,
        ledger_info: &LedgerInfo,
    ) -> Result<SorobanSettings, CommandError> {
        match &desired.soroban_settings_key {
            // No settings are requested, so there is nothing to vote for.
            None => Ok(SorobanSettings::InForce),
            Some(_) if !ledger_info.has_soroban() => Ok(SorobanSettings::Missing),
            Some(key) => {
                let command = format!("/dumpproposedsettings?blob={}", encode_query_value(key));
                let proposed = self.core.command(&command).await?;
                let current = self.core.command("/sorobaninfo?format=detailed").await?;
                Ok(SorobanSettings::compare(&proposed, &current))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::sync::{Arc, Mutex};

    use axum::http::Uri;

    use super::*;
    use crate::pod::health::fixtures::{recorded_info, recorded_json};

    /// An `UpgradeVoter` with its request file, and a mock stellar-core that replays recorded responses.
    struct MockPod {
        voter: UpgradeVoter,
        responses: Arc<Mutex<VecDeque<String>>>,
        requests: Arc<Mutex<Vec<String>>>,
        file: tempfile::NamedTempFile,
        info: Value,
    }

    // Indexes of responses in `core-upgrades-exchanges.json`.
    const UNARMED: usize = 0;
    const ACCEPTED: usize = 1;
    const ARMED: usize = 2;
    const MANUAL_VOTE: usize = 4;
    const EXCEPTION: usize = 10;

    /// The request that the response `ARMED` confirms.
    const DESIRED: &str = r#"{"protocolVersion":27,"baseReserve":5000000,"time":1798186380}"#;

    impl MockPod {
        async fn start() -> Self {
            let responses: Arc<Mutex<VecDeque<String>>> = Arc::default();
            let requests: Arc<Mutex<Vec<String>>> = Arc::default();
            let next = Arc::clone(&responses);
            let seen = Arc::clone(&requests);
            let app = axum::Router::new().fallback(async move |uri: Uri| {
                seen.lock().unwrap().push(uri.query().unwrap().to_owned());
                next.lock().unwrap().pop_front().unwrap_or_default()
            });

            let listener = crate::util::http::listen("127.0.0.1:0".parse().unwrap()).unwrap();
            let url = format!("http://{}/info", listener.local_addr().unwrap());
            tokio::spawn(crate::util::http::serve_plain(
                listener,
                app,
                axum_server::Handle::new(),
            ));

            let file = tempfile::NamedTempFile::new().unwrap();
            let voter = UpgradeVoter::new(StellarCore::new(url.parse().unwrap()), file.path().to_owned());
            Self {
                voter,
                responses,
                requests,
                file,
                info: recorded_info("core-info-armed.json"),
            }
        }

        /// Runs one round with this request file, while stellar-core gives `responses` in order.
        /// Returns the reported progress, and the query strings that stellar-core received.
        async fn round(&mut self, file: &str, responses: &[usize]) -> (Option<Progress>, Vec<String>) {
            let exchanges = recorded_json("core-upgrades-exchanges.json");
            let bodies = responses
                .iter()
                .map(|index| exchanges[*index]["body"].as_str().unwrap().to_owned());
            *self.responses.lock().unwrap() = bodies.collect();
            std::fs::write(self.file.path(), file).unwrap();

            let vote = self.voter.round(&self.info).await.unwrap();

            let requests = std::mem::take(&mut *self.requests.lock().unwrap());
            (vote.map(|vote| vote.progress), requests)
        }
    }

    #[tokio::test]
    async fn voter_arms_once_and_clears_its_vote_when_request_is_removed() {
        let mut pod = MockPod::start().await;
        let set = "mode=set&upgradetime=2026-12-25T08:13:00Z&protocolversion=27&basereserve=5000000";

        let (progress, requests) = pod.round(DESIRED, &[UNARMED, ACCEPTED, ARMED]).await;
        assert_eq!(progress, Some(Progress::Armed));
        assert_eq!(requests, ["mode=get", set, "mode=get"]);

        let (_, requests) = pod.round(DESIRED, &[ARMED]).await;
        assert_eq!(requests, ["mode=get"], "already armed");

        let (_, requests) = pod.round("", &[ARMED, ACCEPTED]).await;
        assert_eq!(requests, ["mode=get", "mode=clear"]);
        assert_eq!(pod.round("", &[]).await, (None, Vec::new()));
    }

    #[tokio::test]
    async fn voter_keeps_a_manual_vote_when_no_upgrade_is_requested() {
        let mut pod = MockPod::start().await;
        for file in ["", "{\"protocolVer"] {
            assert_eq!(pod.round(file, &[MANUAL_VOTE]).await, (None, Vec::new()), "{file}");
        }

        // The user replaces the sidecar's vote, and then removes the request.
        pod.round(DESIRED, &[ARMED]).await;
        let (_, requests) = pod.round("", &[MANUAL_VOTE]).await;
        assert_eq!(requests, ["mode=get"]);
    }

    #[tokio::test]
    async fn expired_request_on_public_network_clears_only_the_sidecars_vote() {
        let mut pod = MockPod::start().await;
        pod.info["network"] = crate::crd::Network::parse("testnet").passphrase().into();
        assert_eq!(pod.round(DESIRED, &[ARMED]).await.0, Some(Progress::Armed));

        // The user moves the request into the past.
        let expired = Some(Progress::Refused(EXPIRED_MESSAGE.to_owned()));
        let moved_back = DESIRED.replace("1798186380", "1000");
        let (progress, requests) = pod.round(&moved_back, &[ARMED, ACCEPTED]).await;
        assert_eq!(progress, expired);
        assert_eq!(requests, ["mode=get", "mode=clear"]);

        // The request expires after the user has replaced the sidecar's vote.
        pod.round(DESIRED, &[ARMED]).await;
        pod.info["ledger"]["closeTime"] = (1_798_186_380 + 900).into();
        assert_eq!(pod.round(DESIRED, &[MANUAL_VOTE]).await.1, ["mode=get"]);
        assert_eq!(pod.round(DESIRED, &[MANUAL_VOTE]).await, (expired, Vec::new()));

        // An expired request whose values are on the ledger counts as applied.
        let applied = pod.round(r#"{"baseFee":100,"time":1000}"#, &[MANUAL_VOTE]).await;
        assert_eq!(applied, (Some(Progress::Applied), Vec::new()));
    }

    #[tokio::test]
    async fn vote_is_reported_as_refused_when_core_rejects_or_drops_it() {
        let mut pod = MockPod::start().await;
        for (responses, expected) in [
            (&[UNARMED, EXCEPTION][..], "Protocol version error"),
            (&[UNARMED, ACCEPTED, UNARMED], "did not store them"),
            (&[EXCEPTION], "did not report"),
        ] {
            let (progress, _) = pod.round(DESIRED, responses).await;
            assert!(
                matches!(&progress, Some(Progress::Refused(message)) if message.contains(expected)),
                "{expected}: {progress:?}"
            );
        }
    }
}
