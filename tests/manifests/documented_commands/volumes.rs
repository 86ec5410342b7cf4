//! The documented commands that move a validator of SDF's chart with its volume, make a validator reachable from
//! outside, and restore StellarNodes and seeds from a backup.

use serde_json::{Value, json};
use test_kit::{SOON, Validators, wait_for};

use super::page::{Section, Shell};
use super::{overlay, tries, types};
use crate::alone::Alone;
use crate::deployed::Deployed;
use crate::rendering::NAMESPACE;

const OLD_CLAIM: &str = "mycore-var-lib-stellar-mycore-0";

/// The objects that matter here of a release `mycore` of SDF's chart. Its pod does not meet the `restricted` standard.
fn of_sdfs_chart() -> String {
    let labels = json!({ "app": "mycore", "release": "mycore", "heritage": "Helm" });
    let config = "DATABASE=\"sqlite3:///var/lib/stellar/stellar.db\"\n";
    let config = json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "mycore", "labels": labels },
        "data": { "stellar-core.cfg": config },
    });
    let set = json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": { "name": "mycore", "labels": labels },
        "spec": {
            "serviceName": "mycore", "selector": { "matchLabels": { "app": "mycore" } },
            "template": { "metadata": { "labels": labels }, "spec": { "containers": [{
                "name": "core", "image": "stellar/stellar-core:26",
                "ports": [{ "name": "core-peer", "containerPort": 11625 }],
                "volumeMounts": [{ "name": "mycore-var-lib-stellar", "mountPath": "/var/lib/stellar" }],
            }] } },
            "volumeClaimTemplates": [{
                "metadata": { "name": "mycore-var-lib-stellar" },
                "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "10Gi" } } },
            }],
        },
    });
    json!({ "apiVersion": "v1", "kind": "List", "items": [config, set] }).to_string()
}

/// Binds the volume of a PVC to `data-validator-1-0`, as docs/backup.md says. Returns the volume's name.
pub(super) fn hand_over(old_claim: &str) -> String {
    let volume = volume_of(old_claim);
    let section = Section::of("docs/backup.md", "## Use an existing volume");
    let filled = |block: String| block.replace(" VOLUME", &format!(" {volume}"));
    Shell::new().types(&filled(section.block("OLD-CLAIM")).replace("OLD-CLAIM", old_claim));
    tries(
        "kubectl apply -f -",
        &filled(section.block("kind: PersistentVolumeClaim")),
    )
    .ok("the PVC");
    volume
}

/// The volume of each claim.
pub(super) fn volume_of(claim: &str) -> String {
    let all =
        types("kubectl get pvc --namespace stellar -o custom-columns=CLAIM:.metadata.name,VOLUME:.spec.volumeName");
    let mut rows = all.lines().map(|row| row.split_whitespace().collect::<Vec<_>>());
    let row = rows.find(|row| row[0] == claim);
    row.unwrap_or_else(|| panic!("{claim}: {all}"))[1].to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_validator_of_sdfs_chart_moves_with_its_volume() {
    let alone = Alone::new();
    types("kubectl create namespace stellar");
    let deployed = Section::of("docs/install.md", "## A namespace that already runs pods").install(alone);
    let apply = ["apply", "--namespace", NAMESPACE, "-f", "-"];
    deployed.alone().kubectl(&apply, &of_sdfs_chart()).ok("apply");
    wait_for(
        "the namespace to admit the old validator after the install",
        SOON,
        async || {
            let set = deployed.alone().get("statefulset/mycore");
            (set["status"]["readyReplicas"] == 1).then_some(())
        },
    )
    .await;
    let config = types(r"kubectl get configmap mycore --namespace stellar -o jsonpath='{.data.stellar-core\.cfg}'");
    assert!(config.contains("DATABASE"), "{config}");

    let shell = Shell::new();
    shell.follows(&Section::of("docs/migration.md", "## 1. Protect the data"));
    // As `helm uninstall` does, which leaves the claims.
    let uninstall = [
        "delete",
        "statefulset/mycore",
        "configmap/mycore",
        "--namespace",
        NAMESPACE,
    ];
    deployed.alone().kubectl(&uninstall, "").ok("uninstall");
    types("kubectl wait --for=delete pod/mycore-0 --namespace stellar --timeout=5m");
    let volume = hand_over(OLD_CLAIM);

    // The pod for renaming files also runs in a restricted namespace. A simulated pod has no shell.
    types("kubectl label namespace stellar pod-security.kubernetes.io/enforce=restricted");
    let rename = Section::of("docs/sdf-chart.md", "## Rename the files");
    shell.write("files.yaml", &rename.block("kind: Pod"));
    shell.types(&rename.block("kubectl exec").replace("kubectl exec", "# kubectl exec"));
    shell.types(&rename.block("kubectl delete"));

    let seed = Validators::new(4).seed(1).to_owned();
    let secret =
        "kubectl create secret generic validator-1-seed --namespace stellar --from-file=STELLAR_CORE_SEED=/dev/stdin";
    tries(secret, &seed).ok(secret);
    types("kubectl apply --namespace stellar -f manifests/samples/validator.yaml");
    wait_for("the new validator to vote", SOON, async || {
        types("stellar-operator peers --namespace stellar")
            .contains("yes")
            .then_some(())
    })
    .await;
    assert_eq!(volume_of("data-validator-1-0"), volume);

    types("kubectl apply --namespace stellar -f manifests/samples/outside.yaml");
    let service = types("kubectl get service validator-1-outside --namespace stellar");
    assert!(service.contains("11625"), "{service}");
    wait_for("the Service to lead to the validator", SOON, async || {
        let slices =
            "kubectl get endpointslices --namespace stellar -l kubernetes.io/service-name=validator-1-outside -o json";
        let slices: Value = serde_json::from_str(&types(slices)).expect("JSON");
        let slice = &slices["items"][0];
        let leads = slice["endpoints"][0]["targetRef"]["name"] == "validator-1-0" && slice["ports"][0]["port"] == 11625;
        leads.then_some(())
    })
    .await;
    types("kubectl delete stellarnodes --all --namespace stellar");
    types(&format!("kubectl delete pv {volume} --wait=false"));
}

#[tokio::test(flavor = "multi_thread")]
async fn validators_are_restored_from_a_backup() {
    let deployed = Deployed::of(overlay());
    let apply = ["apply", "--namespace", NAMESPACE, "-f", "-"];
    let manifests = Validators::new(2).manifests(1..=2);
    deployed.alone().kubectl(&apply, &manifests).ok("apply");
    deployed.both_know_each_other().await;
    let claims = ["data-validator-1-0", "data-validator-2-0"];
    let volumes = claims.map(volume_of);

    let shell = Shell::new();
    shell.types(
        "kubectl get stellarnodes,secrets --namespace stellar -l app.kubernetes.io/managed-by!=stellar-operator -o yaml | sed '/^    resourceVersion:/d' >stellar.yaml",
    );
    deployed
        .alone()
        .kubectl(&["delete", "-f", "-", "--namespace", NAMESPACE], &manifests)
        .ok("lose them");
    wait_for("their StatefulSets to be gone", SOON, async || {
        types("kubectl get statefulsets --namespace stellar -o name")
            .is_empty()
            .then_some(())
    })
    .await;

    shell.types("kubectl create --namespace stellar -f stellar.yaml");
    deployed.both_know_each_other().await;
    assert_eq!(claims.map(volume_of), volumes, "they use their volumes again");
}
