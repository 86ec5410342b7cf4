//! `stellar-operator soroban-limits`: raises the Soroban limits of a private network to those of testnet, or of a file.
//!
//! Validators vote on settings that a contract has written into the ledger (stellar-core,
//! `docs/software/soroban-settings.md`). So the command submits those transactions, and then names their key in
//! `upgrades`. It keeps no state: after an interruption it proposes what is still too low, and removes the key that
//! it left.

mod container;
mod entries;
mod responses;
mod settings;
mod target;

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use kube::api::{ListParams, Patch, PatchParams};
use kube::core::DeserializeGuard;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};

use super::network::{self, GroupSelector, SelectionError};
use crate::controller::model::conditions::ConditionType;
use crate::controller::resources::horizon_rpc::endpoint;
use crate::core_config::{ConfigError, Seed};
use crate::crd::{CompleteNode, Network, NodeType, Upgrades};
use crate::kubernetes::api::{ApiError, deadline};
use crate::labels;
use crate::run::connection::{Connection, ConnectionError};
use crate::util::durations::duration;
use crate::util::http::client::encode_query_value;
use crate::util::text::truncate;
use container::Container;
use entries::TESTNET_DATE;
use responses::{MIN_PROTOCOL, Proposal, SubmitStatus};
use settings::Settings;
use target::{FileError, Target};

const PERIOD: Duration = Duration::from_secs(1);
/// Most sequence numbers that are tried. Without a Horizon or Stellar RPC, nothing tells an account's number.
const MOST_GUESSES: i64 = 50;

/// Arguments of `soroban-limits`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct SorobanLimitsArgs {
    #[command(flatten)]
    network: GroupSelector,
    /// A file with the seed of the account that pays, in place of the root account
    #[arg(long)]
    seed_file: Option<PathBuf>,
    /// A file with the limits to reach, in place of testnet's: JSON as in stellar-core's soroban-settings/
    #[arg(long)]
    settings_file: Option<PathBuf>,
    /// How long to wait for the new limits
    #[arg(long, default_value = "10m", value_parser = duration)]
    timeout: Duration,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum LimitsError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    #[error(transparent)]
    Network(#[from] SelectionError),
    #[error("your account needs to list and patch stellarnodes, and to exec in pods")]
    Forbidden(#[source] ApiError),
    #[error("a request failed: repeat the command")]
    Api(#[source] ApiError),
    #[error(
        "no validator of a private network votes in that group: wait for one, or give --namespace, --name or --group"
    )]
    NoGroup,
    #[error(
        "the network is below protocol {MIN_PROTOCOL}: set validatorConfig.upgrades.protocolVersion, and wait for the condition Upgraded"
    )]
    Protocol,
    #[error("the command {program} failed in the pod {pod}: {reason}")]
    Command {
        program: String,
        pod: String,
        reason: String,
    },
    #[error("{0} votes for other settings: remove its upgrades.sorobanSettingsKey, and repeat the command")]
    OtherKey(String),
    #[error("--settings-file cannot be used")]
    SettingsFile(#[from] FileError),
    #[error("--seed-file cannot be read")]
    SeedFile(#[source] io::Error),
    #[error("--seed-file cannot be used")]
    Seed(#[from] ConfigError),
    #[error("`stellar-core get-settings-upgrade-txs` made no transactions: the image needs stellar-core 23 or later")]
    NoProposal,
    #[error(
        "the sequence number of account {0} is unknown: start a Horizon or Stellar RPC, or give --seed-file of an account that exists"
    )]
    Sequence(String),
    #[error("stellar-core refuses a transaction: {0}; if the account is locked or empty, give --seed-file of another")]
    Refused(String),
    #[error(
        "the limits have not changed within --timeout: see the condition Upgraded of the validators, and repeat the command"
    )]
    Late,
    #[error("the terminal or the connection to the pod failed")]
    Io(#[from] io::Error),
}

impl From<ApiError> for LimitsError {
    fn from(error: ApiError) -> Self {
        match error.code() {
            Some(403) => Self::Forbidden(error),
            _ => Self::Api(error),
        }
    }
}

impl SorobanLimitsArgs {
    pub(crate) async fn run(&self, out: &mut dyn Write) -> Result<ExitCode, LimitsError> {
        let raised = tokio::time::timeout(self.timeout, Box::pin(self.raise(out))).await;
        raised.unwrap_or(Err(LimitsError::Late))?;
        Ok(ExitCode::SUCCESS)
    }

    /// The limits to reach, and what to call them.
    fn target(&self) -> Result<(Target, String), FileError> {
        Ok(match &self.settings_file {
            Some(file) => (Target::read(File::open(file)?)?, "the file's".to_owned()),
            None => (Target::testnet(), format!("testnet's of {TESTNET_DATE}")),
        })
    }

    async fn raise(&self, out: &mut dyn Write) -> Result<(), LimitsError> {
        let (target, whose) = self.target()?;
        if !target.skipped.is_empty() {
            writeln!(
                out,
                "These entries of the file are not applied: {}.",
                truncate(target.skipped.join(", "), 400)
            )?;
        }
        let group = Group::read(&self.connection, &self.network).await?;
        let settings = group.settings(&target).await?;
        let Some(upgrade) = settings.upgrade() else {
            writeln!(out, "No Soroban limit is below {whose}.")?;
            for validator in &group.validators {
                if key_of(validator).is_some_and(|key| settings.is_own_key(&key)) {
                    group.patch(validator, without_key(upgrades_of(validator))).await?;
                    writeln!(out, "Removed the key of an earlier run from {}.", validator.name_any())?;
                }
            }
            return Ok(());
        };
        let has_other_key = |node: &&CompleteNode| key_of(node).is_some_and(|key| !settings.is_own_key(&key));
        if let Some(validator) = group.validators.iter().find(has_other_key) {
            return Err(LimitsError::OtherKey(validator.name_any()));
        }
        let seed = match &self.seed_file {
            Some(file) => Seed::parse(&std::fs::read_to_string(file).map_err(LimitsError::SeedFile)?)?,
            None => Seed::for_root_account(&group.network)?,
        };
        writeln!(
            out,
            "Account {} proposes the settings, in four ledgers.",
            seed.public_key()
        )?;
        let key = group.propose(&seed, &upgrade).await?;
        writeln!(out, "The validators vote for the key {key}.")?;
        for validator in &group.validators {
            group.patch(validator, json!({ "sorobanSettingsKey": key })).await?;
        }
        let is_raised = |answer: &str| Settings::parse(answer, &target).is_some_and(|now| now.upgrade().is_none());
        group.poll("sorobaninfo", is_raised).await?;
        writeln!(out, "The Soroban limits are raised to {whose}:")?;
        for limit in settings.low_limits() {
            writeln!(out, "  {limit}")?;
        }
        // The proposal expires in the ledger, and stellar-core then refuses its key.
        for validator in &group.validators {
            group.patch(validator, without_key(upgrades_of(validator))).await?;
        }
        Ok(())
    }
}

/// The `upgrades` of a validator. An invalid field counts as empty, so that it is never removed.
fn upgrades_of(validator: &CompleteNode) -> Option<Upgrades> {
    let given = validator.added.spec.validator_config.upgrades.as_ref()?;
    Some(given.read().unwrap_or_default())
}

fn key_of(validator: &CompleteNode) -> Option<String> {
    upgrades_of(validator)?.soroban_settings_key
}

/// The merge patch that removes the key from `upgrades`, given the field as it was read. A field that exists only for
/// the key goes with it, which leaves the validator's votes to its owner again.
fn without_key(read: Option<Upgrades>) -> Value {
    let is_for_key =
        read.is_none_or(|mut rest| rest.soroban_settings_key.take().is_some() && rest == Upgrades::default());
    match is_for_key {
        true => Value::Null,
        false => json!({ "sorobanSettingsKey": null }),
    }
}

/// The nodes of one private network.
struct Group {
    nodes: Api<DeserializeGuard<CompleteNode>>,
    network: Network,
    validators: Vec<CompleteNode>,
    /// Its Horizon and SorobanRpc nodes that are ready.
    servers: Vec<CompleteNode>,
    container: Container,
}

impl Group {
    async fn read(connection: &Connection, choice: &GroupSelector) -> Result<Self, LimitsError> {
        let (client, namespace) = connection.open().await?;
        let nodes: Api<DeserializeGuard<CompleteNode>> = Api::namespaced(client.clone(), &namespace);
        let listed = deadline(nodes.list(&ListParams::default())).await?;
        let name = choice.select(&network::components(&listed.items), &namespace)?;
        let all: Vec<CompleteNode> = listed.into_iter().filter_map(|node| node.0.ok()).collect();
        let network_of = |node: &CompleteNode| Network::parse(&node.base.spec.network);
        let is_member = |node: &CompleteNode| {
            let config = node.base.spec.validator_config.as_ref();
            config.is_some_and(|config| config.known_peers_config_map() == name)
        };
        let votes =
            |node: &&CompleteNode| is_member(node) && network_of(node).is_private() && has(node, ConditionType::Voting);
        let voter = all.iter().find(votes).ok_or(LimitsError::NoGroup)?;
        let (network, pod) = (network_of(voter), labels::pod_name(&voter.name_any()));
        let on_network = all.into_iter().filter(|node| network_of(node) == network);
        let (validators, mut servers): (Vec<_>, Vec<_>) = on_network.partition(is_member);
        servers.retain(|node| node.base.spec.node_type != NodeType::Validator && has(node, ConditionType::Ready));
        let pods = Api::namespaced(client, &namespace);
        Ok(Self {
            nodes,
            network,
            validators,
            servers,
            container: Container { pods, pod },
        })
    }

    async fn settings(&self, target: &Target) -> Result<Settings, LimitsError> {
        let unexpected = |answer: &str| {
            self.container
                .command_error("curl", &format!("stellar-core answers {answer:?}"))
        };
        let info = self.container.http_command("info").await?;
        if responses::protocol(&info).ok_or_else(|| unexpected(&info))? < MIN_PROTOCOL {
            return Err(LimitsError::Protocol);
        }
        let answer = self.container.http_command("sorobaninfo").await?;
        Settings::parse(&answer, target).ok_or_else(|| unexpected(&answer))
    }

    /// Repeats an HTTP command until its answer passes. A busy stellar-core may miss one.
    async fn poll(&self, command: &str, passes: impl Fn(&str) -> bool) -> Result<(), LimitsError> {
        loop {
            match self.container.http_command(command).await {
                Ok(answer) if passes(&answer) => return Ok(()),
                Ok(_) | Err(LimitsError::Command { .. }) => {}
                Err(error) => return Err(error),
            }
            tokio::time::sleep(PERIOD).await;
        }
    }

    /// Writes an upgrade into the ledger, and returns its key.
    async fn propose(&self, seed: &Seed, upgrade: &str) -> Result<String, LimitsError> {
        let Proposal { rest, key, .. } = self.begin(seed, upgrade).await?;
        for transaction in &rest {
            while self.submit(transaction).await? != SubmitStatus::Accepted {
                tokio::time::sleep(PERIOD).await;
            }
        }
        let question = format!("dumpproposedsettings?blob={}", encode_query_value(&key));
        self.poll(&question, |answer| answer.contains("ConfigSettingsEntries"))
            .await?;
        Ok(key)
    }

    /// Makes the transactions, and submits the first one.
    async fn begin(&self, seed: &Seed, upgrade: &str) -> Result<Proposal, LimitsError> {
        let known = self.sequence(seed.public_key()).await?;
        for sequence in known..known.saturating_add(MOST_GUESSES) {
            let command = [
                "stellar-core",
                "get-settings-upgrade-txs",
                seed.public_key(),
                &sequence.to_string(),
            ];
            let command = [
                &command[..],
                &[self.network.passphrase(), "--xdr", upgrade, "--signtxs"],
            ]
            .concat();
            let output = self.container.run(&command, Some(seed.expose())).await?;
            let proposal = Proposal::parse(&output).ok_or(LimitsError::NoProposal)?;
            if self.submit(&proposal.first).await? == SubmitStatus::Accepted {
                return Ok(proposal);
            }
        }
        Err(LimitsError::Sequence(seed.public_key().to_owned()))
    }

    /// Waits while the account has another transaction in the next ledger.
    async fn submit(&self, transaction: &str) -> Result<SubmitStatus, LimitsError> {
        loop {
            let answer = self
                .container
                .http_command(&format!("tx?blob={}", encode_query_value(transaction)))
                .await?;
            match SubmitStatus::parse(&answer) {
                SubmitStatus::TryAgainLater => tokio::time::sleep(PERIOD).await,
                SubmitStatus::Refused => return Err(LimitsError::Refused(truncate(answer.trim().to_owned(), 300))),
                answer => return Ok(answer),
            }
        }
    }

    /// The last sequence number of an account that a server knows, or that of a new root account.
    async fn sequence(&self, account: &str) -> Result<i64, LimitsError> {
        for server in &self.servers {
            let url = endpoint(&server.name_any(), &server.namespace().unwrap_or_default());
            let answer =
                match responses::account_request(account).filter(|_| server.base.spec.node_type != NodeType::Horizon) {
                    Some(request) => {
                        self.container
                            .curl(&["-H", "Content-Type: application/json", "-d", &request, &url])
                            .await
                    }
                    None => self.container.curl(&[&format!("{url}/accounts/{account}")]).await,
                };
            // Another server may answer, and without any the number is guessed.
            if let Some(sequence) = answer.ok().as_deref().and_then(responses::sequence) {
                return Ok(sequence);
            }
        }
        Ok(0)
    }

    /// Merges a value into `upgrades` of a validator.
    async fn patch(&self, validator: &CompleteNode, upgrades: Value) -> Result<(), LimitsError> {
        let patch = Patch::Merge(json!({ "spec": { "validatorConfig": { "upgrades": upgrades } } }));
        deadline(self.nodes.patch(&validator.name_any(), &PatchParams::default(), &patch)).await?;
        Ok(())
    }
}

fn has(node: &CompleteNode, condition: ConditionType) -> bool {
    let mut conditions = node.base.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|stored| stored.r#type == condition.as_str() && stored.status == "True")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_of_the_account_names_its_rights() {
        let refused = |code| ApiError::Refused(kube::core::Status::failure("no", "No").with_code(code).boxed());
        for (error, names_rights) in [(refused(403), true), (refused(500), false), (ApiError::Deadline, false)] {
            let message = LimitsError::from(error).to_string();
            assert_eq!(message.contains("your account"), names_rights, "{message}");
        }
    }

    #[test]
    fn the_key_is_removed_and_the_owners_votes_stay() {
        for (read, left) in [
            (json!(null), json!(null)),
            (json!({}), json!({})),
            (json!({ "sorobanSettingsKey": "earlier" }), json!(null)),
            (json!({ "baseFee": 200 }), json!({ "baseFee": 200 })),
            (
                json!({ "baseFee": 200, "sorobanSettingsKey": "earlier" }),
                json!({ "baseFee": 200 }),
            ),
        ] {
            let mut stored = read.clone();
            json_patch::merge(&mut stored, &json!({ "sorobanSettingsKey": "key" }));
            json_patch::merge(&mut stored, &without_key(serde_json::from_value(read).unwrap()));
            assert_eq!(stored, left);
        }
    }
}
