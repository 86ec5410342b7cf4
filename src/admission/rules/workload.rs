//! Validates a validator's StatefulSet: it must declare one consistent peer port, and run only one pod per seed.
//!
//! The port is not compared with the StellarNode's. The two objects are updated one after the other, so such a rule
//! would make the port impossible to change.

use super::port;
use crate::admission::stateful_set::ValidatorSet;
use crate::admission::verdict::Verdict;
use crate::kubernetes::core_container::{Container, parse_port};
use crate::kubernetes::field_error::FieldError;
use crate::labels;
use crate::util::json::Json;

/// Checks the StatefulSet `object`. `set` wraps the same object, and finds its stellar-core container and its ports.
pub(crate) fn check(object: &Json<'_>, set: ValidatorSet<'_>, verdict: &mut Verdict) {
    if let Some(text) = set.port_annotation() {
        let number = parse_port(text).map(i64::from);
        port::check(&annotation_field(), number, &format!("{text:?}"), verdict);
    }

    if let Some(core) = set.core() {
        check_container_port(set, core, verdict);
        check_port_conflicts(set, core, verdict);
    }

    check_replicas(object, set, verdict);
}

fn annotation_field() -> String {
    format!("metadata.annotations[{}]", labels::PEER_PORT)
}

/// Checks that the peer port of the stellar-core container is valid and matches the annotation.
fn check_container_port(set: ValidatorSet<'_>, core: Container<'_>, verdict: &mut Verdict) {
    let Some(declared) = core.peer_port() else {
        return;
    };

    let field = format!(
        "spec.template.spec.containers[{}].ports[{}].containerPort",
        core.index, declared.index
    );
    port::check(&field, Some(declared.number), &declared.number.to_string(), verdict);

    if let Some(port) = set.port_annotation().and_then(parse_port)
        && i64::from(port) != declared.number
    {
        verdict.error(FieldError::invalid(
            field,
            format!(
                "port {} differs from port {port} in the annotation {}: use the same port in both",
                declared.number,
                labels::PEER_PORT
            ),
        ));
    }
}

/// Refuses a peer port that another container in the pod also declares.
fn check_port_conflicts(set: ValidatorSet<'_>, core: Container<'_>, verdict: &mut Verdict) {
    let Some(peer_port) = set.port(Some(core)) else {
        return;
    };

    let containers_with_same_port = set.others_with(core, peer_port);
    for other in containers_with_same_port {
        let field = if set.port_annotation().is_some() {
            annotation_field()
        } else {
            format!("spec.template.spec.containers[{}].ports", core.index)
        };
        verdict.error(FieldError::invalid(
            field,
            format!(
                "{peer_port} is already the port of container {:?}: use a peer port that no other container has",
                other.name()
            ),
        ));
    }
}

/// Refuses several replicas if they certainly share a seed, and otherwise warns about them.
fn check_replicas(object: &Json<'_>, set: ValidatorSet<'_>, verdict: &mut Verdict) {
    if let Some(replicas) = object["spec"]["replicas"].as_i64().filter(|count| *count > 1) {
        let message = format!(
            "{replicas} pods of one validator would run with one seed, which harms consensus: set replicas to 1"
        );
        if set.has_one_seed() {
            verdict.error(FieldError::invalid("spec.replicas", message));
        } else {
            verdict.warn(format!("spec.replicas: {message}"));
        }
    }
}
