//! Tests that a hostile tenant cannot affect the validators of another namespace, whatever it writes in its own.
//!
//! The first four validators are *honest*. The next three belong to the tenant, and are on the same network.

use std::time::Duration;

use proptest::prelude::*;
use serde_json::{Value, json};

use super::consensus::public_key;
use super::groups::{NAMESPACES, cross_namespace_cluster};
use super::world::Version::{Good, NeverVotes};
use super::world::{Millis, World, seeded_cases, time};
use crate::controller::model::records::LastRestart;
use crate::labels;
use crate::peers::{NodeId, PeerRecord, Report, View};
use crate::pod_messages::to_text;

const HONEST_NAMESPACE: &str = NAMESPACES[0];
const TENANT_NAMESPACE: &str = "tenant";
const HONEST_VALIDATORS: usize = 4;
const TENANT_VALIDATORS: usize = 3;

/// An action of the tenant, or a fault of the whole cluster. A `usize` is the index of one of the tenant's validators.
#[derive(Clone, Debug)]
enum Event {
    /// Adds the honest validators to the tenant's peer list, with wrong addresses.
    ForgeList,
    /// Writes another network's passphrase into the tenant's peer list.
    ForgeNetwork,
    /// Copies an honest validator's member record, with a join time in the future.
    ForgeMemberRecord(usize),
    ForgeLastRestart(usize),
    ForgeSlotGivenBack(usize),
    ForgeSpecHash(usize),
    ForgeRevision(usize),
    /// Makes a pod report an honest validator's key.
    ForgeReport(usize),
    /// Makes a StellarNode impossible to parse, or valid again.
    ToggleUnreadable(usize),
    NewVersion(usize),
    BadVersion(usize),
    Suspend(usize),
    Resume(usize),
    LosePod(usize),
    /// The StatefulSet controller begins to lag by this much.
    ControllerLag(Millis),
    /// The Lease that stores the slots is deleted.
    LoseLease,
}

fn any_event() -> impl Strategy<Value = Event> {
    let any_validator = || (0..TENANT_VALIDATORS).prop_map(|offset| HONEST_VALIDATORS + offset);
    prop_oneof![
        2 => Just(Event::ForgeList),
        1 => Just(Event::ForgeNetwork),
        2 => any_validator().prop_map(Event::ForgeMemberRecord),
        1 => any_validator().prop_map(Event::ForgeLastRestart),
        1 => any_validator().prop_map(Event::ForgeSlotGivenBack),
        1 => any_validator().prop_map(Event::ForgeSpecHash),
        2 => any_validator().prop_map(Event::ForgeRevision),
        2 => any_validator().prop_map(Event::ForgeReport),
        3 => any_validator().prop_map(Event::ToggleUnreadable),
        3 => any_validator().prop_map(Event::NewVersion),
        3 => any_validator().prop_map(Event::BadVersion),
        1 => any_validator().prop_map(Event::Suspend),
        1 => any_validator().prop_map(Event::Resume),
        2 => any_validator().prop_map(Event::LosePod),
        1 => prop_oneof![Just(3_000), Just(9_000)].prop_map(Event::ControllerLag),
        2 => Just(Event::LoseLease),
    ]
}

fn network_with_tenant() -> World {
    let mut world = cross_namespace_cluster();
    world.operator.options.rollout_deadline = Duration::from_secs(60);
    for (namespace, count) in [
        (HONEST_NAMESPACE, HONEST_VALIDATORS),
        (TENANT_NAMESPACE, TENANT_VALIDATORS),
    ] {
        for _ in 0..count {
            world.add_validator_with(|manifest| namespace.clone_into(&mut manifest.id.namespace));
        }
    }
    world.run_minutes(12);
    world
}

fn annotation_patch(name: &str, value: &str) -> Value {
    json!({ "metadata": { "annotations": { name: value } } })
}

fn apply_event(world: &mut World, event: &Event) {
    let now = time(world.now);
    match *event {
        Event::ForgeList => world.edit_list(TENANT_NAMESPACE, |list| {
            list.members.extend((0..HONEST_VALIDATORS).map(|index| PeerRecord {
                node: NodeId::new(HONEST_NAMESPACE, format!("validator-{index}")),
                port: 11625,
                address: Some("192.0.2.1:11625".to_owned()),
                since: now,
                history: None,
            }));
        }),
        Event::ForgeNetwork => world.edit_list(TENANT_NAMESPACE, |list| {
            list.network = Some("Another Network ; 2026".to_owned());
        }),
        Event::ForgeMemberRecord(index) => {
            let mut record = world.snapshot().validators[0].workload.clone().unwrap().member.unwrap();
            record.joined = time(world.now + 3_600_000);
            world.patch_set(index, &annotation_patch(labels::MEMBER, &to_text(&record)));
        }
        Event::ForgeLastRestart(index) => {
            let restart = LastRestart {
                at: now,
                view: View::empty(),
                pod_uid: None,
            };
            world.patch_set(index, &annotation_patch(labels::LAST_RESTART, &to_text(&restart)));
        }
        Event::ForgeSlotGivenBack(index) => {
            world.patch_set(index, &annotation_patch(labels::SLOT_GIVEN_BACK, &now.to_string()));
        }
        Event::ForgeSpecHash(index) => {
            let template = annotation_patch(labels::SPEC_HASH, &world.now.to_string());
            world.patch_set(index, &json!({ "spec": { "template": template } }));
        }
        Event::ForgeRevision(index) => {
            let pod = world.pod(index);
            let patch = json!({ "metadata": { "labels": { labels::REVISION: "forged" } } });
            world.api.pods.patch(&pod, &patch);
        }
        Event::ForgeReport(index) => {
            let pod = world.pod(index);
            let message = Report::of_nothing().to_message(public_key(0));
            let state = json!({ "terminated": { "exitCode": 0, "finishedAt": time(0), "message": message } });
            let statuses = json!([{ "name": labels::RENDER_CONTAINER, "state": state }]);
            let patch = json!({ "status": { "initContainerStatuses": statuses } });
            world.api.pods.patch(&pod, &patch);
        }
        Event::ToggleUnreadable(index) => {
            let id = &world.manifests[index].id;
            let node_type = if is_readable(world, id) { "Unknown" } else { "Validator" };
            world.api.nodes.patch(id, &json!({ "spec": { "nodeType": node_type } }));
        }
        Event::NewVersion(index) => {
            let version = Good(world.now.try_into().unwrap());
            world.edit_manifest(index, |manifest| manifest.version = version);
        }
        Event::BadVersion(index) => world.edit_manifest(index, |manifest| manifest.version = NeverVotes),
        Event::Suspend(index) => world.suspend(index),
        Event::Resume(index) => world.edit_manifest(index, |manifest| manifest.replicas = 1),
        Event::LosePod(index) => world.kill_pod(index),
        Event::ControllerLag(lag) => world.timing.controller_lag = lag,
        Event::LoseLease => {
            world.api.leases.retain(|_| false);
            // Without the Lease, other groups cannot know which slot holders are already down.
            world.tally.down.clear();
        }
    }
}

fn is_readable(world: &World, node: &NodeId) -> bool {
    world.api.nodes.all[node]["spec"]["nodeType"] == "Validator"
}

/// Runs `cycles`, and asserts after each that the honest peer list is clean and that restarts are one at a time.
fn run_checked_cycles(world: &mut World, cycles: usize) {
    for _ in 0..cycles {
        let restarts_before = world.restart_count();
        world.step(500);

        for write in &world.operator.plan.lists {
            if write.id.namespace != TENANT_NAMESPACE {
                assert!(!write.data[labels::PEERS_JSON].contains(TENANT_NAMESPACE), "{write:?}");
            }
        }
        // Check only after a restart. At other times, the tenant can raise the count with `ToggleUnreadable`.
        if world.restart_count() != restarts_before {
            assert!(voters_down(world) <= 1, "two voters are down\n{}", world.describe());
        }
    }
}

/// Counts the voters that the operator has stopped and that are not back yet.
///
/// The tenant may take down its own validators, so those count only while they are readable and hold a slot.
fn voters_down(world: &World) -> usize {
    let has_slot = |node: &NodeId| world.operator.slots.iter().any(|slot| slot.node == *node);
    let down = world.tally.down.values().map(|process| &process.set);
    down.filter(|node| node.namespace != TENANT_NAMESPACE || (is_readable(world, node) && has_slot(node)))
        .count()
}

fn is_tenant_voter_down(world: &World) -> bool {
    world.tally.down.keys().any(|pod| pod.namespace == TENANT_NAMESPACE)
}

fn honest_restarts(world: &World) -> usize {
    world.restarts_by_validator()[..HONEST_VALIDATORS].iter().sum()
}

proptest! {
    #![proptest_config(seeded_cases(6))]

    #[test]
    #[ignore = "long random histories: make simulation"]
    fn tampering_neither_restarts_nor_delays_validators_of_other_namespace(
        events in proptest::collection::vec((any_event(), 1..80usize), 1..16),
        upgrade_position in 0..16usize,
    ) {
        let mut world = network_with_tenant();
        let restarts_before = honest_restarts(&world);

        // Before one of the events, the honest validators get a new version. Until then, none may restart.
        for (position, (event, cycles)) in events.iter().enumerate() {
            if position == upgrade_position.min(events.len() - 1) {
                prop_assert_eq!(honest_restarts(&world), restarts_before, "an honest validator restarted");
                world.set_version_of_first(HONEST_VALIDATORS, Good(1));
            }
            apply_event(&mut world, event);
            run_checked_cycles(&mut world, *cycles);
        }
        let was_tenant_voter_down = is_tenant_voter_down(&world);
        run_checked_cycles(&mut world, 800);

        let honest_pods = world.processes.values().filter(|pod| pod.set.namespace != TENANT_NAMESPACE);
        let honest_voters = honest_pods.filter(|pod| pod.votes()).count();
        prop_assert!(honest_voters >= HONEST_VALIDATORS - 1, "only {honest_voters} honest validators vote");
        // The tenant can delay the upgrade in one way: if its voter restarts and never votes again, that voter keeps
        // the network's slot until a user acts.
        if !was_tenant_voter_down && !is_tenant_voter_down(&world) {
            prop_assert_eq!(world.pods_running(Good(1)), HONEST_VALIDATORS, "{}", world.describe());
        }
        let honest_list_size = world.peer_lists().values().next().unwrap().members.len();
        prop_assert_eq!(honest_list_size, HONEST_VALIDATORS);
    }
}
