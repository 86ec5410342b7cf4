//! The rules that keep a second network from changing the first.
//!
//! kubectl applies each object of a directory, even after it was refused another. So `init` writes an ID into a field of
//! each object that cannot change, and the API server refuses a Secret or a workload of another directory. These rules do
//! the same for StellarNodes, and say what happened.

use super::group;
use crate::admission::context::Context;
use crate::admission::verdict::Verdict;
use crate::crd::{Network, StellarNode};
use crate::kubernetes::field_error::FieldError;
use crate::labels::NETWORK_ID;
use crate::util::json::Json;

const ADVICE: &str = "A second network needs other names (stellar-operator init --name) or another namespace. Do not run \
                      `kubectl delete -k` on its directory: that would delete the first network";

fn id<'a>(spec: &'a Json<'a>) -> Option<&'a str> {
    spec["podAnnotations"][NETWORK_ID].as_str()
}

fn id_of(node: &StellarNode) -> Option<&str> {
    Some(node.spec.pod.pod_annotations.as_ref()?.get(NETWORK_ID)?)
}

fn refuse_id(problem: &str, verdict: &mut Verdict) {
    let field = format!("spec.podAnnotations[{NETWORK_ID}]");
    verdict.error(FieldError::forbidden(field, format!("{problem}. {ADVICE}")));
}

/// Refuses another passphrase, and another ID. Removing the ID is allowed.
pub(super) fn check_change(spec: &Json<'_>, before: &Json<'_>, verdict: &mut Verdict) {
    let network = |spec: &Json<'_>| spec["network"].as_str().map(Network::parse);
    if let (Some(new), Some(was)) = (network(spec), network(before))
        && new != was
    {
        let advice = if new.is_private() {
            ADVICE
        } else {
            "Create another StellarNode"
        };
        let (was, new) = (was.display_name(), new.display_name());
        let message = format!("{was} cannot become {new}: keep it. {advice}");
        verdict.error(FieldError::forbidden("spec.network", message));
    } else if id(spec).is_some() && id(spec) != id(before) {
        refuse_id("a node of another network has this name", verdict);
    }
}

/// Refuses a new validator whose list of peers belongs to another network. With the same passphrase it would join that
/// network's quorum set.
pub(super) fn check_new(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let Some(own) = id(&node["spec"]) else {
        return;
    };
    let (mut has_others, mut has_own) = (false, false);
    group::each_on_peer_list(node, context, |other, _| {
        has_others = true;
        has_own |= id_of(other) == Some(own);
    });
    if has_others && !has_own {
        refuse_id("the validators of another network have this list of peers", verdict);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::admission::fixtures::{Known, validate, validator, with};

    fn node(name: &str, (network, id): (&str, Option<&str>)) -> Value {
        let node = with(validator(name), "/spec/network", &json!(network));
        let annotations = id.map(|id| json!({ NETWORK_ID: id }));
        with(node, "/spec/podAnnotations", &json!(annotations))
    }

    #[test]
    fn a_second_network_neither_replaces_nor_joins_the_first() {
        for (first, second, passes) in [
            (("A ; 1", Some("a")), ("A ; 1", Some("a")), true),
            (("A ; 1", Some("a")), ("A ; 1", None), true),
            (("A ; 1", None), ("A ; 1", None), true),
            (("A ; 1", Some("a")), ("B ; 2", Some("b")), false),
            (("A ; 1", Some("a")), ("A ; 1", Some("b")), false),
            (("A ; 1", None), ("B ; 2", Some("b")), false),
            (("A ; 1", None), ("A ; 1", Some("b")), false),
        ] {
            let stored = node("v1", first);
            let known = Known(vec![stored.clone()]);
            for verdict in [
                validate(&node("v1", second), Some(&stored), &known),
                validate(&node("v5", second), None, &known),
            ] {
                let warns = verdict.errors.iter().map(|error| error.message.ends_with(ADVICE));
                let expected = if passes { vec![] } else { vec![true] };
                assert_eq!(warns.collect::<Vec<_>>(), expected, "{first:?} {second:?}");
            }
            let apart = with(
                node("v5", second),
                "/spec/validatorConfig/knownPeersRef/name",
                &json!("own"),
            );
            assert!(validate(&apart, None, &known).passes());
        }
    }
}
