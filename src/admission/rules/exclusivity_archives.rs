//! Two validators never publish to one archive: each overwrites the other's state, which can lose history.

use kube::ResourceExt as _;

use crate::admission::context::Context;
use crate::admission::verdict::Verdict;
use crate::core_config::{self, pod_paths};
use crate::crd::ValidatorConfig;
use crate::kubernetes::field_error::FieldError;
use crate::util::json::Json;

/// Most archives of the validator that are compared, and most `coreConfig`s of others that are parsed, in one review.
const MAX_COMPARED: usize = 16;

/// Refuses a validator whose `put` writes where that of another one in its namespace does, unless one is suspended.
pub(super) fn check(node: &Json<'_>, config: &ValidatorConfig, context: &dyn Context, verdict: &mut Verdict) {
    let archives = core_config::writable_archives(config.history.as_ref(), config.core_config.as_deref());
    let own = archives.iter().take(MAX_COMPARED);
    let mut own: Vec<_> = own
        .filter_map(|(name, commands)| Some((name, destination(&commands.put)?)))
        .collect();
    if own.is_empty() || node["spec"]["suspended"] == true {
        return;
    }
    let (metadata, mut parsed) = (&node["metadata"], 0);
    context.each_validator(metadata["namespace"].as_str().unwrap_or_default(), &mut |other| {
        let is_other = other.metadata.name.as_deref() != metadata["name"].as_str();
        let runs = !other.spec.suspended && other.metadata.deletion_timestamp.is_none();
        let Some(theirs) = other.spec.validator_config.as_ref().filter(|_| is_other && runs) else {
            return;
        };
        let mentions = |text: &&str| {
            own.iter()
                .any(|(_, words)| words.iter().all(|word| text.contains(word)))
        };
        let text = theirs
            .core_config
            .as_deref()
            .filter(|_| parsed < MAX_COMPARED)
            .filter(mentions);
        parsed += usize::from(text.is_some());
        for (_, commands) in core_config::writable_archives(theirs.history.as_ref(), text) {
            let place = destination(&commands.put);
            for (name, _) in own.extract_if(.., |(_, words)| Some(&*words) == place.as_ref()) {
                verdict.error(in_use(name, config, &other.name_any()));
            }
        }
    });
}

/// The words of a `put` that say where it writes; `None` for a path in the validator's own pod.
///
/// These are the word with `{1}` and the URLs, such as that of an endpoint. Where that word names no place, as in
/// `upload {0} {1}`, any word may.
pub(crate) fn destination(put: &str) -> Option<Vec<&str>> {
    let words: Vec<&str> = put.split_ascii_whitespace().collect();
    let target = words
        .iter()
        .copied()
        .find(|word| word.contains("{1}"))
        .unwrap_or_default();
    if target.contains(':') {
        let urls = words.iter().filter(|word| word.contains("://") && **word != target);
        let urls = urls.filter_map(|word| word.rsplit('=').next());
        return Some(urls.chain([target]).collect());
    }
    let is_below = |dir: &str| target.strip_prefix(dir).is_some_and(|rest| rest.starts_with('/'));
    let is_relative_copy =
        !target.starts_with('/') && matches!(words.first()?.rsplit('/').next()?, "cp" | "mv" | "install" | "rsync");
    (!is_below(pod_paths::DATA_DIR) && !is_below("/tmp") && !is_relative_copy).then_some(words)
}

/// The message does not quote the command, which may hold a token.
fn in_use(name: &str, config: &ValidatorConfig, other: &str) -> FieldError {
    let has_commands = config
        .history
        .as_ref()
        .is_some_and(|history| history.commands.is_some());
    let (field, put) = match has_commands && name == core_config::COMMANDS_ARCHIVE {
        true => ("history.commands.put", "it".to_owned()),
        false => ("coreConfig", format!("HISTORY.{name}.put")),
    };
    FieldError::duplicate(
        format!("spec.validatorConfig.{field}"),
        format!(
            "{put} writes to the archive of validator {other:?}, and two publishers can lose history: write a path of its \
             own into get and put, or suspend one of the two"
        ),
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::admission::fixtures::{Known, validate, validator, with};

    fn by_commands(name: &str, put: &str) -> Value {
        let history = json!({ "publish": "Commands", "commands": { "get": "get {0} {1}", "put": put } });
        with(validator(name), "/spec/validatorConfig/history", &history)
    }

    fn in_core_config(name: &str, put: &str) -> Value {
        let text = format!("[HISTORY.far]\nget='get {{0}} {{1}}'\nput='{put}'");
        with(validator(name), "/spec/validatorConfig/coreConfig", &json!(text))
    }

    fn refused(node: &Value, old: Option<&Value>, other: &Value) -> Vec<String> {
        let errors = validate(node, old, &Known(vec![node.clone(), other.clone()])).errors;
        errors.into_iter().map(|error| error.field).collect()
    }

    #[test]
    fn two_validators_with_one_destination_are_refused() {
        let bucket = "aws s3 cp {0} s3://b/v/{1}";
        let at = |endpoint: &str| format!("{bucket} --endpoint-url{endpoint}");
        for (own, theirs, is_shared) in [
            (bucket, bucket, true),
            (bucket, "/bin/aws  s3 cp --quiet {0} s3://b/v/{1}", true),
            (bucket, "aws s3 cp {0} s3://b/v2/{1}", false),
            (&at(" https://a"), &at("=https://a"), true),
            (&at(" https://a"), &at(" https://b"), false),
            ("upload {0} {1}", "upload {0}  {1}", true),
            ("upload -c a {0} {1}", "upload -c b {0} {1}", false),
            ("cp {0} /shared/{1}", "cp {0} /shared/{1}", true),
            ("cp {0} /data/a/{1}", "cp {0} /data/a/{1}", false),
            ("cp {0} a/{1}", "cp {0} a/{1}", false),
        ] {
            for other in [by_commands("b", theirs), in_core_config("b", theirs)] {
                for (node, field) in [
                    (by_commands("a", own), "history.commands.put"),
                    (in_core_config("a", own), "coreConfig"),
                ] {
                    let expected = Vec::from_iter(is_shared.then(|| format!("spec.validatorConfig.{field}")));
                    assert_eq!(refused(&node, None, &other), expected, "{own} and {theirs}");
                }
            }
        }
    }

    #[test]
    fn a_suspended_validator_hands_its_archive_over_and_cannot_resume() {
        let [a, b] = ["a", "b"].map(|name| by_commands(name, "aws s3 cp {0} s3://b/{1}"));
        let suspended = with(a.clone(), "/spec/suspended", &json!(true));
        assert!(refused(&b, None, &suspended).is_empty() && refused(&suspended, Some(&a), &b).is_empty());
        assert_eq!(refused(&a, Some(&suspended), &b).len(), 1);
    }
}
