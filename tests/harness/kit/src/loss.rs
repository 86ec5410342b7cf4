//! Deletes pods of six validators at once and counts the operator's restarts that follow.

use std::ops::RangeInclusive;
use std::time::Duration;

use serde_json::json;

use crate::{Options, SIX, TestEnv, Validators, wait_for};

/// A scenario in which pods of a group of six validators are deleted at once.
#[derive(Debug)]
pub struct PodLoss {
    /// How many of the six validators lose their pods.
    pub lost: usize,
    /// Whether their pods dial the members of their list while they run. Pods of earlier releases do not.
    pub dials_peers: bool,
    /// The delay in seconds with which kubelets read ConfigMaps.
    pub read_late: Option<&'static str>,
    /// How long to wait to be sure that no restart follows. It must exceed every wait of the operator, including
    /// `--restart-fuse`, which delays the restart of validators that were restarted when the network was new.
    pub calm: Duration,
    /// Time limit for six validators to be connected.
    pub patience: Duration,
}

impl PodLoss {
    /// Deletes the pods, and checks how many restarts the operator needs until the group is connected and idle again.
    pub async fn assert_restart_count(&self, name: &str, options: Options, allowed: RangeInclusive<usize>) {
        let env = TestEnv::start(name, options).await;
        env.apply(&self.manifests());
        // A pod votes only while it is connected.
        let connected = async || {
            let voting = env.recorder().history().voting();
            let addresses = env.addresses(&SIX)?;
            (env.peers() == addresses && SIX.iter().all(|name| voting.contains(*name))).then_some(())
        };
        wait_for("six validators to be connected", self.patience, connected).await;
        env.wait_for_free_slots_within(self.patience).await;
        // Wait until the restarts for the first lists are done, so that only those for the loss count.
        tokio::time::sleep(self.calm).await;
        env.wait_for_free_slots_within(self.patience).await;

        // Count by the operator's log: Kubernetes itself may replace a pod more than once after such a loss.
        let operator_restarts = || env.log().matches("reason=\"Restarting\"").count();
        let restarts_before = operator_restarts();
        let old_addresses = env.addresses(&SIX).expect("six addresses");

        let pods: Vec<String> = SIX[..self.lost].iter().map(|name| format!("pod/{name}-0")).collect();
        let mut delete = vec!["delete", "--wait=false"];
        delete.extend(pods.iter().map(String::as_str));
        env.kubectl(&delete).expect_success("delete");
        wait_for("new addresses", Duration::from_secs(60), async || {
            let peers = env.peers();
            (peers.len() == 6 && peers.intersection(&old_addresses).count() == 6 - self.lost).then_some(())
        })
        .await;
        wait_for("the group to be connected again", self.patience, connected).await;
        env.wait_for_free_slots_within(self.patience).await;
        let pod_counts = env.recorder().history().pod_counts();
        env.observe_idle_operator(self.calm).await;

        let history = env.recorder().history();
        assert_eq!(
            history.pod_counts(),
            pod_counts,
            "a pod was replaced in the idle group:\n{history}"
        );
        assert!(connected().await.is_some(), "the group did not stay connected");
        let restarts = operator_restarts() - restarts_before;
        println!("{name}: {} of six lost, {restarts} restarts", self.lost);
        assert!(
            allowed.contains(&restarts),
            "{restarts} restarts, expected {allowed:?}:\n{history}"
        );
    }

    fn manifests(&self) -> String {
        let validators = Validators::new(6);
        let nodes = (1..=6).map(|number| {
            let mut node = validators.node(number);
            let mut annotations = json!({ "test.stellar.org/dials-peers": self.dials_peers.to_string() });
            if let Some(seconds) = self.read_late {
                annotations["test.stellar.org/read-late"] = json!(seconds);
            }
            node["spec"]["podAnnotations"] = annotations;
            node
        });
        let secrets = (1..=6).map(|number| validators.secret(number));
        let items: Vec<_> = secrets.chain(nodes).collect();
        json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string()
    }
}
