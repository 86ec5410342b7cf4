//! Starts the operator's caches of Kubernetes objects, once the StellarNode CRD is established.
//!
//! The controllers get the caches at once, through `started_caches`. The webhook gets them through `synced_caches`,
//! after every watch has listed its objects. The readiness checks [`CRD`] and [`CACHES`] show the progress.

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::runtime::conditions::is_crd_established;
use kube::runtime::wait::Condition as _;
use kube::{Api, Client};
use tokio::sync::SetOnce;
use tracing::{error, info};

use super::{CACHES, CRD, OperatorError};
use crate::admission::context::OnceComplete;
use crate::controller::{Caches, Scope};
use crate::kubernetes::api::deadline;
use crate::labels;
use crate::metrics::probes::Readiness;

/// How often the CRD is read until it is established.
const CRD_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// How often `/readyz` updates its list of the caches that are still syncing.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the caches and publishes them to the other components. Returns only if a watch ends permanently.
pub(super) async fn run_caches(
    client: &Client,
    scope: &Scope,
    own_namespace: &str,
    started_caches: &SetOnce<Arc<Caches>>,
    synced_caches: &OnceComplete<Caches>,
    readiness: &Readiness,
) -> OperatorError {
    wait_for_crd(client).await;
    readiness.met(CRD);

    let caches = Arc::new(Caches::start(client, scope, own_namespace));
    // This cannot fail, because the function is called only once.
    let _ = started_caches.set(Arc::clone(&caches));

    let sync = async {
        wait_for_sync(&caches, readiness).await;
        synced_caches.complete(Arc::clone(&caches));
        readiness.met(CACHES);
        // Never finish, so that the `select!` below goes on waiting for a broken watch.
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = sync => {}
        () = caches.broken() => {}
    }

    OperatorError::Watch
}

/// Waits for the caches to sync. A missing namespace or permission blocks this for ever, so `/readyz` lists what is
/// left.
async fn wait_for_sync(caches: &Caches, readiness: &Readiness) {
    while tokio::time::timeout(REPORT_INTERVAL, caches.wait_until_complete())
        .await
        .is_err()
    {
        let incomplete = caches.incomplete().join(", ");
        let message = format!(
            "the operator has not loaded these objects yet: {incomplete}; see the operator's log for \
            the API server's errors"
        );
        readiness.unmet(CACHES, message);
    }
}

/// The reason why the CRD is not usable yet.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CrdState {
    Unreadable,
    Missing,
    NotEstablished,
}

/// Waits until the CRD is established, and logs each change of state.
async fn wait_for_crd(client: &Client) {
    let api: Api<CustomResourceDefinition> = Api::all(client.clone());
    let mut logged_state = None;

    loop {
        let result = deadline(api.get_opt(labels::CRD_NAME)).await;
        let state = match &result {
            Ok(Some(crd)) if is_crd_established().matches_object(Some(crd)) => return,
            Ok(Some(_)) => CrdState::NotEstablished,
            Ok(None) => CrdState::Missing,
            Err(_) => CrdState::Unreadable,
        };

        if logged_state != Some(state) {
            logged_state = Some(state);
            match result {
                Ok(Some(_)) => info!(crd = labels::CRD_NAME, "CRD installed, not established yet; waiting"),
                Ok(None) => error!(
                    crd = labels::CRD_NAME,
                    "the CRD is not installed; waiting for it. To install it: kubectl apply --server-side -f \
                     manifests/crd/stellarnodes.yaml"
                ),
                Err(error) => error!(
                    crd = labels::CRD_NAME,
                    error = &error as &dyn std::error::Error,
                    "no StellarNode is managed by this replica while the CRD cannot be read; retrying"
                ),
            }
        }

        tokio::time::sleep(CRD_POLL_INTERVAL).await;
    }
}
