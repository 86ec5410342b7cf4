//! Reads the volume claims of the namespaces in which a generated quorum set is awaited or changes, or a pod waits for
//! its order.
//!
//! That is rare, so no watch keeps them. The reading runs beside the discovery loop: a namespace with many claims, or
//! without the right to list them, delays no other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::ListParams;
use kube::core::PartialObjectMeta;
use kube::{Api, Client};
use tokio::task::JoinSet;

use super::caches::Caches;
use crate::controller::model::volumes::{Volume, Volumes};
use crate::kubernetes::api::ApiError;
use crate::kubernetes::list::list_in_parts;

/// Time between two readings of a namespace.
const INTERVAL: Duration = Duration::from_secs(2);
/// Most volumes of one namespace that are kept. With more, the namespace counts as not read.
const MOST: usize = 1_000;

/// The result of the last reading of a namespace; `None` before the first, and after a failure.
type Reading = Arc<Mutex<Option<Vec<Volume>>>>;

/// The namespaces that are being read. Dropping an entry ends its task.
#[derive(Debug, Default)]
pub(crate) struct VolumeReader(BTreeMap<String, (Reading, JoinSet<()>)>);

impl VolumeReader {
    /// Reads these namespaces from now on, and no others. Returns what is known of them so far; a new result starts
    /// another decision.
    pub(crate) fn follow(&mut self, namespaces: &BTreeSet<&str>, client: &Client, caches: &Arc<Caches>) -> Volumes {
        self.0.retain(|namespace, _| namespaces.contains(namespace.as_str()));
        for namespace in namespaces {
            self.0.entry((*namespace).to_owned()).or_insert_with(|| {
                let (reading, mut task) = (Reading::default(), JoinSet::new());
                let api = Api::namespaced(client.clone(), namespace);
                task.spawn(keep_reading(api, Arc::clone(&reading), Arc::clone(caches)));
                (reading, task)
            });
        }
        let readings = self.0.iter();
        let read = readings.filter_map(|(namespace, (reading, _))| Some((namespace.clone(), lock(reading).clone()?)));
        Volumes::Read(read.collect())
    }
}

fn lock(reading: &Reading) -> MutexGuard<'_, Option<Vec<Volume>>> {
    reading.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn keep_reading(api: Api<PartialObjectMeta<PersistentVolumeClaim>>, reading: Reading, caches: Arc<Caches>) {
    loop {
        let volumes = read(&api).await.unwrap_or_else(|error| {
            let (namespace, error) = (api.namespace(), &error as &dyn std::error::Error);
            tracing::warn!(namespace, error, "volume claims not read; tried again");
            None
        });
        if *lock(&reading) != volumes {
            *lock(&reading) = volumes;
            caches.decide_again();
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// The volumes of one namespace; `None` if there are too many.
pub(crate) async fn read(api: &Api<PartialObjectMeta<PersistentVolumeClaim>>) -> Result<Option<Vec<Volume>>, ApiError> {
    let mut volumes = Vec::new();
    let take = |claims: Vec<PartialObjectMeta<PersistentVolumeClaim>>| {
        let room = (MOST + 1).saturating_sub(volumes.len());
        volumes.extend(
            claims
                .iter()
                .filter_map(|claim| Volume::from_pvc(&claim.metadata))
                .take(room),
        );
    };
    list_in_parts(api, ListParams::default(), take).await?;
    Ok((volumes.len() <= MOST).then_some(volumes))
}
