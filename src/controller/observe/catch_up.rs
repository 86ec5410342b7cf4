//! Waits until the cache of StellarNodes is as new as the API server.
//!
//! The watch of a standby replica may lag behind what the last leader saw. A reconcile of such an old spec could stop a
//! validator that was resumed meanwhile. This module must not restart the watch: discovery and the webhook need it.

use std::collections::HashMap;
use std::time::Duration;

use kube::api::ListParams;
use kube::core::PartialObjectMeta;
use kube::runtime::reflector::Store;
use kube::{Api, Client, Resource as _, ResourceExt as _};
use tokio::time::{sleep, timeout};

use super::api_of;
use super::caches::POLL_INTERVAL;
use crate::controller::model::scope::ScopePart;
use crate::crd::{GuardedNode, StellarNode};
use crate::kubernetes::api::ApiError;
use crate::kubernetes::list::list_in_parts;
use crate::kubernetes::stored::version;
use crate::util::retry::retry_after;

/// How long a healthy watch may lag. A longer wait is logged.
const USUAL_LAG: Duration = Duration::from_secs(2);
/// The version of a deleted node: no cached copy is new enough.
const DELETED: Option<u64> = Some(u64::MAX);

/// Waits until no cached node is older than the stored one was at this call.
pub(crate) async fn catch_up(client: &Client, part: &ScopePart, nodes: &Store<GuardedNode>) {
    let api = api_of(part, client);
    let mut failed: u32 = 0;
    let stored = loop {
        match stored_versions(&api, nodes).await {
            Ok(stored) => break stored,
            Err(error) if failed == 0 => tracing::warn!(%error, "cannot list the StellarNodes {part}; retrying"),
            Err(error) => tracing::debug!(%error, "still cannot list the StellarNodes {part}"),
        }
        failed = failed.saturating_add(1);
        sleep(retry_after(failed)).await;
    };
    let is_old = |node: &GuardedNode| {
        stored
            .get(&node.meta().uid)
            .is_some_and(|stored| version(node.meta()) < *stored)
    };
    let caught_up = || async {
        while nodes.find(is_old).is_some() {
            sleep(POLL_INTERVAL).await;
        }
    };
    if timeout(USUAL_LAG, caught_up()).await.is_err() {
        tracing::warn!("the watch of StellarNodes {part} lags; reconciles begin when it has caught up");
        caught_up().await;
    }
}

/// The version of each stored or cached node, by uid.
async fn stored_versions(
    api: &Api<PartialObjectMeta<StellarNode>>,
    nodes: &Store<GuardedNode>,
) -> Result<HashMap<Option<String>, Option<u64>>, ApiError> {
    let mut stored: HashMap<_, _> = nodes.state().iter().map(|node| (node.uid(), DELETED)).collect();
    list_in_parts(api, ListParams::default(), |page| {
        stored.extend(page.iter().map(|node| (node.uid(), version(node.meta()))));
    })
    .await?;
    Ok(stored)
}

#[cfg(test)]
mod tests {
    use kube::runtime::reflector::store;
    use kube::runtime::watcher::Event;
    use serde_json::{Value, from_value, json};

    use super::*;
    use crate::kubernetes::played::api_server;

    fn node(name: &str, version: &str) -> Value {
        json!({ "metadata": { "name": name, "namespace": "n", "uid": name, "resourceVersion": version } })
    }

    #[tokio::test(start_paused = true)]
    async fn it_waits_for_a_missed_change_and_for_a_missed_delete() {
        let (client, _) = api_server(|_| json!({ "metadata": {}, "items": [node("changed", "10")] }));
        let (part, hour) = (ScopePart::namespace("n"), Duration::from_secs(3600));
        let cached = |name, version| from_value(node(name, version)).unwrap();
        for (name, missed) in [
            ("changed", Event::Apply(cached("changed", "10"))),
            ("deleted", Event::Delete(cached("deleted", "10"))),
        ] {
            let (nodes, mut watch) = store();
            watch.apply_watcher_event(&Event::Apply(cached(name, "9")));
            let mut wait = Box::pin(catch_up(&client, &part, &nodes));
            assert!(timeout(hour, &mut wait).await.is_err(), "{name}");
            watch.apply_watcher_event(&missed);
            watch.apply_watcher_event(&Event::Apply(cached("created", "11")));
            assert!(timeout(hour, wait).await.is_ok(), "{name}");
        }
    }
}
