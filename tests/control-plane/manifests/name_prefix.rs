//! A user's kustomization can rename all objects with `namePrefix` or `nameSuffix`.

use std::fs;

use serde_json::json;

use crate::rendering::{Objects, ROOT, of_kind, only_of_kind, operator_environment, parse_objects, run};

/// Renders a kustomization that includes the overlay and sets one field.
fn render_overlay_with(overlay: &str, field: &str, value: &str) -> Objects {
    // kustomize accepts no absolute paths.
    let target = format!("{ROOT}/target");
    fs::create_dir_all(&target).expect("a directory");
    let directory = tempfile::tempdir_in(target).expect("a directory");
    let kustomization = json!({ field: value, "resources": [format!("../../manifests/overlays/{overlay}")] });
    fs::write(directory.path().join("kustomization.yaml"), kustomization.to_string()).expect("a kustomization");

    let directory = directory.path().to_str().expect("UTF-8");
    parse_objects(&run("kubectl", ["kustomize", directory]).expect_success(overlay))
}

#[track_caller]
fn assert_references_use_new_names(case: &str, objects: &Objects) {
    let name = |kind| {
        only_of_kind(objects, kind)["metadata"]["name"]
            .as_str()
            .expect("a name")
    };
    let configuration = name("MutatingWebhookConfiguration");
    let service = name("Service");
    assert!(configuration.contains("acme") && service.contains("acme"), "{case}");
    assert_eq!(name("ValidatingWebhookConfiguration"), configuration, "{case}");

    let environment = operator_environment(objects);
    assert_eq!(environment["WEBHOOK_CONFIGURATION"], configuration, "{case}");
    assert_eq!(environment["WEBHOOK_SERVICE"], service, "{case}");

    for kind in ["MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"] {
        for webhook in only_of_kind(objects, kind)["webhooks"].as_array().expect("webhooks") {
            assert_eq!(webhook["clientConfig"]["service"]["name"], service, "{case}: {kind}");
        }
    }

    let mut rules = of_kind(objects, "ClusterRole").flat_map(|role| role["rules"].as_array().expect("rules"));
    let webhook_rule = rules.find(|rule| rule["apiGroups"] == json!(["admissionregistration.k8s.io"]));
    assert_eq!(
        webhook_rule.expect(case)["resourceNames"],
        json!([configuration]),
        "{case}"
    );

    for binding in of_kind(objects, "ValidatingAdmissionPolicyBinding") {
        assert_eq!(binding["spec"]["policyName"], binding["metadata"]["name"], "{case}");
    }
}

#[test]
fn references_between_objects_follow_a_name_prefix_or_suffix() {
    for overlay in ["namespace", "cluster"] {
        for (field, value) in [("namePrefix", "acme-"), ("nameSuffix", "-acme")] {
            let objects = render_overlay_with(overlay, field, value);

            assert_references_use_new_names(&format!("{field} on the {overlay} overlay"), &objects);
        }
    }
}
