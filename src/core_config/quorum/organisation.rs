//! The validators that a spec counts as its own organisation: the `[[VALIDATORS]]` of its home domain.

use std::collections::BTreeMap;

use toml::Value;

use super::{key_problem, tables};
use crate::core_config::document;
use crate::crd::ValidatorConfig;

/// The `NAME` of each validator of an organisation, by its public key. The validator itself may be among them.
pub(crate) type Members = BTreeMap<String, String>;

/// Empty for a validator without a home domain, and for a quorum set that cannot be parsed.
pub(crate) fn members(config: &ValidatorConfig) -> Members {
    let (Some(home), Some(text)) = (&config.home_domain, &config.quorum_set) else {
        return Members::new();
    };
    let document = document::parse_untrusted("quorumSet", text).unwrap_or_default();
    let entries = tables(&document, "VALIDATORS").into_iter().filter_map(|entry| {
        let text = |field: &str| entry.get(field).and_then(Value::as_str);
        let key = text("PUBLIC_KEY").filter(|key| text("HOME_DOMAIN") == Some(home) && key_problem(key).is_none())?;
        Some((key.to_owned(), text("NAME").unwrap_or_default().to_owned()))
    });
    entries.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const OURS: &str = "GBI2KINHSPOFB5ALF2YS62TGG4QFTOSODEPR5YOEJ5MN7DK3W4A2BA2I";
    const THEIRS: &str = "GAR66O2DGVMK2YQASQ3VJRNIR7PMFZZFNR6A67C7SYB2WRUJ6BYMV4QE";

    #[test]
    fn only_valid_keys_of_the_own_home_domain_are_members() {
        let entry =
            |name, domain, key| format!("[[VALIDATORS]]\nNAME='{name}'\nHOME_DOMAIN='{domain}'\nPUBLIC_KEY='{key}'\n");
        let set =
            entry("one", "a.example", OURS) + &entry("two", "b.example", THEIRS) + &entry("x", "a.example", "G,G");
        for (home, set, names) in [
            (Some("a.example"), set.clone(), "one"),
            (
                Some("b.example"),
                format!("\u{feff}{}", set.replace('\n', "\r\n")),
                "two",
            ),
            (Some("c.example"), set.clone(), ""),
            (None, set, ""),
            (Some("a.example"), "[[".to_owned(), ""),
        ] {
            let config = serde_json::from_value(json!({ "homeDomain": home, "quorumSet": set })).unwrap();
            assert_eq!(members(&config).into_values().collect::<String>(), names, "{home:?}");
        }
    }
}
