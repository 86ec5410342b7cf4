//! Removes a pod that terminates, as a kubelet does once its containers have ended.
//!
//! A stage of kwok cannot do this: kwok queues stages by the name of the pod, so one that it queues late deletes the
//! next pod of that name (see `address`). This was seen on a busy machine. The deletion here names the uid.

use std::collections::HashSet;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, Preconditions};
use kube::{Api, Client, ResourceExt as _};

use crate::status::with_timeout;

/// As long as a process that obeys SIGTERM takes.
const STOP_TIME: Duration = Duration::from_millis(300);

/// The terminating pods by uid.
#[derive(Debug, Default)]
pub(crate) struct Terminated(HashSet<String>);

impl Terminated {
    /// Removes a terminating pod without finalizers. A pod with a process is removed when that process ends.
    pub(crate) fn handle_change(&mut self, client: &Client, pod: &Pod, has_process: bool) {
        let terminates = pod.metadata.deletion_timestamp.is_some() && pod.finalizers().is_empty() && !has_process;
        if terminates && self.0.insert(pod.uid().unwrap_or_default()) {
            tokio::spawn(remove(client.clone(), pod.clone()));
        }
    }

    pub(crate) fn forget(&mut self, pod: &Pod) {
        self.0.remove(&pod.uid().unwrap_or_default());
    }
}

/// Removes a pod, and no other of its name; tries until it is gone.
pub(crate) async fn remove(client: Client, pod: Pod) {
    let name = pod.name_any();
    let uid = pod.uid().unwrap_or_default();
    let api: Api<Pod> = Api::namespaced(client, &pod.namespace().unwrap_or_default());
    loop {
        tokio::time::sleep(STOP_TIME).await;
        match with_timeout(api.delete(&name, &delete_now_by_uid(uid.clone()))).await {
            Ok(_) => return,
            Err(error) if is_gone(&error) => return,
            Err(error) => tracing::warn!(pod = name, %error, "removing the pod"),
        }
    }
}

fn delete_now_by_uid(uid: String) -> DeleteParams {
    let preconditions = Preconditions {
        uid: Some(uid),
        resource_version: None,
    };
    DeleteParams::default().grace_period(0).preconditions(preconditions)
}

/// Whether there is no such pod, or another one of that name.
fn is_gone(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(kube::Error::Api(status)) if [404, 409].contains(&status.code))
}
