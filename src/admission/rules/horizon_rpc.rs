//! Validates Horizon and RPC nodes, which are together called consumers.
//!
//! A consumer normally ingests ledgers through a *captive core*, a stellar-core process in its own pod. `captive_core`
//! has the rules for that process's config. Throughout this file, `block` is the name of the spec field with the node's
//! settings: `horizonConfig` or `sorobanConfig`.

mod captive_core;
mod core_url;
mod query_server;
#[cfg(test)]
mod settings_tests;

use super::pod::volumes::writable_mounts;
use super::quantity::parse_quantity;
use super::{disruption, storage, url};
use crate::admission::context::Context;
use crate::admission::raw;
use crate::admission::verdict::Verdict;
use crate::core_config::captive_files::{CAPTIVE_CORE_DIR, file_warning};
use crate::core_config::pod_paths::DATA_DIR;
use crate::crd::StorageConfig;
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::{is_key, is_subdomain, not_a_key, not_a_name};
use crate::kubernetes::quantity::Quantity;
use crate::labels;
use crate::util::json::Json;
use captive_core::{check_captive_core, check_captive_port, check_validators_network};
use core_url::check_core_url;

/// Checks the disruption budget of any node, and the remaining settings if the node is a consumer.
pub(crate) fn check(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let spec = &node["spec"];
    disruption::check(spec, verdict);

    let Some(block) = config_block(spec) else {
        return;
    };
    // `stellar_node::check` reports a missing or malformed block.
    if !spec[block].is_object() {
        return;
    }

    check_core_url(node, block, context, verdict);
    check_captive_core(spec, block, verdict);
    check_validators_network(node, block, context, verdict);
    if runs_captive_core(spec) {
        check_captive_port(spec, verdict);
        check_mainnet_resources(spec, verdict);
    }

    if block == "horizonConfig" {
        check_horizon(spec, verdict);
        check_horizon_logs(spec, verdict);
    } else {
        check_rpc(spec, verdict);
    }
}

pub(crate) fn check_written(spec: &Json<'_>, verdict: &mut Verdict) {
    if let Some(block) = config_block(spec)
        && runs_captive_core(spec)
    {
        query_server::check_written(spec, block, verdict);
    }
}

/// Returns the name of the spec field with a consumer's settings, or `None` for any other node.
fn config_block(spec: &Json<'_>) -> Option<&'static str> {
    match spec["nodeType"].as_str()? {
        "Horizon" => Some("horizonConfig"),
        "SorobanRpc" => Some("sorobanConfig"),
        _ => None,
    }
}

/// Returns `true` for every RPC node, and for a Horizon unless ingestion is turned off.
pub(super) fn runs_captive_core(spec: &Json<'_>) -> bool {
    spec["horizonConfig"]["enableIngest"] != false
}

/// Warns about a mainnet node with so little disk or memory that the kubelet may evict it.
///
/// The figures are from "Prerequisites" in SDF's guides for Horizon and RPC.
fn check_mainnet_resources(spec: &Json<'_>, verdict: &mut Verdict) {
    // `is_public` matches only mainnet, whose passphrase calls it the public network.
    let is_mainnet = raw::network(spec).is_public();
    if !is_mainnet {
        return;
    }

    // The warnings quote SDF's figure, such as `100GB`, and suggest the slightly larger quantity `100Gi`.
    let disk = if spec["nodeType"] == "Horizon" { "100G" } else { "350G" };
    if spec["storage"].is_object() && !storage::uses_empty_dir(spec) {
        let size = parse_quantity(&spec["storage"]["size"]).or_else(|| Quantity::parse(&StorageConfig::default().size));
        if size < Quantity::parse(disk) {
            verdict.warn(format!(
                "spec.storage.size: SDF recommends {disk}B on mainnet: use {disk}i or more"
            ));
        }
    } else if !requests_resource(spec, "ephemeral-storage") {
        verdict.warn(format!(
            "spec.storage: without a volume, mainnet's ledger is stored on the machine's disk, and the pod is evicted \
             when that disk fills up: set storage: {{ size: {disk}i }}, since SDF recommends {disk}B"
        ));
    }

    if !requests_resource(spec, "memory") {
        verdict.warn(
            "spec.resources: the pod requests no memory, so it is among the first to be evicted: set requests.memory; \
             SDF recommends 16 GB on mainnet",
        );
    }
}

/// Returns `true` if the spec has a request for the resource, or a limit, to which Kubernetes defaults the request.
fn requests_resource(spec: &Json<'_>, name: &str) -> bool {
    let resources = &spec["resources"];
    !resources["requests"][name].is_null() || !resources["limits"][name].is_null()
}

/// Warns about a variable that sends the log of Horizon or its captive core to a file that cannot be created.
fn check_horizon_logs(spec: &Json<'_>, verdict: &mut Verdict) {
    for (name, working_dir) in [("LOG_FILE", DATA_DIR), ("CAPTIVE_CORE_LOG_PATH", CAPTIVE_CORE_DIR)] {
        let mut variables = raw::items(&spec["env"]).enumerate();
        let Some((index, variable)) = variables.find(|(_, variable)| variable["name"] == name) else {
            continue;
        };

        // Kubernetes expands `$(NAME)`, so the path of such a value is unknown.
        let file = raw::text(&variable["value"]);
        if !file.is_empty()
            && !file.contains("$(")
            && let Some(warning) = file_warning(name, file, working_dir, &writable_mounts(spec))
        {
            verdict.warn(format!("spec.env[{index}].value: {warning}"));
        }
    }
}

fn check_horizon(spec: &Json<'_>, verdict: &mut Verdict) {
    let config = &spec["horizonConfig"];
    let field = "spec.horizonConfig.databaseSecretRef";
    let secret = config["databaseSecretRef"].as_str().unwrap_or_default();
    if secret.is_empty() {
        verdict.error(FieldError::required(
            field,
            format!(
                "absent: set this field to the name of the Secret whose key {} holds the database's URL",
                config["databaseSecretKey"].as_str().unwrap_or(labels::DATABASE_URL_KEY)
            ),
        ));
    } else if !is_subdomain(secret) {
        verdict.error(FieldError::invalid(field, not_a_name(secret, "Secret")));
    }
    if let Some(key) = config["databaseSecretKey"].as_str().filter(|key| !is_key(key)) {
        let field = "spec.horizonConfig.databaseSecretKey";
        verdict.error(FieldError::invalid(field, not_a_key(key)));
    }

    if !runs_captive_core(spec) && config["stellarCoreUrl"].is_null() {
        verdict.error(FieldError::required(
            "spec.horizonConfig.stellarCoreUrl",
            "absent: a Horizon that does not ingest has no stellar-core of its own, and validators accept no \
             transactions over HTTP: set the URL of another stellar-core, or set enableIngest: true",
        ));
    }

    let mut variables = raw::items(&spec["env"]);
    let is_mainnet = raw::network(spec).is_public();
    if is_mainnet && runs_captive_core(spec) && !variables.any(|variable| variable["name"] == "HISTORY_RETENTION_COUNT")
    {
        verdict.warn(
            "spec.env: Horizon keeps all history by default, so its database grows indefinitely: set \
             HISTORY_RETENTION_COUNT to the number of ledgers to keep (518400 is 30 days), or to 0 to keep all",
        );
    }

    if !config["ingestWorkers"].is_null() {
        verdict.warn(
            "spec.horizonConfig.ingestWorkers: Horizon has no such setting any more, so it has no effect: remove it",
        );
    }
}

fn check_rpc(spec: &Json<'_>, verdict: &mut Verdict) {
    let config = &spec["sorobanConfig"];
    if let Some(problem) = config["friendbotUrl"].as_str().and_then(url::problem) {
        verdict.error(FieldError::invalid("spec.sorobanConfig.friendbotUrl", problem));
    }

    if !config["enablePreflight"].is_null() {
        verdict.warn(
            "spec.sorobanConfig.enablePreflight: Stellar RPC always simulates transactions, so this field has \
             no effect: remove it",
        );
    }

    let replicas = spec["replicas"].as_i64().unwrap_or(1);
    if replicas > 1 && spec["storage"].is_object() && !storage::uses_empty_dir(spec) {
        verdict.error(FieldError::invalid(
            "spec.replicas",
            format!(
                "{replicas} pods cannot share one volume and one database: set replicas to 1, create a StellarNode for \
                 each pod, or remove spec.storage so that each pod has its own temporary database"
            ),
        ));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::admission::context::NoContext;
    use crate::admission::fixtures::{Known, horizon, validate, validator, with_value};

    fn rpc() -> Value {
        json!({
            "apiVersion": "stellar.org/v1alpha1",
            "kind": "StellarNode",
            "metadata": { "name": "rpc", "namespace": "stellar" },
            "spec": { "nodeType": "SorobanRpc", "network": "testnet", "version": "23.0.4", "sorobanConfig": {} },
        })
    }

    fn fields(object: &Value) -> Vec<String> {
        let verdict = validate(object, None, &NoContext);
        assert_eq!(verdict.warnings, [] as [&str; 0], "{object}");
        verdict.errors.into_iter().map(|error| error.field).collect()
    }

    fn warnings(object: &Value, context: &dyn Context) -> Vec<String> {
        let verdict = validate(object, None, context);
        assert_eq!(verdict.errors, [], "{object}");
        verdict.warnings
    }

    #[test]
    fn what_is_refused() {
        let (h, s) = ("spec.horizonConfig", "spec.sorobanConfig");
        for (object, pointer, value, field) in [
            (
                horizon(),
                "/horizonConfig/databaseSecretRef",
                json!(""),
                format!("{h}.databaseSecretRef"),
            ),
            (
                horizon(),
                "/horizonConfig/databaseSecretRef",
                json!("A b"),
                format!("{h}.databaseSecretRef"),
            ),
            (
                horizon(),
                "/horizonConfig/databaseSecretKey",
                json!("A b"),
                format!("{h}.databaseSecretKey"),
            ),
            (
                horizon(),
                "/horizonConfig/stellarCoreUrl",
                json!("core"),
                format!("{h}.stellarCoreUrl"),
            ),
            (
                horizon(),
                "/horizonConfig",
                json!({ "databaseSecretRef": "db", "enableIngest": false }),
                format!("{h}.stellarCoreUrl"),
            ),
            (
                horizon(),
                "/horizonConfig/captiveCoreConfig",
                json!("A"),
                format!("{h}.captiveCoreConfig"),
            ),
            (
                rpc(),
                "/sorobanConfig/captiveCoreConfig",
                json!("HTTP_PORT=1"),
                format!("{s}.captiveCoreConfig"),
            ),
            (
                rpc(),
                "/sorobanConfig/historyArchiveUrls",
                json!(["http://a", "http://a b"]),
                format!("{s}.historyArchiveUrls[1]"),
            ),
            (
                rpc(),
                "/sorobanConfig/friendbotUrl",
                json!("bot"),
                format!("{s}.friendbotUrl"),
            ),
            (
                horizon(),
                "/env",
                json!([{ "name": "NETWORK", "value": "testnet" }]),
                "spec.env[0].name".to_owned(),
            ),
            (
                rpc(),
                "/env",
                json!([{ "name": "NETWORK", "value": "testnet" }]),
                "spec.env[0].name".to_owned(),
            ),
            (rpc(), "/minAvailable", json!("1"), "spec.minAvailable".to_owned()),
            (rpc(), "/minAvailable", json!("101%"), "spec.minAvailable".to_owned()),
            (rpc(), "/maxUnavailable", json!(-1), "spec.maxUnavailable".to_owned()),
            (rpc(), "/maxUnavailable", json!("+5%"), "spec.maxUnavailable".to_owned()),
        ] {
            let object = with_value(object, &format!("/spec{pointer}"), &value);
            assert_eq!(fields(&object), [field], "{object}");
        }
        let both = with_value(rpc(), "/spec/minAvailable", &json!(0));
        assert_eq!(
            fields(&with_value(both, "/spec/maxUnavailable", &json!(1))),
            ["spec.maxUnavailable"]
        );
        let shared = with_value(rpc(), "/spec/storage", &json!({ "size": "1Gi" }));
        assert_eq!(
            fields(&with_value(shared, "/spec/replicas", &json!(2))),
            ["spec.replicas"]
        );
    }

    #[test]
    fn what_is_fine() {
        for (object, pointer, value) in [
            (horizon(), "/replicas", json!(3)),
            (horizon(), "/storage", json!({ "size": "10Gi" })),
            (horizon(), "/horizonConfig", json!({ "databaseSecretRef": "db" })),
            (horizon(), "/horizonConfig/enableIngest", json!(false)),
            (
                rpc(),
                "/storage",
                json!({ "size": "10Gi", "retentionPolicy": "Retain" }),
            ),
            (rpc(), "/sorobanConfig/maxEventsPerRequest", json!(10)),
            (rpc(), "/maxUnavailable", json!("50%")),
            (rpc(), "/minAvailable", json!(0)),
        ] {
            let object = with_value(object, &format!("/spec{pointer}"), &value);
            assert_eq!(fields(&object), [] as [&str; 0], "{object}");
        }
    }

    #[test]
    fn what_is_told() {
        for (object, pointer, value, word) in [
            (horizon(), "/horizonConfig/ingestWorkers", json!(4), "ingestWorkers"),
            (rpc(), "/sorobanConfig/enablePreflight", json!(true), "enablePreflight"),
            (rpc(), "/network", json!("futurenet"), "captiveCoreConfig: absent"),
            (rpc(), "/minAvailable", json!(1), "evicted"),
            (rpc(), "/minAvailable", json!("100%"), "evicted"),
            (rpc(), "/maxUnavailable", json!("0%"), "evicted"),
            (validator("v1"), "/maxUnavailable", json!(1), "no effect"),
        ] {
            let object = with_value(object, &format!("/spec{pointer}"), &value);
            let warnings = warnings(&object, &NoContext);
            assert_eq!(warnings.len(), 1, "{object}: {warnings:?}");
            assert!(warnings[0].contains(word), "{word}: {warnings:?}");
        }
        let private = with_value(horizon(), "/spec/network", &json!("My network"));
        let on = |network: &str| Known(vec![with_value(validator("v1"), "/spec/network", &json!(network))]);
        assert_eq!(warnings(&private, &NoContext), [""; 0], "its validators may still come");
        assert_eq!(warnings(&private, &on("My network")), [""; 0]);
        let said = warnings(&private, &on("My netwrok")).join("\n");
        assert!(said.contains("no validator of this namespace is on"), "{said}");
        let on_mainnet = with_value(horizon(), "/spec/network", &json!("mainnet"));
        assert!(
            warnings(&on_mainnet, &NoContext)
                .join("\n")
                .contains("HISTORY_RETENTION_COUNT")
        );
    }

    #[test]
    fn the_http_port_of_a_validator_is_told() {
        let known = Known(vec![validator("v1")]);
        let told = |url: &str| {
            let object = with_value(horizon(), "/spec/horizonConfig/stellarCoreUrl", &json!(url));
            warnings(&object, &known).iter().any(|said| said.contains("localhost"))
        };
        for url in [
            "http://v1:11626",
            "http://v1-headless:11626",
            "http://v1-headless.stellar.svc:11626/",
            "http://v1-0.v1-headless.stellar.svc.cluster.local:11626",
        ] {
            assert!(told(url), "{url}");
        }
        for url in [
            "http://v1:8080",
            "http://v1",
            "http://v10:11626",
            "http://core:11626",
            "http://localhost:11626",
        ] {
            assert!(!told(url), "{url}");
        }
    }

    #[test]
    fn the_samples_pass_in_silence() {
        for (file, sample) in [
            ("horizon.yaml", include_str!("../../../manifests/samples/horizon.yaml")),
            (
                "soroban-rpc.yaml",
                include_str!("../../../manifests/samples/soroban-rpc.yaml"),
            ),
            (
                "validator.yaml",
                include_str!("../../../manifests/samples/validator.yaml"),
            ),
        ] {
            let reports = crate::commands::check::check(&[(file.to_owned(), sample.to_owned())]).0;
            let [report] = &reports[..] else {
                panic!("{file} is one object");
            };
            assert!(report.judged, "{file}");
            assert_eq!((&report.errors[..], &report.warnings[..]), (&[][..], &[][..]), "{file}");
        }
    }
}
