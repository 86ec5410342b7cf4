//! A user's StatefulSet with a seed for each pod, as manifests or as a Helm release.
//!
//! Set `HELM` to use another program than the `helm` in `PATH`. Set `SDF_CHART` to the directory of SDF's chart `core`
//! to install that chart instead of our imitation.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::{Output, UserManagedNodes};

/// The settings of a user-managed StatefulSet.
#[derive(Clone, Debug)]
pub struct Release {
    pub name: String,
    /// Each pod's validator number in [`UserManagedNodes::keys`], by ordinal. There may be more seeds than replicas.
    pub seeds: Vec<usize>,
    pub replicas: usize,
    /// Whether the pod template has `stellar.org/join` and the annotations for protection.
    pub is_protected: bool,
    /// Overrides of the default validator config. Changing them changes the pod template.
    pub config: Value,
    /// The `updateStrategy` in the manifest, or null.
    pub strategy: Value,
}

impl Release {
    pub fn new(name: &str, seeds: impl IntoIterator<Item = usize>) -> Self {
        let seeds: Vec<usize> = seeds.into_iter().collect();
        Self {
            name: name.to_owned(),
            replicas: seeds.len(),
            seeds,
            is_protected: true,
            config: json!({}),
            strategy: Value::Null,
        }
    }

    /// A copy with this key in its config.
    pub fn with_config(&self, key: &str, value: impl Into<Value>) -> Self {
        let mut changed = self.clone();
        changed.config[key] = value.into();
        changed
    }

    /// A copy whose pods accept no peer and so cannot vote, although stellar-core reports `Synced!`.
    pub fn broken(&self) -> Self {
        self.with_config("PREFERRED_PEERS_ONLY", true)
    }

    /// A copy without the join label and the annotations for protection.
    pub fn without_join_label(&self) -> Self {
        Self {
            is_protected: false,
            ..self.clone()
        }
    }

    /// The annotation `config` makes each change of the config a change of the pod template.
    fn pod_metadata(&self) -> Value {
        let mut metadata = json!({ "labels": {}, "annotations": { "config": self.config.to_string() } });
        if self.is_protected {
            metadata["labels"]["stellar.org/join"] = json!("stellar-peers");
            metadata["annotations"]["stellar.org/protect"] = json!("true");
            metadata["annotations"]["stellar.org/distinct-seeds"] = json!((self.seeds.len() > 1).to_string());
        }
        metadata
    }

    /// The config of each pod, by the name of its file.
    fn configs(&self, nodes: &UserManagedNodes) -> BTreeMap<String, String> {
        let config = |(ordinal, seed): (usize, &usize)| {
            (
                format!("{}-{ordinal}.cfg", self.name),
                nodes.config(*seed, &self.config),
            )
        };
        self.seeds.iter().enumerate().map(config).collect()
    }

    /// The ConfigMap, the Service and the StatefulSet, as YAML documents.
    pub fn manifests(&self, nodes: &UserManagedNodes) -> String {
        let name = &self.name;
        let text = UserManagedNodes::stateful_set(0).to_string();
        let text = text.replace("core-0", name).replace("stellar-core.cfg", "$(POD).cfg");
        let mut set: Value = serde_json::from_str(&text).expect("JSON");
        set["spec"]["replicas"] = json!(self.replicas);
        if !self.strategy.is_null() {
            set["spec"]["updateStrategy"] = self.strategy.clone();
        }

        let template = &mut set["spec"]["template"];
        template["metadata"] = self.pod_metadata();
        template["metadata"]["labels"]["app"] = json!(name);
        for list in ["initContainers", "containers"] {
            template["spec"][list][0]["env"] =
                json!([{ "name": "POD", "valueFrom": { "fieldRef": { "fieldPath": "metadata.name" } } }]);
        }

        let config = json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name }, "data": self.configs(nodes),
        });
        let service = json!({
            "apiVersion": "v1", "kind": "Service", "metadata": { "name": name },
            "spec": { "clusterIP": "None", "publishNotReadyAddresses": true, "selector": { "app": name } },
        });
        format!("---\n{config}\n---\n{service}\n---\n{set}\n")
    }

    /// Like [`Self::manifests`], with the ledger on an `emptyDir`.
    pub fn manifests_without_pvc(&self, nodes: &UserManagedNodes) -> String {
        let manifests = self.manifests(nodes);
        let (others, set) = manifests.rsplit_once("---").expect("documents");
        let mut set: Value = serde_json::from_str(set).expect("JSON");
        set["spec"]["volumeClaimTemplates"] = json!([]);
        let volumes = set["spec"]["template"]["spec"]["volumes"]
            .as_array_mut()
            .expect("volumes");
        volumes.push(json!({ "name": "ledger", "emptyDir": {} }));
        format!("{others}---\n{set}")
    }

    /// The values of SDF's chart: its init script writes the config of its pod.
    fn values(&self, nodes: &UserManagedNodes) -> Value {
        let image = &UserManagedNodes::stateful_set(0)["spec"]["template"]["spec"]["containers"][0]["image"];
        let files = self
            .configs(nodes)
            .into_iter()
            .map(|(file, text)| format!("cat >/rendered/{file} <<'END'\n{text}END\n"));
        let script = format!(
            "set -e\n{}cp /rendered/$HOSTNAME.cfg /rendered/own.cfg\n\
             test -e /var/lib/stellar/stellar.db || stellar-core new-db --conf /rendered/own.cfg\n",
            files.collect::<String>()
        );

        let tag = image.as_str().expect("an image").split(':').nth(1);
        json!({
            "global": { "image": { "core": { "tag": tag, "pullPolicy": "Never" } } },
            "core": {
                "labels": self.pod_metadata()["labels"], "annotations": self.pod_metadata()["annotations"],
                "replicaCount": self.replicas, "initScript": script,
                "args": ["run", "--conf", "/rendered/own.cfg", "--console"],
                "extraVolumes": [{ "name": "rendered", "emptyDir": {} }],
                "extraVolumeMounts": [{ "name": "rendered", "mountPath": "/rendered" }],
                "persistence": { "enabled": true, "storageClass": "standard", "size": "1Gi" },
                "coreExporter": { "enabled": false },
            },
        })
    }

    /// Runs `helm upgrade --install`.
    pub fn upgrade(&self, nodes: &UserManagedNodes) -> Output {
        let directory = tempfile::tempdir().expect("a directory");
        let write = |file: &str, text: &str| std::fs::write(directory.path().join(file), text).expect("a file");
        let path = directory.path().display();

        let chart = if let Ok(chart) = std::env::var("SDF_CHART") {
            write("values.json", &self.values(nodes).to_string());
            format!("{chart} --values {path}/values.json")
        } else {
            std::fs::create_dir(directory.path().join("templates")).expect("a directory");
            write("Chart.yaml", "{ apiVersion: v2, name: core, version: 1.0.0 }");
            write("templates/all.yaml", &self.manifests(nodes));
            path.to_string()
        };
        nodes.helm(&format!("upgrade --install {} {chart}", self.name))
    }
}

impl UserManagedNodes {
    /// Runs helm in their namespace.
    pub fn helm(&self, command: &str) -> Output {
        self.call(std::env::var_os("HELM").unwrap_or_else(|| "helm".into()), command)
    }

    /// The UID of each StatefulSet pod that is not terminating, by pod name.
    pub fn pods(&self) -> BTreeMap<String, String> {
        let listed = self
            .kubectl("get pods -l apps.kubernetes.io/pod-index -o json", "")
            .expect_success("the pods");
        let listed: Value = serde_json::from_str(&listed).expect("JSON");
        let metadata = listed["items"]
            .as_array()
            .expect("pods")
            .iter()
            .map(|pod| &pod["metadata"]);
        metadata
            .filter(|pod| pod["deletionTimestamp"].is_null())
            .map(|pod| {
                ["name", "uid"]
                    .map(|field| pod[field].as_str().expect("a string").to_owned())
                    .into()
            })
            .collect()
    }

    /// The names of the pods in `before` that have been replaced or deleted.
    pub fn replaced(&self, before: &BTreeMap<String, String>) -> Vec<String> {
        let now = self.pods();
        before
            .keys()
            .filter(|name| now.get(*name) != before.get(*name))
            .cloned()
            .collect()
    }

    /// Whether a drain could evict this pod now.
    pub fn can_evict(&self, pod: &str) -> bool {
        let eviction = json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": pod } });
        let command = format!(
            "create --raw /api/v1/namespaces/{}/pods/{pod}/eviction?dryRun=All -f -",
            self.namespace
        );
        let output = self.kubectl(&command, &eviction.to_string());
        assert!(
            output.success || output.stderr.contains("disruption budget"),
            "{output:?}"
        );
        output.success
    }
}
