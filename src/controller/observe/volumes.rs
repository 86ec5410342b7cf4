//! Polls the PVCs of the namespaces in which a decision currently needs them.
//!
//! Their records matter only while a quorum set is being generated or changed, or while a pod waits for its start
//! permit. That is too rare to justify a cache. Each namespace is polled by its own background task, so that one with
//! many PVCs, or without permission to list them, does not delay the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kube::api::ListParams;
use kube::{Api, Client};
use tokio::task::JoinSet;

use super::caches::Caches;
use super::deleted_pvcs::PvcMetadata;
use crate::controller::model::volumes::{Volume, Volumes};
use crate::kubernetes::api::ApiError;
use crate::kubernetes::list::list_in_parts;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The maximum number of volumes to keep for a namespace. If there are more, its volumes count as unknown.
const MAX_VOLUMES: usize = 1_000;

/// The result of a namespace's latest poll. It is `None` before the first poll, after a failure or with too many PVCs.
type LatestVolumes = Arc<Mutex<Option<Vec<Volume>>>>;

/// The running pollers, keyed by namespace.
#[derive(Debug, Default)]
pub(crate) struct VolumeReader(BTreeMap<String, Poller>);

impl VolumeReader {
    /// Polls exactly these namespaces from now on, and returns the volumes that are known so far.
    ///
    /// Whenever the result of a poll changes, `caches` is used to wake peer discovery.
    pub(crate) fn follow(&mut self, namespaces: &BTreeSet<&str>, client: &Client, caches: &Arc<Caches>) -> Volumes {
        self.0.retain(|namespace, _| namespaces.contains(namespace.as_str()));
        for &namespace in namespaces {
            self.0
                .entry(namespace.to_owned())
                .or_insert_with(|| Poller::start(namespace, client, caches));
        }

        let known = self.0.iter().filter_map(|(namespace, poller)| {
            let volumes = lock(&poller.latest).clone()?;
            Some((namespace.clone(), volumes))
        });
        Volumes::Read(known.collect())
    }
}

#[derive(Debug)]
struct Poller {
    latest: LatestVolumes,
    /// Aborts the polling task when dropped.
    _task: JoinSet<()>,
}

impl Poller {
    fn start(namespace: &str, client: &Client, caches: &Arc<Caches>) -> Self {
        let latest = LatestVolumes::default();
        let api = Api::namespaced(client.clone(), namespace);

        let mut task = JoinSet::new();
        task.spawn(poll_forever(api, Arc::clone(&latest), Arc::clone(caches)));
        Self { latest, _task: task }
    }
}

fn lock(latest: &LatestVolumes) -> MutexGuard<'_, Option<Vec<Volume>>> {
    latest.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn poll_forever(api: Api<PvcMetadata>, latest: LatestVolumes, caches: Arc<Caches>) {
    loop {
        let volumes = read(&api).await.unwrap_or_else(|error| {
            let error = &error as &dyn std::error::Error;
            tracing::warn!(
                namespace = api.namespace(),
                error,
                "failed to list the PVCs; retrying. Until stellar-operator can list them, validators in this namespace \
                 may have to wait for their generated quorum set or for permission to start"
            );
            None
        });

        if *lock(&latest) != volumes {
            *lock(&latest) = volumes;
            caches.decide_again();
        }

        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Lists the validator volumes in a namespace. Returns `None` if there are more than [`MAX_VOLUMES`].
pub(crate) async fn read(api: &Api<PvcMetadata>) -> Result<Option<Vec<Volume>>, ApiError> {
    let mut volumes = Vec::new();
    list_in_parts(api, ListParams::default(), |page: Vec<PvcMetadata>| {
        // Collect one volume more than the limit, to detect that it was exceeded.
        let remaining = (MAX_VOLUMES + 1).saturating_sub(volumes.len());
        let page_volumes = page.iter().filter_map(|pvc| Volume::from_pvc(&pvc.metadata));
        volumes.extend(page_volumes.take(remaining));
    })
    .await?;

    if volumes.len() > MAX_VOLUMES {
        return Ok(None);
    }
    Ok(Some(volumes))
}
