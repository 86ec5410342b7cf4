//! The admission policies refuse to delete a lasting validator's PVC, its namespace and the CRD. Deleting the install
//! itself loses no seed and no ledger.

use serde_json::{Value, json};
use stellar_k8s::labels;
use test_kit::{ALLOW_DELETION, Cluster, DEFAULT_TIMEOUT, Output, Validators, wait_for};

use crate::exclusive_cluster::ExclusiveCluster;
use crate::fixtures::Deployed;
use crate::rendering::{NAMESPACE, kustomize, manifest_path, parse_objects, render_chart};

const CRD: &str = "crd/stellarnodes.stellar.org";
const OTHER_NAMESPACE: &str = "deletions";

/// Two namespaces with StellarNodes and PVCs, but without a running operator.
struct Fixture(ExclusiveCluster);

impl Fixture {
    /// Creates both namespaces, each with the lasting validator `lasting`.
    fn new() -> Self {
        let fixture = Self(ExclusiveCluster::new());
        fixture.apply_crd();
        for namespace in [NAMESPACE, OTHER_NAMESPACE] {
            fixture.run_checked(&format!("create namespace {namespace}"));
            fixture.create(
                namespace,
                &[node("lasting", &json!({})), pvc("data-lasting-0", &json!({}))],
            );
            fixture.wait_until_bound(namespace, "pvc/data-lasting-0");
        }
        fixture
    }

    /// Runs kubectl with these arguments.
    fn try_run(&self, arguments: &str) -> Output {
        self.0.kubectl(&arguments.split(' ').collect::<Vec<_>>(), "")
    }

    fn run_checked(&self, arguments: &str) -> String {
        self.try_run(arguments).expect_success(arguments)
    }

    fn apply_crd(&self) {
        self.run_checked("apply --server-side --force-conflicts -k manifests/crd");
        Cluster::connect()
            .wait_until_established(labels::CRD_NAME)
            .expect_success("the CRD");
    }

    fn create(&self, namespace: &str, items: &[Value]) {
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string();
        self.0
            .kubectl(&["create", "--namespace", namespace, "-f", "-"], &list)
            .expect_success("create");
    }

    fn wait_until_bound(&self, namespace: &str, pvcs: &str) {
        self.run_checked(&format!(
            "wait {pvcs} --namespace {namespace} --for=jsonpath={{.status.phase}}=Bound --timeout=180s"
        ));
    }

    fn install(&self, manifests: &str) {
        self.0
            .kubectl(&["apply", "--server-side", "-f", "-"], manifests)
            .expect_success("the install");
    }

    /// Tries to delete an object in a dry run. Returns the message if a policy refuses that.
    fn refusal(&self, namespace: &str, object: &str) -> Option<String> {
        let output = self.try_run(&format!("delete {object} --namespace {namespace} --dry-run=server"));
        let (_, message) = output.stderr.split_once("denied request: ").unzip();
        assert_eq!(output.success, message.is_none(), "{object}: {}", output.stderr);
        message.map(|message| message.trim().to_owned())
    }

    /// Waits until the API server has loaded the policy and the StellarNodes, and returns the policy's message.
    async fn wait_for_refusal(&self, namespace: &str, object: &str) -> String {
        wait_for(&format!("a refusal to delete {object}"), DEFAULT_TIMEOUT, async || {
            self.refusal(namespace, object)
        })
        .await
    }

    async fn wait_until_deletable(&self, namespace: &str, object: &str) {
        wait_for(&format!("{object} to be deletable"), DEFAULT_TIMEOUT, async || {
            self.refusal(namespace, object).is_none().then_some(())
        })
        .await;
    }

    fn run_suggested_command(&self, refusal: &str) {
        let (_, arguments) = refusal.split_once("run: kubectl ").expect(refusal);
        self.run_checked(arguments);
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.try_run(&format!("annotate {CRD} stellar.org/allow-deletion-"));
        self.try_run(&format!("annotate namespace {OTHER_NAMESPACE} {ALLOW_DELETION}"));
        self.try_run(&format!("delete namespace {OTHER_NAMESPACE} --ignore-not-found"));
    }
}

/// A validator, with these fields in its spec. A `null` is stored as such.
fn node(name: &str, fields: &Value) -> Value {
    let mut node = Validators::new(4).node(1);
    node["metadata"]["name"] = json!(name);
    let spec = node["spec"].as_object_mut().expect("a spec");
    spec.remove("storage");
    spec.extend(fields.as_object().expect("fields").clone());
    node
}

/// A PVC, changed by a merge patch.
fn pvc(name: &str, patch: &Value) -> Value {
    let mut pvc = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": name },
        "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
    });
    json_patch::merge(&mut pvc, patch);
    pvc
}

#[tokio::test(flavor = "multi_thread")]
async fn each_install_guards_the_crd_and_the_namespaces_that_it_serves() {
    let fixture = Fixture::new();
    let chart = |values: &str| {
        render_chart(
            NAMESPACE,
            &["--skip-tests", "--set", "crds.install=false", "--set", values],
        )
    };

    for (case, manifests, serves_all) in [
        ("overlay for one namespace", kustomize("overlays/namespace"), false),
        ("overlay for all namespaces", kustomize("overlays/cluster"), true),
        ("chart for one namespace", chart("watch.allNamespaces=false"), false),
        ("chart for all namespaces", chart("watch.allNamespaces=true"), true),
    ] {
        fixture.install(&manifests);

        for object in [CRD, "pvc/data-lasting-0", "namespace/stellar"] {
            fixture.wait_for_refusal(NAMESPACE, object).await;
        }
        for object in ["pvc/data-lasting-0", "namespace/deletions"] {
            assert_eq!(
                fixture.refusal(OTHER_NAMESPACE, object).is_some(),
                serves_all,
                "{case}: {object}"
            );
        }

        // The manual's uninstall deletes the CRD without a pause.
        fixture
            .0
            .kubectl(&["delete", "-f", "-"], &manifests)
            .expect_success(case);
        assert_eq!(fixture.refusal(NAMESPACE, CRD), None, "{case}");
        fixture.wait_until_deletable(NAMESPACE, "pvc/data-lasting-0").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_bound_pvc_of_an_active_retaining_validator_is_guarded() {
    let annotated = |value: &str| json!({ "metadata": { "annotations": { "stellar.org/allow-deletion": value } } });
    // The garbage collector cannot look up this version, and so leaves the PVC to the test.
    let owner = json!({ "apiVersion": "stellar.org/v0", "kind": labels::KIND, "name": "recreated", "uid": "earlier" });
    let rpc = json!({ "nodeType": "SorobanRpc", "validatorConfig": null, "sorobanConfig": {} });
    #[rustfmt::skip]
    let cases = [
        // The name, the node's spec, a patch of its PVC, and whether the PVC is guarded.
        ("retain", json!({ "storage": { "retentionPolicy": "Retain" } }), json!({}), true),
        ("default-policy", json!({ "storage": { "size": "1Gi" } }), json!({}), true),
        ("no-storage", json!({}), json!({}), true),
        ("null-storage", json!({ "storage": null }), json!({}), true),
        ("not-allowed", json!({}), annotated("false"), true),
        ("allowed", json!({}), annotated("true"), false),
        ("delete", json!({ "storage": { "retentionPolicy": "Delete" } }), json!({}), false),
        ("suspended", json!({ "suspended": true }), json!({}), false),
        ("rpc", rpc, json!({}), false),
        ("recreated", json!({}), json!({ "metadata": { "ownerReferences": [owner] } }), false),
    ];
    let fixture = Fixture::new();
    let objects = cases
        .iter()
        .flat_map(|(name, spec, patch, _)| [node(name, spec), pvc(&format!("data-{name}-0"), patch)]);
    fixture.create(NAMESPACE, &objects.collect::<Vec<_>>());
    fixture.create(NAMESPACE, &[pvc("data-lasting-1", &json!({}))]);
    fixture.wait_until_bound(NAMESPACE, "pvc --all");
    let missing_class = json!({ "spec": { "storageClassName": "missing" } });
    fixture.create(
        NAMESPACE,
        &[node("unbound", &json!({})), pvc("data-unbound-0", &missing_class)],
    );

    fixture.install(&kustomize("overlays/namespace"));
    fixture.wait_for_refusal(NAMESPACE, "pvc/data-lasting-0").await;

    for (name, _, _, is_guarded) in cases {
        let refusal = fixture.refusal(NAMESPACE, &format!("pvc/data-{name}-0"));
        assert_eq!(refusal.is_some(), is_guarded, "{name}: {refusal:?}");
    }
    for pvc in ["pvc/data-unbound-0", "pvc/data-lasting-1"] {
        assert_eq!(fixture.refusal(NAMESPACE, pvc), None, "{pvc}");
    }
    let collection = fixture.try_run("delete --raw /api/v1/namespaces/stellar/persistentvolumeclaims?dryRun=All");
    assert!(collection.stderr.contains("would lose the ledger"), "{collection:?}");

    // Deleting the StellarNode is allowed, and releases its PVC.
    fixture.run_checked("delete stellarnode/lasting --namespace stellar");
    fixture.wait_until_deletable(NAMESPACE, "pvc/data-lasting-0").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn command_in_a_refusal_allows_only_that_deletion() {
    let fixture = Fixture::new();
    fixture.install(&kustomize("overlays/cluster"));

    let refusal = fixture.wait_for_refusal(NAMESPACE, "pvc/data-lasting-0").await;
    assert!(refusal.contains("the ledger of validator lasting"), "{refusal}");
    fixture.run_suggested_command(&refusal);
    fixture.run_checked("delete pvc/data-lasting-0 --namespace stellar");

    // The annotation of a namespace releases its PVCs only once it is terminating.
    let refusal = fixture.wait_for_refusal(NAMESPACE, "namespace/deletions").await;
    assert!(
        refusal.contains("the seed and the ledger of validator lasting"),
        "{refusal}"
    );
    fixture.run_suggested_command(&refusal);
    assert!(fixture.refusal(OTHER_NAMESPACE, "pvc/data-lasting-0").is_some());
    let finalizer = r#"{"metadata":{"finalizers":["test.stellar.org/held"]}}"#;
    fixture.run_checked(&format!(
        "patch stellarnode/lasting --namespace deletions --type=merge -p {finalizer}"
    ));
    fixture.run_checked("delete namespace/deletions --wait=false");
    let pvc_gone = fixture.try_run("wait pvc/data-lasting-0 --namespace deletions --for=delete --timeout=180s");
    fixture.run_checked(
        r#"patch stellarnode/lasting --namespace deletions --type=merge -p {"metadata":{"finalizers":null}}"#,
    );
    pvc_gone.expect_success("the PVC is deleted while its StellarNode exists");

    // Without the CRD, the policy blocks nobody.
    let refusal = fixture.wait_for_refusal(NAMESPACE, CRD).await;
    assert!(refusal.contains("the StellarNodes of all namespaces"), "{refusal}");
    fixture.run_suggested_command(&refusal);
    fixture.run_checked(&format!("delete {CRD}"));
    let without_crd = fixture.refusal(NAMESPACE, "namespace/stellar");
    fixture.apply_crd();
    assert_eq!(without_crd, None);

    // A new CRD is guarded again, and so are its validators. No webhook answers here.
    fixture.run_checked("delete validatingwebhookconfiguration stellar-operator");
    wait_for("a new validator to be stored", DEFAULT_TIMEOUT, async || {
        let create = ["create", "--namespace", NAMESPACE, "-f", "-"];
        fixture
            .0
            .kubectl(&create, &node("new", &json!({})).to_string())
            .success
            .then_some(())
    })
    .await;
    assert!(fixture.refusal(NAMESPACE, CRD).is_some());
    fixture.wait_for_refusal(NAMESPACE, "namespace/stellar").await;
}

/// Waits until the garbage collector knows the kind StellarNode. It looks for new kinds every half minute, and never
/// deletes the dependents of a kind that came and went in between.
fn wait_for_garbage_collector(deployed: &Deployed) {
    deployed.apply(&node("probe", &json!({ "suspended": true })).to_string());
    deployed.run_checked("kubectl delete stellarnode/probe --cascade=foreground");
}

#[tokio::test(flavor = "multi_thread")]
async fn network_resumes_after_install_yaml_is_deleted_twice() {
    let file = manifest_path("install.yaml");
    let deployed = Deployed::install(parse_objects(&std::fs::read_to_string(&file).expect("install.yaml")));
    wait_for_garbage_collector(&deployed);
    let validators = Validators::new(2);
    deployed.apply(&validators.manifests(1..=2));
    deployed.wait_until_two_validators_load_each_other().await;
    let seeds_and_pvcs = || {
        deployed.run_checked(
            "kubectl get secret/validator-1-seed secret/validator-2-seed pvc/data-validator-1-0 pvc/data-validator-2-0 \
             -o jsonpath={.items[*].metadata.uid}{.items[*].metadata.deletionTimestamp}{.items[*].data}",
        )
    };
    let (before, pods) = (seeds_and_pvcs(), deployed.validator_pod_uids());
    let delete_install = || {
        deployed
            .cluster()
            .kubectl(&["delete", "--ignore-not-found", "-f", &file], "")
    };

    // The first run removes only the operator, with its policies.
    let first = delete_install();
    assert!(first.stderr.contains("deleting this CRD would"), "{first:?}");
    assert_eq!(deployed.validator_pod_uids(), pods);

    delete_install().expect_success("the second run");
    wait_for("the validators to stop", DEFAULT_TIMEOUT, async || {
        deployed.validator_pod_uids().is_empty().then_some(())
    })
    .await;
    assert_eq!(seeds_and_pvcs(), before);

    deployed.apply_install();
    let nodes = json!({ "apiVersion": "v1", "kind": "List", "items": [validators.node(1), validators.node(2)] });
    deployed.apply(&nodes.to_string());
    deployed.run_checked("kubectl wait stellarnodes --all --for=condition=Voting --timeout=270s");
    assert_eq!(seeds_and_pvcs(), before);
}
