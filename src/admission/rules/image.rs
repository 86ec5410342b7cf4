//! The rules for images and versions. Kubernetes accepts a pod with any image name, and replaces a running pod by it.

use crate::admission::verdict::Verdict;
use crate::core_config::{self, upgrades};
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::is_image;
use crate::util::json::Json;

pub(super) fn check(spec: &Json<'_>, verdict: &mut Verdict) {
    let given = |field: &str| spec[field].as_str().filter(|text| !text.is_empty());
    // The default images are valid names.
    if let Some(version) = given("version").filter(|version| !is_image(&format!("stellar/image:{version}"))) {
        verdict.error(FieldError::invalid(
            "spec.version",
            format!("{version:?} is not the tag of an image: write for example 27.1.0, or 27.1.0@sha256:DIGEST"),
        ));
    }
    if let Some(image) = given("image").filter(|image| !is_image(&format!("{image}:tag"))) {
        verdict.error(FieldError::invalid(
            "spec.image",
            format!(
                "{image:?} and the version make no valid image name: write the repository in lower case, without https://, \
                 and its tag or digest in spec.version"
            ),
        ));
    }
    for (place, sidecar) in spec["sidecars"].as_array().into_iter().flatten().enumerate() {
        if let Some(image) = sidecar["image"]
            .as_str()
            .filter(|image| !image.is_empty() && !is_image(image))
        {
            verdict.error(FieldError::invalid(
                format!("spec.sidecars[{place}].image"),
                format!("{image:?} is not the name of an image: write for example example.org/name:tag"),
            ));
        }
    }
}

/// Warns of a change of the version that cannot roll, or cannot be taken back.
pub(super) fn check_change(spec: &Json<'_>, before: &Json<'_>, verdict: &mut Verdict) {
    let versions = spec["version"].as_str().zip(before["version"].as_str());
    let Some((new, was)) = versions.filter(|(new, was)| new != was) else {
        return;
    };
    let releases = core_config::release(new).zip(core_config::release(was));
    let is_downgrade = releases.is_some_and(|(now, then)| now < then);
    let warning = match (spec["nodeType"].as_str(), is_downgrade) {
        (Some("Validator"), false) => upgrades::warning(was, new),
        (Some("Validator"), true) => Some(format!(
            "{new} is older than {was}, and an older stellar-core does not start with a database that a newer one has \
             upgraded: go on only if {was} has never run, or with a new volume"
        )),
        (Some("Horizon"), true) => Some(format!(
            "{new} is older than {was}, and an older Horizon does not start with a database that a newer one has migrated: \
             first undo those migrations with `db migrate down` of {was}, or restore the database"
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
