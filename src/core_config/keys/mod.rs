//! Checks the top-level keys of a config against the keys that a version of stellar-core accepts.
//!
//! `keys.tsv` lists each key with its releases and its type, extracted from `Config::processConfig` of each release
//! since 19. stellar-core exits on a key that it does not know, so such a key is an error.
//!
//! A [`Keys`] value identifies the version to check against, and displays as, for example, "stellar-core 26.0.1". A
//! version is *fully known* if the table has all of its keys. For other versions, a plausible key gets only a warning.
//! That includes the *provisional* release, whose keys were read from a development version.
//!
//! | module | what it is for |
//! |---|---|
//! | `table` | `keys.tsv`, and whether a version knows a key |
//! | `values` | valid values of a single key: type and further rules |
//! | `invariants` | the invariants that a pattern of INVARIANT_CHECKS enables |
//! | `combinations` | rules about several keys |

mod combinations;
mod invariants;
#[cfg(test)]
mod key_tests;
mod table;
mod values;

use toml::Value;

use super::Keys;
use table::Row;

pub(super) use combinations::problems as problems_together;
pub(super) use table::{KeySupport, key_support, provisional_release, releases};

/// The keys that the operator sets and `coreConfig` may not contain, each with advice for the user.
#[rustfmt::skip]
const RESERVED_KEYS: &[(&str, &str)] = &[
    ("BUCKET_DIR_PATH", "the operator puts the buckets on the validator's volume"),
    ("CATCHUP_COMPLETE", "set spec.validatorConfig.catchupComplete"),
    ("DATABASE", "the operator puts the database on the validator's volume"),
    ("HOME_DOMAINS", "move it to spec.validatorConfig.quorumSet"),
    ("HTTP_PORT", "the HTTP port is always 11626 on localhost"),
    ("KNOWN_PEERS", "list your own peers in spec.validatorConfig.knownPeers"),
    ("LOG_FILE_PATH", "the log goes to the container's output"),
    ("NETWORK_PASSPHRASE", "set spec.network"),
    ("NODE_HOME_DOMAIN", "set spec.validatorConfig.homeDomain"),
    ("NODE_IS_VALIDATOR", "spec.nodeType determines its value"),
    ("NODE_SEED", "name a Secret in spec.validatorConfig.seedSecretRef"),
    ("PEER_PORT", "set spec.validatorConfig.peerPort"),
    ("PUBLIC_HTTP_PORT", "the HTTP port has no authentication, so it stays on localhost"),
    ("QUORUM_SET", "move it to spec.validatorConfig.quorumSet"),
    ("VALIDATORS", "move it to spec.validatorConfig.quorumSet"),
];

/// A longer key is neither plausible nor quoted in messages. The longest known key has 56 characters.
const MAX_KEY_LENGTH: usize = 128;

/// Keys that `quorumSet` may contain.
pub(crate) const QUORUM_KEYS: [&str; 6] = [
    "QUORUM_SET",
    "VALIDATORS",
    "HOME_DOMAINS",
    "NODE_NAMES",
    "UNSAFE_QUORUM",
    "FAILURE_SAFETY",
];

/// Returns advice if the key is reserved for the operator, or `None` if the user may set it.
pub(crate) fn reserved_key_advice(key: &str) -> Option<&'static str> {
    RESERVED_KEYS
        .iter()
        .find(|(reserved, _)| *reserved == key)
        .map(|(_, advice)| *advice)
}

/// Returns `true` if any release of stellar-core knows this key.
pub(super) fn is_known(key: &str) -> bool {
    !table::rows(key).is_empty()
}

/// Returns `true` if an unknown key could belong to a newer release, because it is well formed and is no obvious typo.
fn may_be_new(key: &str) -> bool {
    !is_known(key)
        && is_upper_snake_case(key)
        && key.len() <= MAX_KEY_LENGTH
        && table::similar_keys(key).next().is_none()
}

/// Returns `true` if `text` is spelt like stellar-core's keys and XDR enumerators.
fn is_upper_snake_case(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_')
}

/// Returns the problems of one top-level key and its value.
pub(super) fn problems(key: &str, value: &Value, version: Keys) -> Vec<String> {
    let problem = match key_support(key, version) {
        KeySupport::Known(rows) => return values::problems(rows, value, version),
        // In the next three cases, stellar-core may well accept the key, so `warning` reports it instead.
        KeySupport::Unknown if !version.is_fully_known() && may_be_new(key) => return Vec::new(),
        KeySupport::TestsOnly | KeySupport::AddedIn(_) if !version.is_fully_known() => return Vec::new(),
        KeySupport::ProvisionallyRemovedIn(_) => return Vec::new(),
        KeySupport::Unknown => unknown_key_message(key, version),
        KeySupport::TestsOnly => {
            format!("{version} knows {key} only in test builds, and would not start: remove it")
        }
        KeySupport::AddedIn(since) => format!(
            "{version} does not know {key}, added in {since}, and would not start: {}",
            replacement_advice(key, version)
        ),
        KeySupport::RemovedIn(release) => format!(
            "{version} does not know {key}, removed in {release}, and would not start: {}",
            replacement_advice(key, version)
        ),
    };
    vec![problem]
}

/// Advises on an unusable key. Keys often gain or lose the `EXPERIMENTAL_` prefix, so the other spelling may work.
fn replacement_advice(key: &str, version: Keys) -> String {
    const PREFIX: &str = "EXPERIMENTAL_";

    let other = match key.strip_prefix(PREFIX) {
        Some(stable_name) => stable_name.to_owned(),
        None => format!("{PREFIX}{key}"),
    };
    if let KeySupport::Known(rows) = key_support(&other, version)
        && rows.last().is_some_and(|row| !row.is_ignored())
    {
        format!("use {other}")
    } else {
        "remove it".to_owned()
    }
}

/// Returns a warning about a key that is not refused, but may be unknown, ignored or dependent on a file.
pub(super) fn warning(key: &str, value: &Value, version: Keys) -> Option<String> {
    let advice = "check that your version supports it, because stellar-core does not start with an unknown key";
    match key_support(key, version) {
        KeySupport::Unknown if !version.is_fully_known() && may_be_new(key) => {
            let newest = releases().last().map_or_default(ToString::to_string);
            Some(format!(
                "{key} is not a key of stellar-core {newest} or older, but may exist in a newer release: {advice}"
            ))
        }
        KeySupport::AddedIn(since) if !version.is_fully_known() => Some(format!(
            "{key} was added in stellar-core {since}, and this version might not know it: {advice}"
        )),
        KeySupport::TestsOnly if !version.is_fully_known() => Some(format!(
            "{key} is known only to builds of stellar-core for tests: {advice}"
        )),
        KeySupport::ProvisionallyRemovedIn(release) => Some(format!(
            "{key} was removed in a development version of stellar-core {release}: {advice}"
        )),
        KeySupport::Known(rows) => {
            let newest_row = rows.last()?;
            known_key_warning(key, value, newest_row, version)
        }
        KeySupport::Unknown | KeySupport::TestsOnly | KeySupport::AddedIn(_) | KeySupport::RemovedIn(_) => None,
    }
}

fn known_key_warning(key: &str, value: &Value, newest_row: &Row, version: Keys) -> Option<String> {
    // With an image tag such as `latest`, the version may or may not still have a key that was removed.
    let is_unrecognised_version = version == Keys::PerhapsMore;
    if is_unrecognised_version && let Some(release) = newest_row.until() {
        return Some(format!(
            "{key} was removed in stellar-core {release}: {}, unless your image runs an older release",
            replacement_advice(key, version)
        ));
    }

    if newest_row.is_ignored() {
        return Some(format!("{version} ignores {key}: {}", replacement_advice(key, version)));
    }

    let path = values::required_file(key, value)?;
    Some(format!(
        "{key} names the file {path:?}, and stellar-core does not start without that file: make sure that it is in the \
         image, on the volume below /data, or in spec.volumeMounts"
    ))
}

fn unknown_key_message(key: &str, version: Keys) -> String {
    if key.len() > MAX_KEY_LENGTH {
        let length = key.len();
        return format!("{version} knows no key of {length} characters and would not start: remove it");
    }

    let suggestion = table::similar_keys(key).find(|name| matches!(key_support(name, version), KeySupport::Known(_)));
    let advice = match suggestion {
        Some(name) => format!("did you mean {name}?"),
        None => "remove it (stellar-core's example config lists the known keys)".to_owned(),
    };
    format!("{version} knows no key {key:?} and would not start: {advice}")
}

/// Describes a value for an error message. A string is never quoted, because it may be a password.
pub(super) fn describe_value(value: &Value) -> String {
    match value {
        Value::Integer(_) | Value::Float(_) | Value::Boolean(_) | Value::Datetime(_) => value.to_string(),
        Value::String(_) => "a string".to_owned(),
        Value::Array(_) => "an array".to_owned(),
        Value::Table(_) => "a table".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core_config::fixtures::assert_only_message;

    fn problems_when_true(key: &str, keys: Keys) -> Vec<String> {
        problems(key, &Value::Boolean(true), keys)
    }

    #[test]
    fn key_table_lists_all_reserved_and_quorum_keys() {
        for (key, _) in RESERVED_KEYS {
            assert!(is_known(key), "{key}");
        }
        for key in QUORUM_KEYS {
            assert!(is_known(key), "{key}");
        }
    }

    #[test]
    fn unknown_key_is_refused_with_suggestion_of_similar_key() {
        for (key, expected) in [
            ("log_color", "did you mean LOG_COLOR?"),
            ("LOG_COLOUR", "did you mean LOG_COLOR?"),
            ("NOT_A_KEY", "remove it"),
            ("", "remove it"),
        ] {
            for version in [Keys::Listed, Keys::of("26.1.0")] {
                assert_only_message((key, version), &problems_when_true(key, version), Some(expected));
            }
        }
    }

    #[test]
    fn key_of_later_release_is_not_suggested() {
        let problems = problems_when_true("PARALLEL_LEDGER_APLY", Keys::of("24.0.0"));

        assert!(problems[0].contains("remove it"), "{problems:?}");
    }

    #[test]
    fn unknown_release_warns_about_unlisted_keys_but_refuses_typos() {
        let unlisted = ["NOT_A_KEY", "EMIT_LEDGER_CLOSE_META_EXT_V2"];
        let typos = [
            "log_color",
            "LOGCOLOR",
            "LOG_COLOUR",
            "PEER_PROT",
            "not_a_key",
            "NOT A KEY",
        ];
        let enabled = Value::Boolean(true);

        for version in [Keys::PerhapsMore, Keys::of("99.0.0"), Keys::of("26.9.0")] {
            for key in unlisted {
                assert_eq!(problems_when_true(key, version), [""; 0], "{version:?} {key}");
                assert!(warning(key, &enabled, version).is_some(), "{version:?} {key}");
            }
            for key in typos {
                assert_eq!(problems_when_true(key, version).len(), 1, "{version:?} {key}");
                assert_eq!(warning(key, &enabled, version), None, "{version:?} {key}");
            }
        }
    }

    #[test]
    fn accepted_key_gets_warning_when_ignored_or_possibly_unsupported() {
        let enabled = Value::Boolean(true);
        let number = Value::Integer(1);
        let path = Value::String("/data/p23.csv".to_owned());
        let empty = Value::String(String::new());

        #[rustfmt::skip]
        let cases = [
            ("EXPERIMENTAL_PARALLEL_LEDGER_APPLY", &enabled, "26.1.0", Some("use PARALLEL_LEDGER_APPLY")),
            ("EXPERIMENTAL_PARALLEL_LEDGER_APPLY", &enabled, "24.1.0", None),
            ("AUTOMATIC_MAINTENANCE_COUNT", &number, "26.1.0", Some("ignores AUTOMATIC_MAINTENANCE_COUNT: remove")),
            (
                "EXPERIMENTAL_BUCKETLIST_DB", &enabled, "latest",
                Some("was removed in stellar-core 23.0.0: remove it, unless"),
            ),
            ("IGNORE_MESSAGE_LIMITS_FOR_TESTING", &enabled, "latest", Some("builds of stellar-core for tests")),
            ("NTP_DRIFT_CHECK_SERVER", &path, "26.9.0", Some("was added in stellar-core 27.1.0")),
            ("LOG_COLOR", &enabled, "latest", None),
            ("LOG_COLOR", &enabled, "26.1.0", None),
            ("LOG_COLOR", &enabled, "99.0.0", None),
            ("PATH_TO_PROTOCOL_23_CORRUPTION_FILE", &path, "26.1.0", Some("without that file")),
            ("PATH_TO_PROTOCOL_23_CORRUPTION_FILE", &empty, "26.1.0", None),
        ];
        for (key, value, version, expected) in cases {
            let warning = warning(key, value, Keys::of(version));

            assert_only_message((key, value, version), warning.as_slice(), expected);
        }
    }

    /// Release 28 is provisional: the key table knows only its development version.
    #[test]
    fn provisional_release_accepts_added_keys_and_only_warns_about_others() {
        let added = "FORCE_OLD_STYLE_PREPARE_START_TRIGGER_TIMER";
        let removed = "EXPERIMENTAL_TRIGGER_TIMER";

        for (key, version, expected_warning) in [
            (added, "28.0.0", None),
            (added, "30.0.0", None),
            (removed, "27.1.0", None),
            (removed, "28.0.0", Some("development version of stellar-core 28.0.0")),
            ("KEY_OF_TOMORROW", "28.0.0", Some("may exist in a newer release")),
        ] {
            let version = Keys::of(version);
            let warning = warning(key, &Value::Boolean(true), version);

            assert_eq!(problems_when_true(key, version), [""; 0], "{key} {version}");
            assert_only_message((key, version), warning.as_slice(), expected_warning);
            let is_known = expected_warning.is_none().then_some(true);
            assert_eq!(version.knows(key), is_known, "{key} {version}");
        }

        let problems_before_release = problems_when_true(added, Keys::of("27.1.0"));
        assert!(problems_before_release.concat().contains("added in 28.0.0"));
        assert!(Keys::of("28").newer_warning().unwrap().contains("provisional"));
    }
}
