//! `stellar-operator soroban-limits`: raises the Soroban (smart contract) limits of a private network to those of
//! testnet, or of a file.
//!
//! Validators vote on settings that a contract has written to the ledger (see `docs/software/soroban-settings.md` in
//! stellar-core). The command therefore:
//!
//! 1. Submits the transactions that store the proposed settings on the ledger. A *settings key* identifies that entry.
//! 2. Sets `upgrades.sorobanSettingsKey` to that key on every validator, which starts the vote.
//! 3. Waits for the new limits, and removes the field again.
//!
//! The command keeps no state. If it is run again after an interruption, it proposes whatever is still too low, and
//! removes the settings key that the earlier run left in the specs.

mod entries;
mod payer;
mod responses;
mod sequence;
mod settings;
mod target;
mod upload;

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use kube::api::{ListParams, Patch, PatchParams};
use kube::core::DeserializeGuard;
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};

use super::container::{Container, ExecError};
use super::network::{self, GroupSelector, SelectionError, is_condition_true};
use crate::controller::model::conditions::ConditionType;
use crate::core_config::{ConfigError, Seed};
use crate::crd::{Network, NodeType, StellarNode, Upgrades};
use crate::kubernetes::api::{ApiError, deadline};
use crate::labels;
use crate::run::connection::{Connection, ConnectionError};
use crate::util::durations::duration;
use crate::util::text::truncate;
use entries::TESTNET_DATE;
use responses::MIN_PROTOCOL;
use settings::Settings;
use target::{FileError, Target};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Arguments of `soroban-limits`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct SorobanLimitsArgs {
    #[command(flatten)]
    network: GroupSelector,
    /// A file with the seed of the account that pays the fees. Default: friendbot's account, or else the root account
    #[arg(long)]
    seed_file: Option<PathBuf>,
    /// A JSON file with the desired limits, in the format of stellar-core's soroban-settings/. Default: testnet's
    /// limits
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
    #[error("your account needs Kubernetes permissions to list and patch stellarnodes, and to exec in pods")]
    Forbidden(#[source] ApiError),
    #[error("a request to the API server failed: run the command again")]
    Api(#[source] ApiError),
    #[error(
        "the selected group has no voting validator on a private network: wait until one is voting, or select \
         another network with --namespace, --name or --group"
    )]
    NoGroup,
    #[error(
        "the network is below protocol {MIN_PROTOCOL}: set validatorConfig.upgrades.protocolVersion to {MIN_PROTOCOL} \
         or later on all validators, and wait for their Upgraded condition"
    )]
    Protocol,
    #[error(transparent)]
    Exec(ExecError),
    #[error(
        "{0} already votes for other Soroban settings: remove validatorConfig.upgrades.sorobanSettingsKey from that \
         StellarNode, and run the command again"
    )]
    OtherSettingsKey(String),
    #[error("--settings-file cannot be used")]
    SettingsFile(#[from] FileError),
    #[error("--seed-file cannot be read")]
    SeedFile(#[source] io::Error),
    #[error("--seed-file cannot be used")]
    Seed(#[from] ConfigError),
    #[error(
        "the root account is locked, and the network has no friendbot whose account could pay: use --seed-file, for \
         example with secrets/treasury.seed"
    )]
    NoFriendbot,
    #[error(
        "friendbot's account pays, so you need permission to list deployments and to get friendbot's Secret: ask for \
         it, or use --seed-file"
    )]
    FriendbotForbidden(#[source] ApiError),
    #[error("Stellar account {0} does not exist: use --seed-file with an existing account")]
    NoAccount(String),
    #[error(
        "`stellar-core get-settings-upgrade-txs` produced no transactions: the image needs stellar-core 23 or later"
    )]
    NoProposal,
    #[error("the sequence number of Stellar account {0} is unknown: wait until Horizon or Stellar RPC serves")]
    Sequence(String),
    #[error(
        "stellar-core rejected a transaction: {0}; if the paying Stellar account is locked or has no funds, use \
         --seed-file with another account"
    )]
    Refused(String),
    #[error(
        "the limits have not changed within --timeout: check the validators' Upgraded condition, and run the command \
         again"
    )]
    Timeout,
    #[error("failed to write the output")]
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

impl From<ExecError> for LimitsError {
    fn from(error: ExecError) -> Self {
        match error {
            ExecError::Api(error) => error.into(),
            error => Self::Exec(error),
        }
    }
}

impl SorobanLimitsArgs {
    pub(crate) async fn run(&self, out: &mut dyn Write) -> Result<ExitCode, LimitsError> {
        tokio::time::timeout(self.timeout, Box::pin(self.raise(out)))
            .await
            .map_err(|_| LimitsError::Timeout)??;
        Ok(ExitCode::SUCCESS)
    }

    /// Returns the desired limits, and a description of their origin for messages.
    fn target(&self) -> Result<(Target, String), FileError> {
        Ok(match &self.settings_file {
            Some(file) => (Target::read(File::open(file)?)?, "the file's values".to_owned()),
            None => (Target::testnet(), format!("testnet's values of {TESTNET_DATE}")),
        })
    }

    /// Uploads the settings, runs the vote and removes the settings key. If no limit is too low, only cleans up.
    async fn raise(&self, out: &mut dyn Write) -> Result<(), LimitsError> {
        let (target, origin) = self.target()?;
        if !target.skipped.is_empty() {
            writeln!(
                out,
                "Skipping the entries of --settings-file that this command cannot change: {}.",
                truncate(target.skipped.join(", "), 400)
            )?;
        }

        let group = Group::read(&self.connection, &self.network).await?;
        let settings = group.settings(&target).await?;
        let Some(upgrade) = settings.upgrade() else {
            writeln!(out, "No Soroban limit is below {origin}.")?;
            return group.remove_leftover_keys(&settings, out).await;
        };

        group.check_no_other_vote(&settings)?;

        let seed = match &self.seed_file {
            Some(file) => Seed::parse(&std::fs::read_to_string(file).map_err(LimitsError::SeedFile)?)?,
            None => group.default_payer().await?,
        };
        writeln!(
            out,
            "Uploading the proposed settings from Stellar account {}. This takes four ledgers.",
            seed.public_key()
        )?;
        let key = group.propose(&seed, &upgrade, out).await?;

        writeln!(
            out,
            "Asking the validators to vote for the uploaded settings (key {key})."
        )?;
        group.vote_until_raised(&key, &target).await?;

        writeln!(out, "The Soroban limits are raised to {origin}:")?;
        for limit in settings.low_limits() {
            writeln!(out, "  {limit}")?;
        }

        // The proposal's ledger entry eventually expires, and stellar-core would then reject the key.
        for validator in &group.validators {
            group.remove_key(validator).await?;
        }
        Ok(())
    }
}

fn meets_target(soroban_info: &str, target: &Target) -> bool {
    Settings::parse(soroban_info, target).is_some_and(|settings| settings.upgrade().is_none())
}

/// Returns the validator's `upgrades` field. An invalid field is returned as empty rather than as `None`, which would
/// make [`key_removal_patch`] delete the whole field.
fn configured_upgrades(validator: &StellarNode) -> Option<Upgrades> {
    let upgrades = validator.spec.upgrades()?;
    Some(upgrades.read().unwrap_or_default())
}

fn settings_key(validator: &StellarNode) -> Option<String> {
    configured_upgrades(validator)?.soroban_settings_key
}

/// Returns the merge patch that removes the key from `upgrades`, given that field's value when the command started.
///
/// If `upgrades` was absent or contained only the key, the patch is `null`, which removes the whole field. The operator
/// controls a validator's upgrade votes for as long as the field exists, even as `upgrades: {}`.
fn key_removal_patch(original: Option<Upgrades>) -> Value {
    let Some(mut upgrades) = original else {
        return Value::Null;
    };

    let had_key = upgrades.soroban_settings_key.take().is_some();
    // An `upgrades: {}` without a key was written by the user, and stays.
    if had_key && upgrades == Upgrades::default() {
        return Value::Null;
    }

    json!({ "sorobanSettingsKey": null })
}

/// The nodes of one private network, as they were when the command started.
struct Group {
    client: Client,
    namespace: String,
    api: Api<DeserializeGuard<StellarNode>>,
    network: Network,
    validators: Vec<StellarNode>,
    /// The Horizon and RPC nodes that are ready.
    consumers: Vec<StellarNode>,
    /// The container of a voting validator, in which all commands run.
    container: Container,
}

impl Group {
    async fn read(connection: &Connection, selector: &GroupSelector) -> Result<Self, LimitsError> {
        let (client, namespace) = connection.open().await?;
        let api: Api<DeserializeGuard<StellarNode>> = Api::namespaced(client.clone(), &namespace);
        let listed = deadline(api.list(&ListParams::default())).await?;
        let peer_list = selector.select(&network::components(&listed.items), &namespace)?;
        let parsed_nodes: Vec<StellarNode> = listed.into_iter().filter_map(|node| node.0.ok()).collect();

        let voter = parsed_nodes
            .iter()
            .filter(|node| uses_peer_list(node, &peer_list) && node_network(node).is_private())
            .find(|node| is_condition_true(node, ConditionType::Voting))
            .ok_or(LimitsError::NoGroup)?;
        let network = node_network(voter);
        let container = Container {
            pods: Api::namespaced(client.clone(), &namespace),
            pod: labels::pod_name(&voter.name_any()),
        };

        let mut validators = Vec::new();
        let mut consumers = Vec::new();
        for node in parsed_nodes.into_iter().filter(|node| node_network(node) == network) {
            let is_consumer = node.spec.node_type != NodeType::Validator;
            if uses_peer_list(&node, &peer_list) {
                validators.push(node);
            } else if is_consumer && is_condition_true(&node, ConditionType::Ready) {
                consumers.push(node);
            }
        }

        Ok(Self {
            client,
            namespace,
            api,
            network,
            validators,
            consumers,
            container,
        })
    }

    fn has_root_lock(&self) -> bool {
        let mut configs = self
            .validators
            .iter()
            .filter_map(|node| node.spec.validator_config.as_ref());
        configs.any(|config| config.root_lock.is_some())
    }

    /// Reads the network's current settings and compares them with `target`.
    async fn settings(&self, target: &Target) -> Result<Settings, LimitsError> {
        let info = self.container.http_command("info").await?;
        let protocol = responses::protocol(&info).ok_or_else(|| self.unexpected_response(&info))?;
        if protocol < MIN_PROTOCOL {
            return Err(LimitsError::Protocol);
        }

        let response = self.container.http_command("sorobaninfo").await?;
        Settings::parse(&response, target).ok_or_else(|| self.unexpected_response(&response))
    }

    fn unexpected_response(&self, response: &str) -> LimitsError {
        let reason = format!("unexpected response from stellar-core: {response:?}");
        self.container.command_error("curl", &reason).into()
    }

    /// Repeats an HTTP command until `is_done` accepts the response. A busy stellar-core may fail some requests.
    async fn poll_until(&self, command: &str, is_done: impl Fn(&str) -> bool) -> Result<(), LimitsError> {
        loop {
            match self.container.http_command(command).await {
                Ok(response) if is_done(&response) => return Ok(()),
                Ok(_) | Err(ExecError::Command { .. }) => {}
                Err(error) => return Err(error.into()),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Fails if a validator has a settings key that the user configured, which this command must not replace.
    fn check_no_other_vote(&self, settings: &Settings) -> Result<(), LimitsError> {
        for validator in &self.validators {
            if settings_key(validator).is_some_and(|key| !settings.is_key_from_this_command(&key)) {
                return Err(LimitsError::OtherSettingsKey(validator.name_any()));
            }
        }
        Ok(())
    }

    /// Sets the settings key on every validator, and waits until the limits meet `target`.
    async fn vote_until_raised(&self, key: &str, target: &Target) -> Result<(), LimitsError> {
        for validator in &self.validators {
            self.patch_upgrades(validator, json!({ "sorobanSettingsKey": key }))
                .await?;
        }
        self.poll_until("sorobaninfo", |response| meets_target(response, target))
            .await
    }

    /// Removes the keys that an interrupted run of this command left behind.
    async fn remove_leftover_keys(&self, settings: &Settings, out: &mut dyn Write) -> Result<(), LimitsError> {
        for validator in &self.validators {
            if settings_key(validator).is_some_and(|key| settings.is_key_from_this_command(&key)) {
                self.remove_key(validator).await?;
                writeln!(
                    out,
                    "Removed the sorobanSettingsKey that an earlier run of this command left on {}.",
                    validator.name_any()
                )?;
            }
        }
        Ok(())
    }

    async fn remove_key(&self, validator: &StellarNode) -> Result<(), LimitsError> {
        let patch = key_removal_patch(configured_upgrades(validator));
        self.patch_upgrades(validator, patch).await
    }

    async fn patch_upgrades(&self, validator: &StellarNode, upgrades: Value) -> Result<(), LimitsError> {
        let patch = Patch::Merge(json!({ "spec": { "validatorConfig": { "upgrades": upgrades } } }));
        deadline(self.api.patch(&validator.name_any(), &PatchParams::default(), &patch)).await?;
        Ok(())
    }
}

fn node_network(node: &StellarNode) -> Network {
    Network::parse(&node.spec.network)
}

fn uses_peer_list(node: &StellarNode, peer_list: &str) -> bool {
    let config = node.spec.validator_config.as_ref();
    config.is_some_and(|config| config.known_peers_config_map() == peer_list)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_mentions_account_permissions_only_for_403() {
        let refused = |code| ApiError::Refused(kube::core::Status::failure("no", "No").with_code(code).boxed());

        for (case, error, mentions_account) in [
            ("forbidden", refused(403), true),
            ("server error", refused(500), false),
            ("timeout", ApiError::Deadline, false),
        ] {
            let message = LimitsError::from(error).to_string();

            assert_eq!(message.contains("your account"), mentions_account, "{case}: {message}");
        }
    }

    #[test]
    fn key_removal_patch_keeps_the_other_upgrade_settings() {
        #[rustfmt::skip]
        let cases = [
            ("no upgrades", json!(null), json!(null)),
            ("empty upgrades", json!({}), json!({})),
            ("only an earlier key", json!({ "sorobanSettingsKey": "earlier" }), json!(null)),
            ("another setting", json!({ "baseFee": 200 }), json!({ "baseFee": 200 })),
            ("both", json!({ "baseFee": 200, "sorobanSettingsKey": "earlier" }), json!({ "baseFee": 200 })),
        ];
        for (case, original, expected) in cases {
            let mut upgrades = original.clone();
            json_patch::merge(&mut upgrades, &json!({ "sorobanSettingsKey": "key" }));

            json_patch::merge(
                &mut upgrades,
                &key_removal_patch(serde_json::from_value(original).unwrap()),
            );

            assert_eq!(upgrades, expected, "{case}");
        }
    }
}
