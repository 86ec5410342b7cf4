//! Predicts how a cluster would respond to the creation of one object.
//!
//! A StellarNode or a validator's StatefulSet is patched and validated by the webhook's code, and then checked as the
//! API server would check it. If both reject a field, the more helpful message is kept. A validator's report also
//! says how many failures its quorum set tolerates.
//!
//! `objects` is the whole input of `check`, and `context` has the input's StellarNodes, which stand in for the cluster.

use std::collections::HashSet;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::JSONSchemaProps;
use serde_json::Value;

use super::index::Objects;
use super::nodes::Nodes;
use super::{QUORUM_SET, Report, RuleSet, SourceObject, api_server, env_from, schema, selectors};
use crate::admission::mutate::mutate;
use crate::admission::validate::validate;
use crate::core_config::quorum::generated::MAX_GENERATED_VALIDATORS;
use crate::core_config::{QuorumSet, Tolerance};
use crate::crd::{StellarNode, StellarNodeSpec};
use crate::kubernetes::field_error::{FieldError, Reason};
use crate::labels;
use crate::util::json::Json;
use crate::util::text::without_seeds;

impl SourceObject<'_> {
    /// Checks the object according to its kind, as the API server and the webhook would when it is created.
    pub(super) fn apply_rules(
        &self,
        objects: &Objects<'_>,
        context: &Nodes,
        schema: Option<&JSONSchemaProps>,
    ) -> Report {
        let rules = RuleSet::for_object(&self.object);
        let mut report = Report {
            file: self.file.to_owned(),
            document: self.document,
            judged: rules != RuleSet::None,
            kind: self.kind().to_owned(),
            name: without_seeds(self.name().to_owned()),
            errors: Vec::new(),
            warnings: Vec::new(),
            tolerance: None,
        };

        match rules {
            RuleSet::StellarNode => self.check_stellar_node(context, schema, &mut report),
            RuleSet::StatefulSet => {
                let mut object = self.object.clone();
                let parse_errors = run_webhook(&mut object, context, &mut report);
                merge_errors(
                    &mut report.errors,
                    &parse_errors,
                    api_server::check_metadata(&object["metadata"]),
                );
                merge_errors(
                    &mut report.errors,
                    &parse_errors,
                    api_server::check_stateful_set(&object["spec"]),
                );
                report.warnings.extend(env_from::warnings(self, &object, objects));
            }
            RuleSet::None => {
                report.errors.extend(api_server::check_kind(&self.object));
                report.warnings.extend(selectors::warning(self, objects));
                // Such an object counts as checked only if one of these two checks has found something.
                report.judged = !report.errors.is_empty() || !report.warnings.is_empty();
                if !report.judged {
                    report.warnings.extend(foreign_group_warning(&self.object));
                }
            }
        }
        report
    }

    fn check_stellar_node(&self, context: &Nodes, schema: Option<&JSONSchemaProps>, report: &mut Report) {
        let mut object = self.object.clone();
        if let Some(schema) = schema {
            schema::prune(schema, &mut object);
        }

        let parse_errors = run_webhook(&mut object, context, report);
        report.errors.extend(check_api_version(&object));
        if report.errors.iter().all(|error| error.field != QUORUM_SET) {
            report.tolerance = tolerance(&object, context);
        }

        if let Some(schema) = schema {
            merge_errors(&mut report.errors, &parse_errors, schema::check(schema, &object));
        }
        merge_errors(
            &mut report.errors,
            &parse_errors,
            api_server::check_metadata(&object["metadata"]),
        );
    }
}

/// Applies the mutating webhook's patch to `object`, validates the result, and adds the findings to `report`.
///
/// Returns a copy of the errors that only quote the deserialiser, which `merge_errors` may replace with better
/// messages.
fn run_webhook(object: &mut Value, context: &Nodes, report: &mut Report) -> Vec<FieldError> {
    let stored_object = None;
    let mutation = mutate(&Json::from(&*object), stored_object, context);
    report.warnings.extend(mutation.warnings);
    if let Err(error) = json_patch::patch(object, &mutation.patch) {
        report
            .warnings
            .push(format!("failed to apply the webhook's defaults to the object: {error}"));
    }

    let verdict = validate(&Json::from(&*object), stored_object, context);
    report.warnings.extend(verdict.warnings);
    report.errors.extend(verdict.errors);
    verdict.parse_errors
}

/// Computes how many failures a validator's quorum set tolerates. Returns `None` if the set is unknown or invalid.
fn tolerance(node: &Value, context: &Nodes) -> Option<Tolerance> {
    let spec: StellarNodeSpec = serde_json::from_value(node["spec"].clone()).ok()?;
    let Some(generated_quorum) = spec.validator_config.as_ref()?.quorum.as_ref() else {
        // The quorum set is written in the spec. The public key tells which entry is the validator itself. Without
        // the annotation, `Tolerance::of` assumes that the validator is one of the entries for its home domain.
        let key = node["metadata"]["annotations"][labels::PUBLIC_KEY].as_str();
        return match key.and_then(|key| QuorumSet::of_validator(&spec, key.trim())) {
            Some(set) => Some(Tolerance::for_set(&set)),
            None => Tolerance::of(&spec),
        };
    };

    // A generated set is assumed to consist of the group's validators in the input.
    let parsed_node: StellarNode = serde_json::from_value(node.clone()).ok()?;
    let group = context.group_members(&parsed_node);
    if !(1..=MAX_GENERATED_VALIDATORS).contains(&group.len()) {
        return None;
    }
    Some(Tolerance::for_flat_set(group, generated_quorum.percent()))
}

/// Warns about a StellarNode in another API group, which may be a typo.
fn foreign_group_warning(object: &Value) -> Option<String> {
    if object["kind"] != labels::KIND {
        return None;
    }
    Some(format!(
        "apiVersion: {} does not belong to this operator: use {} if this operator should manage the StellarNode",
        object["apiVersion"],
        labels::API_VERSION
    ))
}

fn check_api_version(node: &Value) -> Option<FieldError> {
    let version = &node["apiVersion"];
    if version == labels::API_VERSION {
        return None;
    }

    let message = format!("{version} is not a supported API version: use {}", labels::API_VERSION);
    Some(FieldError::invalid("apiVersion", message))
}

/// Adds the API server's errors to the webhook's `errors`, keeping the more helpful message for each field.
///
/// The webhook's message normally wins. Its "invalid value" error gives way in two cases:
///
/// - The API server names a field inside that value, such as `spec.storage.size` instead of `spec.storage`.
/// - The error is among `parse_errors`, which only quote serde, and the API server reports the same field.
fn merge_errors(errors: &mut Vec<FieldError>, parse_errors: &[FieldError], api_errors: Vec<FieldError>) {
    let api_fields: HashSet<&str> = api_errors.iter().map(|error| error.field.as_str()).collect();
    let mut parent_fields = HashSet::new();
    for field in &api_fields {
        parent_fields.extend(field.match_indices(['.', '[']).map(|(end, _)| &field[..end]));
    }

    errors.retain(|error| {
        let field = error.field.as_str();
        let has_better_error =
            parent_fields.contains(field) || (api_fields.contains(field) && parse_errors.contains(error));
        error.reason != Reason::FieldValueInvalid || !has_better_error
    });

    let mut reported: HashSet<String> = errors.iter().map(|error| error.field.clone()).collect();
    errors.extend(
        api_errors
            .into_iter()
            .filter(|error| reported.insert(error.field.clone())),
    );
}
