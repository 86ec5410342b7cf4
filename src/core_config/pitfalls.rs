//! Settings that stellar-core accepts, and that do something else than their author meant. They only get warnings: a
//! validator may run with them.

use std::path::Path;

use toml::{Table, Value};

use super::archives::PARALLEL_APPLY;
use super::problems::Problems;
use super::quorum::tables;
use super::{document, pod_paths};
use crate::crd::{Network, ValidatorConfig};

/// Keys with which a validator takes no part in its network, and what each does.
const APART: [(&str, &str); 2] = [
    ("RUN_STANDALONE", "connects to no peer"),
    ("MANUAL_CLOSE", "proposes a ledger only on a command"),
];

/// Programs whose last argument is the path that they write.
const WRITERS: [&str; 5] = ["cp", "mv", "mkdir", "install", "rsync"];

/// The warnings about a `coreConfig`. `mounts` are the user's own mounts that keep what is written to them.
pub(crate) fn core_config_warnings(text: &str, network: &Network, mounts: &[&str]) -> Vec<String> {
    let mut names = APART
        .iter()
        .map(|(key, _)| key)
        .chain(&PARALLEL_APPLY)
        .chain(&["HISTORY"]);
    if !names.any(|name| text.contains(name)) {
        return Vec::new();
    }
    let config = document::parse_untrusted("coreConfig", text).unwrap_or_default();
    let is_on = |key: &str| config.get(key).and_then(Value::as_bool) == Some(true);
    let apart = APART.into_iter().filter(|(key, _)| is_on(key)).map(|(key, effect)| {
        format!("with {key} the validator {effect}, so it takes no part in a network: remove the key")
    });
    let parallel = PARALLEL_APPLY
        .into_iter()
        .filter(|key| network.is_private() && is_on(key));
    let parallel = parallel.map(|key| {
        format!("with {key} a power cut can halt a private network until `stellar-operator recover`: remove the key")
    });
    apart.chain(parallel).chain(of_archives(&config, mounts)).collect()
}

/// The warnings about the archives in a `captiveCoreConfig`.
pub(crate) fn captive_archive_warnings(text: &str) -> Vec<String> {
    if !text.contains("HISTORY") {
        return Vec::new();
    }
    of_archives(&document::parse_untrusted("the text", text).unwrap_or_default(), &[])
}

fn of_archives(config: &Table, mounts: &[&str]) -> Vec<String> {
    let archives = config.get("HISTORY").and_then(Value::as_table).into_iter().flatten();
    let own = archives.flat_map(|(name, archive)| {
        ["get", "put", "mkdir"].into_iter().filter_map(move |key| {
            let warning = command_warning(key, archive.get(key)?.as_str()?, mounts)?;
            Some(format!("HISTORY.{name}.{key}: {warning}"))
        })
    });
    own.chain(validator_archive_warnings(config))
        .collect::<Problems>()
        .into_vec()
}

/// The warnings about the archives of the entries of `VALIDATORS`.
pub(super) fn validator_archive_warnings(config: &Table) -> impl Iterator<Item = String> {
    tables(config, "VALIDATORS").into_iter().filter_map(|entry| {
        let warning = command_warning("get", entry.get("HISTORY")?.as_str()?, &[])?;
        Some(format!("HISTORY of VALIDATORS {}: {warning}", entry.get("NAME")?))
    })
}

/// Whether a validator's own settings name no peer. Its colleagues count only if it trusts nobody else.
pub(crate) fn has_no_configured_peers(config: &ValidatorConfig) -> bool {
    let parsed = |text: &Option<String>| document::parse_untrusted("the text", text.as_deref()?).ok();
    let Some(quorum) = parsed(&config.quorum_set).filter(|_| config.known_peers.is_empty()) else {
        return false;
    };
    let preferred = parsed(&config.core_config).and_then(|core| Some(core.get("PREFERRED_PEERS")?.as_array()?.len()));
    let is_own = |entry: &&Table| entry.get("HOME_DOMAIN").and_then(Value::as_str) == config.home_domain.as_deref();
    let (own, others): (Vec<_>, Vec<_>) = tables(&quorum, "VALIDATORS").into_iter().partition(is_own);
    let dialled = if others.is_empty() { own } else { others };
    let mut addresses = dialled.iter().filter_map(|entry| entry.get("ADDRESS")?.as_str());
    preferred.unwrap_or_default() == 0 && addresses.all(str::is_empty)
}

/// The warning about the command `get`, `put` or `mkdir` of an archive. It does not quote the command, which may hold a
/// token.
pub(crate) fn command_warning(key: &str, command: &str, mounts: &[&str]) -> Option<String> {
    of_program(command, mounts).or_else(|| of_files(key, command))
}

fn of_files(key: &str, command: &str) -> Option<String> {
    if command.split_ascii_whitespace().next()?.contains("://") {
        return Some("it is a URL, and stellar-core runs it as a program: write curl -sf URL/{0} -o {1}".to_owned());
    }
    // A store without directories can have `mkdir="true"`.
    let files: &[&str] = match key {
        "mkdir" if !command.contains("mkdir") => &[],
        "mkdir" => &["{0}"],
        _ => &["{0}", "{1}"],
    };
    let missing = files.iter().find(|file| !command.contains(*file))?;
    Some(format!(
        "it lacks {missing}, so stellar-core cannot tell it the file: write {} where the paths belong",
        files.join(" and ")
    ))
}

fn of_program(command: &str, mounts: &[&str]) -> Option<String> {
    // As stellar-core does (`split` in ProcessManagerImpl.cpp).
    let words: Vec<&str> = command.split_ascii_whitespace().collect();
    let program = words.first()?.rsplit('/').next()?;
    let is_script = matches!(program, "sh" | "bash") && !command.contains(" -c '") && !command.contains(" -c \"");
    let is_operator = |word: &&str| word.starts_with(['|', '>', '<', '&']) || word.ends_with(';');
    if !is_script && (command.contains(['"', '\'', '`', '$']) || words.iter().any(is_operator)) {
        return Some(
            "stellar-core splits it at blanks and runs no shell, so quotes, $, |, > and && reach the program as they are: \
             put such a command into a script of the image"
                .to_owned(),
        );
    }
    let written = words
        .last()
        .filter(|path| WRITERS.contains(&program) && path.starts_with('/'))?;
    let is_kept = mounts
        .iter()
        .chain(&[pod_paths::DATA_DIR])
        .any(|mount| Path::new(written).starts_with(mount));
    (!is_kept).then(|| {
        format!(
            "only {data} and csi volumes without readOnly are writable and outlast the pod: write a path below one of them",
            data = pod_paths::DATA_DIR
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_needs_a_shell_or_another_disk_is_warned_of() {
        let (shell, disk) = (Some("runs no shell"), Some("are writable"));
        for (command, words) in [
            ("aws s3 cp {0} s3://bucket/{1}", None),
            ("curl -sf https://example.org/{0}?a=1&b=2 -o {1}", None),
            ("cp /srv/archive/{0} {1}", None),
            ("cp {0} /data/archive/{1}", None),
            ("rsync {0} host:/srv/{1}", None),
            ("sh -c cp$IFS$0$IFS$1 {0} {1}", None),
            ("", None),
            ("sh -c 'cp {0} {1}'", shell),
            ("curl -H \"Authorization: a\" {0}", shell),
            ("curl -u $TOKEN {0}", shell),
            ("cp {0} /data/{1} && sync", shell),
            ("curl {0} >{1}", shell),
            ("cp {0} /srv/archive/{1}", disk),
            ("/bin/mkdir -p /database/{0}", disk),
            ("cp {0} /tmp/{1}", disk),
        ] {
            let found = of_program(command, &[]);
            assert_eq!(found.is_some(), words.is_some(), "{command}");
            assert!(
                found.unwrap_or_default().contains(words.unwrap_or_default()),
                "{command}"
            );
        }
    }

    #[test]
    fn a_key_that_stops_the_votes_is_warned_of() {
        for (text, network, words) in [
            ("RUN_STANDALONE=true", "testnet", Some("takes no part")),
            ("MANUAL_CLOSE=true", "testnet", Some("takes no part")),
            ("RUN_STANDALONE=false", "testnet", None),
            ("PARALLEL_LEDGER_APPLY=true", "Ours ; 2026", Some("power cut")),
            ("PARALLEL_LEDGER_APPLY=true", "testnet", None),
            (
                "[HISTORY.a]\nput='cp {0} /srv/{1}'",
                "testnet",
                Some("HISTORY.a.put: only /data"),
            ),
        ] {
            let found = core_config_warnings(text, &Network::parse(network), &[]);
            assert_eq!(found.len(), usize::from(words.is_some()), "{text}");
            assert!(found.concat().contains(words.unwrap_or_default()), "{found:?}");
        }
    }
}
