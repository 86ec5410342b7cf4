//! Names the programs, files and hosts that a config finds where it runs now, and that the new pod may lack. Pure.
//!
//! No note quotes a whole command or connection, which may hold a password.

use std::net::IpAddr;

use axum::http::Uri;
use toml::{Table, Value};

use super::node::ImportedNode;
use super::passwords::has_password;
use super::reader::{entries, string_field};
use crate::core_config::pod_paths::HISTORY_DIR;

/// The programs of the official image that archives use.
const IN_IMAGE: [&str; 10] = [
    "aws", "bash", "cp", "curl", "env", "mkdir", "nice", "sh", "timeout", "true",
];
/// Programs that run the one in their arguments, and those of their options that take a value.
const WRAPPERS: [&str; 8] = ["bash", "env", "ionice", "nice", "sh", "sshpass", "sudo", "timeout"];
const WITH_VALUE: [&str; 7] = ["-f", "-g", "-k", "-p", "-P", "-s", "-u"];
/// Options with which a program reads a file of its user.
const OF_HOME: [(&str, &str); 3] = [
    ("--profile", "~/.aws"),
    ("AWS_PROFILE", "~/.aws"),
    ("--netrc", "~/.netrc"),
];
/// Options whose value is a file, even without a directory.
const OF_FILE: [&str; 4] = ["--ca-bundle", "--cacert", "--config", "--netrc-file"];
/// The keywords of libpq that name a file.
const OF_LIBPQ: [&str; 6] = ["passfile", "sslcert", "sslcrl", "sslcrldir", "sslkey", "sslrootcert"];

/// Names what the keys other than archives and the database need.
pub(super) fn check_config(config: &Table, node: &mut ImportedNode) {
    for (key, value) in config {
        match (key.as_str(), value) {
            ("KNOWN_PEERS" | "PREFERRED_PEERS" | "VALIDATORS", _) => {
                let addresses = entries(config, key)
                    .iter()
                    .filter_map(|entry| entry.as_str().or(string_field(entry, "ADDRESS")));
                addresses.for_each(|given| address(key, given, node));
            }
            ("NTP_DRIFT_CHECK_SERVER", Value::String(name)) => address(key, name, node),
            ("HTTP_QUERY_PORT", Value::Integer(port @ 1..)) => {
                node.add_note(format!(
                    "{key} {port} listens on localhost of the new pod, which only a sidecar reaches"
                ));
            }
            (_, Value::String(path)) if key.ends_with("_FILE") && !path.is_empty() => file(key, path, node),
            _ => {}
        }
    }
}

/// Names what a command of an archive needs.
pub(super) fn check_command(place: &str, command: &str, node: &mut ImportedNode) {
    let programs = programs(command);
    for program in &programs {
        let name = ["/usr/bin/", "/bin/"]
            .iter()
            .find_map(|directory| program.strip_prefix(directory))
            .unwrap_or(program);
        // A pod keeps its image.
        if node.is_on_machine() && !IN_IMAGE.contains(&name) {
            node.add_note(format!(
                "an archive needs {program} and its credentials in the pod: see docs/archives.md"
            ));
        } else if name.contains(['/', '.']) {
            file(place, program, node);
        }
    }
    let words: Vec<&str> = command.split_ascii_whitespace().collect();
    for (before, word) in words
        .iter()
        .zip(words.iter().skip(1))
        .filter(|(_, word)| !programs.contains(word))
    {
        let (option, value) = word
            .split_once('=')
            .filter(|(option, _)| !option.contains('/'))
            .unwrap_or((before, word));
        let value = value
            .split('{')
            .next()
            .unwrap_or_default()
            .trim_start_matches('@')
            .trim_start_matches("file://");
        let is_path =
            ["/", "./", "../", "~/"].iter().any(|start| value.starts_with(start)) || OF_FILE.contains(&option);
        // A key in base64 can begin with a slash.
        let is_secret =
            has_password(&format!(" {before} {word} ")) && !value.contains('.') && !value.starts_with("/etc/");
        if let Some((_, path)) = OF_HOME.iter().find(|(known, _)| known == word || *known == option) {
            file(place, path, node);
        }
        if value.contains("http://")
            || value.contains("https://")
            || value.starts_with("localhost")
            || value.starts_with("127.")
        {
            address(place, value.split('?').next().unwrap_or_default(), node);
        } else if is_path
            && !is_secret
            && value.len() > 1
            && value != "/dev/null"
            && !value.starts_with(&format!("{HISTORY_DIR}-"))
        {
            file(place, value, node);
        }
    }
}

/// The first word of a command, and the programs that it runs in turn.
pub(super) fn programs(command: &str) -> Vec<&str> {
    let (mut found, mut words) = (Vec::new(), command.split_ascii_whitespace());
    while let Some(word) = words.next() {
        if WITH_VALUE.contains(&word) {
            words.next();
        } else if !word.contains(['=', '{'])
            && !word.starts_with(|sign: char| sign == '-' || sign.is_ascii_digit() && !found.is_empty())
        {
            found.push(word);
            if !WRAPPERS.contains(&word.rsplit('/').next().unwrap_or(word)) {
                break;
            }
        }
    }
    found
}

/// Names what a connection to PostgreSQL needs. `value` gives that of a keyword.
pub(super) fn check_connection<'a>(value: impl Fn(&str) -> Option<&'a str>, node: &mut ImportedNode) {
    for keyword in OF_LIBPQ {
        if let Some(path) = value(keyword).filter(|path| !["", "system"].contains(path)) {
            file(&format!("{keyword} of DATABASE"), path, node);
        }
    }
    if value("sslmode").is_some_and(|mode| mode.starts_with("verify-")) && value("sslrootcert").is_none() {
        file("sslmode of DATABASE", "~/.postgresql/root.crt", node);
    }
    if value("service").is_some() {
        file("service of DATABASE", "~/.pg_service.conf", node);
    }
    if node.is_on_machine()
        && ["password", "passfile", "sslcert"]
            .iter()
            .all(|keyword| value(keyword).is_none())
    {
        node.add_note(
            "DATABASE has no password: if that comes from ~/.pgpass or PGPASSWORD, add it to secrets/database.env",
        );
    }
}

fn file(place: &str, path: &str, node: &mut ImportedNode) {
    if node.keeps_path(path) {
        return;
    }
    let doubt = if node.is_on_machine() {
        ""
    } else {
        " unless the image has it"
    };
    node.add_note(format!(
        "{place} needs {path}, which the new pod lacks{doubt}: mount it with spec.volumes (docs/platforms.md), and write its new path"
    ));
}

/// Takes `HOST`, `HOST:PORT` or a URL.
fn address(place: &str, given: &str, node: &mut ImportedNode) {
    if let Some(name) = given.parse::<Uri>().ok().as_ref().and_then(Uri::host) {
        check_host(place, name, node);
    }
}

pub(super) fn check_host(place: &str, name: &str, node: &mut ImportedNode) {
    let is_short = !name.contains(['.', ':']) || name.ends_with(".docker.internal");
    if is_local(name) {
        node.add_note(format!(
            "{place} names {name}, which will be the new pod itself: write an address that the pod reaches"
        ));
    } else if is_short && node.is_on_machine() {
        node.add_note(format!(
            "{place} names the host {name}: check that the cluster resolves it, or write its full name"
        ));
    }
}

/// Whether a host, or the directory of a socket, means the machine of the caller.
pub(super) fn is_local(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    address.is_ok_and(|address| address.is_loopback() || address.is_unspecified())
        || host.is_empty()
        || host.starts_with(['/', '@'])
        || host.split('.').any(|label| label.eq_ignore_ascii_case("localhost"))
}
