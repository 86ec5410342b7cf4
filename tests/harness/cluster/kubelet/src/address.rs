//! Touches pods to which kwok gave no address, so that kwok looks at them again.
//!
//! kwok queues one stage for each pod name. A stage that it queues late for a deleted pod replaces the first stage of
//! the next pod of that name, which then waits forever (kwok 0.8, `pod_controller.go`, `addStageJob`). This was seen
//! when a pod was replaced three times within a second. Any change of the pod makes kwok look at it again.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;
use tokio::sync::Mutex;

use crate::now;
use crate::status::with_timeout;

/// kwok gives an address within a second; a busy machine may take longer.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after each touch, for all pods together. A kwok that is merely busy would fall further behind with each.
const PAUSE: Duration = Duration::from_secs(1);
/// Annotation of a pod: when it was last touched.
const TOUCHED_AT: &str = "test.stellar.org/shown-again";

#[derive(Debug, Default)]
pub(crate) struct Addresses {
    /// The watched pods by uid.
    pods: HashSet<String>,
    /// Held during a touch and its pause.
    touch_lock: Arc<Mutex<()>>,
}

impl Addresses {
    /// Touches a bound pod without an address until it has one or is deleted.
    pub(crate) fn handle_change(&mut self, client: &Client, pod: &Pod) {
        if lacks_address(pod)
            && let Some(uid) = pod.uid()
            && self.pods.insert(uid.clone())
        {
            tokio::spawn(touch_until_addressed(
                client.clone(),
                pod.clone(),
                uid,
                Arc::clone(&self.touch_lock),
            ));
        }
    }

    pub(crate) fn forget(&mut self, pod: &Pod) {
        self.pods.remove(&pod.uid().unwrap_or_default());
    }
}

fn lacks_address(pod: &Pod) -> bool {
    let is_bound = pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_some());
    let has_address = pod.status.as_ref().is_some_and(|status| status.pod_ip.is_some());
    is_bound && !has_address && pod.metadata.deletion_timestamp.is_none()
}

async fn touch_until_addressed(client: Client, pod: Pod, uid: String, touch_lock: Arc<Mutex<()>>) {
    let name = pod.name_any();
    let api: Api<Pod> = Api::namespaced(client, &pod.namespace().unwrap_or_default());
    loop {
        tokio::time::sleep(TIMEOUT).await;
        let _guard = touch_lock.lock().await;
        match with_timeout(api.get_opt(&name)).await {
            Ok(Some(found)) if found.uid().as_ref() == Some(&uid) && lacks_address(&found) => {
                tracing::warn!(pod = name, "touching the pod, because kwok gave it no address");
                let patch = json!({ "metadata": { "uid": uid, "annotations": { TOUCHED_AT: now() } } });
                let touched = with_timeout(api.patch(&name, &PatchParams::default(), &Patch::Merge(&patch))).await;
                if let Err(error) = touched {
                    tracing::debug!(pod = name, %error, "touching the pod");
                }
                tokio::time::sleep(PAUSE).await;
            }
            Ok(_) => return,
            Err(error) => tracing::debug!(pod = name, %error, "reading the pod"),
        }
    }
}
