//! Tests what the migration steps printed by `import` do with a StatefulSet's volumes and Helm release.
//!
//! `Manifests` is the StatefulSet `old`, and `PATHS` puts its ledger under `/ledger`. Each mount is
//! `VOLUME:PATH[:SUBPATH]`, with a 50Gi claim template whose class is the volume's name. `usual` mounts `disk:/ledger`.

use serde_json::{Value, json};

use super::fixtures::{
    Manifests, PATHS, assert_contains, assert_contains_before_stop, assert_not_contains, import_case,
};

fn pvc_volume(claim_name: &str) -> Value {
    json!({ "name": "disk", "persistentVolumeClaim": { "claimName": claim_name } })
}

#[test]
fn import_retains_all_volumes_and_reuses_bucket_volume_when_ledger_is_on_pvcs() {
    let with_logs = Manifests::new(PATHS, &["logs:/logs", "disk:/ledger"]);
    let sub_paths = Manifests::new(PATHS, &["disk:/ledger:db", "disk:/ledger/buckets/:b"]);
    let with_db = Manifests::new(PATHS, &["db:/ledger", "disk:/ledger/buckets"]);
    let standalone = Manifests::usual().with_volume(pvc_volume("mine"));
    let ephemeral =
        Manifests::usual().with_volume(json!({ "name": "disk", "ephemeral": { "volumeClaimTemplate": {} } }));
    let mut start_at_5 = Manifests::usual();
    start_at_5.set["spec"]["ordinals"] = json!({ "start": 5 });

    for (case, old, bucket_pvc, other_pvc) in [
        ("separate log volume", with_logs, "disk-old-0", Some("logs-old-0")),
        ("two subPaths of one volume", sub_paths, "disk-old-0", None),
        ("separate database volume", with_db, "disk-old-0", Some("db-old-0")),
        ("standalone PVC", standalone, "mine", None),
        ("ephemeral volume", ephemeral, "old-0-disk", None),
        ("ordinals start at 5", start_at_5, "disk-old-5", None),
    ] {
        let steps = import_case(case, &old.text()).steps;

        for pvc in [bucket_pvc].into_iter().chain(other_pvc) {
            assert_contains_before_stop(case, &steps, &format!("volume=$(kubectl -n stellar get pvc {pvc} "));
        }
        assert_contains(case, &steps, "delete statefulset/old --cascade=orphan");
        // Deleting the old PVC frees its volume for the new pod.
        assert_contains(case, &steps, &format!("delete pvc {bucket_pvc} "));
        assert_eq!(steps.matches("delete pvc").count(), 1, "{case}:\n{steps}");
        assert_not_contains(case, &steps, "catch up");
    }
}

#[test]
fn storage_spec_matches_bucket_volume_when_pod_has_several_volumes() {
    let old = Manifests::new(PATHS, &["logs:/logs", "disk:/ledger"]);

    let spec = old.import().spec();

    assert_eq!(spec["storage"], json!({ "size": "50Gi", "storageClass": "disk" }));
}

#[test]
fn import_warns_and_keeps_pvcs_when_ledger_is_not_found_on_a_pvc() {
    let default_paths = Manifests::new("", &["disk:/ledger"]);
    let mut sub_path_expr = Manifests::usual();
    sub_path_expr.pod()["containers"][0]["volumeMounts"][1]["subPathExpr"] = json!("$(POD)");
    let host_volume = json!({ "name": "host", "hostPath": { "path": "/srv" } });
    let on_host = Manifests::new(PATHS, &["disk:/logs", "host:/ledger"]).with_volume(host_volume);

    for (case, old, reason) in [
        ("relative default paths", default_paths, "workingDir"),
        ("mount depends on a variable", sub_path_expr, "subPathExpr"),
        ("ledger on the host", on_host, "hostPath"),
    ] {
        let steps = import_case(case, &old.text()).steps;

        for expected in [reason, "get pvc disk-old-0", "Retain", "catch up"] {
            assert_contains_before_stop(case, &steps, expected);
        }
        assert_contains(case, &steps, "--cascade=orphan");
        assert_not_contains(case, &steps, "delete pvc");
    }
}

#[test]
fn import_copies_ledger_when_its_volume_cannot_be_reused() {
    let other_pod = json!({ "kind": "Pod", "spec": { "volumes": [pvc_volume("mine")] } });
    let mut shared = Manifests::usual().with_volume(pvc_volume("mine"));
    shared.others.push(other_pod);
    let sub_path_only = Manifests::new(PATHS, &["disk:/ledger:first"]).with_volume(pvc_volume("mine"));
    let name_clash = Manifests::new(PATHS, &["data:/logs", "disk:/ledger"]);

    for (case, old, source_pvc) in [
        ("another pod mounts the PVC", shared, "mine"),
        ("only a subPath is mounted", sub_path_only, "mine"),
        ("log PVC has the new PVC's name", name_clash, "disk-old-0"),
    ] {
        let output = import_case(case, &old.text());

        assert_contains_before_stop(case, &output.steps, "needs room");
        assert_not_contains(case, &output.steps, "delete pvc");
        let volume = &output.object("move/pod.yaml")["spec"]["volumes"][1];
        assert_eq!(volume["persistentVolumeClaim"]["claimName"], source_pvc, "{case}");
        assert_contains(case, &output.read("move/rename.sh"), &format!("/old/{source_pvc}/"));
    }
}

#[test]
fn import_deletes_helm_secrets_only_when_release_owns_the_stateful_set() {
    // A `release` label often names a Prometheus release, which must survive the migration.
    let release_label = json!({ "release": "prometheus" });
    let instance_label = json!({ "app.kubernetes.io/instance": "prometheus" });
    let sdf_chart = json!({ "release": "quay", "heritage": "Helm", "chart": "core-0.3.0" });
    let other_chart = json!({ "release": "prometheus", "heritage": "Helm", "chart": "core-db-1.0.0" });
    let managed_by = json!({ "release": "prometheus", "app.kubernetes.io/managed-by": "Helm" });
    let quay = json!({ "meta.helm.sh/release-name": "quay" });
    let quay_in_ops = json!({ "meta.helm.sh/release-name": "quay", "meta.helm.sh/release-namespace": "ops" });
    let empty = json!({});

    let delete_quay = Some("-n stellar delete secrets -l owner=helm,name=quay");
    let delete_in_ops = Some("-n ops delete secrets");
    let look_up_name = Some("/helm-release");

    for (case, labels, annotations, expected_step) in [
        ("release label only", &release_label, &empty, None),
        ("instance label only", &instance_label, &empty, None),
        ("annotation overrides label", &release_label, &quay, delete_quay),
        ("release in another namespace", &empty, &quay_in_ops, delete_in_ops),
        ("SDF's chart", &sdf_chart, &empty, delete_quay),
        ("chart with a similar name", &other_chart, &empty, look_up_name),
        ("unknown chart", &managed_by, &empty, look_up_name),
    ] {
        let mut old = Manifests::usual();
        old.set["metadata"] = json!({ "name": "old", "labels": labels, "annotations": annotations });

        let steps = import_case(case, &old.text()).steps;

        assert_not_contains(case, &steps, "prometheus");
        match expected_step {
            Some(step) => assert_contains(case, &steps, step),
            None => assert_not_contains(case, &steps, "delete secrets"),
        }
    }
}
