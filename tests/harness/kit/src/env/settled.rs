//! Waits until validators are connected and until nothing is left to do.

use std::time::Duration;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{Api, Patch, PatchParams, PostParams};
use serde_json::{Value, json};
use stellar_k8s::labels;
use stellar_k8s::util::clock;

use crate::{EIGHT, TestEnv, Validators, wait_for};

/// Time limit for a few validators until none has a cause to restart.
const SETTLE: Duration = Duration::from_secs(120);
/// Time limit for the operator to repair a list.
const REPAIR: Duration = Duration::from_secs(60);

impl TestEnv {
    /// Creates the first `count` validators and waits until they have settled. Their first pods load the complete list,
    /// which saves a rollout.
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
        wait_for(&what, SETTLE, async || self.are_listed(names).then_some(())).await;
        let secrets = Api::<Secret>::namespaced(self.client.clone(), &self.namespace);
        for number in 1..=count {
            let secret = serde_json::from_value(validators.secret(number)).expect("a Secret");
            secrets.create(&PostParams::default(), &secret).await.expect("a seed");
        }
        self.wait_until_converged(names).await;
        // The operator treats a member that has never voted differently.
        for name in names {
            wait_for(
                &format!("the operator to record that {name} votes"),
                SETTLE,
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

    /// Writes the record with which the operator lists a validator whose pod does not serve yet.
    async fn record_as_member(&self, name: &str) {
        let ip = wait_for(&format!("an address of {name}"), SETTLE, async || self.pod_ip(name)).await;
        let (address, now) = (format!("{ip}:11625"), clock::now());
        let record = json!({ "joined": now, "since": now, "address": address, "port": 11625, "neverVoted": true });
        let patch = Patch::Merge(json!({ "metadata": { "annotations": { labels::MEMBER: record.to_string() } } }));
        let sets = Api::<StatefulSet>::namespaced(self.client.clone(), &self.namespace);
        let patched = sets.patch(name, &PatchParams::default(), &patch).await;
        patched.expect("the record of a member");
    }

    /// Applies the first `count` validators as a user does, and waits until they have settled. With `--restart changed`
    /// each restarts once to load the others.
    pub async fn cold_start(&self, validators: &Validators, count: usize) {
        self.apply(&validators.manifests(1..=count));
        let names = &EIGHT[..count];
        if self.is_live {
            // A quorum may start before the last validator has a pod, and no restart then adds it to their configs.
            let what = format!("{names:?} to vote and be listed");
            wait_for(&what, SETTLE, async || {
                (self.all_vote(names) && self.are_listed(names)).then_some(())
            })
            .await;
        } else {
            self.wait_until_converged(names).await;
        }
    }

    /// Creates the first `count` validators and waits until they have settled and no slot is in use.
    pub async fn create_stable_network(&self, validators: &Validators, count: usize) {
        self.create_converged(validators, count).await;
        self.wait_for_free_slots().await;
    }

    /// Waits until these validators vote, the list has exactly their current addresses, and each has loaded all
    /// others.
    pub async fn wait_until_converged(&self, validators: &[&str]) {
        self.wait_until_converged_within(validators, SETTLE).await;
    }

    /// Does the same as [`Self::settled`] with another time limit.
    pub async fn wait_until_converged_within(&self, validators: &[&str], patience: Duration) {
        let what = format!("{validators:?} to be connected");
        wait_for(&what, patience, async || self.is_settled(validators).then_some(())).await;
    }

    fn is_settled(&self, validators: &[&str]) -> bool {
        let others = |name: &&str| {
            self.rendered_peers(name)
                .is_some_and(|peers| peers.len() + 1 == validators.len())
        };
        // First the files: a request for each pod costs more.
        self.all_vote(validators) && validators.iter().all(others) && self.are_listed(validators)
    }

    fn all_vote(&self, validators: &[&str]) -> bool {
        let voting = self.recorder().history().voting();
        validators.iter().all(|name| voting.contains(*name))
    }

    fn are_listed(&self, validators: &[&str]) -> bool {
        self.addresses(validators)
            .is_some_and(|addresses| self.peers() == addresses)
    }

    /// Waits until a validator has an Event with this reason and these words.
    pub async fn wait_for_event(&self, validator: &str, reason: &str, words: &str) {
        let what = format!("an Event {reason} that says {words:?}");
        wait_for(&what, SETTLE, async || {
            let notes = self.events(validator, reason);
            notes.iter().any(|note| note.contains(words)).then_some(())
        })
        .await;
    }

    /// Waits for a time in which nothing may happen, so there is no condition to wait for. Afterwards the operator must
    /// still repair a changed list, which proves that it could have acted.
    pub async fn observe_idle_operator(&self, span: Duration) {
        tokio::time::sleep(span).await;
        let wrong = r#"{"data":{"KNOWN_PEERS":"wrong"}}"#;
        self.kubectl(&["patch", "configmap/stellar-peers", "--type=merge", "-p", wrong])
            .expect_success("a wrong list");
        wait_for("the list to be repaired", REPAIR, async || {
            let list = self.get("configmap/stellar-peers")?;
            (list["data"]["KNOWN_PEERS"] != "wrong").then_some(())
        })
        .await;
    }

    /// Waits until no validator of this namespace holds a slot.
    pub async fn wait_for_free_slots(&self) {
        self.wait_for_free_slots_within(SETTLE).await;
    }

    /// Does the same as [`Self::all_slots_free`] with another time limit.
    pub async fn wait_for_free_slots_within(&self, patience: Duration) {
        wait_for("all slots to be over", patience, async || {
            let leases = self.get("leases")?;
            let is_of_a_network = |lease: &&Value| lease["metadata"]["labels"][labels::NETWORK].is_string();
            let over = |lease: &Value| lease["metadata"]["annotations"][labels::SLOTS] == "[]";
            let mut of_networks = leases["items"].as_array()?.iter().filter(is_of_a_network);
            of_networks.all(over).then_some(())
        })
        .await;
    }
}
