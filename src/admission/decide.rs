//! Decides a review: handles requests that always pass, and calls the rules for the rest.
//!
//! Deletes, requests for a subresource, updates that change nothing the rules check, and updates of an object that is
//! being deleted always pass. So the webhook never blocks the removal of an object. It may warn of one.

use super::context::Context;
use super::mutate::{Mutation, mutate};
use super::rules::quorum::suspension;
use super::validate::validate;
use crate::labels;
use crate::util::json::Json;
use crate::webhook::wire::response::Response;
use crate::webhook::wire::review::{BadReview, Operation, Request, Review};

/// Answers a review to `/mutate`.
pub fn decide_mutate(review: &mut Review<'_>, context: &dyn Context) -> Result<Response, BadReview> {
    let request = &mut review.request;
    let Some((object, old)) = subject(request, is_same)? else {
        return Ok(pass(request));
    };
    let Mutation { patch, warnings } = mutate(&object, old.as_ref(), context);
    Response::patched(&request.uid, &patch, warnings).map_err(BadReview::Json)
}

/// Answers a review to `/validate`.
pub fn decide_validate(review: &mut Review<'_>, context: &dyn Context) -> Result<Response, BadReview> {
    let request = &mut review.request;
    if request.operation == Operation::Delete && request.is_whole_object() && request.kind.kind == labels::KIND {
        // Without a stored object that can be read there is nothing to warn of.
        let old = request.take_old_object().ok().flatten();
        let warning = old.and_then(|old| suspension::of_deletion(&old, context));
        return Ok(Response::allow(&request.uid, warning.into_iter().collect()));
    }
    let Some((object, old)) = subject(request, is_untouched)? else {
        return Ok(pass(request));
    };
    let verdict = validate(&object, old.as_ref(), context);
    if verdict.passes() {
        return Ok(Response::allow(&request.uid, verdict.warnings));
    }
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    Ok(Response::deny(request, name, verdict.errors, verdict.warnings))
}

/// The new object and the stored one; `None` if the request always passes, as an update does that `keeps` everything.
fn subject<'a>(
    request: &mut Request<'a>,
    keeps: fn(&Json<'_>, &Json<'_>) -> bool,
) -> Result<Option<(Json<'a>, Option<Json<'a>>)>, BadReview> {
    let decides = matches!(request.operation, Operation::Create | Operation::Update);
    if !decides || !request.is_whole_object() || !is_known(request) {
        return Ok(None);
    }
    let mut object = request.take_object()?;
    if !object["metadata"]["deletionTimestamp"].is_null() {
        return Ok(None);
    }
    let old = request.take_old_object()?;
    if old.as_ref().is_some_and(|old| keeps(&object, old)) {
        return Ok(None);
    }
    // On a create, the object may omit the namespace of the request.
    if let (Some(namespace), Some(Json::Object(metadata))) = (&request.namespace, object.get_mut("metadata")) {
        metadata.insert_if_absent("namespace", Json::String(namespace.clone()));
    }
    Ok(Some((object, old)))
}

/// Whether the rules cover objects of this kind.
pub(super) fn is_known(request: &Request<'_>) -> bool {
    matches!(
        (request.kind.group.as_ref(), request.kind.kind.as_ref()),
        (labels::GROUP, labels::KIND) | ("apps", "StatefulSet")
    )
}

fn pass(request: &Request<'_>) -> Response {
    let warnings = if is_known(request) {
        Vec::new()
    } else {
        vec![format!(
            "stellar-operator has no rules for {} {:?}: its webhook configuration should not send them",
            request.kind.kind, request.kind.group
        )]
    };
    Response::allow(&request.uid, warnings)
}

/// Whether an update keeps everything that a warning may be about: of a StellarNode, its annotations as well.
fn is_same(object: &Json<'_>, old: &Json<'_>) -> bool {
    let [now, before] = [object, old].map(|one| &one["metadata"]["annotations"]);
    is_untouched(object, old) && (object["kind"] != labels::KIND || now == before)
}

/// Whether an update keeps everything that the rules check: the spec, and the annotation with the peer port.
fn is_untouched(object: &Json<'_>, old: &Json<'_>) -> bool {
    let [now, before] = [object, old].map(|one| &one["metadata"]["annotations"][labels::PEER_PORT]);
    object["spec"] == old["spec"] && (object["kind"] == labels::KIND || now == before)
}
