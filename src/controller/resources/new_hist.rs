//! The init container `new-hist`, which initialises the archives that a validator publishes to, once each.
//!
//! stellar-core publishes nothing to an archive without a first state, and a running stellar-core locks the buckets,
//! which blocks `new-hist`. So the container runs between `new-db` and stellar-core.

use serde_json::{Value, json};

use super::stateful_set::core_container;
use super::{Subject, pod_settings};
use crate::core_config::{self, VOLUME_ARCHIVE, pod_paths};
use crate::crd::{HistoryCommands, Publish};
use crate::labels;
use crate::util::digest;

/// The file that says how far an archive goes. `new-hist` overwrites it.
const STATE: &str = ".well-known/stellar-history.json";
/// The copy of that file for ledger 0, which only `new-hist` writes.
const FIRST_STATE: &str = "history/00/00/00/history-00000000.json";

/// Builds the container; `None` for a validator that publishes no archive.
pub(super) fn build(subject: &Subject<'_>) -> Option<Value> {
    let on_volume = (subject.publishes() == Publish::Volume).then(script_for_volume);
    let others = core_config::written_by(subject.config.history.as_ref(), subject.config.core_config.as_deref());
    let others = others.iter().map(|(name, commands)| script_for_other(name, commands));
    let steps: Vec<String> = on_volume.into_iter().chain(others).collect();
    if steps.is_empty() {
        return None;
    }
    let mut container = core_container(subject, labels::NEW_HIST_CONTAINER);
    container["command"] = json!(["sh", "-c", steps.join("\n")]);
    add_environment(&mut container, subject);
    pod_settings::merge_environment(&mut container, &subject.spec.pod);
    Some(container)
}

/// Adds the environment of a container that runs the commands of archives, except for `spec.env`.
pub(super) fn add_environment(container: &mut Value, subject: &Subject<'_>) {
    let history = subject.config.history.as_ref();
    if let Some(secret) = history.and_then(|history| history.credentials_secret_ref.as_ref()) {
        container["envFrom"] = json!([{ "secretRef": { "name": secret } }]);
    }
    // The AWS CLI keeps the credentials of a role below HOME, and the root filesystem is read-only.
    if !subject.spec.pod.env.iter().any(|variable| variable.name == "HOME") {
        container["env"] = json!([{ "name": "HOME", "value": "/tmp" }]);
    }
}

/// The files of the archive on the volume show whether it was initialised. The script initialises an unfinished
/// archive, or one without its state, again; its other files stay.
fn script_for_volume() -> String {
    format!(
        "mkdir -p {dir} || exit\n\
         if test -e {begun} || test ! -s {state}; then\n\
         touch {begun} && rm -f {state} && stellar-core new-hist {VOLUME_ARCHIVE} --conf {config} --console || exit\n\
         fi\n\
         rm -f {begun} || exit",
        dir = pod_paths::HISTORY_DIR,
        begun = pod_paths::NEW_HIST_BEGUN,
        state = pod_paths::HISTORY_STATE,
        config = pod_paths::CONFIG_FILE,
    )
}

/// An archive elsewhere is initialised once for each volume and place, and only if it is empty.
///
/// stellar-core takes one failed download for an empty archive, and resets it to ledger 0 (`initializeHistoryArchive`).
/// An exit code does not tell a missing file from a failure. So the state counts as missing only if `get` keeps failing
/// for it and for [`FIRST_STATE`] while it returns a file that `put` has just written. That file has a new name each
/// time, which no cache can hold.
fn script_for_other(name: &str, commands: &HistoryCommands) -> String {
    // Volumes of earlier releases have a marker with this digest.
    let place = format!("{name:?} {:?} {:?}", Some(&commands.get), Some(&commands.put));
    let digest = digest::short_hex(place.as_bytes(), 10);
    format!(
        r#"if test ! -e {made}; then (
get() ( exec {get} )
put() ( exec {put} )
make_directory() ( exec {mkdir} )
has() {{ rm -f /tmp/new-hist.got; get "$1" /tmp/new-hist.got && grep -qsF "$2" /tmp/new-hist.got; }}
stop() {{ echo archive {name} "is not initialised: $1" >&2; exit 1; }}
has {STATE} currentLedger && exit
read -r id </proc/sys/kernel/random/uuid || id=$HOSTNAME
file=.well-known/write-test-$id
echo "$file" >/tmp/new-hist.sent || exit
make_directory .well-known && put /tmp/new-hist.sent "$file" || stop "mkdir or put fails: check them, and the credentials"
for attempt in 1 2 3; do
sleep $attempt
has {STATE} currentLedger && exit
test -e {made}.begun || ! has {FIRST_STATE} currentLedger || stop "it has history, and get fails for {STATE}: restore that file"
has "$file" "$file" || stop "get does not return $file, which put wrote: both must reach one place"
done
touch {made}.begun && exec stellar-core new-hist {name} --conf {config} --console
) && touch {made} && rm -f {made}.begun || exit
fi"#,
        made = format_args!("{}/.history-created-{digest}", pod_paths::DATA_DIR),
        get = shell_words(&commands.get),
        put = shell_words(&commands.put),
        mkdir = shell_words(commands.mkdir.as_deref().unwrap_or_default()),
        name = quoted(name),
        config = pod_paths::CONFIG_FILE,
    )
}

/// The words that stellar-core makes of a command, for a shell function with the files as its arguments.
fn shell_words(command: &str) -> String {
    let word = |word: &str| {
        let (mut text, mut rest) = (String::new(), word);
        while let Some(brace) = rest.find(['{', '}']) {
            text.push_str(&quoted(&rest[..brace]));
            rest = &rest[brace..];
            let known = [("{0}", "\"$1\""), ("{1}", "\"$2\""), ("{{", "'{'"), ("}}", "'}'")];
            // Admission refuses any other brace.
            let (field, filled) = known
                .into_iter()
                .find(|(field, _)| rest.starts_with(field))
                .unwrap_or(("{", ""));
            text.push_str(filled);
            rest = &rest[field.len()..];
        }
        text + &quoted(rest)
    };
    let words: Vec<String> = command.split_ascii_whitespace().map(word).collect();
    words.join(" ")
}

/// Quotes a word for the shell, and for the kubelet, which expands `$(NAME)` and `$$` in a command.
fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''").replace('$', "$''"))
}

#[cfg(test)]
#[path = "new_hist_tests.rs"]
mod tests;
