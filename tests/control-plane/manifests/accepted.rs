//! A real API server accepts every install without a warning and understands its policies. A namespace with the
//! restricted Pod Security Standard admits its pods, and applying it again does not change the operator's caBundle.

use std::sync::{Mutex, PoisonError};

use serde_json::json;

use crate::alone::{Alone, bundle};
use crate::rendering::{NAMESPACE, chart, kustomize, objects, path};

/// The kinds of cert-manager; the tests need only their CRDs.
const KINDS_OF_CERT_MANAGER: [(&str, &str); 2] = [("Certificate", "certificates"), ("Issuer", "issuers")];

/// The cluster with the namespace of the overlays.
fn prepared() -> Alone {
    let alone = Alone::new();
    alone.create_namespace();
    alone
}

fn assert_accepted(manifests: &str) {
    assert_accepted_in(&prepared(), manifests);
}

fn assert_accepted_in(alone: &Alone, manifests: &str) {
    let apply = |arguments: &[&str]| {
        let output = alone.kubectl(&[&["apply", "--server-side", "-f", "-"], arguments].concat(), manifests);
        assert!(!output.stderr.contains("Warning"), "{}", output.stderr);
        let applied = output.expect_success("apply");
        assert_eq!(applied.lines().count(), objects(manifests).len(), "{applied}");
    };
    // Objects of earlier tests do not conflict.
    apply(&["--dry-run=server", "--force-conflicts"]);
    apply(&["--force-conflicts"]);
    alone.rolled_out();
    alone.policies_are_understood();

    let bundle = bundle();
    let all = alone.cluster_scoped();
    let configurations: Vec<&String> = all
        .iter()
        .filter(|name| name.contains("webhookconfiguration"))
        .collect();
    assert_eq!(configurations.len(), 2, "{all:?}");
    for configuration in &configurations {
        alone.write_bundle(configuration, &bundle);
    }
    apply(&[]);
    for configuration in configurations {
        let bundles = alone.bundles(configuration);
        assert_eq!(bundles, vec![bundle.as_str(); bundles.len()], "{configuration}");
    }
}

/// Runs a test while cert-manager's kinds exist.
pub(crate) fn with_cert_manager(test: impl FnOnce() + std::panic::UnwindSafe) {
    with_kinds("cert-manager.io", KINDS_OF_CERT_MANAGER, test);
}

/// Runs a test while these foreign kinds exist, with CRDs that accept any content.
pub(crate) fn with_kinds<const N: usize>(
    group: &str,
    kinds: [(&str, &str); N],
    test: impl FnOnce() + std::panic::UnwindSafe,
) {
    static KINDS: Mutex<()> = Mutex::new(());
    let _one_at_a_time = KINDS.lock().unwrap_or_else(PoisonError::into_inner);
    let cluster = test_kit::Cluster::connect();
    let definitions = kinds.map(|(kind, plural)| {
        let anything = json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true });
        let version =
            json!({ "name": "v1", "served": true, "storage": true, "schema": { "openAPIV3Schema": anything } });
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
    let result = std::panic::catch_unwind(test);
    cluster
        .kubectl(&["delete", "-f", "-"], &definitions)
        .expect_success("delete the CRDs");
    if let Err(failure) = result {
        std::panic::resume_unwind(failure);
    }
}

#[test]
fn the_one_file() {
    let file = path("install.yaml");
    let alone = prepared();
    // It also works without --server-side.
    alone
        .kubectl(&["apply", "--dry-run=server", "-f", &file], "")
        .expect_success("apply");
    assert_accepted_in(&alone, &std::fs::read_to_string(&file).expect("it is generated"));
}

#[test]
fn the_overlay_for_one_namespace() {
    assert_accepted(&kustomize("overlays/namespace"));
}

#[test]
fn the_overlay_for_the_cluster() {
    assert_accepted(&kustomize("overlays/cluster"));
}

#[test]
fn the_overlay_with_cert_manager() {
    with_cert_manager(|| assert_accepted(&kustomize("overlays/cert-manager")));
}

#[test]
fn the_chart() {
    for values in ["replicas=2", "watch.allNamespaces=true"] {
        assert_accepted(&chart(NAMESPACE, &["--skip-tests", "--set", values]));
    }
}

#[test]
fn the_chart_with_cert_manager() {
    let values = "certManager.enabled=true,watch.allNamespaces=true";
    with_cert_manager(|| assert_accepted(&chart(NAMESPACE, &["--skip-tests", "--set", values])));
}

#[test]
fn the_pod_of_the_charts_test() {
    let alone = prepared();
    let rendered = chart(NAMESPACE, &["--show-only", "templates/tests/check.yaml"]);
    let output = alone.kubectl(&["apply", "--server-side", "--dry-run=server", "-f", "-"], &rendered);
    assert!(!output.stderr.contains("Warning"), "{}", output.stderr);
    output.expect_success("apply");
}
