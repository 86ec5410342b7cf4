//! The validators of one group and network, whose volumes are compared with each other.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::Timestamp;

use super::participant::Participant;
use super::start_gate::Clause;
use super::{Input, Recovery, StopForInspection};
use crate::controller::model::ledger_condition::{self, LedgerCondition, LedgerReason};
use crate::controller::model::options::{AddressMode, RestartMode};
use crate::controller::model::snapshot::{ListId, Validator};
use crate::controller::model::starts::{inspected_volume_name, volume_name};
use crate::controller::model::times::{is_credible, later};
use crate::controller::model::volumes::Volume;
use crate::controller::peering::groups::{address_mode, dns_address};
use crate::controller::peering::{first_quorum, tally};
use crate::controller::rollout::wait::wait_if_paused;
use crate::core_config::QuorumSet;
use crate::core_config::quorum::generated::MAX_GENERATED_VALIDATORS;
use crate::crd::{Network, QuorumStatus};
use crate::peers::{PeerList, PeerRecord};

/// Time in which the containers after `await-ledger` start. The first process of a container ignores SIGTERM until it
/// has a handler, so a pod that is deleted meanwhile can last its whole grace period.
const CONTAINERS_START: Duration = Duration::from_secs(30);
/// The same for `await-ledger`, which starts after the report.
const WAIT_BEGINS: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct RecoveryGroup<'a> {
    pub(super) input: Input<'a>,
    pub(super) list: &'a ListId,
    pub(super) network: &'a Network,
    /// The validators of this namespace. Only they get writes, and only they can confirm (rule R10).
    pub(super) validators: &'a [&'a Validator],
    /// Those of joined namespaces.
    remote: &'a [&'a Validator],
    /// The validators of this namespace, and then the remote ones that their quorum sets name.
    pub(super) participants: Vec<Participant<'a>>,
    /// The same of guests, which are not among `all`, with the watchers and those whose network is not known.
    pub(super) user_managed: Vec<Participant<'a>>,
}

impl<'a> RecoveryGroup<'a> {
    pub(super) fn new(
        input: Input<'a>,
        list: &'a ListId,
        network: &'a Network,
        validators: &'a [&'a Validator],
        guests: &[&'a Validator],
        remote: &'a [&'a Validator],
    ) -> Self {
        let everybody = validators
            .iter()
            .chain(guests)
            .copied()
            .chain(named(validators, remote));
        let (guests, members): (Vec<_>, Vec<_>) = everybody.partition(|one| input.roster.is_user_managed(one));
        let unlisted = input.roster.unlisted.iter().filter(|one| {
            one.validator.list == *list && (one.validator.network == *network || one.validator.public_key.is_none())
        });
        let guests = guests.into_iter().map(|one| Participant::new(one, input.roster));
        let guests = guests.chain(unlisted.map(|one| Participant::with_details(&one.validator, &one.details)));
        let mut claims: BTreeMap<&str, BTreeMap<&str, &Volume>> = BTreeMap::new();
        let participant = |validator: &'a Validator| {
            let namespace = validator.id.namespace.as_str();
            let claims = claims.entry(namespace).or_insert_with(|| {
                let volumes = input.volumes.in_namespace(namespace).unwrap_or_default();
                volumes.iter().map(|volume| (volume.node.as_str(), volume)).collect()
            });
            let mut participant = Participant::new(validator, input.roster);
            participant.volume = claims.get(validator.id.name.as_str()).copied();
            participant
        };
        Self {
            input,
            list,
            network,
            validators,
            remote,
            participants: members.into_iter().map(participant).collect(),
            user_managed: guests.collect(),
        }
    }

    pub(super) fn local(&self) -> impl Iterator<Item = &Participant<'a>> + Clone {
        self.participants.iter().take(self.validators.len())
    }

    pub(super) fn active(&self) -> impl Iterator<Item = &Participant<'a>> + Clone {
        self.participants.iter().filter(|member| member.validator.is_wanted())
    }

    /// Those of this namespace that wait for an order.
    pub(super) fn waiting(&self) -> impl Iterator<Item = &Participant<'a>> + Clone {
        self.local().filter(|member| member.waiting_report().is_some())
    }

    /// Whether any pod is Ready. That can be stale: see [`Voters`](super::voters::Voters).
    pub(super) fn has_ready_pod(&self) -> bool {
        self.voting().next().is_some()
    }

    /// Those with such a pod, guests included.
    pub(super) fn voting(&self) -> impl Iterator<Item = &Participant<'a>> {
        self.participants
            .iter()
            .chain(&self.user_managed)
            .filter(|member| member.validator.is_voting())
    }

    /// Whether a person waits for a comparison. It stops Ready pods only if that person said so.
    pub(super) fn is_comparison_requested(&self) -> bool {
        self.local().any(Participant::is_comparison_requested)
    }

    pub(super) fn is_forced_stop_requested(&self) -> bool {
        self.local().any(Participant::is_forced_stop_requested)
    }

    /// The quorum set of all, if the operator generates it.
    pub(super) fn generated_set(&self) -> Option<&'a QuorumStatus> {
        let is_generated = self.active().all(|member| member.validator.made_quorum.is_some());
        tally::newest_set(self.validators).filter(|_| is_generated)
    }

    /// Whether its own generated set names it, and the newest no longer does. Started with the set that they have, such
    /// validators could be a quorum beside the others.
    pub(super) fn has_left_generated_set(&self, member: &Participant<'_>) -> bool {
        let is_named = |set: &QuorumStatus| set.validators.iter().any(|key| Some(key.as_str()) == member.key());
        tally::recorded_set(member.validator).is_some_and(is_named)
            && self.generated_set().is_some_and(|set| !is_named(set))
    }

    /// Whether the operator may stop these validators, and let them follow one, without a person.
    pub(super) fn may_recover_automatically(&self) -> bool {
        self.generated_set().is_some() && self.is_left_to_operator()
    }

    /// Whether the operator may stop these validators without a person. With written sets it does so only where the plan
    /// promises to need none, as after a suspension: all that wait are intact, and no set lacks a validator.
    pub(super) fn may_stop_automatically(&self) -> bool {
        let present = self.keys_where(|member| member.validator.is_wanted());
        let is_unchanged = |member: &Participant<'_>| member.is_intact() && !member.has_edited_set();
        let resumes = self.waiting().next().is_some()
            && self.waiting().all(is_unchanged)
            && self
                .quorum_sets()
                .iter()
                .all(|set| is_satisfied(set, |key| present.contains(key)));
        (resumes || self.generated_set().is_some()) && self.is_left_to_operator()
    }

    fn is_left_to_operator(&self) -> bool {
        let is_held = |member: &Participant<'_>| {
            let workload = member.validator.workload.as_ref();
            wait_if_paused(self.input.snapshot, member.validator).is_some()
                || workload.is_some_and(|set| set.waits_for_person)
        };
        self.participants.len() == self.validators.len()
            && self.input.options.restart != RestartMode::Manual
            && !self.active().any(is_held)
    }

    /// The different quorum sets of the validators of this namespace that are to run.
    pub(super) fn quorum_sets(&self) -> BTreeSet<&'a QuorumSet> {
        let wanted = self.validators.iter().filter(|validator| validator.is_wanted());
        wanted.filter_map(|validator| validator.quorum_set.as_deref()).collect()
    }

    pub(super) fn keys_where(&self, counts: impl Fn(&Participant<'a>) -> bool) -> BTreeSet<&'a str> {
        let counted = self.participants.iter().filter(|member| counts(member));
        counted.filter_map(Participant::key).collect()
    }

    /// The claims of this namespace that may hold a ledger of this network; `None` while they are not read.
    pub(super) fn volumes_with_history(&self) -> Option<Vec<&'a Volume>> {
        let Input { snapshot, volumes, .. } = self.input;
        let volumes = volumes.in_namespace(&self.list.namespace)?;
        Some(first_quorum::volumes_with_history(
            snapshot,
            self.list,
            self.network,
            self.validators,
            volumes,
        ))
    }

    /// Whether a pod outside of the group runs with the key of a member, on the same network. That is a claim of another
    /// namespace, so it only makes a restored copy wait for a person.
    pub(super) fn is_running_elsewhere(&self) -> bool {
        let own: BTreeSet<&str> = self.local().filter_map(Participant::key).collect();
        self.input.snapshot.validators.iter().any(|other| {
            other.id.namespace != self.list.namespace
                && other.network == *self.network
                && other.pod.as_ref().is_some_and(|pod| pod.running)
                && other.public_key.as_deref().is_some_and(|key| own.contains(key))
        })
    }

    pub(super) fn recover_command(&self) -> String {
        ledger_condition::recover_command(&self.list.namespace, &self.list.name)
    }

    /// Whether this span since a time is over. Otherwise the next decision is due when it is.
    pub(super) fn elapsed_or_requeue(&self, since: Timestamp, span: Duration, recovery: &mut Recovery) -> bool {
        let (end, now) = (later(since, span), self.input.snapshot.now);
        let is_over = end <= now || !is_credible(since, now);
        if !is_over {
            recovery.requeue_at = Some(recovery.requeue_at.map_or(end, |wake| wake.min(end)));
        }
        is_over
    }

    /// Gives a condition to each validator of this namespace that is to run and is not Ready, unless it has one.
    pub(super) fn set_conditions(&self, recovery: &mut Recovery, note: impl Fn(&Participant<'a>) -> LedgerCondition) {
        let silent = self.local().filter(|member| !member.validator.is_voting());
        for member in silent.filter(|member| member.validator.is_wanted()) {
            let id = member.validator.id.clone();
            // A new seed is told once, and then makes way.
            let is_first = member.details.volume.ledger_condition.is_none();
            let stays = |note: &&LedgerCondition| match note.reason {
                LedgerReason::NewSeed => is_first,
                reason => reason == LedgerReason::Forked,
            };
            if recovery.conditions.get(&id).filter(stays).is_none() {
                recovery.conditions.insert(id, note(member));
            }
        }
    }

    /// The validators that start together, each at the address that the list will have for it. They dial each other from
    /// their start, and need no restart for it.
    pub(super) fn starting_peers(&self) -> Option<PeerList> {
        let Input { snapshot, options, .. } = self.input;
        let record = |validator: &&Validator| {
            let member = Participant::new(validator, self.input.roster);
            let pod = member.pod.filter(|_| validator.is_wanted())?;
            let port = pod.port.unwrap_or(validator.spec_port);
            let address = match address_mode(validator, self.input.roster, options) {
                AddressMode::PodIp => format!("{}:{port}", pod.ip.as_ref()?),
                AddressMode::Dns => dns_address(validator, &options.cluster_domain, port),
            };
            (member.waiting_report().is_some() || member.is_running()).then(|| PeerRecord {
                node: validator.id.clone(),
                port,
                address: Some(address),
                since: snapshot.now,
                history: None,
            })
        };
        let guests = self
            .user_managed
            .iter()
            .map(|member| &member.validator)
            .filter(|one| self.input.roster.is_user_managed(one));
        let records = self
            .validators
            .iter()
            .chain(guests)
            .chain(self.remote)
            .filter_map(record);
        self.fits_in_permit()
            .then(|| PeerList::new(snapshot.now, records.collect()))
    }

    /// Whether an order can name all its validators.
    pub(super) fn fits_in_permit(&self) -> bool {
        self.validators.len() + self.user_managed.len() + self.remote.len() <= MAX_GENERATED_VALIDATORS
    }

    /// The validators of joined namespaces, whether or not a quorum set names them.
    pub(super) fn remote_participants(&self) -> impl Iterator<Item = Participant<'a>> {
        let remote = self.remote.iter();
        remote.map(|validator| Participant::new(validator, self.input.roster))
    }

    /// Replaces a waiting pod, because only a new one can report again.
    pub(super) fn request_new_report(&self, member: &Participant<'_>, recovery: &mut Recovery) {
        let is_own = member.validator.list == *self.list && member.is_replaceable();
        let Some((pod, start)) = member.pod.zip(member.start).filter(|_| is_own) else {
            return;
        };
        let volume = match start.is_for_inspection() {
            true => inspected_volume_name(&pod.uid),
            false => volume_name(&pod.uid),
        };
        let node = member.validator.id.clone();
        // That stop would put the old name back.
        recovery.stops.retain(|stop| stop.node != node);
        recovery.stops.push(StopForInspection { node, volume });
    }

    /// Replaces a pod by one that waits.
    pub(super) fn stop_for_inspection(&self, member: &Participant<'_>, recovery: &mut Recovery) {
        let Some(pod) = member.pod.filter(|_| member.is_replaceable()) else {
            return;
        };
        let starting = member.started().filter(|_| !pod.ready);
        let starting = starting.map(|(_, at)| (*at, CONTAINERS_START));
        let starting = starting.or_else(|| Some((member.waiting_report()?.1, WAIT_BEGINS)));
        if starting.is_some_and(|(since, span)| !self.elapsed_or_requeue(since, span, recovery)) {
            return;
        }
        let volume = match member.start.filter(|_| !member.is_running()) {
            // Its template has the identity of the present one, so only another name replaces the pod.
            Some(start) if start.is_legacy => format!("{}.4", start.volume_name),
            Some(start) => start.volume_name.clone(),
            None => inspected_volume_name(&pod.uid),
        };
        let node = member.validator.id.clone();
        recovery.stops.push(StopForInspection { node, volume });
    }
}

/// The remote validators that stand for a key in the quorum set of an own one. No other has a say here (rule R10).
fn named<'a>(own: &[&'a Validator], remote: &[&'a Validator]) -> Vec<&'a Validator> {
    if remote.is_empty() || !Clause::OwnKeysOnly.applies() {
        return remote.to_vec();
    }
    let sets: BTreeSet<&QuorumSet> = own.iter().filter_map(|own| own.quorum_set.as_deref()).collect();
    let mut open: BTreeSet<&str> = sets.into_iter().flat_map(QuorumSet::keys).collect();
    for key in own.iter().filter_map(|own| own.public_key.as_deref()) {
        open.remove(key);
    }
    let (known, unknown): (Vec<&Validator>, Vec<_>) = remote.iter().partition(|other| other.public_key.is_some());
    let has_open_key = |other: &&Validator| other.public_key.as_deref().is_some_and(|key| open.contains(key));
    let mut named: Vec<&Validator> = known.into_iter().filter(has_open_key).collect();
    if named.len() < open.len() {
        named.extend(unknown);
    }
    named
}

/// The keys of a set that meet a condition.
pub(super) fn matching_keys(set: &QuorumSet, counts: impl Fn(&str) -> bool) -> BTreeSet<&str> {
    set.keys().into_iter().filter(|key| counts(key)).collect()
}

/// Whether the validators that meet a condition satisfy a set.
pub(super) fn is_satisfied(set: &QuorumSet, counts: impl Fn(&str) -> bool) -> bool {
    !set.is_blocked_by(&matching_keys(set, |key| !counts(key)))
}

/// Whether each slice of a set has a validator that meets a condition.
pub(super) fn is_blocked(set: &QuorumSet, counts: impl Fn(&str) -> bool) -> bool {
    set.is_blocked_by(&matching_keys(set, counts))
}
