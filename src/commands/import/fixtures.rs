//! Inputs for the tests of `import`, and helpers that run the command.

use std::fs;

use clap::Parser;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::ImportArgs;
use crate::commands::check::manifests::parse_documents;
use crate::core_config::Seed;
use crate::util::seeds;

/// Settings that put the database and the buckets under `/ledger`.
pub(super) const PATHS: &str = "DATABASE='sqlite3:///ledger/node.db'\nBUCKET_DIR_PATH='/ledger/buckets'\n";

#[derive(Debug, Parser)]
struct CommandLine {
    #[command(flatten)]
    args: ImportArgs,
}

/// The files that `import` wrote, and the migration steps that it printed.
#[derive(Debug)]
pub(super) struct ImportOutput {
    pub(super) directory: TempDir,
    pub(super) steps: String,
}

impl ImportOutput {
    pub(super) fn read(&self, path: &str) -> String {
        fs::read_to_string(self.directory.path().join(path)).unwrap()
    }

    pub(super) fn object(&self, path: &str) -> Value {
        parse_documents(path, &self.read(path)).unwrap().remove(0)
    }

    /// Returns the spec of the imported StellarNode.
    pub(super) fn spec(&self) -> Value {
        self.object("node.yaml")["spec"].take()
    }

    pub(super) fn validator_field(&self, field: &str) -> Value {
        self.spec()["validatorConfig"][field].take()
    }

    #[track_caller]
    pub(super) fn assert_printed(&self, needle: &str) {
        assert_contains("steps", &self.steps, needle);
    }

    #[track_caller]
    pub(super) fn assert_not_printed(&self, needle: &str) {
        assert_not_contains("steps", &self.steps, needle);
    }
}

/// Imports the texts as files named `0`, `1` and so on.
///
/// Also asserts that a failed run writes nothing, and that a second run refuses to overwrite the first.
#[allow(clippy::unwrap_in_result, reason = "only the command's error is returned")]
pub(super) fn try_import(texts: &[&str], flags: &[&str]) -> Result<ImportOutput, String> {
    let inputs = tempfile::tempdir().unwrap();
    let directory = tempfile::tempdir().unwrap();
    let mut arguments = vec!["import".into(), directory.path().to_owned()];
    for (number, text) in texts.iter().enumerate() {
        arguments.push(inputs.path().join(number.to_string()));
        fs::write(arguments.last().unwrap(), text).unwrap();
    }
    let args = CommandLine::parse_from(arguments.into_iter().chain(flags.iter().map(Into::into))).args;

    let mut out = Vec::new();
    if let Err(error) = args.run(&mut out) {
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 0);
        return Err(format!("{:#}", anyhow::Error::from(error)));
    }

    assert!(args.run(&mut out).unwrap_err().to_string().contains("exists"));
    let steps = String::from_utf8(out).unwrap();
    Ok(ImportOutput { directory, steps })
}

pub(super) fn import(text: &str) -> ImportOutput {
    try_import(&[text], &[]).unwrap()
}

#[track_caller]
pub(super) fn import_case(case: &str, text: &str) -> ImportOutput {
    try_import(&[text], &[]).expect(case)
}

#[track_caller]
pub(super) fn assert_contains(case: &str, text: &str, needle: &str) {
    assert!(text.contains(needle), "{case}: expected {needle:?} in:\n{text}");
}

#[track_caller]
pub(super) fn assert_not_contains(case: &str, text: &str, needle: &str) {
    assert!(!text.contains(needle), "{case}: unexpected {needle:?} in:\n{text}");
}

/// Asserts that the user reads `needle` before the step that stops the old validator.
#[track_caller]
pub(super) fn assert_contains_before_stop(case: &str, steps: &str, needle: &str) {
    let (before_stop, _) = steps.split_once(". Stop the old ").expect(case);
    assert_contains(case, before_stop, needle);
}

pub(super) fn public_key(validator: u8) -> String {
    Seed::from_bytes([validator; 32]).unwrap().public_key().to_owned()
}

/// Returns the stellar-core.cfg of validator 0.
pub(super) fn core_config(settings: &str) -> String {
    core_config_of(0, settings)
}

/// Returns the stellar-core.cfg of a node that trusts validators 0 to 11, which form four organisations of three.
/// The `settings` begin at line 5.
pub(super) fn core_config_of(validator: u8, settings: &str) -> String {
    let mut text = format!(
        "NETWORK_PASSPHRASE='Test SDF Network ; September 2015'\nNODE_SEED='{} me'\nNODE_IS_VALIDATOR=true\n\
         NODE_HOME_DOMAIN='o{}.example'\n{settings}\n",
        seeds::sample(validator),
        validator / 3
    );
    for organisation in 0..4 {
        text += &format!("[[HOME_DOMAINS]]\nHOME_DOMAIN='o{organisation}.example'\nQUALITY='HIGH'\n");
    }
    for number in (0..12).filter(|number| *number != validator) {
        text += &format!(
            "[[VALIDATORS]]\nNAME='Core {number}'\nHOME_DOMAIN='o{}.example'\nPUBLIC_KEY='{}'\nADDRESS='c{number}.example'\n\
             HISTORY='curl -sf https://h{number}.example/{{0}} -o {{1}}'\n",
            number / 3,
            public_key(number)
        );
    }
    text
}

/// Returns the settings for a history archive in the directory `path`.
pub(super) fn local_archive(name: &str, path: &str) -> String {
    format!("[HISTORY.{name}]\nget='cp {path}/{{0}} {{1}}'\nput='cp {{0}} {path}/{{1}}'\nmkdir=''\n")
}

/// Returns the manifests of a release of SDF's Helm chart. The `config` begins at line 6.
pub(super) fn helm_release(config: &str) -> String {
    let config = config.replace('\n', "\n    ");
    format!(
        "---
kind: ConfigMap
metadata: {{ name: old }}
data:
  stellar-core.cfg: |
    {config}
---
{}",
        include_str!("../../../tests/data/import/release.yaml")
    )
}

/// The manifests to import: a StatefulSet named `old`, whose PVCs are deleted with it, and related objects.
pub(super) struct Manifests {
    pub(super) set: Value,
    pub(super) config_map: Value,
    pub(super) others: Vec<Value>,
}

impl Manifests {
    /// Each mount is `VOLUME:PATH[:SUBPATH]`. A volume is a claim template, unless [`Self::with_volume`] replaces it.
    pub(super) fn new(settings: &str, mounts: &[&str]) -> Self {
        let mut volume_mounts = vec![json!({ "name": "settings", "mountPath": "/config" })];
        let mut templates = Vec::new();
        for mount in mounts {
            let parts: Vec<_> = mount.split(':').collect();
            volume_mounts.push(json!({ "name": parts[0], "mountPath": parts[1], "subPath": parts.get(2) }));
            let spec = json!({ "storageClassName": parts[0], "resources": { "requests": { "storage": "50Gi" } } });
            templates.push(json!({ "metadata": { "name": parts[0] }, "spec": spec }));
        }
        templates.dedup();

        let core = json!({ "name": "core", "image": "stellar/stellar-core:27.1.0", "volumeMounts": volume_mounts });
        let pod = json!({ "containers": [core], "volumes": [{ "name": "settings", "configMap": { "name": "old" } }] });
        let spec = json!({
            "template": { "metadata": { "labels": { "app": "old" } }, "spec": pod },
            "volumeClaimTemplates": templates,
            "persistentVolumeClaimRetentionPolicy": { "whenDeleted": "Delete" },
        });
        let data = json!({ "stellar-core.cfg": core_config(settings) });
        Self {
            set: json!({ "kind": "StatefulSet", "metadata": { "name": "old" }, "spec": spec }),
            config_map: json!({ "kind": "ConfigMap", "metadata": { "name": "old" }, "data": data }),
            others: Vec::new(),
        }
    }

    /// The whole ledger is on the volume `disk`.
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
        let objects = [&self.set, &self.config_map].into_iter().chain(&self.others);
        objects.map(|object| format!("---\n{object}\n")).collect()
    }

    pub(super) fn import(&self) -> ImportOutput {
        import(&self.text())
    }
}
