//! `stellar-operator check`: checks manifests against the rules of the webhook, without a cluster.
//!
//! Each object is patched as the mutating webhook would patch it, and is then validated against the CRD's schema and
//! the webhook's rules. The other objects in the input stand in for the cluster, so a duplicate seed is found here too.
//!
//! Because `check` sees all manifests at once, it also finds mistakes that the webhook cannot:
//!
//! | module | finds |
//! |---|---|
//! | `placeholders` | values that the user has yet to fill in |
//! | `seeds`, `secrets`, `secret_references` | invalid, missing or misplaced Secrets |
//! | `selectors` | Services and policies that miss a node's pod |
//! | `misplaced_label`, `protection`, `env_from` | mistakes in and around user-managed StatefulSets |
//! | `protocol` | Horizon and RPC releases that do not fit the requested protocol |
//! | `organisation` | conflicts between validators in different clusters |
//! | `stellar_toml` | a `stellar.toml` that no longer matches its validators |
//!
//! With `-k`, `init` also tells whether the files that it derives for partners are out of date.

mod admission;
mod api_server;
#[cfg(test)]
mod check_tests;
pub(crate) mod encryption;
mod env_from;
#[cfg(test)]
mod fixtures;
mod formats;
mod index;
pub(crate) mod manifests;
mod misplaced_label;
#[cfg(test)]
mod mistakes_tests;
mod nodes;
mod organisation;
#[cfg(test)]
mod overlay_tests;
pub(crate) mod placeholders;
mod protection;
mod protocol;
mod report;
pub(crate) mod schema;
mod secret_references;
mod secrets;
mod seeds;
mod selectors;
#[cfg(test)]
mod stateful_set_tests;
mod stellar_toml;

use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, ValueEnum};
use serde::{Deserialize as _, Serialize};
use serde_json::Value;

use crate::admission::stateful_set::ValidatorSet;
use crate::admission::validate::Verdict;
use crate::commands::init::check_partner_files;
use crate::core_config::Tolerance;
use crate::crd::{self, StellarNode};
use crate::kubernetes::field_error::FieldError;
use crate::labels;
use crate::util::terminal::Terminal;
use crate::util::text::plain;
use crate::webhook::wire::response::{bounded_errors, bounded_warnings};
use index::Objects;
use manifests::{flatten_list, list_files, parse_documents, read, read_config, render_kustomization};
use nodes::Nodes;

/// Exit code if a manifest has an error.
pub(crate) const EXIT_INVALID: u8 = 1;
/// Exit code if a file or document is not a manifest.
pub(crate) const EXIT_UNREADABLE: u8 = 2;

const QUORUM_SET: &str = "spec.validatorConfig.quorumSet";

/// Arguments of `check`.
#[derive(Clone, Debug, Args)]
pub struct CheckArgs {
    /// Manifests in YAML or JSON, with one or more documents each, or directories of them; - for standard input. A
    /// .toml file is compared with them as their stellar.toml
    #[arg(required = true)]
    pub(crate) files: Vec<PathBuf>,
    /// Treat each argument as a kustomization, and render it with `kubectl kustomize`. Its stellar.toml from init is
    /// checked too
    #[arg(short, long)]
    pub(crate) kustomize: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    pub(crate) output: Output,
    /// Count warnings as errors
    #[arg(long)]
    pub(crate) strict: bool,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
pub(crate) enum Output {
    /// One line per problem
    #[default]
    Text,
    /// A JSON list with one entry per object, and an entry with the field `unreadable` for each file or document that
    /// is not a manifest
    Json,
    /// One annotation per problem, for GitHub Actions
    Github,
}

/// A file cannot be checked.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    #[error("{file}: cannot be read: {source}")]
    Read { file: String, source: std::io::Error },
    #[error("{file}: neither YAML nor JSON: {reason}")]
    Parse { file: String, reason: String },
    #[error("{file}: document {document} is not a Kubernetes object: it has no kind")]
    NoKind {
        file: String,
        /// Number of the document, from 1.
        document: usize,
    },
    #[error("failed to print the result")]
    Write(#[from] std::io::Error),
}

/// The result for one object.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Report {
    pub file: String,
    /// Number of the document in the file, from 1. Empty documents do not count.
    pub document: usize,
    /// Whether the object was checked. It is `false` if no rule applies to the object.
    pub judged: bool,
    pub kind: String,
    /// The name; empty if it has none.
    pub name: String,
    /// Problems that must be fixed: a refusal by the webhook, a placeholder, or a conflict with another object.
    pub errors: Vec<FieldError>,
    /// Warnings: the webhook would accept the object.
    pub warnings: Vec<String>,
    /// Failures that a validator's quorum set tolerates; `None` without a valid quorum set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tolerance: Option<Tolerance>,
}

impl CheckArgs {
    /// Checks the files and prints the results.
    ///
    /// The exit code is 0 if all objects pass, 1 if an object has an error, and 2 if a file or document is not a
    /// manifest. The remaining files are checked even then.
    pub fn run(&self, out: &mut dyn Write, err: &mut dyn Write) -> Result<ExitCode, CheckError> {
        self.run_on(None, out, err)
    }

    /// Like [`Self::run`], but fits the text to the terminal, if `out` is one.
    pub(crate) fn run_on(
        &self,
        terminal: Option<Terminal>,
        out: &mut dyn Write,
        err: &mut dyn Write,
    ) -> Result<ExitCode, CheckError> {
        let mut unreadable = Vec::new();
        let files = self.read_files(&mut unreadable);
        let (mut reports, parse_errors) = check(&files);
        unreadable.extend(parse_errors);
        if self.kustomize {
            reports.extend(self.files.iter().filter_map(|path| partner_files_report(path)));
        }

        // Empty input usually means that an earlier command in a pipeline failed.
        if reports.is_empty() && unreadable.is_empty() {
            unreadable.extend(files.into_iter().map(|(file, _)| CheckError::Read {
                file,
                source: std::io::Error::other("the input contains no objects, so nothing was checked"),
            }));
        }

        for error in &unreadable {
            writeln!(err, "{}", plain(&error.to_string()))?;
        }
        match self.output {
            Output::Text => match terminal {
                Some(terminal) => report::write_for_terminal(&reports, terminal.width, out)?,
                None => report::write_text(&reports, out)?,
            },
            Output::Github => report::write_github_annotations(&reports, &unreadable, out)?,
            Output::Json => report::write_json(&reports, &unreadable, out)?,
        }

        let has_errors = reports.iter().any(|report| !report.errors.is_empty());
        let has_warnings = reports.iter().any(|report| !report.warnings.is_empty());
        let code = if !unreadable.is_empty() {
            EXIT_UNREADABLE
        } else if has_errors || (self.strict && has_warnings) {
            EXIT_INVALID
        } else {
            0
        };
        Ok(ExitCode::from(code))
    }

    /// Returns the name and text of each readable input, and adds an error to `unreadable` for each other input.
    fn read_files(&self, unreadable: &mut Vec<CheckError>) -> Vec<(String, String)> {
        let mut results = Vec::new();
        let mut stellar_tomls = Vec::new();
        for path in &self.files {
            if stellar_toml::is_stellar_toml(&path.to_string_lossy()) {
                stellar_tomls.push(path.clone());
                continue;
            }
            if self.kustomize {
                let rendered = render_kustomization(path);
                stellar_tomls.extend(stellar_toml::find_for(path).filter(|_| rendered.is_ok()));
                results.push(rendered);
                continue;
            }
            match list_files(path) {
                Ok(paths) => results.extend(paths.iter().map(|path| read(path))),
                Err(error) => results.push(Err(error)),
            }
        }

        // The overlays of an organisation share one file.
        let mut seen = BTreeSet::new();
        stellar_tomls.retain(|path| seen.insert(path.canonicalize().unwrap_or(path.clone())));
        results.extend(stellar_tomls.iter().map(|path| read_config(path)));

        let mut files = Vec::new();
        for result in results {
            match result {
                Ok(file) => files.push(file),
                Err(error) => unreadable.push(error),
            }
        }
        files
    }
}

/// Returns a report if the files that `init` derives for partners no longer fit the kustomization.
fn partner_files_report(kustomization: &Path) -> Option<Report> {
    let verdict = check_partner_files(kustomization);
    if verdict.errors.is_empty() && verdict.warnings.is_empty() {
        return None;
    }

    Some(Report {
        file: kustomization.display().to_string(),
        document: 1,
        judged: true,
        kind: "directory".to_owned(),
        name: "partners".to_owned(),
        errors: verdict.errors,
        warnings: verdict.warnings,
        tolerance: None,
    })
}

/// Checks manifests, given as pairs of file name and text. A name that ends in `.toml` marks a `stellar.toml`.
///
/// Returns a report for each object, and an error for each file or document that is not a manifest.
pub fn check(files: &[(String, String)]) -> (Vec<Report>, Vec<CheckError>) {
    let mut unreadable = Vec::new();
    let sources = parse_objects(files, &mut unreadable);
    let objects = Objects::new(&sources);
    let stellar_nodes = Nodes::new(sources.iter().filter_map(SourceObject::node));
    let schema = crd::schema();

    let mut reports = Vec::new();
    for (source, cross_checks) in sources.iter().zip(check_across_objects(&objects)) {
        let report = source.apply_rules(&objects, &stellar_nodes, schema.as_ref());
        reports.push(report.finish(cross_checks, placeholders::errors(&source.object)));
    }
    for (file, text) in files.iter().filter(|(file, _)| stellar_toml::is_stellar_toml(file)) {
        reports.push(stellar_toml::report(file, text, &objects));
    }

    (reports, unreadable)
}

fn parse_objects<'a>(files: &'a [(String, String)], unreadable: &mut Vec<CheckError>) -> Vec<SourceObject<'a>> {
    let mut objects = Vec::new();
    for (file, text) in files.iter().filter(|(file, _)| !stellar_toml::is_stellar_toml(file)) {
        let documents = parse_documents(file, text).unwrap_or_else(|error| {
            unreadable.push(error);
            Vec::new()
        });

        for (index, content) in documents.into_iter().enumerate() {
            let document = index + 1;
            for object in flatten_list(content) {
                if object["kind"].as_str().is_none_or(str::is_empty) {
                    let file = file.clone();
                    unreadable.push(CheckError::NoKind { file, document });
                } else {
                    objects.push(SourceObject { file, document, object });
                }
            }
        }
    }
    objects
}

/// Runs the checks that compare objects with each other. Returns one verdict per object, in the same order.
fn check_across_objects(objects: &Objects<'_>) -> Vec<Verdict> {
    let has_user_managed_nodes = objects
        .all
        .iter()
        .any(|source| misplaced_label::is_user_managed(&source.object));
    let budgets: Vec<_> = objects.all.iter().filter_map(protection::Budget::from_source).collect();
    let secret_index = secret_references::SecretIndex::new(objects.all);

    let mut verdicts = organisation::verdicts(objects);
    for (source, verdict) in objects.all.iter().zip(&mut verdicts) {
        verdict
            .warnings
            .extend(misplaced_label::warning(&source.object, has_user_managed_nodes));
        verdict.warnings.extend(protection::warnings(&source.object, &budgets));
        verdict.warnings.extend(protocol::warning(source, objects));
        verdict.errors.extend(seeds::error(source, objects));
        secrets::check_backup(source, objects, verdict);
        secret_index.check(source, verdict);
    }
    verdicts
}

/// A Kubernetes object, with the file and document that it came from.
struct SourceObject<'a> {
    file: &'a str,
    document: usize,
    object: Value,
}

/// Which of the webhook's rules apply to an object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RuleSet {
    StellarNode,
    StatefulSet,
    None,
}

impl RuleSet {
    fn for_object(object: &Value) -> Self {
        let version = object["apiVersion"].as_str().unwrap_or_default();
        let group = version.split_once('/').map_or("", |(group, _)| group);
        match (group, object["kind"].as_str()) {
            (labels::GROUP, Some(labels::KIND)) => Self::StellarNode,
            ("apps", Some("StatefulSet")) if ValidatorSet::new(&object.into()).is_some() || has_join_label(object) => {
                Self::StatefulSet
            }
            _ => Self::None,
        }
    }
}

/// Returns `true` if a StatefulSet has the join label, even with a value of the wrong type.
fn has_join_label(set: &Value) -> bool {
    [set, &set["spec"]["template"]]
        .iter()
        .any(|object| !object["metadata"]["labels"][labels::JOIN].is_null())
}

impl SourceObject<'_> {
    fn kind(&self) -> &str {
        self.object["kind"].as_str().unwrap_or_default()
    }

    fn name(&self) -> &str {
        self.object["metadata"]["name"].as_str().unwrap_or_default()
    }

    fn namespace(&self) -> &str {
        self.object["metadata"]["namespace"].as_str().unwrap_or_default()
    }

    /// Deserialises the object as a StellarNode. Returns `None` for another kind, or if that fails.
    fn node(&self) -> Option<StellarNode> {
        if RuleSet::for_object(&self.object) != RuleSet::StellarNode {
            return None;
        }
        StellarNode::deserialize(&self.object).ok()
    }
}

impl Report {
    /// Adds the findings of the checks across objects and the errors about placeholders, and shortens long lists.
    ///
    /// A field that still has a placeholder gets no other error, because its value is not meant to be valid yet.
    fn finish(mut self, cross_checks: Verdict, placeholder_errors: Vec<FieldError>) -> Self {
        self.judged |= !placeholder_errors.is_empty();
        self.warnings.extend(cross_checks.warnings);

        let mut errors = self.errors;
        errors.extend(cross_checks.errors);
        errors.retain(|error| {
            placeholder_errors
                .iter()
                .all(|placeholder| placeholder.field != error.field)
        });
        errors.extend(placeholder_errors);

        Self {
            errors: bounded_errors(errors),
            warnings: bounded_warnings(self.warnings),
            ..self
        }
    }
}
