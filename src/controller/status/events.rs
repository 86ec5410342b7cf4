//! Kubernetes Events on StellarNodes and guests. They are sent in the background; a lost Event has no consequence.

use std::fmt;
use std::sync::Arc;

use futures::{StreamExt as _, stream};
use k8s_openapi::api::core::v1::ObjectReference;
use kube::runtime::events::{Event, EventType, Recorder};
use kube::{Resource as _, ResourceExt as _};
use strum::{IntoStaticStr, VariantArray};
use tokio::sync::mpsc;

use crate::controller::model::conditions::Finding;
use crate::controller::model::ledger_condition::LedgerCondition;
use crate::controller::model::severity::Condition;
use crate::controller::observe::caches::Caches;
use crate::crd::StellarNode;
use crate::kubernetes::api::deadline;
use crate::kubernetes::join::split_pod_name;
use crate::peers::NodeId;
use crate::util::text::plain;

/// The reasons of Events that report no condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, IntoStaticStr, VariantArray)]
pub enum EventReason {
    Restarting,
    RestartFailed,
    /// The network halts while a validator restarts.
    NetworkHalts,
    /// A pod was deleted because Kubernetes would not replace it.
    PodDeleted,
    /// A StatefulSet that asked for several pods with one seed was scaled back.
    SecondPod,
    /// A peer list that was edited was repaired.
    PeersRepaired,
}

impl EventReason {
    /// The reason as the Event spells it.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Capacity of the queue. Further Events are dropped: the API server has not accepted any for long.
const QUEUE_LENGTH: usize = 1024;
/// Events sent concurrently.
const CONCURRENCY: usize = 8;

/// Queues Events for [`Reporting`].
#[derive(Clone)]
pub struct Events {
    caches: Arc<Caches>,
    queue: mpsc::Sender<QueuedEvent>,
}

struct QueuedEvent {
    event: Event,
    reference: ObjectReference,
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").finish_non_exhaustive()
    }
}

impl Events {
    /// Events on the StellarNodes of these caches, and what reports them.
    pub fn new(recorder: Recorder, caches: Arc<Caches>) -> (Self, Reporting) {
        let (queue, waiting) = mpsc::channel(QUEUE_LENGTH);
        (Self { caches, queue }, Reporting { recorder, waiting })
    }

    /// Logs each new warning among these conditions and queues an Event for it. A warning is new unless the node's
    /// status already has its reason.
    pub fn warn_of(&self, node: &StellarNode, conditions: &[Finding]) {
        self.warn(node, conditions.iter().map(Condition::from));
    }

    /// The same for the condition `Ledger`.
    pub(crate) fn warn_of_ledger(&self, node: &StellarNode, condition: &LedgerCondition) {
        self.warn(node, [Condition::from(condition)]);
    }

    /// The same for conditions of any type.
    pub(super) fn warn<'a>(&self, node: &StellarNode, conditions: impl IntoIterator<Item = Condition<'a>>) {
        let id = NodeId::new(node.namespace().unwrap_or_default(), node.name_any());
        let stored = &super::stored_status(node).conditions;
        let is_news = |new: &Condition<'_>| new.warns && new.find(stored).is_none_or(|old| old.reason != new.reason);
        for new in conditions.into_iter().filter(is_news) {
            tracing::warn!(validator = %id, reason = new.reason, "{}", new.message);
            self.report(&id, EventType::Warning, new.reason, new.r#type, new.message);
        }
    }

    /// Queues an Event without waiting.
    pub fn report(&self, id: &NodeId, kind: EventType, reason: &str, action: &str, note: impl Into<String>) {
        let Some(guarded) = self.caches.guarded(id) else {
            return self.report_on_user_managed(id, kind, reason, action, &note.into());
        };
        if let Ok(node) = &guarded.0 {
            self.queue(node.object_ref(&()), kind, reason, action, &note.into());
        }
    }

    /// The same on the StatefulSet of a guest.
    pub(crate) fn report_on_user_managed(&self, id: &NodeId, kind: EventType, reason: &str, action: &str, note: &str) {
        let Some(set) = self.caches.user_managed_stateful_set(id) else {
            return;
        };
        // Events with the same action show only the first note.
        let (action, note) = match split_pod_name(&id.name).filter(|_| set.name_any() != id.name) {
            Some((name, ordinal)) => (format!("{action}{ordinal}"), format!("pod {name}-{ordinal}: {note}")),
            None => (action.to_owned(), note.to_owned()),
        };
        self.queue(set.object_ref(&()), kind, reason, &action, &note);
    }

    fn queue(&self, reference: ObjectReference, kind: EventType, reason: &str, action: &str, note: &str) {
        let event = Event {
            type_: kind,
            reason: reason.to_owned(),
            note: Some(truncate_note(plain(note))),
            action: action.to_owned(),
            secondary: None,
        };
        if self.queue.try_send(QueuedEvent { event, reference }).is_err() {
            tracing::debug!(reason, "Event dropped: the queue is full");
        }
    }
}

/// Cuts a note to the 1 kB that the API server accepts.
fn truncate_note(mut note: String) -> String {
    const MOST_BYTES: usize = 1024;
    let ends = (0..=MOST_BYTES.min(note.len())).rev();
    note.truncate(
        ends.into_iter()
            .find(|end| note.is_char_boundary(*end))
            .unwrap_or_default(),
    );
    note
}

/// Sends the queued Events.
pub struct Reporting {
    recorder: Recorder,
    waiting: mpsc::Receiver<QueuedEvent>,
}

impl fmt::Debug for Reporting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reporting").finish_non_exhaustive()
    }
}

impl Reporting {
    /// Sends Events until the last [`Events`] is dropped.
    pub async fn run(mut self) {
        let recorder = &self.recorder;
        stream::poll_fn(|context| self.waiting.poll_recv(context))
            .for_each_concurrent(CONCURRENCY, |QueuedEvent { event, reference }| async move {
                if let Err(error) = deadline(recorder.publish(&event, &reference)).await {
                    let (node, reason) = (&reference.name, &event.reason);
                    tracing::debug!(node, reason, error = &error as &dyn std::error::Error, "Event not sent");
                }
            })
            .await;
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_note_has_at_most_a_kilobyte() {
        assert_eq!(super::truncate_note("short".to_owned()), "short");
        assert_eq!(super::truncate_note("€".repeat(400)).len(), 1023);
    }
}
