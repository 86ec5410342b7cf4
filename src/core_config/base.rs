//! Builds a validator's *base config*: all of `stellar-core.cfg` that can be derived from the StellarNode.
//!
//! The base config is stored in a ConfigMap, so it must not contain a secret. The pod later adds the seed, the peers
//! and the archives of its group. The same spec always produces the same bytes.

use toml::{Table, Value};

use super::check::{check_document, check_validator, set_postgres_placeholder};
use super::problems::{Problem, Problems};
use super::quorum::generated;
use super::{ConfigError, Keys, archives, document, pod_paths};
use crate::crd::{Network, NodeType, Publish, StellarNodeSpec, ValidatorConfig};
use crate::labels;

/// SDF's three validators of the test network, from stellar-core's `docs/stellar-core_testnet_validator.cfg` (commit
/// 80f80669). Like that example, it is unsafe by stellar-core's rules: a single failure can stop the node.
pub(super) const TESTNET_QUORUM: &str = r#"
UNSAFE_QUORUM=true

[[HOME_DOMAINS]]
HOME_DOMAIN="testnet.stellar.org"
QUALITY="HIGH"

[[VALIDATORS]]
NAME="sdftest1"
HOME_DOMAIN="testnet.stellar.org"
PUBLIC_KEY="GDKXE2OZMJIPOSLNA6N6F2BVCI3O777I2OOC4BV7VOYUEHYX7RTRYA7Y"
ADDRESS="core-testnet1.stellar.org"
HISTORY="curl -sf http://history.stellar.org/prd/core-testnet/core_testnet_001/{0} -o {1}"

[[VALIDATORS]]
NAME="sdftest2"
HOME_DOMAIN="testnet.stellar.org"
PUBLIC_KEY="GCUCJTIYXSOXKBSNFGNFWW5MUQ54HKRPGJUTQFJ5RQXZXNOLNXYDHRAP"
ADDRESS="core-testnet2.stellar.org"
HISTORY="curl -sf http://history.stellar.org/prd/core-testnet/core_testnet_002/{0} -o {1}"

[[VALIDATORS]]
NAME="sdftest3"
HOME_DOMAIN="testnet.stellar.org"
PUBLIC_KEY="GC2V2EFSXN6SQTWVYA5EPJPBWWIMSD2XQNKUOHGEKB535AQE2I6IXV2Z"
ADDRESS="core-testnet3.stellar.org"
HISTORY="curl -sf http://history.stellar.org/prd/core-testnet/core_testnet_003/{0} -o {1}"
"#;

/// Returns the base config of a validator as TOML.
///
/// Fails if the node is not a validator, if it lacks a quorum set on a network without a default, or if stellar-core
/// would refuse the settings. In the last case, the error lists all problems.
pub fn base_config(spec: &StellarNodeSpec) -> Result<String, ConfigError> {
    Ok(document::write(&base_table(spec)?))
}

/// Like [`base_config`], but returns the parsed config.
pub(super) fn base_table(spec: &StellarNodeSpec) -> Result<Table, ConfigError> {
    let (Some(config), NodeType::Validator) = (&spec.validator_config, spec.node_type) else {
        return Err(ConfigError::NoValidator);
    };
    checked_table(config, &spec.network, &spec.version)
}

/// Like [`base_config`], but takes the relevant fields of the spec separately.
pub fn config_of(config: &ValidatorConfig, network: &str, version: &str) -> Result<String, ConfigError> {
    Ok(document::write(&checked_table(config, network, version)?))
}

fn checked_table(config: &ValidatorConfig, network: &str, version: &str) -> Result<Table, ConfigError> {
    let core_version = Keys::of(version);
    let problems = check_validator(config, core_version);
    if !problems.is_empty() {
        let messages = problems
            .into_iter()
            .map(|problem| format!("{}: {}", problem.field, problem.message));
        return Err(ConfigError::Refused(messages.collect()));
    }

    let (mut base, problems) = merge_and_check(config, &Network::parse(network), core_version)?;
    if !problems.is_empty() {
        return Err(ConfigError::Refused(problems.into_vec()));
    }

    // `made` is the generated quorum set. Until it exists, the checks above use a placeholder set, which must not reach
    // the pod. The pod needs no set yet, because it only reports its public key.
    let awaits_generated_set =
        config.quorum_set.is_none() && config.quorum.as_ref().is_some_and(|quorum| quorum.made.is_none());
    if awaits_generated_set {
        base.remove("QUORUM_SET");
    }

    Ok(base)
}

/// Returns the problems that appear only when a validator's settings are merged, each with the field to correct.
///
/// The settings must already have passed [`check_validator`]. A missing quorum set is not reported.
pub(crate) fn merged_config_problems(config: &ValidatorConfig, network: &Network, core_version: Keys) -> Vec<Problem> {
    match merge_and_check(config, network, core_version) {
        Ok((_, problems)) => problems.with_default_field("spec.validatorConfig.coreConfig"),
        Err(_) => Vec::new(),
    }
}

/// Merges the operator's and the user's settings into the base config, and returns it with its problems.
fn merge_and_check(
    config: &ValidatorConfig,
    network: &Network,
    core_version: Keys,
) -> Result<(Table, Problems), ConfigError> {
    let mut base = operator_settings(config, network);
    let quorum = if let Some(text) = &config.quorum_set {
        document::parse_untrusted("quorumSet", text)?
    } else if let Some(quorum) = &config.quorum {
        generated::settings(quorum)
    } else if network.is_testnet() {
        testnet_quorum(config, &mut base)?
    } else {
        return Err(ConfigError::NoQuorumSet {
            network: network.display_name(),
        });
    };
    let user_settings = match &config.core_config {
        Some(text) => document::parse_untrusted("coreConfig", text)?,
        None => Table::new(),
    };

    let mut problems = Problems::default();
    merge(&mut base, user_settings, &mut problems);
    merge(&mut base, archives::from_settings(config, network), &mut problems);
    merge(&mut base, quorum, &mut problems);
    // These defaults help a restarted validator to catch up from its peers instead of waiting for an archive.
    archives::add_rejoin_defaults(&mut base, network, core_version);

    // Check the config as stellar-core will see it, with stand-ins for what the pod adds.
    let mut pod_config = base.clone();
    if archives::publishes(config, network) == Publish::Volume {
        archives::add_group_archives(&mut pod_config, archives::IN_POD, archives::PeerArchives::BySidecar);
    }
    if config.database.is_some() {
        set_postgres_placeholder(&mut pod_config);
    }
    if let Some(message) = archives::no_readable_archive_problem(&pod_config) {
        problems.push_for_field("spec.validatorConfig.history", message);
    }
    // Only the pod has the seed, so the validator's public key is unknown here.
    let own_key = None;
    problems.append(check_document(&pod_config, own_key, core_version));

    Ok((base, problems))
}

/// Returns the keys that the operator sets, and that `coreConfig` may not override.
fn operator_settings(config: &ValidatorConfig, network: &Network) -> Table {
    let mut base: Table = [
        ("NETWORK_PASSPHRASE", Value::from(network.passphrase())),
        ("PEER_PORT", Value::Integer(config.peer_port().into())),
        ("HTTP_PORT", Value::Integer(labels::HTTP_PORT.into())),
        ("PUBLIC_HTTP_PORT", Value::Boolean(false)),
        ("LOG_FILE_PATH", Value::from("")),
        ("DATABASE", Value::from(pod_paths::DATABASE)),
        ("BUCKET_DIR_PATH", Value::from(pod_paths::BUCKET_DIR)),
        ("NODE_IS_VALIDATOR", Value::Boolean(true)),
        ("CATCHUP_COMPLETE", Value::Boolean(config.catchup_complete)),
    ]
    .into_iter()
    .map(|(key, value)| (key.to_owned(), value))
    .collect();

    if let Some(domain) = &config.home_domain {
        base.insert("NODE_HOME_DOMAIN".to_owned(), Value::String(domain.clone()));
    }
    base
}

/// Returns testnet's default quorum set, in which the validator's home domain is listed beside SDF's.
///
/// This also sets `NODE_HOME_DOMAIN` in `base`, because stellar-core needs the domain to place the validator in the
/// set.
///
/// A validator without a home domain gets a placeholder, which stellar-core uses only for grouping.
fn testnet_quorum(config: &ValidatorConfig, base: &mut Table) -> Result<Table, ConfigError> {
    let mut quorum = document::parse("the default quorum set", TESTNET_QUORUM)?;
    let domain = config.home_domain.clone().unwrap_or_else(|| "self".to_owned());
    base.insert("NODE_HOME_DOMAIN".to_owned(), Value::String(domain.clone()));

    if let Some(Value::Array(domains)) = quorum.get_mut("HOME_DOMAINS") {
        let is_listed = domains
            .iter()
            .any(|entry| entry.get("HOME_DOMAIN").and_then(Value::as_str) == Some(domain.as_str()));
        if !is_listed {
            let mut entry = Table::new();
            entry.insert("HOME_DOMAIN".to_owned(), Value::String(domain));
            entry.insert("QUALITY".to_owned(), Value::String("MEDIUM".to_owned()));
            domains.push(Value::Table(entry));
        }
    }

    Ok(quorum)
}

/// Merges `from` into `base`. Archives are added one by one; any other key may occur only once.
fn merge(base: &mut Table, from: Table, problems: &mut Problems) {
    for (key, value) in from {
        match (base.get_mut(&key), value) {
            (Some(Value::Table(archives)), Value::Table(new_archives)) if key == "HISTORY" => {
                for (name, archive) in new_archives {
                    if archives.contains_key(&name) {
                        problems.push(format!(
                            "HISTORY.{name} in coreConfig has the same name as an archive that the operator adds: \
                             rename your archive"
                        ));
                    }
                    archives.insert(name, archive);
                }
            }
            (Some(_), _) => problems.push(format!(
                "{key} is given twice, in quorumSet and in coreConfig: keep one"
            )),
            (None, value) => {
                base.insert(key, value);
            }
        }
    }
}
