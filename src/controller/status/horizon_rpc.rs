//! Derives the status of a Horizon or RPC node from its Deployment.
//!
//! No message includes a value that changes by itself, such as an age, so an idle node causes no status writes.
//!
//! A `Finding` is a condition, built from its reason, its status as a boolean, and its message.

use k8s_openapi::api::apps::v1::{Deployment, DeploymentCondition, DeploymentStatus};

use super::node::NodeReport;
use crate::controller::model::conditions::{Degraded, Finding, Progressing, Ready};

/// The desired and actual state of a Horizon or RPC node.
#[derive(Debug)]
pub struct Serving<'a> {
    pub suspended: bool,
    /// Desired number of pods.
    pub replicas: i32,
    /// The in-cluster URL of the node's API.
    pub endpoint: &'a str,
    /// The stored Deployment, or `None` if it does not exist yet.
    pub deployment: Option<&'a Deployment>,
}

impl Serving<'_> {
    /// Returns the node's replica counts and its `Ready`, `Progressing` and `Degraded` conditions.
    pub fn report(&self) -> NodeReport {
        let status = self.status();
        NodeReport {
            storage: None,
            replicas: status.and_then(|status| status.replicas).unwrap_or(0),
            ready_replicas: status.and_then(|status| status.ready_replicas).unwrap_or(0),
            endpoint: Some(self.endpoint.to_owned()),
            conditions: vec![self.ready(), self.progressing(), self.degraded()],
        }
    }

    fn ready(&self) -> Finding {
        let status = self.status();
        let ready = status.and_then(|status| status.ready_replicas).unwrap_or(0);
        let are_all_ready = self.is_observed() && ready >= self.replicas;
        let is_rolled_out = self.progressing().reason == Progressing::RolloutComplete.into();

        if self.suspended {
            // A suspended node is Ready once it has stopped. GitOps tools would take `False` for an unfinished rollout.
            let message = "the node is suspended: its Deployment is scaled to 0, and its Service and storage are kept";
            Finding::new(Ready::Suspended, is_rolled_out, message)
        } else if self.replicas == 0 {
            Finding::new(Ready::NoReplicas, is_rolled_out, "spec.replicas is 0")
        } else if are_all_ready && is_rolled_out {
            Finding::new(Ready::PodsReady, true, "the pods are Ready")
        } else if are_all_ready {
            let message = "the pods are Ready, but the rollout of the current spec has not finished";
            Finding::new(Ready::NotRolledOut, false, message)
        } else {
            let message = format!("{ready} of {} pods are Ready", self.replicas);
            Finding::new(Ready::PodsNotReady, false, message)
        }
    }

    fn progressing(&self) -> Finding {
        if self.deadline_exceeded().is_some() {
            let message = "the Deployment's rollout has exceeded its progress deadline; check why the new pods are \
                           not Ready";
            Finding::new(Progressing::ProgressDeadlineExceeded, false, message)
        } else if self.is_rollout_complete() {
            let message = "all pods match the current spec";
            Finding::new(Progressing::RolloutComplete, false, message)
        } else {
            let message = "the pods are being updated to the current spec";
            Finding::new(Progressing::RollingOut, true, message)
        }
    }

    fn degraded(&self) -> Finding {
        if let Some(failure) = self.condition("ReplicaFailure")
            && failure.status == "True"
        {
            let detail = failure.message.as_deref().unwrap_or_default();
            let message = format!("pods cannot be created: {detail}");
            return Finding::new(Degraded::ReplicaFailure, true, message);
        }

        if let Some(condition) = self.deadline_exceeded() {
            let message = condition.message.clone().unwrap_or_default();
            return Finding::new(Degraded::ProgressDeadlineExceeded, true, message);
        }

        Finding::new(Degraded::AsExpected, false, "the Deployment reports no problems")
    }

    fn is_rollout_complete(&self) -> bool {
        let Some(status) = self.status() else { return false };

        let has_only_updated_pods =
            status.replicas.unwrap_or(0) == self.replicas && status.updated_replicas.unwrap_or(0) == self.replicas;
        let is_available = self.condition("Progressing").and_then(reason) == Some("NewReplicaSetAvailable");
        self.is_observed() && has_only_updated_pods && (self.replicas == 0 || is_available)
    }

    /// Returns the Deployment's `Progressing` condition if it reports that the rollout is stuck.
    fn deadline_exceeded(&self) -> Option<&DeploymentCondition> {
        self.condition("Progressing")
            .filter(|condition| condition.status == "False" && reason(condition) == Some("ProgressDeadlineExceeded"))
    }

    /// Returns `true` if the Deployment's status reflects its current spec.
    fn is_observed(&self) -> bool {
        let observed = self.status().and_then(|status| status.observed_generation);
        let generation = self.deployment.and_then(|deployment| deployment.metadata.generation);
        observed.is_some() && observed >= generation
    }

    fn status(&self) -> Option<&DeploymentStatus> {
        self.deployment?.status.as_ref()
    }

    fn condition(&self, r#type: &str) -> Option<&DeploymentCondition> {
        let conditions = self.status()?.conditions.as_ref()?;
        conditions.iter().find(|condition| condition.type_ == r#type)
    }
}

fn reason(condition: &DeploymentCondition) -> Option<&str> {
    condition.reason.as_deref()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn conditions(suspended: bool, replicas: i32, status: &Value) -> Vec<(&'static str, bool, &'static str)> {
        let deployment = json!({ "metadata": { "generation": 2 }, "status": status });
        let deployment: Deployment = serde_json::from_value(deployment).unwrap();
        let serving = Serving {
            suspended,
            replicas,
            endpoint: "http://api.stellar.svc:8000",
            deployment: Some(&deployment),
        };
        let findings = serving.report().conditions.into_iter();
        findings
            .map(|found| (found.condition().as_str(), found.status, found.reason.as_str()))
            .collect()
    }

    fn progress(status: &str, reason: &str) -> Value {
        json!([{ "type": "Progressing", "status": status, "reason": reason }])
    }

    #[test]
    fn each_state_has_its_three_conditions() {
        let complete = progress("True", "NewReplicaSetAvailable");
        let rolling = progress("True", "ReplicaSetUpdated");
        let status = |observed: i64, all: i32, updated: i32, ready: i32, conditions: &Value| {
            json!({
                "observedGeneration": observed, "replicas": all, "updatedReplicas": updated, "readyReplicas": ready,
                "conditions": conditions,
            })
        };
        let (ready, not_ready) = ((true, "PodsReady"), (false, "PodsNotReady"));
        let not_rolled_out = (false, "NotRolledOut");
        let (done, moving) = ((false, "RolloutComplete"), (true, "RollingOut"));
        let fine = (false, "AsExpected");
        for (what, suspended, replicas, status, expected) in [
            ("new", false, 2, json!({}), [not_ready, moving, fine]),
            (
                "starting",
                false,
                2,
                status(2, 2, 2, 1, &rolling),
                [not_ready, moving, fine],
            ),
            ("at rest", false, 2, status(2, 2, 2, 2, &complete), [ready, done, fine]),
            (
                "older than its spec",
                false,
                2,
                status(1, 2, 2, 2, &complete),
                [not_ready, moving, fine],
            ),
            (
                "rolling, never fewer",
                false,
                2,
                status(2, 3, 1, 2, &rolling),
                [not_rolled_out, moving, fine],
            ),
            (
                "one lost later",
                false,
                2,
                status(2, 2, 2, 1, &complete),
                [not_ready, done, fine],
            ),
            (
                "growing",
                false,
                3,
                status(2, 2, 2, 2, &complete),
                [not_ready, moving, fine],
            ),
            (
                "going",
                true,
                0,
                status(2, 1, 1, 1, &complete),
                [(false, "Suspended"), moving, fine],
            ),
            (
                "suspended",
                true,
                0,
                status(2, 0, 0, 0, &json!([])),
                [(true, "Suspended"), done, fine],
            ),
            (
                "no replicas",
                false,
                0,
                status(2, 0, 0, 0, &complete),
                [(true, "NoReplicas"), done, fine],
            ),
            (
                "stuck",
                false,
                2,
                status(2, 3, 1, 2, &progress("False", "ProgressDeadlineExceeded")),
                [
                    not_rolled_out,
                    (false, "ProgressDeadlineExceeded"),
                    (true, "ProgressDeadlineExceeded"),
                ],
            ),
            (
                "no room",
                false,
                1,
                status(
                    2,
                    0,
                    0,
                    0,
                    &json!([{ "type": "ReplicaFailure", "status": "True", "reason": "FailedCreate" }]),
                ),
                [not_ready, moving, (true, "ReplicaFailure")],
            ),
        ] {
            let conditions = conditions(suspended, replicas, &status);
            let types = ["Ready", "Progressing", "Degraded"];
            let expected: Vec<_> = types.into_iter().zip(expected).map(|(t, (s, r))| (t, s, r)).collect();
            assert_eq!(conditions, expected, "{what}");
        }
    }
}
