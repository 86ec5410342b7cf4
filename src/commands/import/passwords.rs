//! Keeps passwords out of the manifests that `import` writes, because users commit those to git.
//!
//! An archive command or environment variable that appears to contain a password moves to a Secret. Detection is
//! heuristic, so the user is asked to review values that stay in the manifest.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::{Value, json};

use super::node::{ImportedNode, SecretKind, array_items};
use super::pod::is_set;
use crate::commands::init::template::quote_for_shell;
use crate::core_config::substitute_files;
use crate::util::seeds::has_seed;

/// Where the pod mounts the scripts that replace commands with passwords.
const SCRIPTS_DIR: &str = "/etc/archive-commands";
const REVIEW_ADVICE: &str = "may hold a password that import did not recognise: review node.yaml before you commit it";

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

/// Returns `true` if the text contains a seed, or matches a common way of passing a password.
///
/// To be safe, every text counts as a password if the pattern fails to compile.
pub(crate) fn has_password(text: &str) -> bool {
    has_seed(text) || PASSWORD.as_ref().is_none_or(|pattern| pattern.is_match(text))
}

/// Returns `true` if the command has only flags, subcommands and paths, and nothing that looks like a token.
fn is_clearly_harmless(command: &str) -> bool {
    // For example `-sf`, `--quiet`, `s3`, `cp`, `60`, or a path or URL with a placeholder, such as `s3://bucket/{1}`.
    static HARMLESS_ARGUMENT: LazyLock<Option<Regex>> =
        LazyLock::new(|| Regex::new(r"^(-[a-zA-Z]{1,5}|--[a-z-]+|s3|cp|\d{1,3}|[\w./:-]*\{[01]\}[\w./-]*)$").ok());

    let mut arguments = command.split_ascii_whitespace().skip(1);
    arguments.all(|word| HARMLESS_ARGUMENT.as_ref().is_some_and(|pattern| pattern.is_match(word)))
        && !command
            .split(|character: char| !character.is_alphanumeric())
            .any(looks_like_token)
}

fn looks_like_token(word: &str) -> bool {
    word.len() >= 24 || (word.len() >= 10 && word.contains(char::is_uppercase))
}

/// If an archive command contains a password, moves the command to a script in a Secret.
///
/// The password alone cannot move to a variable, because stellar-core does not expand variables in commands.
pub(super) fn move_sensitive_command_to_secret(location: &str, command: &mut String, node: &mut ImportedNode) {
    if !has_password(command) {
        if !is_clearly_harmless(command) {
            node.add_note(format!("a command of {location} {REVIEW_ADVICE}"));
        }
        return;
    }

    let files = node.secrets.get(&SecretKind::Files).into_iter().flatten();
    let number = files.filter(|(file, _)| file.ends_with(".sh")).count() + 1;
    // The script is named after the node. Otherwise, validators A and B could get identical upload commands, and
    // `stellar-operator check` would conclude that they write to the same archive.
    let file = format!("{}-{number}.sh", node.name);
    let reference = node.store_secret(SecretKind::Files, &file, &script(command));

    node.add_to_list(
        "volumes",
        json!({ "name": "archive-commands", "secret": { "secretName": reference["name"] } }),
    );
    node.add_to_list(
        "volumeMounts",
        json!({ "name": "archive-commands", "mountPath": SCRIPTS_DIR, "readOnly": true }),
    );
    node.add_note(format!(
        "a command of {location} seems to hold a password, so the command was moved to the script secrets/{file}"
    ));

    let arguments = if command.contains("{1}") { "{0} {1}" } else { "{0}" };
    *command = format!("sh {SCRIPTS_DIR}/{file} {arguments}");
}

/// Returns a shell script that runs the command as stellar-core would, with `$1` and `$2` in place of `{0}` and `{1}`.
pub(super) fn script(command: &str) -> String {
    // A word with a placeholder is single-quoted, so each replacement closes and reopens the quotes.
    let words: Vec<_> = command
        .split_ascii_whitespace()
        .map(|word| substitute_files(&quote_for_shell(word), ["'\"$1\"'", "'\"$2\"'"]))
        .collect();
    format!("exec {}\n", words.join(" "))
}

/// Moves the environment variables that contain a password to a Secret, including those of sidecars.
pub(super) fn move_sensitive_variables_to_secret(node: &mut ImportedNode) {
    // The spec is taken out so that it can be edited while Secrets and notes are added to the node.
    let mut spec = node.spec.take();
    let mut hidden_count = 0;
    let mut visible_names = Vec::new();

    let sidecars = (0..array_items(&spec["sidecars"]).len()).map(|index| format!("/sidecars/{index}/env"));
    for pointer in sidecars.chain(["/env".to_owned()]) {
        let Some(Value::Array(variables)) = spec.pointer_mut(&pointer) else {
            continue;
        };
        for variable in variables {
            let Some(name) = variable["name"].as_str() else {
                continue;
            };

            if let Some(value) = variable["value"].as_str()
                && has_password(&format!("{name}={value}"))
            {
                hidden_count += 1;
                let file = format!("variable-{hidden_count}");
                let reference = node.store_secret(SecretKind::Files, &file, value);
                node.add_note(format!(
                    "{name} seems to hold a password, so its value was moved to secrets/{file}"
                ));
                *variable = json!({ "name": name, "valueFrom": { "secretKeyRef": reference } });
            } else if is_set(&variable["value"]) {
                visible_names.push(name.to_owned());
            }
        }
    }

    node.spec = spec;
    request_review(node, &visible_names);
}

/// Asks the user to review the values that stay in the manifest and could contain a password.
fn request_review(node: &mut ImportedNode, variable_names: &[String]) {
    if !variable_names.is_empty() {
        node.add_note(format!("the value of {} {REVIEW_ADVICE}", variable_names.join(", ")));
    }

    let sidecars = array_items(&node.spec["sidecars"]);
    if sidecars
        .iter()
        .any(|sidecar| is_set(&sidecar["command"]) || is_set(&sidecar["args"]))
    {
        node.add_note(format!("the command of a sidecar {REVIEW_ADVICE}"));
    }

    // An annotation may contain JSON. Without its quotes and escapes, `"token":` matches the pattern for a setting.
    let mut annotations = node.spec["podAnnotations"].as_object().into_iter().flatten();
    if annotations.any(|(key, value)| has_password(&format!("{key}={value}").replace(['"', '\\'], ""))) {
        node.add_note(format!("podAnnotations {REVIEW_ADVICE}"));
    }
}
