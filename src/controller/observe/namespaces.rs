//! Tracks which Namespaces have the `stellar.org/pause-restarts` annotation.
//!
//! The annotation stops the operator from restarting validators in that namespace. Peer discovery continues.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Namespace;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::core::PartialObjectMeta;
use kube::runtime::reflector::Store;
use kube::{Api, ResourceExt as _};
use tokio::sync::{Notify, watch};

use super::stores::{is_complete, wait_for_stores};
use crate::kubernetes::api::deadline;
use crate::kubernetes::changes::{Changes, LONGEST_REST as MAX_IDLE_INTERVAL};
use crate::labels;

/// How often the namespaces are read while one of them cannot be watched.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The minimum time between rounds of reads, in case another program modifies a Namespace constantly.
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The source from which the operator learns which namespaces are paused.
#[derive(Debug)]
pub(crate) enum Namespaces {
    /// A cluster-wide operator watches all Namespaces.
    Watched(Store<PartialObjectMeta<Namespace>>),
    /// An operator that is limited to certain namespaces uses [`follow_namespaces`], because a Role can grant `get` on
    /// its own Namespace but not `watch`. If a ClusterRole adds `watch`, changes trigger the reads instead of a timer.
    Polled(watch::Receiver<PauseStates>),
}

/// Whether each namespace was paused when it was last read. The value is `None` until the first successful read.
pub(crate) type PauseStates = BTreeMap<String, Option<bool>>;

impl Namespaces {
    /// Returns a source in which no namespace is ever paused.
    pub(crate) fn none() -> Self {
        let (_, receiver) = watch::channel(PauseStates::new());
        Self::Polled(receiver)
    }

    /// Waits until the state of `namespace` is known. With `None`, waits for all namespaces.
    pub(crate) async fn wait_for(&self, namespace: Option<&str>) {
        match self {
            Self::Watched(store) => wait_for_stores(std::slice::from_ref(store)).await,
            Self::Polled(states) => {
                let mut states = states.clone();
                if states.wait_for(|states| is_known(states, namespace)).await.is_err() {
                    // The polling task has ended, so the process is shutting down.
                    std::future::pending::<()>().await;
                }
            }
        }
    }

    /// Returns a name for this cache if it is still incomplete, for use in messages.
    pub(crate) fn incomplete(&self) -> Option<String> {
        let is_complete = match self {
            Self::Watched(store) => is_complete(store),
            Self::Polled(states) => is_known(&states.borrow(), None),
        };

        if is_complete {
            None
        } else {
            Some("the Namespace objects".to_owned())
        }
    }

    /// Returns the names of the paused namespaces.
    pub(crate) fn paused(&self) -> BTreeSet<String> {
        match self {
            Self::Watched(store) => store
                .state()
                .into_iter()
                .filter(|namespace| is_paused(&namespace.metadata))
                .map(|namespace| namespace.name_any())
                .collect(),
            Self::Polled(states) => states
                .borrow()
                .iter()
                .filter(|(_, paused)| **paused == Some(true))
                .map(|(name, _)| name.clone())
                .collect(),
        }
    }
}

/// Returns `false` while the first read of `namespace` is outstanding. With `None`, checks all namespaces.
fn is_known(states: &PauseStates, namespace: Option<&str>) -> bool {
    match namespace {
        // A namespace that is not tracked has no read to wait for.
        Some(name) => states.get(name).is_none_or(Option::is_some),
        None => states.values().all(Option::is_some),
    }
}

pub(super) fn is_paused(metadata: &ObjectMeta) -> bool {
    let annotations = metadata.annotations.as_ref();
    pauses_restarts(annotations.and_then(|annotations| annotations.get(labels::PAUSE_RESTARTS)))
}

/// Interprets the `stellar.org/pause-restarts` annotation. To be safe, any value other than `false` pauses restarts.
pub(crate) fn pauses_restarts(annotation: Option<&String>) -> bool {
    annotation.is_some_and(|value| value != "false")
}

/// Keeps `sender` up to date with the state of the named namespaces, and notifies `changed` of any difference.
///
/// If a ClusterRole allows watching the namespaces by name, they are read after each change. Otherwise they are polled.
/// A namespace that cannot be read keeps its previous state, because a failed read must not end a pause.
pub(crate) async fn follow_namespaces(
    api: Api<Namespace>,
    names: Vec<String>,
    sender: watch::Sender<PauseStates>,
    changed: Arc<Notify>,
) {
    let mut states = sender.borrow().clone();
    let mut is_failing = false;

    let mut watches = Changes::default();
    for name in &names {
        watches.add(api.clone(), name);
    }

    loop {
        let mut failure = None;
        for name in &names {
            match deadline(api.get_metadata_opt(name)).await {
                Ok(namespace) => {
                    // A namespace that does not exist yet is not paused.
                    let paused = namespace.is_some_and(|namespace| is_paused(&namespace.metadata));
                    states.insert(name.clone(), Some(paused));
                }
                Err(error) => failure = Some((name, error)),
            }
        }

        // Log only the first failure of an outage.
        if !is_failing && let Some((namespace, error)) = &failure {
            tracing::warn!(
                namespace,
                error = error as &dyn std::error::Error,
                "failed to read the Namespace; using its last known pause-restarts annotation until a retry succeeds"
            );
        }
        is_failing = failure.is_some();

        let has_changed = sender.send_if_modified(|published| {
            let previous = std::mem::replace(published, states.clone());
            previous != states
        });
        if has_changed {
            changed.notify_one();
        }

        // Read again when a watch reports a change. If a read failed or a namespace cannot be watched, read again after
        // `POLL_INTERVAL` at the latest.
        let max_wait = if is_failing { POLL_INTERVAL } else { MAX_IDLE_INTERVAL };
        tokio::time::sleep(MIN_POLL_INTERVAL).await;
        watches.wait(POLL_INTERVAL, max_wait).await;
    }
}
