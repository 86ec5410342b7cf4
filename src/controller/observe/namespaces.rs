//! The namespaces whose restarts are paused by the annotation `stellar.org/pause-restarts` of the Namespace.
//!
//! The annotation stops restarts, not discovery.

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
use crate::kubernetes::changes::{Changes, LONGEST_REST};
use crate::labels;

/// How often the namespaces are read while one of them cannot be watched.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Shortest time between two rounds of reads, if another program changes a namespace all the time.
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);

/// The namespaces whose restarts are paused.
///
/// A Role can grant `get` on its own Namespace and not `watch`. An operator limited to some namespaces reads them when
/// one changes, if a ClusterRole lets it watch them by name, and else every few seconds.
#[derive(Debug)]
pub(crate) enum Namespaces {
    /// All namespaces, from a watch.
    Watched(Store<PartialObjectMeta<Namespace>>),
    Polled(watch::Receiver<PauseStates>),
}

/// Whether each namespace was paused when it was last read; `None` until it has answered once.
pub(crate) type PauseStates = BTreeMap<String, Option<bool>>;

impl Namespaces {
    /// No namespace is known to be paused.
    pub(crate) fn none() -> Self {
        Self::Polled(watch::channel(PauseStates::new()).1)
    }

    /// Waits until the state of this namespace is known, or that of all.
    pub(crate) async fn wait_for(&self, namespace: Option<&str>) {
        let is_known = |pauses: &PauseStates| {
            let mut unknown = pauses.iter().filter(|(_, paused)| paused.is_none());
            !unknown.any(|(name, _)| namespace.is_none_or(|namespace| namespace == name))
        };
        match self {
            Self::Watched(store) => wait_for_stores(std::slice::from_ref(store)).await,
            Self::Polled(paused) => {
                // An error means that the polling task has ended: the program shuts down.
                if paused.clone().wait_for(is_known).await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
        }
    }

    /// The incomplete part, in readable form.
    pub(crate) fn incomplete(&self) -> Option<String> {
        let is_complete = match self {
            Self::Watched(store) => is_complete(store),
            Self::Polled(paused) => paused.borrow().values().all(Option::is_some),
        };
        (!is_complete).then(|| "the namespaces themselves".to_owned())
    }

    pub(crate) fn paused(&self) -> BTreeSet<String> {
        match self {
            Self::Watched(store) => {
                let all = store.state().into_iter();
                all.filter(|namespace| is_paused(&namespace.metadata))
                    .map(|namespace| namespace.name_any())
                    .collect()
            }
            Self::Polled(pauses) => {
                let all = pauses.borrow().clone().into_iter();
                all.filter(|(_, paused)| *paused == Some(true))
                    .map(|(name, _)| name)
                    .collect()
            }
        }
    }
}

pub(super) fn is_paused(metadata: &ObjectMeta) -> bool {
    let annotations = metadata.annotations.as_ref();
    pauses_restarts(annotations.and_then(|annotations| annotations.get(labels::PAUSE_RESTARTS)))
}

/// Whether the annotation pauses restarts: any value but `false` does, to be on the safe side.
pub(crate) fn pauses_restarts(annotation: Option<&String>) -> bool {
    annotation.is_some_and(|value| value != "false")
}

/// Reads the namespaces forever. A namespace that cannot be read keeps its last state: a failed read must not end a
/// pause.
pub(crate) async fn follow_namespaces(
    api: Api<Namespace>,
    names: Vec<String>,
    sender: watch::Sender<PauseStates>,
    changed: Arc<Notify>,
) {
    let mut known = sender.borrow().clone();
    let mut failing = false;
    let mut changes = Changes::default();
    for name in &names {
        changes.add(api.clone(), name);
    }
    loop {
        let mut failure = None;
        for name in &names {
            match deadline(api.get_metadata_opt(name)).await {
                // A namespace that does not exist yet pauses nothing.
                Ok(namespace) => {
                    let paused = namespace.is_some_and(|namespace| is_paused(&namespace.metadata));
                    known.insert(name.clone(), Some(paused));
                }
                Err(error) => failure = Some((name, error)),
            }
        }
        match &failure {
            Some((namespace, error)) if !failing => tracing::warn!(
                namespace,
                error = error as &dyn std::error::Error,
                "namespace cannot be read; its restarts stay paused or not, as before"
            ),
            _ => {}
        }
        failing = failure.is_some();
        if sender.send_if_modified(|before| std::mem::replace(before, known.clone()) != known) {
            changed.notify_one();
        }
        let rest = if failing { POLL_INTERVAL } else { LONGEST_REST };
        tokio::time::sleep(SHORTEST_PAUSE).await;
        changes.wait(POLL_INTERVAL, rest).await;
    }
}
