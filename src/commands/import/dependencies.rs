//! Warns about programs, files and hosts that an imported config depends on, and that the new pod may not have.
//!
//! The checks are heuristics, and only add notes to the node. Each note names the `location` of the setting in the
//! config. No note quotes a whole command or connection string, because either may contain a password.

use toml::{Table, Value};

use super::hosts::{host_of, is_local};
use super::node::ImportedNode;
use super::reader::{entries, string_field};
use crate::core_config::pod_paths::HISTORY_DIR;
use crate::util::passwords::has_password;

/// The programs in the official stellar-core image that archive commands commonly use.
const PROGRAMS_IN_IMAGE: [&str; 10] = [
    "aws", "bash", "cp", "curl", "env", "mkdir", "nice", "sh", "timeout", "true",
];
/// Programs that run another program, which is named in their arguments.
const WRAPPERS: [&str; 8] = ["bash", "env", "ionice", "nice", "sh", "sshpass", "sudo", "timeout"];
const WRAPPER_OPTIONS_WITH_VALUE: [&str; 7] = ["-f", "-g", "-k", "-p", "-P", "-s", "-u"];
/// Options that make a program read a file in the home directory, each with that file.
const HOME_FILE_OPTIONS: [(&str, &str); 3] = [
    ("--profile", "~/.aws"),
    ("AWS_PROFILE", "~/.aws"),
    ("--netrc", "~/.netrc"),
];
/// Options whose value is a file, even without a directory.
const FILE_OPTIONS: [&str; 4] = ["--ca-bundle", "--cacert", "--config", "--netrc-file"];
/// Programs that take an argument without a scheme for an HTTP URL.
const HTTP_CLIENTS: [&str; 2] = ["curl", "wget"];
/// The options of those programs whose value is a local file with a placeholder.
const TRANSFER_OPTIONS: [&str; 6] = ["-o", "-O", "-T", "--output", "--output-document", "--upload-file"];
/// Options of curl whose value is `HOST:PORT:` followed by the address to connect to instead.
const REDIRECT_OPTIONS: [&str; 2] = ["--connect-to", "--resolve"];
/// The keywords of libpq that name a file.
const LIBPQ_FILE_KEYWORDS: [&str; 6] = ["passfile", "sslcert", "sslcrl", "sslcrldir", "sslkey", "sslrootcert"];

/// Checks all config keys except the archive commands and the database.
pub(super) fn check_config(config: &Table, node: &mut ImportedNode) {
    for (key, value) in config {
        match (key.as_str(), value) {
            ("KNOWN_PEERS" | "PREFERRED_PEERS" | "VALIDATORS", _) => {
                let addresses = entries(config, key)
                    .iter()
                    .filter_map(|entry| entry.as_str().or(string_field(entry, "ADDRESS")));
                for address in addresses {
                    check_address(key, address, node);
                }
            }
            ("NTP_DRIFT_CHECK_SERVER", Value::String(name)) => check_address(key, name, node),
            ("HTTP_QUERY_PORT", Value::Integer(port @ 1..)) => {
                node.add_note(format!(
                    "{key} {port} listens on localhost in the new pod, so only a sidecar in that pod can connect to \
                     the port"
                ));
            }
            (_, Value::String(path)) if key.ends_with("_FILE") && !path.is_empty() => check_file(key, path, node),
            _ => {}
        }
    }
}

/// Checks the programs and the arguments of an archive command.
pub(super) fn check_command(location: &str, command: &str, node: &mut ImportedNode) {
    let programs = programs(command);
    for program in &programs {
        let name = ["/usr/bin/", "/bin/"]
            .iter()
            .find_map(|directory| program.strip_prefix(directory))
            .unwrap_or(program);
        // A node from outside Kubernetes moves to the official image, which may lack the program. A node that already
        // runs in a pod keeps its image, so it can lose only a script or binary that was mounted.
        if node.is_outside_kubernetes() && !PROGRAMS_IN_IMAGE.contains(&name) {
            node.add_note(format!(
                "an archive needs {program}, which the stellar-core image may lack: make the program and its \
                 credentials available in the new pod (docs/archives.md)"
            ));
        } else if name.contains(['/', '.']) {
            check_file(location, program, node);
        }
    }

    let program = programs.last().and_then(|program| program.rsplit('/').next());
    let is_http_client = program.is_some_and(|program| HTTP_CLIENTS.contains(&program));
    let words: Vec<&str> = command.split_ascii_whitespace().collect();
    for pair in words.windows(2) {
        let (previous, word) = (pair[0], pair[1]);
        if !programs.contains(&word) {
            check_argument(location, previous, word, is_http_client, node);
        }
    }
}

/// Checks whether an argument names a host or a file. The `previous` word may be the option that it belongs to.
fn check_argument(location: &str, previous: &str, argument: &str, is_http_client: bool, node: &mut ImportedNode) {
    let (option, value) = match argument.split_once('=') {
        Some((option, value)) if !option.contains(['/', ':']) => (option, value),
        _ => (previous, argument),
    };
    // Reduce a value such as `file:///archive/{0}`, or curl's `@/etc/headers`, to its path.
    let before_placeholder = value.split('{').next().unwrap_or_default().trim_matches(['"', '\'']);
    let has_placeholder = value.contains('{');
    let value = before_placeholder.trim_start_matches('@').trim_start_matches("file://");

    if let Some((_, path)) = HOME_FILE_OPTIONS
        .iter()
        .find(|(known, _)| *known == argument || *known == option)
    {
        check_file(location, path, node);
    }

    if names_file(option, value) {
        if !may_be_secret(previous, argument, value) && !is_provided_by_new_pod(value) {
            check_file(location, value, node);
        }
        return;
    }

    let address = match value.splitn(3, ':').nth(2) {
        Some(target) if REDIRECT_OPTIONS.contains(&option) => target,
        _ => value,
    };
    let is_url = match address.split_once("://") {
        Some((scheme, _)) => scheme.to_ascii_lowercase().contains("http"),
        None => is_http_client && has_placeholder && !TRANSFER_OPTIONS.contains(&option),
    };
    // Any other argument may be a bucket or a password, so only a local host is reported. A number such as the `0` in
    // `--retry 0` is no host.
    if is_url || (host_of(address).is_some_and(is_local) && address.parse::<f64>().is_err()) {
        check_address(location, address, node);
    }
}

fn names_file(option: &str, value: &str) -> bool {
    // An argument such as `/{0}` has been reduced to `/`, which names no file.
    if value.len() <= 1 {
        return false;
    }
    ["/", "./", "../", "~/"].iter().any(|start| value.starts_with(start)) || FILE_OPTIONS.contains(&option)
}

/// Returns `true` if an apparent path may be a base64 secret, as in `--token /x8Kq`, which no note may print.
fn may_be_secret(previous: &str, argument: &str, path: &str) -> bool {
    let is_real_path = path.contains('.') || path.starts_with("/etc/");
    if is_real_path {
        return false;
    }
    // `has_password` recognises an option such as `--token` only between spaces.
    has_password(&format!(" {previous} {argument} "))
}

fn is_provided_by_new_pod(path: &str) -> bool {
    // The import itself assigns the directories `history-2`, `history-3` and so on to additional local archives.
    path == "/dev/null" || path.starts_with(&format!("{HISTORY_DIR}-"))
}

/// Returns the programs that a command runs, for example `timeout` and `aws` for `timeout 60 aws s3 cp {0} {1}`.
pub(super) fn programs(command: &str) -> Vec<&str> {
    let mut programs = Vec::new();
    let mut words = command.split_ascii_whitespace();

    while let Some(word) = words.next() {
        if WRAPPER_OPTIONS_WITH_VALUE.contains(&word) {
            words.next();
            continue;
        }

        let is_numeric_argument = !programs.is_empty() && word.starts_with(|first: char| first.is_ascii_digit());
        // Skip a wrapper's own arguments, such as `AWS_PROFILE=a`, `-c` or `60`, and the placeholders.
        if word.contains(['=', '{']) || word.starts_with('-') || is_numeric_argument {
            continue;
        }

        programs.push(word);
        if !WRAPPERS.contains(&word.rsplit('/').next().unwrap_or(word)) {
            break;
        }
    }

    programs
}

/// Checks a PostgreSQL connection. `value` returns the value of a libpq keyword, such as `sslmode`.
pub(super) fn check_connection(value: impl Fn(&str) -> Option<String>, node: &mut ImportedNode) {
    for keyword in LIBPQ_FILE_KEYWORDS {
        // Neither value names a file: an empty value selects the default, and `system` the system's trusted roots.
        if let Some(path) = value(keyword).filter(|path| !["", "system"].contains(&path.as_str())) {
            check_file(&format!("{keyword} of DATABASE"), &path, node);
        }
    }

    // libpq reads these files implicitly.
    if value("sslmode").is_some_and(|mode| mode.starts_with("verify-")) && value("sslrootcert").is_none() {
        check_file("sslmode of DATABASE", "~/.postgresql/root.crt", node);
    }
    if value("service").is_some() {
        check_file("service of DATABASE", "~/.pg_service.conf", node);
    }

    let has_credentials = ["password", "passfile", "sslcert"]
        .iter()
        .any(|keyword| value(keyword).is_some());
    if node.is_outside_kubernetes() && !has_credentials {
        node.add_note(
            "DATABASE has no password: if the password comes from ~/.pgpass or PGPASSWORD, add it to \
             secrets/database.env",
        );
    }
}

fn check_file(location: &str, path: &str, node: &mut ImportedNode) {
    if node.new_pod_has_path(path) {
        return;
    }

    let caveat = if node.is_outside_kubernetes() {
        ""
    } else {
        " unless the image has it"
    };
    node.add_note(format!(
        "{location} needs {path}, which the new pod lacks{caveat}: mount it with spec.volumes (docs/platforms.md), \
         and update the path"
    ));
}

/// Checks the host of an address, which is `HOST`, `HOST:PORT` or a URL.
fn check_address(location: &str, address: &str, node: &mut ImportedNode) {
    if let Some(name) = host_of(address) {
        check_host(location, name, node);
    }
}

pub(super) fn check_host(location: &str, name: &str, node: &mut ImportedNode) {
    let needs_local_dns = !name.contains(['.', ':']) || name.ends_with(".docker.internal");
    if is_local(name) {
        node.add_note(format!(
            "{location} names {name}, which will point to the new pod itself: use an address that is reachable from \
             the pod"
        ));
    } else if needs_local_dns && node.is_outside_kubernetes() {
        node.add_note(format!(
            "{location} names the host {name}: check that the cluster resolves it, or use its fully qualified name"
        ));
    }
}
