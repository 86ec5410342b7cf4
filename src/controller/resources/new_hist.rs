//! The init container `new-hist`, which initialises the archives that a validator publishes to, and keeps it from those
//! of another ledger (rule R16).
//!
//! stellar-core publishes nothing to an archive without a first state, and a running stellar-core locks the buckets,
//! which blocks `new-hist`. So the container runs between `new-db` and stellar-core.

use serde_json::{Value, json};

use super::script::{self, quoted};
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
/// Seconds for one command. Its files are small, and a store that hangs must not keep a validator from its network.
const COMMAND_SECONDS: u32 = 30;

/// Builds the container; `None` for a validator that publishes no archive.
pub(super) fn build(subject: &Subject<'_>) -> Option<Value> {
    let on_volume = (subject.publishes() == Publish::Volume).then(|| format!("on_volume {VOLUME_ARCHIVE}"));
    let others = core_config::written_by(subject.config.history.as_ref(), subject.config.core_config.as_deref());
    let others = others.iter().map(|(name, commands)| elsewhere(name, commands));
    let steps: Vec<String> = on_volume.into_iter().chain(others).collect();
    if steps.is_empty() {
        return None;
    }
    let mut container = core_container(subject, labels::NEW_HIST_CONTAINER);
    container["command"] = json!(["sh", "-c", format!("{}\n{}", functions(subject), steps.join("\n"))]);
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

fn functions(subject: &Subject<'_>) -> String {
    let network = subject.network();
    let passphrase = json!(network.passphrase()).to_string();
    // stellar-archivist writes a state too, and Go's JSON escapes these.
    let of_go = passphrase
        .replace('&', r"\u0026")
        .replace('<', r"\u003c")
        .replace('>', r"\u003e");
    let variables = [
        ("config", pod_paths::CONFIG_FILE),
        ("directory", pod_paths::HISTORY_DIR),
        ("begun", pod_paths::NEW_HIST_BEGUN),
        ("state", STATE),
        ("first_state", FIRST_STATE),
        ("scratch", "/tmp/new-hist"),
        ("offline_info", pod_paths::OFFLINE_INFO),
        ("checkpoints", &format!("/tmp/{}", pod_paths::CHECKPOINTS)),
        ("excerpt", &format!("/tmp/{}", pod_paths::EXCERPT)),
        ("passphrase", &passphrase),
        ("passphrase_of_go", &of_go),
        ("is_private", &network.is_private().to_string()),
    ];
    script::assemble(&variables, include_str!("new_hist.sh"))
}

/// The file on the volume which records that this place was initialised, and read.
fn marker(name: &str, commands: &HistoryCommands) -> String {
    // Volumes of earlier releases have a marker with this digest.
    let place = format!("{name:?} {:?} {:?}", Some(&commands.get), Some(&commands.put));
    let digest = digest::short_hex(place.as_bytes(), 10);
    format!("{}/.history-created-{digest}", pod_paths::DATA_DIR)
}

/// The step for an archive outside of the volume.
fn elsewhere(name: &str, commands: &HistoryCommands) -> String {
    format!(
        "get() ( {get} )\nput() ( {put} )\nmake_directory() ( {mkdir} )\nelsewhere {name} {made} validatorConfig.{field}",
        get = run(&commands.get),
        put = run(&commands.put),
        mkdir = run(commands.mkdir.as_deref().unwrap_or_default()),
        made = marker(name, commands),
        field = if name == core_config::COMMANDS_ARCHIVE {
            "history.commands"
        } else {
            "coreConfig"
        },
        name = quoted(name),
    )
}

/// The step of the core container that reads each external archive again; `None` without one.
pub(super) fn reread(subject: &Subject<'_>) -> Option<String> {
    let archives = core_config::written_by(subject.config.history.as_ref(), subject.config.core_config.as_deref());
    let step = |((name, commands), line): (&(String, HistoryCommands), u32)| {
        format!(
            "get() ( {} )\nreread {line} {}\n",
            run(&commands.get),
            marker(name, commands)
        )
    };
    let steps: String = archives.iter().zip(1..).map(step).collect();
    (!steps.is_empty()).then(|| {
        let checkpoints = format!("/tmp/{}", pod_paths::CHECKPOINTS);
        let restore_target = format!("{}/{}", pod_paths::CONFIG_DIR, pod_paths::RESTORE_TARGET);
        let variables = [
            ("state", STATE),
            ("scratch", "/tmp/reread"),
            ("offline_info", pod_paths::OFFLINE_INFO),
            ("checkpoints", &checkpoints),
            ("restore_target", &restore_target),
        ];
        let functions = script::assemble(&variables, include_str!("reread.sh"));
        // From here on the validator adds to its archives itself, so a restarted container knows no checkpoint.
        format!(
            "if test -e {} && test ! -e {}; then\n(\n{functions}\n{steps}) || exit\n: >{checkpoints}\nfi\n",
            pod_paths::OFFLINE_INFO,
            pod_paths::PREPARED
        )
    })
}

fn run(command: &str) -> String {
    match shell_words(command) {
        none if none.is_empty() => ":".to_owned(),
        words => format!("timeout -s KILL {COMMAND_SECONDS} {words}"),
    }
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

#[cfg(test)]
#[path = "new_hist_tests.rs"]
mod tests;
