//! Validates `spec.volumes` and `spec.volumeMounts`.
//!
//! The operator creates pods with its own permissions, so a volume must not give the author of a StellarNode more
//! access than `env` and `kmsConfig.csi` already do. That rules out host paths, PVCs and tokens for the API server.
//!
//! Malformed volumes are refused here too. The API server does not validate the volumes of a StatefulSet, so it would
//! refuse the new pod only after the old pod is gone.

use std::path::Path;

use k8s_openapi::api::core::v1::Volume;

use super::{check_shape, container, first_duplicate};
use crate::admission::raw;
use crate::admission::rules::quantity::{check_quantity, check_unit};
use crate::admission::rules::readable;
use crate::admission::verdict::Verdict;
use crate::core_config::pod_paths;
use crate::crd::{MAX_VOLUMES, Mount};
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::{is_dns_label, is_key, is_subdomain, not_a_key, not_a_name};
use crate::labels::{self, LABEL_LIMIT};
use crate::util::json::Json;

pub(crate) const ALLOWED_SOURCES: [&str; 6] = ["secret", "configMap", "projected", "downwardAPI", "emptyDir", "csi"];
const ALLOWED_PROJECTIONS: [&str; 5] = [
    "secret",
    "configMap",
    "downwardAPI",
    "clusterTrustBundle",
    TOKEN_PROJECTION,
];
const TOKEN_PROJECTION: &str = "serviceAccountToken";

/// The only allowed audience for a ServiceAccount token, which serves to assume an AWS role.
///
/// Any other audience might be one that the API server accepts, and `serviceAccountName` can name any account in the
/// namespace, including the operator's.
const AWS_AUDIENCE: &str = "sts.amazonaws.com";

/// The names of the volumes that the operator adds, across all node types.
pub(crate) const RESERVED_NAMES: [&str; 8] = [
    labels::DATA_VOLUME,
    labels::TMP_VOLUME,
    labels::CONFIG_VOLUME,
    labels::BASE_VOLUME,
    labels::PEERS_VOLUME,
    labels::SEED_VOLUME,
    labels::START_VOLUME,
    labels::UPGRADES_VOLUME,
];

/// The paths that the operator mounts in the main container, across all node types.
const OPERATOR_MOUNTS: [&str; 4] = [pod_paths::DATA_DIR, pod_paths::CONFIG_DIR, "/etc/stellar", "/tmp"];

pub(super) fn check(spec: &Json<'_>, verdict: &mut Verdict) {
    for (field, volume) in check_list(spec, "volumes", "name", verdict) {
        check_shape::<Volume>(volume, &field, "volume", verdict);
        check_name(volume["name"].as_str().unwrap_or_default(), &field, verdict);
        check_source(volume, &ALLOWED_SOURCES, &field, verdict);
        for (index, projection) in raw::items(&volume["projected"]["sources"]).enumerate() {
            let field = format!("{field}.projected.sources[{index}]");
            check_source(projection, &ALLOWED_PROJECTIONS, &field, verdict);
        }
    }

    for (field, mount) in check_list(spec, "volumeMounts", "mountPath", verdict) {
        match readable::parse_error::<Mount>(mount) {
            Some(error) => verdict.parse_error(field, error.message),
            None => check_mount(spec, mount, &field, verdict),
        }
    }
}

/// Checks the quantities in `spec.volumes`.
pub(super) fn check_written(spec: &Json<'_>, verdict: &mut Verdict) {
    for (index, volume) in raw::items(&spec["volumes"]).take(MAX_VOLUMES).enumerate() {
        let field = format!("spec.volumes[{index}]");

        let size = &volume["emptyDir"]["sizeLimit"];
        if !size.is_null() {
            let size_field = || format!("{field}.emptyDir.sizeLimit");
            check_quantity(size, size_field, verdict);
            check_unit(size, size_field, verdict);
        }

        check_divisors(volume, &field, verdict);
        for (index, projection) in raw::items(&volume["projected"]["sources"]).enumerate() {
            check_divisors(projection, &format!("{field}.projected.sources[{index}]"), verdict);
        }
    }
}

fn check_divisors(parent: &Json<'_>, field: &str, verdict: &mut Verdict) {
    for (index, item) in raw::items(&parent["downwardAPI"]["items"]).enumerate() {
        container::check_divisor(item, &format!("{field}.downwardAPI.items[{index}]"), verdict);
    }
}

/// Returns the valid names in `spec.volumes`.
pub(super) fn names<'a>(spec: &'a Json<'a>) -> impl Iterator<Item = &'a str> {
    let volumes = raw::items(&spec["volumes"]).take(MAX_VOLUMES);
    volumes.filter_map(|volume| volume["name"].as_str().filter(|name| is_dns_label(name)))
}

/// Returns the user's mount paths where written files can outlive the pod: the writable mounts of CSI volumes.
pub(crate) fn persistent_mounts<'a>(spec: &'a Json<'a>) -> Vec<&'a str> {
    writable_mounts_of(spec, &["csi"])
}

/// Returns the user's mount paths where the main container can write.
pub(crate) fn writable_mounts<'a>(spec: &'a Json<'a>) -> Vec<&'a str> {
    writable_mounts_of(spec, &["csi", "emptyDir"])
}

/// Returns the paths of the writable mounts whose volume has one of these sources.
fn writable_mounts_of<'a>(spec: &'a Json<'a>, sources: &[&str]) -> Vec<&'a str> {
    raw::items(&spec["volumeMounts"])
        .take(MAX_VOLUMES)
        .filter(|mount| mount["readOnly"] != true && is_writable_volume(spec, mount["name"].as_str(), sources))
        .filter_map(|mount| mount["mountPath"].as_str())
        .collect()
}

fn is_writable_volume(spec: &Json<'_>, name: Option<&str>, sources: &[&str]) -> bool {
    raw::items(&spec["volumes"])
        .take(MAX_VOLUMES)
        .filter(|volume| volume["name"].as_str() == name)
        .flat_map(|volume| sources.iter().map(move |source| &volume[*source]))
        .any(|source| source.is_object() && source["readOnly"] != true)
}

/// Checks the length of `spec.{list}`, and that its items differ in the field `key`. Returns each item with its path.
fn check_list<'a>(spec: &'a Json<'a>, list: &str, key: &str, verdict: &mut Verdict) -> Vec<(String, &'a Json<'a>)> {
    let value = &spec[list];
    if value.is_null() {
        return Vec::new();
    }

    let field = format!("spec.{list}");
    let Some(items) = value.as_array().filter(|items| items.len() <= MAX_VOLUMES) else {
        let message = format!("must be a list of at most {MAX_VOLUMES} entries");
        verdict.error(FieldError::invalid(field, message));
        return Vec::new();
    };

    if let Some(duplicate) = first_duplicate(value, |entry| entry[key].as_str()) {
        let message = format!("the {key} {duplicate:?} is given twice: keep one");
        verdict.error(FieldError::duplicate(field.clone(), message));
    }

    items
        .iter()
        .enumerate()
        .map(|(index, item)| (format!("{field}[{index}]"), item))
        .collect()
}

fn check_name(name: &str, field: &str, verdict: &mut Verdict) {
    let field = format!("{field}.name");
    if !is_dns_label(name) {
        let message = format!(
            "{name:?} is not a valid volume name: use at most {LABEL_LIMIT} lowercase letters, digits or hyphens; \
             start and end with a letter or digit"
        );
        verdict.error(FieldError::invalid(field, message));
    } else if RESERVED_NAMES.contains(&name) {
        let message = format!("{name:?} is reserved for a volume of the operator: use another name");
        verdict.error(FieldError::duplicate(field, message));
    }
}

/// Checks that `parent` has exactly one source, which is allowed and valid.
///
/// `parent` is either a volume, with `ALLOWED_SOURCES`, or an entry of a projected volume, with `ALLOWED_PROJECTIONS`.
fn check_source(parent: &Json<'_>, allowed: &[&str], field: &str, verdict: &mut Verdict) {
    let mut kinds = parent
        .names()
        .filter(|kind| *kind != "name" && !parent[*kind].is_null());
    let (Some(kind), None) = (kinds.next(), kinds.next()) else {
        let message = format!("a volume needs exactly one source: use one of {}", allowed.join(", "));
        return verdict.error(FieldError::invalid(field, message));
    };

    let source = &parent[kind];
    let field = format!("{field}.{kind}");
    if !allowed.contains(&kind) {
        let message = format!(
            "a StellarNode is not allowed to mount this kind of volume: use one of {}",
            allowed.join(", ")
        );
        return verdict.error(FieldError::forbidden(field, message));
    }

    let is_projection = allowed != ALLOWED_SOURCES;
    match kind {
        // A volume calls the field `secretName`, whereas a projection calls it `name`.
        "secret" if !is_projection => check_reference(source, "secretName", "Secret", &field, verdict),
        "secret" => check_reference(source, "name", "Secret", &field, verdict),
        "configMap" => check_reference(source, "name", "ConfigMap", &field, verdict),
        "csi" => check_reference(source, "driver", "CSI driver", &field, verdict),
        TOKEN_PROJECTION => check_token(source, &field, verdict),
        _ => {}
    }

    for (index, item) in raw::items(&source["items"]).enumerate() {
        let field = format!("{field}.items[{index}]");
        check_relative_path(&item["path"], &format!("{field}.path"), verdict);
        if let Some(key) = item["key"].as_str().filter(|key| !is_key(key)) {
            verdict.error(FieldError::invalid(format!("{field}.key"), not_a_key(key)));
        }
    }
}

/// Checks that `source[key]` is a valid name for an object of this kind.
fn check_reference(source: &Json<'_>, key: &str, kind: &str, field: &str, verdict: &mut Verdict) {
    let name = source[key].as_str().unwrap_or_default();
    if !is_subdomain(name) {
        verdict.error(FieldError::invalid(format!("{field}.{key}"), not_a_name(name, kind)));
    }
}

fn check_token(token: &Json<'_>, field: &str, verdict: &mut Verdict) {
    check_relative_path(&token["path"], &format!("{field}.path"), verdict);
    if token["audience"] != AWS_AUDIENCE {
        let message = format!(
            "this audience is not allowed, because the token could grant access to the API server: set the audience to \
             {AWS_AUDIENCE}"
        );
        verdict.error(FieldError::forbidden(format!("{field}.audience"), message));
    }
    if token["expirationSeconds"].as_i64().is_some_and(|seconds| seconds < 600) {
        let message = "Kubernetes does not issue tokens for less than ten minutes: use 600 or more";
        verdict.error(FieldError::invalid(format!("{field}.expirationSeconds"), message));
    }
}

fn check_mount(spec: &Json<'_>, mount: &Json<'_>, field: &str, verdict: &mut Verdict) {
    let name = mount["name"].as_str().unwrap_or_default();
    if !names(spec).any(|value| value == name) {
        let message = format!("spec.volumes has no volume {name:?}: add it there");
        verdict.error(FieldError::invalid(format!("{field}.name"), message));
    }

    if let Some(problem) = mount["mountPath"].as_str().and_then(mount_path_problem) {
        let message = format!("{problem}: use a path such as /etc/aws");
        verdict.error(FieldError::invalid(format!("{field}.mountPath"), message));
    }

    if !mount["subPath"].is_null() && mount["subPath"] != "" {
        check_relative_path(&mount["subPath"], &format!("{field}.subPath"), verdict);
    }
}

fn mount_path_problem(path: &str) -> Option<String> {
    let relative = path.strip_prefix('/').map(|relative| relative.trim_end_matches('/'));
    if !relative.is_some_and(is_clean_relative_path) || path.contains(':') {
        return Some(format!(
            "{path:?} must be an absolute path below /, without colons or . and .. components"
        ));
    }

    let operator_mount = overlapping_operator_mount(path)?;
    Some(format!("{path:?} overlaps {operator_mount}, which the operator mounts"))
}

/// Returns the operator's mount that contains `path`, or that `path` contains.
pub(crate) fn overlapping_operator_mount(path: &str) -> Option<&'static str> {
    OPERATOR_MOUNTS
        .into_iter()
        .find(|mount| Path::new(path).starts_with(mount) || Path::new(mount).starts_with(path))
}

fn check_relative_path(path: &Json<'_>, field: &str, verdict: &mut Verdict) {
    if !path.as_str().is_some_and(is_clean_relative_path) {
        let message = format!("{path} is not a path inside the volume: use a relative path without . or .. components");
        verdict.error(FieldError::invalid(field, message));
    }
}

/// Returns `true` if no component is empty, is `.`, or starts with `..`. The kubelet reserves names of the last form.
fn is_clean_relative_path(path: &str) -> bool {
    path.split('/')
        .all(|part| !matches!(part, "" | ".") && !part.starts_with(".."))
}

#[cfg(test)]
#[path = "volumes_tests.rs"]
mod tests;
