//! What goes wrong, and what people do without being asked by a status.

use std::fmt;

use super::keys::{Bits, Key, Keys};
use super::oracle::{GENESIS, Unseen};
use super::user::Task;
use super::world::{Data, Instance, Kind, Node, Operator, Pvc, World};

/// Seconds by which a clock may be wrong, and still count as normal.
const SKEW: i64 = 60;

/// A network has at most eight places, so a new seed has the number of the old one plus this.
const NEXT_SEED: usize = 8;

/// Ledgers of an earlier network.
pub(super) const EARLIER_LENGTH: u32 = 200;

/// Some of the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Who {
    First,
    Last,
    /// The first half, rounded down.
    Half,
    AllButLast,
    All,
    /// One bit for each place.
    These(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disturbance {
    LosePods(Who),
    /// All pods are lost after a ledger was decided, which only the first of these has applied.
    PowerCutInALedger(Who),
    /// Their pods stay as they are in the API server, Ready included.
    LoseMachines(Who),
    LoseReports,
    Wipe(Who),
    Suspend(Who),
    Resume(Who),
    Delete(Who),
    /// Deletes their StellarNodes and claims, and applies the StellarNodes again.
    Replace(Who),
    Create(Who),
    NewSeeds(Who),
    Restart,
    TakeSnapshots(Who),
    /// docs/snapshots.md, "Restore": new StellarNodes, and new claims from the snapshots.
    Restore(Who),
    /// Suspends them, makes new claims from the snapshots, and resumes them.
    ReplaceClaims(Who),
    /// Suspends all, rolls these back under their claims, and resumes all.
    RollBack(Who),
    /// The same in the safe order of docs/snapshots.md: `recover` runs before they resume.
    RollBackAndRecover(Who),
    /// Makes new claims from the snapshots, while the StatefulSets keep their templates.
    SwapClaims(Who),
    /// The spare validators are applied with the set of the grown network. The others keep theirs.
    Grow,
    GrowAndEditSets,
    AddTenant,
    RestoreACopy,
    /// Runs `recover`, and lets it stop validators that may vote.
    Recover,
    Decline,
    Interrupt,
    Partition(Who),
    StopOperator,
    KillOperatorInAPlan,
    SkewClock,
    /// The port has been blocked for so long that the leader remembers no answer.
    BlockReportPort,
    PauseRestarts,
    LoseSavedMessages,
    StopStore,
    LoseHeaders,
    /// Gives these an empty volume, and the archive of an earlier network with the same passphrase.
    ReuseArchives(Who),
    /// Applies the network in a new cluster, while the old one runs on for a while.
    LoseSightOfCluster,
}

impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::First => f.write_str("the first validator"),
            Self::Last => f.write_str("the last validator"),
            Self::Half => f.write_str("half of the validators"),
            Self::AllButLast => f.write_str("all validators but the last"),
            Self::All => f.write_str("all validators"),
            Self::These(mask) => write!(f, "the validators {:?}", Bits(*mask).collect::<Vec<_>>()),
        }
    }
}

impl fmt::Display for Disturbance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LosePods(who) => write!(f, "delete the pods of {who}"),
            Self::PowerCutInALedger(who) => write!(f, "cut the power when only {who} has applied a decided ledger"),
            Self::LoseMachines(who) => write!(f, "lose the machine of {who}, while the pod's status stays"),
            Self::LoseReports => f.write_str("let the kubelet collect the dead containers of the waiting pods"),
            Self::Wipe(who) => write!(f, "delete the claims and pods of {who}"),
            Self::Suspend(who) => write!(f, "suspend {who}"),
            Self::Resume(who) => write!(f, "resume {who}"),
            Self::Delete(who) => write!(f, "delete the StellarNodes of {who}"),
            Self::Replace(who) => write!(f, "delete the StellarNodes and claims of {who}, and apply them again"),
            Self::Create(who) => write!(f, "apply the StellarNodes of {who}"),
            Self::NewSeeds(who) => write!(f, "restart {who} with new seeds"),
            Self::Restart => f.write_str("change the spec of all validators"),
            Self::TakeSnapshots(who) => write!(f, "take snapshots of {who}"),
            Self::Restore(who) => write!(f, "restore the StellarNodes and claims of {who} from older snapshots"),
            Self::ReplaceClaims(who) => write!(f, "suspend {who}, restore their claims, and resume them"),
            Self::RollBack(who) => write!(f, "suspend all, roll back {who} in place, and resume all"),
            Self::RollBackAndRecover(who) => write!(f, "suspend all, roll back {who} in place, run recover, resume"),
            Self::SwapClaims(who) => write!(f, "restore the claims of {who} under their StatefulSets"),
            Self::Grow => f.write_str("add validators with the final quorum set"),
            Self::GrowAndEditSets => f.write_str("add validators, and give all the final quorum set"),
            Self::AddTenant => f.write_str("join a namespace whose validator trusts only itself"),
            Self::RestoreACopy => f.write_str("restore the snapshots into a second namespace"),
            Self::Recover => f.write_str("run recover"),
            Self::Decline => f.write_str("answer no at the prompt of recover"),
            Self::Interrupt => f.write_str("interrupt recover"),
            Self::Partition(who) => write!(f, "cut {who} off from the others"),
            Self::StopOperator => f.write_str("stop the operator"),
            Self::KillOperatorInAPlan => f.write_str("kill the operator after the next order or recall"),
            Self::SkewClock => write!(f, "set the operator's clock {SKEW} s ahead"),
            Self::BlockReportPort => f.write_str("block port 11628"),
            Self::LoseSightOfCluster => f.write_str("apply all in a new cluster, while the old one runs on"),
            Self::LoseHeaders => f.write_str("delete the ledger headers of the external archives"),
            Self::StopStore => f.write_str("make the external archives unreadable"),
            Self::ReuseArchives(who) => write!(f, "wipe {who}, and reuse the archives of an earlier network"),
            Self::PauseRestarts => f.write_str("pause restarts"),
            Self::LoseSavedMessages => f.write_str("lose the saved messages that a follower replays"),
        }
    }
}

impl World {
    fn select(&self, who: Who) -> u64 {
        let members: Vec<usize> = self.members().collect();
        let mask = |some: &[usize]| some.iter().fold(0, |mask, index| mask | 1 << index);
        let last = members.len() - 1;
        match who {
            Who::First => mask(&members[..1]),
            Who::Last => mask(&members[last..]),
            Who::Half => mask(&members[..members.len() / 2]),
            Who::AllButLast => mask(&members[..last]),
            Who::All => mask(&members),
            Who::These(these) => mask(&members) & these,
        }
    }

    pub(super) fn for_selected(&mut self, who: Who, action: impl Fn(&mut Self, usize)) {
        Bits(self.select(who)).for_each(|index| action(self, index));
    }

    /// A disturbance that is not possible now changes nothing.
    pub(super) fn disturb(&mut self, disturbance: Disturbance) {
        use Disturbance as D;
        match disturbance {
            D::LosePods(who) => self.for_selected(who, Self::lose_pod),
            D::PowerCutInALedger(who) => {
                if Bits(self.select(who))
                    .next()
                    .is_some_and(|index| self.close_only_on(index))
                {
                    self.for_each_member(Self::lose_pod);
                }
            }
            D::LoseMachines(who) => self.for_selected(who, Self::lose_machine),
            D::LoseReports => self.for_each_member(Self::lose_report),
            D::Wipe(who) => self.for_selected(who, Self::wipe),
            D::Suspend(who) => self.for_selected(who, Self::suspend),
            D::Resume(who) => self.for_selected(who, Self::resume),
            D::Delete(who) => self.for_selected(who, Self::delete),
            D::Replace(who) => {
                self.for_selected(who, Self::delete);
                self.for_selected(who, Self::wipe);
                self.for_selected(who, Self::create);
            }
            D::Create(who) => self.for_selected(who, Self::create),
            D::NewSeeds(who) => self.for_selected(who, Self::new_seed),
            D::Restart => self.for_each_member(Self::restart),
            D::TakeSnapshots(who) => self.for_selected(who, Self::take_snapshot),
            D::Restore(who) => {
                self.for_selected(who, Self::delete);
                self.for_selected(who, Self::restore);
                self.for_selected(who, Self::create);
            }
            D::ReplaceClaims(who) => {
                let these = Who::These(self.select(who));
                self.begin(these, &[Task::ReplaceClaims(these), Task::Resume(these)]);
            }
            D::RollBack(who) | D::RollBackAndRecover(who) => {
                let (these, all) = (Who::These(self.select(who)), Who::These(self.select(Who::All)));
                match disturbance {
                    D::RollBack(_) => self.begin(all, &[Task::RollBack(these), Task::Resume(all)]),
                    _ => self.begin(all, &[Task::RollBack(these), Task::Recover, Task::Resume(all)]),
                }
            }
            D::SwapClaims(who) => self.for_selected(who, Self::swap_claim),
            D::Grow => self.grow(),
            D::GrowAndEditSets => {
                self.grow();
                self.edit_sets(self.members().map(|index| self.instances[index].key).collect());
            }
            D::AddTenant => (self.indices(|place| place.kind == Kind::Tenant)).for_each(|index| self.create(index)),
            D::RestoreACopy => self.restore_a_copy(),
            D::Recover => self.run_recover(),
            D::Decline if self.prompt().is_some() => self.end_recover(),
            D::Decline => {}
            D::Interrupt => self.is_recovering = false,
            D::Partition(who) => self.for_selected(who, |world, index| world.instances[index].is_cut_off = true),
            D::StopOperator => self.faults.operator = Operator::Down,
            D::KillOperatorInAPlan => self.faults.operator = Operator::Dying,
            D::SkewClock => self.faults.skew = SKEW,
            D::BlockReportPort => {
                self.faults.is_port_blocked = true;
                self.forget_responses();
            }
            D::LoseSightOfCluster => {
                self.backup.remaining_uploads = if self.all_vote() {
                    super::backup::LOST_CLUSTER_LEDGERS
                } else {
                    0
                };
                for step in [Self::delete, Self::wipe, Self::create] {
                    self.for_each_member(step);
                }
            }
            D::LoseHeaders => self.faults.lacks_headers = true,
            D::StopStore => self.faults.is_store_down = true,
            D::ReuseArchives(who) => self.for_selected(who, |world, index| {
                world.wipe(index);
                world.instances[index].archive = Some(world.oracle.add(GENESIS, EARLIER_LENGTH));
            }),
            D::PauseRestarts => self.faults.is_paused = true,
            D::LoseSavedMessages => self.faults.has_gaps = true,
        }
        self.notice_if_all_is_gone();
    }

    /// Suspends these, and notes what follows. A person follows one procedure at a time.
    fn begin(&mut self, who: Who, tasks: &[Task]) {
        if self.tasks.is_empty() {
            self.for_selected(who, Self::suspend);
            self.tasks.push_back(Task::AwaitStop(self.select(who)));
            self.tasks.extend(tasks);
        }
    }

    /// Nothing is left of the network, so nobody can tell a new one from it.
    fn notice_if_all_is_gone(&mut self) {
        let is_blank = |claim: &Pvc| claim.data.tip == GENESIS && claim.record.is_none();
        let is_gone = |place: &Instance| {
            let is_new = place.node.as_ref().is_none_or(|node| !node.has_shown_a_ledger);
            is_new && place.pvc.as_ref().is_none_or(is_blank)
        };
        if self.members().all(|index| is_gone(&self.instances[index])) {
            self.oracle.is_forgotten = true;
        }
    }

    fn edit(&mut self, index: usize, change: impl FnOnce(&mut Node)) {
        if let Some(node) = &mut self.instances[index].node {
            change(node);
            node.changed = self.now;
        }
    }

    pub(super) fn create(&mut self, index: usize) {
        let node = Node {
            uid: self.uid("node"),
            created: self.now,
            changed: self.now,
            ..Node::default()
        };
        self.instances[index].node.get_or_insert(node);
    }

    /// The status goes with the StellarNode, and with it what shows a rollback.
    fn delete(&mut self, index: usize) {
        let place = &mut self.instances[index];
        place.node = None;
        if let Some(claim) = place.pvc.as_mut().filter(|claim| claim.data.is_rolled_back) {
            claim.data.unseen = Some(Unseen::RolledBack);
        }
    }

    pub(super) fn suspend(&mut self, index: usize) {
        self.edit(index, |node| node.suspended = true);
    }

    pub(super) fn resume(&mut self, index: usize) {
        self.edit(index, |node| node.suspended = false);
    }

    pub(super) fn lose_pod(&mut self, index: usize) {
        if let Some(node) = &mut self.instances[index].node {
            node.pod = None;
        }
    }

    fn lose_machine(&mut self, index: usize) {
        if let Some(pod) = self.instances[index].pod_mut() {
            pod.is_frozen = true;
        }
    }

    /// The kubelet runs an init container again whose status is gone.
    fn lose_report(&mut self, index: usize) {
        let pod = self.instances[index].pod_mut();
        if let Some(pod) = pod.filter(|pod| !pod.is_frozen && pod.start.permit.is_none()) {
            pod.start.report = None;
        }
    }

    pub(super) fn wipe(&mut self, index: usize) {
        self.lose_pod(index);
        self.instances[index].pvc = None;
    }

    /// A person who writes quorum sets would have to change them, too.
    fn new_seed(&mut self, index: usize) {
        let place = &mut self.instances[index];
        if place.written_set.is_none() && place.key.0 + NEXT_SEED < 64 {
            place.key = Key(place.key.0 + NEXT_SEED);
            self.restart(index);
        }
    }

    pub(super) fn restart(&mut self, index: usize) {
        self.edit(index, |node| node.version += 1);
    }

    pub(super) fn take_snapshot(&mut self, index: usize) {
        let place = &mut self.instances[index];
        place.snapshot = place.pvc.clone().or(place.snapshot.take());
    }

    /// Makes a new claim from the snapshot.
    pub(super) fn restore(&mut self, index: usize) {
        let (uid, created) = (self.uid("claim"), self.now - 1);
        let place = &mut self.instances[index];
        if let Some(mut snapshot) = place.snapshot.clone() {
            (snapshot.data.has_caught_up, snapshot.data.unseen) = (false, None);
            place.pvc = Some(Pvc {
                uid,
                created,
                ..snapshot
            });
        }
    }

    fn swap_claim(&mut self, index: usize) {
        self.lose_pod(index);
        self.restore(index);
        if let Some(claim) = &mut self.instances[index].pvc {
            claim.data.unseen = Some(Unseen::TemplateKept);
        }
    }

    /// The volume holds the ledger of its snapshot again. `is_told` if a request of `recover` follows.
    pub(super) fn roll_back(&mut self, index: usize, is_told: bool) {
        let place = &mut self.instances[index];
        let tip = place.snapshot.as_ref().map_or(GENESIS, |snapshot| snapshot.data.tip);
        let status = place.node.as_ref().and_then(|node| node.recovery.as_ref());
        let recorded = status.and_then(|status| status.last_reported.as_ref());
        let is_shown = is_told || recorded.is_some_and(|ledger| ledger.number > self.oracle.number(tip));
        let Some(Pvc { data, .. }) = &mut place.pvc else {
            return;
        };
        if tip != data.tip && self.oracle.leads_to(tip, data.tip) {
            *data = Data {
                tip,
                marker: data.marker.take(),
                is_rolled_back: true,
                unseen: (!is_shown || place.node.is_none()).then_some(Unseen::RolledBack),
                ..Data::default()
            };
        }
    }

    fn grow(&mut self) {
        for index in self.indices(|place| place.kind == Kind::Spare) {
            self.instances[index].kind = Kind::Member;
            self.create(index);
        }
    }

    /// Writes this set into the manifest of each member that has one.
    pub(super) fn edit_sets(&mut self, set: Keys) {
        for index in self.indices(|place| place.kind == Kind::Member && place.written_set.is_some()) {
            self.instances[index].written_set = Some(set);
            self.edit(index, |_| {});
        }
    }

    fn restore_a_copy(&mut self) {
        let copies = self.indices(|place| place.kind == Kind::Copy && place.node.is_none());
        for (original, copy) in self.members().zip(copies) {
            self.instances[copy].snapshot = self.instances[original].snapshot.clone();
            self.restore(copy);
            self.create(copy);
        }
    }
}
