//! Validates `keySource: KMS`, with which a validator reads its seed from a file instead of a Secret.
//!
//! `kmsConfig.seedPath` names the file. With `kmsConfig.csi`, the operator mounts a CSI volume at the file's directory.
//! Otherwise, an agent has to inject the file.

use crate::admission::verdict::Verdict;
use crate::core_config::pod_paths;
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::{is_subdomain, not_a_name};
use crate::util::json::Json;

const CSI_FIELD: &str = "spec.validatorConfig.kmsConfig.csi";

/// Kubernetes' limit on the name of a `CSIDriver`.
const MAX_DRIVER_NAME_LENGTH: usize = 63;

pub(crate) fn check(config: &Json<'_>, verdict: &mut Verdict) {
    if config["keySource"] != "KMS" {
        return;
    }

    let field = "spec.validatorConfig.kmsConfig.seedPath";
    let example = "for example /mnt/secrets/seed";
    let csi = &config["kmsConfig"]["csi"];
    match config["kmsConfig"]["seedPath"].as_str().filter(|path| !path.is_empty()) {
        None => verdict.error(FieldError::required(
            field,
            format!("absent: keySource KMS needs the path of the file that holds the seed, {example}"),
        )),
        Some(path) if !path.starts_with('/') => verdict.error(FieldError::invalid(
            field,
            format!("{path:?} is not an absolute path: use a path that starts with /, {example}"),
        )),
        Some(path) if !csi.is_null() => {
            if let Err(problem) = pod_paths::seed_dir(path) {
                verdict.error(FieldError::invalid(field, problem));
            }
        }
        Some(_) => {}
    }

    if !csi.is_null() {
        check_driver(csi, verdict);
    }
}

fn check_driver(csi: &Json<'_>, verdict: &mut Verdict) {
    let driver = csi["driver"].as_str().unwrap_or_default();
    if driver.is_empty() {
        verdict.error(FieldError::required(
            format!("{CSI_FIELD}.driver"),
            "absent: set the name of the CSI driver, for example secrets-store.csi.k8s.io",
        ));
    } else if !is_subdomain(&driver.to_ascii_lowercase()) || driver.len() > MAX_DRIVER_NAME_LENGTH {
        verdict.error(FieldError::invalid(
            format!("{CSI_FIELD}.driver"),
            format!(
                "{driver:?} is not a valid CSI driver name: use at most {MAX_DRIVER_NAME_LENGTH} letters, digits, \
                 hyphens or dots"
            ),
        ));
    }

    let secret = &csi["nodePublishSecretRef"];
    let name = secret["name"].as_str().unwrap_or_default();
    if !secret.is_null() && !is_subdomain(name) {
        verdict.error(FieldError::invalid(
            format!("{CSI_FIELD}.nodePublishSecretRef.name"),
            not_a_name(name, "Secret"),
        ));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::admission::fixtures::error_fields;

    #[test]
    fn invalid_kms_config_is_refused_at_its_field() {
        let kms = |path: &str, csi: Value| json!({ "keySource": "KMS", "kmsConfig": { "seedPath": path, "csi": csi } });
        let valid_csi = json!({ "driver": "secrets-store.csi.k8s.io", "nodePublishSecretRef": { "name": "a" } });

        #[rustfmt::skip]
        let cases = [
            ("CSI volume", kms("/mnt/secrets/seed", valid_csi.clone()), None),
            ("no CSI volume", kms("/seed", Value::Null), None),
            ("no path", json!({ "keySource": "KMS" }), Some("seedPath")),
            ("relative path", kms("seed", Value::Null), Some("seedPath")),
            ("volume at the root", kms("/seed", valid_csi.clone()), Some("seedPath")),
            ("volume over the config", kms("/config/seed", valid_csi.clone()), Some("seedPath")),
            ("no driver", kms("/mnt/a", json!({})), Some("csi.driver")),
            ("invalid driver", kms("/mnt/a", json!({ "driver": "a b" })), Some("csi.driver")),
            ("long driver name", kms("/mnt/a", json!({ "driver": "a".repeat(64) })), Some("csi.driver")),
            ("no Secret name", kms("/mnt/a", json!({ "driver": "a", "nodePublishSecretRef": {} })),
                Some("csi.nodePublishSecretRef.name")),
            ("kmsConfig is unused", json!({ "kmsConfig": { "csi": {} } }), None),
        ];
        for (case, config, field) in cases {
            let mut verdict = Verdict::default();

            check(&Json::from(&config), &mut verdict);

            let expected = field.map(|field| format!("spec.validatorConfig.kmsConfig.{field}"));
            assert_eq!(error_fields(&verdict), expected.as_slice(), "{case}");
        }
    }
}
