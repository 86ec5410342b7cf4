//! Stops two validators from publishing to the same history archive.
//!
//! Each publisher would overwrite the other's state file, which can lose history. An archive is configured only as a
//! `put` command, such as `aws s3 cp {0} s3://bucket/{1}`, so the rule compares the words that identify the
//! destination.

use kube::ResourceExt as _;

use crate::admission::context::Context;
use crate::admission::raw;
use crate::admission::verdict::Verdict;
use crate::core_config::{self, pod_paths};
use crate::crd::ValidatorConfig;
use crate::kubernetes::field_error::FieldError;
use crate::util::json::Json;

/// Bounds the cost of a review. It limits both the archives compared and the other validators' `coreConfig`s parsed.
const MAX_COMPARED: usize = 16;

/// An archive outside the pod to which the reviewed validator publishes.
struct Archive<'a> {
    name: &'a str,
    destination: Vec<&'a str>,
}

impl Archive<'_> {
    /// Returns `false` if the text of `core_config` lacks a word of the destination, and so is not worth parsing.
    fn may_appear_in(&self, core_config: &str) -> bool {
        self.destination.iter().all(|word| core_config.contains(word))
    }
}

/// Refuses a validator that publishes to the same place as another in its namespace, unless either is suspended.
pub(super) fn check(node: &Json<'_>, config: &ValidatorConfig, context: &dyn Context, verdict: &mut Verdict) {
    let writable = core_config::writable_archives(config.history.as_ref(), config.core_config.as_deref());
    let mut archives = Vec::new();
    for (name, commands) in writable.iter().take(MAX_COMPARED) {
        if let Some(destination) = destination(&commands.put) {
            archives.push(Archive { name, destination });
        }
    }
    if archives.is_empty() || node["spec"]["suspended"] == true {
        return;
    }

    let mut parsed_configs = 0;
    context.each_validator(raw::namespace(node), &mut |other| {
        let is_same_node = other.metadata.name.as_deref() == node["metadata"]["name"].as_str();
        let is_active = !other.spec.suspended && other.metadata.deletion_timestamp.is_none();
        if is_same_node || !is_active {
            return;
        }
        let Some(other_config) = &other.spec.validator_config else {
            return;
        };

        // The other validator's `history` field is always compared. Its `coreConfig` is parsed only if it may match.
        let mut config_to_parse = None;
        if let Some(text) = other_config.core_config.as_deref()
            && parsed_configs < MAX_COMPARED
            && archives.iter().any(|archive| archive.may_appear_in(text))
        {
            config_to_parse = Some(text);
            parsed_configs += 1;
        }

        for (_, commands) in core_config::writable_archives(other_config.history.as_ref(), config_to_parse) {
            let Some(other_destination) = destination(&commands.put) else {
                continue;
            };
            // Removing the archive ensures that it is reported only once.
            for archive in archives.extract_if(.., |archive| archive.destination == other_destination) {
                verdict.error(archive_in_use(archive.name, config, &other.name_any()));
            }
        }
    });
}

/// Returns the words of a `put` command that identify where it writes, or `None` for a path private to the pod.
///
/// stellar-core replaces `{1}` with the file's name in the archive. For example:
///
/// - `aws s3 cp {0} s3://bucket/{1}` yields `s3://bucket/{1}`, preceded by any other URL, such as an endpoint.
/// - `upload {0} {1}` names no location, and yields the whole command.
/// - `cp {0} /tmp/{1}` yields `None`.
pub(crate) fn destination(put: &str) -> Option<Vec<&str>> {
    let words: Vec<&str> = put.split_ascii_whitespace().collect();
    let target = words
        .iter()
        .copied()
        .find(|word| word.contains("{1}"))
        .unwrap_or_default();

    let is_remote_target = target.contains(':');
    if is_remote_target {
        // Reduce a flag such as `--endpoint-url=https://…` to its value.
        let urls = words
            .iter()
            .filter(|word| word.contains("://") && **word != target)
            .filter_map(|word| word.rsplit('=').next());
        return Some(urls.chain([target]).collect());
    }

    // Each pod has its own working directory, data volume and `/tmp`. Any other path may be a shared mount.
    let program = words.first()?.rsplit('/').next()?;
    let is_relative_copy = !target.starts_with('/') && matches!(program, "cp" | "mv" | "install" | "rsync");
    if is_relative_copy || is_below(target, pod_paths::DATA_DIR) || is_below(target, "/tmp") {
        return None;
    }

    Some(words)
}

fn is_below(path: &str, dir: &str) -> bool {
    path.strip_prefix(dir).is_some_and(|rest| rest.starts_with('/'))
}

/// Builds the error without quoting the command, which may contain a token.
fn archive_in_use(name: &str, config: &ValidatorConfig, other: &str) -> FieldError {
    let has_commands = config
        .history
        .as_ref()
        .is_some_and(|history| history.commands.is_some());
    let (field, put) = if has_commands && name == core_config::COMMANDS_ARCHIVE {
        ("history.commands.put", "this command".to_owned())
    } else {
        ("coreConfig", format!("HISTORY.{name}.put"))
    };

    FieldError::duplicate(
        format!("spec.validatorConfig.{field}"),
        format!(
            "{put} writes to the archive of validator {other:?}, and an archive with two publishers can lose history: \
             use a separate path in this validator's get and put commands, or suspend one of the two validators"
        ),
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::admission::fixtures::{Known, NO_ERRORS, error_fields, validate, validator, with_config, with_spec};

    fn with_history_commands(name: &str, put: &str) -> Value {
        let history = json!({ "publish": "Commands", "commands": { "get": "get {0} {1}", "put": put } });
        with_config(validator(name), "history", history)
    }

    fn with_core_config_archive(name: &str, put: &str) -> Value {
        let text = format!("[HISTORY.far]\nget='get {{0}} {{1}}'\nput='{put}'");
        with_config(validator(name), "coreConfig", text)
    }

    /// Returns the refused fields of `node`, if `other` is in the same namespace.
    fn errors_beside(node: &Value, old: Option<&Value>, other: &Value) -> Vec<String> {
        error_fields(&validate(node, old, &Known(vec![node.clone(), other.clone()])))
    }

    #[test]
    fn validator_is_refused_when_another_publishes_to_the_same_archive() {
        let bucket = "aws s3 cp {0} s3://b/v/{1}";
        let at_endpoint = |endpoint: &str| format!("{bucket} --endpoint-url{endpoint}");

        #[rustfmt::skip]
        let cases = [
            ("same command", bucket, bucket, true),
            ("same bucket path", bucket, "/bin/aws  s3 cp --quiet {0} s3://b/v/{1}", true),
            ("another bucket path", bucket, "aws s3 cp {0} s3://b/v2/{1}", false),
            ("same endpoint", &at_endpoint(" https://a"), &at_endpoint("=https://a"), true),
            ("another endpoint", &at_endpoint(" https://a"), &at_endpoint(" https://b"), false),
            ("same unknown program", "upload {0} {1}", "upload {0}  {1}", true),
            ("other arguments", "upload -c a {0} {1}", "upload -c b {0} {1}", false),
            ("same shared directory", "cp {0} /shared/{1}", "cp {0} /shared/{1}", true),
            ("each pod's own volume", "cp {0} /data/a/{1}", "cp {0} /data/a/{1}", false),
            ("relative path", "cp {0} a/{1}", "cp {0} a/{1}", false),
        ];
        for (case, put, other_put, is_shared) in cases {
            for other in [
                with_history_commands("b", other_put),
                with_core_config_archive("b", other_put),
            ] {
                for (node, field) in [
                    (
                        with_history_commands("a", put),
                        "spec.validatorConfig.history.commands.put",
                    ),
                    (with_core_config_archive("a", put), "spec.validatorConfig.coreConfig"),
                ] {
                    let expected = is_shared.then_some(field);
                    assert_eq!(errors_beside(&node, None, &other), expected.as_slice(), "{case}");
                }
            }
        }
    }

    #[test]
    fn archive_of_suspended_validator_can_be_reused_but_then_it_cannot_resume() {
        let [old, successor] = ["a", "b"].map(|name| with_history_commands(name, "aws s3 cp {0} s3://b/{1}"));
        let suspended = with_spec(old.clone(), "suspended", true);

        assert_eq!(errors_beside(&suspended, Some(&old), &successor), NO_ERRORS, "suspend");
        assert_eq!(
            errors_beside(&successor, None, &suspended),
            NO_ERRORS,
            "create successor"
        );
        assert_eq!(errors_beside(&old, Some(&suspended), &successor).len(), 1, "resume");
    }
}
