//! Reads a StellarNode of Stellar-K8s (OtowoOrg/Stellar-K8s, `src/controller/resources.rs`). Pure.

use serde_json::{Value, json};

use super::config;
use super::input::{Input, InputError};
use super::node::{ImportedNode, Origin, array_items};
use super::pod::{self, is_set};
use super::reader::ConfigFile;
use super::volumes::OldVolumes;
use crate::commands::check::placeholders::FILL_IN;
use crate::core_config;
use crate::labels;

/// Where its validators mount their volume.
const MOUNT: &str = "/opt/stellar/data";
/// `CATCHUP_RECENT` of its `historyMode: Recent`.
const RECENT_LEDGERS: i64 = 60_480;

pub(super) fn convert(input: &Input, object: &Value, namespace: &str) -> Result<ImportedNode, InputError> {
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    let mut node = ImportedNode::new(input, name, namespace, Origin::StellarK8s);
    if !object["spec"].is_object() {
        return Err(node.error("spec", "absent: give the output of `kubectl get stellarnodes -o yaml`"));
    }
    node.merge(&object["spec"]);
    if ["coreConfig", "quorum", "history", "homeDomain"]
        .iter()
        .any(|field| is_set(node.validator_field(field)))
    {
        return Err(node.error(
            "spec.validatorConfig",
            "it is written for this operator already: apply it as it is",
        ));
    }
    metadata(&object["metadata"], &mut node);
    network(&mut node);
    pod_settings(&mut node);
    storage(&mut node);
    if node.is_validator() {
        validator(&mut node)?;
    } else {
        server(&mut node);
        pod::remove_unsupported_settings(&mut node);
    }
    Ok(node)
}

fn discard(node: &mut ImportedNode, field: &str, reason: &str) {
    if node.take_field(field).is_some() {
        node.record_dropped(format!("spec.{field}"), reason);
    }
}

fn metadata(metadata: &Value, node: &mut ImportedNode) {
    node.labels = metadata["labels"].as_object().cloned().into_iter().flatten().collect();
    let reason = "it belongs to the old object";
    if node.labels.remove(labels::MANAGED_BY).is_some() {
        node.record_dropped(format!("the label {}", labels::MANAGED_BY), reason);
    }
    for field in ["annotations", "finalizers", "ownerReferences"]
        .into_iter()
        .filter(|field| is_set(&metadata[field]))
    {
        node.record_dropped(format!("metadata.{field}"), reason);
    }
}

fn network(node: &mut ImportedNode) {
    let network = node.network();
    node.spec["network"] = if network.is_private() {
        // Any other value only names the network.
        let written = node
            .take_field("network")
            .filter(|text| text.as_str().is_some_and(|text| text.contains(' ')));
        node.take_field("customNetworkPassphrase")
            .filter(is_set)
            .or(written)
            .unwrap_or_else(|| FILL_IN.into())
    } else {
        discard(node, "customNetworkPassphrase", "the network is one of SDF's");
        network.display_name().into()
    };
    if let Some(secret) = node.take_field("passphraseSecretRef") {
        node.add_note(format!("spec.network must be the passphrase in the Secret {secret}"));
    }
}

fn pod_settings(node: &mut ImportedNode) {
    if node.take_field("suspended") == Some(true.into()) {
        node.add_note("the old node is suspended: start the new one only if it is to run");
    }
    if let Some(digest) = node.spec["version"]
        .as_str()
        .filter(|version| version.starts_with("sha256:"))
    {
        // Beside a digest, the tag selects nothing.
        node.spec["version"] = format!("latest@{digest}").into();
    }
    let env = if node.is_validator() {
        "stellarCoreEnv"
    } else {
        "horizonEnv"
    };
    for variable in array_items(&node.take_field(env).unwrap_or_default()) {
        node.add_to_list("env", variable.clone());
    }
    if let Some(affinity) = node
        .take_field("nodeAffinity")
        .or_else(|| node.take_field("storage.nodeAffinity"))
    {
        node.merge(&json!({ "affinity": { "nodeAffinity": affinity } }));
    }
    discard(node, "probes", "the operator has its own probes");
    discard(node, "podAntiAffinity", "the operator spreads the pods by default");
    if node.is_validator() {
        for field in ["minAvailable", "maxUnavailable"] {
            discard(
                node,
                field,
                "the operator makes a validator's PodDisruptionBudget from the quorum sets",
            );
        }
    } else if is_set(&node.spec["maxUnavailable"]) {
        discard(node, "minAvailable", "a PodDisruptionBudget takes only one limit");
    }
}

fn storage(node: &mut ImportedNode) {
    if node.spec["storage"]["mode"] == "Local" {
        discard(node, "storage.mode", "a local volume needs only its storage class");
    }
    if node.spec["storage"]["retentionPolicy"] == "Delete" {
        discard(
            node,
            "storage.retentionPolicy",
            "with Retain, a mistake in the move deletes no volume",
        );
    }
    if node.spec["nodeType"] == "SorobanRpc" && node.spec["replicas"].as_u64().is_some_and(|replicas| replicas > 1) {
        discard(node, "storage", "several pods of RPC cannot share a volume");
    }
}

/// The reference to the URL of its PostgreSQL.
fn database(node: &mut ImportedNode) -> Option<Value> {
    if node.take_field("managedDatabase").is_some() {
        node.add_note("the CloudNativePG cluster of managedDatabase stays in use, and is now yours to manage");
        return Some(json!({ "name": format!("{}-app", node.name), "key": "uri" }));
    }
    let unknown = || json!({ "name": FILL_IN, "key": FILL_IN });
    Some(
        node.take_field("database")?
            .get("secretKeyRef")
            .cloned()
            .unwrap_or_else(unknown),
    )
}

fn validator(node: &mut ImportedNode) -> Result<(), InputError> {
    seed(node);
    if let Some(reference) = database(node) {
        node.set_validator_field("database", json!({ "secretKeyRef": reference }));
    }
    node.volumes = old_volumes(node);
    // Its quorumSet is the whole stellar-core.cfg of the old pod.
    let mut file = config_in("quorumSet", node)?;
    if node.validator_field("knownPeers").is_string() {
        file.table.extend(config_in("knownPeers", node)?.table);
    }
    match node.take_field("historyMode").as_ref().and_then(Value::as_str) {
        Some("Full") => node.set_validator_field("catchupComplete", true),
        Some(_) => _ = file.table.entry("CATCHUP_RECENT").or_insert(RECENT_LEDGERS.into()),
        None => {}
    }
    let is_fetched = node.take_field("validatorConfig.vlSource").is_some();
    pod::remove_unsupported_settings(node);
    config::convert(&file, node)?;
    if is_fetched {
        node.add_note(format!(
            "its quorum set came from vlSource: copy the present one from the ConfigMap {}-config",
            node.name
        ));
        node.set_validator_field("quorumSet", FILL_IN);
    } else if node.validator_field("quorumSet").is_null() {
        match node.network().is_testnet() {
            true => node.add_note("it has no quorumSet, so it will trust SDF's three validators"),
            false => node.set_validator_field("quorumSet", FILL_IN),
        }
    }
    Ok(())
}

fn old_volumes(node: &ImportedNode) -> OldVolumes {
    let with = |own: Value, field: &str| [&[own], array_items(&node.spec[field])].concat();
    let claim = json!({ "claimName": labels::claim_name(&node.name) });
    let volumes = with(json!({ "name": "data", "persistentVolumeClaim": claim }), "volumes");
    let mounts = with(json!({ "name": "data", "mountPath": MOUNT }), "volumeMounts");
    let core = json!({ "workingDir": MOUNT, "volumeMounts": mounts });
    OldVolumes::new(
        &json!({ "spec": { "volumes": volumes } }),
        &core,
        Some(&labels::pod_name(&node.name)),
        &[],
    )
}

/// Takes a field with TOML out of `validatorConfig`.
fn config_in(field: &str, node: &mut ImportedNode) -> Result<ConfigFile, InputError> {
    let field = format!("validatorConfig.{field}");
    let Value::String(text) = node.take_field(&field).unwrap_or_else(|| "".into()) else {
        return Err(node.error(
            &format!("spec.{field}"),
            "it is not a text: write the TOML of a stellar-core.cfg",
        ));
    };
    let input = node.input.embedded(&format!("{field} of {}", node.name), &text);
    ConfigFile::read(input, node.config_keys())
}

fn seed(node: &mut ImportedNode) {
    let source = node.take_field("validatorConfig.seedSecretSource").unwrap_or_default();
    let key_source = node.take_field("validatorConfig.keySource").unwrap_or_default();
    let is_in_service = key_source.as_str().is_some_and(|text| text.eq_ignore_ascii_case("kms"));
    let plain = node.take_field("validatorConfig.seedSecretRef").filter(is_set);
    for field in ["validatorConfig.kmsConfig", "validatorConfig.hsmConfig"] {
        discard(node, field, "the operator calls no key service: see docs/security.md");
    }
    if let Some(local) = source.get("localRef") {
        node.set_validator_field("seedSecretRef", &local["name"]);
        node.set_validator_field("seedSecretKey", &local["key"]);
    } else if source.get("externalRef").is_some() {
        node.add_note("the ExternalSecret of its seed stays in use, and is now yours to manage");
        node.set_validator_field("seedSecretRef", format!("{}-seed", node.name));
    } else if let Some(csi) = source.get("csiRef") {
        let directory = csi["mountPath"]
            .as_str()
            .unwrap_or("/mnt/secrets/validator")
            .trim_end_matches('/');
        let path = format!("{directory}/{}", csi["seedFileName"].as_str().unwrap_or("seed"));
        let attributes = json!({ "secretProviderClass": csi["secretProviderClassName"] });
        let volume = json!({ "driver": "secrets-store.csi.k8s.io", "readOnly": true, "volumeAttributes": attributes });
        node.set_validator_field("keySource", "KMS");
        node.set_validator_field("kmsConfig", json!({ "seedPath": path, "csi": volume }));
    } else if is_set(&source) {
        node.record_dropped(
            "spec.validatorConfig.seedSecretSource",
            "docs/security.md shows how a vault provides a seed",
        );
    } else if !is_in_service {
        node.set_validator_field("seedSecretRef", plain);
    }
}

fn server(node: &mut ImportedNode) {
    let is_horizon = node.spec["nodeType"] == "Horizon";
    let block = if is_horizon { "horizonConfig" } else { "sorobanConfig" };
    node.merge(&json!({ block: {} }));
    if is_horizon && let Some(url) = database(node) {
        node.merge(&json!({ block: { "databaseSecretRef": url["name"], "databaseSecretKey": url["key"] } }));
    } else if is_horizon && !is_set(&node.spec[block]["databaseSecretRef"]) {
        node.merge(&json!({ block: { "databaseSecretRef": FILL_IN } }));
    }
    for field in ["horizonConfig.ingestWorkers", "sorobanConfig.enablePreflight"] {
        discard(node, field, "the program has no such setting any more");
    }
    for (from, to) in [
        ("historyArchiveUrls", "historyArchiveUrls"),
        ("additionalConfig", "captiveCoreConfig"),
    ] {
        if let Some(value) = node
            .take_field(&format!("sorobanConfig.captiveCoreStructuredConfig.{from}"))
            .filter(is_set)
        {
            node.merge(&json!({ block: { to: value } }));
        }
    }
    if node.spec[block]["enableIngest"] == false {
        return;
    }
    discard(
        node,
        &format!("{block}.stellarCoreUrl"),
        "the pod has its own captive core",
    );
    let (network, given) = (
        node.network(),
        node.spec[block]["captiveCoreConfig"].as_str().unwrap_or_default(),
    );
    if !network.is_private() && !network.is_testnet() && !core_config::names_validators(given) {
        let text = format!("{given}\n{FILL_IN} the [[HOME_DOMAINS]] and [[VALIDATORS]] that it trusts\n");
        node.merge(&json!({ block: { "captiveCoreConfig": text.trim_start() } }));
    }
}
