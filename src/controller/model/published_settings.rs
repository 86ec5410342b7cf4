//! The settings of a running operator, as an annotation of each list of peers.
//!
//! `stellar-operator peers` makes the decisions of the operator again, and needs its settings for that. The lists are
//! in the namespaces of the validators, so whoever may view a validator can read them there, wherever the operator
//! runs. Whoever may edit a list can write other settings: they are believed only for its own namespace, and only by
//! `peers`.

use serde::{Deserialize, Serialize};

use super::options::{Options, Spacing};
use crate::kubernetes::names::is_dns_label;

/// Longest annotation to parse; the caches keep no longer one either.
const LONGEST: usize = 1024;

/// The settings that decisions depend on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PublishedSettings {
    /// The operator's own namespace, which has the slots.
    pub operator_namespace: String,
    pub options: Options,
}

/// The same with the settings that the released type lacks.
#[derive(Serialize)]
struct Complete<'a> {
    #[serde(flatten)]
    base: &'a PublishedSettings,
    #[serde(flatten)]
    spacing: Spacing,
}

/// The spacing in an annotation. An operator of an earlier release has none.
pub(crate) fn parse_spacing(text: &str) -> Spacing {
    serde_json::from_str(text).unwrap_or(Spacing::NONE)
}

impl PublishedSettings {
    /// The value of the annotation, as this release writes it.
    pub(crate) fn to_annotation_with(&self, spacing: Spacing) -> String {
        serde_json::to_string(&Complete { base: self, spacing }).unwrap_or_default()
    }

    /// The value of the annotation.
    pub fn to_annotation(&self) -> String {
        // Maps with string keys always serialise; an empty annotation would count as none.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Parses the annotation; `None` for anything that no operator writes.
    pub fn parse(text: &str) -> Option<Self> {
        let settings: Self = serde_json::from_str(text).ok().filter(|_| text.len() <= LONGEST)?;
        let is_possible = is_dns_label(&settings.operator_namespace) && settings.options.max_unavailable > 0;
        is_possible.then_some(settings)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::controller::model::options::{AddressMode, RestartMode};

    #[test]
    fn what_decides_is_read_as_it_was_written() {
        let options = Options {
            restart: RestartMode::Unlinked,
            address_mode: AddressMode::Dns,
            cluster_domain: format!("{}.example", "a".repeat(245)),
            quiet: Duration::from_millis(1500),
            max_unavailable: u32::MAX,
            ..Options::default()
        };
        let settings = PublishedSettings {
            operator_namespace: "o".repeat(63),
            options,
        };
        let text = settings.to_annotation_with(Spacing { ledgers: u16::MAX });
        assert_eq!(parse_spacing(&text).ledgers, u16::MAX);
        assert_eq!(parse_spacing(&settings.to_annotation()), Spacing::NONE);
        assert!(
            text.contains(r#""restart":"unlinked""#) && text.contains(r#""quiet":"1s 500ms""#),
            "{text}"
        );
        assert_eq!(PublishedSettings::parse(&text), Some(settings));
        assert!(text.len() <= LONGEST, "{}", text.len());
    }

    #[test]
    fn what_no_operator_writes_is_ignored() {
        let settings = |options: &str| format!(r#"{{"operatorNamespace":"stellar","options":{options}}}"#);
        let parsed = |options: &str| PublishedSettings::parse(&settings(options));
        assert_eq!(parsed("{}").unwrap().options, Options::default());
        assert!(parsed(r#"{"a-later-one":1}"#).is_some());
        let longest = parsed(r#"{"propagation":"9999999999999s"}"#)
            .unwrap()
            .options
            .propagation;
        assert!(longest.checked_mul(1000).is_some());
        for wrong in [
            r#"{"restart":"sometimes"}"#,
            r#"{"max-unavailable":0}"#,
            r#"{"quiet":"-1s"}"#,
            r#"{"quiet":1}"#,
            "1",
        ] {
            assert_eq!(parsed(wrong), None, "{wrong}");
        }
        assert_eq!(
            PublishedSettings::parse(&settings("{}").replace("stellar", "a/../b")),
            None
        );
        assert_eq!(PublishedSettings::parse(&(settings("{}") + &" ".repeat(LONGEST))), None);
    }
}
