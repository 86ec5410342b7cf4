//! Released functions that take or return a part of the model. Each converts, and calls what the operator calls.
//!
//! The operator uses none of them. Their modules re-export them under the released paths.

use std::collections::BTreeSet;

use jiff::Timestamp;
use kube::Client;

use super::discovery::decide::{Plan, make_plan};
use super::model::options::Options;
use super::model::snapshot::Snapshot;
use super::observe::caches::Caches;
use crate::kubernetes::api::ApiError;

/// Makes the plan for a snapshot, as if no volume of an earlier network existed and no pod waited for an order.
pub fn decide(snapshot: &Snapshot, options: &Options) -> Plan {
    make_plan(&snapshot.clone().into(), options)
}

impl Caches {
    /// The validators, lists and slots in the caches.
    pub fn snapshot(&self, now: Timestamp) -> Snapshot {
        self.observe(now).snapshot
    }

    /// Takes a snapshot, but lists the pods of these namespaces now.
    pub async fn snapshot_now(
        &self,
        client: &Client,
        namespaces: &BTreeSet<&str>,
        now: Timestamp,
    ) -> Result<Snapshot, ApiError> {
        Ok(self.observe_now(client, namespaces, now).await?.snapshot)
    }
}
