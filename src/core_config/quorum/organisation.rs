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
