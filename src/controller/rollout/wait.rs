//! A reason to restart a validator, and the condition that it waits for. Pure.

use std::borrow::Cow;

use jiff::Timestamp;

use crate::controller::model::snapshot::{Cause, Pod, Snapshot, Validator, Workload};
use crate::labels;
use crate::util::digest;

/// Length of the hash of a pending change: short enough to type.
const PENDING_HASH_LENGTH: usize = 12;

/// A reason to restart a validator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Need {
    pub cause: Cause,
    /// Hash of the pending change, which a person can approve.
    pub hash: String,
    /// The condition that must pass before it may get a slot; `None` if there is none.
    pub wait: Option<Wait>,
}

/// The condition that a need waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// A time, with the reason.
    Until(Timestamp, Cow<'static, str>),
    /// An event, with its description.
    For(Cow<'static, str>),
    /// A person's action, with its description.
    ForPerson(Cow<'static, str>),
}

impl Wait {
    pub fn reason(&self) -> &str {
        match self {
            Self::Until(_, reason) | Self::For(reason) | Self::ForPerson(reason) => reason,
        }
    }

    pub(super) fn followed_by(mut self, text: &str) -> Self {
        let (Self::Until(_, reason) | Self::For(reason) | Self::ForPerson(reason)) = &mut self;
        reason.to_mut().push_str(text);
        self
    }
}

/// The hash of a pending change, by which a person approves it.
pub(crate) fn pending_hash(kind: &str, content: &str) -> String {
    digest::short_hex(format!("{kind} {content}").as_bytes(), PENDING_HASH_LENGTH)
}

/// Hash of a restart for linking, which identifies the pod to replace.
pub(crate) fn link_hash(validator: &Validator) -> String {
    let pod = validator.pod.as_ref().map(|pod| pod.uid.as_str());
    pending_hash("links", pod.unwrap_or_default())
}

/// The pause of a validator's restarts, by the annotation of its StellarNode or of its namespace.
pub(crate) fn wait_if_paused(snapshot: &Snapshot, validator: &Validator) -> Option<Wait> {
    let is_paused = validator.paused || snapshot.paused_namespaces.contains(&validator.id.namespace);
    is_paused
        .then(|| Wait::ForPerson(format!("restarts are paused by the annotation {}", labels::PAUSE_RESTARTS).into()))
}

/// Holds back a validator whose pod Kubernetes would not replace.
pub(crate) fn wait_if_manual_strategy(validator: &Validator) -> Option<Wait> {
    let waits = validator.workload.as_ref()?.waits_for_person;
    waits.then(|| Wait::ForPerson("the StatefulSet's updateStrategy leaves restarts to a person".into()))
}

/// The StatefulSet and the pod that a restart would replace: the StatefulSet is ours and the pod is not terminating.
pub(crate) fn restartable(validator: &Validator) -> Option<(&Workload, &Pod)> {
    let workload = validator.workload.as_ref().filter(|workload| workload.ours)?;
    let pod = validator.pod.as_ref().filter(|pod| !pod.deleting)?;
    Some((workload, pod))
}

/// Holds back a validator whose pod does not serve its peer port: a restart would load no peers, and its slot would not
/// end.
pub(crate) fn wait_if_not_serving(validator: &Validator) -> Option<Wait> {
    let serves = validator.pod.as_ref().is_some_and(|pod| pod.ready);
    (!serves).then(|| Wait::For("its pod does not serve its peer port".into()))
}

/// Holds back a validator that runs and whose spec now asks for a quorum set that is not made yet: its new pod would
/// only report its public key.
pub(crate) fn wait_for_generated_quorum(validator: &Validator) -> Option<Wait> {
    let made = validator.made_quorum.as_ref()?;
    let is_missing = made.present.is_none();
    is_missing.then(|| Wait::For("the quorum set of its group is not made yet".into()))
}

/// Holds back a validator whose StatefulSet cannot become the one that we build: its slot would never end.
pub(crate) fn wait_if_not_convertible(workload: &Workload) -> Option<Wait> {
    (!workload.convertible).then(|| {
        let reason = "the StatefulSet's selector does not select the pods that we build, or its volumeClaimTemplates have no volume \
         named data, and Kubernetes never changes these; or it has stellar-core in a container of another name, or another \
         owner: delete it and its pod, and the operator creates it again";
        Wait::ForPerson(reason.into())
    })
}

/// A wait that a person ends with this annotation on the StatefulSet of a guest.
pub(crate) fn wait_for_annotation(why: &str, validator: &Validator, annotation: &str, value: &str) -> Wait {
    let (namespace, name) = (&validator.id.namespace, validator.stateful_set());
    Wait::ForPerson(
        format!("{why}: kubectl annotate statefulset {name} --namespace {namespace} --overwrite {annotation}={value}")
            .into(),
    )
}
