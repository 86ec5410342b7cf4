//! Converts the history archives of an imported `stellar-core.cfg`.
//!
//! stellar-core accesses an archive through shell commands: `get` copies the archive's file `{0}` to the local file
//! `{1}`, and `put` copies the local file `{0}` to the archive's file `{1}`. An archive in a local directory has to move
//! to the new pod's volume. Other commands are kept, and checked for passwords and missing dependencies.

use serde_json::json;
use toml::{Table, Value};

use super::node::{ImportedNode, SecretKind};
use super::reader::string_field;
use super::{dependencies, passwords};
use crate::commands::check::placeholders::FILL_IN;
use crate::core_config::pod_paths::{DATA_DIR, HISTORY_SUBDIR};
use crate::labels;

struct ArchiveCommand<'a> {
    /// Where the command is in the config, for messages.
    location: String,
    /// Whether the command is in a `[HISTORY.name]` table, rather than in a `[[VALIDATORS]]` entry.
    is_in_history_table: bool,
    text: &'a mut String,
}

/// Moves one archive from `config` to `validatorConfig.history`, and adapts the others in place.
///
/// That field describes only one archive, so the rest end up in `coreConfig`. The chosen archive is the first that is
/// written to a local directory, or else the first writable archive.
pub(super) fn convert(config: &mut Table, node: &mut ImportedNode) {
    move_local_archives(config, node);

    let mut uses_aws = false;
    for command in archive_commands(config) {
        // `move_local_archives` has already dealt with `get` commands that read a local directory.
        let is_already_handled = command.is_in_history_table && local_directory(command.text, "/{0}").is_some();
        if !is_already_handled {
            dependencies::check_command(&command.location, command.text, node);
        }
        uses_aws |= dependencies::programs(command.text)
            .iter()
            .any(|program| program.rsplit('/').next() == Some("aws"));
        passwords::move_sensitive_command_to_secret(&command.location, command.text, node);
    }

    publish_first_writable_archive(config, node);
    if uses_aws && node.is_outside_kubernetes() {
        add_aws_placeholders(node);
    }
}

/// Moves the first writable archive to `validatorConfig.history`, unless that field is already set.
fn publish_first_writable_archive(config: &mut Table, node: &mut ImportedNode) {
    let Some(Value::Table(mut archives)) = config.remove("HISTORY") else {
        return;
    };

    let writable = archives
        .iter()
        .find(|(_, archive)| archive.get("put").is_some() && archive.get("get").is_some())
        .map(|(name, _)| name.clone());
    if let Some(name) = writable
        && node.validator_field("history").is_null()
    {
        let commands = archives.remove(&name);
        node.set_validator_field("history", json!({ "publish": "Commands", "commands": commands }));
    }

    if !archives.is_empty() {
        config.insert("HISTORY".to_owned(), archives.into());
    }
}

fn archive_commands(config: &mut Table) -> Vec<ArchiveCommand<'_>> {
    let mut commands = Vec::new();
    for (key, value) in config.iter_mut() {
        match (key.as_str(), value) {
            ("VALIDATORS", Value::Array(validators)) => {
                commands.extend(validators.iter_mut().filter_map(validator_command));
            }
            ("HISTORY", Value::Table(archives)) => {
                for (name, archive) in archives.iter_mut() {
                    for (_, command) in archive.as_table_mut().into_iter().flatten() {
                        let Value::String(text) = command else { continue };
                        commands.push(ArchiveCommand {
                            location: format!("HISTORY.{name}"),
                            is_in_history_table: true,
                            text,
                        });
                    }
                }
            }
            _ => {}
        }
    }
    commands
}

/// Returns the `HISTORY` command of a `[[VALIDATORS]]` entry, or `None` if the entry lacks a command or a name.
fn validator_command(validator: &mut Value) -> Option<ArchiveCommand<'_>> {
    let location = format!("HISTORY of {}", validator.get("NAME")?);
    let Value::String(text) = validator.get_mut("HISTORY")? else {
        return None;
    };
    Some(ArchiveCommand {
        location,
        is_in_history_table: false,
        text,
    })
}

/// Assigns a directory on the new volume to each archive that is written to a local directory.
///
/// The first such archive leaves the config, because the operator manages it through `publish: Volume`. Further archives
/// stay in the config with rewritten commands. Each directory is added to `node.paths`, the list of data to move.
fn move_local_archives(config: &mut Table, node: &mut ImportedNode) {
    let Some(Value::Table(archives)) = config.remove("HISTORY") else {
        return;
    };

    let mut kept = Table::new();
    let mut local_archives = 0;
    for (name, mut archive) in archives {
        // SDF's chart writes each command, even an empty one.
        if let Some(commands) = archive.as_table_mut() {
            commands.retain(|_, command| command.as_str() != Some(""));
        }

        let write_directory = directory_missing_from_new_pod(string_field(&archive, "put"), "/{1}", node);
        let read_directory = directory_missing_from_new_pod(string_field(&archive, "get"), "/{0}", node);
        if let Some(path) = write_directory {
            local_archives += 1;
            if local_archives == 1 {
                publish_on_volume(&name, path, node);
                continue;
            }

            let subdirectory = format!("{HISTORY_SUBDIR}-{local_archives}");
            archive = local_archive_commands(&format!("{DATA_DIR}/{subdirectory}"));
            node.paths.push((path, subdirectory));
        } else if let Some(path) = read_directory {
            node.add_note(format!(
                "HISTORY.{name} reads {path}, which the new pod lacks: change the get command to download from a URL"
            ));
        }
        kept.insert(name, archive);
    }

    config.insert("HISTORY".to_owned(), kept.into());
}

/// Returns the local directory that a command uses, unless the new pod mounts that directory too.
fn directory_missing_from_new_pod(command: Option<&str>, suffix: &str, node: &ImportedNode) -> Option<String> {
    local_directory(command?, suffix).filter(|path| !node.new_pod_has_path(path))
}

/// Returns the directory that precedes `suffix` in a local copy command.
///
/// For example, `cp /a/{0} {1}` with the suffix `/{0}` gives `/a`.
fn local_directory(command: &str, suffix: &str) -> Option<String> {
    let mut words = command.split_ascii_whitespace();
    let is_copy = matches!(words.next()?.rsplit('/').next()?, "cp" | "install" | "rsync");
    let path = words.find_map(|word| word.strip_suffix(suffix))?;

    let is_remote = path.contains(':');
    if !is_copy || path.is_empty() || is_remote {
        return None;
    }
    Some(path.to_owned())
}

fn publish_on_volume(name: &str, path: String, node: &mut ImportedNode) {
    node.set_validator_field("history", json!({ "publish": "Volume" }));
    node.add_note(format!(
        "HISTORY.{name} moves from {path} to {HISTORY_SUBDIR}/ on the volume. The pod serves the archive inside the \
         cluster, at http://{}.svc:{}/. If a web server publishes the archive now, route its public URL to this \
         address",
        labels::pod_host(&node.name, &node.namespace),
        labels::HISTORY_PORT
    ));
    node.paths.push((path, HISTORY_SUBDIR.to_owned()));
}

fn local_archive_commands(path: &str) -> Value {
    let get = format!("cp {path}/{{0}} {{1}}");
    let put = format!("cp {{0}} {path}/{{1}}");
    let mkdir = format!("mkdir -p {path}/{{0}}");
    toml::toml! { get = get put = put mkdir = mkdir }.into()
}

/// Adds a Secret in which the user fills in the credentials that the AWS CLI found on the old machine.
///
/// `history.credentialsSecretRef` is allowed only with `publish: Commands`, so any other node gets the variables in
/// `env`.
fn add_aws_placeholders(node: &mut ImportedNode) {
    for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_DEFAULT_REGION"] {
        let reference = node.store_secret(SecretKind::Archive, name, FILL_IN);
        if node.validator_field("history")["publish"] == "Commands" {
            // This is a merge, so `history` keeps its commands.
            node.set_validator_field("history", json!({ "credentialsSecretRef": reference["name"] }));
        } else {
            node.add_to_list(
                "env",
                json!({ "name": name, "valueFrom": { "secretKeyRef": reference } }),
            );
        }
    }
}
