//! The rules for `volumes` and `volumeMounts`.
//!
//! The operator creates the pods with its own rights, so a volume must give the author of a StellarNode nothing that
//! `env` and `kmsConfig.csi` do not: no file of a machine, no claim, and no token for the API server. The API server does
//! not validate the volumes of a StatefulSet; it would refuse the new pod after the old one is gone.

use std::path::Path;

use k8s_openapi::api::core::v1::Volume;

use super::{check_shape, first_duplicate};
use crate::admission::rules::readable;
use crate::admission::verdict::Verdict;
use crate::core_config::pod_paths;
use crate::crd::{MAX_VOLUMES, Mount};
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::{is_dns_label, is_key, is_subdomain, not_a_key, not_a_name};
use crate::labels::{self, LABEL_LIMIT};
use crate::util::json::Json;

pub(crate) const ALLOWED_SOURCES: [&str; 6] = ["secret", "configMap", "projected", "downwardAPI", "emptyDir", "csi"];
const PROJECTIONS: [&str; 5] = ["secret", "configMap", "downwardAPI", "clusterTrustBundle", TOKEN];
const TOKEN: &str = "serviceAccountToken";
/// The audience of a token for a role of AWS. The audiences of the API server are unknown here, so no other is allowed:
/// `serviceAccountName` can name any account of the namespace, the operator's too.
const AUDIENCE: &str = "sts.amazonaws.com";
/// The volumes of the operator, in a pod of any type.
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
/// The operator's mounts in a main container of any type.
const OWN_PATHS: [&str; 4] = [pod_paths::DATA_DIR, pod_paths::CONFIG_DIR, "/etc/stellar", "/tmp"];

pub(super) fn check(spec: &Json<'_>, verdict: &mut Verdict) {
    for (field, volume) in entries(spec, "volumes", "name", verdict) {
        check_shape::<Volume>(volume, &field, "volume", verdict);
        check_name(volume["name"].as_str().unwrap_or_default(), &field, verdict);
        check_source(volume, &ALLOWED_SOURCES, &field, verdict);
        let projections = volume["projected"]["sources"].as_array().into_iter().flatten();
        for (place, projection) in projections.enumerate() {
            let field = format!("{field}.projected.sources[{place}]");
            check_source(projection, &PROJECTIONS, &field, verdict);
        }
    }
    for (field, mount) in entries(spec, "volumeMounts", "mountPath", verdict) {
        match readable::parse_error::<Mount>(mount) {
            Some((_, reason)) => verdict.error(FieldError::invalid(field, reason)),
            None => check_mount(spec, mount, &field, verdict),
        }
    }
}

/// The valid names in `spec.volumes`.
pub(super) fn names<'a>(spec: &'a Json<'a>) -> impl Iterator<Item = &'a str> {
    let volumes = spec["volumes"].as_array().into_iter().flatten().take(MAX_VOLUMES);
    volumes.filter_map(|volume| volume["name"].as_str().filter(|name| is_dns_label(name)))
}

/// The paths of the mounts that keep what a validator writes.
pub(crate) fn persistent_mounts<'a>(spec: &'a Json<'a>) -> Vec<&'a str> {
    let all = |list: &str| spec[list].as_array().into_iter().flatten().take(MAX_VOLUMES);
    let lasts = |name: &Json<'_>| {
        all("volumes").any(|volume| {
            volume["name"].as_str() == name.as_str() && volume["csi"].is_object() && volume["csi"]["readOnly"] != true
        })
    };
    let mounts = all("volumeMounts").filter(|mount| mount["readOnly"] != true && lasts(&mount["name"]));
    mounts.filter_map(|mount| mount["mountPath"].as_str()).collect()
}

/// Checks the length of a list, and that its entries differ in `key`. Returns them with their paths.
fn entries<'a>(spec: &'a Json<'a>, list: &str, key: &str, verdict: &mut Verdict) -> Vec<(String, &'a Json<'a>)> {
    let given = &spec[list];
    if given.is_null() {
        return Vec::new();
    }
    let field = format!("spec.{list}");
    let Some(all) = given.as_array().filter(|all| all.len() <= MAX_VOLUMES) else {
        let message = format!("write a list of at most {MAX_VOLUMES} entries");
        verdict.error(FieldError::invalid(field, message));
        return Vec::new();
    };
    if let Some(twice) = first_duplicate(given, |entry| entry[key].as_str()) {
        let message = format!("the {key} {twice:?} is given twice: keep one");
        verdict.error(FieldError::duplicate(field.clone(), message));
    }
    let with_path = |(place, entry)| (format!("{field}[{place}]"), entry);
    all.iter().enumerate().map(with_path).collect()
}

fn check_name(name: &str, field: &str, verdict: &mut Verdict) {
    let field = format!("{field}.name");
    if !is_dns_label(name) {
        let message = format!(
            "{name:?} cannot be the name of a volume: write at most {LABEL_LIMIT} of a-z, 0-9 and -, first and last no -"
        );
        verdict.error(FieldError::invalid(field, message));
    } else if RESERVED_NAMES.contains(&name) {
        let message = format!("{name:?} is the name of a volume of the operator: write another");
        verdict.error(FieldError::duplicate(field, message));
    }
}

/// Checks a volume, or an entry of a projected one: it has exactly one source, of an allowed kind.
fn check_source(parent: &Json<'_>, allowed: &[&str], field: &str, verdict: &mut Verdict) {
    let mut kinds = parent
        .names()
        .filter(|kind| *kind != "name" && !parent[*kind].is_null());
    let (Some(kind), None) = (kinds.next(), kinds.next()) else {
        let message = format!("it needs exactly one source: write one of {}", allowed.join(", "));
        return verdict.error(FieldError::invalid(field, message));
    };
    let (source, field) = (&parent[kind], format!("{field}.{kind}"));
    if !allowed.contains(&kind) {
        let message = format!("a StellarNode may not mount this: write one of {}", allowed.join(", "));
        return verdict.error(FieldError::forbidden(field, message));
    }
    let mut check_reference = |key: &str, what: &str| {
        let name = source[key].as_str().unwrap_or_default();
        if !is_subdomain(name) {
            verdict.error(FieldError::invalid(format!("{field}.{key}"), not_a_name(name, what)));
        }
    };
    match kind {
        "secret" if allowed == ALLOWED_SOURCES => check_reference("secretName", "Secret"),
        "secret" => check_reference("name", "Secret"),
        "configMap" => check_reference("name", "ConfigMap"),
        "csi" => check_reference("driver", "CSI driver"),
        TOKEN => check_token(source, &field, verdict),
        _ => {}
    }
    for (place, item) in source["items"].as_array().into_iter().flatten().enumerate() {
        let field = format!("{field}.items[{place}]");
        check_relative(&item["path"], &format!("{field}.path"), verdict);
        if let Some(key) = item["key"].as_str().filter(|key| !is_key(key)) {
            verdict.error(FieldError::invalid(format!("{field}.key"), not_a_key(key)));
        }
    }
}

fn check_token(token: &Json<'_>, field: &str, verdict: &mut Verdict) {
    check_relative(&token["path"], &format!("{field}.path"), verdict);
    if token["audience"] != AUDIENCE {
        let message = format!("the API server may accept a token for another audience: write {AUDIENCE}");
        verdict.error(FieldError::forbidden(format!("{field}.audience"), message));
    }
    if token["expirationSeconds"].as_i64().is_some_and(|seconds| seconds < 600) {
        let message = "Kubernetes issues no token for less than ten minutes: write 600 or more";
        verdict.error(FieldError::invalid(format!("{field}.expirationSeconds"), message));
    }
}

fn check_mount(spec: &Json<'_>, mount: &Json<'_>, field: &str, verdict: &mut Verdict) {
    let name = mount["name"].as_str().unwrap_or_default();
    if !names(spec).any(|given| given == name) {
        let message = format!("spec.volumes has no volume {name:?}: add it there");
        verdict.error(FieldError::invalid(format!("{field}.name"), message));
    }
    if let Some(problem) = mount["mountPath"].as_str().and_then(path_problem) {
        let message = format!("{problem}: write for example /etc/aws");
        verdict.error(FieldError::invalid(format!("{field}.mountPath"), message));
    }
    if !mount["subPath"].is_null() && mount["subPath"] != "" {
        check_relative(&mount["subPath"], &format!("{field}.subPath"), verdict);
    }
}

fn path_problem(path: &str) -> Option<String> {
    let inner = path.strip_prefix('/').map(|inner| inner.trim_end_matches('/'));
    if !inner.is_some_and(is_plain) || path.contains(':') {
        return Some(format!("{path:?} is no absolute path below / without :, . and .."));
    }
    let own = overlapping_operator_mount(path)?;
    Some(format!("{path:?} overlaps {own}, which the operator mounts"))
}

/// The operator's mount that this path overlaps.
pub(crate) fn overlapping_operator_mount(path: &str) -> Option<&'static str> {
    let overlaps = |own: &&str| Path::new(path).starts_with(own) || Path::new(own).starts_with(path);
    OWN_PATHS.into_iter().find(overlaps)
}

fn check_relative(path: &Json<'_>, field: &str, verdict: &mut Verdict) {
    if !path.as_str().is_some_and(is_plain) {
        let message = format!("{path} is no path inside the volume: write a relative one without . and ..");
        verdict.error(FieldError::invalid(field, message));
    }
}

/// The kubelet reserves names that begin with two dots.
fn is_plain(relative: &str) -> bool {
    let mut parts = relative.split('/');
    parts.all(|part| !matches!(part, "" | ".") && !part.starts_with(".."))
}

#[cfg(test)]
#[path = "volumes_tests.rs"]
mod tests;
