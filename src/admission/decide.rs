//! Decides a review: handles requests that always pass, and calls the rules for the rest.
//!
//! Deletes, requests for a subresource, updates that change nothing the rules check, and updates of an object that is
//! being deleted always pass. So the webhook never blocks the removal of an object. It may warn of one.

use super::context::Context;
use super::join::{self, Sidecar};
use super::mutate::{Mutation, mutate};
use super::rules::pasted_seeds;
use super::rules::quorum::suspension;
use super::stateful_set::ValidatorSet;
use super::validate::{Verdict, validate};
use crate::labels;
use crate::util::json::Json;
use crate::webhook::wire::response::Response;
use crate::webhook::wire::review::{BadReview, Operation, Request, Review};

const NO_NODE: &str = "no StellarNode belongs to this StatefulSet, so no list of peers will have it: to connect it \
                       without one, add the label stellar.org/join=stellar-peers";

/// Answers a review to `/mutate`.
pub fn decide_mutate(review: &mut Review<'_>, context: &dyn Context) -> Result<Response, BadReview> {
    decide_mutate_with_sidecar(review, context, &Sidecar::default())
}

/// The same, with the sidecar that guests get.
pub(super) fn decide_mutate_with_sidecar(
    review: &mut Review<'_>,
    context: &dyn Context,
    sidecar: &Sidecar,
) -> Result<Response, BadReview> {
    let request = &mut review.request;
    let Some((object, old)) = subject(request)? else {
        return Ok(pass(request));
    };
    let Mutation { patch, mut warnings } = if join::applies_to(&object, old.as_ref()) {
        match join::mutate(&object, old.as_ref(), sidecar) {
            Ok(mutation) => mutation,
            Err(error) => return Ok(answer(request, &object, Verdict::from_error(error))),
        }
    } else {
        mutate(&object, old.as_ref(), context)
    };
    // The validating webhook is not registered for such an update, so that annotations work while it is down.
    if let Some(mut verdict) = of_metadata(&object, old.as_ref()) {
        verdict.warnings.append(&mut warnings);
        return Ok(answer(request, &object, verdict));
    }
    Response::patched(&request.uid, &patch, warnings).map_err(BadReview::Json)
}

/// Answers a review to `/validate`.
pub fn decide_validate(review: &mut Review<'_>, context: &dyn Context) -> Result<Response, BadReview> {
    let request = &mut review.request;
    if request.operation == Operation::Delete && request.is_whole_object() && request.kind.kind == labels::KIND {
        // Without a stored object that can be read there is nothing to warn of.
        let old = request.take_old_object().ok().flatten();
        let warning = old.and_then(|old| suspension::deletion_warning(&old, context));
        return Ok(Response::allow(&request.uid, warning.into_iter().collect()));
    }
    let Some((object, old)) = subject(request)? else {
        return Ok(pass(request));
    };
    let mut verdict = of_metadata(&object, old.as_ref()).unwrap_or_else(|| validate(&object, old.as_ref(), context));
    if old.is_none() && verdict.passes() && leads_nowhere(&object, context) {
        verdict.warnings.push(NO_NODE.to_owned());
    }
    Ok(answer(request, &object, verdict))
}

/// Whether a StatefulSet has the labels of a StellarNode that does not exist. Only the cluster can tell.
fn leads_nowhere(object: &Json<'_>, context: &dyn Context) -> bool {
    let is_alone = |set: ValidatorSet<'_>| set.owner().is_none() && set.config(context).is_none();
    context.knows_all_nodes()
        && object["kind"] == "StatefulSet"
        && join::label(object).is_none()
        && ValidatorSet::new(object).is_some_and(is_alone)
}

/// The verdict on an update that keeps the spec of a StellarNode; `None` for any other request.
fn of_metadata(object: &Json<'_>, old: Option<&Json<'_>>) -> Option<Verdict> {
    let old = old.filter(|old| object["kind"] == labels::KIND && object["spec"] == old["spec"])?;
    let mut verdict = Verdict::default();
    pasted_seeds::check(object, Some(old), &mut verdict);
    Some(verdict)
}

fn answer(request: &Request<'_>, object: &Json<'_>, verdict: Verdict) -> Response {
    if verdict.passes() {
        return Response::allow(&request.uid, verdict.warnings);
    }
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    Response::deny(request, name, verdict.errors, verdict.warnings)
}

/// The new object and the stored one; `None` if the request always passes.
fn subject<'a>(request: &mut Request<'a>) -> Result<Option<(Json<'a>, Option<Json<'a>>)>, BadReview> {
    let decides = matches!(request.operation, Operation::Create | Operation::Update);
    if !decides || !request.is_whole_object() || !is_supported_kind(request) {
        return Ok(None);
    }
    let mut object = request.take_object()?;
    if !object["metadata"]["deletionTimestamp"].is_null() {
        return Ok(None);
    }
    let old = request.take_old_object()?;
    if old.as_ref().is_some_and(|old| is_untouched(&object, old)) {
        return Ok(None);
    }
    // On a create, the object may omit the namespace of the request.
    if let (Some(namespace), Some(Json::Object(metadata))) = (&request.namespace, object.get_mut("metadata")) {
        metadata.insert_if_absent("namespace", Json::String(namespace.clone()));
    }
    Ok(Some((object, old)))
}

/// Whether the rules cover objects of this kind.
pub(super) fn is_supported_kind(request: &Request<'_>) -> bool {
    matches!(
        (request.kind.group.as_ref(), request.kind.kind.as_ref()),
        (labels::GROUP, labels::KIND) | ("apps", "StatefulSet")
    )
}

fn pass(request: &Request<'_>) -> Response {
    let warnings = if is_supported_kind(request) {
        Vec::new()
    } else {
        vec![format!(
            "stellar-operator has no rules for {} {:?}: its webhook configuration should not send them",
            request.kind.kind, request.kind.group
        )]
    };
    Response::allow(&request.uid, warnings)
}

/// Whether an update keeps everything that the rules check: the spec, and the metadata of a StellarNode or a guest,
/// or a StatefulSet's annotation with the peer port.
fn is_untouched(object: &Json<'_>, old: &Json<'_>) -> bool {
    let [now, before] =
        [object, old].map(
            |one| match object["kind"] == labels::KIND || join::applies_to(object, Some(old)) {
                true => &one["metadata"],
                false => &one["metadata"]["annotations"][labels::PEER_PORT],
            },
        );
    object["spec"] == old["spec"] && now == before
}
