//! The documented commands that move a validator of SDF's chart with its volume, make a validator reachable from
//! outside, and restore StellarNodes and seeds from a backup.

use serde_json::json;
use test_kit::{Cluster, DEFAULT_TIMEOUT, Validators, plain_sample, wait_for};

use super::page::{Section, Shell};
use super::{overlay, tries, types};
use crate::alone::Alone;
use crate::deployed::Deployed;
use crate::rendering::NAMESPACE;

const OLD_CLAIM: &str = "ledger-old-0";

/// Installs the release `old`, which has the form of SDF's chart.
async fn run_release(deployed: &Deployed, shell: &Shell) {
    let validators = Validators::new(4);
    let config = format!(
        "NETWORK_PASSPHRASE='Test SDF Network ; September 2015'\nNODE_SEED='{} self'\nNODE_IS_VALIDATOR=true\n\
         DATABASE='sqlite3:///var/lib/stellar/node.db'\nBUCKET_DIR_PATH='/var/lib/stellar/buckets'\n\
         [QUORUM_SET]\nTHRESHOLD_PERCENT=67\nVALIDATORS={:?}\n",
        validators.seed(1),
        [1, 2, 3, 4].map(|number| validators.public_key(number))
    );
    let config = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "old" }, "data": { "stellar-core.cfg": config } });
    shell.write("chart/Chart.yaml", "{ apiVersion: v2, name: old, version: 1.0.0 }");
    shell.write("chart/templates/config.yaml", &config.to_string());
    shell.write(
        "chart/templates/release.yaml",
        include_str!("../../../data/import/release.yaml"),
    );
    shell.types("helm install old ./chart --namespace stellar");
    wait_for(
        "the namespace to admit the old validator after the install",
        DEFAULT_TIMEOUT,
        async || (deployed.alone().get("statefulset/old")["status"]["readyReplicas"] == 1).then_some(()),
    )
    .await;
}

/// The commands of each step that `import` printed for a directory.
pub(super) fn printed_steps(shell: &Shell, directory: &str) -> Vec<String> {
    let text = shell
        .types(&format!("cat {directory}/steps.txt"))
        .replace("--timeout=1h", "--timeout=2m");
    let commands = |step: &str| {
        step.lines()
            .filter_map(|line| line.strip_prefix("     "))
            .collect::<Vec<_>>()
            .join("\n")
    };
    text.split("\n\n")
        .map(commands)
        .filter(|step| !step.is_empty())
        .collect()
}

/// Binds the volume of a PVC to `data-validator-1-0`, as docs/snapshots.md says. Returns the volume's name.
fn hand_over(old_claim: &str) -> String {
    let volume = volume_of(old_claim);
    let section = Section::of("docs/snapshots.md", "## Use an existing volume");
    let filled = |block: String| block.replace(" VOLUME", &format!(" {volume}"));
    Shell::new().types(&filled(section.block("OLD-CLAIM")).replace("OLD-CLAIM", old_claim));
    tries(
        "kubectl apply -f -",
        &filled(section.block("kind: PersistentVolumeClaim")),
    )
    .expect_success("the PVC");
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
    let (deployed, shell) = (
        Section::of("docs/migration.md", "## 3. Install the operator").install(alone),
        Shell::new(),
    );
    run_release(&deployed, &shell).await;
    let volume = volume_of(OLD_CLAIM);
    let page = Section::of("docs/migration.md", "## 4. Import");
    let said = shell.types(&page.block("helm get").replace("RELEASE", "old"));
    assert!(
        said.starts_with(&page.block("Wrote").replace("RELEASE", "old")),
        "{said}"
    );

    types("kubectl label namespace stellar pod-security.kubernetes.io/enforce=restricted");
    // This release has no router, and a simulated pod has no shell.
    for step in printed_steps(&shell, "moved")
        .iter()
        .filter(|step| !step.contains("rollout restart"))
    {
        shell.types(&step.replace("kubectl -n stellar exec", "true"));
    }
    assert_eq!(volume_of("data-old-0"), volume);
    assert!(!shell.tries("helm uninstall old --namespace stellar").success);
    types("kubectl delete stellarnodes --all --namespace stellar");
    types(&format!("kubectl delete pv {volume} --wait=false"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_existing_volume_is_handed_over_by_hand() {
    let alone = Alone::new();
    types("kubectl create namespace stellar");
    let deployed = Section::of("docs/install.md", "## A namespace that already runs pods").install(alone);
    let shell = Shell::new();
    run_release(&deployed, &shell).await;
    shell.follows(&Section::of("docs/migration.md", "## 1. Protect the data"));
    types("kubectl scale statefulset old --replicas=0 --namespace stellar");
    types("kubectl wait --for=delete pod/old-0 --namespace stellar --timeout=5m");
    let volume = hand_over(OLD_CLAIM);

    // The pod for renaming files also runs in a restricted namespace. A simulated pod has no shell.
    types("kubectl label namespace stellar pod-security.kubernetes.io/enforce=restricted");
    let rename = Section::of("docs/import.md", "## Rename the files");
    shell.write("files.yaml", &rename.block("kind: Pod"));
    shell.types(&rename.block("kubectl exec").replace("kubectl exec", "# kubectl exec"));
    shell.types(&rename.block("kubectl delete"));

    let seed = Validators::new(4).seed(1).to_owned();
    let secret =
        "kubectl create secret generic validator-1-seed --namespace stellar --from-file=STELLAR_CORE_SEED=/dev/stdin";
    tries(secret, &seed).expect_success(secret);
    tries(
        "kubectl apply --namespace stellar -f -",
        &plain_sample("validator.yaml"),
    )
    .expect_success("the validator");
    wait_for("the new validator to vote", DEFAULT_TIMEOUT, async || {
        types("stellar-operator peers --namespace stellar")
            .contains("yes")
            .then_some(())
    })
    .await;
    assert_eq!(volume_of("data-validator-1-0"), volume);

    types("kubectl apply --namespace stellar -f manifests/samples/outside.yaml");
    let service = types("kubectl get service sample-validator-1-outside --namespace stellar");
    assert!(service.contains("11625"), "{service}");
    wait_for("the Service to lead to the validator", DEFAULT_TIMEOUT, async || {
        (Cluster::connect().endpoints(NAMESPACE, "sample-validator-1-outside") == ["validator-1-0:11625"]).then_some(())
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
    deployed.alone().kubectl(&apply, &manifests).expect_success("apply");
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
        .expect_success("lose them");
    wait_for("their StatefulSets to be gone", DEFAULT_TIMEOUT, async || {
        types("kubectl get statefulsets --namespace stellar -o name")
            .is_empty()
            .then_some(())
    })
    .await;

    shell.types("kubectl create --namespace stellar -f stellar.yaml");
    deployed.both_know_each_other().await;
    assert_eq!(claims.map(volume_of), volumes, "they use their volumes again");
}
