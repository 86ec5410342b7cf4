//! Derives a validator's `Ready`, `Progressing` and `Degraded` conditions from its StatefulSet.
//!
//! No message includes a value that changes by itself, such as an age, so an idle validator causes no status writes.
//! Peer discovery separately reports whether the validator is voting and what its restart is waiting for.
//!
//! A `Finding` is a condition, built from its reason, its status as a boolean, and its message.

use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt as _;

use super::node::NodeReport;
use crate::controller::model::conditions::{Degraded, Finding, Progressing, Ready};
use crate::controller::model::diagnosis;
use crate::controller::model::quorum::is_suspended_but_needed;
use crate::controller::observe::convert;
use crate::crd::{Network, Publish, StellarNode};
use crate::kubernetes::stored::{built_from, runs};
use crate::{core_config, labels};

/// The desired and actual state of a validator. Despite the name, the validator need not be running.
#[derive(Debug)]
pub struct Running<'a> {
    /// The validator.
    pub node: &'a StellarNode,
    /// The desired number of pods.
    pub replicas: i32,
    /// The hash of the current spec.
    pub spec_hash: &'a str,
    /// The stored StatefulSet, or `None` if it does not exist yet.
    pub stored: Option<&'a StatefulSet>,
}

/// Returns the DNS name and peer port at which other pods can reach the validator.
pub fn endpoint(node: &StellarNode) -> Option<String> {
    let port = node.spec.validator_config.as_ref()?.peer_port();
    let host = labels::pod_host(&node.name_any(), &node.namespace()?);
    Some(format!("{host}.svc:{port}"))
}

/// Returns the number of a StatefulSet's pods that are Ready.
pub fn ready_replicas(stored: &StatefulSet) -> i32 {
    let status = stored.status.as_ref();
    status.and_then(|status| status.ready_replicas).unwrap_or(0)
}

/// Returns `true` if the StatefulSet's pods serve a history archive.
fn serves_history(stored: &StatefulSet) -> bool {
    let pod = stored.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
    let mut sidecars = pod.into_iter().flat_map(|pod| pod.init_containers.iter().flatten());
    let history = sidecars.find(|container| container.name == labels::HISTORY_CONTAINER);
    history.is_some_and(|history| convert::history_port(history.ports.as_deref()).is_some())
}

impl Running<'_> {
    /// Returns the validator's replica counts, endpoint and conditions.
    pub fn report(&self) -> NodeReport {
        let mut conditions = vec![self.ready(), self.progressing()];
        conditions.extend(self.missing_archive());

        NodeReport {
            storage: None,
            replicas: self
                .stored
                .and_then(|stored| stored.status.as_ref())
                .map_or(0, |status| status.replicas),
            ready_replicas: self.ready_replicas(),
            endpoint: endpoint(self.node),
            conditions,
        }
    }

    fn ready_replicas(&self) -> i32 {
        self.stored.map_or(0, ready_replicas)
    }

    fn ready(&self) -> Finding {
        let is_rolled_out = self.progressing().reason == Progressing::RolloutComplete.into();

        if is_suspended_but_needed(self.node) {
            let message = "the validator is suspended, and will stop once its group can keep a quorum without it";
            Finding::new(Ready::Suspended, false, message)
        } else if self.node.spec.suspended {
            // A suspended node is Ready once it has stopped. GitOps tools would take `False` for an unfinished rollout.
            let message = "the validator is suspended: its StatefulSet is scaled to 0, and its Service and storage \
                           are kept";
            Finding::new(Ready::Suspended, is_rolled_out, message)
        } else if self.ready_replicas() < self.replicas {
            Finding::new(Ready::PodNotReady, false, self.not_ready_message())
        } else if is_rolled_out {
            Finding::new(Ready::PodReady, true, "the pod is Ready")
        } else {
            let message = "the pod is Ready, but has not been updated to the current spec yet";
            Finding::new(Ready::NotRolledOut, false, message)
        }
    }

    fn not_ready_message(&self) -> String {
        match diagnosis::not_ready_hint(self.node) {
            Some(hint) => format!("the pod is not Ready: {hint}"),
            None => "the pod is not Ready".to_owned(),
        }
    }

    /// Warns if the pod template comes from an earlier release that gave private networks no history archive.
    ///
    /// The user has to act, because a running validator keeps its template until its spec changes.
    fn missing_archive(&self) -> Option<Finding> {
        let stored = self.stored?;
        let config = self.node.spec.validator_config.as_ref()?;
        let network = Network::parse(&self.node.spec.network);

        let has_or_needs_pod = runs(stored);
        let should_serve_history = has_or_needs_pod && core_config::publishes(config, &network) == Publish::Volume;
        // If the spec has changed, the pending update adds the archive anyway.
        let is_spec_applied = built_from(stored) == Some(self.spec_hash);
        let is_archive_missing = should_serve_history && is_spec_applied && !serves_history(stored);
        if !is_archive_missing {
            return None;
        }

        let message = "the pod template is from an older operator version and has no history archive, which \
                       stellar-core needs in order to start: set validatorConfig.history.publish to Volume to restart \
                       the validator with an archive";
        Some(Finding::new(Degraded::NoArchive, true, message).warning())
    }

    fn progressing(&self) -> Finding {
        let Some(stored) = self.stored else {
            return Finding::new(Progressing::Creating, true, "the StatefulSet is being created");
        };

        let status = stored.status.clone().unwrap_or_default();
        let controller_has_seen_spec = status.observed_generation >= stored.metadata.generation;
        let has_new_revision = status.current_revision != status.update_revision;
        let is_updated_manually = convert::leaves_updates_to_a_person(stored);
        // With `OnDelete`, `currentRevision` never catches up, so only the pod count shows that an update is complete.
        let has_outdated_pod = has_new_revision && status.updated_replicas.unwrap_or(0) < self.replicas;

        let is_replacing_pod = has_new_revision && !is_updated_manually;
        if !controller_has_seen_spec || status.replicas != self.replicas || is_replacing_pod {
            Finding::new(Progressing::RollingOut, true, "waiting for the pod to become ready")
        } else if has_outdated_pod {
            let message = "the StatefulSet's updateStrategy does not replace the pod automatically: delete the pod to \
                           update it, which halts the network meanwhile if the quorum needs this validator";
            Finding::new(Progressing::WaitsForPerson, false, message)
        } else if self.replicas > 0 && built_from(stored) != Some(self.spec_hash) {
            let message = "the spec has changed, and the validator is waiting for a restart slot";
            Finding::new(Progressing::WaitsForTurn, false, message)
        } else {
            Finding::new(Progressing::RolloutComplete, false, "the pod matches the spec")
        }
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::apps::v1::StatefulSetUpdateStrategy;
    use serde_json::{Value, json};

    use super::*;
    use crate::controller::resources;

    fn report(node: &StellarNode, replicas: i32, stored: &StatefulSet) -> NodeReport {
        let running = Running {
            node,
            replicas,
            spec_hash: &resources::spec_hash(&node.spec),
            stored: Some(stored),
        };
        running.report()
    }

    fn node(suspended: bool) -> StellarNode {
        serde_json::from_value(json!({
            "apiVersion": labels::API_VERSION, "kind": labels::KIND,
            "metadata": { "name": "validator-1", "namespace": "stellar" },
            "spec": {
                "nodeType": "Validator", "network": "testnet", "version": "1", "suspended": suspended,
                "validatorConfig": { "seedSecretRef": "seed" },
            },
        }))
        .unwrap()
    }

    fn stored_with(hash: &str, status: &Value) -> StatefulSet {
        serde_json::from_value(json!({
            "metadata": { "generation": 2 },
            "spec": {
                "selector": {}, "serviceName": "s",
                "template": { "metadata": { "annotations": { labels::SPEC_HASH: hash } } },
            },
            "status": status,
        }))
        .unwrap()
    }

    fn told(node: &StellarNode, replicas: i32, hash: &str, status: &Value) -> Vec<(&'static str, bool, &'static str)> {
        let report = report(node, replicas, &stored_with(hash, status));
        let finding = |one: Finding| (one.condition().as_str(), one.status, one.reason.as_str());
        report.conditions.into_iter().map(finding).collect()
    }

    #[test]
    fn what_it_does_follows_from_its_stateful_set() {
        let runs = node(false);
        let hash = resources::spec_hash(&runs.spec);
        let status = |generation: i64, replicas: i32, ready: i32, update: &str| {
            json!({
                "observedGeneration": generation, "replicas": replicas, "readyReplicas": ready,
                "currentRevision": "a", "updateRevision": update,
            })
        };
        for (hash, status, ready, progressing) in [
            (
                hash.as_str(),
                status(2, 1, 1, "a"),
                (true, "PodReady"),
                (false, "RolloutComplete"),
            ),
            (
                &hash,
                status(2, 1, 0, "a"),
                (false, "PodNotReady"),
                (false, "RolloutComplete"),
            ),
            (
                &hash,
                status(2, 0, 0, "a"),
                (false, "PodNotReady"),
                (true, "RollingOut"),
            ),
            (
                &hash,
                status(2, 1, 1, "b"),
                (false, "NotRolledOut"),
                (true, "RollingOut"),
            ),
            (
                &hash,
                status(1, 1, 1, "a"),
                (false, "NotRolledOut"),
                (true, "RollingOut"),
            ),
            (
                "of-before",
                status(2, 1, 1, "a"),
                (false, "NotRolledOut"),
                (false, "WaitsForTurn"),
            ),
        ] {
            let expected = [
                ("Ready", ready.0, ready.1),
                ("Progressing", progressing.0, progressing.1),
            ];
            assert_eq!(told(&runs, 1, hash, &status), expected, "{status}");
        }
        for (updated, reason) in [(0, "WaitsForPerson"), (1, "RolloutComplete")] {
            let mut status = status(2, 1, 1, "b");
            status["updatedReplicas"] = json!(updated);
            let mut stored = stored_with(&hash, &status);
            stored.spec.as_mut().unwrap().update_strategy = Some(StatefulSetUpdateStrategy {
                type_: Some("OnDelete".to_owned()),
                rolling_update: None,
            });
            let report = report(&runs, 1, &stored);
            assert_eq!(report.conditions[1].reason.as_str(), reason);
        }
        let expected = |what| {
            [
                ("Ready", what != "RollingOut", "Suspended"),
                ("Progressing", what == "RollingOut", what),
            ]
        };
        assert_eq!(
            told(&node(true), 0, &hash, &status(2, 1, 1, "a")),
            expected("RollingOut")
        );
        assert_eq!(
            told(&node(true), 0, "of-before", &status(2, 0, 0, "a")),
            expected("RolloutComplete")
        );
    }

    #[test]
    fn a_pod_template_of_a_version_without_archives_is_named_with_the_way_out() {
        let mut private = node(false);
        private.spec.network = "Private ; 2026".to_owned();
        let hash = resources::spec_hash(&private.spec);
        let status = json!({ "observedGeneration": 2, "replicas": 1, "currentRevision": "a", "updateRevision": "a" });
        let of_status = |node: &StellarNode, hash: &str, containers: &Value, status: &Value| {
            let mut stored = serde_json::to_value(stored_with(hash, status)).unwrap();
            stored["spec"]["replicas"] = status["replicas"].clone();
            stored["spec"]["template"]["spec"] = json!({ "containers": [], "initContainers": containers });
            let stored = serde_json::from_value(stored).unwrap();
            let report = report(node, 1, &stored);
            report
                .conditions
                .into_iter()
                .find(|one| one.reason == Degraded::NoArchive.into())
        };
        let degraded = |node: &StellarNode, hash: &str, containers: &Value| of_status(node, hash, containers, &status);
        let (none, port) = (json!([]), json!([{ "name": "history", "containerPort": 11629 }]));
        let served = json!([{ "name": "history", "image": "o", "ports": port }]);
        let told = degraded(&private, &hash, &none).unwrap();
        assert!(
            told.warns && told.message.contains("history.publish to Volume"),
            "{}",
            told.message
        );
        assert_eq!(degraded(&private, &hash, &served), None);
        assert_eq!(
            degraded(&private, "of-before", &none),
            None,
            "its new template waits for its slot"
        );
        let stopped = json!({ "observedGeneration": 2, "replicas": 0, "currentRevision": "a", "updateRevision": "a" });
        assert_eq!(
            of_status(&private, &hash, &none, &stopped),
            None,
            "it gets the present template before it runs"
        );
        let public = node(false);
        assert_eq!(degraded(&public, &resources::spec_hash(&public.spec), &none), None);
    }

    #[test]
    fn a_pod_that_is_not_ready_has_the_cause_that_discovery_found() {
        for (reason, expected) in [
            (
                "VolumeFull",
                "the pod is not Ready: see the condition StorageHealthy (the volume is full)",
            ),
            ("BytesLow", "the pod is not Ready"),
            ("OfALaterRelease", "the pod is not Ready"),
        ] {
            let mut node = node(false);
            let conditions = json!([{ "type": "StorageHealthy", "status": "False", "reason": reason }]);
            node.status = serde_json::from_value(json!({ "conditions": conditions })).unwrap();
            let stored = stored_with("", &json!({ "replicas": 1 }));
            assert_eq!(report(&node, 1, &stored).conditions[0].message, expected);
        }
    }

    #[test]
    fn it_is_reached_at_the_name_of_its_pod() {
        let endpoint = endpoint(&node(false));
        assert_eq!(
            endpoint.as_deref(),
            Some("validator-1-0.validator-1-headless.stellar.svc:11625")
        );
    }
}
