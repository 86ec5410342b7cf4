//! The validators of one group and network, whose volumes are compared with each other, and the writes for them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::Timestamp;

use super::party::Party;
use super::{Input, Recall, Recovery, Release};
use crate::controller::model::ledger_note::{self, LedgerReason, Note};
use crate::controller::model::options::{AddressMode, RestartMode};
use crate::controller::model::quorum::MOST_VALIDATORS;
use crate::controller::model::snapshot::{ListId, Validator};
use crate::controller::model::starts::volume_name;
use crate::controller::model::times::{is_credible, later};
use crate::controller::model::volumes::Volume;
use crate::controller::peering::groups::dns_address;
use crate::controller::peering::{first_quorum, tally};
use crate::controller::rollout::wait::pause;
use crate::core_config::QuorumSet;
use crate::crd::{Network, QuorumStatus};
use crate::ledger::start::{Order, Role};
use crate::peers::{PeerList, PeerRecord};

/// Time in which the containers after `await-ledger` start. The first process of a container ignores SIGTERM until it
/// has a handler, so a pod that is deleted meanwhile can last its whole grace period.
const CONTAINERS_START: Duration = Duration::from_secs(30);
/// The same for `await-ledger`, which starts again after its report.
const WAIT_BEGINS: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Circle<'a> {
    pub(super) input: Input<'a>,
    pub(super) list: &'a ListId,
    network: &'a Network,
    /// The validators of this namespace. Only they get writes, and only they can confirm (rule R10).
    pub(super) validators: &'a [&'a Validator],
    /// The same, and then those of joined namespaces.
    pub(super) all: Vec<Party<'a>>,
}

impl<'a> Circle<'a> {
    pub(super) fn new(
        input: Input<'a>,
        list: &'a ListId,
        network: &'a Network,
        validators: &'a [&'a Validator],
        remote: &'a [&'a Validator],
    ) -> Self {
        let volumes = input.volumes.of(&list.namespace).unwrap_or_default();
        let volumes: BTreeMap<&str, &Volume> = volumes.iter().map(|one| (one.node.as_str(), one)).collect();
        let own = validators.iter().map(|validator| Party {
            volume: volumes.get(validator.id.name.as_str()).copied(),
            ..Party::new(validator, input.starts)
        });
        let remote = remote.iter().map(|validator| Party::new(validator, input.starts));
        Self {
            input,
            list,
            network,
            validators,
            all: own.chain(remote).collect(),
        }
    }

    pub(super) fn own(&self) -> impl Iterator<Item = &Party<'a>> + Clone {
        self.all.iter().take(self.validators.len())
    }

    pub(super) fn wanted(&self) -> impl Iterator<Item = &Party<'a>> + Clone {
        self.all.iter().filter(|party| party.validator.is_wanted())
    }

    /// Those of this namespace that wait for an order.
    pub(super) fn waiting(&self) -> impl Iterator<Item = &Party<'a>> + Clone {
        self.own().filter(|party| party.holding().is_some())
    }

    pub(super) fn votes(&self) -> bool {
        self.all.iter().any(|party| party.validator.is_voting())
    }

    pub(super) fn is_asked(&self) -> bool {
        self.own().any(|party| party.validator.is_wanted() && party.is_asked())
    }

    /// The quorum set of all, if the operator generates it.
    pub(super) fn generated(&self) -> Option<&'a QuorumStatus> {
        let is_generated = self.wanted().all(|party| party.validator.made_quorum.is_some());
        tally::newest(self.validators).filter(|_| is_generated)
    }

    /// Whether its own generated set names it, and the newest no longer does. Started with the set that they have, such
    /// validators could be a quorum beside the others.
    pub(super) fn has_left(&self, party: &Party<'_>) -> bool {
        let is_named = |set: &QuorumStatus| set.validators.iter().any(|key| Some(key.as_str()) == party.key());
        tally::set_of(party.validator).is_some_and(is_named) && self.generated().is_some_and(|set| !is_named(set))
    }

    /// Whether the operator may stop these validators, and let them follow one, without a person.
    pub(super) fn is_automatic(&self) -> bool {
        let is_held = |party: &Party<'_>| {
            let workload = party.validator.workload.as_ref();
            pause(self.input.snapshot, party.validator).is_some() || workload.is_some_and(|one| one.waits_for_person)
        };
        self.generated().is_some()
            && self.all.len() == self.validators.len()
            && self.input.options.restart != RestartMode::Manual
            && !self.wanted().any(is_held)
    }

    /// The different quorum sets of those that are to run.
    pub(super) fn sets(&self) -> BTreeSet<&'a QuorumSet> {
        let sets = self.wanted().filter_map(|party| party.validator.quorum_set.as_deref());
        sets.collect()
    }

    pub(super) fn keys(&self, counts: impl Fn(&Party<'a>) -> bool) -> BTreeSet<&'a str> {
        self.all
            .iter()
            .filter(|party| counts(party))
            .filter_map(Party::key)
            .collect()
    }

    /// The claims of this namespace that may hold a ledger of this network; `None` while they are not read.
    pub(super) fn kept(&self) -> Option<Vec<&'a Volume>> {
        let Input { snapshot, volumes, .. } = self.input;
        let volumes = volumes.of(&self.list.namespace)?;
        Some(first_quorum::kept(
            snapshot,
            self.list,
            self.network,
            self.validators,
            volumes,
        ))
    }

    pub(super) fn command(&self) -> String {
        ledger_note::command(&self.list.namespace, &self.list.name)
    }

    /// Whether this span since a time is over. Otherwise the next decision is due when it is.
    pub(super) fn is_over(&self, since: Timestamp, span: Duration, recovery: &mut Recovery) -> bool {
        let (end, now) = (later(since, span), self.input.snapshot.now);
        let is_over = end <= now || !is_credible(since, now);
        if !is_over {
            recovery.wake = Some(recovery.wake.map_or(end, |wake| wake.min(end)));
        }
        is_over
    }

    /// Gives each validator of this namespace that is to run a condition, unless it has one.
    pub(super) fn tell(&self, recovery: &mut Recovery, note: impl Fn(&Party<'a>) -> Note) {
        for party in self.own().filter(|party| party.validator.is_wanted()) {
            let id = party.validator.id.clone();
            // A new seed is told once, and then makes way.
            let is_first = !self.input.starts.notes.contains_key(&id);
            let stays = |note: &&Note| note.reason != LedgerReason::NewSeed || is_first;
            let kept = recovery.notes.get(&id).filter(stays);
            if kept.is_none() {
                recovery.notes.insert(id, note(party));
            }
        }
    }

    /// The validators that start together, each at the address that the list will have for it. They dial each other from
    /// their start, and need no restart for it.
    pub(super) fn peers(&self) -> Option<PeerList> {
        let Input { snapshot, options, .. } = self.input;
        let record = |party: &Party<'_>| {
            let (pod, validator) = (party.pod?, party.validator);
            let port = pod.port.unwrap_or(validator.spec_port);
            let address = match options.address_mode {
                AddressMode::PodIp => format!("{}:{port}", pod.ip.as_ref()?),
                AddressMode::Dns => dns_address(validator, &options.cluster_domain, port),
            };
            (party.holding().is_some() || party.runs()).then(|| PeerRecord {
                node: validator.id.clone(),
                port,
                address: Some(address),
                since: snapshot.now,
                history: None,
            })
        };
        let is_small = self.all.len() <= MOST_VALIDATORS;
        is_small.then(|| PeerList::new(snapshot.now, self.wanted().filter_map(record).collect()))
    }
}

impl Recovery {
    /// Lets a waiting pod start.
    pub(super) fn release(&mut self, party: &Party<'_>, role: Role, peers: Option<PeerList>) {
        let (Some(pod), Some(holding)) = (party.pod, party.holding()) else {
            return;
        };
        self.orders.push(Release {
            node: party.validator.id.clone(),
            order: Order {
                pod: pod.uid.clone(),
                ledger: holding.ledger,
                claim: party.volume.map(|volume| volume.uid.clone()),
                role,
            },
            peers,
        });
    }

    /// Replaces a pod by one that waits. One that waits already keeps the name of its volume, and with it a request.
    pub(super) fn recall(&mut self, circle: &Circle<'_>, party: &Party<'_>) {
        let Some(pod) = party.pod.filter(|_| party.is_replaceable()) else {
            return;
        };
        let starting = party
            .started()
            .filter(|_| !pod.ready)
            .map(|(_, at)| (at, CONTAINERS_START));
        let starting = starting.or_else(|| Some((party.waits_since()?, WAIT_BEGINS)));
        if starting.is_some_and(|(since, span)| !circle.is_over(since, span, self)) {
            return;
        }
        let kept = party.start.filter(|_| !party.runs() && !party.is_asked_to_stop());
        self.recalls.push(Recall {
            node: party.validator.id.clone(),
            volume: kept.map_or_else(|| volume_name("recalled", Some(&pod.uid)), |start| start.volume.clone()),
        });
    }
}
