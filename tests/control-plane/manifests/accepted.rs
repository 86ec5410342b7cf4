//! A real API server accepts every install without a warning and type-checks its policies. A namespace with the
//! restricted Pod Security Standard admits its pods, and applying it again does not change the operator's caBundle.

use crate::exclusive_cluster::{ExclusiveCluster, new_ca_bundle};
use crate::fixtures::with_cert_manager;
use crate::rendering::{NAMESPACE, kustomize, manifest_path, parse_objects, render_chart};

fn cluster_with_namespace() -> ExclusiveCluster {
    let cluster = ExclusiveCluster::new();
    cluster.create_namespace();
    cluster
}

fn assert_accepted(manifests: &str) {
    assert_accepted_in(&cluster_with_namespace(), manifests);
}

fn assert_accepted_in(cluster: &ExclusiveCluster, manifests: &str) {
    let apply = |arguments: &[&str]| {
        let output = cluster.kubectl(&[&["apply", "--server-side", "-f", "-"], arguments].concat(), manifests);
        assert!(!output.stderr.contains("Warning"), "{}", output.stderr);
        let applied = output.expect_success("apply");
        assert_eq!(applied.lines().count(), parse_objects(manifests).len(), "{applied}");
    };

    // Force conflicts, because earlier tests may have left the CRD.
    apply(&["--dry-run=server", "--force-conflicts"]);
    apply(&["--force-conflicts"]);
    cluster.wait_for_operator_rollout();
    cluster.assert_policies_have_no_warnings();

    // Applying the manifests again must keep the CA that the operator wrote.
    let bundle = new_ca_bundle();
    let all = cluster.cluster_scoped_objects();
    let configurations: Vec<&String> = all
        .iter()
        .filter(|name| name.contains("webhookconfiguration"))
        .collect();
    assert_eq!(configurations.len(), 2, "one mutating and one validating: {all:?}");
    for configuration in &configurations {
        cluster.write_ca_bundle(configuration, &bundle);
    }
    apply(&[]);
    for configuration in configurations {
        let bundles = cluster.ca_bundles(configuration);
        assert_eq!(bundles, vec![bundle.as_str(); bundles.len()], "{configuration}");
    }
}

#[test]
fn api_server_accepts_install_yaml() {
    let file = manifest_path("install.yaml");
    let cluster = cluster_with_namespace();

    // The file also works without --server-side.
    cluster
        .kubectl(&["apply", "--dry-run=server", "-f", &file], "")
        .expect_success("apply");
    assert_accepted_in(&cluster, &std::fs::read_to_string(&file).expect("install.yaml"));
}

#[test]
fn api_server_accepts_overlay_for_one_namespace() {
    assert_accepted(&kustomize("overlays/namespace"));
}

#[test]
fn api_server_accepts_overlay_for_whole_cluster() {
    assert_accepted(&kustomize("overlays/cluster"));
}

#[test]
fn api_server_accepts_overlay_with_cert_manager() {
    with_cert_manager(|| assert_accepted(&kustomize("overlays/cert-manager")));
}

#[test]
fn api_server_accepts_chart() {
    for values in ["replicas=2", "watch.allNamespaces=true"] {
        assert_accepted(&render_chart(NAMESPACE, &["--skip-tests", "--set", values]));
    }
}

#[test]
fn api_server_accepts_chart_with_cert_manager() {
    let values = "certManager.enabled=true,watch.allNamespaces=true";
    with_cert_manager(|| assert_accepted(&render_chart(NAMESPACE, &["--skip-tests", "--set", values])));
}

#[test]
fn api_server_accepts_pod_of_helm_test() {
    let cluster = cluster_with_namespace();
    let rendered = render_chart(NAMESPACE, &["--show-only", "templates/tests/check.yaml"]);

    let output = cluster.kubectl(&["apply", "--server-side", "--dry-run=server", "-f", "-"], &rendered);

    assert!(!output.stderr.contains("Warning"), "{}", output.stderr);
    output.expect_success("apply");
}
