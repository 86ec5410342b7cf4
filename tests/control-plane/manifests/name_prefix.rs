//! A kustomization of the user's own can give all objects other names: `namePrefix` and `nameSuffix`.

use std::fs;

use serde_json::json;

use crate::rendering::{Objects, ROOT, environment, objects, of_kind, only, run};

/// An overlay in a kustomization with these fields.
fn renamed(overlay: &str, field: &str, value: &str) -> Objects {
    // kustomize accepts no absolute paths.
    let target = format!("{ROOT}/target");
    fs::create_dir_all(&target).expect("a directory");
    let directory = tempfile::tempdir_in(target).expect("a directory");
    let kustomization = json!({ field: value, "resources": [format!("../../manifests/overlays/{overlay}")] });
    fs::write(directory.path().join("kustomization.yaml"), kustomization.to_string()).expect("a kustomization");
    let directory = directory.path().to_str().expect("UTF-8");
    objects(&run("kubectl", ["kustomize", directory]).expect_success(overlay))
}

#[test]
fn the_operator_knows_objects_by_their_changed_names() {
    for overlay in ["namespace", "cluster"] {
        for (field, value) in [("namePrefix", "acme-"), ("nameSuffix", "-acme")] {
            let objects = renamed(overlay, field, value);
            let name = |kind| only(&objects, kind)["metadata"]["name"].as_str().expect("a name");
            let (configuration, service) = (name("MutatingWebhookConfiguration"), name("Service"));
            assert!(configuration.contains("acme") && service.contains("acme"));
            assert_eq!(name("ValidatingWebhookConfiguration"), configuration);
            let environment = environment(&objects);
            assert_eq!(environment["WEBHOOK_CONFIGURATION"], configuration);
            assert_eq!(environment["WEBHOOK_SERVICE"], service);
            for kind in ["MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"] {
                for webhook in only(&objects, kind)["webhooks"].as_array().expect("webhooks") {
                    assert_eq!(webhook["clientConfig"]["service"]["name"], service);
                }
            }
            let rules = of_kind(&objects, "ClusterRole").flat_map(|role| role["rules"].as_array().expect("rules"));
            let mut of_configurations =
                rules.filter(|rule| rule["apiGroups"] == json!(["admissionregistration.k8s.io"]));
            assert_eq!(
                of_configurations.next().expect("a rule")["resourceNames"],
                json!([configuration])
            );
            for binding in of_kind(&objects, "ValidatingAdmissionPolicyBinding") {
                assert_eq!(binding["spec"]["policyName"], binding["metadata"]["name"]);
            }
        }
    }
}
