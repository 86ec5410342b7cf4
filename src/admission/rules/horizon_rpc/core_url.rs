//! Validates the `stellarCoreUrl` of a Horizon or RPC node.
//!
//! No StellarNode exposes stellar-core's HTTP port, so a URL that points at a StellarNode cannot work. Such a URL is
//! recognised by comparing its host with the names of the existing nodes, which `context` supplies.
//!
//! `block` is the name of the spec field with the node's settings: `horizonConfig` or `sorobanConfig`.

use axum::http::Uri;

use super::runs_captive_core;
use crate::admission::context::Context;
use crate::admission::raw;
use crate::admission::rules::url;
use crate::admission::verdict::Verdict;
use crate::crd::NodeType;
use crate::kubernetes::field_error::FieldError;
use crate::labels;
use crate::util::json::Json;

/// Refuses a malformed URL, and warns about the URL of a StellarNode.
pub(super) fn check_core_url(node: &Json<'_>, block: &str, context: &dyn Context, verdict: &mut Verdict) {
    let spec = &node["spec"];
    let Some(text) = spec[block]["stellarCoreUrl"].as_str() else {
        return;
    };
    let field = format!("spec.{block}.stellarCoreUrl");
    if let Some(problem) = url::problem(text) {
        verdict.error(FieldError::invalid(field, problem));
        return;
    }

    let namespace = raw::namespace(node);
    let advice = if runs_captive_core(spec) {
        "remove stellarCoreUrl to use the captive core in the same pod"
    } else {
        "use the URL of a reachable stellar-core, or set enableIngest: true"
    };
    if let Some(validator) = validator_for_url(text, namespace, context) {
        verdict.warn(format!(
            "{field}: {text} is the HTTP port of validator {validator}, which is on localhost in its own pod and \
             cannot be reached from other pods: {advice}"
        ));
    } else if let Some(consumer) = consumer_for_url(text, namespace, context) {
        verdict.warn(format!(
            "{field}: the Service {consumer} exposes only the API port {} and has no port {} for its captive core: \
             {advice}",
            labels::API_PORT,
            labels::HTTP_PORT
        ));
    }
}

/// Returns the name of the Horizon or RPC node whose Service the URL points at.
fn consumer_for_url(url: &str, namespace: &str, context: &dyn Context) -> Option<String> {
    let url: Uri = url.parse().ok()?;
    let host_labels: Vec<&str> = url.host()?.split('.').collect();
    let node = match host_labels[..] {
        [name] => context.node(namespace, name)?,
        // When manifests are checked offline, a node may have no namespace yet, and could be applied to the namespace
        // in the URL.
        [name, namespace] | [name, namespace, "svc", ..] => {
            context.node(namespace, name).or_else(|| context.node("", name))?
        }
        _ => return None,
    };

    if node.spec.node_type == NodeType::Validator {
        return None;
    }
    node.metadata.name
}

/// Returns the name of the validator whose HTTP port the URL points at.
fn validator_for_url(url: &str, namespace: &str, context: &dyn Context) -> Option<String> {
    let url: Uri = url.parse().ok()?;
    if url.port_u16() != Some(labels::HTTP_PORT) {
        return None;
    }

    let mut host_labels = url.host()?.split('.');
    let first = host_labels.next()?;
    let second = host_labels.next();
    let third = host_labels.next();

    // The host may be POD.SERVICE[.NAMESPACE].
    let by_pod_host = find_validator(context, third.unwrap_or(namespace), |name| {
        first == labels::pod_name(name) && second == Some(labels::headless_service_name(name).as_str())
    });
    if by_pod_host.is_some() {
        return by_pod_host;
    }

    // Otherwise it may be NAME[.NAMESPACE], with the name of the StellarNode, its pod or its Service.
    find_validator(context, second.unwrap_or(namespace), |name| {
        first == name || first == labels::pod_name(name) || first == labels::headless_service_name(name)
    })
}

/// Returns the first validator name in the namespace that satisfies `predicate`.
fn find_validator(context: &dyn Context, namespace: &str, predicate: impl Fn(&str) -> bool) -> Option<String> {
    let mut found = None;
    context.each_validator(namespace, &mut |node| {
        if found.is_none()
            && let Some(name) = &node.metadata.name
            && predicate(name)
        {
            found = Some(name.clone());
        }
    });
    found
}
