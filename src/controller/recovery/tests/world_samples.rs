//! The objects of one simulated network, and what people do to them.

use std::collections::BTreeMap;

use crate::controller::model::ledger_note::{LedgerReason, Note};
use crate::controller::model::options::{Options, RestartMode};
use crate::controller::model::snapshot::{LastRestart, MemberRecord, PublishedList, SlotLease};
use crate::controller::model::starts::Stage;
use crate::controller::model::volumes::LedgerRecord;
use crate::crd::QuorumStatus;
use crate::ledger::Ledger;
use crate::ledger::marker::Marker;

/// Seconds of one step, in which a quorum closes one ledger.
pub(super) const TICK: i64 = 5;

/// The keys of a quorum set with a threshold of 67 %.
pub(super) type Keys = Vec<String>;

/// The content of a volume.
#[derive(Clone, Debug, Default)]
pub(super) struct Data {
    /// Its last ledger, as an index of [`World::ledgers`].
    pub(super) tip: usize,
    pub(super) marker: Option<Marker>,
    /// The key and the quorum set of its saved vote for the open ledger.
    pub(super) vote: Option<(String, Keys)>,
}

#[derive(Clone, Debug)]
pub(super) struct Claim {
    pub(super) uid: String,
    pub(super) created: i64,
    pub(super) record: Option<LedgerRecord>,
    pub(super) data: Data,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Template {
    /// `None` for a pod that only reports its key.
    pub(super) set: Option<Keys>,
    pub(super) version: u32,
    pub(super) volume: String,
    pub(super) restarts: usize,
}

#[derive(Clone, Debug)]
pub(super) struct Pod {
    pub(super) uid: String,
    pub(super) template: Template,
    /// The key that it read, and when.
    pub(super) rendered: Option<(String, i64)>,
    pub(super) stage: Stage,
    /// The quorum set of its stellar-core, and when that started.
    pub(super) core: Option<(Keys, i64)>,
    pub(super) closed: Option<i64>,
    pub(super) voting_since: Option<i64>,
    pub(super) silent_since: i64,
}

/// A StellarNode with its StatefulSet and pod.
#[derive(Clone, Debug, Default)]
pub(super) struct Node {
    pub(super) uid: String,
    pub(super) created: i64,
    pub(super) suspended: bool,
    pub(super) version: u32,
    pub(super) approved: Option<String>,
    pub(super) request: Option<String>,
    pub(super) public_key: Option<String>,
    pub(super) quorum: Option<QuorumStatus>,
    pub(super) held: String,
    pub(super) is_joined: bool,
    pub(super) note: Option<Note>,
    pub(super) template: Option<Template>,
    pub(super) replicas: i32,
    pub(super) member: Option<MemberRecord>,
    pub(super) last_restart: Option<LastRestart>,
    pub(super) given_back: Option<jiff::Timestamp>,
    pub(super) pod: Option<Pod>,
}

/// What has the name of one validator.
#[derive(Clone, Debug, Default)]
pub(super) struct Place {
    /// The public key of the seed in its Secret.
    pub(super) key: String,
    pub(super) node: Option<Node>,
    pub(super) claim: Option<Claim>,
    pub(super) backup: Option<Claim>,
}

#[derive(Debug)]
pub(super) struct World {
    pub(super) now: i64,
    pub(super) places: Vec<Place>,
    /// The quorum set that a person wrote; `None` where the operator generates it.
    pub(super) written: Option<Keys>,
    pub(super) is_ephemeral: bool,
    /// Whether the saved messages have gaps, so that a follower catches up only while ledgers close.
    pub(super) has_gaps: bool,
    /// The number and the parent of each ledger that was ever closed. Its index is its hash.
    pub(super) ledgers: Vec<(u32, usize)>,
    pub(super) list: Option<PublishedList>,
    pub(super) lease: Option<SlotLease>,
    pub(super) options: Options,
    /// Every n-th write of the operator fails.
    pub(super) fails_every: Option<usize>,
    pub(super) has_operator: bool,
    /// Each reason that the condition `Ledger` has had.
    pub(super) reasons: Vec<LedgerReason>,
    /// The validator of each order that was given.
    pub(super) orders: Vec<usize>,
    serial: usize,
}

pub(super) fn name(index: usize) -> String {
    format!("v{index}")
}

impl World {
    /// Validators that are applied at once, and have voted for a while.
    pub(super) fn network(count: usize, is_written: bool) -> Self {
        let mut world = Self::applied(count, is_written);
        world.run(30);
        assert!(world.all_vote(), "{world:#?}");
        world
    }

    pub(super) fn applied(count: usize, is_written: bool) -> Self {
        let keys: Keys = (0..count).map(|index| format!("K{index}")).collect();
        let place = |key: &String| Place {
            key: key.clone(),
            ..Place::default()
        };
        let mut world = Self {
            now: 0,
            places: keys.iter().map(place).collect(),
            written: is_written.then_some(keys),
            is_ephemeral: false,
            has_gaps: false,
            ledgers: vec![(1, 0)],
            list: None,
            lease: None,
            options: Options {
                restart: RestartMode::Live,
                min_ready: std::time::Duration::from_secs(10),
                ..Options::default()
            },
            fails_every: None,
            has_operator: true,
            reasons: Vec::new(),
            orders: Vec::new(),
            serial: 0,
        };
        world.each(Self::create);
        world
    }

    pub(super) fn next(&mut self) -> usize {
        self.serial += 1;
        self.serial
    }

    pub(super) fn ledger(&self, index: usize) -> Ledger {
        Ledger {
            number: self.ledgers[index].0,
            hash: u64::try_from(index).unwrap(),
        }
    }

    /// Whether one ledger is the other, or comes before it in one history.
    pub(super) fn leads_to(&self, early: usize, mut late: usize) -> bool {
        while self.ledgers[late].0 > self.ledgers[early].0 {
            late = self.ledgers[late].1;
        }
        early == late
    }

    pub(super) fn tip(&self, index: usize) -> usize {
        self.places[index].claim.as_ref().map_or(0, |claim| claim.data.tip)
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.places.iter().filter_map(|place| place.node.as_ref())
    }

    pub(super) fn wanted(&self) -> impl Iterator<Item = &Node> {
        self.nodes().filter(|node| !node.suspended)
    }

    pub(super) fn node(&mut self, index: usize) -> Option<&mut Node> {
        self.places[index].node.as_mut()
    }

    pub(super) fn voting(&self) -> usize {
        let pods = self.wanted().filter_map(|node| node.pod.as_ref());
        pods.filter(|pod| pod.voting_since.is_some()).count()
    }

    /// Whether all that are to run close ledgers, each with its own quorum set.
    pub(super) fn all_vote(&self) -> bool {
        let is_done = |pod: &Pod| {
            pod.closed == Some(self.now) && pod.core.as_ref().map(|core| &core.0) == pod.template.set.as_ref()
        };
        self.wanted().all(|node| node.pod.as_ref().is_some_and(is_done))
    }

    pub(super) fn each(&mut self, action: impl Fn(&mut Self, usize)) {
        (0..self.places.len()).for_each(|index| action(self, index));
    }

    pub(super) fn create(&mut self, index: usize) {
        let node = Node {
            uid: format!("node-{}", self.next()),
            created: self.now,
            ..Node::default()
        };
        self.places[index].node.get_or_insert(node);
    }

    pub(super) fn delete(&mut self, index: usize) {
        self.places[index].node = None;
    }

    pub(super) fn suspend(&mut self, index: usize) {
        self.node(index).into_iter().for_each(|node| node.suspended = true);
    }

    pub(super) fn resume(&mut self, index: usize) {
        self.node(index).into_iter().for_each(|node| node.suspended = false);
    }

    pub(super) fn lose_pod(&mut self, index: usize) {
        self.node(index).into_iter().for_each(|node| node.pod = None);
    }

    pub(super) fn wipe(&mut self, index: usize) {
        self.lose_pod(index);
        self.places[index].claim = None;
    }

    pub(super) fn new_seed(&mut self, index: usize) {
        self.places[index].key = format!("N{}", self.next());
    }

    pub(super) fn restart(&mut self, index: usize) {
        self.node(index).into_iter().for_each(|node| node.version += 1);
    }

    pub(super) fn back_up(&mut self, index: usize) {
        let place = &mut self.places[index];
        place.backup = place.claim.clone().or(place.backup.take());
    }

    /// Makes a new claim from the backup, if the validator is stopped.
    pub(super) fn restore(&mut self, index: usize) {
        let (uid, created) = (format!("claim-{}", self.next()), self.now - 1);
        let place = &mut self.places[index];
        let is_stopped = place
            .node
            .as_ref()
            .is_none_or(|node| node.suspended && node.replicas == 0);
        if let Some(backup) = place.backup.clone().filter(|_| is_stopped) {
            place.claim = Some(Claim { uid, created, ..backup });
        }
    }

    /// Whether the status of a validator names the command.
    pub(super) fn names_the_command(&self) -> bool {
        let names = |text: &str| text.contains("stellar-operator recover") || text.contains("kubectl annotate");
        self.wanted()
            .any(|node| names(&node.held) || node.note.as_ref().is_some_and(|note| names(&note.message)))
    }

    /// Runs the commands that the status names, and confirms. The person gives up each volume that was not compared.
    pub(super) fn recover(&mut self) {
        let advice = |node: &Node| Some(node.note.as_ref()?.message.split_once("not caught up: ")?.1.to_owned());
        let behind = self.wanted().find_map(advice).unwrap_or_default();
        let behind: Vec<usize> = (0..self.places.len())
            .filter(|index| behind.contains(&name(*index)))
            .collect();
        behind.iter().for_each(|index| self.suspend(*index));
        self.run_recover();
        behind.iter().for_each(|index| self.resume(*index));
    }

    fn run_recover(&mut self) {
        let is_halted = self.voting() == 0;
        for index in 0..self.places.len() {
            let time = self.now.to_string();
            if let Some(node) = self.node(index).filter(|_| is_halted) {
                node.request = Some(node.pod.as_ref().map_or(time, |pod| pod.uid.clone()));
            }
        }
        for _ in 0..60 {
            self.run(1);
            let hash = |node: &Node| {
                let plan = node.note.as_ref().and_then(Note::plan);
                let first_set = node.held.split_once("approve-restart=").map(|(_, hash)| hash);
                plan.or(first_set).map(str::to_owned)
            };
            let plans: BTreeMap<_, _> = self.wanted().map(|node| (hash(node), ())).collect();
            if let (1, Some(Some(plan))) = (plans.len(), plans.into_keys().next()) {
                self.confirm(&plan);
            }
            if self.all_vote() {
                break;
            }
        }
        self.each(|world, index| world.node(index).into_iter().for_each(|node| node.request = None));
    }

    fn confirm(&mut self, plan: &str) {
        for place in &mut self.places {
            match place.node.as_mut().filter(|node| !node.suspended) {
                Some(node) => node.approved = Some(plan.to_owned()),
                None => place.claim.iter_mut().for_each(|claim| claim.data = Data::default()),
            }
        }
    }
}
