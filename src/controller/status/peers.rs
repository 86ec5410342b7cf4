//! The peer status of a validator: conditions and `status.peers`, as a pure function of the decision.

use std::borrow::Cow;
use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::{readiness, update_pending};
use crate::controller::model::conditions::{
    Finding, Joined, PeerGroupJoined, PeersReady, PodBlocked, RolloutStalled, Voting,
};
use crate::controller::model::options::{Options, RestartMode};
use crate::controller::model::snapshot::{Blocked, Cause, Snapshot, Validator};
use crate::controller::peering::groups::{Group, Member};
use crate::controller::peering::lists::ListAction;
use crate::controller::rollout::gate::Hold;
use crate::controller::rollout::needs::{Need, Wait, loaded_view};
use crate::controller::rollout::plan::SlotPlan;
use crate::controller::rollout::progress;
use crate::controller::rollout::wait::wait_if_paused;
use crate::crd::{LostAddress, PeersStatus};
use crate::labels;
use crate::peers::{NodeId, Report};

/// The number of conditions of a member at rest.
const USUAL_CONDITIONS: usize = 4;

/// The report of discovery and rollout on one validator.
#[derive(Clone, Debug, PartialEq)]
pub struct PeersReport {
    pub peers: PeersStatus,
    /// The conditions that discovery and rollout own.
    pub conditions: Vec<Finding>,
    /// Generation of the spec that they are about.
    pub generation: Option<i64>,
    /// Whether the conditions say if it is done. Where another operator has the StellarNodes, that one does.
    pub tells_progress: bool,
    /// Generation of the spec that the StellarNode controller has handled as well: the status says that it is observed.
    /// `None` where another operator has the StellarNodes.
    pub observed: Option<i64>,
}

/// The reports of all validators of a group, those of another network included. `connected` tells whether all members
/// can reach each other.
pub fn of_group(
    snapshot: &Snapshot,
    options: &Options,
    group: &Group<'_>,
    needs: &BTreeMap<NodeId, Vec<Need>>,
    plans: &BTreeMap<String, SlotPlan>,
    connected: bool,
) -> impl Iterator<Item = (NodeId, PeersReport)> {
    static NONE: BTreeMap<NodeId, Hold> = BTreeMap::new();
    group_reports(snapshot, options, group, needs, plans, &NONE, connected)
}

/// The same, with the answers of the gate. They tell whether a restart waits for a person.
pub(crate) fn group_reports(
    snapshot: &Snapshot,
    options: &Options,
    group: &Group<'_>,
    needs: &BTreeMap<NodeId, Vec<Need>>,
    plans: &BTreeMap<String, SlotPlan>,
    holds: &BTreeMap<NodeId, Hold>,
    connected: bool,
) -> impl Iterator<Item = (NodeId, PeersReport)> {
    let linking_action = linking_action(options, group, needs, plans);
    let all = group.validators.iter().chain(&group.other_network);
    all.map(move |validator| {
        // A validator of another network gets its slots in the queue of its own network.
        let network = validator.network.short_hash();
        let slot_plan = plans.get(network);
        let lease = snapshot.slots.get(network);
        let slot = lease.and_then(|lease| lease.slots.iter().find(|slot| slot.uid == validator.uid));
        let waiting = slot_plan.and_then(|plan| plan.waiting.get(&validator.id));
        let mut needs = Cow::from(needs.get(&validator.id).map_or(&[][..], |needs| &needs[..]));
        // The gate has judged the first need that has no wait of its own.
        if let Some(hold) = holds.get(&validator.id)
            && let Some(need) = needs.to_mut().iter_mut().find(|need| need.wait.is_none())
        {
            need.wait = Some(hold.wait.clone());
        }
        let subject = Subject {
            group,
            links: if connected { None } else { Some(linking_action.as_str()) },
            catches_up: validator.catches_up_until(snapshot.now, options.catch_up),
            left_behind: validator
                .left_behind_from(snapshot.now, options.catch_up)
                .is_some_and(|from| from <= snapshot.now),
            validator,
            needs: &needs,
            slot: update_pending::SlotState {
                is_held: slot.is_some(),
                is_for_peers: slot.is_some_and(|slot| slot.cause != Cause::SpecChanged),
                is_retrying_write: slot.is_some_and(|slot| {
                    progress::failed_recently(validator, snapshot.now) && !progress::is_triggered(slot, validator)
                }),
                waiting: waiting.map(String::as_str),
            },
            pause: wait_if_paused(snapshot, validator),
            halts: slot_plan
                .and_then(|plan| plan.halting.get(&validator.id))
                .map(String::as_str),
            slots: slot_plan,
            broken_lease: lease
                .filter(|lease| !lease.readable)
                .map(|_| labels::slots_lease_name(network)),
        };
        let mut report = subject.report();
        if !options.no_node_controller {
            let progress = readiness::validator_condition(
                snapshot.now,
                validator,
                &report.conditions,
                subject.needs,
                subject.slot.is_held,
            );
            report.conditions.extend(progress);
            report.tells_progress = true;
            report.observed = validator.verdict.observed;
        }
        (validator.id.clone(), report)
    })
}

/// One validator and the decisions about it.
struct Subject<'a> {
    group: &'a Group<'a>,
    /// The action that connects its group; `None` if the group is connected.
    links: Option<&'a str>,
    /// The time until which it is expected to start voting.
    catches_up: Option<Timestamp>,
    /// Whether it serves its peers, and has not voted for longer than the next checkpoint takes.
    left_behind: bool,
    validator: &'a Validator,
    needs: &'a [Need],
    slot: update_pending::SlotState<'a>,
    /// What pauses its restarts.
    pause: Option<Wait>,
    /// Why the network halts during its restart; `None` if it does not.
    halts: Option<&'a str>,
    slots: Option<&'a SlotPlan>,
    /// The name of its network's Lease, if that cannot be parsed.
    broken_lease: Option<String>,
}

impl Subject<'_> {
    fn report(&self) -> PeersReport {
        let member = self.group.member(self.validator);
        let update = update_pending::condition(
            self.validator,
            self.needs,
            &self.slot,
            self.pause.as_ref(),
            &self.halt(),
        );
        let mut conditions = Vec::with_capacity(USUAL_CONDITIONS);
        conditions.extend([self.voting(), self.peers_ready(member), update]);
        // A validator of another network than its list has no membership to report.
        if !self.is_of_another_network() {
            conditions.push(self.joined(member));
            conditions.extend(self.joined_with());
        }
        conditions.extend(self.blocked());
        conditions.extend(self.stalled());
        PeersReport {
            peers: self.peers(member),
            conditions,
            generation: self.validator.verdict.generation,
            tells_progress: false,
            observed: None,
        }
    }

    /// The end of a message about its restart.
    fn halt(&self) -> String {
        self.halts.map_or_else(String::new, |reason| format!("; {reason}"))
    }

    fn is_of_another_network(&self) -> bool {
        self.validator.network != self.group.network
    }

    fn blocked(&self) -> Option<Finding> {
        let Validator {
            workload,
            made_quorum,
            public_key,
            ..
        } = self.validator;
        let awaits_set = made_quorum.as_ref().is_some_and(|made| made.present.is_none());
        if awaits_set && workload.is_none() && public_key.is_some() && self.validator.is_wanted() {
            let message = "it gets a pod once the quorum set of its group is made";
            return Some(Finding::new(PodBlocked::AwaitsQuorumSet, true, message));
        }
        let Blocked {
            reason,
            message,
            passes,
        } = self.validator.blocked()?;
        let finding = Finding::new(*reason, true, message.clone());
        Some(if *passes { finding } else { finding.warning() })
    }

    fn stalled(&self) -> Option<Finding> {
        if let Some(lease) = &self.broken_lease {
            let message =
                format!("the Lease {lease} cannot be read: no validator on this network restarts until it is deleted");
            return Some(Finding::new(RolloutStalled::TurnsUnreadable, true, message).warning());
        }
        let mut stalled = self.slots?.stalled.iter();
        let (_, holder) = stalled.find(|(list, _)| self.group.includes(list))?;
        let message = format!(
            "the restart of {holder} has not ended within its deadline: no other restarts in its group until it does. Revert or correct its spec"
        );
        Some(Finding::new(RolloutStalled::DeadlineExceeded, true, message).warning())
    }

    fn peers(&self, member: Option<&Member<'_>>) -> PeersStatus {
        let pod = self.validator.pod.as_ref();
        let loaded = match pod.and_then(|pod| pod.report.as_ref()) {
            Some(Report::Loaded { peers: Some(peers), .. }) => i32::try_from(peers.len()).ok(),
            _ => None,
        };
        let others = self.group.list.members.len().saturating_sub(1);
        let need = self.needs.first();
        PeersStatus {
            address: member.and_then(|member| member.address.clone()),
            lost: member.and_then(lost),
            public_key: self.validator.public_key.clone(),
            known: member.map_or(0, |_| i32::try_from(others).unwrap_or(i32::MAX)),
            loaded,
            pending_restart: need.map(|need| need.cause.as_str().to_owned()),
            pending_hash: need.map(|need| need.hash.clone()),
            ..PeersStatus::default()
        }
    }

    /// Whether it is listed by name before its pod serves, and its StatefulSet does not record that yet. A status that said
    /// `Joined` would stand in for the record, and read as a member that has voted.
    fn awaits_record(&self) -> bool {
        let Validator {
            workload, mirror, pod, ..
        } = self.validator;
        workload
            .as_ref()
            .is_some_and(|workload| workload.ours && workload.member.is_none())
            && mirror.is_none()
            && pod.as_ref().is_none_or(|pod| !pod.ready)
    }

    fn joined(&self, member: Option<&Member<'_>>) -> Finding {
        match member.filter(|_| !self.awaits_record()) {
            Some(member) => Finding::new(Joined::Ready, true, format!("joined at {}", member.record.joined)),
            None if self.validator.suspended => Finding::new(Joined::Suspended, false, "it is suspended"),
            None => Finding::new(Joined::NeverReady, false, "its pod has not been ready yet"),
        }
    }

    /// Whether its group is joined with the namespaces that it names; `None` if it names none.
    fn joined_with(&self) -> Option<Finding> {
        let wanted = self.validator.peer_group.as_ref()?;
        let own = &self.validator.id.namespace;
        let is_joined = |namespace: &&String| self.group.joined.iter().any(|list| list.namespace == **namespace);
        let missing: Vec<&str> = wanted
            .namespaces
            .iter()
            .filter(|namespace| *namespace != own && !is_joined(namespace))
            .map(String::as_str)
            .collect();
        Some(if missing.is_empty() {
            let message = format!("group {} reaches over all namespaces that it names", wanted.name);
            Finding::new(PeerGroupJoined::Joined, true, message)
        } else {
            let message = format!(
                "not joined with {}: a validator on this network there has to list {own} under the name {}, the operator to \
                 watch it and to run with --cross-namespace-groups",
                missing.join(", "),
                wanted.name
            );
            Finding::new(PeerGroupJoined::NoConsent, false, message)
        })
    }

    fn voting(&self) -> Finding {
        if self.validator.is_voting() {
            let message = match self.validator.workload.as_ref().is_none_or(|workload| workload.reports) {
                true => "its pod is Ready",
                false => "its pod is Ready by its own probe, which may pass without a vote",
            };
            return Finding::new(Voting::PodReady, true, message);
        }
        if let Some(end) = self.catches_up {
            let message = format!(
                "its stellar-core serves its peers and does not vote yet: it waits for a quorum of them, or for the next checkpoint \
                 in a history archive; from {end} on it counts as one that does not vote"
            );
            return Finding::new(Voting::CatchingUp, false, message);
        }
        if self.left_behind && self.others_vote() {
            let message = "its stellar-core serves its peers and has not voted for longer than the next checkpoint takes, while others \
                           of its network do. Either no archive that it reads answers or has the ledgers after its own last one, or \
                           its quorum set is not met, or it holds another ledger than they do. Keep its volume until you know which: \
                           docs/archives.md, \"A validator that stays behind\"";
            return Finding::new(Voting::LeftBehind, false, message).warning();
        }
        let message = match self.validator.pod.as_ref().filter(|pod| pod.ready && !pod.deleting) {
            Some(_) => "its stellar-core serves its peers and does not vote: its log says what it waits for",
            None => "its pod is not Ready",
        };
        Finding::new(Voting::PodNotReady, false, message)
    }

    /// Whether other validators of its group and network vote: the network then has ledgers that it lacks.
    fn others_vote(&self) -> bool {
        let Group {
            validators,
            remote_members,
            other_network,
            ..
        } = self.group;
        let mut all = validators.iter().chain(remote_members).chain(other_network);
        all.any(|other| other.id != self.validator.id && other.network == self.validator.network && other.is_voting())
    }

    /// The state of a pod that loaded other members than there are now.
    fn linked(&self) -> &'static str {
        let pod = self.validator.pod.as_ref();
        if pod.is_some_and(|pod| pod.dials_peers) {
            "its pod loaded an older list and dials later members while it runs; its group is connected"
        } else {
            "its pod loaded an older list, and its group is connected"
        }
    }

    fn peers_ready(&self, member: Option<&Member<'_>>) -> Finding {
        if self.is_of_another_network() {
            let message = format!(
                "ConfigMap {} serves {}, and this validator is on {}: give it another validatorConfig.knownPeersRef.name",
                self.group.id.name,
                self.group.network.display_name(),
                self.validator.network.display_name(),
            );
            return Finding::new(PeersReady::NetworkConflict, false, message).warning();
        }
        if self.group.action == ListAction::NotOurs {
            let message = format!(
                "ConfigMap {} is not managed by {}: rename it, or give another validatorConfig.knownPeersRef.name",
                self.group.id.name,
                labels::OPERATOR
            );
            return Finding::new(PeersReady::NotOurs, false, message).warning();
        }
        if member.is_none() {
            return Finding::new(PeersReady::NotJoined, false, "it is not a member of its group");
        }
        let pending = self.needs.iter().find(|need| need.cause != Cause::SpecChanged);
        if let Some(need) = pending {
            let wait = need.wait.as_ref().map(Wait::reason).or(self.slot.waiting);
            let what = match need.cause {
                Cause::NotLinked if self.links.is_none() => "it does not follow its network, and needs a restart",
                Cause::NotLinked => "its group is not connected, and it has to load the list again",
                Cause::PeersChanged | Cause::SpecChanged => "the members of its group changed since it started",
            };
            let message = match wait {
                Some(wait) if !self.slot.is_held => format!("{what}; {wait}"),
                _ => format!("{what}; it is being restarted{}", self.halt()),
            };
            return Finding::new(PeersReady::RestartPending, false, message);
        }
        let loaded = loaded_view(self.validator);
        if let Some(linking_action) = self.links.filter(|_| loaded.is_some()) {
            let message = format!(
                "not all members of its group vote or can reach each other by the addresses that they loaded; {linking_action}"
            );
            return Finding::new(PeersReady::NotConnected, false, message);
        }
        match loaded {
            Some(view) if Some(view) == self.group.views.get(&self.validator.id) => {
                Finding::new(PeersReady::Loaded, true, "its pod loaded all members of its group")
            }
            Some(_) => Finding::new(PeersReady::Linked, true, self.linked()),
            None if self
                .validator
                .pod
                .as_ref()
                .is_some_and(|pod| pod.report == Some(Report::Unreadable)) =>
            {
                let message = "its pod could not read the list of peers and runs with its own knownPeers: delete the pod to try again";
                Finding::new(PeersReady::ListUnreadable, false, message.to_owned()).warning()
            }
            None if self.validator.has_foreign_pod() => {
                let message = format!(
                    "the operator can neither restart its pod nor tell it of peers. To keep this StatefulSet, delete the \
                     StellarNode and label the StatefulSet {}={}",
                    labels::JOIN,
                    self.group.id.name
                );
                Finding::new(PeersReady::NotReported, false, message)
            }
            None => Finding::new(
                PeersReady::NotReported,
                false,
                "its pod has not reported yet what it loaded".to_owned(),
            ),
        }
    }
}

/// The action that connects a group that is not connected: the next validator to restart, and the reason why it waits.
fn linking_action(
    options: &Options,
    group: &Group<'_>,
    needs: &BTreeMap<NodeId, Vec<Need>>,
    plans: &BTreeMap<String, SlotPlan>,
) -> String {
    if options.restart == RestartMode::Never {
        return "no validator is restarted for it, because of --restart never".to_owned();
    }
    let all = group.validators.iter().chain(&group.remote_members);
    let mut needs: Vec<(&NodeId, &Need)> = all
        .filter_map(|validator| {
            let mut needs = needs.get(&validator.id)?.iter();
            Some((&validator.id, needs.find(|need| need.cause == Cause::NotLinked)?))
        })
        .collect();
    // First the needs that wait for nothing, then those that wait for a time.
    needs.sort_by_key(|(_, need)| match &need.wait {
        None => (0, Timestamp::MIN),
        Some(Wait::Until(time, _)) => (1, *time),
        Some(Wait::For(_) | Wait::ForPerson(_)) => (2, Timestamp::MAX),
    });
    let Some((node, need)) = needs.first() else {
        return "no member that lacks links may be restarted for it".to_owned();
    };
    let network = group.network.short_hash();
    let no_slot = || plans.get(network)?.waiting.get(*node).map(String::as_str);
    match need.wait.as_ref().map(Wait::reason).or_else(no_slot) {
        Some(wait) => format!("{node} is to be restarted for it; {wait}"),
        None => format!("{node} is being restarted for it"),
    }
}

/// A member's last address, and since when it has no pod there, in whole seconds. The StatefulSet remembers both, but
/// may be deleted; after the grace period the list no longer has the address either.
fn lost(member: &Member<'_>) -> Option<LostAddress> {
    let workload = member.validator.workload.as_ref();
    if member.address.is_some() && workload.is_some_and(|workload| workload.ours) {
        return None;
    }
    let since = Timestamp::from_second(member.record.lost?.as_second()).ok()?;
    Some(LostAddress {
        address: member.record.address.clone(),
        since: Time(since),
    })
}
