//! Compares the conditions that a node should have with those stored in its status, and serialises them.
//!
//! The comparison lets the operator skip writes that would change nothing (rule R6).

use jiff::Timestamp;
use serde_json::{Value, json};

use crate::controller::model::severity::Condition;
use crate::crd;

impl Condition<'_> {
    /// Returns the stored condition that has the same type as this one.
    pub(super) fn find<'s>(&self, stored: &'s [crd::Condition]) -> Option<&'s crd::Condition> {
        stored.iter().find(|condition| condition.r#type == self.r#type)
    }

    fn is_stored(&self, stored: &[crd::Condition], generation: Option<i64>) -> bool {
        self.find(stored).is_some_and(|old| {
            old.status == self.status
                && old.reason == self.reason
                && old.message == self.message
                && old.observed_generation == generation
        })
    }
}

/// Returns `true` if applying `desired` would leave the stored conditions unchanged.
///
/// `owns` tells which condition types belong to the caller's field manager. If a stored condition of such a type is
/// missing from `desired`, a server-side apply would remove it.
pub(super) fn are_stored(
    desired: &[Condition<'_>],
    stored: &[crd::Condition],
    generation: Option<i64>,
    owns: impl Fn(&str) -> bool,
) -> bool {
    let has_obsolete_condition = stored.iter().any(|old| {
        let is_desired = desired.iter().any(|new| new.r#type == old.r#type);
        !is_desired && owns(&old.r#type)
    });

    !has_obsolete_condition && desired.iter().all(|new| new.is_stored(stored, generation))
}

/// Serialises the desired conditions. Each keeps its stored transition time unless its status has changed.
pub(super) fn to_json(
    desired: &[Condition<'_>],
    stored: &[crd::Condition],
    generation: Option<i64>,
    now: Timestamp,
) -> Value {
    let conditions = desired.iter().map(|new| {
        let transition_time = new
            .find(stored)
            .filter(|old| old.status == new.status)
            .and_then(|old| old.last_transition_time.as_ref())
            .map_or(now, |time| time.0);

        json!({
            "type": new.r#type,
            "status": new.status,
            "reason": new.reason,
            "message": new.message,
            // Kubernetes timestamps are in whole seconds.
            "lastTransitionTime": transition_time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
            "observedGeneration": generation,
        })
    });
    conditions.collect()
}
