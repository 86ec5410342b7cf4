//! Validates image names and version changes.
//!
//! Kubernetes accepts a pod with a malformed image name, and would replace a running pod with one that can never start.

use super::storage;
use crate::admission::raw;
use crate::admission::verdict::Verdict;
use crate::core_config::upgrades;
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
            format!(
                "{version:?} is not a valid image tag: use a tag such as 27.1.0-3365.3589a696b.jammy, optionally \
                 followed by @sha256:DIGEST"
            ),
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

/// Warns about a version change that may not work with the node's database or peers, or that cannot be undone.
pub(super) fn check_change(spec: &Json<'_>, old_spec: &Json<'_>, verdict: &mut Verdict) {
    let (Some(old), Some(new)) = (old_spec["version"].as_str(), spec["version"].as_str()) else {
        return;
    };
    if old == new {
        return;
    }

    // Without a volume, each RPC pod starts with a new database, so the previous version does not matter.
    let has_volume = spec["storage"].is_object() && !storage::uses_empty_dir(spec);
    let warning = match raw::text(&spec["nodeType"]) {
        "Validator" => upgrades::warning(old, new),
        "Horizon" => upgrades::horizon_warning(old, new),
        "SorobanRpc" if has_volume => upgrades::rpc_warning(old, new),
        _ => None,
    };

    if let Some(warning) = warning {
        verdict.warn(format!("spec.version: {warning}"));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;
    use crate::admission::fixtures::{assert_only_warning, error_fields};

    #[test]
    fn image_and_version_must_form_a_valid_image_reference() {
        let digest = format!("@sha256:{}", "5c".repeat(32));
        let pinned = format!("27.1.0{digest}");
        let by_digest = format!("example.org/core{digest}");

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
            let spec = json!({ "image": image, "version": version });
            let mut verdict = Verdict::default();

            check(&Json::from(&spec), &mut verdict);

            assert_eq!(error_fields(&verdict), field.as_slice(), "{spec}");
        }
    }

    fn change_warnings(mut spec: Value, old: &str, new: &str) -> Vec<String> {
        spec["version"] = json!(new);
        let mut verdict = Verdict::default();
        check_change(
            &Json::from(&spec),
            &Json::from(&json!({ "version": old })),
            &mut verdict,
        );
        verdict.warnings
    }

    #[test]
    fn version_change_gets_the_advice_for_its_pair_of_releases() {
        for (node_type, old, new, advice) in [
            ("Validator", "28.0.0", "27.1.0", None),
            ("Validator", "27.1.0", "26.0.1@sha256:5c", None),
            ("Validator", "26.0.1", "25.2.0", Some("restore a snapshot")),
            ("Validator", "25", "25.0.1", Some("restore a snapshot")),
            ("Validator", "28.0.0", "26.0.1", Some("go back through 27.0 or 27.1")),
            ("Validator", "30.0.0", "28.0.0", Some("cannot tell")),
            ("Validator", "23.0.1", "27.1.0", Some("validators, Horizon and RPC")),
            ("Horizon", "28.0.0", "23.0.0", None),
            ("Horizon", "23.0.0", "22.0.0", Some("try 22.0.0 first")),
            ("Horizon", "30.0.1", "28.0.0", Some("try 28.0.0 first")),
            ("Horizon", "23.0.1", "30.0.1", None),
            ("SorobanRpc", "27.1.1", "23.0.3", None),
            ("SorobanRpc", "23.0.3", "23.0.2", Some("older RPC")),
            ("SorobanRpc", "28.0.0", "27.0.0", Some("older RPC")),
            ("SorobanRpc", "27.0.0", "28.0.0", None),
        ] {
            let warnings = change_warnings(json!({ "nodeType": node_type, "storage": {} }), old, new);

            assert_only_warning(&format!("{node_type} from {old} to {new}"), &warnings, advice);
        }
    }

    #[test]
    fn rpc_downgrade_gets_no_warning_without_a_volume() {
        let warnings = change_warnings(json!({ "nodeType": "SorobanRpc" }), "28.0.0", "27.0.0");

        assert_eq!(warnings, Vec::<String>::new());
    }

    #[test]
    fn shorter_or_longer_tag_of_the_same_release_is_no_downgrade() {
        for node_type in ["Validator", "Horizon", "SorobanRpc"] {
            for (old, new) in [("26.0.1", "26"), ("26", "26.0.1"), ("30.0.1", "30.0"), ("30", "30.0.1")] {
                let warnings = change_warnings(json!({ "nodeType": node_type, "storage": {} }), old, new);

                assert!(
                    !warnings.concat().contains("older"),
                    "{node_type} from {old} to {new}: {warnings:?}"
                );
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 2000,
            rng_seed: proptest::test_runner::RngSeed::Fixed(2026),
            ..ProptestConfig::default()
        })]

        #[test]
        fn is_image_never_panics_or_accepts_a_space(text in r"([aA1._:/@\[\]+ -]|a{60}|1{120}|sha256:){0,14}") {
            prop_assert!(!(is_image(&text) && text.contains(' ')));
        }
    }
}
