//! Tests how `import` converts a stellar-core.cfg, a Helm release or a StellarNode of Stellar-K8s (another operator).
//! The tests that need kustomize or a cluster are in `tests/control-plane/manifests`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use serde_json::{Value, json};

use super::fixtures::{
    ImportOutput, assert_contains, assert_not_contains, core_config, core_config_of, helm_release, import, import_case,
    local_archive, public_key, try_import,
};
use crate::commands::check::manifests::parse_documents;
use crate::core_config::QuorumSet;
use crate::core_config::quorum::parse_quorum;
use crate::util::seeds;

/// Settings that put the ledger on the volume of [`helm_release`].
const LEDGER_ON_VOLUME: &str =
    "DATABASE='sqlite3:///var/lib/stellar/stellar.db'\nBUCKET_DIR_PATH='/var/lib/stellar/buckets/'\n";

fn s3_archive(validator: u8) -> String {
    let url = format!("s3://b/{validator}");
    format!("[HISTORY.s3]\nget='aws s3 cp {url}/{{0}} {{1}}'\nput='aws s3 cp {{0}} {url}/{{1}}'\n")
}

/// Returns the config of a node that is not in its own quorum set and has no seed.
fn watcher_config(settings: &str) -> String {
    core_config_of(12, settings).replace("NODE_", "#")
}

/// Returns a StellarNode as Stellar-K8s stores it.
fn stellar_k8s_node(spec_patch: &Value) -> String {
    let mut spec = json!({
        "nodeType": "Validator", "network": "testnet", "version": "27.1.0", "replicas": 1, "suspended": false,
        "alerting": false, "historyMode": "Recent", "strategy": { "type": "rollingUpdate" }, "minAvailable": 0, "maxUnavailable": 1,
        "storage": { "mode": "Local", "size": "10Gi", "retentionPolicy": "Delete" },
        "validatorConfig": { "seedSecretRef": "seed", "keySource": "secret" },
    });
    json_patch::merge(&mut spec, spec_patch);
    let metadata = json!({ "name": "old", "namespace": "theirs", "uid": "1", "finalizers": ["a"] });
    let list = json!({ "kind": "List", "items": [{ "kind": "StellarNode", "metadata": metadata, "spec": spec }] });
    format!("{list:#}")
}

#[track_caller]
fn assert_same_quorum_set(spec: Value, old_config: &str, validator: u8) {
    let key = public_key(validator);
    let mut expected = parse_quorum(&old_config.parse().unwrap(), Some(&key)).set.unwrap();
    expected.sort();

    let imported = QuorumSet::of_validator(&serde_json::from_value(spec).unwrap(), &key);
    assert_eq!(imported, Some(expected), "validator {validator}");
}

/// Asserts that `secret` is in a file under `secrets/` that only its owner can read, and nowhere else.
#[track_caller]
fn assert_only_in_secret_files(case: &str, output: &ImportOutput, secret: &str) {
    let mut is_found = false;
    let mut paths = vec![output.directory.path().to_owned()];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else if fs::read_to_string(&path).unwrap().contains(secret) {
            assert!(path.parent().unwrap().ends_with("secrets"), "{case}: {path:?}");
            let mode = path.metadata().unwrap().permissions().mode();
            assert_eq!(mode & 0o77, 0, "{case}: {path:?}");
            is_found = true;
        }
    }
    assert!(is_found, "{case}: no file contains the secret");
    assert_not_contains(case, &output.steps, secret);
}

#[test]
fn each_config_key_is_converted_kept_or_reported() {
    let old = core_config(
        "PEER_PORT=11700\nKNOWN_PEERS=['a.example']\nCATCHUP_COMPLETE=true\nHTTP_PORT=1\nKNOWN_CURSORS=['H']\n\
         INVARIANT_CHECKS=['.*']\nWORKER_THREADS=3",
    );

    let output = try_import(&[&old], &["--name=v", "--core-version=27.1.0"]).unwrap();

    let mut spec = output.spec();
    assert_same_quorum_set(spec.clone(), &old, 0);
    spec["validatorConfig"]["quorumSet"] = Value::Null;
    let expected = json!({
        "nodeType": "Validator", "network": "testnet", "version": "27.1.0", "suspended": true,
        "storage": { "size": "100Gi", "storageClass": "FILL_IN" },
        "validatorConfig": {
            "seedSecretRef": "v-seed", "homeDomain": "o0.example", "peerPort": 11700, "knownPeers": ["a.example"],
            "catchupComplete": true, "coreConfig": "WORKER_THREADS=3\n", "quorumSet": null,
        },
    });
    assert_eq!(spec, expected);
    assert_eq!(output.object("peers.yaml")["spec"]["ports"][0]["port"], 11700);
    assert_only_in_secret_files("seed", &output, &seeds::sample(0));

    output.assert_printed("HTTP_PORT: the HTTP port is always 11626");
    output.assert_printed("KNOWN_CURSORS: ");
    output.assert_printed("INVARIANT_CHECKS: ");
    output.assert_printed(": storageClass");
    output.assert_printed("move/claim.template");
    output.assert_printed("move/copy.sh");
    assert_eq!(output.read("steps.txt"), output.steps);
}

#[test]
fn import_ignores_bom_crlf_comments_and_code_fences() {
    for (case, text) in [
        ("stellar-core.cfg", core_config("")),
        ("Helm release", helm_release(&core_config(LEDGER_ON_VOLUME))),
        ("Stellar-K8s", stellar_k8s_node(&json!({}))),
    ] {
        let with_crlf = text.trim_end().replace('\n', "\r\n");
        let pasted = format!("\u{feff}```\r\n# {}\r\n{with_crlf}\r\n```", seeds::sample(9));

        let node = import_case(case, &pasted).read("node.yaml");

        assert_eq!(node, import_case(case, &text).read("node.yaml"), "{case}");
    }
}

#[test]
fn seed_alias_in_quorum_set_still_refers_to_the_node() {
    let old = format!(
        "NETWORK_PASSPHRASE='Ours: {{name}} # 1'\nNODE_SEED='{} me'\nUNSAFE_QUORUM=true\n[QUORUM_SET]\nVALIDATORS=['$me', '{}']",
        seeds::sample(0),
        public_key(1)
    );

    let output = import(&old);

    assert_same_quorum_set(output.spec(), &old.replace("$me", "$self"), 0);
    assert_eq!(output.spec()["network"], "Ours: {name} # 1");
    // The config lacks NODE_IS_VALIDATOR.
    output.assert_printed("only watches");
}

#[test]
fn sole_validator_gets_quorum_set_with_only_self() {
    let quorum_set = "[QUORUM_SET]\nVALIDATORS=['$main']";
    let home_domains = "[[HOME_DOMAINS]]\nHOME_DOMAIN='a.example'\nQUALITY='MEDIUM'";

    for (case, alias, quorum) in [
        ("seed with an alias", "main", quorum_set),
        ("text after the alias", "main node's key", quorum_set),
        ("only a home domain", "", home_domains),
    ] {
        let old = format!(
            "NETWORK_PASSPHRASE='Ours ; 1'\nNODE_SEED=\"{} {alias}\"\nNODE_IS_VALIDATOR=true\nNODE_HOME_DOMAIN='a.example'\n\
             UNSAFE_QUORUM=true\nFAILURE_SAFETY=0\n{quorum}",
            seeds::sample(0)
        );

        let output = import_case(case, &old);

        let imported = output.validator_field("quorumSet");
        assert_contains(case, imported.as_str().unwrap(), "VALIDATORS=[\"$self\"]");
        assert_only_in_secret_files(case, &output, &seeds::sample(0));
    }
}

#[test]
fn import_reports_how_quorum_set_of_watcher_changes() {
    let output = import(&watcher_config(""));

    // The watcher trusts four organisations of three. As a validator, it becomes a fifth member of its own set.
    output.assert_printed("from 3 of 4 (2 of 3, 2 of 3, 2 of 3, 2 of 3) to 4 of 5 (2 of 3");
}

#[test]
fn import_refuses_watcher_whose_new_quorum_set_misses_failure_safety() {
    let error = try_import(&[&watcher_config("FAILURE_SAFETY=3")], &[]).unwrap_err();

    assert!(error.contains("to 4 of 5"), "{error}");
    assert!(!error.contains("THRESHOLD_PERCENT"), "{error}");
}

#[test]
fn steps_list_each_value_that_the_user_must_fill_in() {
    // The steps list each value as `FILE:LINE: KEY`.
    let without = |key_prefix: &str| core_config("").replace(key_prefix, "#");
    #[rustfmt::skip]
    let cases = [
        ("no version", core_config(""), ": version"),
        ("no seed", without("NODE_SEED"), "seed.env:1: STELLAR_CORE_SEED"),
        ("seed in a file", core_config("").replace(&seeds::sample(0), "$FILE:/etc/seed"), "content of /etc/seed"),
        ("no passphrase", without("NETWORK_"), ": network"),
        ("no home domain", without("NODE_HOME"), ": homeDomain"),
        ("watcher", watcher_config(""), ": HOME_DOMAIN"),
        ("database on a socket", core_config("DATABASE='postgresql://dbname=core'"), "database.env:1: DATABASE"),
        ("database on loopback", core_config("DATABASE='postgresql://core:a@127.0.0.1/core'"),
            "database.env:1: DATABASE"),
        ("S3 credentials", core_config(&s3_archive(0)), "archive.env:1: AWS_"),
        ("custom network", stellar_k8s_node(&json!({ "network": "custom" })), ": network"),
        ("seed in a KMS", stellar_k8s_node(&json!({ "validatorConfig": { "keySource": "kMS" } })), "seed.env:1"),
        ("remote validator list", stellar_k8s_node(&json!({ "validatorConfig": { "vlSource": "https://a.example" } })),
            ": quorumSet"),
    ];
    for (case, text, expected) in cases {
        assert_contains(case, &import_case(case, &text).steps, expected);
    }
}

#[test]
fn passwords_are_written_only_to_secret_files() {
    let get = |command: &str| core_config(&format!("[HISTORY.a]\nget='{command} -o {{1}}'"));
    #[rustfmt::skip]
    let cases = [
        ("database keyword", core_config("DATABASE='postgresql://dbname=core password=hunter2'")),
        ("database URL", core_config("DATABASE='postgresql://core:hunter2@db/core'")),
        ("another validator's archive", core_config("").replace("//h5", "//me:hunter2@h5")),
        ("curl user", get("curl -su me:hunter2 https://a.example/{0}")),
        ("signed URL", get("curl https://a.example/{0}?sv=1&sig=hunter2")),
        ("Azure key", get("az storage blob download --account-key hunter2 {0}")),
        ("variable in a command", get("env AWS_SECRET_ACCESS_KEY=hunter2 fetch {0}")),
        ("pod variable",
            stellar_k8s_node(&json!({ "stellarCoreEnv": [{ "name": "PGPASSWORD", "value": "hunter2" }] }))),
    ];
    for (case, text) in cases {
        assert_only_in_secret_files(case, &import_case(case, &text), "hunter2");
    }
}

#[test]
fn database_url_is_copied_unchanged_to_secret_file() {
    let output = import(&core_config("DATABASE='postgresql://host=db password=a'"));

    let env_file = output.read("secrets/database.env");
    assert_eq!(env_file, "DATABASE=postgresql://host=db password=a\n");
}

#[test]
fn sole_remote_archive_becomes_history_commands() {
    let history = import(&core_config(&s3_archive(0))).validator_field("history");

    assert_eq!(history["commands"]["put"], "aws s3 cp {0} s3://b/0/{1}");
}

#[test]
fn import_keeps_every_archive_when_config_has_several() {
    let archives = [
        s3_archive(0),
        local_archive("a", "/srv/a"),
        local_archive("b", "b"),
        "[HISTORY.c]\nget='https://c.example/'".to_owned(),
    ];

    let output = import(&core_config(&archives.concat()));

    assert_eq!(output.validator_field("history"), json!({ "publish": "Volume" }));
    for (case, command) in [
        ("S3", "s3://b/0/{1}"),
        ("second local archive", "cp {0} /data/history-2/{1}"),
        ("bare URL", "curl -sf https://c.example/{0} -o {1}"),
    ] {
        assert_contains(case, output.validator_field("coreConfig").as_str().unwrap(), command);
    }
    let script = output.read("move/copy.sh");
    assert_contains("copy.sh", &script, "\"$1\" /srv/a history\n  \"$1\" b history-2\n");
}

#[test]
fn invalid_input_is_refused_with_its_file_or_line() {
    // The input file is named `0`. In `core_config`, the settings are at line 5, the first [[VALIDATORS]] entry at
    // line 18 and the second at line 24. `helm_release` puts five lines before the config.
    #[rustfmt::skip]
    let cases = [
        ("empty file", String::new(), "0: ", "the file is empty"),
        ("no quorum set", "PEER_PORT=1".to_owned(), "0: ", "neither [QUORUM_SET]"),
        ("unsupported key", core_config("METADATA_OUTPUT_STREAM='a'"), "line 5", "METADATA_OUTPUT_STREAM"),
        ("syntax error", core_config("A"), "line 5", "not TOML"),
        ("misspelt key", core_config("PEERPORT=1"), "line 5", "did you mean PEER_PORT"),
        ("wrong type", core_config("PEER_PORT='1'"), "line 5", "a string"),
        ("reserved port", core_config("PEER_PORT=11628"), "line 5", "use another port"),
        ("unknown table", core_config("[[TRUSTED]]"), "line 5", "knows no key"),
        ("MySQL", core_config("DATABASE='mysql://a'"), "line 5", "sqlite3://"),
        ("seed in another key", core_config(&format!("COMMANDS=['{}']", seeds::sample(0))), "line 5", "secret seed"),
        ("truncated seed", core_config("").replace(&seeds::sample(0), &seeds::sample(0)[..40]), "line 2", "checksum"),
        ("network name as passphrase", core_config("").replace("Test SDF Network ; September 2015", "testnet"),
            "line 1", "name of SDF's"),
        ("invalid public key", core_config("").replace(&public_key(2), "G"), "line 24", "not a public key"),
        ("duplicate public key", core_config("").replace(&public_key(2), &public_key(1)), "line 24", "twice"),
        ("unreachable failure safety", core_config("FAILURE_SAFETY=9"), "line 18", "FAILURE_SAFETY"),
        ("misspelt key in a release", helm_release(&core_config("PEERPORT=1")), "line 10", "PEER_PORT"),
        ("release with two pods", helm_release(&core_config("")).replace("replicas: 1", "replicas: 2"), "line ",
            "each pod"),
        ("StellarNode with two pods", stellar_k8s_node(&json!({ "replicas": 2 })), "line 20", "spec.replicas"),
        ("invalid quorumSet", stellar_k8s_node(&json!({ "validatorConfig": { "quorumSet": "\n\nA=\n" } })), "line ",
            "not TOML"),
        ("Helm values file", "core:\n  config: {}".to_owned(), "0: ", "helm get manifest"),
    ];
    for (case, text, location, message) in cases {
        let error = try_import(&[&text], &[]).expect_err(case);

        assert_contains(case, &error, location);
        assert_contains(case, &error, message);
        assert_not_contains(case, &error, &seeds::sample(0)[..20]);
    }
}

#[test]
fn import_refuses_two_configs_that_share_a_seed_or_an_archive() {
    let first = core_config(&s3_archive(0));

    for (case, second, message) in [
        ("shared seed", core_config(""), "same seed"),
        ("shared archive", core_config_of(1, &s3_archive(0)), "archive"),
    ] {
        let error = try_import(&[&first, &second], &[]).expect_err(case);

        assert_contains(case, &error, message);
    }
}

fn long_document() -> String {
    format!("kind: ConfigMap\nall: |\n{}", "  row\n".repeat(31_000))
}

#[test]
fn large_manifests_are_imported() {
    for (case, preceding_yaml) in [
        ("long document", long_document()),
        ("many documents", "---\nkind: Role\n".repeat(1100)),
        ("many aliases", format!("a: &a 1\nb: [{}]\n", "*a,".repeat(200))),
    ] {
        let text = preceding_yaml + &helm_release(&core_config(LEDGER_ON_VOLUME));

        assert_contains(case, &import_case(case, &text).steps, "Wrote old");
    }
}

#[test]
fn error_names_the_right_line_after_a_long_document() {
    // The long document has 31,002 lines. The release's config begins 6 lines later, and the setting is its line 5.
    let not_toml = "line 31008: the config that begins here is not TOML: line 5";

    for (setting, expected) in [("PEERPORT=1", "line 31012: "), ("A", not_toml)] {
        let text = long_document() + &helm_release(&core_config(setting));

        let error = try_import(&[&text], &[]).expect_err(setting);

        assert_contains(setting, &error, expected);
    }
}

#[test]
fn deeply_nested_yaml_is_refused() {
    let text = format!("a: {}{}", "[".repeat(65), "]".repeat(65));

    let error = try_import(&[&text], &[]).unwrap_err();

    assert!(error.contains("more than 64 levels"), "{error}");
}

#[test]
fn endless_file_is_refused_at_the_size_limit() {
    let error = crate::commands::check::manifests::read(Path::new("/dev/zero")).unwrap_err();

    assert!(format!("{:#}", anyhow::Error::from(error)).contains("more than 67108864 bytes"));
}

#[test]
fn field_of_wrong_type_causes_no_panic() {
    for field in [
        "network",
        "storage",
        "validatorConfig",
        "volumes",
        "sidecars",
        "env",
        "database",
        "nodeType",
    ] {
        for value in [json!("a"), json!([1]), json!({ "a": 1 })] {
            let node = stellar_k8s_node(&json!({ field: value }));

            if let Err(error) = try_import(&[&node], &[]) {
                assert_contains(&format!("{field}: {value}"), &error, "line ");
            }
        }
    }
}

#[test]
fn configs_of_one_home_domain_become_a_base_and_overlays() {
    for (case, quorum_sets_differ) in [("same quorum set", false), ("different quorum sets", true)] {
        let mut configs = [0, 1, 2].map(|validator| core_config_of(validator, &s3_archive(validator)));
        if quorum_sets_differ {
            configs[2] = configs[2].replace(&public_key(11), &public_key(12));
        }

        let output = try_import(&configs.each_ref().map(String::as_str), &[]).expect(case);

        let base = output.object("base/node.yaml")["spec"].take();
        let base_lacks_quorum_set = base["validatorConfig"]["quorumSet"].is_null();
        assert_eq!(base_lacks_quorum_set, quorum_sets_differ, "{case}");
        for (validator, config) in (0..).zip(&configs) {
            let overlay = output.object(&format!("core-{validator}/node.yaml"));
            let mut spec = base.clone();
            json_patch::merge(&mut spec, &overlay["spec"]);

            let put = format!("aws s3 cp {{0}} s3://b/{validator}/{{1}}");
            assert_eq!(spec["validatorConfig"]["history"]["commands"]["put"], put, "{case}");
            assert_same_quorum_set(spec, config, validator);
            let seed_file = output.read(&format!("core-{validator}/secrets/seed.env"));
            assert_contains(case, &seed_file, &seeds::sample(validator));
            assert_contains(case, &output.steps, &format!("Point c{validator}.example at"));
        }
    }
}

fn stellar_toml() -> String {
    format!(
        "[DOCUMENTATION]\nORG_URL='https://o0.example'\n[[VALIDATORS]]\nALIAS='first'\nHOST='a.example'\nPUBLIC_KEY='{}'",
        public_key(0)
    )
}

#[test]
fn stellar_toml_supplies_name_and_address_of_validator() {
    let output = try_import(&[&stellar_toml(), &core_config("")], &[]).unwrap();

    output.assert_printed("Wrote first");
    output.assert_printed("Point a.example at");
}

#[test]
fn stellar_toml_without_a_config_is_refused() {
    let error = try_import(&[&stellar_toml()], &[]).unwrap_err();

    assert!(error.contains("the file is a stellar.toml"), "{error}");
}

#[test]
fn helm_release_keeps_its_pod_settings_and_service() {
    let archive = local_archive("local", "/var/lib/stellar/history");
    let old = core_config(&format!("{LEDGER_ON_VOLUME}{archive}"));
    let with_seed_file = old.replace(&format!("{} me", seeds::sample(0)), "$FILE:/secret/seed");

    let output = import(&helm_release(&with_seed_file));

    let spec = output.spec();
    assert_eq!(spec["version"], "27.1.0");
    assert_eq!(spec["podLabels"], json!({ "app": "old" }));
    assert_eq!(spec["storage"], json!({ "size": "10Gi" }));
    assert_eq!(spec["validatorConfig"]["seedSecretRef"], "mine");
    assert_eq!(spec["validatorConfig"]["seedSecretKey"], "seed");
    assert_same_quorum_set(spec, &old, 0);
    // 11629 is the port of the sidecar that serves the history archive.
    assert_eq!(output.object("service.yaml")["spec"]["ports"][1]["targetPort"], 11629);
    assert!(output.read("configmap.yaml").contains("http://old.stellar.svc"));

    output.assert_printed("get pvc ledger-old-0");
    output.assert_printed("pod/old-0 service/old poddisruptionbudget/old");
    output.assert_printed("the container exporter");
    output.assert_not_printed("rename.sh");
    output.assert_not_printed("FILL_IN");
}

#[test]
fn volume_is_not_reused_when_ledger_is_outside_it() {
    #[rustfmt::skip]
    let cases = [
        ("default paths", ""),
        ("only buckets on the volume", "BUCKET_DIR_PATH='/var/lib/stellar/buckets'"),
        ("buckets above the volume", &LEDGER_ON_VOLUME.replace("/buckets", "/../buckets")),
    ];
    for (case, paths) in cases {
        let steps = import_case(case, &helm_release(&core_config(paths))).steps;

        assert_contains(case, &steps, "has to catch up");
        assert_contains(case, &steps, "get pvc ledger-old-0");
        assert_not_contains(case, &steps, "delete pvc");
    }
}

#[test]
fn stellar_k8s_node_keeps_its_network_seed_and_database() {
    let passphrase = "Harbour ; 2026";
    let database = json!({ "secretKeyRef": { "name": "old-app", "key": "uri" } });
    let config = |fields: Value| json!({ "validatorConfig": fields });
    let seed = |source: Value| config(json!({ "seedSecretSource": source }));
    let horizon = json!({
        "nodeType": "Horizon", "validatorConfig": null, "managedDatabase": {}, "horizonConfig": { "stellarCoreUrl": "" },
    });

    #[rustfmt::skip]
    let cases = [
        ("custom network", json!({ "network": "Custom", "customNetworkPassphrase": passphrase }), "/network",
            json!(passphrase)),
        ("custom network as a map", json!({ "network": { "custom": "a" }, "customNetworkPassphrase": passphrase }),
            "/network", json!(passphrase)),
        ("passphrase as network", json!({ "network": passphrase }), "/network", json!(passphrase)),
        ("unused passphrase", json!({ "customNetworkPassphrase": passphrase }), "/network", json!("testnet")),
        ("external database", json!({ "database": database }), "/validatorConfig/database", database.clone()),
        ("managed database", json!({ "managedDatabase": {} }), "/validatorConfig/database", database.clone()),
        ("full history", json!({ "historyMode": "Full" }), "/validatorConfig/catchupComplete", json!(true)),
        ("default storage", json!({}), "/storage", json!({ "size": "10Gi" })),
        // Stellar-K8s uses 60480 ledgers for `historyMode: Recent`.
        ("recent history", json!({}), "/validatorConfig",
            json!({ "seedSecretRef": "seed", "coreConfig": "CATCHUP_RECENT=60480\n" })),
        ("known peers as TOML", config(json!({ "knownPeers": "KNOWN_PEERS=['a']" })), "/validatorConfig/knownPeers",
            json!(["a"])),
        ("seed in a Secret", seed(json!({ "localRef": { "name": "a", "key": "b" } })), "/validatorConfig/seedSecretKey",
            json!("b")),
        ("external seed", seed(json!({ "externalRef": {} })), "/validatorConfig/seedSecretRef", json!("old-seed")),
        ("seed from a CSI driver", seed(json!({ "csiRef": { "secretProviderClassName": "a" } })),
            "/validatorConfig/keySource", json!("KMS")),
        ("Horizon", horizon, "/horizonConfig", json!({ "databaseSecretRef": "old-app", "databaseSecretKey": "uri" })),
    ];
    for (case, old_fields, new_field, expected) in cases {
        let output = import_case(case, &stellar_k8s_node(&old_fields));

        assert_eq!(output.spec().pointer(new_field), Some(&expected), "{case}");
        let metadata = &output.object("node.yaml")["metadata"];
        assert_eq!(*metadata, json!({ "name": "old" }), "{case}");
        // The steps name the fields that were dropped.
        assert_contains(case, &output.steps, "spec.alerting");
        assert_contains(case, &output.steps, "metadata.finalizers");
        assert_contains(case, &output.steps, "docs/migration.md");
        assert_contains(case, &output.steps, "kubectl -n theirs delete");
    }
}

#[test]
fn load_balancer_service_is_not_replaced() {
    let release = helm_release(&core_config(LEDGER_ON_VOLUME)).replace("clusterIP: None", "type: LoadBalancer");

    let output = import(&release);

    output.assert_not_printed("service/old");
    assert!(!output.directory.path().join("service.yaml").exists());
}

#[test]
fn import_resolves_clashes_with_names_and_paths_of_the_operator() {
    let sample = include_str!("../../../manifests/samples/own-statefulsets/pod.yaml");
    let mut set = parse_documents("pod.yaml", sample).unwrap().remove(0);
    set["metadata"]["name"] = json!("core-1");
    let volumes = set["spec"]["template"]["spec"]["volumes"].as_array_mut().unwrap();
    volumes.push(json!({ "name": "seed", "secret": { "secretName": "core-1-seed" } }));
    let config_map = json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "sample-core-config" },
        "data": { "stellar-core.cfg": include_str!("../../../manifests/samples/own-statefulsets/stellar-core.cfg") },
    });

    let output = import(&json!({ "apiVersion": "v1", "kind": "List", "items": [set, config_map] }).to_string());

    // The operator uses the volume name `seed` and the path `/tmp`, and `import` would name its Secret `core-1-seed`.
    let renamed_mount = json!({ "name": "own-seed", "mountPath": "/seed" });
    assert_eq!(output.spec()["volumeMounts"], json!([renamed_mount]));
    assert_eq!(output.validator_field("seedSecretRef"), "core-1-seed-imported");
    output.assert_printed("the mount at \"/tmp\"");
    // A StellarNode has no such field, so the steps list it among the dropped settings.
    assert_eq!(output.steps.matches("securityContext").count(), 1);
}

#[test]
fn import_drops_what_webhook_added_to_user_managed_stateful_set() {
    let output = import(include_str!("../../../tests/data/import/joined.yaml"));

    let spec = output.spec().to_string();
    for added in [
        "KNOWN_PEERS",
        "stellar-operator-peers",
        "stellar.org/added",
        "sidecars",
        "11628",
    ] {
        assert!(!spec.contains(added), "{added}: {spec}");
        output.assert_not_printed(added);
    }
}
