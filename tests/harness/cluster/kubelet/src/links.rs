//! Computes which validators are connected, so that a simulated one votes only if a real one would.
//!
//! A validator dials the addresses that its rendered config and its peer database had at its start. If its pod says so
//! (`stellar.org/dials-peers`), it also dials every member of its list while it runs. It is connected to each validator
//! that it dials or that dials it, as long as both pods live. It starts to vote once it reaches, over serving pods,
//! most pods of its network and list that have rendered their config, itself included, and these contain a quorum of
//! its set. It stops some time after that quorum is gone. A key that it has never reached, and that no StellarNode of
//! its group has, votes outside of the cluster: a test may create fewer validators than a set names.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Pod;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;

use crate::ledgers::{self, QuorumSet};
use crate::{keypair, neighbours, now, status};

/// The condition of a pod that the stage `pod-voting` waits for.
const CONDITION: &str = "test.stellar.org/Connected";
/// The init container that renders a validator's config.
pub(crate) const RENDERS: &str = "render-config";

/// The init container that may change that config.
pub(crate) const AWAITS: &str = "await-ledger";

/// How long a pod stays Ready without a quorum. A real one does for up to 45 s.
const STALE: Duration = Duration::from_secs(15);

/// Quorums and ledgers cost the square of a network's size, so larger networks have none.
pub(crate) const LARGEST: usize = 32;
/// The label of validators' pods with the list that they mount.
const LIST: &str = "stellar.org/peers";
/// The annotation of pods whose `health` container makes stellar-core dial the members of its list.
const DIALS: &str = "stellar.org/dials-peers";
/// With the value `false`, a pod is one of an earlier version, without that.
const EARLIER: &str = "test.stellar.org/dials-peers";
const RETRY: Duration = Duration::from_millis(300);

/// Namespace and name of a pod, because its volume outlives the pod.
type Key = Arc<(String, String)>;

#[derive(Debug)]
struct Node {
    key: Key,
    /// Namespace, list and network.
    group: (String, String, String),
    /// Its addresses by IP and by name.
    addresses: [Arc<str>; 2],
    dials: HashSet<Arc<str>>,
    dials_members: bool,
    serves: bool,
    /// The uids of the pods that it is connected to.
    met: Vec<Arc<str>>,
    /// Pods with the same number reach each other.
    part: usize,
    directory: PathBuf,
    public_key: Option<String>,
    /// Its `[QUORUM_SET]`, if its pod compares ledgers.
    trust: Option<QuorumSet>,
    /// The public keys of the StellarNodes of its group, when it started.
    neighbours: HashSet<String>,
    /// Since when it has been Ready without a quorum.
    alone_since: Option<Instant>,
}

impl Node {
    fn dials(&self, other: &Self) -> bool {
        let is_member = self.group.1 == other.group.1;
        (self.dials_members && is_member) || other.addresses.iter().any(|address| self.dials.contains(address))
    }
}

#[derive(Debug, Default)]
struct State {
    /// The living pods that have rendered their config, by uid.
    nodes: BTreeMap<Arc<str>, Node>,
    /// The last address at which each validator met each other.
    databases: HashMap<Key, HashMap<Key, Arc<str>>>,
    connected: BTreeSet<Arc<str>>,
    /// The public keys that each validator has ever reached, or had as neighbours.
    reached: HashMap<Key, HashSet<String>>,
    /// The number of the last part.
    parts: usize,
    /// Whether a pod may have become connected.
    has_changed: bool,
}

/// The pods of all validators.
#[derive(Clone, Debug, Default)]
pub(crate) struct Links(Arc<Mutex<State>>);

impl Links {
    /// Handles a changed pod; `directory` has its volumes.
    pub(crate) fn see(&self, client: &Client, pod: &Pod, directory: &Path) {
        let awaits = status::of(pod, AWAITS).is_some() && !status::succeeded(pod, AWAITS);
        if awaits || !status::succeeded(pod, RENDERS) {
            return;
        }
        if pod.metadata.deletion_timestamp.is_some() {
            self.forget(pod);
            return;
        }
        let Ok(mut state) = self.0.lock() else { return };
        state.note(pod, directory);
        state.publish(client);
    }

    /// Takes Ready back from pods without a quorum, until the process ends.
    pub(crate) async fn expire(self, client: Client) {
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            if let Ok(mut state) = self.0.lock() {
                state.publish(&client);
            }
        }
    }

    /// Handles a deleted pod: its connections end.
    pub(crate) fn forget(&self, pod: &Pod) {
        if let (Ok(mut state), Some(uid)) = (self.0.lock(), pod.uid()) {
            state.disconnect(&uid);
            state.has_changed |= state.nodes.remove(&*uid).is_some();
            state.connected.remove(&*uid);
        }
    }
}

impl State {
    fn publish(&mut self, client: &Client) {
        let begin = self.newly_connected().into_iter().map(|pod| (pod, true));
        for ((uid, key), votes) in begin.chain(self.expired().into_iter().map(|pod| (pod, false))) {
            let (namespace, name) = &*key;
            let api = Api::namespaced(client.clone(), namespace);
            tokio::spawn(publish(api, name.clone(), uid, votes));
        }
    }

    fn expired(&mut self) -> Vec<(Arc<str>, Key)> {
        let is_over = |since: &mut Instant| since.elapsed() > STALE;
        let mut expired = Vec::new();
        for (uid, node) in &mut self.nodes {
            if node.alone_since.take_if(is_over).is_some() && self.connected.remove(uid) {
                expired.push((Arc::clone(uid), Arc::clone(&node.key)));
            }
        }
        expired
    }

    /// The serving pods that are in no quorum of those that they reach. The others close a ledger.
    fn without_quorum(&mut self) -> HashSet<Arc<str>> {
        let mut parts: HashMap<usize, Vec<(&Arc<str>, &Node)>> = HashMap::new();
        for (uid, node) in self.nodes.iter().filter(|(_, node)| node.serves) {
            parts.entry(node.part).or_default().push((uid, node));
        }
        let mut without = HashSet::new();
        for mut part in parts.into_values().filter(|part| part.len() <= LARGEST) {
            if part.iter().all(|(_, node)| node.trust.is_none()) {
                continue;
            }
            let keys = |part: &[(&Arc<str>, &Node)]| -> HashSet<String> {
                part.iter().filter_map(|(_, node)| node.public_key.clone()).collect()
            };
            let mut known = keys(&part);
            known.extend(
                part.iter()
                    .filter_map(|(_, node)| self.reached.get(&node.key))
                    .flatten()
                    .cloned(),
            );
            known.extend(part.iter().flat_map(|(_, node)| &node.neighbours).cloned());
            for (_, node) in &part {
                self.reached.insert(Arc::clone(&node.key), known.clone());
            }
            loop {
                let present = keys(&part);
                let absent: HashSet<&str> = known.difference(&present).map(String::as_str).collect();
                let lacks = |node: &Node| node.trust.as_ref().is_some_and(|set| !set.is_met_without(&absent));
                let Some(place) = part.iter().position(|(_, node)| lacks(node)) else {
                    break;
                };
                without.insert(Arc::clone(part.remove(place).0));
            }
            ledgers::close(
                &part
                    .iter()
                    .map(|(_, node)| node.directory.as_path())
                    .collect::<Vec<_>>(),
            );
        }
        without
    }

    fn note(&mut self, pod: &Pod, directory: &Path) {
        let (Some(uid), Some(status)) = (pod.uid(), pod.status.as_ref()) else {
            return;
        };
        let containers = status.container_statuses.iter().flatten();
        let serves = status.container_statuses.is_some() && containers.clone().all(|container| container.ready);
        if !self.nodes.contains_key(&*uid) {
            let Some(node) = self.node(pod, directory) else { return };
            self.nodes.insert(Arc::from(&*uid), node);
            self.has_changed = true;
        }
        match (self.nodes.get(&*uid).is_some_and(|node| node.serves), serves) {
            (false, true) => self.connect(&uid),
            (true, false) => self.disconnect(&uid),
            (true, true) | (false, false) => {}
        }
    }

    /// A pod that does not serve yet, from its rendered config.
    fn node(&self, pod: &Pod, directory: &Path) -> Option<Node> {
        let (config, key) = (config(directory)?, key_of(pod));
        let port = config
            .get("PEER_PORT")
            .and_then(toml::Value::as_integer)
            .unwrap_or(11625);
        let peers = ["KNOWN_PEERS", "PREFERRED_PEERS"]
            .into_iter()
            .filter_map(|name| config.get(name)?.as_array());
        // A trailing dot only makes the same name absolute.
        let mut dials: HashSet<Arc<str>> = peers
            .flatten()
            .filter_map(|peer| Some(peer.as_str()?.replace(".:", ":").into()))
            .collect();
        dials.extend(self.databases.get(&key).into_iter().flat_map(HashMap::values).cloned());
        let (namespace, name) = &*key;
        let headless = name.strip_suffix("-0").unwrap_or(name);
        let host = format!("{name}.{headless}-headless.{namespace}.svc.cluster.local:{port}");
        let ip = pod.status.as_ref().and_then(|status| status.pod_ip.as_deref());
        let passphrase = config.get("NETWORK_PASSPHRASE").and_then(toml::Value::as_str);
        let list = pod.labels().get(LIST).cloned().unwrap_or_default();
        Some(Node {
            group: (namespace.clone(), list, passphrase.unwrap_or_default().to_owned()),
            addresses: [format!("{}:{port}", ip.unwrap_or_default()).into(), host.into()],
            dials,
            dials_members: pod.annotations().contains_key(DIALS)
                && pod.annotations().get(EARLIER).is_none_or(|value| value != "false"),
            serves: false,
            met: Vec::new(),
            part: 0,
            directory: directory.to_owned(),
            public_key: config
                .get("NODE_SEED")
                .and_then(|seed| keypair::public_key(seed.as_str()?)),
            trust: status::of(pod, AWAITS).and_then(|_| trust(&config)),
            neighbours: neighbours::read(directory),
            alone_since: None,
            key,
        })
    }

    /// A pod begins to serve: it meets all that it dials and all that dial it.
    fn connect(&mut self, uid: &str) {
        let Some((uid, mut node)) = self.nodes.remove_entry(uid) else {
            return;
        };
        self.parts += 1;
        node.part = self.parts;
        node.serves = true;
        let mut joined = BTreeSet::new();
        for (other_uid, other) in self.nodes.iter_mut().filter(|(_, other)| other.serves) {
            if node.group.2 == other.group.2 && (node.dials(other) || other.dials(&node)) {
                node.met.push(Arc::clone(other_uid));
                other.met.push(Arc::clone(&uid));
                joined.insert(other.part);
                for (one, other) in [(&node, &*other), (other, &node)] {
                    let database = self.databases.entry(Arc::clone(&one.key)).or_default();
                    database.insert(Arc::clone(&other.key), Arc::clone(&other.addresses[0]));
                }
            }
        }
        for other in self.nodes.values_mut().filter(|other| joined.contains(&other.part)) {
            other.part = node.part;
        }
        self.nodes.insert(uid, node);
        self.has_changed = true;
    }

    /// A pod serves no more: who reached others over it may not reach them now.
    fn disconnect(&mut self, uid: &str) {
        let Some(node) = self.nodes.get_mut(uid).filter(|node| node.serves) else {
            return;
        };
        node.serves = false;
        node.part = 0;
        let mut left = std::mem::take(&mut node.met);
        for other in &left {
            if let Some(other) = self.nodes.get_mut(other) {
                other.met.retain(|met| **met != *uid);
            }
        }
        let mut numbered = BTreeSet::new();
        while let Some(first) = left.pop() {
            if numbered.contains(&first) {
                continue;
            }
            self.parts += 1;
            let mut reached = vec![first];
            while let Some(next) = reached.pop() {
                if let Some(node) = self.nodes.get_mut(&next).filter(|_| numbered.insert(Arc::clone(&next))) {
                    node.part = self.parts;
                    reached.extend(node.met.iter().cloned());
                }
            }
        }
        self.has_changed = true;
    }

    /// The pods that reach most of their group for the first time.
    fn newly_connected(&mut self) -> Vec<(Arc<str>, Key)> {
        if !std::mem::take(&mut self.has_changed) {
            return Vec::new();
        }
        let without_quorum = self.without_quorum();
        for (uid, node) in &mut self.nodes {
            let is_alone = without_quorum.contains(uid) && self.connected.contains(uid);
            node.alone_since = is_alone.then(|| node.alone_since.unwrap_or_else(Instant::now));
        }
        let (mut all, mut reached) = (HashMap::new(), HashMap::new());
        for node in self.nodes.values() {
            *all.entry(&node.group).or_insert(0) += 1;
            *reached.entry((&node.group, node.part)).or_insert(0) += i32::from(node.serves);
        }
        let is_connected = |node: &Node| node.serves && 2 * reached[&(&node.group, node.part)] > all[&node.group];
        let new = self.nodes.iter().filter(|(uid, node)| {
            !self.connected.contains(*uid) && !without_quorum.contains(*uid) && is_connected(node)
        });
        let new: Vec<(Arc<str>, Key)> = new
            .map(|(uid, node)| (Arc::clone(uid), Arc::clone(&node.key)))
            .collect();
        self.connected.extend(new.iter().map(|(uid, _)| Arc::clone(uid)));
        new
    }
}

fn key_of(pod: &Pod) -> Key {
    Key::new((pod.namespace().unwrap_or_default(), pod.name_any()))
}

fn config(directory: &Path) -> Option<toml::Table> {
    let config = std::fs::read_to_string(directory.join("volumes/config/stellar-core.cfg"));
    config.unwrap_or_default().parse().ok()
}

fn trust(config: &toml::Table) -> Option<QuorumSet> {
    Some(QuorumSet::of(config.get("QUORUM_SET")?.as_table()?))
}

/// Writes the condition, and takes Ready back with it; retries until that works or the pod is replaced or deleted.
async fn publish(api: Api<Pod>, name: String, uid: Arc<str>, votes: bool) {
    let (kinds, status): (&[&str], _) = match votes {
        true => (&[CONDITION], "True"),
        false => (&[CONDITION, "Ready", "ContainersReady"], "False"),
    };
    let condition = |kind: &&str| json!({ "type": kind, "status": status, "lastTransitionTime": now() });
    let conditions: Vec<_> = kinds.iter().map(condition).collect();
    let patch = json!({ "metadata": { "uid": &*uid }, "status": { "conditions": conditions } });
    loop {
        let patched = api
            .patch_status(&name, &PatchParams::default(), &Patch::Strategic(&patch))
            .await;
        match patched {
            Ok(_) => return,
            Err(kube::Error::Api(status)) if status.code == 404 || status.code == 409 => return,
            Err(error) => tracing::debug!(pod = name, %error, "publishing again that it is connected"),
        }
        tokio::time::sleep(RETRY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A validator that dials the ones with these names.
    fn node(name: &str, dials: &[&str]) -> Node {
        Node {
            key: Key::new(("ns".to_owned(), name.to_owned())),
            group: Default::default(),
            addresses: [name.into(), format!("{name}.example.org").into()],
            dials: dials.iter().map(|name| Arc::from(*name)).collect(),
            dials_members: false,
            serves: false,
            met: Vec::new(),
            part: 0,
            directory: PathBuf::new(),
            public_key: Some(name.to_owned()),
            trust: None,
            neighbours: HashSet::new(),
            alone_since: None,
        }
    }

    fn new(state: &mut State) -> Vec<String> {
        let new = state.newly_connected();
        new.iter().map(|(uid, _)| uid.to_string()).collect()
    }

    #[test]
    fn the_first_pod_waits_for_the_neighbours_that_its_quorum_needs() {
        for (neighbours, needed) in [("a", 1), ("a b", 1), ("a b c", 2), ("a b c d", 3)] {
            let mut state = State::default();
            let ready = ["a", "b", "c"].map(|name| {
                let set = QuorumSet::of(&r#"VALIDATORS=["a", "b", "c", "d"]"#.parse().unwrap());
                let mut own = node(name, &["a"]);
                // The pod of an early release compares no ledgers, and its vote counts too.
                own.trust = (name != "b" || needed == 3).then_some(set);
                own.neighbours = neighbours.split(' ').map(str::to_owned).collect();
                state.nodes.insert(name.into(), own);
                state.connect(name);
                new(&mut state).len()
            });
            assert!(ready[..needed - 1].iter().all(|count| *count == 0), "{neighbours}");
            assert_eq!(ready[needed - 1], needed, "{neighbours}");
        }
    }

    #[test]
    fn a_validator_is_connected_once_it_reaches_most_others() {
        let mut state = State::default();
        for (name, dials) in [("a", &["b"][..]), ("b", &[]), ("c", &["b"]), ("d", &[]), ("e", &["d"])] {
            state.nodes.insert(name.into(), node(name, dials));
        }
        state.connect("a");
        state.connect("c");
        assert_eq!(new(&mut state), [""; 0], "nobody reaches another one");
        state.connect("b");
        assert_eq!(new(&mut state), ["a", "b", "c"], "over the second");
        state.connect("d");
        state.connect("e");
        assert_eq!(new(&mut state), [""; 0], "two of five reach each other");
        assert_eq!(state.databases[&state.nodes["b"].key].len(), 2);

        state.disconnect("b");
        state.nodes.remove("b");
        state.nodes.remove("a");
        let parts = ["c", "d", "e"].map(|name| state.nodes[name].part);
        assert!(parts[0] != parts[1] && parts[1] == parts[2], "{parts:?}");
        assert_eq!(new(&mut state), ["d", "e"], "two of three that are left");
    }
}
