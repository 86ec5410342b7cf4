//! `stellar-operator check`: checks manifests against the rules of the webhook, without a cluster.
//!
//! Each object first gets the webhook's additions, and is then checked against the CRD's schema and the rules. The
//! other objects of the same call serve as context, so a duplicate seed is found here as well. Objects of kinds without
//! rules pass unchecked.
//!
//! Four things go beyond the webhook: `placeholders` finds what is left to fill in, `seeds` reads the Secrets,
//! `protection` the budgets and update strategies, and `organisation` compares the validators of several clusters.

mod api_server;
#[cfg(test)]
mod check_tests;
pub(crate) mod encryption;
mod env_from;
mod formats;
pub(crate) mod manifests;
mod misplaced_label;
#[cfg(test)]
mod mistakes_tests;
mod organisation;
#[cfg(test)]
mod overlay_tests;
pub(crate) mod placeholders;
mod protection;
mod report;
pub(crate) mod schema;
mod secret_references;
mod secrets;
mod seeds;
mod selectors;
#[cfg(test)]
mod stateful_set_tests;

use std::collections::HashSet;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, ValueEnum};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::JSONSchemaProps;
use serde::Serialize;
use serde_json::{Value, json};

use crate::admission::mutate::mutate;
use crate::admission::rules::readable::CANNOT_BE_READ;
use crate::admission::stateful_set::ValidatorSet;
use crate::admission::validate::{Verdict, validate};
use crate::core_config::quorum::generated::MAX_GENERATED_VALIDATORS;
use crate::core_config::{QuorumSet, Tolerance};
use crate::crd::{self, StellarNode, StellarNodeSpec};
use crate::kubernetes::field_error::{FieldError, Reason};
use crate::labels;
use crate::util::json::Json;
use crate::util::text::{plain, without_seeds};
use crate::webhook::wire::response::{bounded_errors, bounded_warnings};
use manifests::{Manifests, flatten_list, list_files, parse_documents, read, render_kustomization};

/// Exit code if a manifest has an error.
pub(crate) const EXIT_INVALID: u8 = 1;
/// Exit code if a file or document is not a manifest.
pub(crate) const EXIT_UNREADABLE: u8 = 2;

const QUORUM_SET: &str = "spec.validatorConfig.quorumSet";

/// Arguments of `check`.
#[derive(Clone, Debug, Args)]
pub struct CheckArgs {
    /// Manifests in YAML or JSON, with one or more documents each, or directories of them; - for standard input
    #[arg(required = true)]
    pub(crate) files: Vec<PathBuf>,
    /// Take each argument as a kustomization, and render it with `kubectl kustomize`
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
    /// A JSON list with one entry per object, and one with the field `unreadable` for each file or document that is
    /// none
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
    #[error("the result cannot be written")]
    Write(#[from] std::io::Error),
}

/// The result for one object.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Report {
    pub file: String,
    /// Number of the document in the file, from 1. Empty documents do not count.
    pub document: usize,
    /// Whether the rules cover its kind.
    pub judged: bool,
    pub kind: String,
    /// The name; empty if it has none.
    pub name: String,
    /// Errors: the webhook would refuse the object, it is not filled in, or it conflicts with one of another cluster.
    pub errors: Vec<FieldError>,
    /// Warnings: the webhook would accept the object.
    pub warnings: Vec<String>,
    /// Failures that a validator's quorum set tolerates; `None` without a valid quorum set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tolerance: Option<Tolerance>,
}

impl CheckArgs {
    /// Checks and prints. The exit code is 0 if all objects pass, 1 if one has an error, 2 if a file or
    /// document is not a manifest. The others are checked all the same.
    pub fn run(&self, out: &mut dyn Write, err: &mut dyn Write) -> Result<ExitCode, CheckError> {
        let mut unreadable = Vec::new();
        let mut files = Vec::new();
        for path in &self.files {
            if self.kustomize {
                files.extend(render_kustomization(path).map_err(|error| unreadable.push(error)));
                continue;
            }
            let paths = list_files(path).map_err(|error| unreadable.push(error));
            for path in paths.unwrap_or_default() {
                files.extend(read(&path).map_err(|error| unreadable.push(error)));
            }
        }
        let (reports, more) = check(&files);
        unreadable.extend(more);
        // In a pipeline this is the output of a command that failed.
        if reports.is_empty() && unreadable.is_empty() {
            unreadable.extend(files.into_iter().map(|(file, _)| CheckError::Read {
                file,
                source: std::io::Error::other("it holds no object, so nothing was checked"),
            }));
        }
        for error in &unreadable {
            writeln!(err, "{}", plain(&error.to_string()))?;
        }
        match self.output {
            Output::Text => report::write_text(&reports, out)?,
            Output::Github => report::write_github_annotations(&reports, &unreadable, out)?,
            Output::Json => {
                let unreadable = unreadable
                    .iter()
                    .map(|error| json!({ "unreadable": error.to_string() }));
                let all: Vec<Value> = reports.iter().map(|report| json!(report)).chain(unreadable).collect();
                writeln!(out, "{}", without_seeds(format!("{:#}", Value::Array(all))))?;
            }
        }
        let is_bad = |report: &Report| !report.errors.is_empty() || self.strict && !report.warnings.is_empty();
        Ok(ExitCode::from(if !unreadable.is_empty() {
            EXIT_UNREADABLE
        } else if reports.iter().any(is_bad) {
            EXIT_INVALID
        } else {
            0
        }))
    }
}

/// Checks manifests, given as pairs of file name and text. Also returns what is not a manifest among them.
pub fn check(files: &[(String, String)]) -> (Vec<Report>, Vec<CheckError>) {
    let (mut found, mut unreadable) = (Vec::new(), Vec::new());
    for (file, text) in files {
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
                    found.push(SourceObject { file, document, object });
                }
            }
        }
    }
    let context = Manifests(found.iter().filter_map(SourceObject::node).collect());
    let schema = crd::schema();
    let mut comparisons = organisation::verdicts(&found);
    let has_guests = found
        .iter()
        .any(|source| misplaced_label::is_user_managed(&source.object));
    let budgets: Vec<_> = found.iter().filter_map(protection::Budget::from_source).collect();
    let secret_index = secret_references::SecretIndex::new(&found);
    for (source, comparison) in found.iter().zip(&mut comparisons) {
        comparison
            .warnings
            .extend(misplaced_label::warning(&source.object, has_guests));
        comparison
            .warnings
            .extend(protection::warnings(&source.object, &budgets));
        comparison.errors.extend(seeds::error(source, &found));
        secrets::check_backup(source, &found, comparison);
        secret_index.check(source, comparison);
    }
    let reports = found.iter().zip(comparisons).map(|(source, comparison)| {
        let unfilled = placeholders::errors(&source.object);
        source
            .judge(&found, &context, schema.as_ref())
            .with(comparison, unfilled)
    });
    (reports.collect(), unreadable)
}

/// An object and its source.
struct SourceObject<'a> {
    file: &'a str,
    document: usize,
    object: Value,
}

/// The rules for an object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RuleSet {
    StellarNode,
    StatefulSet,
    None,
}

impl RuleSet {
    fn of(object: &Value) -> Self {
        let version = object["apiVersion"].as_str().unwrap_or_default();
        let group = version.split_once('/').map_or("", |(group, _)| group);
        match (group, object["kind"].as_str()) {
            (labels::GROUP, Some(labels::KIND)) => Self::StellarNode,
            ("apps", Some("StatefulSet")) if ValidatorSet::new(&object.into()).is_some() || has_join_key(object) => {
                Self::StatefulSet
            }
            _ => Self::None,
        }
    }
}

/// Also true where the label's value is no text, and so names no list.
fn has_join_key(set: &Value) -> bool {
    [set, &set["spec"]["template"]]
        .iter()
        .any(|place| !place["metadata"]["labels"][labels::JOIN].is_null())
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

    /// Returns `true` unless the objects name different namespaces. kubectl chooses the namespace if none is named.
    fn may_share_namespace(&self, other: &SourceObject<'_>) -> bool {
        self.namespace().is_empty() || other.namespace().is_empty() || self.namespace() == other.namespace()
    }

    /// `None` for another kind, and for a StellarNode that does not parse.
    fn node(&self) -> Option<StellarNode> {
        let is_node = RuleSet::of(&self.object) == RuleSet::StellarNode;
        is_node.then(|| serde_json::from_value(self.object.clone()).ok())?
    }

    fn judge(&self, objects: &[SourceObject<'_>], context: &Manifests, schema: Option<&JSONSchemaProps>) -> Report {
        let mut object = self.object.clone();
        let rules = RuleSet::of(&object);
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let mut report = Report {
            file: self.file.to_owned(),
            document: self.document,
            judged: rules != RuleSet::None,
            kind: text(&object["kind"]),
            name: without_seeds(text(&object["metadata"]["name"])),
            errors: Vec::new(),
            warnings: Vec::new(),
            tolerance: None,
        };
        if !report.judged {
            report.errors.extend(api_server::check_kind(&object));
            report.warnings.extend(selectors::warning(self, objects));
            report.judged = !report.errors.is_empty() || !report.warnings.is_empty();
            report
                .warnings
                .extend(foreign_version(&object).filter(|_| !report.judged));
            return report;
        }
        let schema = schema.filter(|_| rules == RuleSet::StellarNode);
        if let Some(schema) = schema {
            schema::prune(schema, &mut object);
        }
        let mutation = mutate(&Json::from(&object), None, context);
        report.warnings = mutation.warnings;
        if let Err(error) = json_patch::patch(&mut object, &mutation.patch) {
            report
                .warnings
                .push(format!("the webhook's additions do not apply: {error}"));
        }
        let verdict = validate(&Json::from(&object), None, context);
        report.warnings.extend(verdict.warnings);
        report.errors = verdict.errors;
        if rules == RuleSet::StellarNode {
            report.errors.extend(unknown_version(&object));
            let is_refused = report.errors.iter().any(|error| error.field == QUORUM_SET);
            report.tolerance = tolerance(&object, context).filter(|_| !is_refused);
        }
        if let Some(schema) = schema {
            merge(&mut report.errors, schema::check(schema, &object));
        }
        merge(&mut report.errors, api_server::check_metadata(&object["metadata"]));
        if rules == RuleSet::StatefulSet {
            merge(&mut report.errors, api_server::check_stateful_set(&object["spec"]));
            report.warnings.extend(env_from::warnings(self, &object, objects));
        }
        report
    }
}

impl Report {
    /// Adds what the webhook cannot find. A field that is not filled in gets no other error.
    fn with(mut self, comparison: Verdict, unfilled: Vec<FieldError>) -> Self {
        self.judged |= !unfilled.is_empty();
        let mut errors = self.errors;
        errors.extend(comparison.errors);
        errors.retain(|error| unfilled.iter().all(|open| open.field != error.field));
        errors.extend(unfilled);
        self.warnings.extend(comparison.warnings);
        Self {
            errors: bounded_errors(errors),
            warnings: bounded_warnings(self.warnings),
            ..self
        }
    }
}

/// For a generated quorum set, that of the validators of its group among the manifests.
fn tolerance(node: &Value, context: &Manifests) -> Option<Tolerance> {
    let spec: StellarNodeSpec = serde_json::from_value(node["spec"].clone()).ok()?;
    let Some(quorum) = spec.validator_config.as_ref()?.quorum.as_ref() else {
        // Without its key, it is taken for one of those that its set lists in its home domain.
        let key = node["metadata"]["annotations"][labels::PUBLIC_KEY].as_str();
        let set = key.and_then(|key| QuorumSet::of_validator(&spec, key.trim()));
        return set.map_or_else(|| Tolerance::of(&spec), |set| Some(Tolerance::for_set(&set)));
    };
    let group = context.group_members(&serde_json::from_value(node.clone()).ok()?);
    let is_generated = (1..=MAX_GENERATED_VALIDATORS).contains(&group.len());
    is_generated.then(|| Tolerance::for_flat_set(group, quorum.percent()))
}

/// The warning for a StellarNode of another group, which may be a misspelt apiVersion.
fn foreign_version(object: &Value) -> Option<String> {
    (object["kind"] == labels::KIND).then(|| {
        format!(
            "apiVersion: {} is another kind than that of this operator: write {} for a StellarNode of its own",
            object["apiVersion"],
            labels::API_VERSION
        )
    })
}

/// The error for an apiVersion that the CRD does not serve.
fn unknown_version(node: &Value) -> Option<FieldError> {
    let version = &node["apiVersion"];
    (version != labels::API_VERSION).then(|| {
        FieldError::invalid(
            "apiVersion",
            format!("{version} is not served: write {}", labels::API_VERSION),
        )
    })
}

/// Adds the errors of the schema for fields without an error of a rule, whose message is better. An `Invalid` error
/// about a whole block gives way to schema errors about fields inside, and one in the words of the parser to any.
fn merge(errors: &mut Vec<FieldError>, schema: Vec<FieldError>) {
    let fields: HashSet<&str> = schema.iter().map(|error| error.field.as_str()).collect();
    let blocks = fields.iter().flat_map(|field| {
        let ends = field.match_indices(['.', '[']);
        ends.map(|(end, _)| &field[..end])
    });
    let blocks: HashSet<&str> = blocks.collect();
    errors.retain(|error| {
        let in_words_of_parser = error.message.starts_with(CANNOT_BE_READ);
        let field = error.field.as_str();
        let has_better = blocks.contains(field) || in_words_of_parser && fields.contains(field);
        error.reason != Reason::FieldValueInvalid || !has_better
    });
    let mut named: HashSet<String> = errors.iter().map(|error| error.field.clone()).collect();
    errors.extend(schema.into_iter().filter(|error| named.insert(error.field.clone())));
}
