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

    #[test]
    fn each_problem_has_its_field() {
        let kms = |path: &str, csi: Value| json!({ "keySource": "KMS", "kmsConfig": { "seedPath": path, "csi": csi } });
        let good = json!({ "driver": "secrets-store.csi.k8s.io", "nodePublishSecretRef": { "name": "a" } });
        for (config, expected) in [
            (kms("/mnt/secrets/seed", good.clone()), None),
            (kms("/seed", Value::Null), None),
            (json!({ "keySource": "KMS" }), Some("seedPath")),
            (kms("seed", Value::Null), Some("seedPath")),
            (kms("/seed", good.clone()), Some("seedPath")),
            (kms("/config/seed", good.clone()), Some("seedPath")),
            (kms("/mnt/a", json!({})), Some("csi.driver")),
            (kms("/mnt/a", json!({ "driver": "a b" })), Some("csi.driver")),
            (kms("/mnt/a", json!({ "driver": "a".repeat(64) })), Some("csi.driver")),
            (
                kms("/mnt/a", json!({ "driver": "a", "nodePublishSecretRef": {} })),
                Some("csi.nodePublishSecretRef.name"),
            ),
            (json!({ "kmsConfig": { "csi": {} } }), None),
        ] {
            let mut verdict = Verdict::default();
            check(&Json::from(&config), &mut verdict);
            let fields: Vec<&str> = verdict.errors.iter().map(|error| error.field.as_str()).collect();
            let expected = expected.map(|field| format!("spec.validatorConfig.kmsConfig.{field}"));
            assert_eq!(fields, Vec::from_iter(expected.as_deref()), "{config}");
        }
    }
}
