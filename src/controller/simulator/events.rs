//! The networks of the search, and what people do or suffer during a rollout.

use serde_json::json;
use strum::VariantArray;

use super::consensus::Keys;
use super::user::{Kind, Quorum, Values};
use super::world::{Version, World};
use crate::labels;

#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub(super) enum Layout {
    /// Four StellarNodes with a generated quorum set, as `init` writes them.
    Generated,
    /// Three protected releases, and one validator outside.
    Releases,
    /// A protected StatefulSet of two pods, and two StellarNodes with written sets.
    Mixed,
    /// Two StellarNodes of an organisation whose third validator is outside. Its public network needs none of them.
    Organisation,
    /// Three StellarNodes that need each other.
    Three,
    /// Three protected releases on a public network that needs none of them.
    PublicReleases,
    /// Four releases without the label. The rollout brings it.
    Unlabelled,
    /// One release without a PVC and without the label.
    WithoutClaim,
}

impl Layout {
    pub(super) fn world(self) -> World {
        let releases = |count: usize| (0..count).map(Keys::first_of_release).collect::<Keys>();
        let public = |ours: Keys| {
            move |values: &mut Values| {
                (values.network, values.quorum) = (
                    "testnet",
                    Quorum::Organisation {
                        ours,
                        others: Keys::outside(4).without(ours),
                    },
                );
            }
        };
        let mut world = match self {
            Self::Generated => World::new(&[], 4, 0, |values| values.quorum = Quorum::Generated),
            Self::Releases => World::new(&[1; 3], 0, 1, |_| {}),
            Self::Mixed => World::new(&[2], 2, 0, |_| {}),
            Self::Organisation => World::new(&[], 2, 4, public(releases(2).union(Keys::outside(1)))),
            Self::Three => World::new(&[], 3, 0, |_| {}),
            Self::PublicReleases => World::new(&[1; 3], 0, 4, public(releases(3))),
            Self::Unlabelled => World::new(&[1; 4], 0, 0, |values| values.joins = false),
            Self::WithoutClaim => World::new(&[1], 0, 0, |values| (values.joins, values.has_pvc) = (false, false)),
        };
        assert!(world.is_done(), "{self:?} does not start\n{}", world.describe());
        world.timing.sync_timeout = 33_000;
        world
    }
}

/// A rollout begins at the first release. An event for one validator meets that one, unless its name says otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// All get this version. `Good(0)` is a revert.
    Upgrade(Version),
    /// Suspends a StellarNode, or scales a StatefulSet to 0.
    Stop,
    StopLast,
    Delete,
    /// Resumes, scales up or creates again what was stopped or deleted.
    BringBack,
    AddValidator,
    /// Deletes the StatefulSet without its pods. A user's own returns with a PVC, the label and protection.
    Recreate,
    RemoveLabel,
    AddLabel,
    /// A drain asks for the last pod now, and again just when the operator stops another.
    Evict,
    LoseLastMachine,
    /// The last validator hangs, and its pod stays.
    LastHangs,
    /// The last validator falls behind, and at first still says that it votes.
    LastLags,
    OutsiderStops,
    NewLeader,
    /// The running pods, their templates and the Lease are as an earlier release left them.
    EarlierRelease,
    BlockSidecars,
}

impl Event {
    #[rustfmt::skip]
    pub(super) const ALL: [Self; 23] = [
        Self::Upgrade(Version::Good(0)), Self::Upgrade(Version::Good(2)), Self::Upgrade(Version::Mute), Self::Upgrade(Version::Slow),
        Self::Upgrade(Version::FailsLate), Self::Upgrade(Version::OtherKey), Self::Upgrade(Version::Watcher(0)),
        Self::Stop, Self::StopLast, Self::Delete, Self::BringBack, Self::AddValidator, Self::Recreate, Self::RemoveLabel, Self::AddLabel,
        Self::Evict, Self::LoseLastMachine, Self::LastHangs, Self::LastLags, Self::OutsiderStops,
        Self::NewLeader, Self::EarlierRelease, Self::BlockSidecars,
    ];

    #[rustfmt::skip]
    pub(super) const LIKELIEST: [Self; 9] = [
        Self::Upgrade(Version::Good(0)), Self::Upgrade(Version::Good(2)), Self::Upgrade(Version::Mute),
        Self::Stop, Self::Delete, Self::BringBack, Self::Evict, Self::LoseLastMachine, Self::NewLeader,
    ];

    /// Whether a healthy network stays healthy, so that its rollout must end without a person.
    pub(super) fn is_harmless(self) -> bool {
        use Event::*;
        matches!(
            self,
            Upgrade(Version::Good(_)) | AddValidator | Evict | NewLeader | EarlierRelease | RemoveLabel
        )
    }

    /// Whether it changes anything in this world.
    pub(super) fn applies_to(self, world: &World) -> bool {
        let (first, last) = (&world.releases[0], world.releases.last().unwrap());
        let runs = |values: &Values| values.exists && values.replicas > 0;
        let is_labelled = first.kind == Kind::UserManaged;
        let last_is_sound = runs(last)
            && world
                .hosts
                .get(&last.pod(0))
                .is_some_and(|place| !place.broken && !place.no_machine && place.lags_since.is_none());
        match self {
            // Without the label, Kubernetes rolls a version out.
            Self::Upgrade(version) if version == first.version || !first.joins => false,
            Self::Upgrade(Version::Watcher(_)) => last.kind == Kind::UserManaged,
            // A new seed in a generated set doubts the volume: the search for forks has that.
            Self::Upgrade(Version::OtherKey) => first.quorum != Quorum::Generated,
            Self::Upgrade(_) | Self::NewLeader => true,
            Self::Stop | Self::Recreate => runs(first),
            Self::Delete => first.exists,
            Self::StopLast => runs(last),
            Self::BringBack => !world.releases.iter().all(runs),
            Self::AddValidator => !matches!(last.quorum, Quorum::Organisation { .. }) && last.joins,
            Self::RemoveLabel => is_labelled && first.joins,
            Self::AddLabel => is_labelled && !first.joins,
            Self::Evict | Self::LoseLastMachine | Self::LastHangs | Self::LastLags => last_is_sound,
            Self::OutsiderStops => world.consensus.outside.intersection(Keys::outside(1)).count() > 0,
            Self::EarlierRelease => {
                world.processes.values().all(|process| !process.has_old_sidecar) && world.releases.iter().all(runs)
            }
            Self::BlockSidecars => !world.consensus.is_port_blocked,
        }
    }
}

impl World {
    pub(super) fn apply_event(&mut self, event: Event) {
        let last = self.releases.len() - 1;
        match event {
            Event::Upgrade(version) => self.set_version(version),
            Event::Stop => self.upgrade(0, |values| values.replicas = 0),
            Event::StopLast => self.upgrade(last, |values| values.replicas = 0),
            Event::Delete => self.upgrade(0, |values| values.exists = false),
            Event::BringBack => self.upgrade_all(bring_back),
            Event::AddValidator => self.add(|_| {}),
            Event::Recreate => {
                self.orphan(0);
                self.upgrade(0, |values| (values.has_pvc, values.joins) = (true, true));
            }
            Event::RemoveLabel => self.upgrade_all(|values| values.joins = false),
            Event::AddLabel => self.upgrade_all(|values| values.joins = true),
            Event::Evict if self.evict(&self.pod(last)) => {}
            Event::Evict => self.operator.racing_eviction = Some(self.pod(last)),
            Event::LoseLastMachine => {
                self.host(last).no_machine = true;
                self.delete(&self.pod(last));
            }
            Event::LastHangs => self.host(last).broken = true,
            Event::LastLags => self.host(last).lags_since = Some(self.now),
            Event::OutsiderStops => self.consensus.outside = self.consensus.outside.without(Keys::outside(1)),
            Event::NewLeader => self.lose_leader(15),
            Event::EarlierRelease => self.come_from_earlier_release(),
            Event::BlockSidecars => self.consensus.is_port_blocked = true,
        }
    }

    fn come_from_earlier_release(&mut self) {
        self.processes
            .values_mut()
            .for_each(|process| process.has_old_sidecar = true);
        for id in self.api.leases.all.clone().keys() {
            self.api
                .leases
                .patch(id, &json!({ "metadata": { "annotations": { labels::ROLLOUT: null } } }));
        }
        for (id, set) in self.api.sets.all.clone() {
            let metadata = json!({ "annotations": { labels::SPEC_HASH_WITHOUT_QUORUM: null } });
            self.api
                .sets
                .patch(&id, &json!({ "spec": { "template": { "metadata": metadata } } }));
            // Its pods are of that template already.
            if let Some(revision) = set["status"]["updateRevision"].as_str()
                && set["status"]["observedGeneration"] == set["metadata"]["generation"]
            {
                let older = self.api.sets.get(&id).unwrap();
                self.api.sets.patch(
                    &id,
                    &json!({ "status": { "observedGeneration": older["metadata"]["generation"] } }),
                );
                self.controllers.rename_template(&older, revision);
            }
        }
        self.forget_ended_slots();
        self.lose_leader(0);
    }

    /// People end each fault, bring each validator back, and revert a bad version.
    pub(super) fn repair(&mut self, outside: Keys) {
        (
            self.consensus.outside,
            self.consensus.is_port_blocked,
            self.operator.racing_eviction,
        ) = (outside, false, None);
        for place in self.hosts.values_mut() {
            (place.broken, place.no_machine, place.lags_since) = (false, false, None);
        }
        self.upgrade_all(|values| {
            bring_back(values);
            if !values.version.is_good() {
                values.version = Version::Good(0);
            }
        });
    }
}

fn bring_back(values: &mut Values) {
    (values.exists, values.replicas) = (true, values.replicas.max(1 + u8::from(values.has_distinct_seeds)));
}
