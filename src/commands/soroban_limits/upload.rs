//! Stores proposed Soroban settings on the ledger, so that the validators can vote for them.
//!
//! stellar-core builds and signs a series of transactions, the [`Proposal`], and this module submits them in order.
//! `seed` belongs to the paying account. Every command runs in the container of a voting validator. The loops here have
//! no time limit of their own, because `--timeout` covers the whole run.

use kube::ResourceExt as _;

use super::responses::{Proposal, SubmitStatus};
use super::{Group, LimitsError, POLL_INTERVAL, responses};
use crate::controller::resources::horizon_rpc::endpoint;
use crate::core_config::Seed;
use crate::crd::{CompleteNode, NodeType};
use crate::util::http::client::encode_query_value;
use crate::util::text::truncate;

/// How many sequence numbers are tried. A transaction is valid only with the paying account's next number. Without a
/// Horizon or RPC node to look up the account's current number, the command has to guess.
const MAX_SEQUENCE_GUESSES: i64 = 50;

impl Group {
    /// Stores the proposed settings (`upgrade`, as XDR) on the ledger, and returns their settings key.
    pub(super) async fn propose(&self, seed: &Seed, upgrade: &str) -> Result<String, LimitsError> {
        let Proposal { rest, key, .. } = self.start_proposal(seed, upgrade).await?;
        for transaction in &rest {
            // Each sequence number becomes valid only after the previous transaction has been applied.
            while self.submit(transaction).await? != SubmitStatus::Accepted {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }

        // Wait until stellar-core can read the proposed settings from the ledger.
        let command = format!("dumpproposedsettings?blob={}", encode_query_value(&key));
        self.poll_until(&command, |response| response.contains("ConfigSettingsEntries"))
            .await?;
        Ok(key)
    }

    /// Builds the transactions and submits the first, trying higher sequence numbers until stellar-core accepts it.
    async fn start_proposal(&self, seed: &Seed, upgrade: &str) -> Result<Proposal, LimitsError> {
        let last_known = self.last_known_sequence(seed.public_key()).await;

        for sequence in last_known..last_known.saturating_add(MAX_SEQUENCE_GUESSES) {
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
        }

        Err(LimitsError::Sequence(seed.public_key().to_owned()))
    }

    /// Submits a transaction, retrying while the account has another transaction pending. The result is either
    /// `Accepted` or `WrongSequence`, because any other rejection is an error.
    async fn submit(&self, transaction: &str) -> Result<SubmitStatus, LimitsError> {
        let command = format!("tx?blob={}", encode_query_value(transaction));
        loop {
            let response = self.container.http_command(&command).await?;
            match SubmitStatus::parse(&response) {
                SubmitStatus::TryAgainLater => tokio::time::sleep(POLL_INTERVAL).await,
                SubmitStatus::Refused => return Err(LimitsError::Refused(truncate(response.trim().to_owned(), 300))),
                status => return Ok(status),
            }
        }
    }

    /// Looks up the account's sequence number in Horizon or RPC. Falls back to 0, the number of a new root account.
    async fn last_known_sequence(&self, account: &str) -> i64 {
        for consumer in &self.consumers {
            if let Ok(response) = self.fetch_account(consumer, account).await
                && let Some(sequence) = responses::sequence(&response)
            {
                return sequence;
            }
        }
        0
    }

    async fn fetch_account(&self, consumer: &CompleteNode, account: &str) -> Result<String, LimitsError> {
        let url = endpoint(&consumer.name_any(), &consumer.namespace().unwrap_or_default());

        if consumer.base.spec.node_type != NodeType::Horizon
            && let Some(request) = responses::account_request(account)
        {
            let arguments = ["-H", "Content-Type: application/json", "-d", &request, &url];
            return self.container.curl(&arguments).await;
        }

        self.container.curl(&[&format!("{url}/accounts/{account}")]).await
    }
}
