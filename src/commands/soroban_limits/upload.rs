//! Stores proposed Soroban settings on the ledger, so that the validators can vote for them.
//!
//! stellar-core builds and signs a series of transactions, the [`Proposal`], and this module submits them in order.
//! `seed` belongs to the paying account. Every command runs in the container of a voting validator. An upload that
//! stalls is repeated until `--timeout` ends the whole run.

use std::io::Write;
use std::time::Duration;

use tokio::time::timeout;

use super::responses::Proposal;
use super::{Group, LimitsError, POLL_INTERVAL};
use crate::core_config::Seed;
use crate::transactions::{Envelope, SubmitStatus};
use crate::util::http::client::encode_query_value;
use crate::util::text::truncate;

/// How long an upload may take after its first transaction: twice the time of four ledgers while a validator is absent.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(80);

impl Group {
    /// Stores the proposed settings (`upgrade`, as XDR) on the ledger, and returns their settings key.
    ///
    /// An accepted transaction may never be applied, because a validator loses its queue when it restarts. Another
    /// client of the account may also take the next sequence number. Either way, only a new proposal helps.
    pub(super) async fn propose(&self, seed: &Seed, upgrade: &str, out: &mut dyn Write) -> Result<String, LimitsError> {
        loop {
            let proposal = self.start_proposal(seed, upgrade).await?;
            match timeout(UPLOAD_TIMEOUT, self.finish_proposal(&proposal)).await {
                Ok(result) => return result.map(|()| proposal.key),
                Err(_) => writeln!(out, "The proposal has not reached the ledger. Uploading it again.")?,
            }
        }
    }

    /// Builds the transactions and submits the first. Starts again if another client has used the account meanwhile.
    async fn start_proposal(&self, seed: &Seed, upgrade: &str) -> Result<Proposal, LimitsError> {
        loop {
            let sequence = self.find_sequence(seed.public_key()).await?;
            let command = [
                "stellar-core",
                "get-settings-upgrade-txs",
                seed.public_key(),
                &sequence.to_string(),
                self.network.passphrase(),
                "--xdr",
                upgrade,
                "--signtxs",
            ];
            let output = self.container.run(&command, Some(seed.expose())).await?;

            let proposal = Proposal::parse(&output).ok_or(LimitsError::NoProposal)?;
            if self.submit(&proposal.first).await? == SubmitStatus::Accepted {
                return Ok(proposal);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Submits the remaining transactions, and waits until stellar-core can read the proposed settings from the ledger.
    async fn finish_proposal(&self, proposal: &Proposal) -> Result<(), LimitsError> {
        for transaction in &proposal.rest {
            // Each sequence number becomes valid only after the previous transaction has been applied.
            while self.submit(transaction).await? != SubmitStatus::Accepted {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }

        let command = format!("dumpproposedsettings?blob={}", encode_query_value(&proposal.key));
        self.poll_until(&command, |response| response.contains("ConfigSettingsEntries"))
            .await
    }

    /// Submits a transaction, retrying while the account has another transaction pending. The result is either
    /// `Accepted` or `WrongSequence`, because any other rejection is an error.
    async fn submit(&self, transaction: &Envelope) -> Result<SubmitStatus, LimitsError> {
        let command = transaction.command();
        loop {
            let response = self.container.http_command(&command).await?;
            match SubmitStatus::parse(&response) {
                SubmitStatus::TryAgainLater => tokio::time::sleep(POLL_INTERVAL).await,
                status @ (SubmitStatus::Accepted | SubmitStatus::WrongSequence) => return Ok(status),
                _ => return Err(LimitsError::Refused(truncate(response.trim().to_owned(), 300))),
            }
        }
    }
}
