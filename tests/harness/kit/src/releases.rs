//! A user's StatefulSet with a seed for each pod, as manifests or as a Helm release.
//!
//! `HELM` names another program than the `helm` in `PATH`. `SDF_CHART` names a directory with SDF's chart `core`, which then
//! replaces a chart of its shape.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::{Output, UserManagedNodes};

#[derive(Clone, Debug)]
pub struct Release {
    pub name: String,
    /// The numbers of the seeds of the pods that it can have.
    pub seeds: Vec<usize>,
    pub replicas: usize,
    /// Whether its pod template has the label and the annotations.
    pub is_protected: bool,
    /// The keys that replace those of a validator's config. A change of them changes the template.
    pub config: Value,
    /// The `updateStrategy` in its manifest, or null.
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

    /// The same with this key in its config.
    pub fn with_config(&self, key: &str, value: impl Into<Value>) -> Self {
        let mut changed = self.clone();
        changed.config[key] = value.into();
        changed
    }

    /// The same with a config that cannot vote, although stellar-core says `Synced!`.
    pub fn broken(&self) -> Self {
        self.with_config("PREFERRED_PEERS_ONLY", true)
    }

    /// The same without the label and the annotations.
    pub fn without_join_label(&self) -> Self {
        Self {
            is_protected: false,
            ..self.clone()
        }
    }

    fn metadata(&self) -> Value {
        let mut metadata = json!({ "labels": {}, "annotations": { "config": self.config.to_string() } });
        if self.is_protected {
            metadata["labels"]["stellar.org/join"] = json!("stellar-peers");
            metadata["annotations"]["stellar.org/protect"] = json!("true");
            metadata["annotations"]["stellar.org/distinct-seeds"] = json!((self.seeds.len() > 1).to_string());
        }
        metadata
    }

    /// The config of each pod, by the name of its file.
    fn configs(&self, guests: &UserManagedNodes) -> BTreeMap<String, String> {
        let config = |(ordinal, seed): (usize, &usize)| {
            (
                format!("{}-{ordinal}.cfg", self.name),
                guests.config(*seed, &self.config),
            )
        };
        self.seeds.iter().enumerate().map(config).collect()
    }

    pub fn manifests(&self, guests: &UserManagedNodes) -> String {
        let (name, shape) = (&self.name, UserManagedNodes::stateful_set(0).to_string());
        let shape = shape.replace("core-0", name).replace("stellar-core.cfg", "$(POD).cfg");
        let mut set: Value = serde_json::from_str(&shape).expect("JSON");
        set["spec"]["replicas"] = json!(self.replicas);
        if !self.strategy.is_null() {
            set["spec"]["updateStrategy"] = self.strategy.clone();
        }
        let template = &mut set["spec"]["template"];
        template["metadata"] = self.metadata();
        template["metadata"]["labels"]["app"] = json!(name);
        for list in ["initContainers", "containers"] {
            template["spec"][list][0]["env"] =
                json!([{ "name": "POD", "valueFrom": { "fieldRef": { "fieldPath": "metadata.name" } } }]);
        }
        let config = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name }, "data": self.configs(guests) });
        let service = json!({
            "apiVersion": "v1", "kind": "Service", "metadata": { "name": name },
            "spec": { "clusterIP": "None", "publishNotReadyAddresses": true, "selector": { "app": name } },
        });
        format!("---\n{config}\n---\n{service}\n---\n{set}\n")
    }

    /// The same with the ledger on an `emptyDir`.
    pub fn manifests_without_pvc(&self, guests: &UserManagedNodes) -> String {
        let manifests = self.manifests(guests);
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
    fn values(&self, guests: &UserManagedNodes) -> Value {
        let image = &UserManagedNodes::stateful_set(0)["spec"]["template"]["spec"]["containers"][0]["image"];
        let files = self
            .configs(guests)
            .into_iter()
            .map(|(file, text)| format!("cat >/rendered/{file} <<'END'\n{text}END\n"));
        let script = format!(
            "set -e\n{}cp /rendered/$HOSTNAME.cfg /rendered/own.cfg\n\
             test -e /var/lib/stellar/stellar.db || stellar-core new-db --conf /rendered/own.cfg\n",
            files.collect::<String>()
        );
        json!({
            "global": { "image": { "core": { "tag": image.as_str().expect("an image").split(':').nth(1), "pullPolicy": "Never" } } },
            "core": {
                "labels": self.metadata()["labels"], "annotations": self.metadata()["annotations"],
                "replicaCount": self.replicas, "initScript": script, "args": ["run", "--conf", "/rendered/own.cfg", "--console"],
                "extraVolumes": [{ "name": "rendered", "emptyDir": {} }],
                "extraVolumeMounts": [{ "name": "rendered", "mountPath": "/rendered" }],
                "persistence": { "enabled": true, "storageClass": "standard", "size": "1Gi" },
                "coreExporter": { "enabled": false },
            },
        })
    }

    /// `helm upgrade --install`.
    pub fn upgrade(&self, guests: &UserManagedNodes) -> Output {
        let directory = tempfile::tempdir().expect("a directory");
        let write = |file: &str, text: &str| std::fs::write(directory.path().join(file), text).expect("a file");
        let path = directory.path().display();
        let chart = if let Ok(chart) = std::env::var("SDF_CHART") {
            write("values.json", &self.values(guests).to_string());
            format!("{chart} --values {path}/values.json")
        } else {
            std::fs::create_dir(directory.path().join("templates")).expect("a directory");
            write("Chart.yaml", "{ apiVersion: v2, name: core, version: 1.0.0 }");
            write("templates/all.yaml", &self.manifests(guests));
            path.to_string()
        };
        guests.helm(&format!("upgrade --install {} {chart}", self.name))
    }
}

impl UserManagedNodes {
    pub fn helm(&self, command: &str) -> Output {
        self.call(std::env::var_os("HELM").unwrap_or_else(|| "helm".into()), command)
    }

    /// The uid of each pod of a StatefulSet that is not terminating, by its name.
    pub fn pods(&self) -> BTreeMap<String, String> {
        let listed = self
            .kubectl("get pods -l apps.kubernetes.io/pod-index -o json", "")
            .expect_success("the pods");
        let listed: Value = serde_json::from_str(&listed).expect("JSON");
        let all = listed["items"]
            .as_array()
            .expect("pods")
            .iter()
            .map(|pod| &pod["metadata"]);
        let pairs = all.filter(|pod| pod["deletionTimestamp"].is_null());
        pairs
            .map(|pod| {
                ["name", "uid"]
                    .map(|field| pod[field].as_str().expect("a text").to_owned())
                    .into()
            })
            .collect()
    }

    /// The names of those of `before` that are gone.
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
