//! Settings that stellar-core accepts, and that do something else than their author meant. They only get warnings: a
//! validator may run with them.

use toml::{Table, Value};

use super::archives::PARALLEL_APPLY;
use super::{document, pod_paths};
use crate::crd::Network;

/// Keys with which a validator takes no part in its network, and what each does.
const APART: [(&str, &str); 2] = [
    ("RUN_STANDALONE", "connects to no peer"),
    ("MANUAL_CLOSE", "proposes a ledger only on a command"),
];

/// Programs whose last argument is the path that they write.
const WRITERS: [&str; 5] = ["cp", "mv", "mkdir", "install", "rsync"];

/// The warnings about a `coreConfig`.
pub(crate) fn of_core_config(text: &str, network: &Network) -> Vec<String> {
    let mut names = APART
        .iter()
        .map(|(key, _)| key)
        .chain(&PARALLEL_APPLY)
        .chain(&["HISTORY"]);
    if !names.any(|name| text.contains(name)) {
        return Vec::new();
    }
    let config = document::parse_given("coreConfig", text).unwrap_or_default();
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
    apart.chain(parallel).chain(of_archives(&config)).collect()
}

fn of_archives(config: &Table) -> impl Iterator<Item = String> {
    let archives = config.get("HISTORY").and_then(Value::as_table).into_iter().flatten();
    archives.flat_map(|(name, archive)| {
        ["get", "put", "mkdir"].into_iter().filter_map(move |key| {
            let warning = of_command(archive.get(key)?.as_str()?)?;
            Some(format!("HISTORY.{name}.{key}: {warning}"))
        })
    })
}

/// The warning about a command of an archive. It does not quote the command, which may hold a token.
pub(crate) fn of_command(command: &str) -> Option<String> {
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
    let is_kept = written
        .strip_prefix(pod_paths::DATA_DIR)
        .is_some_and(|rest| rest.starts_with('/'));
    (!is_kept).then(|| {
        format!(
            "only {data} and /tmp are writable in the pod, and /tmp is lost with it: write a path below {data}",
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
            let found = of_command(command);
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
            let found = of_core_config(text, &Network::parse(network));
            assert_eq!(found.len(), usize::from(words.is_some()), "{text}");
            assert!(found.concat().contains(words.unwrap_or_default()), "{found:?}");
        }
    }
}
