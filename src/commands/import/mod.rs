//! `stellar-operator import`: writes the kustomizations of nodes that run elsewhere, and prints the steps that move them.
//! It talks to no cluster.
//!
//! Each volume, port, address, file and program of the old node is carried over, or named before the step that stops it.
//!
//! | module | what it is for |
//! |---|---|
//! | `input`, `reader` | a text with its place; a `stellar-core.cfg` or `stellar.toml` in it, also for `init --trust` |
//! | `node` | what is known of one node |
//! | `config`, `archives`, `passwords` | the keys of a config → fields and Secrets |
//! | `workload`, `chart`, `stellar_k8s`, `pod` | a StatefulSet, Deployment or StellarNode → a config and further fields |
//! | `needs`, `addresses` | what the old node reaches, and how others reach it |
//! | `volumes`, `helm` | where the ledger is and how it moves; the release that owns the old objects |
//! | `organisation` | what the validators of one home domain share |
//! | `layout`, `steps` | the files, and the printed text |

mod addresses;
mod archives;
#[cfg(test)]
mod carried_tests;
mod chart;
mod config;
mod dependencies;
mod helm;
#[cfg(test)]
mod import_tests;
pub(super) mod input;
mod layout;
mod node;
mod organisation;
pub(super) mod passwords;
mod pod;
pub(super) mod reader;
#[cfg(test)]
mod scripts_tests;
mod stellar_k8s;
mod steps;
mod volumes;
#[cfg(test)]
mod volumes_tests;
mod workload;

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use serde_json::{Value, json};

use super::check::manifests::{flatten_list, parse_documents, read_at_most};
use super::check::placeholders::{self, FILL_IN};
use super::check::{CheckError, check};
use super::init::{InitError, write};
use super::manifests::NAMESPACE;
use crate::admission::join::without_additions;
use crate::core_config::Keys;
use crate::kubernetes::names::{is_image, parse_namespace};
use crate::labels;
use input::{Input, InputError};
use node::{ImportedNode, Origin, name_of};
use reader::ConfigFile;
use workload::Workload;

/// Most bytes of a file. A hundred StellarNodes with mainnet's quorum set take a quarter of that.
const MOST_BYTES: u64 = 8 << 20;

/// Arguments of `import`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ImportArgs {
    /// The directory to write; it need not exist
    directory: PathBuf,
    /// A stellar-core.cfg, the manifests of SDF's chart, StellarNodes of Stellar-K8s, or your stellar.toml; - for standard
    /// input
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// The namespace of the nodes whose files name none
    #[arg(short, long, default_value = NAMESPACE, value_parser = parse_namespace)]
    namespace: String,
    /// The name of the validator of a stellar-core.cfg; repeat it in the order of the files
    #[arg(long)]
    name: Vec<String>,
    /// The image tag of the release that runs with the stellar-core.cfg, such as 27.1.0
    #[arg(long, value_name = "TAG", value_parser = tag)]
    core_version: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ImportError {
    #[error("{0}")]
    Read(CheckError),
    #[error("nothing was written")]
    Input(#[from] InputError),
    #[error(
        "{0} has no stellar-core.cfg to apply to, and a node of a cluster keeps its name and version: leave it out"
    )]
    UnusedFlag(&'static str),
    #[error("a manifest cannot be written as YAML")]
    Yaml(#[from] serde_saphyr::ser::Error),
    #[error(transparent)]
    Write(#[from] InitError),
    #[error("the next steps cannot be printed")]
    Output(#[from] io::Error),
}

impl ImportArgs {
    pub(crate) fn run(&self, out: &mut dyn Write) -> Result<ExitCode, ImportError> {
        let mut nodes = self.read()?;
        organisation::refuse_shared_seeds(&nodes)?;
        organisation::share_quorum_set(&mut nodes);
        judge(&mut nodes)?;
        layout::assign_directories(&mut nodes);
        let mut files = layout::files(&nodes)?;
        let text = steps::render(&self.directory.to_string_lossy(), &nodes, &files);
        files.push((steps::FILE.to_owned(), text.clone()));
        write::new_directory(&self.directory, &files)?;
        write!(out, "{text}")?;
        Ok(ExitCode::SUCCESS)
    }

    fn read(&self) -> Result<Vec<ImportedNode>, ImportError> {
        let version = self.core_version.as_deref().unwrap_or(FILL_IN);
        let (mut nodes, mut manifests, mut configs) = (Vec::new(), Vec::new(), Vec::new());
        for path in &self.files {
            let input = Input::from(read_at_most(path, MOST_BYTES).map_err(ImportError::Read)?);
            // In a pipeline this is the output of a command that failed.
            if input.text.trim().is_empty() {
                return Err(input
                    .error(None, "it is empty: give a stellar-core.cfg, or manifests")
                    .into());
            }
            match input.is_yaml() {
                true => manifests.push(input),
                false => configs.push(ConfigFile::read(input, Keys::of(version))?),
            }
        }
        let mut own: Vec<_> = configs.iter().filter(|file| !file.is_stellar_toml).collect();
        for input in &manifests {
            nodes.extend(self.of_manifests(input, &mut own)?);
        }
        if self.name.len() > own.len() {
            return Err(ImportError::UnusedFlag("--name"));
        }
        if self.core_version.is_some() && own.is_empty() {
            return Err(ImportError::UnusedFlag("--core-version"));
        }
        for (place, file) in own.into_iter().enumerate() {
            let entry = organisation::find_validator_entry(file, &configs);
            let name = self
                .name
                .get(place)
                .cloned()
                .unwrap_or_else(|| organisation::default_name(file, entry));
            let address = entry.and_then(|entry| Some(entry.get("ADDRESS")?.as_str()?.to_owned()));
            let mut node = ImportedNode::new(&file.input, &name, &self.namespace, Origin::Machine { address });
            node.spec = json!({ "nodeType": "Validator", "version": version });
            node.spec["storage"] = json!({ "size": "100Gi", "storageClass": FILL_IN });
            config::convert(file, &mut node)?;
            node.add_note(format!(
                "its address stays with the old machine: peers that dial port {} there, and firewalls that admit it, need the new one",
                node.peer_port()
            ));
            nodes.push(node);
        }
        match configs.first().filter(|_| nodes.is_empty()) {
            Some(published) => Err(published.input.error(
                None,
                "it is a stellar.toml, which has no seed and no quorum set: also give the stellar-core.cfg of each validator",
            ))?,
            None => Ok(nodes),
        }
    }

    /// The nodes of a file. If it has only a workload without a config, that takes the only one of `configs`.
    fn of_manifests(&self, input: &Input, configs: &mut Vec<&ConfigFile>) -> Result<Vec<ImportedNode>, ImportError> {
        let documents = parse_documents(&input.name, &input.text).map_err(ImportError::Read)?;
        let objects: Vec<Value> = documents
            .into_iter()
            .flat_map(flatten_list)
            .map(without_additions)
            .collect();
        let (mut nodes, mut others) = (Vec::new(), Vec::new());
        for object in objects.iter().filter(|object| object["kind"] == labels::KIND) {
            let namespace = object["metadata"]["namespace"].as_str().unwrap_or(&self.namespace);
            nodes.push(stellar_k8s::convert(input, object, namespace)?);
        }
        for workload in Workload::find_all(&objects, &self.namespace) {
            // The config that a Deployment mounts is mostly that of a captive core.
            match workload
                .config
                .as_ref()
                .filter(|_| workload.object["kind"] == "StatefulSet")
            {
                Some(config) => {
                    let config = input.embedded(&format!("ConfigMap {}", name_of(config.config_map)), config.text);
                    nodes.push(chart::convert(input, &workload, config)?);
                }
                None => others.push(workload),
            }
        }
        if others.len() + nodes.len() > 1 {
            others.retain(Workload::seems_to_run_core);
        }
        match (nodes.first_mut(), &others[..], &configs[..]) {
            (Some(first), ..) => first.notes.extend(
                others
                    .iter()
                    .map(|other| format!("not imported: {}", other.missing_config_advice())),
            ),
            (None, [workload], [config]) => {
                nodes.push(chart::convert(input, workload, config.input.clone())?);
                configs.clear();
            }
            (None, [workload, ..], _) => return Err(input.error(None, workload.missing_config_advice()).into()),
            (None, [], _) => {
                let message = "it has no StellarNode, and no StatefulSet with the ConfigMap of its stellar-core.cfg: give the \
                               output of `helm get manifest` or of `kubectl get stellarnodes -o yaml`";
                return Err(input.error(None, message).into());
            }
        }
        Ok(nodes)
    }
}

/// Applies the rules of `check` to the nodes as they will run. Only what is left to fill in may be wrong.
fn judge(nodes: &mut [ImportedNode]) -> Result<(), InputError> {
    let files: Vec<_> = nodes
        .iter()
        .map(|node| (node.input.name.clone(), node.to_manifest().to_string()))
        .collect();
    for (node, report) in nodes.iter_mut().zip(check(&files).0) {
        let unfilled = placeholders::errors(&node.to_manifest());
        let has_open_domain = node.spec["validatorConfig"]["homeDomain"] == FILL_IN;
        let has_open_size = node.spec["storage"]["size"] == FILL_IN;
        let errors = report.errors.iter().filter(|error| !unfilled.contains(error));
        let mut errors = errors.filter(|error| !(has_open_size && error.field == "spec.storage.size"));
        // `config` has found a domain with which the set is valid.
        if let Some(error) = errors.find(|error| !(has_open_domain && error.field.ends_with(".quorumSet"))) {
            return Err(node.error(&error.field, &error.message));
        }
        node.notes
            .extend(report.warnings.into_iter().filter(|warning| !warning.contains(FILL_IN)));
    }
    Ok(())
}

fn tag(text: &str) -> Result<String, &'static str> {
    let is_tag = is_image(&format!("stellar/image:{text}"));
    is_tag
        .then(|| text.to_owned())
        .ok_or("write the tag of an image, such as 27.1.0")
}
