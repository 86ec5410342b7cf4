//! An install whose operator pods really run, and the CRDs of other projects.
//!
//! The pods' processes run on loopback, where the address of their Service leads to them
//! (`tests/harness/cluster/README.md`).

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, PoisonError};

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Output, TIMEOUT_FACTOR, Validators, block_on, wait_for};

use crate::exclusive_cluster::ExclusiveCluster;
use crate::rendering::{NAMESPACE, Objects};

/// The commands of docs/install.md that remove the operator and leave the validators running.
pub(crate) const UNINSTALL_COMMANDS: [&str; 7] = [
    "kubectl delete validatingwebhookconfigurations,mutatingwebhookconfigurations -l app.kubernetes.io/name=stellar-operator",
    "kubectl delete deployments -l app.kubernetes.io/name=stellar-operator --namespace stellar --cascade=foreground",
    "kubectl delete services,networkpolicies,poddisruptionbudgets -l app.kubernetes.io/name=stellar-operator --namespace stellar",
    "kubectl delete serviceaccounts,roles,rolebindings -l app.kubernetes.io/name=stellar-operator --namespace stellar",
    "kubectl delete clusterroles,clusterrolebindings -l app.kubernetes.io/name=stellar-operator",
    "kubectl delete validatingadmissionpolicies,validatingadmissionpolicybindings -l app.kubernetes.io/name=stellar-operator",
    "kubectl delete secrets/stellar-operator-webhook-cert leases/stellar-operator-leader --namespace stellar --ignore-not-found",
];

/// Each kind of cert-manager with its plural. The tests need only their CRDs.
const CERT_MANAGER_KINDS: [(&str, &str); 2] = [("Certificate", "certificates"), ("Issuer", "issuers")];

/// Environment variables that shorten the operator's waits. `make soak` tests the shipped values.
const SHORT_WAITS: [(&str, &str); 3] = [("PROPAGATION", "2s"), ("MIN_READY", "1s"), ("QUIET", "1s")];

/// Makes the simulated kubelet really run the Deployment's pods, with short waits. The webhooks get a longer timeout.
fn runnable_manifests(mut objects: Objects) -> String {
    for ([kind, ..], object) in &mut objects {
        if kind == "Deployment" {
            object["spec"]["template"]["metadata"]["annotations"]["test.stellar.org/runs"] = json!("true");
            let env = &mut object["spec"]["template"]["spec"]["containers"][0]["env"];
            let waits = SHORT_WAITS.map(|(name, value)| json!({ "name": name, "value": value }));
            env.as_array_mut().expect("variables").extend(waits);
        }
        // On a busy machine, a response may take longer than the shipped 3 s. The tests of two replicas cover that
        // limit.
        let webhooks = object.get_mut("webhooks").and_then(Value::as_array_mut);
        for webhook in webhooks.into_iter().flatten() {
            webhook["timeoutSeconds"] = json!(30);
        }
    }
    let items: Vec<Value> = objects.into_values().collect();
    json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string()
}

/// An install whose two operator replicas run. Dropping the value removes it.
pub(crate) struct Deployed {
    cluster: ExclusiveCluster,
    manifests: String,
}

impl Deployed {
    /// Creates the namespace, applies these objects and waits until the operator serves.
    pub(crate) fn install(objects: Objects) -> Self {
        let cluster = ExclusiveCluster::new();
        cluster.create_namespace();
        Self::install_in(cluster, objects)
    }

    /// Applies these objects in an existing namespace and waits until the operator serves.
    pub(crate) fn install_in(cluster: ExclusiveCluster, objects: Objects) -> Self {
        let manifests = runnable_manifests(objects);
        let deployed = Self { cluster, manifests };
        deployed.apply_install();
        deployed
    }

    /// Applies the install's objects, and waits until both replicas are Ready and the webhook admits a StellarNode.
    ///
    /// Simulated pods start at once, so the replicas can be Ready before kubectl has created the last webhook
    /// configuration. The leader writes its `caBundle` some seconds later.
    pub(crate) fn apply_install(&self) {
        let apply = ["apply", "--server-side", "--force-conflicts", "-f", "-"];
        self.cluster.kubectl(&apply, &self.manifests).expect_success("apply");
        self.cluster.wait_for_operator_rollout();

        let mut probe = Validators::new(4).node(1);
        probe["metadata"]["name"] = json!("probe");
        probe["spec"]["suspended"] = json!(true);
        let dry_run = ["create", "--namespace", NAMESPACE, "--dry-run=server", "-f", "-"];
        block_on(wait_for("the webhook to answer", DEFAULT_TIMEOUT, async || {
            let output = self.cluster.kubectl(&dry_run, &probe.to_string());
            eprint!("{}", output.stderr);
            output.success.then_some(())
        }));
    }

    /// Applies manifests in the operator's namespace.
    pub(crate) fn apply(&self, manifests: &str) {
        let apply = ["apply", "--namespace", NAMESPACE, "-f", "-"];
        self.cluster.kubectl(&apply, manifests).expect_success("apply");
    }

    pub(crate) fn cluster(&self) -> &ExclusiveCluster {
        &self.cluster
    }

    /// Runs a kubectl command line in the operator's namespace.
    pub(crate) fn try_run(&self, line: &str) -> Output {
        let arguments = kubectl_arguments(line);
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        self.cluster.kubectl(&arguments, "")
    }

    /// Runs a command that must succeed; returns its output.
    pub(crate) fn run_checked(&self, line: &str) -> String {
        self.try_run(line).expect_success(line)
    }

    /// Runs a command that does not exit, such as `kubectl logs -f`, until it prints an expected line.
    pub(crate) async fn wait_for_output(&self, line: &str, is_expected: impl Fn(&str) -> bool + Send + 'static) {
        let kubeconfig = std::env::var("STELLAR_TEST_KUBECONFIG").expect("run this with: make e2e");
        let child = Command::new("kubectl")
            .args(["--kubeconfig", &kubeconfig])
            .args(kubectl_arguments(line))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .expect("kubectl is in PATH");
        let mut child = KillOnDrop(child);

        let output = child.0.stdout.take().expect("stdout is piped");
        let reading = tokio::task::spawn_blocking(move || {
            BufReader::new(output)
                .lines()
                .map_while(Result::ok)
                .any(|printed| is_expected(&printed))
        });
        let found = tokio::time::timeout(DEFAULT_TIMEOUT * TIMEOUT_FACTOR, reading).await;
        assert!(
            found.is_ok_and(|found| found.expect("the reader does not panic")),
            "the expected line is missing from: {line}"
        );
    }

    pub(crate) fn operator_pod_names(&self) -> Vec<String> {
        let names = self.run_checked("kubectl get pods -l app.kubernetes.io/name=stellar-operator -o name");
        names.lines().map(str::to_owned).collect()
    }

    /// The annotations of the validators' pod templates, which change when the operator restarts a validator.
    pub(crate) fn template_annotations(&self) -> String {
        self.run_checked("kubectl get statefulsets -o jsonpath={.items[*].spec.template.metadata.annotations}")
    }

    pub(crate) async fn wait_until_two_validators_load_each_other(&self) {
        let reasons =
            "kubectl get stellarnodes -o jsonpath={.items[*].status.conditions[?(@.type==\"PeersReady\")].reason}";
        wait_for(
            "both validators to have loaded each other",
            DEFAULT_TIMEOUT,
            async || (self.run_checked(reasons) == "Loaded Loaded").then_some(()),
        )
        .await;
    }

    pub(crate) fn validator_pod_uids(&self) -> String {
        self.run_checked("kubectl get pods -l app.kubernetes.io/name=stellar-node -o jsonpath={.items[*].metadata.uid}")
    }

    pub(crate) async fn wait_for_peer_count(&self, count: usize) {
        wait_for(
            &format!("the list to have {count} peers"),
            DEFAULT_TIMEOUT,
            async || {
                let list = self.try_run("kubectl get configmap stellar-peers -o json");
                let list: Value = serde_json::from_str(&list.stdout).ok()?;
                (list["data"]["KNOWN_PEERS"].as_str()?.lines().count() == count).then_some(())
            },
        )
        .await;
    }
}

impl Drop for Deployed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let logs = "kubectl logs -l app.kubernetes.io/name=stellar-operator --tail=200 --prefix";
            eprintln!("{}", self.try_run(logs).stdout);
        }
        // Delete the StellarNodes while the webhook still responds, so that their StatefulSets are deleted as well.
        self.try_run("kubectl delete stellarnodes --all --timeout=60s");
    }
}

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Splits a command line that begins with `kubectl` into arguments, and adds the operator's namespace.
fn kubectl_arguments(line: &str) -> Vec<String> {
    let mut words = line.split(' ');
    assert_eq!(words.next(), Some("kubectl"), "{line}");
    let words = words.map(|word| word.replace('\'', ""));
    words.chain(["--namespace", NAMESPACE].map(str::to_owned)).collect()
}

/// Runs a test while cert-manager's kinds exist.
pub(crate) fn with_cert_manager(test: impl FnOnce() + std::panic::UnwindSafe) {
    with_kinds("cert-manager.io", CERT_MANAGER_KINDS, test);
}

/// Runs a test while these kinds of another project exist, with CRDs that accept any content.
pub(crate) fn with_kinds<const N: usize>(
    group: &str,
    kinds: [(&str, &str); N],
    test: impl FnOnce() + std::panic::UnwindSafe,
) {
    static CRD_LOCK: Mutex<()> = Mutex::new(());
    let _guard = CRD_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
    let cluster = test_kit::Cluster::connect();

    let definitions = kinds.map(|(kind, plural)| {
        let any_object = json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true });
        let version =
            json!({ "name": "v1", "served": true, "storage": true, "schema": { "openAPIV3Schema": any_object } });
        json!({
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": { "name": format!("{plural}.{group}") },
            "spec": {
                "group": group,
                "names": { "kind": kind, "plural": plural },
                "scope": "Namespaced",
                "versions": [version],
            },
        })
    });
    let definitions = json!({ "apiVersion": "v1", "kind": "List", "items": definitions.to_vec() }).to_string();

    // Create and do not apply, so that an installed CRD is not changed.
    cluster
        .kubectl(&["create", "-f", "-"], &definitions)
        .expect_success(group);
    for (_, plural) in kinds {
        cluster
            .wait_until_established(&format!("{plural}.{group}"))
            .expect_success(plural);
    }

    // Delete the CRDs even if the test fails.
    let result = std::panic::catch_unwind(test);
    cluster
        .kubectl(&["delete", "-f", "-"], &definitions)
        .expect_success("delete the CRDs");
    if let Err(failure) = result {
        std::panic::resume_unwind(failure);
    }
}
