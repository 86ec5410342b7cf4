//! Reads manifests from files, and lets the objects of one call refer to each other.
//!
//! [`check`](crate::commands::check) applies the rules.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::Deserialize as _;
use serde_json::Value;
use serde_saphyr::budget::BudgetBreach;

use super::CheckError;
use crate::admission::context::Context;
use crate::core_config;
use crate::crd::{Network, NodeType, StellarNode};
use crate::util::text::without_seeds;
use crate::webhook::wire::strict_json::Strict;

/// Most bytes of a file of manifests.
const MOST_BYTES: u64 = 64 << 20;
/// Most keys and values of its YAML. Manifests take some 15 bytes for each, and the parsed tree ten times as much.
const MOST_VALUES: usize = 2_000_000;
const MOST_LEVELS: usize = 64;
const MOST_ALIASES: usize = 50_000;
/// The files of a directory that kubectl reads (`FileExtensions` of cli-runtime).
const EXTENSIONS: [&str; 3] = ["json", "yaml", "yml"];
/// The files that make a directory a kustomization (`RecognizedKustomizationFileNames` of kustomize).
pub(crate) const KUSTOMIZATION_FILES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];

/// The files that an argument stands for: itself, or the manifests directly in a directory.
pub(super) fn list_files(path: &Path) -> Result<Vec<PathBuf>, CheckError> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let failed = |source| CheckError::Read {
        file: path.display().to_string(),
        source,
    };
    let entries = fs::read_dir(path).and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
    let mut files: Vec<PathBuf> = entries.map_err(failed)?;
    let has_overlays = files.iter().any(|file| find_kustomization(file).is_some());
    files.retain(|file| {
        !file.is_dir()
            && file
                .extension()
                .is_some_and(|end| EXTENSIONS.iter().any(|one| end == *one))
    });
    files.sort();
    if find_kustomization(path).is_some() {
        return Err(failed(io::Error::other(
            "it is a kustomization: add -k, or pipe `kubectl kustomize` into `stellar-operator check -`",
        )));
    }
    match files.is_empty() {
        true if has_overlays => Err(failed(io::Error::other(
            "its directories are kustomizations: add -k, and name those that you apply",
        ))),
        true => Err(failed(io::Error::other(
            "it has no file that ends in .yaml, .yml or .json",
        ))),
        false => Ok(files),
    }
}

/// The file that makes this directory a kustomization.
pub(crate) fn find_kustomization(directory: &Path) -> Option<PathBuf> {
    let mut files = KUSTOMIZATION_FILES.iter().map(|name| directory.join(name));
    files.find(|file| file.is_file())
}

/// Name and rendered text of a kustomization.
pub(super) fn render_kustomization(directory: &Path) -> Result<(String, String), CheckError> {
    let file = directory.display().to_string();
    let failed = |reason: String| CheckError::Read {
        file: file.clone(),
        source: io::Error::other(reason),
    };
    // kubectl would take any other argument for a URL.
    if find_kustomization(directory).is_none() {
        return Err(failed(
            "it has no kustomization.yaml: name a directory that has one".to_owned(),
        ));
    }
    let output = Command::new("kubectl")
        .args(["kustomize", "--"])
        .arg(directory)
        .output();
    let output = output.map_err(|error| failed(format!("-k needs kubectl, which does not start: {error}")))?;
    if !output.status.success() {
        return Err(failed(without_seeds(
            String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        )));
    }
    let text = decoded(&*output.stdout, MOST_BYTES).map_err(|error| failed(error.to_string()))?;
    Ok((file, text))
}

/// Name and text of a file; `-` is standard input.
///
/// As with kubectl, a byte order mark selects UTF-16, and U+FFFD replaces what is not UTF-8.
pub(crate) fn read(path: &Path) -> Result<(String, String), CheckError> {
    read_at_most(path, MOST_BYTES)
}

/// Like [`decode`], for a config of stellar-core. It stops reading one that the TOML reader would refuse for its size.
pub(crate) fn read_config(path: &Path) -> Result<(String, String), CheckError> {
    read_at_most(path, core_config::MAX_CONFIG_BYTES as u64)
}

pub(crate) fn read_at_most(path: &Path, most: u64) -> Result<(String, String), CheckError> {
    let (file, text) = if path == Path::new("-") {
        ("standard input".to_owned(), decoded(io::stdin(), most))
    } else {
        (
            path.display().to_string(),
            fs::File::open(path).and_then(|file| decoded(file, most)),
        )
    };
    match text {
        Ok(text) => Ok((file, text)),
        Err(source) => Err(CheckError::Read { file, source }),
    }
}

fn decoded(source: impl Read, most: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    if source.take(most.saturating_add(1)).read_to_end(&mut bytes)? as u64 > most {
        return Err(io::Error::other(format!(
            "it has more than {most} bytes: give a smaller file"
        )));
    }
    Ok(encoding_rs::UTF_8.decode(&bytes).0.into_owned())
}

/// The non-empty documents of a file.
pub(crate) fn parse_documents(file: &str, text: &str) -> Result<Vec<Value>, CheckError> {
    // A sequence of JSON objects is not valid YAML.
    let json = serde_json::Deserializer::from_str(text).into_iter();
    let json = json.map(|document| document.and_then(|Strict(document)| Value::deserialize(&document)));
    if let Ok(documents) = json.collect() {
        return Ok(documents);
    }
    // The parser's defaults refuse the output of a large chart, and an anchor that a hundred objects use.
    let budget = serde_saphyr::budget! {
        max_nodes: MOST_VALUES,
        max_documents: MOST_VALUES,
        max_merge_keys: MOST_VALUES,
        max_events: usize::MAX,
        max_depth: MOST_LEVELS,
        max_aliases: MOST_ALIASES,
        max_anchors: MOST_ALIASES,
        enforce_alias_anchor_ratio: false,
    };
    let documents = serde_saphyr::from_multiple_with_options(text, serde_saphyr::options! { budget: budget });
    let file = file.to_owned();
    let documents: Vec<Value> = documents.map_err(|error| match limit(&error) {
        Some(limit) => CheckError::Read {
            file,
            source: io::Error::other(limit),
        },
        None => CheckError::Parse {
            file,
            reason: reason(&error.to_string(), text),
        },
    })?;
    Ok(documents.into_iter().filter(|document| !document.is_null()).collect())
}

/// The limit that a file exceeds, if that is the error.
fn limit(error: &serde_saphyr::Error) -> Option<String> {
    let serde_saphyr::Error::Budget { breach, .. } = error.without_snippet() else {
        return None;
    };
    let (most, what) = match breach {
        BudgetBreach::Nodes { .. } | BudgetBreach::Documents { .. } => (MOST_VALUES, "keys and values: split the file"),
        BudgetBreach::Aliases { .. } | BudgetBreach::Anchors { .. } => {
            (MOST_ALIASES, "anchors or aliases: split the file")
        }
        BudgetBreach::Depth { .. } => (MOST_LEVELS, "levels: leave out the object that nests so deeply"),
        _ => return None,
    };
    Some(format!("it has more than {most} {what}"))
}

/// The first line of the parser's error. Below it the parser shows the place again, and in it it names its own options.
fn reason(error: &str, text: &str) -> String {
    let line = error.lines().next().unwrap_or_default();
    let line = line.strip_prefix("error: ").unwrap_or(line);
    let line = line.split(", set ").next().unwrap_or_default();
    if text.lines().any(|line| line.starts_with("NETWORK_PASSPHRASE")) {
        return format!("{line}; if this is a stellar-core.cfg, `stellar-operator import` makes manifests of it");
    }
    if text.contains("{{") {
        return format!("{line}; if this is a template, check what `helm template` makes of it");
    }
    line.to_owned()
}

/// The objects of a document: the items of a `List` or of a typed list such as a `StellarNodeList`, otherwise the
/// document itself.
pub(crate) fn flatten_list(mut document: Value) -> Vec<Value> {
    let is_list = document["kind"].as_str().is_some_and(|kind| kind.ends_with("List"));
    match document.get_mut("items").map(Value::take) {
        Some(Value::Array(items)) if is_list => items,
        Some(Value::Null) if is_list => Vec::new(),
        Some(other) => {
            document["items"] = other;
            vec![document]
        }
        None => vec![document],
    }
}

/// The StellarNodes of one call. Those that do not parse are missing here; the rules report them.
pub(crate) struct Manifests(pub(crate) Vec<StellarNode>);

impl Manifests {
    fn of<'a>(&'a self, namespace: &'a str) -> impl Iterator<Item = &'a StellarNode> {
        self.0
            .iter()
            .filter(move |node| node.metadata.namespace.as_deref().unwrap_or_default() == namespace)
    }

    /// The names of the validators that run in one group with this one.
    pub(super) fn group_members(&self, validator: &StellarNode) -> Vec<String> {
        let group = |node: &StellarNode| {
            let config = node.spec.validator_config.as_ref()?;
            Some((
                config.known_peers_config_map().to_owned(),
                Network::parse(&node.spec.network),
            ))
        };
        let (own, all) = (
            group(validator),
            self.of(validator.metadata.namespace.as_deref().unwrap_or_default()),
        );
        let members = all.filter(|node| !node.spec.suspended && group(node) == own);
        members.filter_map(|node| node.metadata.name.clone()).collect()
    }
}

impl Context for Manifests {
    fn node(&self, namespace: &str, name: &str) -> Option<StellarNode> {
        self.of(namespace)
            .find(|node| node.metadata.name.as_deref() == Some(name))
            .cloned()
    }

    fn each_validator(&self, namespace: &str, visit: &mut dyn FnMut(&StellarNode)) {
        self.of(namespace)
            .filter(|node| node.spec.node_type == NodeType::Validator)
            .for_each(visit);
    }
}
