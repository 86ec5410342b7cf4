//! The operator's settings, published as an annotation on every peer list.
//!
//! `stellar-operator peers` explains the operator's decisions by computing them again, so it needs the same settings.
//! Peer lists are in the validators' namespaces, where users can read them without access to the operator's namespace.
//!
//! Anyone who may edit a peer list can forge the annotation. Only commands plan with it, and only for that namespace.

use serde::{Deserialize, Serialize};

use super::options::{Options, Spacing};
use crate::kubernetes::names::is_dns_label;

/// Longer annotations are ignored. The caches drop them too.
const MAX_ANNOTATION_BYTES: usize = 1024;

/// The settings that decisions depend on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PublishedSettings {
    /// The namespace that the operator runs in, which contains the Leases of the restart slots.
    pub operator_namespace: String,
    pub options: Options,
}

/// Adds the newer settings, which cannot go into the public [`PublishedSettings`] without a breaking change.
#[derive(Serialize)]
struct CompleteSettings<'a> {
    #[serde(flatten)]
    base: &'a PublishedSettings,
    #[serde(flatten)]
    spacing: Spacing,
}

/// Reads the *spacing* from the annotation: how many ledgers a rollout waits between the validators of an organisation.
///
/// Older operators publish none, and do not wait.
pub(crate) fn parse_spacing(text: &str) -> Spacing {
    serde_json::from_str(text).unwrap_or(Spacing::NONE)
}

impl PublishedSettings {
    /// Serialises the settings together with the rollout spacing.
    pub(crate) fn to_annotation_with(&self, spacing: Spacing) -> String {
        serde_json::to_string(&CompleteSettings { base: self, spacing }).unwrap_or_default()
    }

    /// Serialises the settings as the value of the annotation.
    pub fn to_annotation(&self) -> String {
        // Serialisation cannot fail, because all map keys are strings.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Parses the annotation. Returns `None` for any value that an operator could not have written.
    pub fn parse(text: &str) -> Option<Self> {
        if text.len() > MAX_ANNOTATION_BYTES {
            return None;
        }

        let settings: Self = serde_json::from_str(text).ok()?;
        if !is_dns_label(&settings.operator_namespace) || settings.options.max_unavailable == 0 {
            return None;
        }

        Some(settings)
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
        assert!(text.len() <= MAX_ANNOTATION_BYTES, "{}", text.len());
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
        assert_eq!(
            PublishedSettings::parse(&(settings("{}") + &" ".repeat(MAX_ANNOTATION_BYTES))),
            None
        );
    }
}
