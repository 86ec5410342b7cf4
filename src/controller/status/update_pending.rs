//! `UpdatePending`: whether the pod template of a validator is still to be applied, and what that waits for. Pure.

use crate::controller::model::conditions::{Finding, UpdatePending};
use crate::controller::model::snapshot::{Cause, Validator};
use crate::controller::model::template;
use crate::controller::rollout::needs::{Need, Wait};

/// What is known of the slot of a validator.
pub(super) struct SlotState<'a> {
    pub(super) is_held: bool,
    /// Whether its restart keeps the running template.
    pub(super) is_for_peers: bool,
    /// Whether nothing is written in it yet, and the validator returned its last slot unused.
    pub(super) is_retrying_write: bool,
    /// Why the validator has none.
    pub(super) waiting: Option<&'a str>,
}

/// The condition. `pause` is what pauses the restarts of the validator, `halt` says what its restart halts.
pub(super) fn condition(
    validator: &Validator,
    needs: &[Need],
    slot: &SlotState<'_>,
    pause: Option<&Wait>,
    halt: &str,
) -> Finding {
    let need = needs.iter().find(|need| need.cause == Cause::SpecChanged);
    let Some(need) = need else {
        return match pause {
            Some(pause) => Finding::new(
                UpdatePending::Paused,
                false,
                format!("nothing waits; {}", pause.reason()),
            ),
            None => Finding::new(UpdatePending::UpToDate, false, "its pod template is that of its spec"),
        };
    };
    if slot.is_retrying_write {
        let message = "its last slot ended with nothing written, and it is tried again; what the API server refused is in its Events";
        return Finding::new(UpdatePending::NotWritten, true, message);
    }
    let drifted = validator
        .workload
        .as_ref()
        .is_some_and(|workload| workload.drift.is_some());
    if slot.is_held && !slot.is_for_peers && !drifted {
        return Finding::new(
            UpdatePending::Rolling,
            true,
            format!("its new pod template is being rolled out{halt}"),
        );
    }
    let wait = match &need.wait {
        Some(wait) => wait.reason().to_owned(),
        None if slot.is_for_peers => format!("it first restarts for its peers, with its running template{halt}"),
        None => slot.waiting.unwrap_or("it waits for its slot").to_owned(),
    };
    let message = format!("{}; {wait}", template::reason(validator));
    match need.wait {
        _ if drifted => Finding::new(UpdatePending::Drifted, true, message).warning(),
        Some(Wait::ForPerson(_)) if pause.is_some() => Finding::new(UpdatePending::Paused, true, message),
        Some(Wait::ForPerson(_)) => Finding::new(UpdatePending::WaitsForPerson, true, message),
        _ => Finding::new(UpdatePending::WaitsForTurn, true, message),
    }
}
