//! Tests when the volumes or update settings of a protected StatefulSet block the replacement of its pods.

use serde_json::{Value, json};

use super::fixtures::{cached, pod_spec};
use crate::admission::join::fixtures::{admit, admit_create, chart_stateful_set, merge_at, mounted_at};
use crate::controller::discovery::decide::{Plan, make_plan};
use crate::controller::model::options::Options;
use crate::controller::observe::assemble::Objects;
use crate::controller::samples::at;
use crate::kubernetes::join::record_name;
use crate::labels;
use crate::peers::NodeId;

fn annotated(set: Value, name: &str, value: &str) -> Value {
    merge_at(set, "/metadata/annotations", &json!({ name: value }))
}

/// Returns the protected StatefulSet `a` with two pods, before admission.
fn protected() -> Value {
    let set = annotated(
        merge_at(chart_stateful_set("a"), "/spec/replicas", &json!(2)),
        labels::DISTINCT_SEEDS,
        "true",
    );
    annotated(set, labels::PROTECT, "true")
}

/// Plans at second 1000 for a stored StatefulSet whose pods were built from `old`, and have been Ready since second 0.
fn plan(stored: &Value, old: &Value) -> Plan {
    let state = json!({ "metadata": { "uid": "a" }, "status": { "replicas": 2, "updateRevision": "new" } });
    let mut set = merge_at(stored.clone(), "", &state);
    let mut objects = Objects::default();
    for ordinal in 0..2 {
        // The pod has voted since the template changed, so the change is no repair.
        set = annotated(
            set,
            &record_name(labels::PROVEN, ordinal),
            r#"{"revision":"old","template":"new"}"#,
        );
        let name = format!("a-{ordinal}");
        objects.pods.push(cached(json!({
            "metadata": {
                "name": name, "namespace": "stellar", "uid": name,
                "labels": { labels::JOINED: "stellar-peers", labels::REVISION: "old" },
                "annotations": old["spec"]["template"]["metadata"]["annotations"],
                "ownerReferences": [{ "apiVersion": "apps/v1", "kind": "StatefulSet", "name": "a", "uid": "a", "controller": true }],
            },
            "spec": pod_spec(old, &name),
            "status": { "phase": "Running", "conditions": [{ "type": "Ready", "status": "True", "lastTransitionTime": at(0) }] },
        })));
    }
    objects.stateful_sets.push(cached(set));
    make_plan(&objects.observe(at(1000)), &Options::default())
}

fn slot_holder(plan: &Plan) -> Option<&str> {
    let mut writes = plan.slots.values().filter_map(|slots| slots.write.as_ref());
    Some(&writes.next()?.slots.first()?.node.name)
}

fn message_of_pod_0(plan: &Plan) -> &str {
    &plan.user_managed.statuses[&NodeId::new("stellar", "a-0")].0.message
}

/// Like [`protected`], but with a volume from this `source` instead of the PVC template.
fn with_ledger_volume(source: Value) -> Value {
    let set = merge_at(protected(), "/spec/volumeClaimTemplates", &json!([]));
    merge_at(
        set,
        "/spec/template/spec/volumes",
        &json!([merge_at(source, "/name", &json!("ledger"))]),
    )
}

fn with_pvc(name: &str) -> Value {
    with_ledger_volume(json!({ "persistentVolumeClaim": { "claimName": name } }))
}

#[test]
fn template_that_keeps_the_same_pvc_needs_no_approval() {
    for (case, old, new) in [
        ("same PVC", with_pvc("old"), with_pvc("old")),
        ("PVC of the former PVC template", protected(), with_pvc("ledger-a-0")),
    ] {
        assert_eq!(slot_holder(&plan(&admit_create(&new), &old)), Some("a-0"), "{case}");
    }
}

#[test]
fn template_that_changes_ledger_location_waits_for_approval() {
    let mounted_with = |field: &str| {
        let mounts = json!([{ "name": "ledger", "mountPath": "/var/lib/stellar", field: "core" }]);
        merge_at(protected(), "/spec/template/spec/containers/0/volumeMounts", &mounts)
    };

    for (case, old, new) in [
        ("another PVC", with_pvc("old"), with_pvc("new")),
        ("new PVC template", with_pvc("old"), protected()),
        ("new subPath", protected(), mounted_with("subPath")),
        ("dropped subPathExpr", mounted_with("subPathExpr"), protected()),
    ] {
        let stored = admit_create(&new);
        let waiting = plan(&stored, &old);
        assert_eq!(slot_holder(&waiting), None, "{case}");

        // This annotation is no approval, because it may be left over from an earlier change.
        let accepting_loss = annotated(stored.clone(), labels::ACCEPT_DATA_LOSS, "true");
        assert_eq!(slot_holder(&plan(&accepting_loss, &old)), None, "{case}");

        let (_, hash) = message_of_pod_0(&waiting).split_once("approve-restart=").unwrap();
        let hash_length = 12;
        let approved = annotated(stored, labels::APPROVE_RESTART, &hash[..hash_length]);
        assert_eq!(slot_holder(&plan(&approved, &old)), Some("a-0"), "{case}");
    }
}

/// Like [`protected`], but the PVC's mount path does not show that it contains the ledger.
fn with_unrecognised_mount() -> Value {
    mounted_at(protected(), "/mnt/one")
}

#[test]
fn pod_is_not_replaced_when_its_ledger_could_be_lost() {
    let pvc = protected();
    let renamed = merge_at(
        protected(),
        "/spec/template/spec/containers/0/name",
        &json!("stellar-core"),
    );
    let empty_dir = with_ledger_volume(json!({ "emptyDir": {} }));
    let ephemeral = with_ledger_volume(json!({ "ephemeral": {} }));
    let host_path = with_ledger_volume(json!({ "hostPath": { "path": "/a" } }));
    let invalid_name = with_pvc(&"a".repeat(254));
    let read_only = with_ledger_volume(json!({ "persistentVolumeClaim": { "claimName": "a", "readOnly": true } }));
    let unrecognised = with_unrecognised_mount();
    let declared = annotated(with_unrecognised_mount(), labels::LEDGER_VOLUME, "ledger");
    let accepting_loss = annotated(protected(), labels::ACCEPT_DATA_LOSS, "true");

    for (case, old, new, is_blocked) in [
        ("PVC", &pvc, &pvc, false),
        ("renamed container", &renamed, &pvc, false),
        ("emptyDir", &empty_dir, &pvc, true),
        ("ephemeral volume", &ephemeral, &pvc, true),
        ("hostPath", &host_path, &pvc, true),
        ("invalid PVC name", &pvc, &invalid_name, true),
        ("read-only PVC", &read_only, &pvc, true),
        ("PVC may hold other data", &unrecognised, &pvc, true),
        ("new template drops the PVC", &pvc, &empty_dir, true),
        ("declaration removed", &admit_create(&declared), &unrecognised, true),
        ("PVC declared as ledger volume", &unrecognised, &declared, false),
        (
            "declared after pod start",
            &admit_create(&unrecognised),
            &declared,
            false,
        ),
        ("emptyDir declared as ledger volume", &empty_dir, &declared, true),
        ("data loss accepted", &empty_dir, &accepting_loss, false),
    ] {
        let plan = plan(&admit_create(new), old);

        let message = message_of_pod_0(&plan);
        assert_eq!(
            message.contains(labels::ACCEPT_DATA_LOSS),
            is_blocked,
            "{case}: {message}"
        );
        if is_blocked {
            assert_eq!(slot_holder(&plan), None, "{case}");
        }
    }
}

#[test]
fn declared_ledger_volume_still_counts_after_join_label_is_removed() {
    let old = with_unrecognised_mount();
    let mut stored = admit_create(&annotated(old.clone(), labels::LEDGER_VOLUME, "ledger"));
    let leaving = merge_at(
        old.clone(),
        "/spec/template/metadata/labels",
        &json!({ labels::JOIN: null }),
    );

    for update in ["first update", "second update"] {
        stored = admit(&leaving, Some(&stored), "").unwrap();

        assert_eq!(slot_holder(&plan(&stored, &old)), Some("a-0"), "{update}");
    }
}

#[test]
fn pod_below_the_update_partition_waits_for_approval() {
    let with_partition = |partition: u8| {
        let path = "/spec/updateStrategy/rollingUpdate/partition";
        admit_create(&merge_at(protected(), path, &json!(partition)))
    };

    for (partition, expected) in [(0, Some("a-0")), (1, Some("a-1")), (2, None)] {
        let plan = plan(&with_partition(partition), &protected());
        assert_eq!(slot_holder(&plan), expected, "partition {partition}");
    }

    // The message ends with the annotation that approves the restart.
    let waiting = plan(&with_partition(2), &protected());
    let annotation = message_of_pod_0(&waiting).rsplit(' ').next().unwrap();
    let (name, hash) = annotation.split_once('=').unwrap();
    let approved = annotated(with_partition(2), name, hash);
    assert_eq!(slot_holder(&plan(&approved, &protected())), Some("a-0"));
}

#[test]
fn replacement_waits_until_other_pods_are_ready_for_min_ready_seconds() {
    let plan_with_min_ready = |seconds: u32| {
        let stored = admit_create(&merge_at(protected(), "/spec/minReadySeconds", &json!(seconds)));
        plan(&stored, &protected())
    };

    assert_eq!(slot_holder(&plan_with_min_ready(1000)), Some("a-0"));

    let waiting = plan_with_min_ready(1001);
    assert_eq!(slot_holder(&waiting), None);
    let message = message_of_pod_0(&waiting);
    assert!(message.contains("minReadySeconds of 1001"), "{message}");
    assert_eq!(waiting.wake, Some(at(1001)));
}

#[test]
fn pod_that_waits_for_an_ongoing_restart_is_not_told_to_skip_the_wait() {
    let plan = plan(&admit_create(&protected()), &protected());

    let (waiting, _) = &plan.user_managed.statuses[&NodeId::new("stellar", "a-1")];
    assert_eq!(
        waiting.message,
        "the pod template changed; stellar/a-0 holds the restart slot"
    );
}
