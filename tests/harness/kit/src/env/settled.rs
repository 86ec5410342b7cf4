//! Creates validators, and waits until they have converged: all vote, are listed, and have loaded each other.

use std::time::Duration;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{Api, Patch, PatchParams, PostParams};
use serde_json::{Value, json};
use stellar_k8s::labels;
use stellar_k8s::util::clock;

use crate::{EIGHT, TestEnv, Validators, wait_for};

/// Time limit for a few validators to converge.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(120);
/// Time limit for the operator to repair a list.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(60);

impl TestEnv {
    /// Creates the first `count` validators and waits until they have converged. Their first pods load the complete
    /// list, which saves a rollout: the Secrets with the seeds are created only after all are listed. With
    /// `--restart live` there is no rollout to save.
    pub async fn create_converged(&self, validators: &Validators, count: usize) {
        if self.is_live {
            return self.cold_start(validators, count).await;
        }

        let names = &EIGHT[..count];
        // Without its Secret a pod gets an address, but cannot render its config.
        let nodes: Value = (1..=count).map(|number| validators.node(number)).collect();
        self.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": nodes }).to_string());
        for name in names {
            self.record_as_member(name).await;
        }
        let what = format!("{names:?} to be listed");
        wait_for(&what, CONVERGE_TIMEOUT, async || self.are_listed(names).then_some(())).await;

        let secrets = Api::<Secret>::namespaced(self.client.clone(), &self.namespace);
        for number in 1..=count {
            let secret = serde_json::from_value(validators.secret(number)).expect("a Secret");
            secrets.create(&PostParams::default(), &secret).await.expect("a seed");
        }
        self.wait_until_converged(names).await;

        // Wait until the operator has removed the `neverVoted` that `record_as_member` wrote: it treats such members
        // differently.
        for name in names {
            wait_for(
                &format!("the operator to record that {name} votes"),
                CONVERGE_TIMEOUT,
                async || {
                    let set = self.get(&format!("statefulset/{name}"))?;
                    let record = set["metadata"]["annotations"][labels::MEMBER].as_str()?;
                    let has_voted = !record.contains("neverVoted") && self.reason(name, "Voting")? == "PodReady";
                    (has_voted && self.reason(name, "PeersReady")? == "Loaded").then_some(())
                },
            )
            .await;
        }
    }

    /// Writes the operator's member annotation, so that a validator is listed before its peer port is open.
    async fn record_as_member(&self, name: &str) {
        let ip = wait_for(&format!("an address of {name}"), CONVERGE_TIMEOUT, async || {
            self.pod_ip(name)
        })
        .await;
        let address = format!("{ip}:11625");
        let now = clock::now();
        let record = json!({ "joined": now, "since": now, "address": address, "port": 11625, "neverVoted": true });
        let patch = Patch::Merge(json!({ "metadata": { "annotations": { labels::MEMBER: record.to_string() } } }));
        let sets = Api::<StatefulSet>::namespaced(self.client.clone(), &self.namespace);
        let patched = sets.patch(name, &PatchParams::default(), &patch).await;
        patched.expect("the record of a member");
    }

    /// Applies the first `count` validators as a user does, and waits until they have converged. With
    /// `--restart changed` each restarts once to load the others.
    pub async fn cold_start(&self, validators: &Validators, count: usize) {
        self.apply(&validators.manifests(1..=count));
        let names = &EIGHT[..count];
        if self.is_live {
            // A quorum may start before the last validator has a pod, and no restart then adds it to their configs.
            let what = format!("{names:?} to vote and be listed");
            wait_for(&what, CONVERGE_TIMEOUT, async || {
                (self.all_vote(names) && self.are_listed(names)).then_some(())
            })
            .await;
        } else {
            self.wait_until_converged(names).await;
        }
    }

    /// Creates the first `count` validators and waits until they have converged and no slot is in use.
    pub async fn create_stable_network(&self, validators: &Validators, count: usize) {
        self.create_converged(validators, count).await;
        self.wait_for_free_slots().await;
    }

    /// Waits until these validators vote, the list has exactly their current addresses, and each has loaded all
    /// others.
    pub async fn wait_until_converged(&self, validators: &[&str]) {
        self.wait_until_converged_within(validators, CONVERGE_TIMEOUT).await;
    }

    /// Like [`Self::wait_until_converged`], with another timeout.
    pub async fn wait_until_converged_within(&self, validators: &[&str], timeout: Duration) {
        let what = format!("{validators:?} to be connected");
        wait_for(&what, timeout, async || self.is_converged(validators).then_some(())).await;
    }

    fn is_converged(&self, validators: &[&str]) -> bool {
        let has_loaded_others = |name: &&str| {
            self.rendered_peers(name)
                .is_some_and(|peers| peers.len() + 1 == validators.len())
        };
        // Check the files before the list, which costs a request for each pod.
        self.all_vote(validators) && validators.iter().all(has_loaded_others) && self.are_listed(validators)
    }

    fn all_vote(&self, validators: &[&str]) -> bool {
        let voting = self.recorder().history().voting();
        validators.iter().all(|name| voting.contains(*name))
    }

    fn are_listed(&self, validators: &[&str]) -> bool {
        self.addresses(validators)
            .is_some_and(|addresses| self.peers() == addresses)
    }

    /// Waits until a validator has an Event with this reason whose message contains `text`.
    pub async fn wait_for_event(&self, validator: &str, reason: &str, text: &str) {
        let what = format!("an Event {reason} that contains {text:?}");
        wait_for(&what, CONVERGE_TIMEOUT, async || {
            let messages = self.events(validator, reason);
            messages.iter().any(|message| message.contains(text)).then_some(())
        })
        .await;
    }

    /// Sleeps, so that the caller can assert that nothing happened. Then damages the peer list and waits for the
    /// repair, which proves that the operator could have acted.
    pub async fn observe_idle_operator(&self, duration: Duration) {
        tokio::time::sleep(duration).await;

        let damage = r#"{"data":{"KNOWN_PEERS":"wrong"}}"#;
        self.kubectl(&["patch", "configmap/stellar-peers", "--type=merge", "-p", damage])
            .expect_success("damage the list");
        wait_for("the list to be repaired", REPAIR_TIMEOUT, async || {
            let list = self.get("configmap/stellar-peers")?;
            (list["data"]["KNOWN_PEERS"] != "wrong").then_some(())
        })
        .await;
    }

    /// Waits until no validator of this namespace holds a slot.
    pub async fn wait_for_free_slots(&self) {
        self.wait_for_free_slots_within(CONVERGE_TIMEOUT).await;
    }

    /// Like [`Self::wait_for_free_slots`], with another timeout.
    pub async fn wait_for_free_slots_within(&self, timeout: Duration) {
        wait_for("all slots to be free", timeout, async || {
            let leases = self.get("leases")?;
            let is_network_lease = |lease: &&Value| lease["metadata"]["labels"][labels::NETWORK].is_string();
            let has_no_slots = |lease: &Value| lease["metadata"]["annotations"][labels::SLOTS] == "[]";
            let mut network_leases = leases["items"].as_array()?.iter().filter(is_network_lease);
            network_leases.all(has_no_slots).then_some(())
        })
        .await;
    }
}
