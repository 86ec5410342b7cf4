//! Catches mistakes in `spec.network`.
//!
//! Any string that does not name a public network is the passphrase of a private network. A typo such as `tesnet` is
//! therefore valid, and would silently start a new network. These rules warn about values that look unintended.

use crate::admission::raw;
use crate::admission::verdict::Verdict;
use crate::core_config::sdf;
use crate::crd::Network;
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::edit_distance;
use crate::util::json::{Fields, Json};

/// The maximum edit distance at which a name still counts as a typo.
const MAX_TYPO_DISTANCE: usize = 2;

/// The names of the public networks, each with the start of its passphrase in lower case.
const PUBLIC_NETWORKS: [(&str, &str); 5] = [
    ("mainnet", "public"),
    ("public", "public"),
    ("pubnet", "public"),
    ("testnet", "test sdf network"),
    ("futurenet", "test sdf future"),
];

pub(crate) fn check(spec: &Json<'_>, verdict: &mut Verdict) {
    if let Some(fields) = spec["network"].as_object() {
        let passphrase = passphrase_from_map(fields, spec).unwrap_or("My Network ; 2026");
        let message =
            format!("must be a network name or a passphrase, not a map of fields: set network: {passphrase:?}");
        verdict.error(FieldError::invalid("spec.network", message));
        return;
    }
    let Some(text) = spec["network"].as_str().filter(|text| !text.is_empty()) else {
        return;
    };

    let network = Network::parse(text);
    warn_of_other_network(spec, &network, verdict);
    if network.is_private() {
        warn_of_unintended_passphrase(text, spec, verdict);
    }
}

fn warn_of_unintended_passphrase(text: &str, spec: &Json<'_>, verdict: &mut Verdict) {
    if text.eq_ignore_ascii_case("custom")
        && let Some(passphrase) = spec["customNetworkPassphrase"].as_str()
    {
        verdict.warn(format!(
            "spec.network: customNetworkPassphrase is ignored, so the word {text:?} itself would be the passphrase: \
             set network: {passphrase:?}"
        ));
    } else if let Some(stray) = describe_stray_characters(text) {
        verdict.warn(format!(
            "spec.network: {stray} part of the passphrase {text:?}, which every client must match exactly: remove the \
             stray characters"
        ));
    } else if let Some(name) = similar_public_network(text) {
        verdict.warn(format!(
            "spec.network: {text:?} becomes the passphrase of a private network: use {name} if you mean the public \
             network"
        ));
    } else if !text.contains(' ') {
        verdict.warn(format!(
            "spec.network: {text:?} becomes the passphrase of a private network, and others may have chosen the same \
             word: use a passphrase that is yours alone, for example \"{text} of Example Org ; 2026\""
        ));
    }
}

/// Warns about settings that name a validator or archive which SDF runs for a different network.
fn warn_of_other_network(spec: &Json<'_>, network: &Network, verdict: &mut Verdict) {
    const FIELDS: [&str; 5] = [
        "quorumSet",
        "coreConfig",
        "captiveCoreConfig",
        "knownPeers",
        "historyArchiveUrls",
    ];

    for block in ["validatorConfig", "horizonConfig", "sorobanConfig"] {
        let fields = spec[block].as_object().into_iter().flatten();
        for (field, value) in fields.filter(|(field, _)| FIELDS.contains(&&**field)) {
            // The value is either a list of strings or a single string.
            let mut texts = raw::items(value).chain([value]);
            if let Some(problem) = texts.find_map(|text| sdf::wrong_network_problem(text.as_str()?, network)) {
                verdict.warn(format!("spec.{block}.{field}: {problem}"));
            }
        }
    }
}

/// Guesses the intended value of a `spec.network` that is written as a map, as some other tools expect.
///
/// Only the `check` command gets here. In a cluster, the CRD's schema refuses a map before the webhook sees it.
fn passphrase_from_map<'a>(fields: &'a Fields<'a>, spec: &'a Json<'a>) -> Option<&'a str> {
    if let Some(passphrase) = spec["customNetworkPassphrase"].as_str() {
        return Some(passphrase);
    }

    // For example, `{ custom: { passphrase: … } }`.
    let inner = fields.values().filter_map(Json::as_object);
    let maps: Vec<_> = std::iter::once(fields).chain(inner).collect();
    if let Some(passphrase) = maps.iter().find_map(|map| map.get("passphrase")?.as_str()) {
        return Some(passphrase);
    }

    // For example, `{ testnet: {} }`.
    if let Some((name, _)) = fields.iter().find(|(name, _)| !Network::parse(name).is_private()) {
        return Some(name);
    }

    // Fall back to the first string, as in `{ name: testnet }`.
    maps.into_iter().flat_map(Fields::values).find_map(Json::as_str)
}

/// Describes characters that YAML, a shell or an editor probably added to a passphrase, as the start of a sentence.
fn describe_stray_characters(text: &str) -> Option<&'static str> {
    if text.contains(['\n', '\r']) {
        Some("the line end becomes")
    } else if text.starts_with(is_quote) && text.ends_with(is_quote) {
        Some("the quotes become")
    } else if text.trim() != text || text.contains(is_invisible) {
        Some("invisible whitespace becomes")
    } else if text.contains(char::REPLACEMENT_CHARACTER) {
        Some("a character that was not saved as UTF-8 becomes")
    } else {
        None
    }
}

fn is_quote(character: char) -> bool {
    "\"'“”‘’".contains(character)
}

/// Matches unusual whitespace, the zero-width space and the byte order mark.
fn is_invisible(character: char) -> bool {
    (character.is_whitespace() && character != ' ') || matches!(character, '\u{200b}' | '\u{feff}')
}

/// Returns the public network whose name or passphrase `text` resembles.
fn similar_public_network(text: &str) -> Option<&'static str> {
    let text = text.trim().to_lowercase();
    for (name, passphrase_start) in PUBLIC_NETWORKS {
        let resembles_name = edit_distance(&text, name, MAX_TYPO_DISTANCE).is_some();
        let resembles_passphrase = text.contains(' ') && text.starts_with(passphrase_start);
        if resembles_name || resembles_passphrase {
            return Some(name);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::admission::fixtures::assert_only_warning;

    fn warnings(spec: &Value) -> Vec<String> {
        let mut verdict = Verdict::default();
        check(&spec.into(), &mut verdict);
        assert_eq!(verdict.errors.len(), 0);
        verdict.warnings
    }

    #[test]
    fn network_name_that_looks_like_a_mistake_gets_warning() {
        for (network, advice) in [
            ("tesnet", Some("use testnet if")),
            ("test-net", Some("use testnet if")),
            ("mainet", Some("use mainnet if")),
            ("Public Network", Some("use mainnet if")),
            ("Public Global Stellar Network", Some("use mainnet if")),
            ("Test SDF Network", Some("use testnet if")),
            ("future net", Some("use futurenet if")),
            ("custom", Some("yours alone")),
            ("standalone", Some("yours alone")),
            ("Ours ; 2026\n", Some("the line end becomes part")),
            ("\"Ours ; 2026\"", Some("the quotes become part")),
            ("“Ours ; 2026”", Some("the quotes become part")),
            ("Ours ; 2026 ", Some("invisible whitespace")),
            ("Ours\u{a0}; 2026", Some("invisible whitespace")),
            ("M\u{fffd}hle ; 2026", Some("UTF-8")),
            ("Ann's ; 2026", None),
            ("testnet", None),
            ("PUBLIC", None),
            ("", None),
            ("My Private Network ; 2026", None),
            ("Private test network", None),
        ] {
            assert_only_warning(network, &warnings(&json!({ "network": network })), advice);
        }
    }

    #[test]
    fn custom_network_passphrase_field_gets_warning_with_the_line_to_write() {
        let warnings = warnings(&json!({ "network": "Custom", "customNetworkPassphrase": "Ours ; 2026" }));

        assert!(warnings[0].ends_with("set network: \"Ours ; 2026\""), "{warnings:?}");
    }

    #[test]
    fn network_written_as_a_map_is_refused_with_the_line_to_write() {
        #[rustfmt::skip]
        let cases = [
            ("passphrase as value", json!({ "network": { "custom": "Ours ; 2026" } }), "network: \"Ours ; 2026\""),
            ("nested passphrase", json!({ "network": { "custom": { "passphrase": "Ours ; 2026" } } }),
                "network: \"Ours ; 2026\""),
            ("separate passphrase", json!({ "network": { "custom": null }, "customNetworkPassphrase": "Ours ; 2026" }),
                "network: \"Ours ; 2026\""),
            ("public network", json!({ "network": { "testnet": null } }), "network: \"testnet\""),
            ("empty map", json!({ "network": {} }), "network: \"My Network ; 2026\""),
        ];
        for (case, spec, line) in cases {
            let mut verdict = Verdict::default();

            check(&Json::from(&spec), &mut verdict);

            assert_eq!(verdict.errors.len(), 1, "{case}: {verdict:?}");
            assert!(verdict.errors[0].to_string().ends_with(line), "{case}: {verdict:?}");
        }
    }
}
