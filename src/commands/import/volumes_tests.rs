//! What the steps do to the volumes and the Helm release of a StatefulSet.

use serde_json::{Value, json};

use super::import_tests::{Written, config, import};

pub(super) const PATHS: &str = "DATABASE='sqlite3:///ledger/node.db'\nBUCKET_DIR_PATH='/ledger/buckets'\n";

/// The StatefulSet `old`, whose PVCs go with it, and the objects beside it.
pub(super) struct Old {
    pub(super) set: Value,
    pub(super) config_map: Value,
    pub(super) others: Vec<Value>,
}

impl Old {
    /// Each mount is `VOLUME:PATH[:SUBPATH]`. A volume is a claim template, unless [`Self::with_volume`] replaces it.
    pub(super) fn new(settings: &str, mounts: &[&str]) -> Self {
        let (mut all, mut templates) = (vec![json!({ "name": "settings", "mountPath": "/config" })], Vec::new());
        for mount in mounts {
            let parts: Vec<_> = mount.split(':').collect();
            all.push(json!({ "name": parts[0], "mountPath": parts[1], "subPath": parts.get(2) }));
            let spec = json!({ "storageClassName": parts[0], "resources": { "requests": { "storage": "50Gi" } } });
            templates.push(json!({ "metadata": { "name": parts[0] }, "spec": spec }));
        }
        templates.dedup();
        let core = json!({ "name": "core", "image": "stellar/stellar-core:27.1.0", "volumeMounts": all });
        let pod = json!({ "containers": [core], "volumes": [{ "name": "settings", "configMap": { "name": "old" } }] });
        let spec = json!({
            "template": { "metadata": { "labels": { "app": "old" } }, "spec": pod },
            "volumeClaimTemplates": templates, "persistentVolumeClaimRetentionPolicy": { "whenDeleted": "Delete" },
        });
        let data = json!({ "stellar-core.cfg": config(0, settings) });
        Self {
            set: json!({ "kind": "StatefulSet", "metadata": { "name": "old" }, "spec": spec }),
            config_map: json!({ "kind": "ConfigMap", "metadata": { "name": "old" }, "data": data }),
            others: Vec::new(),
        }
    }

    pub(super) fn usual() -> Self {
        Self::new(PATHS, &["disk:/ledger"])
    }

    pub(super) fn pod(&mut self) -> &mut Value {
        &mut self.set["spec"]["template"]["spec"]
    }

    pub(super) fn with_volume(mut self, volume: Value) -> Self {
        let templates = self.set["spec"]["volumeClaimTemplates"].as_array_mut().unwrap();
        templates.retain(|template| template["metadata"]["name"] != volume["name"]);
        self.pod()["volumes"].as_array_mut().unwrap().push(volume);
        self
    }

    pub(super) fn text(&self) -> String {
        let all = [&self.set, &self.config_map].into_iter().chain(&self.others);
        all.map(|object| format!("---\n{object}\n")).collect()
    }

    pub(super) fn import(&self) -> Written {
        import(&self.text())
    }
}

fn claimed() -> Value {
    json!({ "name": "disk", "persistentVolumeClaim": { "claimName": "mine" } })
}

#[test]
fn each_volume_is_kept_and_that_of_the_buckets_is_handed_over() {
    let old = |mounts| Old::new(PATHS, mounts);
    let mut from_5 = Old::usual();
    from_5.set["spec"]["ordinals"] = json!({ "start": 5 });
    let ephemeral = json!({ "name": "disk", "ephemeral": { "volumeClaimTemplate": {} } });
    for (old, claims) in [
        (old(&["logs:/logs", "disk:/ledger"]), &["disk-old-0", "logs-old-0"][..]),
        (old(&["disk:/ledger:db", "disk:/ledger/buckets/:b"]), &["disk-old-0"]),
        (
            old(&["db:/ledger", "disk:/ledger/buckets"]),
            &["disk-old-0", "db-old-0"],
        ),
        (Old::usual().with_volume(claimed()), &["mine"]),
        (Old::usual().with_volume(ephemeral), &["old-0-disk"]),
        (from_5, &["disk-old-5"]),
    ] {
        let written = old.import();
        for claim in claims {
            written.says_before_stop(&format!("volume=$(kubectl -n stellar get pvc {claim} "));
        }
        written.says("delete statefulset/old --cascade=orphan");
        written.says(&format!("delete pvc {} ", claims[0]));
        assert_eq!(written.said.matches("delete pvc").count(), 1);
        written.omits("catch up");
    }
    let storage = old(&["logs:/logs", "disk:/ledger"]).import().spec()["storage"].take();
    assert_eq!(storage, json!({ "size": "50Gi", "storageClass": "disk" }));
}

#[test]
fn volumes_are_kept_where_the_ledger_is_not_found() {
    let mut by_variable = Old::usual();
    by_variable.pod()["containers"][0]["volumeMounts"][1]["subPathExpr"] = json!("$(POD)");
    let on_host = json!({ "name": "host", "hostPath": { "path": "/srv" } });
    for (old, words) in [
        (Old::new("", &["disk:/ledger"]), "workingDir"),
        (by_variable, "subPathExpr"),
        (
            Old::new(PATHS, &["disk:/logs", "host:/ledger"]).with_volume(on_host),
            "hostPath",
        ),
    ] {
        let written = old.import();
        for words in [words, "get pvc disk-old-0", "Retain", "catch up"] {
            written.says_before_stop(words);
        }
        written.says("--cascade=orphan");
        written.omits("delete pvc");
    }
}

#[test]
fn a_ledger_is_copied_where_its_pvc_cannot_be_handed_over() {
    let mut shared = Old::usual().with_volume(claimed());
    shared
        .others
        .push(json!({ "kind": "Pod", "spec": { "volumes": [claimed()] } }));
    for (old, source) in [
        (shared, "mine"),
        (Old::new(PATHS, &["disk:/ledger:first"]).with_volume(claimed()), "mine"),
        (Old::new(PATHS, &["data:/logs", "disk:/ledger"]), "disk-old-0"),
    ] {
        let written = old.import();
        written.says_before_stop("needs room");
        written.omits("delete pvc");
        let pod = written.object("move/pod.yaml");
        assert_eq!(pod["spec"]["volumes"][1]["persistentVolumeClaim"]["claimName"], source);
        assert!(written.read("move/rename.sh").contains(&format!("/old/{source}/")));
    }
}

#[test]
fn only_the_record_of_its_own_helm_release_is_deleted() {
    let (name, namespace) = ("meta.helm.sh/release-name", "meta.helm.sh/release-namespace");
    let (quay, asked) = (
        Some("-n stellar delete secrets -l owner=helm,name=quay"),
        Some("/helm-release"),
    );
    for (labels, annotations, expected) in [
        (json!({ "release": "prometheus" }), json!({}), None),
        (json!({ "app.kubernetes.io/instance": "prometheus" }), json!({}), None),
        (json!({ "release": "prometheus" }), json!({ name: "quay" }), quay),
        (
            json!({}),
            json!({ name: "quay", namespace: "ops" }),
            Some("-n ops delete secrets"),
        ),
        (
            json!({ "release": "quay", "heritage": "Helm", "chart": "core-0.3.0" }),
            json!({}),
            quay,
        ),
        (
            json!({ "release": "prometheus", "heritage": "Helm", "chart": "core-db-1.0.0" }),
            json!({}),
            asked,
        ),
        (
            json!({ "release": "prometheus", "app.kubernetes.io/managed-by": "Helm" }),
            json!({}),
            asked,
        ),
    ] {
        let mut old = Old::usual();
        old.set["metadata"] = json!({ "name": "old", "labels": labels, "annotations": annotations });
        let written = old.import();
        written.omits("prometheus");
        match expected {
            Some(words) => written.says(words),
            None => written.omits("delete secrets"),
        }
    }
}
