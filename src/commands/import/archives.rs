//! Gives each archive that a validator publishes its place in the new pod. Pure.

use serde_json::json;
use toml::{Table, Value};

use super::node::{ImportedNode, SecretKind};
use super::reader::string_field;
use super::{dependencies, passwords};
use crate::commands::check::placeholders::FILL_IN;
use crate::core_config::pod_paths::{DATA_DIR, HISTORY_SUBDIR};
use crate::labels;

/// Moves one archive into `history`: the first in a directory, or else the first that it writes. The others stay.
pub(super) fn convert(config: &mut Table, node: &mut ImportedNode) {
    move_directories(config, node);
    let mut uses_aws = false;
    for (place, command) in commands(config) {
        // A copy from a directory has its note.
        if !place.starts_with("HISTORY.") || directory(command, "/{0}").is_none() {
            dependencies::check_command(&place, command, node);
        }
        uses_aws |= dependencies::programs(command)
            .iter()
            .any(|program| program.rsplit('/').next() == Some("aws"));
        passwords::hide_command(&place, command, node);
    }
    if let Some(Value::Table(mut kept)) = config.remove("HISTORY") {
        let written = kept
            .iter()
            .find(|(_, archive)| archive.get("put").is_some() && archive.get("get").is_some());
        if let Some(name) = written
            .map(|(name, _)| name.clone())
            .filter(|_| node.validator_field("history").is_null())
        {
            node.set_validator_field(
                "history",
                json!({ "publish": "Commands", "commands": kept.remove(&name) }),
            );
        }
        if !kept.is_empty() {
            config.insert("HISTORY".to_owned(), kept.into());
        }
    }
    if uses_aws && node.is_on_machine() {
        ask_for_aws(node);
    }
}

/// Each command, with the name of its archive.
fn commands(config: &mut Table) -> Vec<(String, &mut String)> {
    let mut found = Vec::new();
    for (key, value) in config.iter_mut() {
        match (key.as_str(), value) {
            ("VALIDATORS", Value::Array(all)) => {
                found.extend(all.iter_mut().filter_map(|entry| {
                    Some((format!("HISTORY of {}", entry.get("NAME")?), entry.get_mut("HISTORY")?))
                }));
            }
            ("HISTORY", Value::Table(all)) => {
                for (name, archive) in all.iter_mut() {
                    let commands = archive.as_table_mut().into_iter().flatten();
                    found.extend(commands.map(|(_, command)| (format!("HISTORY.{name}"), command)));
                }
            }
            _ => {}
        }
    }
    let texts = found.into_iter().filter_map(|(place, value)| match value {
        Value::String(command) => Some((place, command)),
        _ => None,
    });
    texts.collect()
}

/// Gives each archive that it writes to a directory a place on the volume.
fn move_directories(config: &mut Table, node: &mut ImportedNode) {
    let Some(Value::Table(given)) = config.remove("HISTORY") else {
        return;
    };
    let (mut kept, mut directories) = (Table::new(), 0);
    for (name, mut archive) in given {
        // SDF's chart writes each command, even an empty one.
        if let Some(commands) = archive.as_table_mut() {
            commands.retain(|_, command| command.as_str() != Some(""));
        }
        let local = |key, file| directory(string_field(&archive, key)?, file).filter(|path| !node.keeps_path(path));
        match (local("put", "/{1}"), local("get", "/{0}")) {
            (Some(path), _) if directories == 0 => {
                directories = 1;
                on_volume(&name, path, node);
                continue;
            }
            (Some(path), _) => {
                directories += 1;
                let new = format!("{HISTORY_SUBDIR}-{directories}");
                archive = copied_to(&format!("{DATA_DIR}/{new}"));
                node.paths.push((path, new));
            }
            (None, Some(path)) => node.add_note(format!(
                "HISTORY.{name} reads {path}, which the new pod lacks: give it a URL"
            )),
            (None, None) => {}
        }
        kept.insert(name, archive);
    }
    config.insert("HISTORY".to_owned(), kept.into());
}

/// The directory in a command that only copies a file on its machine.
fn directory(command: &str, file: &str) -> Option<String> {
    let mut words = command.split_ascii_whitespace();
    let copies = matches!(words.next()?.rsplit('/').next()?, "cp" | "install" | "rsync");
    let path = words.find_map(|word| word.strip_suffix(file))?;
    (copies && !path.is_empty() && !path.contains(':')).then(|| path.to_owned())
}

fn on_volume(name: &str, path: String, node: &mut ImportedNode) {
    node.set_validator_field("history", json!({ "publish": "Volume" }));
    node.add_note(format!(
        "HISTORY.{name} moves from {path} to {HISTORY_SUBDIR}/ on the volume. The pod serves it inside the cluster, at \
         http://{}.svc:{}/. If a web server publishes it now, route that URL there",
        labels::pod_host(&node.name, &node.namespace),
        labels::HISTORY_PORT
    ));
    node.paths.push((path, HISTORY_SUBDIR.to_owned()));
}

fn copied_to(path: &str) -> Value {
    let (get, put, mkdir) = (
        format!("cp {path}/{{0}} {{1}}"),
        format!("cp {{0}} {path}/{{1}}"),
        format!("mkdir -p {path}/{{0}}"),
    );
    toml::toml! { get = get put = put mkdir = mkdir }.into()
}

/// Asks for the credentials that the AWS CLI found on the old machine.
fn ask_for_aws(node: &mut ImportedNode) {
    for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_DEFAULT_REGION"] {
        let reference = node.store_secret(SecretKind::Archive, name, FILL_IN);
        match node.validator_field("history")["publish"] == "Commands" {
            true => node.set_validator_field("history", json!({ "credentialsSecretRef": reference["name"] })),
            false => node.add_to_list(
                "env",
                json!({ "name": name, "valueFrom": { "secretKeyRef": reference } }),
            ),
        }
    }
}
