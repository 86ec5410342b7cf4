//! What the volumes and the update settings of a protected StatefulSet hold back.

use serde_json::{Value, json};

use super::tests::{cached, pod_spec};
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

/// The protected StatefulSet `a` with two pods, as its user wrote it.
fn protected() -> Value {
    let set = annotated(
        merge_at(chart_stateful_set("a"), "/spec/replicas", &json!(2)),
        labels::DISTINCT_SEEDS,
        "true",
    );
    annotated(set, labels::PROTECT, "true")
}

/// The plan at second 1000 for a stored StatefulSet whose pods are still those of `earlier`, and Ready since second 0.
fn plan(stored: &Value, earlier: &Value) -> Plan {
    let state = json!({ "metadata": { "uid": "a" }, "status": { "replicas": 2, "updateRevision": "new" } });
    let (mut set, mut objects) = (merge_at(stored.clone(), "", &state), Objects::default());
    for ordinal in 0..2 {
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
                "annotations": earlier["spec"]["template"]["metadata"]["annotations"],
                "ownerReferences": [{ "apiVersion": "apps/v1", "kind": "StatefulSet", "name": "a", "uid": "a", "controller": true }],
            },
            "spec": pod_spec(earlier, &name),
            "status": { "phase": "Running", "conditions": [{ "type": "Ready", "status": "True", "lastTransitionTime": at(0) }] },
        })));
    }
    objects.stateful_sets.push(cached(set));
    make_plan(&objects.observe(at(1000)), &Options::default())
}

fn holder(plan: &Plan) -> Option<&str> {
    let mut writes = plan.slots.values().filter_map(|slots| slots.write.as_ref());
    Some(&writes.next()?.slots.first()?.node.name)
}

/// The message of pod 0.
fn said(plan: &Plan) -> &str {
    &plan.user_managed.statuses[&NodeId::new("stellar", "a-0")].0.message
}

/// The same StatefulSet with its ledger on a volume of this source.
fn on(source: Value) -> Value {
    let set = merge_at(protected(), "/spec/volumeClaimTemplates", &json!([]));
    merge_at(
        set,
        "/spec/template/spec/volumes",
        &json!([merge_at(source, "/name", &json!("ledger"))]),
    )
}

#[test]
fn a_template_that_looks_for_the_ledger_elsewhere_waits_for_approval() {
    let claim = |name: &str| on(json!({ "persistentVolumeClaim": { "claimName": name } }));
    let below = |field: &str| {
        let mounts = json!([{ "name": "ledger", "mountPath": "/var/lib/stellar", field: "core" }]);
        merge_at(protected(), "/spec/template/spec/containers/0/volumeMounts", &mounts)
    };
    for (name, earlier, written, waits) in [
        ("the same PVC", claim("old"), claim("old"), false),
        ("the PVC of the claim template", protected(), claim("ledger-a-0"), false),
        ("another PVC", claim("old"), claim("new"), true),
        ("a new claim template", claim("old"), protected(), true),
        ("a new subPath", protected(), below("subPath"), true),
        ("a dropped subPathExpr", below("subPathExpr"), protected(), true),
    ] {
        let stored = admit_create(&written);
        let first = plan(&stored, &earlier);
        assert_eq!(holder(&first), (!waits).then_some("a-0"), "{name}");
        if waits {
            let accepting = annotated(stored.clone(), labels::ACCEPT_DATA_LOSS, "true");
            assert_eq!(
                holder(&plan(&accepting, &earlier)),
                None,
                "{name}: that annotation outlasts its change"
            );
            let (_, hash) = said(&first).split_once("approve-restart=").unwrap();
            let approved = annotated(stored, labels::APPROVE_RESTART, &hash[..12]);
            assert_eq!(holder(&plan(&approved, &earlier)), Some("a-0"), "{name}");
        }
    }
}

#[test]
fn a_pod_is_judged_by_its_own_volumes() {
    let (vague, empty) = (mounted_at(protected(), "/mnt/one"), on(json!({ "emptyDir": {} })));
    let named = annotated(vague.clone(), labels::LEDGER_VOLUME, "ledger");
    let renamed = merge_at(
        protected(),
        "/spec/template/spec/containers/0/name",
        &json!("stellar-core"),
    );
    let read_only = on(json!({ "persistentVolumeClaim": { "claimName": "a", "readOnly": true } }));
    for (name, earlier, written, goes) in [
        ("a PVC", &protected(), &protected(), true),
        ("a renamed container", &renamed, &protected(), true),
        ("an emptyDir", &empty, &protected(), false),
        (
            "a PVC that ends with its pod",
            &on(json!({ "ephemeral": {} })),
            &protected(),
            false,
        ),
        (
            "a hostPath",
            &on(json!({ "hostPath": { "path": "/a" } })),
            &protected(),
            false,
        ),
        (
            "a name that no PVC can have",
            &protected(),
            &on(json!({ "persistentVolumeClaim": { "claimName": "a".repeat(254) } })),
            false,
        ),
        ("a read-only PVC", &read_only, &protected(), false),
        ("a PVC that held something else", &vague, &protected(), false),
        ("a template that drops the PVC", &protected(), &empty, false),
        ("an earlier verdict of admission", &admit_create(&named), &vague, false),
        ("a named PVC", &vague, &named, true),
        (
            "a PVC that is named after its pod started",
            &admit_create(&vague),
            &named,
            true,
        ),
        ("a named emptyDir", &empty, &named, false),
        (
            "an accepted loss",
            &empty,
            &annotated(protected(), labels::ACCEPT_DATA_LOSS, "true"),
            true,
        ),
    ] {
        let plan = plan(&admit_create(written), earlier);
        assert_eq!(
            said(&plan).contains(labels::ACCEPT_DATA_LOSS),
            !goes,
            "{name}: {}",
            said(&plan)
        );
        assert!(goes || holder(&plan).is_none(), "{name}");
    }
}

#[test]
fn the_named_volume_counts_until_the_last_pod_has_left() {
    let vague = mounted_at(protected(), "/mnt/one");
    let mut stored = admit_create(&annotated(vague.clone(), labels::LEDGER_VOLUME, "ledger"));
    let leaving = merge_at(
        vague.clone(),
        "/spec/template/metadata/labels",
        &json!({ labels::JOIN: null }),
    );
    for _ in 0..2 {
        stored = admit(&leaving, Some(&stored), "").unwrap();
        assert_eq!(holder(&plan(&stored, &vague)), Some("a-0"));
    }
}

#[test]
fn a_pod_below_a_stored_partition_waits_for_approval() {
    let pinned = |partition: u8| {
        admit_create(&merge_at(
            protected(),
            "/spec/updateStrategy/rollingUpdate/partition",
            &json!(partition),
        ))
    };
    for (partition, first) in [(0, Some("a-0")), (1, Some("a-1")), (2, None)] {
        assert_eq!(holder(&plan(&pinned(partition), &protected())), first);
    }
    let waiting = plan(&pinned(2), &protected());
    let (name, hash) = said(&waiting).rsplit(' ').next().unwrap().split_once('=').unwrap();
    assert_eq!(
        holder(&plan(&annotated(pinned(2), name, hash), &protected())),
        Some("a-0")
    );
}

#[test]
fn a_pod_waits_for_the_min_ready_seconds_of_the_others() {
    let [over, waiting] = [1000, 1001].map(|seconds| {
        plan(
            &admit_create(&merge_at(protected(), "/spec/minReadySeconds", &json!(seconds))),
            &protected(),
        )
    });
    assert_eq!((holder(&over), holder(&waiting)), (Some("a-0"), None));
    assert!(said(&waiting).contains("minReadySeconds of 1001"), "{}", said(&waiting));
    assert_eq!(waiting.wake, Some(at(1001)));
}

#[test]
fn the_command_that_skips_a_wait_warns_of_a_halt() {
    let plan = plan(&admit_create(&protected()), &protected());
    let (waiting, _) = &plan.user_managed.statuses[&NodeId::new("stellar", "a-1")];
    let advice = "which can halt the network: kubectl delete pod a-1 --namespace stellar";
    assert!(waiting.message.contains(advice), "{waiting:?}");
}
