//! Types the commands of docs/adoption.md for hand-made StatefulSets, and of docs/migration.md for another operator.

use serde_json::{Value, json};
use stellar_k8s::labels;
use test_kit::{Cluster, DEFAULT_TIMEOUT, TWO, Validators, wait_for};

use super::page::{Section, Shell};
use super::volumes::{printed_steps, volume_of};
use super::{put_definition_back, tries, types};
use crate::alone::Alone;
use crate::rendering::NAMESPACE;

const PASSPHRASE: &str = "Harbour ; 2026";
const DATABASE: &str = "postgresql://dbname=core host=core-db";

fn section(heading: &str) -> Section {
    Section::of("docs/migration.md", heading)
}

fn create(items: &[Value]) {
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": items });
    tries("kubectl create --namespace stellar -f -", &list.to_string()).expect_success("create");
}

/// The labels that the page wants on this object, which is "StatefulSet" or "pods".
fn documented_labels(object: &str, name: &str) -> Value {
    let section = Section::of("docs/adoption.md", "## Keep your own pods");
    let label = |row: &str| {
        let (label, rest) = row.strip_prefix("| `")?.split_once("` | ")?;
        let (key, value) = label.split_once('=')?;
        let is_wanted = rest.split('|').next()?.contains(object);
        is_wanted.then(|| (key.to_owned(), value.replace("NAME", name)))
    };
    section.text.lines().filter_map(label).collect()
}

fn claim_spec() -> Value {
    json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "10Gi" } } })
}

/// A StatefulSet with the page's labels. Its pod does not meet the `restricted` standard.
fn own_stateful_set(name: &str, port: u16) -> Value {
    let of_pods = documented_labels("pods", name);
    let core =
        json!({ "name": "stellar-core", "image": "core:1", "ports": [{ "name": "peer", "containerPort": port }] });
    json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet",
        "metadata": { "name": name, "labels": documented_labels("StatefulSet", name) },
        "spec": {
            "serviceName": format!("{name}-headless"), "selector": { "matchLabels": of_pods },
            "template": { "metadata": { "labels": of_pods }, "spec": { "containers": [core] } },
            "volumeClaimTemplates": [{ "metadata": { "name": "data" }, "spec": claim_spec() }],
        },
    })
}

/// The revision of the pod template.
fn revision(alone: &Alone, name: &str) -> Value {
    alone.get(&format!("statefulset/{name}"))["status"]["updateRevision"].clone()
}

async fn runs(alone: &Alone, name: &str) {
    wait_for("the pod of an old validator to run", DEFAULT_TIMEOUT, async || {
        (alone.get(&format!("statefulset/{name}"))["status"]["readyReplicas"] == 1).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn own_stateful_sets_are_adopted_in_place() {
    let alone = Alone::new();
    let shell = Shell::new();
    types("kubectl create namespace stellar");
    let validators = Validators::new(4);
    create(&[json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "stellar-peers" }, "data": { "KNOWN_PEERS": "192.0.2.1:11625" },
    })]);
    create(&TWO.map(|name| own_stateful_set(name, 11625)));
    for name in TWO {
        runs(&alone, name).await;
    }
    let before = TWO.map(|name| revision(&alone, name));
    let deployed = section("## 3. Install the operator").install(alone);

    // The page's labels bring a StatefulSet before both webhooks.
    let dry_run = "kubectl create --namespace stellar --dry-run=server -o yaml -f -";
    let admitted = tries(dry_run, &own_stateful_set("other", 11625).to_string()).expect_success(dry_run);
    assert!(admitted.contains("name: KNOWN_PEERS"), "{admitted}");
    let refused = tries(dry_run, &own_stateful_set("other", 11626).to_string());
    assert!(
        !refused.success && refused.stderr.contains("HTTP port"),
        "{}",
        refused.stderr
    );

    let adoption = Section::of("docs/adoption.md", "## Adopt a StatefulSet in place");
    shell.types(&adoption.block("namespace stellar stellar.org/pause-restarts=true"));
    tries("kubectl apply --namespace stellar -f -", &validators.manifests(1..=2)).expect_success("apply");
    shell.types(&adoption.block("kubectl label"));
    let waiting = |name: &str| {
        let node = deployed.alone().get(&format!("stellarnode/{name}"));
        let conditions = node["status"]["conditions"].as_array().cloned().unwrap_or_default();
        let found = conditions.into_iter().find(|found| found["type"] == "UpdatePending");
        found.is_some_and(|found| {
            found["status"] == "True"
                && found["message"]
                    .as_str()
                    .is_some_and(|message| message.contains("stellar.org/pause-restarts"))
        })
    };
    wait_for("both to report that they wait", DEFAULT_TIMEOUT, async || {
        (waiting("validator-1") && waiting("validator-2")).then_some(())
    })
    .await;
    wait_for("the operator to update the list", DEFAULT_TIMEOUT, async || {
        let list = deployed.alone().get("configmap/stellar-peers");
        (list["data"]["KNOWN_PEERS"].as_str()?.lines().count() == 2).then_some(())
    })
    .await;
    let seen = types("stellar-operator peers --namespace stellar");
    assert!(seen.contains("validator-1") && seen.contains("validator-2"), "{seen}");
    let next = types("stellar-operator peers --namespace stellar --dry-run");
    assert!(next.contains("paused by the annotation"), "{next}");
    types("kubectl get stellarnodes --namespace stellar -o yaml");
    assert_eq!(TWO.map(|name| revision(deployed.alone(), name)), before);

    // Resume one validator first, then the other.
    shell.types(&adoption.block("stellarnode validator-2"));
    wait_for("the first to get its slot", DEFAULT_TIMEOUT, async || {
        (revision(deployed.alone(), "validator-1") != before[0]).then_some(())
    })
    .await;
    assert_eq!(revision(deployed.alone(), "validator-2"), before[1]);
    types("kubectl annotate stellarnode validator-2 --namespace stellar stellar.org/pause-restarts-");
    wait_for("the second to get its slot", DEFAULT_TIMEOUT, async || {
        (revision(deployed.alone(), "validator-2") != before[1]).then_some(())
    })
    .await;
}

/// Installs another operator with Helm. The release owns the CRD, whose schema accepts any field.
fn install_other_operator(shell: &Shell) {
    let schema = json!({ "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true } });
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": { "name": labels::CRD_NAME },
        "spec": {
            "group": "stellar.org", "scope": "Namespaced", "names": { "kind": "StellarNode", "plural": "stellarnodes" },
            "versions": [{ "name": "v1alpha1", "served": true, "storage": true, "schema": schema }],
        },
    });
    let pod = json!({ "metadata": { "labels": { "app": "old" } }, "spec": { "containers": [{ "name": "old", "image": "old:1" }] } });
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": "old" },
        "spec": { "selector": { "matchLabels": { "app": "old" } }, "template": pod },
    });
    shell.write("old/Chart.yaml", "{ apiVersion: v2, name: old, version: 1.0.0 }");
    shell.write("old/templates/crd.yaml", &definition.to_string());
    shell.write("old/templates/deployment.yaml", &deployment.to_string());
    types("kubectl delete crd stellarnodes.stellar.org --ignore-not-found");
    shell.types("helm install old ./old --namespace stellar --create-namespace");
    Cluster::connect()
        .wait_until_established(labels::CRD_NAME)
        .expect_success("the CRD");
}

/// Creates a validator as the other operator stores it: with a finalizer, and as the owner of all its objects.
fn create_old_validator(alone: &Alone) {
    let quorum_set =
        "UNSAFE_QUORUM=true\nFAILURE_SAFETY=0\n[QUORUM_SET]\nTHRESHOLD_PERCENT=100\nVALIDATORS=[\"$self\"]\n";
    create(&[json!({
        "apiVersion": labels::API_VERSION, "kind": labels::KIND,
        "metadata": { "name": "validator-1", "finalizers": ["stellarnode.stellar.org/finalizer"] },
        "spec": {
            "nodeType": "Validator", "network": "custom", "customNetworkPassphrase": PASSPHRASE, "version": "27.1.0",
            "database": { "secretKeyRef": { "name": "core-db", "key": "url" } },
            "storage": { "size": "10Gi", "retentionPolicy": "Retain" },
            "validatorConfig": { "seedSecretRef": "validator-1-seed", "quorumSet": quorum_set },
        },
    })]);
    let owner = json!({
        "apiVersion": labels::API_VERSION, "kind": labels::KIND, "name": "validator-1", "controller": true,
        "uid": alone.get("stellarnode/validator-1")["metadata"]["uid"],
    });
    let mut set = own_stateful_set("validator-1", 11625);
    set["spec"]["volumeClaimTemplates"] = json!([]);
    set["spec"]["template"]["spec"]["volumes"] =
        json!([{ "name": "data", "persistentVolumeClaim": { "claimName": "validator-1-data" } }]);
    let mut owned = [
        json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": "validator-1-data" }, "spec": claim_spec() }),
        json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "validator-1-config" }, "data": { "old.cfg": "" } }),
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "core-db" }, "stringData": { "url": DATABASE } }),
        Validators::new(1).secret(1),
        set,
    ];
    for object in &mut owned {
        object["metadata"]["ownerReferences"] = json!([owner]);
        object["metadata"]["labels"][labels::MANAGED_BY] = json!(labels::OPERATOR);
    }
    create(&owned);
}

/// Keeps the old finalizer and CRD of a failed test from blocking the other tests.
struct OldOperator;

impl Drop for OldOperator {
    fn drop(&mut self) {
        if std::thread::panicking() {
            tries(
                r#"kubectl patch stellarnode validator-1 --namespace stellar --type=merge -p '{"metadata":{"finalizers":null}}'"#,
                "",
            );
            tries("kubectl apply --server-side --force-conflicts -k manifests/crd", "");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_validator_of_another_operator_keeps_its_volume_passphrase_and_database() {
    let alone = Alone::new();
    let shell = Shell::new();
    let old_operator = OldOperator;
    install_other_operator(&shell);
    create_old_validator(&alone);
    runs(&alone, "validator-1").await;
    let volume = volume_of("validator-1-data");
    let kept = "kubectl get crd/stellarnodes.stellar.org pod/validator-1-0 pvc/validator-1-data secret/core-db \
                --namespace stellar -o jsonpath={.items[*].metadata.uid}{.items[*].metadata.deletionTimestamp}";
    let before = types(kept);

    shell.follows(&section("## 1. Protect the data"));
    let stored = alone.get(&format!("pv/{volume}"));
    assert_eq!(stored["spec"]["persistentVolumeReclaimPolicy"], "Retain");
    let mut retire = section("## 2. Retire the other operator");
    for placeholder in ["OLD-WEBHOOK", "OLD-OPERATOR", "OLD-RELEASE"] {
        retire.text = retire.text.replace(placeholder, "old");
    }
    retire.text = retire.text.replace("OLD-NAMESPACE", NAMESPACE);
    shell.follows(&retire);
    drop(old_operator);
    let uninstall = shell.tries("helm uninstall old --namespace stellar");
    assert!(uninstall.stderr.contains("not found"), "{}", uninstall.stderr);
    let deployed = section("## 3. Install the operator").install(alone);
    assert_eq!(types(kept), before);

    let [check, keep, stop, bind, start, wait] = &printed_steps(&shell, "moved")[..] else {
        panic!("six steps")
    };
    shell.types(check);
    shell.types(keep);
    shell.types(stop);
    // The simulated kubelet keeps a volume's last ledger in this file.
    let kubelet = Cluster::connect().kubeconfig().with_file_name("kubelet");
    let content = kubelet.join(".volumes").join(&volume);
    std::fs::create_dir_all(&content).expect("the volume");
    std::fs::write(content.join("ledger"), "5000").expect("a ledger");
    shell.types(bind);
    shell.types(start);
    wait_for(
        "the only validator to ask for a confirmation",
        DEFAULT_TIMEOUT,
        async || {
            let node = deployed.alone().get("stellarnode/validator-1");
            (node["status"]["recovery"]["phase"] == "NeedsConfirmation").then_some(())
        },
    )
    .await;
    let plan = shell.types(&section("### If it waits").block("recover").replace('\n', " --yes 2>&1"));
    assert!(plan.contains("its volume holds ledger 5000"), "{plan}");
    shell.types(wait);

    assert_eq!(volume_of("data-validator-1-0"), volume);
    let in_pod = |file: &str| {
        std::fs::read_to_string(kubelet.join("stellar/validator-1-0/current/volumes").join(file)).expect(file)
    };
    assert!(in_pod("data/ledger").parse::<u32>().expect("a ledger") >= 5000);
    let config: toml::Table = in_pod("config/stellar-core.cfg").parse().expect("TOML");
    assert_eq!(config["NETWORK_PASSPHRASE"].as_str(), Some(PASSPHRASE));
    assert_eq!(config["DATABASE"].as_str(), Some(DATABASE));

    types(&format!("kubectl delete pv {volume} --wait=false"));
    // The CRD still has Helm's labels, which other tests do not expect.
    put_definition_back(deployed.alone());
}
