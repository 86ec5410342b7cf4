//! Finds passwords in commands and variables, and moves them into a Secret. Pure.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::{Value, json};

use super::node::{ImportedNode, SecretKind, array_items};
use super::pod::is_set;
use crate::commands::init::template::quote_for_shell;
use crate::core_config::substitute_files;
use crate::util::seeds::has_seed;

/// Where the pod mounts the commands that hold a password.
const MOUNT: &str = "/etc/archive-commands";
/// The warning about a text that stays.
const UNREAD: &str = "may hold a password of a form that import does not know: read node.yaml before you commit it";

static PASSWORD: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let forms = [
        // In a URL.
        r"://[^/\s]+:[^/\s]+@",
        // As the value of a setting, a parameter or a header.
        r"(pass(w(or)?d)?|secret|token|key|sig(nature)?|credentials?|auth(orization)?)\s*[=:]",
        // As the argument of an option.
        r"\s--[a-z0-9_-]*(pass(word)?|secret|token|key|bearer|connection-string)\s",
        r"\s(-[a-z]*u|--user)[\s=]*[^\s:/]+:[^/\s]",
        r"sshpass\s",
    ];
    Regex::new(&format!("(?i){}", forms.join("|"))).ok()
});

/// Whether a text has one of the usual forms of a password.
pub(crate) fn has_password(text: &str) -> bool {
    has_seed(text) || PASSWORD.as_ref().is_none_or(|pattern| pattern.is_match(text))
}

/// Whether a command has no room for a password: only switches, subcommands, and paths without a long run of letters.
fn is_plain(command: &str) -> bool {
    static WORD: LazyLock<Option<Regex>> =
        LazyLock::new(|| Regex::new(r"^(-[a-zA-Z]{1,5}|--[a-z-]+|s3|cp|\d{1,3}|[\w./:-]*\{[01]\}[\w./-]*)$").ok());
    let mut arguments = command.split_ascii_whitespace().skip(1);
    let is_token = |part: &str| part.len() >= 24 || part.len() >= 10 && part.contains(char::is_uppercase);
    arguments.all(|word| WORD.as_ref().is_some_and(|pattern| pattern.is_match(word)))
        && !command.split(|sign: char| !sign.is_alphanumeric()).any(is_token)
}

/// Replaces a command with a password by a script in a Secret, because stellar-core expands no variable in a command.
/// Warns of one that may have a password of an unknown form.
pub(super) fn hide_command(place: &str, command: &mut String, node: &mut ImportedNode) {
    if has_password(command) {
        let files = node.secrets.get(&SecretKind::Files).into_iter().flatten();
        let number = files.filter(|(file, _)| file.ends_with(".sh")).count() + 1;
        // With the node's name, `check` does not take two validators' scripts for one archive.
        let file = format!("{}-{number}.sh", node.name);
        let reference = node.store_secret(SecretKind::Files, &file, &script(command));
        node.add_to_list(
            "volumes",
            json!({ "name": "archive-commands", "secret": { "secretName": reference["name"] } }),
        );
        node.add_to_list(
            "volumeMounts",
            json!({ "name": "archive-commands", "mountPath": MOUNT, "readOnly": true }),
        );
        node.add_note(format!(
            "a command of {place} seems to hold a password, and is now the script secrets/{file}"
        ));
        let files = if command.contains("{1}") { "{0} {1}" } else { "{0}" };
        *command = format!("sh {MOUNT}/{file} {files}");
    } else if !is_plain(command) {
        node.add_note(format!("a command of {place} {UNREAD}"));
    }
}

/// A script that runs the same words as stellar-core does for a command.
pub(super) fn script(command: &str) -> String {
    let word = |word: &str| substitute_files(&quote_for_shell(word), ["'\"$1\"'", "'\"$2\"'"]);
    format!(
        "exec {}\n",
        command.split_ascii_whitespace().map(word).collect::<Vec<_>>().join(" ")
    )
}

/// Replaces each value with a password in `env`, also of a sidecar, by a reference to a Secret.
pub(super) fn hide_variables(node: &mut ImportedNode) {
    let mut spec = node.spec.take();
    let sidecars = (0..array_items(&spec["sidecars"]).len()).map(|place| format!("/sidecars/{place}/env"));
    let (mut count, mut open) = (0, Vec::new());
    for pointer in sidecars.chain(["/env".to_owned()]) {
        for variable in spec
            .pointer_mut(&pointer)
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten()
        {
            if let (Some(name), Some(value)) = (variable["name"].as_str(), variable["value"].as_str())
                && has_password(&format!("{name}={value}"))
            {
                count += 1;
                let reference = node.store_secret(SecretKind::Files, &format!("variable-{count}"), value);
                node.add_note(format!(
                    "{name} seems to hold a password, and its value is now secrets/variable-{count}"
                ));
                *variable = json!({ "name": name, "valueFrom": { "secretKeyRef": reference } });
            } else if let Some(name) = variable["name"].as_str().filter(|_| is_set(&variable["value"])) {
                open.push(name.to_owned());
            }
        }
    }
    if !open.is_empty() {
        node.add_note(format!("the value of {} {UNREAD}", open.join(", ")));
    }
    if array_items(&spec["sidecars"])
        .iter()
        .any(|sidecar| is_set(&sidecar["command"]) || is_set(&sidecar["args"]))
    {
        node.add_note(format!("the command of a sidecar {UNREAD}"));
    }
    if spec["podAnnotations"]
        .as_object()
        .into_iter()
        .flatten()
        .any(|(key, value)| has_password(&format!("{key}={value}").replace(['"', '\\'], "")))
    {
        node.add_note(format!("podAnnotations {UNREAD}"));
    }
    node.spec = spec;
}
