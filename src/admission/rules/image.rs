//! Validates image names and version changes.
//!
//! Kubernetes accepts a pod with a malformed image name, and would replace a running pod with one that can never start.

use crate::admission::raw;
use crate::admission::verdict::Verdict;
use crate::core_config::{self, upgrades};
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::is_image;
use crate::util::json::Json;

pub(super) fn check(spec: &Json<'_>, verdict: &mut Verdict) {
    // The tag and the repository are each checked with a valid stand-in for the other, so the error names the right
    // field.
    let version = raw::text(&spec["version"]);
    if !version.is_empty() && !is_image(&format!("stellar/image:{version}")) {
        verdict.error(FieldError::invalid(
            "spec.version",
            format!("{version:?} is not a valid image tag: use a tag such as 27.1.0 or 27.1.0@sha256:DIGEST"),
        ));
    }

    let image = raw::text(&spec["image"]);
    if !image.is_empty() && !is_image(&format!("{image}:tag")) {
        verdict.error(FieldError::invalid(
            "spec.image",
            format!(
                "{image:?} and the version do not form a valid image name: use a lowercase repository without \
                 https://, and put the tag or digest in spec.version"
            ),
        ));
    }

    for (index, sidecar) in raw::items(&spec["sidecars"]).enumerate() {
        let image = raw::text(&sidecar["image"]);
        if !image.is_empty() && !is_image(image) {
            verdict.error(FieldError::invalid(
                format!("spec.sidecars[{index}].image"),
                format!("{image:?} is not a valid image name: use a name such as example.org/name:tag"),
            ));
        }
    }
}

/// Warns about a downgrade, and about an upgrade that is irreversible or cannot be rolled out one validator at a time.
pub(super) fn check_change(spec: &Json<'_>, old_spec: &Json<'_>, verdict: &mut Verdict) {
    let (Some(old), Some(new)) = (old_spec["version"].as_str(), spec["version"].as_str()) else {
        return;
    };
    if old == new {
        return;
    }

    let is_downgrade = match (core_config::release(old), core_config::release(new)) {
        (Some(old_release), Some(new_release)) => new_release < old_release,
        _ => false,
    };
    let warning = match (spec["nodeType"].as_str(), is_downgrade) {
        (Some("Validator"), false) => upgrades::warning(old, new),
        (Some("Validator"), true) => Some(format!(
            "{new} is older than {old}, and an older stellar-core does not start with a database that a newer one \
             has upgraded: keep {old}, unless it has never run on this validator's volume"
        )),
        (Some("Horizon"), true) => Some(format!(
            "{new} is older than {old}, and an older Horizon does not start with a database that a newer one has \
             migrated: first undo those migrations with `db migrate down` of {old}, or restore the database"
        )),
        _ => None,
    };

    if let Some(warning) = warning {
        verdict.warn(format!("spec.version: {warning}"));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn image_and_version_must_make_a_reference() {
        let digest = format!("@sha256:{}", "5c".repeat(32));
        let (pinned, by_digest) = (format!("27.1.0{digest}"), format!("example.org/core{digest}"));
        for (image, version, field) in [
            ("stellar/stellar-core", "26.0.1-3109.e78c97ed0.jammy", None),
            ("localhost:5000/a_b/c__d/e--f.g", "latest", None),
            ("10.0.0.1:5000/core", "27", None),
            ("[fd00::1]:5000/core", "v27_RC", None),
            ("Registry.Example.org/core", &pinned, None),
            ("core", "27", None),
            ("example.org/core:27", "27.1.0", Some("spec.image")),
            (&by_digest, "27.1.0", Some("spec.image")),
            ("https://example.org/core", "27.1.0", Some("spec.image")),
            ("example.org/Core", "27.1.0", Some("spec.image")),
            ("example.org/core/", "27.1.0", Some("spec.image")),
            ("core", "27.1.0 ", Some("spec.version")),
            ("core", "27.1.0+build", Some("spec.version")),
            ("core", ":27.1.0", Some("spec.version")),
            ("core", "stellar/stellar-core:27.1.0", Some("spec.version")),
            ("core", "5000/core", Some("spec.version")),
            ("core", "27.1.0@sha256:5c", Some("spec.version")),
            ("core", &digest, Some("spec.version")),
        ] {
            let mut verdict = Verdict::default();
            check(
                &Json::from(&json!({ "image": image, "version": version })),
                &mut verdict,
            );
            let fields: Vec<&str> = verdict.errors.iter().map(|error| error.field.as_str()).collect();
            assert_eq!(fields, Vec::from_iter(field), "{image} {version}");
        }
    }

    #[test]
    fn a_change_of_the_version_is_judged_by_the_type_of_the_node() {
        for (kind, was, new, words) in [
            ("Validator", "23.0.1", "27.1.0", Some("go through")),
            ("Validator", "27.1.0", "26.0.1@sha256:5c", Some("older stellar-core")),
            ("Horizon", "27.0.0", "26.0.0", Some("older Horizon")),
            ("Horizon", "23.0.1", "27.1.0", None),
        ] {
            let (spec, before) = (json!({ "nodeType": kind, "version": new }), json!({ "version": was }));
            let mut verdict = Verdict::default();
            check_change(&Json::from(&spec), &Json::from(&before), &mut verdict);
            assert_eq!(verdict.warnings.len(), usize::from(words.is_some()), "{kind} {new}");
            assert!(verdict.warnings.concat().contains(words.unwrap_or_default()));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 2000,
            rng_seed: proptest::test_runner::RngSeed::Fixed(2026),
            ..ProptestConfig::default()
        })]

        #[test]
        fn no_text_makes_the_parser_panic(text in r"([aA1._:/@\[\]+ -]|a{60}|1{120}|sha256:){0,14}") {
            prop_assert!(!(is_image(&text) && text.contains(' ')));
        }
    }
}
