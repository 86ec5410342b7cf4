//! Compares the conditions that a node is to have with the stored ones, and writes them as JSON. Pure.

use jiff::Timestamp;
use serde_json::{Value, json};

use crate::controller::model::severity::Condition;
use crate::crd;

impl Condition<'_> {
    /// The stored condition of this type.
    pub(super) fn find<'s>(&self, stored: &'s [crd::Condition]) -> Option<&'s crd::Condition> {
        stored.iter().find(|condition| condition.r#type == self.r#type)
    }
}

/// Whether the stored conditions of the types that a manager `owns` are exactly the desired ones.
pub(super) fn are_stored(
    desired: &[Condition<'_>],
    stored: &[crd::Condition],
    generation: Option<i64>,
    owns: impl Fn(&str) -> bool,
) -> bool {
    let is_same = |new: &Condition<'_>| {
        new.find(stored).is_some_and(|old| {
            (&*old.status, &*old.reason, &*old.message) == (new.status, new.reason, new.message)
                && old.observed_generation == generation
        })
    };
    let stays = |old: &crd::Condition| desired.iter().any(|new| new.r#type == old.r#type) || !owns(&old.r#type);
    stored.iter().all(stays) && desired.iter().all(is_same)
}

/// The conditions to write. A transition time changes only with the status.
pub(super) fn to_json(
    desired: &[Condition<'_>],
    stored: &[crd::Condition],
    generation: Option<i64>,
    now: Timestamp,
) -> Value {
    let conditions = desired.iter().map(|new| {
        let same = new.find(stored).filter(|old| old.status == new.status);
        let since = same.and_then(|old| old.last_transition_time.as_ref());
        json!({
            "type": new.r#type,
            "status": new.status,
            "reason": new.reason,
            "message": new.message,
            // Kubernetes timestamps are in whole seconds.
            "lastTransitionTime": since.map_or(now, |time| time.0).strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
            "observedGeneration": generation,
        })
    });
    conditions.collect()
}
