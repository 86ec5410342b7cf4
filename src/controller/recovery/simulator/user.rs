//! A person who does what the status says (rule R14), and the command `recover` that this person runs.

use std::fmt;

use super::disturbance::Who;
use super::keys::{Bits, Keys};
use super::operator::index_of;
use super::oracle::{GENESIS, Unseen};
use super::rpc::Rpc;
use super::world::{Instance, Kind, LOCAL_NAMESPACE, Node, Operator, REMOTE_NAMESPACE, World};
use crate::controller::model::ledger_condition::LedgerReason;
use crate::controller::model::starts::ComparisonRequest;
use crate::crd::{RecoveryPhase, RecoveryPlan};

/// A step of a procedure of the manual.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Task {
    /// Waits until the pods of these places are gone.
    AwaitStop(u64),
    ReplaceClaims(Who),
    RollBack(Who),
    Recover,
    /// Waits until the validators that are to run vote.
    AwaitVotes,
    Resume(Who),
}

/// What a person does in a world that is at rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Remedy {
    Confirm { lossless: bool },
    EditSets,
    Repair,
    BringBack,
    ApproveFirstSet,
    Recover,
    SuspendFollowers,
    GiveUpAHistory,
    WipeDiverged,
    MoveArchives,
    ReadArchivesAgain,
    Reset,
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Confirm { lossless: true } => "confirm a plan that says that no ledger is lost",
            Self::Confirm { lossless: false } => "confirm a plan that may lose ledgers",
            Self::EditSets => "give all validators the written set of those that are to run",
            Self::Repair => "repair the machines, the network and the operator, and end the pause",
            Self::BringBack => "apply and resume all validators",
            Self::ApproveFirstSet => "approve the first quorum set",
            Self::MoveArchives => "give the archives new paths",
            Self::ReadArchivesAgain => "delete the pods that could not read their archives",
            Self::Reset => "run reset",
            Self::Recover => "run recover",
            Self::SuspendFollowers => "suspend the followers, run recover, and resume them once the others vote",
            Self::GiveUpAHistory => "wipe the volumes of the history that is given up",
            Self::WipeDiverged => "wipe the validators that are left behind on another history",
        })
    }
}

fn phase(node: &Node) -> Option<RecoveryPhase> {
    node.recovery.as_ref()?.phase
}

/// The plan that waits for a person.
fn plan(node: &Node) -> Option<&RecoveryPlan> {
    let plan = node.recovery.as_ref()?.plan.as_ref();
    plan.filter(|plan| phase(node) != Some(RecoveryPhase::Recovering) && node.approved.as_ref() != Some(&plan.hash))
}

/// The hash in the command that `status.peers.quorumHeld` names.
fn first_set_hash(node: &Node) -> Option<&str> {
    let (_, hash) = node.quorum_held.as_ref()?.split_once("approve-restart=")?;
    (node.approved.as_deref() != Some(hash)).then_some(hash)
}

impl World {
    /// Takes the steps of a procedure that are due, and ends a `recover` that is done.
    pub(super) fn advance_tasks(&mut self) {
        if self.is_recovering && self.all_vote() && self.active_nodes().all(|node| phase(node).is_none()) {
            self.end_recover();
        }
        while let Some(&task) = self.tasks.front() {
            match task {
                Task::AwaitStop(mask) if Bits(mask).all(|index| self.instances[index].is_stopped()) => {}
                Task::AwaitVotes if self.all_vote() => {}
                // Somebody has resumed them, so the procedure is off.
                Task::AwaitStop(mask) if Bits(mask).any(|index| self.instances[index].active_node().is_some()) => {
                    self.tasks.clear();
                }
                Task::AwaitStop(_) | Task::AwaitVotes => return,
                Task::ReplaceClaims(who) => self.for_selected(who, Self::restore),
                Task::RollBack(who) => {
                    let is_told = self.tasks.contains(&Task::Recover);
                    self.for_selected(who, |world, index| world.roll_back(index, is_told));
                }
                Task::Recover => self.run_recover(),
                Task::Resume(who) => self.for_selected(who, Self::resume),
            }
            self.tasks.pop_front();
        }
    }

    /// Starts `recover` in each namespace.
    pub(super) fn run_recover(&mut self) {
        for namespace in [LOCAL_NAMESPACE, REMOTE_NAMESPACE] {
            let own = self.indices(|place| place.kind == Kind::Member && place.namespace == namespace);
            let nodes = own.clone().filter_map(|index| self.instances[index].node.as_ref());
            let shows = |wanted| nodes.clone().any(|node| phase(node) == Some(wanted));
            let is_ready = |node: &Node| node.pod.as_ref().is_some_and(|pod| pod.voting_since.is_some());
            let may_close = |node: &Node| node.recovery.as_ref().is_some_and(|status| status.may_close_ledgers);
            let (votes, is_live) = (nodes.clone().any(is_ready), nodes.clone().any(may_close));
            let is_stuck = shows(RecoveryPhase::Halted) || shows(RecoveryPhase::Forked);
            if !is_stuck && (shows(RecoveryPhase::Recovering) || shows(RecoveryPhase::Following)) {
                self.is_recovering = true;
            } else if nodes.count() > 0 && (is_stuck || !votes) {
                self.is_recovering = true;
                own.for_each(|index| self.request(index, votes || is_live));
            }
        }
    }

    /// Asks to stop exactly the pod that exists now.
    fn request(&mut self, index: usize, stops_voters: bool) {
        let time = self.uid("time");
        let Some(node) = &mut self.instances[index].node else {
            return;
        };
        let pod = node.pod.as_ref().map_or("none", |pod| &pod.uid);
        let voters = if stops_voters {
            ComparisonRequest::STOPS_VOTERS
        } else {
            ""
        };
        node.request = Some(format!("{pod} {time} {voters}"));
    }

    pub(super) fn end_recover(&mut self) {
        self.is_recovering = false;
        let nodes = self.instances.iter_mut().filter_map(|place| place.node.as_mut());
        nodes.for_each(|node| node.request = None);
    }

    /// The plan for which `recover` asks, and its namespace. All validators of that namespace show it.
    pub(super) fn prompt(&self) -> Option<(&'static str, &RecoveryPlan)> {
        let mut places = self.instances.iter().filter(|_| self.is_recovering);
        places.find_map(|place| {
            let first = plan(place.active_node()?)?;
            let neighbours = self.instances.iter().filter(|other| other.namespace == place.namespace);
            let mut plans = neighbours.filter_map(Instance::active_node).map(plan);
            let is_agreed = plans.all(|plan| plan.is_some_and(|plan| plan.hash == first.hash));
            is_agreed.then_some((place.namespace, first))
        })
    }

    fn is_broken(&self) -> bool {
        let is_broken = |place: &Instance| place.is_cut_off || place.pod().is_some_and(|pod| pod.is_frozen);
        self.faults.operator != Operator::Up
            || self.faults.is_paused
            || self.faults.is_store_down
            || self.instances.iter().any(is_broken)
    }

    /// Whether nothing is left to do.
    pub(super) fn is_healthy(&self) -> bool {
        self.all_vote() && !self.is_broken() && self.tasks.is_empty() && self.rpc.as_ref().is_none_or(|rpc| rpc.runs)
    }

    fn is_follower(place: &Instance) -> bool {
        let status = place.active_node().and_then(|node| node.recovery.as_ref());
        status.is_some_and(|status| status.follows.is_some())
    }

    fn holds_another_history(&self, place: &Instance) -> bool {
        place.active_node().is_some() && !self.oracle.is_canonical(place.tip())
    }

    /// Whether a validator that follows or does not vote has a written set that meets a condition.
    fn has_a_set(&self, counts: impl Fn(u64) -> bool) -> bool {
        let is_out = |place: &&Instance| {
            Self::is_follower(place) || place.active_node().is_some_and(|node| !self.is_closing_ledgers(node))
        };
        (self.instances.iter().filter(is_out)).any(|place| place.written_set.is_some_and(|set| counts(set.0)))
    }

    /// What the status asks for; `None` if it names nothing.
    pub(super) fn remedy(&self) -> Option<Remedy> {
        let nodes = self.members().filter_map(|index| self.instances[index].node.as_ref());
        let shows = |wanted| nodes.clone().any(|node| phase(node) == Some(wanted));
        let says = |reason| {
            nodes
                .clone()
                .flat_map(|node| &node.condition)
                .any(|note| note.reason == reason)
        };
        let names_recover = |node: &Node| {
            node.quorum_held
                .as_ref()
                .is_some_and(|held| held.contains("operator recover"))
        };
        let names_one_set = |node: &Node| {
            node.condition
                .as_ref()
                .is_some_and(|note| note.message.contains("the same spec."))
        };
        let has_reported = |node: &Node| node.recovery.as_ref().is_some_and(|status| status.volume.is_some());
        let keys = |counts: &dyn Fn(&Instance) -> bool| {
            let members = self
                .instances
                .iter()
                .filter(|place| place.kind == Kind::Member && counts(place));
            members.map(|place| place.key).collect::<Keys>().0
        };
        let absent = keys(&|place| place.active_node().is_none());
        let voters = keys(&|place| place.active_node().is_some_and(|node| self.is_closing_ledgers(node)));
        let has_stragglers = self.instances.iter().any(|place| self.holds_another_history(place));
        Some(match self.prompt() {
            Some((_, plan)) if plan.lacks.is_empty() => Remedy::Confirm {
                lossless: plan.lossless,
            },
            _ if self.is_broken() => Remedy::Repair,
            None if says(LedgerReason::ArchiveAhead) || says(LedgerReason::ForeignArchive) => Remedy::MoveArchives,
            None if says(LedgerReason::ArchiveUnreadable) => Remedy::ReadArchivesAgain,
            None if self.active_nodes().any(names_one_set) => Remedy::EditSets,
            Some(_) => Remedy::EditSets,
            None if self.active_nodes().next().is_none() => Remedy::BringBack,
            None if self.active_nodes().any(|node| first_set_hash(node).is_some()) => Remedy::ApproveFirstSet,
            // The condition Voting has the reason LeftBehind then, and offers the wipe.
            None if has_stragglers && !shows(RecoveryPhase::Forked) && voters != 0 => Remedy::WipeDiverged,
            None if shows(RecoveryPhase::Forked) && has_stragglers && self.active_nodes().all(has_reported) => {
                Remedy::GiveUpAHistory
            }
            None if shows(RecoveryPhase::Forked) => Remedy::Recover,
            None if shows(RecoveryPhase::Halted) && self.instances.iter().any(Self::is_follower) => {
                Remedy::SuspendFollowers
            }
            None if shows(RecoveryPhase::Halted) || shows(RecoveryPhase::NeedsConfirmation) => Remedy::Recover,
            // The network votes, and somebody's written set keeps that one out.
            None if voters != 0 && self.has_a_set(|set| set & absent != 0) => Remedy::BringBack,
            None if shows(RecoveryPhase::Comparing) && voters != 0 && self.has_a_set(|set| set & voters == 0) => {
                Remedy::EditSets
            }
            None if self.active_nodes().any(names_recover) => Remedy::Recover,
            None if self.rpc.as_ref().is_some_and(Rpc::needs_reset) => Remedy::Reset,
            None => return None,
        })
    }

    pub(super) fn apply_remedy(&mut self, remedy: Remedy) {
        match remedy {
            Remedy::Confirm { .. } => self.confirm(),
            Remedy::EditSets => {
                self.end_recover();
                let present = self.instances.iter().filter(|place| place.active_node().is_some());
                self.edit_sets(present.map(|place| place.key).collect());
            }
            Remedy::MoveArchives | Remedy::ReadArchivesAgain => {
                self.end_recover();
                let is_out = |place: &Instance| place.active_node().is_some_and(|node| !self.is_closing_ledgers(node));
                for index in self.indices(|place| (place.archive.is_some() || place.has_backup) && is_out(place)) {
                    if remedy == Remedy::MoveArchives {
                        self.instances[index].archive = self.instances[index].archive.map(|_| GENESIS);
                        self.backup.newest = GENESIS;
                        self.restart(index);
                    } else {
                        self.lose_pod(index);
                    }
                }
            }
            Remedy::Reset => self.rpc.iter_mut().for_each(Rpc::reset),
            Remedy::Repair => self.repair(),
            Remedy::BringBack => {
                self.for_each_member(Self::create);
                self.for_each_member(Self::resume);
            }
            Remedy::ApproveFirstSet => {
                for node in self.instances.iter_mut().filter_map(|place| place.node.as_mut()) {
                    node.approved = first_set_hash(node).map(str::to_owned).or(node.approved.take());
                }
            }
            Remedy::Recover => self.run_recover(),
            Remedy::SuspendFollowers => self.go_on_without(self.indices(Self::is_follower)),
            Remedy::GiveUpAHistory | Remedy::WipeDiverged => {
                self.end_recover();
                let stragglers = self.indices(|place| self.holds_another_history(place));
                stragglers.for_each(|index| self.wipe(index));
            }
        }
    }

    /// Suspends these, runs `recover`, and resumes them once the others vote.
    fn go_on_without(&mut self, Bits(mask): Bits) {
        self.for_selected(Who::These(mask), Self::suspend);
        self.end_recover();
        self.tasks = [Task::Recover, Task::AwaitVotes, Task::Resume(Who::These(mask))].into();
    }

    /// Only a plan that does not claim to be lossless gives up what came after its ledger.
    fn confirm(&mut self) {
        let (namespace, plan) = self.prompt().unwrap();
        let (hash, from) = (plan.hash.clone(), self.instances[index_of(&plan.source)].tip());
        let from = if plan.from_backup {
            let archive = self.instances[index_of(&plan.source)].archive;
            self.oracle.ancestor(archive.unwrap_or(self.backup.newest), plan.ledger)
        } else {
            from
        };
        let is_lossless = plan.lossless;
        if !is_lossless {
            self.oracle.consent = Some(from);
        }
        for place in &mut self.instances {
            if place.active_node().is_none() {
                let claims = place.pvc.iter_mut().filter(|_| !is_lossless);
                claims.for_each(|claim| claim.data.unseen = claim.data.unseen.or(Some(Unseen::LeftOut)));
            } else if place.namespace == namespace {
                place.node.as_mut().unwrap().approved = Some(hash.clone());
            }
        }
    }

    fn repair(&mut self) {
        (self.faults.operator, self.faults.is_paused) = (Operator::Up, false);
        self.faults.is_store_down = false;
        for index in 0..self.instances.len() {
            self.instances[index].is_cut_off = false;
            if self.instances[index].pod().is_some_and(|pod| pod.is_frozen) {
                self.lose_pod(index);
            }
        }
    }
}
