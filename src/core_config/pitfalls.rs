//! Warns about settings that stellar-core accepts, but that probably do not do what the user intended.
//!
//! None of them is an error, because a validator can run with them. In this file, `mounts` are the paths of the user's
//! volume mounts where written files outlive the pod.

use std::path::Path;

use toml::{Table, Value};

use super::archives::PARALLEL_APPLY;
use super::document::{get_non_empty_str, get_str, is_enabled};
use super::problems::Problems;
use super::quorum::tables;
use super::{document, pod_paths};
use crate::crd::{Network, ValidatorConfig};

/// Keys that stop a validator from taking part in its network, each with a description of its effect.
const ISOLATING_KEYS: [(&str, &str); 2] = [
    ("RUN_STANDALONE", "connects to no peer"),
    ("MANUAL_CLOSE", "proposes a ledger only on a manualclose command"),
];

/// Programs whose last argument is the path that they write.
const FILE_WRITING_PROGRAMS: [&str; 5] = ["cp", "mv", "mkdir", "install", "rsync"];

/// Returns the warnings about a `coreConfig`.
pub(crate) fn core_config_warnings(text: &str, network: &Network, mounts: &[&str]) -> Vec<String> {
    // Skip the parsing if the text mentions none of the keys.
    let mut relevant_keys = ISOLATING_KEYS
        .iter()
        .map(|(key, _)| key)
        .chain(&PARALLEL_APPLY)
        .chain(&["HISTORY"]);
    if !relevant_keys.any(|name| text.contains(name)) {
        return Vec::new();
    }

    let config = document::parse_untrusted("coreConfig", text).unwrap_or_default();
    let mut warnings = Vec::new();
    for (key, effect) in ISOLATING_KEYS {
        if is_enabled(&config, key) {
            warnings.push(format!(
                "with {key} the validator {effect}, so it takes no part in a network: remove the key"
            ));
        }
    }
    for key in PARALLEL_APPLY {
        if network.is_private() && is_enabled(&config, key) {
            warnings.push(format!(
                "with {key}, a power cut can halt a private network until you run `stellar-operator recover`: remove \
                 the key"
            ));
        }
    }

    warnings.extend(archive_warnings(&config, mounts));
    warnings
}

/// Returns the warnings about the archive commands in a `captiveCoreConfig`.
pub(crate) fn captive_archive_warnings(text: &str) -> Vec<String> {
    if !text.contains("HISTORY") {
        return Vec::new();
    }
    let config = document::parse_untrusted("the text", text).unwrap_or_default();
    let mounts = [];
    archive_warnings(&config, &mounts)
}

fn archive_warnings(config: &Table, mounts: &[&str]) -> Vec<String> {
    let archives = config.get("HISTORY").and_then(Value::as_table).into_iter().flatten();

    let mut warnings = Problems::default();
    for (name, archive) in archives {
        for key in ["get", "put", "mkdir"] {
            if let Some(command) = archive.get(key).and_then(Value::as_str)
                && let Some(warning) = command_warning(key, command, mounts)
            {
                warnings.push(format!("HISTORY.{name}.{key}: {warning}"));
            }
        }
    }

    warnings.extend(validator_archive_warnings(config));
    warnings.into_vec()
}

/// Returns the warnings about the `HISTORY` commands of the `[[VALIDATORS]]` entries.
///
/// An entry without a `NAME` is skipped.
pub(super) fn validator_archive_warnings(config: &Table) -> impl Iterator<Item = String> {
    tables(config, "VALIDATORS").into_iter().filter_map(|entry| {
        let command = entry.get("HISTORY")?.as_str()?;
        let mounts = [];
        let warning = command_warning("get", command, &mounts)?;
        Some(format!("HISTORY of VALIDATORS {}: {warning}", entry.get("NAME")?))
    })
}

/// Returns `true` if a validator has a written quorum set, but its settings give it no address to dial.
///
/// A validator that trusts other organisations must reach one of them, so addresses in its own organisation do not
/// count.
pub(crate) fn needs_peer_address(config: &ValidatorConfig) -> bool {
    if !config.known_peers.is_empty() {
        return false;
    }
    let Some(quorum) = parse_field(config.quorum_set.as_deref()) else {
        return false;
    };

    if let Some(core) = parse_field(config.core_config.as_deref())
        && let Some(Value::Array(preferred_peers)) = core.get("PREFERRED_PEERS")
        && !preferred_peers.is_empty()
    {
        return false;
    }

    let (org_members, outsiders): (Vec<_>, Vec<_>) = tables(&quorum, "VALIDATORS")
        .into_iter()
        .partition(|entry| get_str(entry, "HOME_DOMAIN") == config.home_domain.as_deref());
    let candidates = if outsiders.is_empty() { org_members } else { outsiders };
    candidates
        .iter()
        .all(|entry| get_non_empty_str(entry, "ADDRESS").is_none())
}

fn parse_field(text: Option<&str>) -> Option<Table> {
    document::parse_untrusted("the text", text?).ok()
}

/// Returns a warning about an archive command, where `key` is `get`, `put` or `mkdir`.
///
/// The warning never quotes the command, which may contain a token.
pub(crate) fn command_warning(key: &str, command: &str, mounts: &[&str]) -> Option<String> {
    program_warning(command, mounts).or_else(|| placeholder_warning(key, command))
}

/// Warns about a bare URL, and about a command without the `{0}` and `{1}` through which stellar-core passes file
/// names.
fn placeholder_warning(key: &str, command: &str) -> Option<String> {
    if command.split_ascii_whitespace().next()?.contains("://") {
        return Some(
            "the value is a URL, but stellar-core runs it as a command: use curl -sf URL/{0} -o {1}".to_owned(),
        );
    }

    // A store without directories can use a no-op such as `mkdir="true"`, which needs no placeholder.
    let placeholders: &[&str] = match key {
        "mkdir" if !command.contains("mkdir") => &[],
        "mkdir" => &["{0}"],
        _ => &["{0}", "{1}"],
    };
    let missing = placeholders
        .iter()
        .find(|placeholder| !command.contains(*placeholder))?;
    Some(format!(
        "the command lacks {missing}, so stellar-core cannot pass it the file name: put {} where the paths belong",
        placeholders.join(" and ")
    ))
}

fn program_warning(command: &str, mounts: &[&str]) -> Option<String> {
    shell_warning(command).or_else(|| destination_warning(command, mounts))
}

/// Returns the file name of the command's program.
///
/// stellar-core splits a command at whitespace and ignores quotes (`split` in `ProcessManagerImpl.cpp`).
fn program_name(command: &str) -> Option<&str> {
    command.split_ascii_whitespace().next()?.rsplit('/').next()
}

/// Warns about a command that expects a shell.
fn shell_warning(command: &str) -> Option<String> {
    // Starting a shell explicitly works, but a quoted script such as `sh -c 'a b'` gets split apart.
    let has_quoted_script = command.contains(" -c '") || command.contains(" -c \"");
    if matches!(program_name(command)?, "sh" | "bash") && !has_quoted_script {
        return None;
    }

    if command.contains(['"', '\'', '`', '$']) || command.split_ascii_whitespace().any(is_shell_operator) {
        return Some(
            "stellar-core splits the command at spaces and runs no shell, so quotes, $, |, > and && are passed on \
             literally: put the command into a script in the image"
                .to_owned(),
        );
    }

    None
}

/// Warns about a command that writes to a path that is read-only or lost with the pod.
fn destination_warning(command: &str, mounts: &[&str]) -> Option<String> {
    let program = program_name(command)?;
    let destination = Path::new(command.split_ascii_whitespace().next_back()?);
    if !FILE_WRITING_PROGRAMS.contains(&program) || !destination.has_root() {
        return None;
    }

    let is_persistent =
        destination.starts_with(pod_paths::DATA_DIR) || mounts.iter().any(|mount| destination.starts_with(mount));
    if is_persistent {
        return None;
    }
    Some(format!(
        "the command writes to a path that is read-only or lost with the pod: use a path below {data}, or in a csi \
         volume without readOnly",
        data = pod_paths::DATA_DIR
    ))
}

fn is_shell_operator(word: &str) -> bool {
    word.starts_with(['|', '>', '<', '&']) || word.ends_with(';')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core_config::fixtures::assert_only_message;

    #[test]
    fn command_gets_warning_when_it_needs_a_shell_or_writes_outside_volume() {
        let needs_shell = Some("runs no shell");
        let outside_volume = Some("read-only or lost");

        for (command, expected) in [
            ("aws s3 cp {0} s3://bucket/{1}", None),
            ("curl -sf https://example.org/{0}?a=1&b=2 -o {1}", None),
            ("cp /srv/archive/{0} {1}", None),
            ("cp {0} /data/archive/{1}", None),
            ("rsync {0} host:/srv/{1}", None),
            ("sh -c cp$IFS$0$IFS$1 {0} {1}", None),
            ("", None),
            ("sh -c 'cp {0} {1}'", needs_shell),
            ("curl -H \"Authorization: a\" {0}", needs_shell),
            ("curl -u $TOKEN {0}", needs_shell),
            ("cp {0} /data/{1} && sync", needs_shell),
            ("curl {0} >{1}", needs_shell),
            ("cp {0} /srv/archive/{1}", outside_volume),
            ("/bin/mkdir -p /database/{0}", outside_volume),
            ("cp {0} /tmp/{1}", outside_volume),
        ] {
            let warning = program_warning(command, &[]);

            assert_only_message(command, warning.as_slice(), expected);
        }
    }

    #[test]
    fn setting_gets_warning_when_it_stops_voting_or_risks_data_loss() {
        for (text, network, expected) in [
            ("RUN_STANDALONE=true", "testnet", Some("takes no part")),
            ("MANUAL_CLOSE=true", "testnet", Some("takes no part")),
            ("RUN_STANDALONE=false", "testnet", None),
            ("PARALLEL_LEDGER_APPLY=true", "Ours ; 2026", Some("power cut")),
            ("PARALLEL_LEDGER_APPLY=true", "testnet", None),
            (
                "[HISTORY.a]\nput='cp {0} /srv/{1}'",
                "testnet",
                Some("HISTORY.a.put: the command writes to"),
            ),
        ] {
            let warnings = core_config_warnings(text, &Network::parse(network), &[]);

            assert_only_message((text, network), &warnings, expected);
        }
    }
}
