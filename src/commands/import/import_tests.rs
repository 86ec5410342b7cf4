//! Tests of `stellar-operator import`. Those that need kustomize or a cluster are in `tests/control-plane/manifests`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use clap::Parser;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::ImportArgs;
use crate::commands::check::manifests::parse_documents;
use crate::core_config::quorum::parse_quorum;
use crate::core_config::{QuorumSet, Seed};
use crate::util::seeds::sample;

#[derive(Debug, Parser)]
struct Import {
    #[command(flatten)]
    args: ImportArgs,
}

pub(super) struct Written {
    pub(super) root: TempDir,
    pub(super) said: String,
}

impl Written {
    pub(super) fn read(&self, path: &str) -> String {
        fs::read_to_string(self.root.path().join(path)).unwrap()
    }

    pub(super) fn object(&self, path: &str) -> Value {
        parse_documents(path, &self.read(path)).unwrap().remove(0)
    }

    pub(super) fn spec(&self) -> Value {
        self.object("node.yaml")["spec"].take()
    }

    pub(super) fn config(&self, field: &str) -> Value {
        self.spec()["validatorConfig"][field].take()
    }

    #[track_caller]
    pub(super) fn says(&self, words: &str) {
        assert!(self.said.contains(words), "{words}: {}", self.said);
    }

    #[track_caller]
    pub(super) fn omits(&self, words: &str) {
        assert!(!self.said.contains(words), "{words}: {}", self.said);
    }

    #[track_caller]
    pub(super) fn says_before_stop(&self, words: &str) {
        let (before, _) = self.said.split_once(". Stop the old ").expect("a step that stops it");
        assert!(before.contains(words), "{words}: {}", self.said);
    }

    /// Expects a text in a file of `secrets` that only its owner reads, and nowhere else.
    #[track_caller]
    pub(super) fn hides(&self, secret: &str) {
        fn count(path: &Path, secret: &str) -> usize {
            if path.is_dir() {
                return fs::read_dir(path)
                    .unwrap()
                    .map(|entry| count(&entry.unwrap().path(), secret))
                    .sum();
            }
            let is_private = path.parent().unwrap().ends_with("secrets")
                && path.metadata().unwrap().permissions().mode() & 0o77 == 0;
            let holds = fs::read_to_string(path).unwrap().contains(secret);
            assert!(is_private || !holds, "{}", path.display());
            holds.into()
        }
        assert!(count(self.root.path(), secret) > 0 && !self.said.contains(secret));
    }
}

/// Imports texts as the files `0`, `1` and so on.
#[allow(clippy::unwrap_in_result, reason = "the error is that of the command alone")]
pub(super) fn run(texts: &[&str], flags: &[&str]) -> Result<Written, String> {
    let (inputs, root, mut out) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap(), Vec::new());
    let mut arguments = vec!["import".into(), root.path().to_owned()];
    for (number, text) in texts.iter().enumerate() {
        arguments.push(inputs.path().join(number.to_string()));
        fs::write(arguments.last().unwrap(), text).unwrap();
    }
    let args = Import::parse_from(arguments.into_iter().chain(flags.iter().map(Into::into))).args;
    if let Err(error) = args.run(&mut out) {
        assert_eq!(fs::read_dir(&root).unwrap().count(), 0);
        return Err(format!("{:#}", anyhow::Error::from(error)));
    }
    assert!(args.run(&mut out).unwrap_err().to_string().contains("exists"));
    Ok(Written {
        root,
        said: String::from_utf8(out).unwrap(),
    })
}

pub(super) fn import(text: &str) -> Written {
    run(&[text], &[]).unwrap()
}

pub(super) fn key(number: u8) -> String {
    Seed::from_bytes([number; 32]).unwrap().public_key().to_owned()
}

/// The config of one of twelve validators in four organisations. Further settings begin at line 5.
pub(super) fn config(own: u8, more: &str) -> String {
    let mut text = format!(
        "NETWORK_PASSPHRASE='Test SDF Network ; September 2015'\nNODE_SEED='{} me'\nNODE_IS_VALIDATOR=true\n\
         NODE_HOME_DOMAIN='o{}.example'\n{more}\n",
        sample(own),
        own / 3
    );
    text.extend((0..4).map(|one| format!("[[HOME_DOMAINS]]\nHOME_DOMAIN='o{one}.example'\nQUALITY='HIGH'\n")));
    for number in (0..12).filter(|number| *number != own) {
        text += &format!(
            "[[VALIDATORS]]\nNAME='Core {number}'\nHOME_DOMAIN='o{}.example'\nPUBLIC_KEY='{}'\nADDRESS='c{number}.example'\n\
             HISTORY='curl -sf https://h{number}.example/{{0}} -o {{1}}'\n",
            number / 3,
            key(number)
        );
    }
    text
}

pub(super) fn archive_in(name: &str, path: &str) -> String {
    format!("[HISTORY.{name}]\nget='cp {path}/{{0}} {{1}}'\nput='cp {{0}} {path}/{{1}}'\nmkdir=''\n")
}

fn bucket(path: u8) -> String {
    format!("[HISTORY.s3]\nget='aws s3 cp s3://b/{path}/{{0}} {{1}}'\nput='aws s3 cp {{0}} s3://b/{path}/{{1}}'\n")
}

#[track_caller]
fn assert_same_set(spec: Value, old: &str, own: u8) {
    let mut expected = parse_quorum(&old.parse().unwrap(), Some(&key(own))).set.unwrap();
    expected.sort();
    assert_eq!(
        QuorumSet::of_validator(&serde_json::from_value(spec).unwrap(), &key(own)),
        Some(expected)
    );
}

/// A release in the form of SDF's chart. Its config begins at line 6.
pub(super) fn release(config: &str) -> String {
    let config = config.replace('\n', "\n    ");
    format!(
        "---
kind: ConfigMap
metadata: {{ name: old }}
data:
  stellar-core.cfg: |
    {config}
---
{}",
        include_str!("../../../tests/data/import/release.yaml")
    )
}

const ON_VOLUME: &str =
    "DATABASE='sqlite3:///var/lib/stellar/stellar.db'\nBUCKET_DIR_PATH='/var/lib/stellar/buckets/'\n";

/// A StellarNode as Stellar-K8s stores it.
fn stored(more: &Value) -> String {
    let mut spec = json!({
        "nodeType": "Validator", "network": "testnet", "version": "27.1.0", "replicas": 1, "suspended": false,
        "alerting": false, "historyMode": "Recent", "strategy": { "type": "rollingUpdate" }, "minAvailable": 0, "maxUnavailable": 1,
        "storage": { "mode": "Local", "size": "10Gi", "retentionPolicy": "Delete" },
        "validatorConfig": { "seedSecretRef": "seed", "keySource": "secret" },
    });
    json_patch::merge(&mut spec, more);
    let metadata = json!({ "name": "old", "namespace": "theirs", "uid": "1", "finalizers": ["a"] });
    format!(
        "{:#}",
        json!({ "kind": "List", "items": [{ "kind": "StellarNode", "metadata": metadata, "spec": spec }] })
    )
}

#[test]
fn each_key_becomes_a_field_stays_or_is_listed() {
    let more = "PEER_PORT=11700\nKNOWN_PEERS=['a.example']\nCATCHUP_COMPLETE=true\nHTTP_PORT=1\nKNOWN_CURSORS=['H']\n\
                INVARIANT_CHECKS=['.*']\nWORKER_THREADS=3";
    let old = config(0, more);
    let written = run(&[&old], &["--name=v", "--core-version=27.1.0"]).unwrap();
    let mut spec = written.spec();
    assert_same_set(spec.clone(), &old, 0);
    spec["validatorConfig"]["quorumSet"].take();
    let expected = json!({
        "nodeType": "Validator", "network": "testnet", "version": "27.1.0", "suspended": true,
        "storage": { "size": "100Gi", "storageClass": "FILL_IN" },
        "validatorConfig": {
            "seedSecretRef": "v-seed", "homeDomain": "o0.example", "peerPort": 11700, "knownPeers": ["a.example"],
            "catchupComplete": true, "coreConfig": "WORKER_THREADS=3\n", "quorumSet": null,
        },
    });
    assert_eq!(spec, expected);
    assert_eq!(written.object("peers.yaml")["spec"]["ports"][0]["port"], 11700);
    for words in [
        "HTTP_PORT: the HTTP port is always 11626",
        "KNOWN_CURSORS: ",
        "INVARIANT_CHECKS: ",
        ": storageClass",
        "move/claim.template",
        "move/copy.sh",
    ] {
        written.says(words);
    }
    written.hides(&sample(0));
    assert_eq!(written.read("steps.txt"), written.said);
}

#[test]
fn a_file_is_read_as_people_save_it() {
    for text in [config(0, ""), release(&config(0, ON_VOLUME)), stored(&json!({}))] {
        let saved = format!(
            "\u{feff}```\r\n# {}\r\n{}\r\n```",
            sample(9),
            text.trim_end().replace('\n', "\r\n")
        );
        assert_eq!(import(&saved).read("node.yaml"), import(&text).read("node.yaml"));
    }
}

#[test]
fn the_name_of_the_seed_still_means_the_validator() {
    let old = format!(
        "NETWORK_PASSPHRASE='Ours: {{name}} # 1'\nNODE_SEED='{} me'\nUNSAFE_QUORUM=true\n[QUORUM_SET]\nVALIDATORS=['$me', '{}']",
        sample(0),
        key(1)
    );
    let written = import(&old);
    assert_same_set(written.spec(), &old.replace("$me", "$self"), 0);
    assert_eq!(written.spec()["network"], "Ours: {name} # 1");
    written.says("only watches");
}

#[test]
fn a_single_validator_trusts_itself_as_self() {
    let (set, domain) = (
        "[QUORUM_SET]\nVALIDATORS=['$main']",
        "[[HOME_DOMAINS]]\nHOME_DOMAIN='a.example'\nQUALITY='MEDIUM'",
    );
    for (name, quorum) in [("main", set), ("main node's key", set), ("", domain)] {
        let written = import(&format!(
            "NETWORK_PASSPHRASE='Ours ; 1'\nNODE_SEED=\"{} {name}\"\nNODE_IS_VALIDATOR=true\nNODE_HOME_DOMAIN='a.example'\n\
             UNSAFE_QUORUM=true\nFAILURE_SAFETY=0\n{quorum}",
            sample(0)
        ));
        assert!(
            written
                .config("quorumSet")
                .as_str()
                .unwrap()
                .contains("VALIDATORS=[\"$self\"]")
        );
        written.hides(&sample(0));
    }
}

#[test]
fn a_watcher_is_told_how_its_set_changes() {
    let watcher = |more| config(12, more).replace("NODE_", "#");
    let written = import(&watcher(""));
    written.says("from 3 of 4 (2 of 3, 2 of 3, 2 of 3, 2 of 3) to 4 of 5 (2 of 3");
    let error = run(&[&watcher("FAILURE_SAFETY=3")], &[]).err().unwrap();
    assert!(
        error.contains("to 4 of 5") && !error.contains("THRESHOLD_PERCENT"),
        "{error}"
    );
}

#[test]
fn what_it_cannot_know_is_left_to_fill_in() {
    let without = |own, keys: &str| config(own, "").replace(keys, "#");
    for (text, words) in [
        (config(0, ""), ": version"),
        (without(0, "NODE_SEED"), "seed.env:1: STELLAR_CORE_SEED"),
        (
            config(0, "").replace(&sample(0), "$FILE:/etc/seed"),
            "content of /etc/seed",
        ),
        (without(0, "NETWORK_"), ": network"),
        (without(0, "NODE_HOME"), ": homeDomain"),
        (without(12, "NODE_"), ": HOME_DOMAIN"),
        (
            config(0, "DATABASE='postgresql://dbname=core'"),
            "database.env:1: DATABASE",
        ),
        (
            config(0, "DATABASE='postgresql://core:a@127.0.0.1/core'"),
            "database.env:1: DATABASE",
        ),
        (config(0, &bucket(0)), "archive.env:1: AWS_"),
        (stored(&json!({ "network": "custom" })), ": network"),
        (
            stored(&json!({ "validatorConfig": { "keySource": "kMS" } })),
            "seed.env:1",
        ),
        (
            stored(&json!({ "validatorConfig": { "vlSource": "https://a.example" } })),
            ": quorumSet",
        ),
    ] {
        import(&text).says(words);
    }
}

#[test]
fn passwords_go_only_into_secrets() {
    let get = |command: &str| config(0, &format!("[HISTORY.a]\nget='{command} -o {{1}}'"));
    for text in [
        config(0, "DATABASE='postgresql://dbname=core password=hunter2'"),
        config(0, "DATABASE='postgresql://core:hunter2@db/core'"),
        config(0, "").replace("//h5", "//me:hunter2@h5"),
        get("curl -su me:hunter2 https://a.example/{0}"),
        get("curl https://a.example/{0}?sv=1&sig=hunter2"),
        get("az storage blob download --account-key hunter2 {0}"),
        get("env AWS_SECRET_ACCESS_KEY=hunter2 fetch {0}"),
        stored(&json!({ "stellarCoreEnv": [{ "name": "PGPASSWORD", "value": "hunter2" }] })),
    ] {
        import(&text).hides("hunter2");
    }
    let line = "DATABASE=postgresql://host=db password=a\n";
    assert_eq!(
        import(&config(0, "DATABASE='postgresql://host=db password=a'")).read("secrets/database.env"),
        line
    );
}

#[test]
fn each_archive_is_kept() {
    let remote = import(&config(0, &bucket(0)));
    assert_eq!(
        remote.config("history")["commands"]["put"],
        "aws s3 cp {0} s3://b/0/{1}"
    );
    let all = [
        bucket(0),
        archive_in("a", "/srv/a"),
        archive_in("b", "b"),
        "[HISTORY.c]\nget='https://c.example/'".to_owned(),
    ];
    let written = import(&config(0, &all.concat()));
    assert_eq!(written.config("history"), json!({ "publish": "Volume" }));
    for words in [
        "s3://b/0/{1}",
        "cp {0} /data/history-2/{1}",
        "curl -sf https://c.example/{0} -o {1}",
    ] {
        assert!(
            written.config("coreConfig").as_str().unwrap().contains(words),
            "{words}"
        );
    }
    assert!(
        written
            .read("move/copy.sh")
            .contains("\"$1\" /srv/a history\n  \"$1\" b history-2\n")
    );
}

#[test]
fn bad_input_gets_its_line_and_writes_nothing() {
    for (text, place, words) in [
        (String::new(), "0: ", "the file is empty"),
        ("PEER_PORT=1".to_owned(), "0: ", "neither [QUORUM_SET]"),
        (
            config(0, "METADATA_OUTPUT_STREAM='a'"),
            "line 5",
            "METADATA_OUTPUT_STREAM",
        ),
        (config(0, "A"), "line 5", "not TOML"),
        (config(0, "PEERPORT=1"), "line 5", "did you mean PEER_PORT"),
        (config(0, "PEER_PORT='1'"), "line 5", "a string"),
        (config(0, "PEER_PORT=11628"), "line 5", "use another port"),
        (config(0, "[[TRUSTED]]"), "line 5", "knows no key"),
        (config(0, "DATABASE='mysql://a'"), "line 5", "sqlite3://"),
        (
            config(0, &format!("COMMANDS=['{}']", sample(0))),
            "line 5",
            "secret seed",
        ),
        (
            config(0, "").replace(&sample(0), &sample(0)[..40]),
            "line 2",
            "checksum",
        ),
        (
            config(0, "").replace("Test SDF Network ; September 2015", "testnet"),
            "line 1",
            "name of SDF's",
        ),
        (config(0, "").replace(&key(2), "G"), "line 24", "not a public key"),
        (config(0, "").replace(&key(2), &key(1)), "line 24", "twice"),
        (config(0, "FAILURE_SAFETY=9"), "line 18", "FAILURE_SAFETY"),
        (release(&config(0, "PEERPORT=1")), "line 10", "PEER_PORT"),
        (
            release(&config(0, "")).replace("replicas: 1", "replicas: 2"),
            "line ",
            "each pod",
        ),
        (stored(&json!({ "replicas": 2 })), "line 20", "spec.replicas"),
        (
            stored(&json!({ "validatorConfig": { "quorumSet": "\n\nA=\n" } })),
            "line ",
            "not TOML",
        ),
        ("core:\n  config: {}".to_owned(), "0: ", "helm get manifest"),
    ] {
        let error = run(&[&text], &[]).err().expect(words);
        assert!(
            error.contains(place) && error.contains(words),
            "{place} {words}: {error}"
        );
        assert!(!error.contains(&sample(0)[..20]), "{error}");
    }
    for (second, words) in [(config(0, ""), "same seed"), (config(1, &bucket(0)), "archive")] {
        assert!(
            run(&[&config(0, &bucket(0)), &second], &[])
                .err()
                .unwrap()
                .contains(words)
        );
    }
}

#[test]
fn manifests_are_read_up_to_their_stated_limits() {
    let long = format!("kind: ConfigMap\nall: |\n{}", "  row\n".repeat(31_000));
    for before in [
        long.clone(),
        "---\nkind: Role\n".repeat(1100),
        format!("a: &a 1\nb: [{}]\n", "*a,".repeat(200)),
    ] {
        import(&(before + &release(&config(0, ON_VOLUME)))).says("Wrote old");
    }
    for (text, words) in [
        (long.clone() + &release(&config(0, "PEERPORT=1")), "line 31012: "),
        (
            long + &release(&config(0, "A")),
            "line 31008: the config that begins here is not TOML: line 5",
        ),
        (
            format!("a: {}{}", "[".repeat(65), "]".repeat(65)),
            "more than 64 levels",
        ),
    ] {
        let error = run(&[&text], &[]).err().expect(words);
        assert!(error.contains(words), "{error}");
    }
    let endless = crate::commands::check::manifests::read(Path::new("/dev/zero")).unwrap_err();
    assert!(format!("{:#}", anyhow::Error::from(endless)).contains("more than 67108864 bytes"));
}

#[test]
fn a_field_of_another_type_causes_no_panic() {
    let fields = [
        "network",
        "storage",
        "validatorConfig",
        "volumes",
        "sidecars",
        "env",
        "database",
        "nodeType",
    ];
    for (field, value) in fields
        .iter()
        .flat_map(|field| [json!("a"), json!([1]), json!({ "a": 1 })].map(|value| (field, value)))
    {
        if let Err(error) = run(&[&stored(&json!({ *field: value }))], &[]) {
            assert!(error.contains("line "), "{error}");
        }
    }
}

#[test]
fn the_configs_of_one_home_domain_become_overlays() {
    for differs in [false, true] {
        let mut old = [0, 1, 2].map(|own| config(own, &bucket(own)));
        if differs {
            old[2] = old[2].replace(&key(11), &key(12));
        }
        let written = run(&old.each_ref().map(String::as_str), &[]).unwrap();
        let base = written.object("base/node.yaml")["spec"].take();
        assert_eq!(base["validatorConfig"]["quorumSet"].is_null(), differs);
        for (own, old) in (0..).zip(&old) {
            let mut spec = base.clone();
            json_patch::merge(&mut spec, &written.object(&format!("core-{own}/node.yaml"))["spec"]);
            assert_eq!(
                spec["validatorConfig"]["history"]["commands"]["put"],
                format!("aws s3 cp {{0}} s3://b/{own}/{{1}}")
            );
            assert_same_set(spec, old, own);
            assert!(
                written
                    .read(&format!("core-{own}/secrets/seed.env"))
                    .contains(&sample(own))
            );
            written.says(&format!("Point c{own}.example at"));
        }
    }
}

#[test]
fn a_stellar_toml_names_the_validator() {
    let published = format!(
        "[DOCUMENTATION]\nORG_URL='https://o0.example'\n[[VALIDATORS]]\nALIAS='first'\nHOST='a.example'\nPUBLIC_KEY='{}'",
        key(0)
    );
    let written = run(&[&published, &config(0, "")], &[]).unwrap();
    written.says("Wrote first");
    written.says("Point a.example at");
    assert!(
        run(&[&published], &[])
            .err()
            .unwrap()
            .contains("the file is a stellar.toml")
    );
}

#[test]
fn a_release_of_the_chart_keeps_its_pod_settings_and_its_service() {
    let old = config(
        0,
        &format!("{ON_VOLUME}{}", archive_in("local", "/var/lib/stellar/history")),
    );
    let written = import(&release(
        &old.replace(&format!("{} me", sample(0)), "$FILE:/secret/seed"),
    ));
    let spec = written.spec();
    assert_eq!(
        (&spec["version"], &spec["podLabels"]),
        (&json!("27.1.0"), &json!({ "app": "old" }))
    );
    assert_eq!(spec["storage"], json!({ "size": "10Gi" }));
    assert_eq!(
        [written.config("seedSecretRef"), written.config("seedSecretKey")],
        ["mine", "seed"]
    );
    assert_same_set(spec, &old, 0);
    assert_eq!(written.object("service.yaml")["spec"]["ports"][1]["targetPort"], 11629);
    assert!(written.read("configmap.yaml").contains("http://old.stellar.svc"));
    for words in [
        "get pvc ledger-old-0",
        "pod/old-0 service/old poddisruptionbudget/old",
        "the container exporter",
    ] {
        written.says(words);
    }
    assert!(!written.said.contains("rename.sh") && !written.said.contains("FILL_IN"));
}

#[test]
fn a_ledger_outside_of_the_volume_is_not_handed_over() {
    for paths in [
        "",
        "BUCKET_DIR_PATH='/var/lib/stellar/buckets'",
        &ON_VOLUME.replace("/buckets", "/../buckets"),
    ] {
        let written = import(&release(&config(0, paths)));
        written.says("has to catch up");
        written.says("get pvc ledger-old-0");
        assert!(!written.said.contains("delete pvc"));
    }
}

#[test]
fn a_node_of_stellar_k8s_keeps_its_network_seed_and_database() {
    let (phrase, url) = (
        "Harbour ; 2026",
        json!({ "secretKeyRef": { "name": "old-app", "key": "uri" } }),
    );
    let config = |fields: Value| json!({ "validatorConfig": fields });
    let seed = |source: Value| config(json!({ "seedSecretSource": source }));
    let horizon = json!({ "nodeType": "Horizon", "validatorConfig": null, "managedDatabase": {}, "horizonConfig": { "stellarCoreUrl": "" } });
    for (more, pointer, expected) in [
        (
            json!({ "network": "Custom", "customNetworkPassphrase": phrase }),
            "/network",
            json!(phrase),
        ),
        (
            json!({ "network": { "custom": "a" }, "customNetworkPassphrase": phrase }),
            "/network",
            json!(phrase),
        ),
        (json!({ "network": phrase }), "/network", json!(phrase)),
        (
            json!({ "customNetworkPassphrase": phrase }),
            "/network",
            json!("testnet"),
        ),
        (json!({ "database": url }), "/validatorConfig/database", url.clone()),
        (
            json!({ "managedDatabase": {} }),
            "/validatorConfig/database",
            url.clone(),
        ),
        (
            json!({ "historyMode": "Full" }),
            "/validatorConfig/catchupComplete",
            json!(true),
        ),
        (json!({}), "/storage", json!({ "size": "10Gi" })),
        (
            json!({}),
            "/validatorConfig",
            json!({ "seedSecretRef": "seed", "coreConfig": "CATCHUP_RECENT=60480\n" }),
        ),
        (
            config(json!({ "knownPeers": "KNOWN_PEERS=['a']" })),
            "/validatorConfig/knownPeers",
            json!(["a"]),
        ),
        (
            seed(json!({ "localRef": { "name": "a", "key": "b" } })),
            "/validatorConfig/seedSecretKey",
            json!("b"),
        ),
        (
            seed(json!({ "externalRef": {} })),
            "/validatorConfig/seedSecretRef",
            json!("old-seed"),
        ),
        (
            seed(json!({ "csiRef": { "secretProviderClassName": "a" } })),
            "/validatorConfig/keySource",
            json!("KMS"),
        ),
        (
            horizon,
            "/horizonConfig",
            json!({ "databaseSecretRef": "old-app", "databaseSecretKey": "uri" }),
        ),
    ] {
        let written = import(&stored(&more));
        assert_eq!(written.spec().pointer(pointer), Some(&expected), "{more}");
        assert_eq!(written.object("node.yaml")["metadata"], json!({ "name": "old" }));
        for words in [
            "spec.alerting",
            "metadata.finalizers",
            "docs/migration.md",
            "kubectl -n theirs delete",
        ] {
            written.says(words);
        }
    }
}

#[test]
fn a_service_with_an_address_is_not_replaced() {
    let written = import(&release(&config(0, ON_VOLUME)).replace("clusterIP: None", "type: LoadBalancer"));
    assert!(!written.said.contains("service/old") && !written.root.path().join("service.yaml").exists());
}

#[test]
fn an_own_stateful_set_may_use_the_operators_names_and_paths() {
    let mut set = parse_documents(
        "pod.yaml",
        include_str!("../../../manifests/samples/own-statefulsets/pod.yaml"),
    )
    .unwrap()
    .remove(0);
    set["metadata"]["name"] = json!("core-1");
    let volumes = set["spec"]["template"]["spec"]["volumes"].as_array_mut().unwrap();
    volumes.push(json!({ "name": "seed", "secret": { "secretName": "core-1-seed" } }));
    let data =
        json!({ "stellar-core.cfg": include_str!("../../../manifests/samples/own-statefulsets/stellar-core.cfg") });
    let config =
        json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "sample-core-config" }, "data": data });
    let written = import(&json!({ "apiVersion": "v1", "kind": "List", "items": [set, config] }).to_string());
    assert_eq!(
        written.spec()["volumeMounts"],
        json!([{ "name": "own-seed", "mountPath": "/seed" }])
    );
    assert_eq!(written.config("seedSecretRef"), "core-1-seed-imported");
    written.says("the mount at \"/tmp\"");
    assert_eq!(written.said.matches("securityContext").count(), 1);
}

#[test]
fn what_the_webhook_added_to_a_joined_set_is_left_out() {
    let written = import(include_str!("../../../tests/data/import/joined.yaml"));
    let spec = written.spec().to_string();
    for added in [
        "KNOWN_PEERS",
        "stellar-operator-peers",
        "stellar.org/added",
        "sidecars",
        "11628",
    ] {
        assert!(!spec.contains(added), "{added}: {spec}");
        written.omits(added);
    }
}
