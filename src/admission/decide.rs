//! Turns an AdmissionReview into a response, by deciding which rules apply to the request.
//!
//! Some requests are always allowed: deletions, requests for a subresource, updates that change nothing the rules
//! check, and updates of an object that is being deleted. The webhook may therefore warn about the removal of an
//! object, but never blocks it.

use super::context::Context;
use super::edits::TemplateUpdate;
use super::join::{self, Sidecar};
use super::mutate::{Mutation, mutate};
use super::rules::pasted_seeds;
use super::rules::quorum::suspension;
use super::stateful_set::{ValidatorSet, join_label};
use super::validate::{Verdict, validate};
use crate::labels;
use crate::util::json::Json;
use crate::webhook::wire::response::Response;
use crate::webhook::wire::review::{BadReview, Operation, Request, Review};

const NO_NODE_WARNING: &str = "this StatefulSet belongs to no StellarNode, so the operator will not add it to a peer \
    list: to connect it without a StellarNode, add the label stellar.org/join=stellar-peers";

/// The objects in a create or update request.
struct Objects<'a> {
    object: Json<'a>,
    /// The stored object, or `None` for a create.
    old: Option<Json<'a>>,
}

/// Handles a review sent to `/mutate`. `sidecar` is what is added to user-managed StatefulSets.
///
/// `defers_edits` requires an operator that applies the edits later: see [`edits`](super::edits).
pub(super) fn decide_mutate(
    review: &mut Review<'_>,
    context: &dyn Context,
    sidecar: &Sidecar,
    defers_edits: bool,
) -> Result<Response, BadReview> {
    let request = &mut review.request;
    let Some(Objects { object, old }) = take_objects(request)? else {
        return Ok(allow_unchecked(request));
    };

    if let Some(old) = old.as_ref().filter(|_| defers_edits)
        && let Some(update) = TemplateUpdate::new(&object, old, context)
    {
        match update.defer(&request.field_ownership(), context) {
            Ok(Some(Mutation { patch, warnings })) => {
                return Response::patched(&request.uid, &patch, warnings).map_err(BadReview::Json);
            }
            Err(verdict) => return Ok(respond(request, &object, verdict)),
            Ok(None) => {}
        }
    }

    // A user-managed StatefulSet goes straight to `join::mutate`, because the general `mutate` can neither return a
    // refusal nor take the `sidecar` settings.
    let is_user_managed = join::applies_to(&object, old.as_ref());
    let Mutation {
        mut patch,
        mut warnings,
    } = if is_user_managed {
        match join::mutate(&object, old.as_ref(), sidecar) {
            Ok(mutation) => mutation,
            Err(error) => return Ok(respond(request, &object, Verdict::from_error(error))),
        }
    } else {
        mutate(&object, old.as_ref(), context)
    };

    if is_user_managed && join::affects_hold(&object, old.as_ref()) {
        patch.0.extend(join::disown_strategy(&request.requested_fields()));
    }

    // The validating webhook is not registered for metadata-only updates, so that annotations can be set while it is
    // down. Those updates are validated here instead. They never have a patch, so returning early loses nothing.
    if let Some(mut verdict) = check_metadata_only_update(&object, old.as_ref()) {
        verdict.warnings.append(&mut warnings);
        return Ok(respond(request, &object, verdict));
    }

    Response::patched(&request.uid, &patch, warnings).map_err(BadReview::Json)
}

/// Handles a review sent to `/validate`.
pub fn decide_validate(review: &mut Review<'_>, context: &dyn Context) -> Result<Response, BadReview> {
    let request = &mut review.request;
    if request.operation == Operation::Delete && request.is_whole_object() && request.kind.kind == labels::KIND {
        // An unreadable stored object costs only the warning. It must not block the deletion.
        let old = request.take_old_object().ok().flatten();
        let warning = old.and_then(|old| suspension::deletion_warning(&old, context));
        return Ok(Response::allow(&request.uid, warning.into_iter().collect()));
    }

    let Some(Objects { object, old }) = take_objects(request)? else {
        return Ok(allow_unchecked(request));
    };

    let mut verdict =
        check_metadata_only_update(&object, old.as_ref()).unwrap_or_else(|| validate(&object, old.as_ref(), context));
    let is_create = old.is_none();
    if is_create && verdict.passes() && lacks_stellar_node(&object, context) {
        verdict.warnings.push(NO_NODE_WARNING.to_owned());
    }

    Ok(respond(request, &object, verdict))
}

/// Returns `true` if a StatefulSet is labelled as part of a StellarNode that is known not to exist.
fn lacks_stellar_node(object: &Json<'_>, context: &dyn Context) -> bool {
    if !context.knows_all_nodes() || object["kind"] != "StatefulSet" || join_label(object).is_some() {
        return false;
    }

    let Some(set) = ValidatorSet::new(object) else {
        return false;
    };

    // A StatefulSet with an owner reference is taken to have its StellarNode. Otherwise, `config` looks up the node
    // that the instance label names, and returns `None` if there is no such validator.
    set.owner().is_none() && set.config(context).is_none()
}

/// Validates an update of a StellarNode that leaves the spec unchanged. Returns `None` for any other request.
fn check_metadata_only_update(object: &Json<'_>, old: Option<&Json<'_>>) -> Option<Verdict> {
    let old = old?;
    if object["kind"] != labels::KIND || object["spec"] != old["spec"] {
        return None;
    }

    let mut verdict = Verdict::default();
    pasted_seeds::check(object, Some(old), &mut verdict);
    Some(verdict)
}

fn respond(request: &Request<'_>, object: &Json<'_>, verdict: Verdict) -> Response {
    if verdict.passes() {
        return Response::allow(&request.uid, verdict.warnings);
    }

    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    Response::deny(request, name, verdict.errors, verdict.warnings)
}

/// Moves the objects out of the request. Returns `None` if the request is always allowed.
fn take_objects<'a>(request: &mut Request<'a>) -> Result<Option<Objects<'a>>, BadReview> {
    let is_write = matches!(request.operation, Operation::Create | Operation::Update);
    if !is_write || !request.is_whole_object() || !is_supported_kind(request) {
        return Ok(None);
    }

    let mut object = request.take_object()?;
    if !object["metadata"]["deletionTimestamp"].is_null() {
        return Ok(None);
    }

    let old = request.take_old_object()?;
    if old.as_ref().is_some_and(|old| has_same_checked_fields(&object, old)) {
        return Ok(None);
    }

    // On a create, the object may omit the namespace of the request.
    if let (Some(namespace), Some(Json::Object(metadata))) = (&request.namespace, object.get_mut("metadata")) {
        metadata.insert_if_absent("namespace", Json::String(namespace.clone()));
    }

    Ok(Some(Objects { object, old }))
}

/// Returns `true` if there are rules for the kind of object in the request.
pub(super) fn is_supported_kind(request: &Request<'_>) -> bool {
    matches!(
        (request.kind.group.as_ref(), request.kind.kind.as_ref()),
        (labels::GROUP, labels::KIND) | ("apps", "StatefulSet")
    )
}

fn allow_unchecked(request: &Request<'_>) -> Response {
    let warnings = if is_supported_kind(request) {
        Vec::new()
    } else {
        vec![format!(
            "stellar-operator has no rules for {} in API group {:?}: remove this kind from the operator's webhook \
             configuration",
            request.kind.kind, request.kind.group
        )]
    };
    Response::allow(&request.uid, warnings)
}

/// Returns `true` if an update changes nothing that the rules check.
fn has_same_checked_fields(object: &Json<'_>, old: &Json<'_>) -> bool {
    if object["spec"] != old["spec"] {
        return false;
    }

    // The rules read any metadata of a StellarNode, and of a StatefulSet that is or was user-managed.
    let rules_read_all_metadata = object["kind"] == labels::KIND || join::applies_to(object, Some(old));
    if rules_read_all_metadata {
        object["metadata"] == old["metadata"]
    } else {
        object["metadata"]["annotations"][labels::PEER_PORT] == old["metadata"]["annotations"][labels::PEER_PORT]
    }
}
