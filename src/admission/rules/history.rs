//! Validates `validatorConfig.history`, which says where a validator publishes its history archive.
//!
//! With `publish: Commands`, stellar-core runs the user's commands. With `publish: Volume`, the archive is on the
//! validator's volume and a `history` sidecar serves it. That mode needs enough disk space, and reserves a port and two
//! container names.

use super::pod::volumes::persistent_mounts;
use super::quantity::parse_quantity;
use super::storage;
use crate::admission::raw;
use crate::admission::verdict::Verdict;
use crate::core_config::archive_urls::command_port_problem;
use crate::core_config::{self, VOLUME_ARCHIVE, pitfalls};
use crate::crd::{BackupUrl, HistoryConfig, MIN_KEPT_LEDGERS, Network, Publish, ValidatorConfig};
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::{is_subdomain, not_a_name};
use crate::kubernetes::quantity::Quantity;
use crate::labels;
use crate::util::json::Json;

/// A smaller volume gets a warning unless its archive is pruned. `docs/archives.md` has the measurements.
const MIN_UNPRUNED_VOLUME_SIZE: &str = "10Gi";

/// Checks the validator's archive settings, including the default that applies when `history` is absent.
pub(crate) fn check(spec: &Json<'_>, config: &ValidatorConfig, verdict: &mut Verdict) {
    let network = raw::network(spec);
    if let Some(history) = &config.history {
        check_commands(history, &persistent_mounts(spec), verdict);
        check_credentials(history, verdict);
        check_pruning(&spec["validatorConfig"], history, verdict);
        check_backup(
            &spec["validatorConfig"]["history"]["backup"],
            history,
            &network,
            verdict,
        );
    }

    // `publish` is the mode in effect, even if `history` is absent.
    let (publish, warnings) = core_config::examine_archives(config, &network);
    for warning in warnings {
        verdict.warn(format!("spec.validatorConfig.quorumSet: {warning}"));
    }
    warn_of_redirects(config, verdict);
    // Only a warning, because a stored node may have such a URL, and its owner may well control that host.
    if let Some(problem) = config
        .history_archive_urls
        .iter()
        .find_map(|url| command_port_problem(url))
    {
        verdict.warn(format!("spec.validatorConfig.historyArchiveUrls: {problem}"));
    }

    if publish == Publish::Volume {
        let uses_reserved_archive_name = core_config::takes_name_of_volume(config);
        if uses_reserved_archive_name {
            verdict.error(FieldError::invalid(
                "spec.validatorConfig.coreConfig",
                format!(
                    "HISTORY.{VOLUME_ARCHIVE} has the name of the archive that the operator adds: rename your archive"
                ),
            ));
        }
        check_peer_port(spec, verdict);
        check_sidecars(spec, verdict);
        warn_of_unsuitable_storage(spec, verdict);
    }
}

/// Warns if only one of `historyArchiveUrls` and `enableHistoryArchive` is set.
pub(super) fn check_urls(raw_config: &Json<'_>, verdict: &mut Verdict) {
    let has_urls = raw_config["historyArchiveUrls"]
        .as_array()
        .is_some_and(|urls| !urls.is_empty());
    let warning = match (raw_config["enableHistoryArchive"] == true, has_urls) {
        (true, false) => {
            "history archives are enabled but none is named: list their URLs, or set enableHistoryArchive: false"
        }
        (false, true) => "the URLs are unused without enableHistoryArchive: set that field to true, or remove the URLs",
        (true, true) | (false, false) => return,
    };
    verdict.warn(format!("spec.validatorConfig.historyArchiveUrls: {warning}"));
}

/// `mounts` are the user's mount paths at which written files outlive the pod.
fn check_commands(history: &HistoryConfig, mounts: &[&str], verdict: &mut Verdict) {
    let field = "spec.validatorConfig.history.commands";
    let commands = match (&history.commands, history.publish) {
        (None, Publish::Commands) => {
            verdict.error(FieldError::required(
                field,
                "history.publish is Commands, but no commands are set: set get to a command such as `aws s3 cp \
                 s3://bucket/{0} {1}`, and put to a command such as `aws s3 cp {0} s3://bucket/{1}`",
            ));
            return;
        }
        (Some(_), Publish::Volume | Publish::None) => {
            verdict.error(FieldError::forbidden(
                field,
                "commands are used only if history.publish is Commands: set that mode, or remove the commands",
            ));
            return;
        }
        (None, _) => return,
        (Some(commands), Publish::Commands) => commands,
    };

    // `get` and `put` take a source and a destination. `mkdir` takes only a directory.
    for (name, text, placeholder_count) in [
        ("get", Some(&commands.get), 2),
        ("put", Some(&commands.put), 2),
        ("mkdir", commands.mkdir.as_ref(), 1),
    ] {
        let Some(text) = text else {
            continue;
        };
        if text.trim().is_empty() {
            let message = "the command is empty: set a command, with {0} for the source file and {1} for the \
                           destination (in mkdir, {0} is the directory)";
            verdict.error(FieldError::required(format!("{field}.{name}"), message));
        } else if let Some(problem) = core_config::command_problem(name, text, placeholder_count) {
            verdict.error(FieldError::invalid(format!("{field}.{name}"), problem));
        } else if let Some(warning) = pitfalls::command_warning(name, text, mounts) {
            verdict.warn(format!("{field}.{name}: {warning}"));
        }
    }
}

/// Warns about download commands that follow redirects.
///
/// An archive could redirect a download to stellar-core's command port, which accepts plain HTTP on loopback.
fn warn_of_redirects(config: &ValidatorConfig, verdict: &mut Verdict) {
    let commands = config.history.as_ref().and_then(|history| history.commands.as_ref());
    for (field, text) in [
        ("quorumSet", config.quorum_set.as_ref()),
        ("coreConfig", config.core_config.as_ref()),
        ("history.commands.get", commands.map(|commands| &commands.get)),
    ] {
        let lines = text.into_iter().flat_map(|text| text.lines());
        let mut command_lines = lines.filter(|line| line.contains("{0}"));
        if let Some(fix) = command_lines.find_map(redirect_fix) {
            verdict.warn(format!(
                "spec.validatorConfig.{field}: a download command follows redirects, so a malicious archive could send \
                 requests to stellar-core's command port: {fix}"
            ));
        }
    }
}

/// Returns advice if `line`, a command or a line of TOML, runs curl or wget with unrestricted redirects.
fn redirect_fix(line: &str) -> Option<&'static str> {
    if line.trim_start().starts_with('#') {
        return None;
    }

    if words(line).any(is_curl_location_flag) && runs_program(line, "curl") {
        let is_limited = line.contains("--proto-redir") || line.contains("--max-redirs 0");
        if !is_limited {
            return Some("remove curl's -L, or add --proto-redir =https");
        }
    } else if line.contains("wget") && runs_program(line, "wget") && !line.contains("--max-redirect") {
        return Some("use wget --max-redirect=0");
    }

    None
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split([' ', '"', '\''])
}

fn runs_program(line: &str, program: &str) -> bool {
    words(line).any(|word| word.rsplit('/').next() == Some(program))
}

/// Recognises `--location` and `-L`, which may be part of a group such as `-sfL`.
fn is_curl_location_flag(word: &str) -> bool {
    let is_short = word.starts_with('-') && word[1..].bytes().all(|byte| byte.is_ascii_alphabetic());
    word.starts_with("--location") || (is_short && word.contains('L'))
}

fn check_credentials(history: &HistoryConfig, verdict: &mut Verdict) {
    let field = "spec.validatorConfig.history.credentialsSecretRef";
    let Some(name) = &history.credentials_secret_ref else {
        return;
    };

    if history.publish != Publish::Commands {
        verdict.error(FieldError::forbidden(
            field,
            "these credentials are used only if history.publish is Commands: set that mode, or remove this field",
        ));
    } else if !is_subdomain(name) {
        verdict.error(FieldError::invalid(field, not_a_name(name, "Secret")));
    }
}

fn check_pruning(raw_config: &Json<'_>, history: &HistoryConfig, verdict: &mut Verdict) {
    let field = "spec.validatorConfig.history.keepLedgers";
    let keep_ledgers = &raw_config["history"]["keepLedgers"];
    let allowed = i64::from(MIN_KEPT_LEDGERS)..=i64::from(i32::MAX);
    if keep_ledgers.is_null() {
        return;
    }

    if history.publish != Publish::Volume {
        let message = "the operator prunes the archive only if history.publish is Volume: set that mode, or remove \
            this field";
        verdict.error(FieldError::forbidden(field, message));
    } else if !keep_ledgers
        .as_i64()
        .is_some_and(|keep_ledgers| allowed.contains(&keep_ledgers))
    {
        let message = format!(
            "{keep_ledgers} is out of range: use a number from {} to {}",
            allowed.start(),
            allowed.end()
        );
        verdict.error(FieldError::invalid(field, message));
    } else if raw_config["catchupComplete"] == true {
        verdict.warn(format!(
            "{field}: with catchupComplete, a validator with an empty volume replays all history, which fails unless \
             another archive has the pruned ledgers: remove keepLedgers or catchupComplete"
        ));
    }
}

fn check_backup(backup: &Json<'_>, history: &HistoryConfig, network: &Network, verdict: &mut Verdict) {
    let field = "spec.validatorConfig.history.backup";
    if backup.is_null() {
        return;
    }

    if !network.is_private() {
        let message = "a validator on a public network needs no backup, because it catches up from other validators' \
            archives: remove this field";
        verdict.error(FieldError::forbidden(field, message));
    } else if history.publish != Publish::Volume {
        let message = "a backup copies the archive on the volume, which exists only if history.publish is Volume: set \
            that mode, or remove this field";
        verdict.error(FieldError::forbidden(field, message));
    }

    if let Err(error) = backup["url"].as_str().unwrap_or_default().parse::<BackupUrl>() {
        verdict.error(FieldError::invalid(format!("{field}.url"), error.to_string()));
    }
    if let Some(name) = backup["credentialsSecretRef"].as_str()
        && !is_subdomain(name)
    {
        verdict.error(FieldError::invalid(
            format!("{field}.credentialsSecretRef"),
            not_a_name(name, "Secret"),
        ));
    }
}

fn check_peer_port(spec: &Json<'_>, verdict: &mut Verdict) {
    if spec["validatorConfig"]["peerPort"] == i64::from(labels::HISTORY_PORT) {
        verdict.error(FieldError::invalid(
            "spec.validatorConfig.peerPort",
            format!(
                "{} is the port of the container {:?} in the same pod: use another port, for example 11625",
                labels::HISTORY_PORT,
                labels::HISTORY_CONTAINER
            ),
        ));
    }
}

/// Refuses user sidecars that take a container name or the port that the archive on the volume needs.
fn check_sidecars(spec: &Json<'_>, verdict: &mut Verdict) {
    for (sidecar_index, sidecar) in raw::items(&spec["sidecars"]).enumerate() {
        let field = format!("spec.sidecars[{sidecar_index}]");
        let name = sidecar["name"].as_str().unwrap_or_default();
        if [labels::HISTORY_CONTAINER, labels::NEW_HIST_CONTAINER].contains(&name) {
            verdict.error(FieldError::duplicate(
                format!("{field}.name"),
                format!("{name:?} is reserved for a container of the operator: use another name"),
            ));
        }

        for (index, port) in raw::items(&sidecar["ports"]).enumerate() {
            if port["containerPort"] != i64::from(labels::HISTORY_PORT) {
                continue;
            }
            verdict.error(FieldError::duplicate(
                format!("{field}.ports[{index}].containerPort"),
                format!(
                    "{} is the port of the container {:?}: use another port",
                    labels::HISTORY_PORT,
                    labels::HISTORY_CONTAINER
                ),
            ));
        }
    }
}

fn warn_of_unsuitable_storage(spec: &Json<'_>, verdict: &mut Verdict) {
    if storage::uses_empty_dir(spec) {
        verdict.warn(
            "spec.storage.mode: with EmptyDir, the archive that this validator publishes is lost with each pod: use \
             PersistentVolume, or set validatorConfig.history.publish to None and read another validator's archive",
        );
        return;
    }

    let size = &spec["storage"]["size"];
    if let (Some(requested), Some(minimum)) = (parse_quantity(size), Quantity::parse(MIN_UNPRUNED_VOLUME_SIZE))
        && requested < minimum
        && spec["validatorConfig"]["history"]["keepLedgers"].is_null()
    {
        verdict.warn(format!(
            "spec.storage.size: {size} must also hold the archive that this validator publishes, which only grows \
             (even on an idle network, a {MIN_UNPRUNED_VOLUME_SIZE} volume runs out of inodes in three months): \
             increase the size, or set validatorConfig.history.keepLedgers"
        ));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::admission::fixtures::{validate_create, validator, with_config, with_spec};

    #[test]
    fn keep_ledgers_needs_an_archive_on_the_volume_and_at_least_1000() {
        #[rustfmt::skip]
        let cases = [
            ("minimum", "Volume", json!(1000), false, None),
            ("below the minimum", "Volume", json!(999), false, Some("use a number from 1000 to 2147483647")),
            ("above the maximum", "Volume", json!(1_i64 << 32), false, Some("out of range")),
            ("not a number", "Volume", json!("1d"), false, Some("out of range")),
            ("no archive", "None", json!(1000), false, Some("only if history.publish is Volume")),
            ("with catchupComplete", "Volume", json!(1000), true, Some("replays all history")),
        ];
        for (case, publish, keep_ledgers, catchup_complete, message) in cases {
            let mut node = with_spec(validator("a"), "storage/size", "1Gi");
            node["spec"]["validatorConfig"]["history"] = json!({ "publish": publish, "keepLedgers": keep_ledgers });
            node["spec"]["validatorConfig"]["catchupComplete"] = json!(catchup_complete);

            let verdict = validate_create(&node);

            // The message about `catchupComplete` is only a warning.
            assert_eq!(
                verdict.passes(),
                message.is_none() || catchup_complete,
                "{case}: {verdict:?}"
            );
            match message {
                Some(message) => assert!(format!("{verdict:?}").contains(message), "{case}: {verdict:?}"),
                None => assert!(verdict.warnings.is_empty(), "{case}: {verdict:?}"),
            }
        }
    }

    #[test]
    fn backup_needs_private_network_archive_on_the_volume_and_valid_fields() {
        #[rustfmt::skip]
        let cases = [
            ("valid", "A ; 2026", "Volume", "s3://a/b", "store", None),
            ("public network", "testnet", "Volume", "s3://a/b", "store", Some("public network")),
            ("no archive", "A ; 2026", "None", "s3://a/b", "store", Some("copies the archive")),
            ("HTTPS URL", "A ; 2026", "Volume", "https://a/b", "store", Some("AWS_ENDPOINT_URL")),
            ("invalid Secret name", "A ; 2026", "Volume", "s3://a/b", "A B", Some("backup.credentialsSecretRef")),
        ];
        for (case, network, publish, url, secret, error) in cases {
            let history = json!({ "publish": publish, "backup": { "url": url, "credentialsSecretRef": secret } });
            let node = with_config(with_spec(validator("a"), "network", network), "history", history);

            let verdict = validate_create(&node);

            assert_eq!(verdict.passes(), error.is_none(), "{case}: {verdict:?}");
            if let Some(error) = error {
                assert!(format!("{verdict:?}").contains(error), "{case}: {verdict:?}");
            }
        }
    }

    #[test]
    fn archive_url_that_could_reach_the_command_port_gets_warning() {
        for (url, is_warned) in [("http://h.example:11626", true), ("http://h.example:11629", false)] {
            let node = with_config(validator("a"), "historyArchiveUrls", json!([url]));

            let verdict = validate_create(&with_config(node, "enableHistoryArchive", true));

            assert!(verdict.passes(), "{url}: {verdict:?}");
            assert_eq!(verdict.warnings.concat().contains("command port"), is_warned, "{url}");
        }
    }

    /// A redirect could lead the command to stellar-core's own command port.
    #[test]
    fn archive_command_that_follows_redirects_gets_warning() {
        for (program, is_warned) in [
            ("curl -sf", false),
            ("curl -sfL", true),
            ("/usr/bin/curl --location", true),
            ("curl -L --max-redirs 1", true),
            ("curl -L --proto-redir =https", false),
            ("wget -q", true),
            ("wget --max-redirect=0", false),
            ("rsync -L", false),
        ] {
            let get = format!("{program} https://history.example/{{0}} -o {{1}}");
            let commands = json!({ "publish": "Commands", "commands": { "get": get, "put": "store {0} {1}" } });

            for (field, value) in [
                ("coreConfig", json!(format!("[HISTORY.a]\nget=\"{get}\""))),
                ("history", commands),
            ] {
                let warnings = validate_create(&with_config(validator("a"), field, value))
                    .warnings
                    .concat();

                assert_eq!(
                    warnings.contains("command port"),
                    is_warned,
                    "{program} in {field}: {warnings}"
                );
            }
        }
    }
}
