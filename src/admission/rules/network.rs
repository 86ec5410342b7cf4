//! A warning for a network whose name looks like a mistake: any text is the passphrase of some private network.

use crate::admission::verdict::Verdict;
use crate::core_config::sdf;
use crate::crd::Network;
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::edit_distance;
use crate::util::json::{Fields, Json};

/// Most edits between a name and a misspelt form of it.
const MOST_EDITS: usize = 2;
/// The names of SDF's networks, and how their passphrases begin.
const KNOWN: [(&str, &str); 5] = [
    ("mainnet", "public"),
    ("public", "public"),
    ("pubnet", "public"),
    ("testnet", "test sdf network"),
    ("futurenet", "test sdf future"),
];

/// Warns of a misspelt name, and of a single word as a passphrase.
pub(crate) fn check(spec: &Json<'_>, verdict: &mut Verdict) {
    if let Some(fields) = spec["network"].as_object() {
        verdict.error(FieldError::invalid("spec.network", of_map(fields, spec)));
        return;
    }
    let Some(text) = spec["network"].as_str().filter(|text| !text.is_empty()) else {
        return;
    };
    let network = Network::parse(text);
    warn_of_other_network(spec, &network, verdict);
    if !network.is_private() {
        return;
    }
    let is_named_custom = text.eq_ignore_ascii_case("custom");
    let passphrase = spec["customNetworkPassphrase"].as_str();
    if let Some(passphrase) = passphrase.filter(|_| is_named_custom) {
        verdict.warn(format!(
            "spec.network: {text:?} would be the passphrase, and customNetworkPassphrase is not read: write network: \
             {passphrase:?}"
        ));
    } else if let Some(stray) = stray(text) {
        verdict.warn(format!(
            "spec.network: {stray} part of the passphrase {text:?}, and every client would need the same: write the text alone"
        ));
    } else if let Some(name) = meant(text) {
        verdict.warn(format!(
            "spec.network: {text:?} becomes the passphrase of a private network: write {name} if you mean that"
        ));
    } else if !text.contains(' ') {
        verdict.warn(format!(
            "spec.network: {text:?} becomes the passphrase of a private network, and others may have chosen it, too: write one \
             that is yours alone, for example \"{text} of Example Org ; 2026\""
        ));
    }
}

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
            let mut texts = value.as_array().into_iter().flatten().chain([value]);
            if let Some(problem) = texts.find_map(|text| sdf::wrong_network_problem(text.as_str()?, network)) {
                verdict.warn(format!("spec.{block}.{field}: {problem}"));
            }
        }
    }
}

/// What to write in place of a map: other programs have the passphrase of a private network in one, or beside it. The
/// API server refuses it before the webhook sees it.
fn of_map(fields: &Fields<'_>, spec: &Json<'_>) -> String {
    let beside = spec["customNetworkPassphrase"].as_str();
    // { custom: { passphrase: … } }
    let inner = fields.values().filter_map(Json::as_object);
    let maps: Vec<_> = std::iter::once(fields).chain(inner).collect();
    let named = || maps.iter().find_map(|map| map.get("passphrase")?.as_str());
    // { testnet: {} }
    let known = || {
        fields
            .iter()
            .map(|(name, _)| &**name)
            .find(|name| !Network::parse(name).is_private())
    };
    let any = || maps.iter().flat_map(|map| map.values()).find_map(Json::as_str);
    let passphrase = beside.or_else(named).or_else(known).or_else(any);
    let passphrase = passphrase.unwrap_or("My Network ; 2026");
    format!("a map of fields is not the name of a network, nor a passphrase: write network: {passphrase:?}")
}

/// What YAML, a shell or an editor has added to a passphrase, as the beginning of a sentence.
fn stray(text: &str) -> Option<&'static str> {
    let is_quote = |sign: char| "\"'“”‘’".contains(sign);
    let is_unseen = |sign: char| (sign.is_whitespace() && sign != ' ') || matches!(sign, '\u{200b}' | '\u{feff}');
    if text.contains(['\n', '\r']) {
        Some("the line end becomes")
    } else if text.starts_with(is_quote) && text.ends_with(is_quote) {
        Some("the quotes become")
    } else if text.trim() != text || text.contains(is_unseen) {
        Some("a blank that is hard to see becomes")
    } else {
        text.contains(char::REPLACEMENT_CHARACTER)
            .then_some("a character that was not saved as UTF-8 becomes")
    }
}

/// The known network whose name or passphrase this text is close to.
fn meant(text: &str) -> Option<&'static str> {
    let text = text.trim().to_lowercase();
    let is_close = |name: &str| edit_distance(&text, name, MOST_EDITS).is_some();
    let is_begun = |passphrase: &str| text.contains(' ') && text.starts_with(passphrase);
    let mut known = KNOWN.iter();
    let found = known.find(|(name, passphrase)| is_close(name) || is_begun(passphrase));
    found.map(|(name, _)| *name)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn warnings(spec: &Value) -> Vec<String> {
        let mut verdict = Verdict::default();
        check(&spec.into(), &mut verdict);
        assert_eq!(verdict.errors.len(), 0);
        verdict.warnings
    }

    #[test]
    fn a_name_that_looks_like_a_mistake_is_warned_of() {
        for (text, advice) in [
            ("tesnet", Some("write testnet if")),
            ("test-net", Some("write testnet if")),
            ("mainet", Some("write mainnet if")),
            ("Public Network", Some("write mainnet if")),
            ("Public Global Stellar Network", Some("write mainnet if")),
            ("Test SDF Network", Some("write testnet if")),
            ("future net", Some("write futurenet if")),
            ("custom", Some("yours alone")),
            ("standalone", Some("yours alone")),
            ("Ours ; 2026\n", Some("the line end becomes part")),
            ("\"Ours ; 2026\"", Some("the quotes become part")),
            ("“Ours ; 2026”", Some("the quotes become part")),
            ("Ours ; 2026 ", Some("a blank")),
            ("Ours\u{a0}; 2026", Some("a blank")),
            ("M\u{fffd}hle ; 2026", Some("UTF-8")),
            ("Ann's ; 2026", None),
            ("testnet", None),
            ("PUBLIC", None),
            ("", None),
            ("My Private Network ; 2026", None),
            ("Private test network", None),
        ] {
            let found = warnings(&json!({ "network": text }));
            assert_eq!(found.len(), usize::from(advice.is_some()), "{text}: {found:?}");
            assert!(
                found.iter().all(|one| one.contains(advice.unwrap_or_default())),
                "{found:?}"
            );
        }
        let found = warnings(&json!({ "network": "Custom", "customNetworkPassphrase": "Ours ; 2026" }));
        assert!(found[0].ends_with("write network: \"Ours ; 2026\""), "{found:?}");
    }

    #[test]
    fn a_map_gets_the_one_line_to_write() {
        for (spec, line) in [
            (
                json!({ "network": { "custom": "Ours ; 2026" } }),
                "network: \"Ours ; 2026\"",
            ),
            (
                json!({ "network": { "custom": { "passphrase": "Ours ; 2026" } } }),
                "network: \"Ours ; 2026\"",
            ),
            (
                json!({ "network": { "custom": null }, "customNetworkPassphrase": "Ours ; 2026" }),
                "network: \"Ours ; 2026\"",
            ),
            (json!({ "network": { "testnet": null } }), "network: \"testnet\""),
            (json!({ "network": {} }), "network: \"My Network ; 2026\""),
        ] {
            let mut verdict = Verdict::default();
            check(&Json::from(&spec), &mut verdict);
            let said: Vec<String> = verdict.errors.iter().map(ToString::to_string).collect();
            assert!(said.len() == 1 && said[0].ends_with(line), "{said:?}");
        }
    }
}
