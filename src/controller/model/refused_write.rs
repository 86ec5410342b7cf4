//! Describes a write of peer discovery that the API server keeps refusing, usually because of an admission policy.

use super::problems::{Problem, ProblemReason};
use super::snapshot::{ListId, Validator};
use crate::labels;
use crate::peers::NodeId;
use crate::util::text::truncate;

/// Leaves room for the rest of the condition's message.
const MAX_ERROR_CHARS: usize = 500;

/// The object that discovery writes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WriteTarget {
    /// A validator's StatefulSet or pod.
    Validator(NodeId),
    PeerList(ListId),
    Budget(ListId),
    /// The Lease of the network with this short hash.
    Lease(String),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RefusedWrite {
    pub(crate) target: WriteTarget,
    /// The API server's message.
    pub(crate) error: String,
}

impl RefusedWrite {
    /// Returns the problem of the first refused write that affects the validator.
    pub(crate) fn problem_for(refused_writes: &[Self], validator: &Validator) -> Option<Problem> {
        let refused = refused_writes.iter().find(|refused| refused.affects(validator))?;

        let object = match &refused.target {
            WriteTarget::Validator(_) => "this node's StatefulSet or pod".to_owned(),
            WriteTarget::PeerList(list) => format!("the peer list, ConfigMap {}", list.name),
            WriteTarget::Budget(list) => format!("PodDisruptionBudget {}, which guards restarts and drains", list.name),
            WriteTarget::Lease(network) => {
                format!("Lease {}, which orders restarts", labels::slots_lease_name(network))
            }
        };
        let error = truncate(refused.error.clone(), MAX_ERROR_CHARS);
        let message =
            format!("the operator cannot write {object}. Allow the write that the API server refuses: {error}");
        Some(Problem::new(ProblemReason::WriteRefused, &message))
    }

    fn affects(&self, validator: &Validator) -> bool {
        match &self.target {
            WriteTarget::Validator(node) => validator.id == *node,
            WriteTarget::PeerList(list) | WriteTarget::Budget(list) => validator.list == *list,
            WriteTarget::Lease(network) => validator.network.short_hash() == network,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::samples::member;

    #[test]
    fn refusal_is_quoted_for_the_validators_that_depend_on_the_object() {
        let validator = member("a", "10.0.0.1");
        let other_list = ListId {
            name: "other-peers".to_owned(),
            ..validator.list.clone()
        };
        let network = validator.network.short_hash().to_owned();

        for (target, object) in [
            (WriteTarget::Validator(validator.id.clone()), Some("StatefulSet or pod")),
            (
                WriteTarget::PeerList(validator.list.clone()),
                Some("ConfigMap stellar-peers"),
            ),
            (
                WriteTarget::Budget(validator.list.clone()),
                Some("PodDisruptionBudget stellar-peers"),
            ),
            (WriteTarget::Lease(network), Some("Lease ")),
            (WriteTarget::Validator(NodeId::new("stellar", "b")), None),
            (WriteTarget::Budget(other_list), None),
            (WriteTarget::Lease("other".to_owned()), None),
        ] {
            let error = "denied by a policy".to_owned();
            let refused = [RefusedWrite { target, error }];

            let message = RefusedWrite::problem_for(&refused, &validator).map(|problem| problem.message);

            assert_eq!(message.is_some(), object.is_some(), "{refused:?}");
            if let Some((message, object)) = message.zip(object) {
                assert!(
                    message.contains(object) && message.ends_with("denied by a policy"),
                    "{message}"
                );
            }
        }
    }
}
