//! What `check` says of the mistakes that people make when they move a node here.

use serde_json::{Value, json};

use super::check;
use crate::core_config::{Seed, supported_protocol};
use crate::util::seeds::sample;

fn node(name: &str, kind: &str, more: &Value) -> Value {
    let mut spec = json!({ "nodeType": kind, "network": "testnet", "version": "27.1.0" });
    match kind {
        "Validator" => spec["validatorConfig"] = json!({ "seedSecretRef": name }),
        "Horizon" => spec["horizonConfig"] = json!({ "databaseSecretRef": name }),
        _ => spec["sorobanConfig"] = json!({}),
    }
    json_patch::merge(&mut spec, more);
    json!({ "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode", "metadata": { "name": name }, "spec": spec })
}

fn validator(config: &Value) -> Value {
    node("v", "Validator", &json!({ "validatorConfig": config }))
}

/// The errors and the warnings.
pub(super) fn said(objects: &[Value]) -> (String, String) {
    let (reports, _) = check(&[("file".to_owned(), objects.iter().map(Value::to_string).collect())]);
    assert_eq!(reports.len(), objects.len());
    let errors = reports
        .iter()
        .flat_map(|report| &report.errors)
        .map(ToString::to_string);
    (
        errors.collect(),
        reports.iter().map(|report| report.warnings.concat()).collect(),
    )
}

#[track_caller]
pub(super) fn assert_warns(objects: &[Value], words: &str, is_expected: bool) {
    let (errors, warnings) = said(objects);
    assert_eq!(
        (&*errors, warnings.contains(words)),
        ("", is_expected),
        "{warnings}: {objects:?}"
    );
}

fn key() -> String {
    Seed::from_bytes([1; 32]).unwrap().public_key().to_owned()
}

/// A quorum set with one other validator, which has these further keys.
fn trusting(more: &str) -> String {
    format!(
        "UNSAFE_QUORUM=true\n[[HOME_DOMAINS]]\nHOME_DOMAIN='own.example'\nQUALITY='MEDIUM'\n\
         [[VALIDATORS]]\nNAME='a'\nHOME_DOMAIN='a.example'\nQUALITY='MEDIUM'\nPUBLIC_KEY='{}'\n{more}",
        key()
    )
}

#[test]
fn a_seed_is_read_as_the_pod_reads_it() {
    let seed = sample(2);
    let text = |value: &str| json!({ "stringData": { "STELLAR_CORE_SEED": value } });
    for (mut secret, words) in [
        (text(&seed), ""),
        (text(&format!("{seed} self")), ""),
        (
            json!({ "data": { "STELLAR_CORE_SEED": "ENC[AES256_GCM]" }, "sops": {} }),
            "",
        ),
        (text(&key()), "public key"),
        (text(&seed[..40]), "checksum"),
        (text(""), "empty"),
        (json!({ "stringData": { "seed": seed } }), "absent"),
        (json!({ "data": { "STELLAR_CORE_SEED": seed } }), "base64"),
    ] {
        json_patch::merge(&mut secret, &json!({ "kind": "Secret", "metadata": { "name": "v" } }));
        for suspended in [false, true] {
            let (errors, _) = said(&[
                node("v", "Validator", &json!({ "suspended": suspended })),
                secret.clone(),
            ]);
            assert!(
                errors.contains(words) && errors.is_empty() == words.is_empty(),
                "{words}: {errors}"
            );
            assert!(!errors.contains(&seed[..20]), "{errors}");
        }
    }
}

#[test]
fn what_sdf_runs_for_another_network_is_warned_of() {
    let archive = "https://history.stellar.org/prd/core-live/core_live_002";
    let keys = "PREFERRED_PEER_KEYS=['GCGB2S2KGYARPVIA37HYZXVRM2YZUEXA6S33ZU5BUDC6THSB62LZSTYH']";
    for mut object in [
        validator(&json!({ "historyArchiveUrls": [archive] })),
        validator(&json!({ "knownPeers": ["core-live-b.stellar.org:11625"] })),
        validator(&json!({ "coreConfig": keys })),
        node(
            "rpc",
            "SorobanRpc",
            &json!({ "sorobanConfig": { "historyArchiveUrls": [archive] } }),
        ),
    ] {
        for (network, warns) in [("testnet", true), ("Ours ; 2026", true), ("Public", false)] {
            object["spec"]["network"] = json!(network);
            assert_warns(&[object.clone()], "belongs to SDF's mainnet nodes", warns);
        }
    }
    assert_warns(
        &[validator(&json!({ "coreConfig": format!("# {keys}") }))],
        "SDF's",
        false,
    );
}

#[test]
fn a_command_that_fetches_no_file_is_warned_of_in_each_place() {
    for (get, words, warns) in [
        ("https://a.example/", "the value is a URL", true),
        ("s3://a/{0} {1}", "the value is a URL", true),
        ("curl -sf https://a.example/{0}", "lacks {1}", true),
        ("curl -sf https://a.example/ -o {1}", "lacks {0}", true),
        ("curl -sf https://a.example/{0} -o {1}", "{0}", false),
    ] {
        let set = trusting(&format!("HISTORY='{get}'"));
        for object in [
            validator(&json!({ "quorumSet": set, "homeDomain": "own.example" })),
            validator(&json!({ "coreConfig": format!("[HISTORY.a]\nget='{get}'") })),
            validator(
                &json!({ "history": { "publish": "Commands", "commands": { "get": get, "put": "put {0} {1}" } } }),
            ),
            node(
                "rpc",
                "SorobanRpc",
                &json!({ "sorobanConfig": { "captiveCoreConfig": set } }),
            ),
        ] {
            assert_warns(&[object], words, warns);
        }
    }
}

#[test]
fn a_validator_of_a_public_network_needs_somebody_to_dial() {
    let lonely = validator(&json!({ "quorumSet": trusting(""), "homeDomain": "own.example" }));
    for (more, warns) in [
        (json!({}), true),
        (
            json!({ "validatorConfig": { "quorumSet": trusting("ADDRESS=''") } }),
            true,
        ),
        (
            json!({ "validatorConfig": { "quorumSet": trusting("ADDRESS='a.example'") } }),
            false,
        ),
        (json!({ "validatorConfig": { "knownPeers": ["a.example"] } }), false),
        (
            json!({ "validatorConfig": { "coreConfig": "PREFERRED_PEERS=['a.example']" } }),
            false,
        ),
        (json!({ "network": "Ours ; 2026" }), false),
    ] {
        let mut object = lonely.clone();
        json_patch::merge(&mut object["spec"], &more);
        assert_warns(&[object], "no peer to connect to", warns);
    }
    assert_warns(
        &[lonely, node("other", "Validator", &json!({}))],
        "no peer to connect to",
        false,
    );
}

#[test]
fn a_variable_that_moves_the_captive_core_is_warned_of() {
    for (kind, name) in [
        ("SorobanRpc", "STELLAR_CAPTIVE_CORE_HTTP_PORT"),
        ("Horizon", "CAPTIVE_CORE_HTTP_PORT"),
    ] {
        for (port, warns) in [("11826", true), ("0", true), ("11626", false)] {
            let object = node("api", kind, &json!({ "env": [{ "name": name, "value": port }] }));
            assert_warns(&[object], "never Ready", warns);
        }
    }
}

#[test]
fn the_service_of_a_server_is_no_stellar_core() {
    for (url, warns) in [
        ("http://ingest:11626", true),
        ("http://ingest.stellar.svc.cluster.local:8000", true),
        ("http://ingest.example.org:11626", false),
        ("http://ingest-core:11626", false),
    ] {
        let config = json!({ "horizonConfig": { "enableIngest": false, "stellarCoreUrl": url } });
        for kind in ["Horizon", "SorobanRpc"] {
            assert_warns(
                &[node("ingest", kind, &json!({})), node("web", "Horizon", &config)],
                "no port 11626",
                warns,
            );
        }
    }
}

#[test]
fn one_captive_setting_keeps_the_default_of_testnet() {
    for (kind, block) in [("SorobanRpc", "sorobanConfig"), ("Horizon", "horizonConfig")] {
        let mut more = json!({ block: { "captiveCoreConfig": "ENABLE_SOROBAN_DIAGNOSTIC_EVENTS=true" } });
        assert_warns(&[node("api", kind, &more)], "spec.", false);
        more["network"] = json!("mainnet");
        assert!(said(&[node("api", kind, &more)]).0.contains("neither"));
    }
}

#[test]
fn an_archive_may_be_on_a_mount_that_keeps_it() {
    let csi = json!({ "name": "share", "csi": { "driver": "bucket.csi.example" } });
    let (get, put) = ("cp /archive/{0} {1}", "cp {0} /archive/{1}");
    for (volume, path, read_only, warns) in [
        (&csi, "/archive", false, false),
        (&csi, "/archive", true, true),
        (&csi, "/arch", false, true),
        (&json!({ "name": "share", "emptyDir": {} }), "/archive", false, true),
    ] {
        for config in [
            json!({ "history": { "publish": "Commands", "commands": { "get": get, "put": put } } }),
            json!({ "coreConfig": format!("[HISTORY.a]\nget='{get}'\nput='{put}'") }),
        ] {
            let mounts = json!([{ "name": "share", "mountPath": path, "readOnly": read_only }]);
            let more = json!({ "volumes": [volume], "volumeMounts": mounts, "validatorConfig": config });
            assert_warns(&[node("v", "Validator", &more)], "spec.", warns);
        }
    }
}

#[test]
fn a_release_that_mainnet_has_left_is_warned_of_without_a_cluster() {
    #[allow(clippy::disallowed_methods, reason = "the text is part of the program")]
    let images: Value = toml::from_str(include_str!("../../../manifests/images.toml")).unwrap();
    let current = images["public"]["core"]["tag"].as_str().unwrap();
    let protocol = supported_protocol(current).unwrap();
    let (previous, fix) = (
        format!("{}.1.0", protocol - 1),
        format!("use release {protocol} or later"),
    );
    for kind in ["Validator", "Horizon", "SorobanRpc"] {
        for (network, version, warns) in [
            ("mainnet", previous.as_str(), true),
            ("Public", "27.1.0", true),
            ("mainnet", current, false),
            ("mainnet", "latest", false),
            ("Ours ; 2026", "27.1.0", false),
        ] {
            let (_, warnings) = said(&[node("a", kind, &json!({ "network": network, "version": version }))]);
            assert_eq!(warnings.contains(&fix), warns, "{kind} {version}: {warnings}");
        }
    }
}

#[test]
fn a_server_of_mainnet_needs_a_size() {
    for (kind, mut more, words, warns) in [
        ("Horizon", json!({}), "size: 100Gi", true),
        ("Horizon", json!({}), "16 GB", true),
        ("Horizon", json!({ "storage": {} }), "spec.storage", false),
        (
            "Horizon",
            json!({ "resources": { "limits": { "memory": "16Gi" } } }),
            "16 GB",
            false,
        ),
        (
            "SorobanRpc",
            json!({ "storage": { "mode": "EmptyDir" } }),
            "size: 350Gi",
            true,
        ),
        ("SorobanRpc", json!({ "storage": {} }), "350GB", true),
        (
            "SorobanRpc",
            json!({ "storage": { "size": "350Gi" } }),
            "spec.storage",
            false,
        ),
    ] {
        assert_warns(&[node("api", kind, &more)], words, false);
        more["network"] = json!("mainnet");
        assert_warns(&[node("api", kind, &more)], words, warns);
    }
}

#[test]
fn a_validator_that_declares_its_key_is_not_taken_for_its_colleague() {
    let set = trusting("").replace("'a.example'\nQUALITY='MEDIUM'", "'own.example'");
    let mut object = validator(&json!({ "quorumSet": set, "homeDomain": "own.example" }));
    object["metadata"]["annotations"]["stellar.org/public-key"] =
        json!(Seed::from_bytes([2; 32]).unwrap().public_key());
    let (reports, _) = check(&[("file".to_owned(), object.to_string())]);
    assert_eq!(reports[0].tolerance.as_ref().unwrap().validators, 2);
}

fn private_node(kind: &str, version: &str) -> Value {
    node(
        &kind.to_lowercase(),
        kind,
        &json!({ "network": "Orchard ; 2026", "version": version }),
    )
}

fn private_validator(version: &str, protocol: &Value) -> Value {
    let mut validator = private_node("Validator", version);
    validator["spec"]["validatorConfig"]["quorum"] = json!({ "from": "Group" });
    validator["spec"]["validatorConfig"]["upgrades"] = json!({ "protocolVersion": protocol });
    validator
}

#[test]
fn each_release_must_fit_the_protocol_that_the_validators_request() {
    for (protocol, core, kind, version, words) in [
        (json!(27), "27.1.0", "SorobanRpc", "27.0.0", None),
        // The software is upgraded first.
        (json!(27), "28.0.0", "SorobanRpc", "28.0.0", None),
        (
            json!(28),
            "27.1.0",
            "SorobanRpc",
            "28.0.0",
            Some("cannot vote for protocol 28"),
        ),
        (
            json!(28),
            "28.0.0",
            "SorobanRpc",
            "27.0.0",
            Some("blocks the vote for protocol 28"),
        ),
        (
            json!(28),
            "28.0.0",
            "Horizon",
            "27.0.0",
            Some("blocks the vote for protocol 28"),
        ),
        (json!(25), "27.1.0", "SorobanRpc", "27.0.0", Some("cannot simulate")),
        (json!(25), "27.1.0", "Horizon", "27.0.0", None),
        (json!(27), "27.1.0", "SorobanRpc", "latest", None),
        (json!("Newest"), "28.0.0", "SorobanRpc", "27.0.0", None),
        (
            json!("Newest"),
            "27.1.0",
            "SorobanRpc",
            "30.0.1",
            Some("cannot simulate"),
        ),
    ] {
        let objects = [private_validator(core, &protocol), private_node(kind, version)];
        assert_warns(&objects, words.unwrap_or("protocol"), words.is_some());
    }
}

#[test]
fn a_captive_core_must_be_able_to_connect_to_the_validators() {
    for (core, kind, version, is_cut_off) in [
        ("28.0.0", "SorobanRpc", "26.0.0", true),
        ("27.1.0", "Horizon", "25.0.0", true),
        ("26.0.1", "Horizon", "28.0.0", true),
        ("27.1.0", "SorobanRpc", "26.0.0", false),
        ("28.0.0", "SorobanRpc", "27.0.0", false),
        // This image may contain stellar-core 27.0, which still accepts 25.
        ("25.2.0", "SorobanRpc", "27.1.0", false),
        ("30.0.0", "SorobanRpc", "26.0.0", false),
        ("28.0.0", "Horizon", "2.32.0", false),
    ] {
        let objects = [private_validator(core, &json!("Newest")), private_node(kind, version)];
        assert_warns(&objects, &format!("cannot connect to validator ({core})"), is_cut_off);
        let names_consumer = format!("{core} cannot connect to {} ({version})", kind.to_lowercase());
        assert_warns(&objects, &names_consumer, is_cut_off);
    }
}

#[test]
fn the_releases_of_unrelated_nodes_are_not_compared() {
    let without_core = json!({ "enableIngest": false, "stellarCoreUrl": "http://core.example.org" });
    for (patch, blocks_vote) in [
        (json!({ "metadata": { "namespace": "other" } }), false),
        (json!({ "spec": { "network": "Other ; 2026" } }), false),
        (json!({ "spec": { "suspended": true } }), true),
        (json!({ "spec": { "horizonConfig": without_core } }), true),
    ] {
        let mut horizon = private_node("Horizon", "26.0.0");
        json_patch::merge(&mut horizon, &patch);

        let objects = [private_validator("28.0.0", &json!(28)), horizon];
        assert_warns(&objects, "cannot connect", false);
        assert_warns(&objects, "blocks the vote", blocks_vote);
    }
}
