//! Converts the `DATABASE` setting of an imported `stellar-core.cfg`.
//!
//! - SQLite files are added to `node.paths`, which pairs each old path with its name on the new volume.
//! - A PostgreSQL connection string moves to a Secret. The new pod cannot reach a host that was local to the old node,
//!   so such a host becomes the placeholder `FILL_IN`.
//! - A `$FILE:` setting reuses the Secret from which the old pod mounts that file, or gets a Secret to fill in.

use serde_json::json;

use super::{FILE_PREFIX, reuse_or_add_secret};
use crate::commands::check::placeholders::FILL_IN;
use crate::commands::import::input::InputError;
use crate::commands::import::node::{ImportedNode, SecretKind};
use crate::commands::import::reader::ConfigFile;
use crate::commands::import::volumes::DATABASE;
use crate::commands::import::{dependencies, hosts};
use crate::util::postgres;

pub(super) fn convert_database(file: &ConfigFile, node: &mut ImportedNode) -> Result<(), InputError> {
    const KEY: &str = "DATABASE";
    let setting = match file.text(KEY) {
        // The imported manifest already names the database's Secret.
        None if node.validator_field("database").is_object() => return Ok(()),
        setting => setting.unwrap_or("sqlite3://stellar.db"),
    };

    let reference = match setting.split_once("://") {
        _ if setting.starts_with(FILE_PREFIX) => reuse_or_add_secret(setting, SecretKind::Database, KEY, node),
        Some(("sqlite3", path)) => {
            if node.take_field("validatorConfig.database").is_some() {
                node.record_dropped("spec.database", "the node's config names an SQLite database");
            }
            node.paths
                .extend(sqlite_files(path).into_iter().zip(sqlite_files(DATABASE)));
            return Ok(());
        }
        Some(("postgresql" | "postgres", rest)) => {
            let keywords = postgres::keywords(setting).unwrap_or_else(|| rest.to_owned());
            if !postgres::is_well_formed(&keywords) {
                return Err(file.error(KEY, None, postgres::MALFORMED));
            }
            let keywords = replace_local_host(&keywords, node);
            node.store_secret(SecretKind::Database, KEY, &format!("postgresql://{keywords}"))
        }
        _ => {
            return Err(file.error(
                KEY,
                None,
                "DATABASE is not a supported connection string: it must start with sqlite3:// or postgresql://",
            ));
        }
    };

    node.set_validator_field("database", json!({ "secretKeyRef": reference }));
    Ok(())
}

/// Lists the files of an SQLite database, with the main file last, so that a partial copy does not look complete.
///
/// stellar-core keeps a second database, `stellar-misc.db`, next to `stellar.db` (`Database::getMiscDBName`).
fn sqlite_files(path: &str) -> Vec<String> {
    let misc = match path.rsplit_once('.') {
        Some((stem, extension)) => format!("{stem}-misc.{extension}"),
        None => format!("{path}-misc.db"),
    };
    let files = [&misc, path]
        .into_iter()
        .flat_map(|file| ["-shm", "-wal", ""].map(|end| format!("{file}{end}")));
    files.collect()
}

/// Returns the libpq connection string, with a placeholder for the host if that was local to the old machine or pod.
fn replace_local_host(keywords: &str, node: &mut ImportedNode) -> String {
    let value = |keyword: &str| postgres::value(keywords, keyword);
    // libpq connects to `hostaddr` if both are set.
    let host_key = if value("hostaddr").is_some() {
        "hostaddr"
    } else {
        "host"
    };
    let host = value(host_key).unwrap_or_default();
    dependencies::check_connection(value, node);

    if !host.split(',').all(hosts::is_local) {
        for name in host.split(',') {
            dependencies::check_host("DATABASE", name, node);
        }
        return keywords.to_owned();
    }

    node.add_note(if node.is_outside_kubernetes() {
        "PostgreSQL runs on the old node's machine. Make the database reachable from the new pod, and set its host in \
         secrets/database.env"
    } else {
        "DATABASE points to a PostgreSQL or proxy inside the old pod, which stops with that pod. Run the database \
         elsewhere, or add the proxy to spec.sidecars with restartPolicy: Always. Then set the host in \
         secrets/database.env"
    });

    let password = if value("password").is_none() {
        format!(" password={FILL_IN}")
    } else {
        String::new()
    };
    // Remove the old host. A quoted value is not matched, which is harmless: libpq uses the last value of a keyword.
    let other_keywords = format!(" {keywords} ").replace(&format!(" {host_key}={host} "), " ");
    format!("{}{password} {host_key}={FILL_IN}", other_keywords.trim())
}
