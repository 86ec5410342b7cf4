//! The manual's commands change nothing of the user's, in a cluster that holds `tests/data/lived-in`.
//!
//! No operator runs, so no webhook stands between a command and the user's objects.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use stellar_k8s::labels;
use test_kit::Cluster;

use super::installs::Fresh;
use super::page::{Section, Shell};
use super::{tries, types};
use crate::rendering::{Objects, ROOT, kustomize, objects, of_kind, path};

const INSTALL: &str = "docs/install.md";
const HEALTH: &str = "resource.customizations.health.stellar.org_StellarNode";

/// A user who types commands, and compares their own objects after each.
struct User {
    shell: Shell,
    own: Objects,
    harms: Vec<String>,
}

impl User {
    fn new() -> Self {
        let shell = Shell::new();
        shell.types(&format!(
            "cd '{ROOT}/tests/data/lived-in'
            kubectl apply -f client-side.yaml
            kubectl apply --server-side -f server-side.yaml
            helm install shop ./chart --namespace stellar"
        ));
        let read = |file| std::fs::read_to_string(format!("{ROOT}/tests/data/lived-in/{file}.yaml")).expect("a file");
        let written = ["client-side", "server-side", "chart/templates/objects"].map(read);
        Self {
            shell,
            own: stored(&objects(&written.join("---\n"))),
            harms: Vec::new(),
        }
    }

    /// Types commands that may stop. Returns whether they succeeded.
    fn tries(&mut self, commands: &str) -> bool {
        let output = self.shell.tries(commands);
        eprintln!("{commands}\n{}", output.stderr);
        let now = stored(&self.own);
        for (key, before) in &self.own {
            if now.get(key) != Some(before) {
                let change = json_patch::diff(before, now.get(key).unwrap_or(&Value::Null));
                self.harms
                    .push(format!("{}: changes {key:?}: {change}", commands.trim()));
            }
        }
        self.own = now;
        output.success
    }

    fn types(&mut self, commands: &str) {
        if !self.tries(commands) {
            self.harms.push(format!("{}: fails", commands.trim()));
        }
    }

    fn adds_the_health_script(&mut self) {
        // Earlier releases documented this.
        self.tries("kubectl apply --server-side --field-manager=stellar-health -k manifests/gitops");
        let key = ["ConfigMap", "argocd", "argocd-cm"].map(str::to_owned);
        let script = std::fs::read_to_string(path("gitops/argocd-health.lua")).expect("the script");
        self.own.get_mut(&key).expect("the settings")["data"][HEALTH] = json!(script);
        self.types(&commands("docs/gitops.md", "## Waiting for a StellarNode", "kubectl"));
    }

    fn installs_and_removes_the_operator(&mut self) {
        self.types(&commands(INSTALL, "## Helm", "helm install"));
        self.types("helm uninstall stellar-operator --namespace stellar");
        for (page, heading) in [
            ("README.md", "## On your cluster"),
            (INSTALL, "# Install"),
            (INSTALL, "## Without a checkout"),
            (INSTALL, "## kubectl and kustomize"),
        ] {
            self.tries(&commands(page, heading, "--server-side"));
        }
        self.types(&commands(
            INSTALL,
            "## A namespace that already runs pods",
            "--server-side",
        ));
        self.types(&commands("docs/upgrade.md", "# Upgrade the operator", "--server-side"));
        self.types(&commands(
            "docs/uninstall.md",
            "## The operator only",
            "poddisruptionbudgets",
        ));
    }

    fn runs_the_first_network(&mut self) {
        self.types(
            "stellar-operator init my-network --throwaway --horizon --backup s3://a/b; kubectl apply -k my-network",
        );
        let network = objects(&self.shell.types("kubectl kustomize my-network"));
        for service in of_kind(&network, "Service") {
            let selector = service["spec"]["selector"].as_object().expect("a selector");
            for set in of_kind(&self.own, "StatefulSet") {
                let labels = &set["spec"]["template"]["metadata"]["labels"];
                if selector.iter().all(|(key, value)| labels[key] == *value) {
                    self.harms
                        .push(format!("a Service of init selects the pods with {labels}"));
                }
            }
        }
        self.types("kubectl delete -k my-network --wait=false");
    }

    fn tries_the_samples_after_the_first_validator(&mut self) {
        let create = commands(INSTALL, "## The first validator", "create secret");
        let create = create.lines().next().expect("a command");
        self.own.extend(stored(&objects(
            &tries(&format!("{create} -o yaml"), "mine").expect_success(create),
        )));
        self.shell.write("samples.yaml", &samples().join("---\n"));
        self.types("kubectl apply --namespace stellar -f samples.yaml");
        self.types("kubectl delete --namespace stellar -f samples.yaml --wait=false");
    }
}

/// The commands of a section's blocks with these words, without those that build an image or wait for pods.
fn commands(page: &str, heading: &str, words: &str) -> String {
    const SKIPPED: [&str; 5] = ["make ", "kind ", "cargo ", "docker ", "kubectl rollout "];
    let section = Section::of(page, heading);
    let lines = section
        .blocks()
        .filter(|block| block.contains(words))
        .flat_map(str::lines);
    let lines: Vec<_> = lines
        .filter(|line| !SKIPPED.iter().any(|start| line.starts_with(start)))
        .collect();
    assert!(!lines.is_empty(), "{page}: {heading}");
    lines.join("\n")
}

/// Those of these objects that exist, without the fields that Kubernetes changes by itself.
fn stored(wanted: &Objects) -> Objects {
    let wanted: String = wanted.values().map(Value::to_string).collect();
    let found = tries("kubectl get --ignore-not-found -o json -f -", &wanted).expect_success("the user's objects");
    let found: Value = serde_json::from_str(&found).expect("JSON");
    let items = found["items"]
        .as_array()
        .map_or(std::slice::from_ref(&found), Vec::as_slice);
    let mut all = objects(&items.iter().map(Value::to_string).collect::<Vec<_>>().join("\n---\n"));
    for object in all.values_mut() {
        json_patch::merge(
            object,
            &json!({ "status": null, "metadata": { "resourceVersion": null } }),
        );
    }
    all
}

fn samples() -> Vec<String> {
    let entries = std::fs::read_dir(path("samples")).expect("the samples");
    let render = |entry: std::fs::DirEntry| match entry.path().is_dir() {
        true => kustomize(&format!("samples/{}", entry.file_name().display())),
        false => std::fs::read_to_string(entry.path()).expect("a sample"),
    };
    entries.map(|entry| render(entry.expect("a sample"))).collect()
}

#[test]
fn the_manual_changes_no_object_of_the_user() {
    let _fresh = Fresh::new();
    let mut user = User::new();
    user.installs_and_removes_the_operator();
    user.adds_the_health_script();
    Cluster::connect()
        .wait_until_established(labels::CRD_NAME)
        .expect_success("the CRD");
    user.runs_the_first_network();
    user.tries_the_samples_after_the_first_validator();
    types("kubectl delete namespace argocd --wait=false");
    assert!(user.harms.is_empty(), "{}", user.harms.join("\n"));
}

#[test]
fn each_object_of_a_sample_has_a_name_of_its_own() {
    let gateway = std::fs::read_to_string(path("samples/expose/gateway.yaml")).expect("a sample");
    let mut seen = BTreeSet::new();
    for [kind, _, name] in samples()
        .iter()
        .chain([&gateway])
        .flat_map(|text| objects(text).into_keys())
    {
        assert!(name.starts_with("sample-"), "{kind} {name}");
        assert!(seen.insert(format!("{kind} {name}")), "two samples have {kind} {name}");
    }
}
