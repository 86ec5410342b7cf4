//! Tests the validation of updates: which changes are refused, and which problems of the stored object are tolerated.

use serde_json::{Value, json};

use super::fixtures::{
    NO_ERRORS, error_fields, horizon, invalid_validator, validate_create, validate_update, validator, with_config,
    with_spec,
};
use super::validate::validate_stored;

fn validator_with(path: &str, value: impl Into<Value>) -> Value {
    with_spec(validator("v1"), path, value)
}

#[test]
fn update_cannot_shrink_volume_or_change_class_network_or_node_type() {
    let sized = |size: &str| validator_with("storage/size", size);
    let class = |class: &str| with_spec(sized("1Gi"), "storage/storageClass", class);

    #[rustfmt::skip]
    let cases = [
        ("smaller volume", sized("100Gi"), sized("99Gi"), Some("spec.storage.size")),
        ("smaller than the default", validator("v1"), sized("99Gi"), Some("spec.storage.size")),
        ("same size in another unit", sized("1Gi"), sized("1024Mi"), None),
        ("larger volume", sized("1Gi"), sized("2Gi"), None),
        ("class changed", class("a"), class("b"), Some("spec.storage.storageClass")),
        ("class removed", class("a"), sized("1Gi"), Some("spec.storage.storageClass")),
        ("class added", sized("1Gi"), class("a"), Some("spec.storage.storageClass")),
        ("another network", validator("v1"), validator_with("network", "mainnet"), Some("spec.network")),
        ("same network in another spelling", validator("v1"), validator_with("network", "Testnet"), None),
        ("another node type", validator("v1"), horizon(), Some("spec.nodeType")),
    ];
    for (case, old, new, field) in cases {
        assert_eq!(error_fields(&validate_update(&new, &old)), field.as_slice(), "{case}");
    }
}

#[test]
fn invalid_storage_class_name_is_refused_only_on_creation() {
    for (class, field) in [
        ("FILL_IN", Some("spec.storage.storageClass")),
        ("fast", None),
        ("", None),
    ] {
        let node = validator_with("storage/storageClass", class);

        assert_eq!(error_fields(&validate_create(&node)), field.as_slice(), "{class:?}");
        assert_eq!(error_fields(&validate_update(&node, &node)), NO_ERRORS, "{class:?}");
        assert_eq!(error_fields(&validate_stored(&(&node).into())), NO_ERRORS, "{class:?}");
    }
}

#[test]
fn error_that_stored_object_already_has_is_only_a_warning() {
    let old = invalid_validator();

    let verdict = validate_update(&with_spec(old.clone(), "suspended", true), &old);

    assert!(verdict.passes(), "{verdict:?}");
    let expected = "as before, spec.validatorConfig.peerPort: 11626";
    assert!(verdict.warnings[0].contains(expected), "{verdict:?}");
}

#[test]
fn update_that_introduces_an_error_is_refused() {
    let out_of_range = with_config(validator("v1"), "peerPort", 70000);

    for (case, old, new) in [
        ("another error in the same field", invalid_validator(), out_of_range),
        ("first error", validator("v1"), invalid_validator()),
    ] {
        let verdict = validate_update(&new, &old);

        assert_eq!(error_fields(&verdict), ["spec.validatorConfig.peerPort"], "{case}");
    }
}

/// Returns a validator with one sidecar per image. A sidecar without an image is invalid.
fn with_sidecar_images(images: &[Option<&str>]) -> Value {
    let security = json!({ "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } });
    let sidecars = images.iter().enumerate().map(
        |(index, image)| json!({ "name": format!("sidecar-{index}"), "image": image, "securityContext": security }),
    );
    validator_with("sidecars", sidecars.collect::<Value>())
}

#[test]
fn stored_error_is_still_tolerated_when_its_list_index_changes() {
    let old = with_sidecar_images(&[Some("a:1"), None]);
    assert_eq!(error_fields(&validate_create(&old)), ["spec.sidecars[1].image"]);

    let verdict = validate_update(&with_sidecar_images(&[None]), &old);

    assert!(verdict.passes(), "{verdict:?}");
    let start = "as before, spec.sidecars[0].image";
    assert!(
        verdict.warnings.iter().any(|warning| warning.starts_with(start)),
        "{verdict:?}"
    );
}

#[test]
fn one_stored_error_excuses_only_one_error_of_its_kind() {
    let old = with_sidecar_images(&[Some("a:1"), None]);

    let verdict = validate_update(&with_sidecar_images(&[Some("a:1"), None, None]), &old);
    assert_eq!(error_fields(&verdict), ["spec.sidecars[2].image"]);

    let verdict = validate_update(&with_sidecar_images(&[None, None]), &old);
    assert_eq!(verdict.errors.len(), 1, "{verdict:?}");
}

/// A downgrade is risky if the older release cannot open the database or connect to the newer release. Each of 25.0,
/// 25.1, 25.2 and 26 writes a newer database schema: see `SERIES` in `src/core_config/upgrades.rs`.
#[test]
fn risky_validator_downgrade_gets_one_warning_that_version_is_older() {
    for (old, new, is_warned) in [
        ("26.0.1", "26.0.0", false),
        ("26.0.1-3109.e78c97ed0.jammy", "25.9.0-3000.0000000.noble", true),
        ("v26.0.1", "v25", true),
        ("26.0.1", "26.0.1-3109.e78c97ed0.jammy", false),
        ("26.0.1-3109.e78c97ed0.jammy", "25.2.0-2998.abc.jammy", true),
        ("25.1", "25.0.9", true),
        ("v26.0.1", "26.0.0", false),
        ("26.0.1", "26.0.1", false),
        ("26.0.1-3109.e78c97ed0.jammy", "26.0.1-3110.aaaaaaaaa.jammy", false),
        ("9.0.0", "26.0.1", false),
        ("latest", "26.0.1", false),
        ("26.0.1", "latest", false),
        ("26.0.1", "my-build", false),
    ] {
        let verdict = validate_update(&validator_with("version", new), &validator_with("version", old));

        assert!(verdict.passes(), "{old} to {new}: {verdict:?}");
        let warnings = verdict.warnings.iter().filter(|text| text.starts_with("spec.version:"));
        let say_older: Vec<bool> = warnings.map(|text| text.contains("is older than")).collect();
        assert_eq!(
            say_older,
            vec![true; usize::from(is_warned)],
            "{old} to {new}: {verdict:?}"
        );
    }
}

#[test]
fn horizon_downgrade_gets_warning() {
    let [old, new] = ["23.0.0", "22.0.0"].map(|version| with_spec(horizon(), "version", version));

    let verdict = validate_update(&new, &old);

    assert!(verdict.warnings.iter().any(|warning| warning.contains("older Horizon")));
}

#[test]
fn update_cannot_move_ledger_to_another_storage_mode_or_database_type() {
    let default = || validator("v1");
    let mode = |mode: &str| validator_with("storage/mode", mode);
    let postgres = |secret: &str| {
        with_config(
            default(),
            "database/secretKeyRef",
            json!({ "name": secret, "key": "url" }),
        )
    };

    #[rustfmt::skip]
    let cases = [
        ("default mode written out", default(), mode("PersistentVolume"), None),
        ("default mode omitted", mode("PersistentVolume"), default(), None),
        ("to emptyDir", default(), mode("EmptyDir"), Some("spec.storage.mode")),
        ("from emptyDir", mode("EmptyDir"), default(), Some("spec.storage.mode")),
        ("to PostgreSQL", default(), postgres("db"), Some("spec.validatorConfig.database")),
        ("from PostgreSQL", postgres("db"), default(), Some("spec.validatorConfig.database")),
        ("another Secret", postgres("db"), postgres("other"), None),
        ("unrelated setting", default(), with_config(default(), "peersAs", "Preferred"), None),
    ];
    for (case, old, new, field) in cases {
        assert_eq!(error_fields(&validate_update(&new, &old)), field.as_slice(), "{case}");
    }
}
