//! Finds the members of a validator's organisation: the `[[VALIDATORS]]` in its quorum set that share its home domain.

use std::collections::BTreeMap;

use super::{key_problem, tables};
use crate::core_config::document::{self, get_str};
use crate::crd::ValidatorConfig;

/// Maps the public key of each organisation member to its `NAME`. The validator itself may be included.
pub(crate) type Members = BTreeMap<String, String>;

/// Returns the organisation's members. The result is empty without a home domain or a readable `quorumSet`.
pub(crate) fn members(config: &ValidatorConfig) -> Members {
    let (Some(home_domain), Some(text)) = (&config.home_domain, &config.quorum_set) else {
        return Members::new();
    };
    let document = document::parse_untrusted("quorumSet", text).unwrap_or_default();

    let mut members = Members::new();
    for entry in tables(&document, "VALIDATORS") {
        if get_str(entry, "HOME_DOMAIN") == Some(home_domain)
            && let Some(key) = get_str(entry, "PUBLIC_KEY")
            && key_problem(key).is_none()
        {
            let name = get_str(entry, "NAME").unwrap_or_default();
            members.insert(key.to_owned(), name.to_owned());
        }
    }
    members
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const KEY_A: &str = "GBI2KINHSPOFB5ALF2YS62TGG4QFTOSODEPR5YOEJ5MN7DK3W4A2BA2I";
    const KEY_B: &str = "GAR66O2DGVMK2YQASQ3VJRNIR7PMFZZFNR6A67C7SYB2WRUJ6BYMV4QE";

    #[test]
    fn members_are_validators_with_same_home_domain_and_valid_key() {
        let entry =
            |name, domain, key| format!("[[VALIDATORS]]\nNAME='{name}'\nHOME_DOMAIN='{domain}'\nPUBLIC_KEY='{key}'\n");
        let set =
            entry("one", "a.example", KEY_A) + &entry("two", "b.example", KEY_B) + &entry("x", "a.example", "G,G");
        let windows_set = format!("\u{feff}{}", set.replace('\n', "\r\n"));

        for (case, home_domain, quorum_set, expected_names) in [
            ("one valid and one invalid key", Some("a.example"), set.as_str(), "one"),
            ("byte order mark and CRLF", Some("b.example"), &windows_set, "two"),
            ("domain without entries", Some("c.example"), &set, ""),
            ("no home domain", None, &set, ""),
            ("invalid TOML", Some("a.example"), "[[", ""),
        ] {
            let config = json!({ "homeDomain": home_domain, "quorumSet": quorum_set });

            let members = members(&serde_json::from_value(config).unwrap());

            assert_eq!(members.into_values().collect::<String>(), expected_names, "{case}");
        }
    }
}
