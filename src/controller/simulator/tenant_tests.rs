//! A tenant with rights in one namespace cannot affect another namespace, whatever it writes.

use std::time::Duration;

use proptest::prelude::*;
use serde_json::json;

use super::groups::{NAMESPACES, minutes, options};
use super::world::Version::{Good, Mute};
use super::world::{Millis, World, histories, time};
use crate::controller::model::options::RestartMode;
use crate::controller::model::snapshot::LastRestart;
use crate::labels;
use crate::peers::{NodeId, PeerRecord, Report, View};
use crate::pod_messages::to_text;

const TENANT: &str = "tenant";
const HONEST: usize = 4;
const TENANTS: usize = 3;

/// An action of a tenant on its namespace or one of its validators, or a fault of the whole cluster.
#[derive(Clone, Debug)]
enum Deed {
    /// It writes the validators of the other namespace with wrong addresses into its list.
    ForgeList,
    /// It writes the name of another network into its list.
    ForgeNetwork,
    ForgeMember(usize),
    ForgeLastRestart(usize),
    ForgeGivenBack(usize),
    ForgeSpecHash(usize),
    ForgeRevision(usize),
    ForgeReport(usize),
    /// It makes one of its StellarNodes unreadable, or readable again.
    Unreadable(usize),
    NewVersion(usize),
    BadVersion(usize),
    Suspend(usize),
    Resume(usize),
    LosePod(usize),
    /// The controller manager is paused for this time.
    ControllersPause(Millis),
    /// The Lease of the slots is deleted.
    LoseLease,
}

fn deed() -> impl Strategy<Value = Deed> {
    let who = || 0..TENANTS;
    prop_oneof![
        2 => Just(Deed::ForgeList),
        1 => Just(Deed::ForgeNetwork),
        2 => who().prop_map(Deed::ForgeMember),
        1 => who().prop_map(Deed::ForgeLastRestart),
        1 => who().prop_map(Deed::ForgeGivenBack),
        1 => who().prop_map(Deed::ForgeSpecHash),
        2 => who().prop_map(Deed::ForgeRevision),
        2 => who().prop_map(Deed::ForgeReport),
        3 => who().prop_map(Deed::Unreadable),
        3 => who().prop_map(Deed::NewVersion),
        3 => who().prop_map(Deed::BadVersion),
        1 => who().prop_map(Deed::Suspend),
        1 => who().prop_map(Deed::Resume),
        2 => who().prop_map(Deed::LosePod),
        1 => prop_oneof![Just(3_000), Just(9_000)].prop_map(Deed::ControllersPause),
        2 => Just(Deed::LoseLease),
    ]
}

impl World {
    /// Four validators in one namespace and three of a tenant, on one network, at rest.
    fn with_tenant() -> Self {
        let mut world = Self::with_options(options(RestartMode::Changed));
        world.operator.options.cross_namespace_groups = true;
        world.operator.options.rollout_deadline = Duration::from_secs(60);
        for index in 0..HONEST + TENANTS {
            let namespace = if index < HONEST { NAMESPACES[0] } else { TENANT };
            world.join(|values| namespace.clone_into(&mut values.id.namespace));
        }
        world.run(minutes(12));
        world
    }

    fn commit(&mut self, deed: &Deed) {
        let now = time(self.now);
        let annotation = |name: &str, text: String| json!({ "metadata": { "annotations": { name: text } } });
        match *deed {
            Deed::ForgeList => self.edit_list(TENANT, |list| {
                list.members.extend((0..HONEST).map(|index| PeerRecord {
                    node: NodeId::new(NAMESPACES[0], format!("validator-{index}")),
                    port: 11625,
                    address: Some("192.0.2.1:11625".to_owned()),
                    since: now,
                    history: None,
                }));
            }),
            Deed::ForgeNetwork => {
                self.edit_list(TENANT, |list| list.network = Some("Another Network ; 2026".to_owned()));
            }
            Deed::ForgeMember(index) => {
                let mut theirs = self.snapshot().validators[0].workload.clone().unwrap().member.unwrap();
                theirs.joined = time(self.now + 3_600_000);
                self.patch_set(HONEST + index, &annotation(labels::MEMBER, to_text(&theirs)));
            }
            Deed::ForgeLastRestart(index) => {
                let forged = LastRestart {
                    at: now,
                    view: View::empty(),
                    pod_uid: None,
                };
                self.patch_set(HONEST + index, &annotation(labels::LAST_RESTART, to_text(&forged)));
            }
            Deed::ForgeGivenBack(index) => {
                self.patch_set(HONEST + index, &annotation(labels::SLOT_GIVEN_BACK, now.to_string()));
            }
            Deed::ForgeSpecHash(index) => {
                self.patch_set(
                    HONEST + index,
                    &json!({ "spec": { "template": annotation(labels::SPEC_HASH, self.now.to_string()) } }),
                );
            }
            Deed::ForgeRevision(index) => {
                let pod = self.pod(HONEST + index);
                self.api.pods.patch(
                    &pod,
                    &json!({ "metadata": { "labels": { labels::REVISION: "forged" } } }),
                );
            }
            Deed::ForgeReport(index) => {
                let (pod, message) = (
                    self.pod(HONEST + index),
                    Report::of_nothing().to_message(super::consensus::public_key(0)),
                );
                let ended = json!({ "terminated": { "exitCode": 0, "finishedAt": time(0), "message": message } });
                let statuses = json!([{ "name": labels::RENDER_CONTAINER, "state": ended }]);
                self.api
                    .pods
                    .patch(&pod, &json!({ "status": { "initContainerStatuses": statuses } }));
            }
            Deed::Unreadable(index) => {
                let id = &self.releases[HONEST + index].id;
                let kind = if self.is_readable(id) { "Unknown" } else { "Validator" };
                self.api.nodes.patch(id, &json!({ "spec": { "nodeType": kind } }));
            }
            Deed::NewVersion(index) => {
                let version = Good(self.now.try_into().unwrap());
                self.upgrade(HONEST + index, |values| values.version = version);
            }
            Deed::BadVersion(index) => self.upgrade(HONEST + index, |values| values.version = Mute),
            Deed::Suspend(index) => self.suspend(HONEST + index),
            Deed::Resume(index) => self.upgrade(HONEST + index, |values| values.replicas = 1),
            Deed::LosePod(index) => self.kill_pod(HONEST + index),
            Deed::ControllersPause(span) => self.timing.controller_lag = span,
            // A holder whose pod is gone is then unknown to other groups. All groups wait for one that is about to restart.
            Deed::LoseLease => {
                self.api.leases.retain(|_| false);
                self.tally.down.clear();
            }
        }
    }

    fn is_readable(&self, node: &NodeId) -> bool {
        self.api.nodes.all[node]["spec"]["nodeType"] == "Validator"
    }

    /// Runs some cycles and checks the other namespace at each step.
    fn suffer(&mut self, cycles: usize) {
        for _ in 0..cycles {
            let restarts = self.restarts();
            self.step(500);
            for write in self
                .operator
                .plan
                .lists
                .iter()
                .filter(|write| write.id.namespace != TENANT)
            {
                assert!(!write.data[labels::PEERS_JSON].contains(TENANT), "{write:?}");
            }
            // Between restarts, a tenant can raise the count itself: it makes a StellarNode readable again.
            assert!(
                self.restarts() == restarts || self.missed() <= 1,
                "the operator had two down at once\n{}",
                self.describe()
            );
        }
    }

    /// Validators that voted, were taken down by the operator and are not back. Those of the tenant count only while
    /// they hold a slot and their StellarNode can be read, because a tenant may take down its own validators.
    fn missed(&self) -> usize {
        let has_slot = |node: &NodeId| self.operator.slots.iter().any(|slot| slot.node == *node);
        let down = self.tally.down.values().map(|process| &process.set);
        down.filter(|node| node.namespace != TENANT || (self.is_readable(node) && has_slot(node)))
            .count()
    }

    fn is_tenant_down(&self) -> bool {
        self.tally.down.keys().any(|pod| pod.namespace == TENANT)
    }

    fn honest_restarts(&self) -> usize {
        self.restarts_of_each()[..HONEST].iter().sum()
    }
}

proptest! {
    #![proptest_config(histories(6))]

    #[test]
    #[ignore = "long random histories: make simulation"]
    fn tampering_by_a_tenant_neither_restarts_nor_delays_validators_of_others(
        deeds in proptest::collection::vec((deed(), 1..80usize), 1..16),
        asks_at in 0..16usize,
    ) {
        let mut world = World::with_tenant();
        let before = world.honest_restarts();
        for (position, (deed, cycles)) in deeds.iter().enumerate() {
            if position == asks_at.min(deeds.len() - 1) {
                prop_assert_eq!(world.honest_restarts(), before, "the other namespace asked for no change");
                world.upgrade_first(HONEST, Good(1));
            }
            world.commit(deed);
            world.suffer(*cycles);
        }
        // If a tenant's validator voted, restarted for its own change and never votes again, it holds a slot of the
        // network until a person acts, and no other voting validator may restart. Nothing else that a tenant does
        // delays the others.
        let stuck = world.is_tenant_down();
        world.suffer(800);
        let voting = world.processes.values().filter(|process| process.set.namespace != TENANT && process.votes()).count();
        prop_assert!(voting >= HONEST - 1, "{voting} vote");
        prop_assert!(stuck || world.is_tenant_down() || world.count(Good(1)) == HONEST, "{}", world.describe());
        prop_assert_eq!(world.published().values().next().unwrap().members.len(), HONEST);
    }
}
