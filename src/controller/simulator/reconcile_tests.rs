//! Tests the StellarNode controller on a simulated cluster without peer discovery, while users act and writes fail.
//!
//! No seed may run twice, no running pod may get a new template, and in the end the controller must stop writing.

use proptest::prelude::*;
use serde_json::json;

use super::consensus::{Key, KeySet};
use super::groups::majority_options;
use super::kubelet::Process;
use super::kubernetes::replicas;
use super::reconciler::Fault;
use super::user::{Kind, Manifest, Quorum};
use super::world::Version::Good;
use super::world::{World, seeded_cases};
use crate::controller::model::options::RestartMode;
use crate::labels;
use crate::peers::NodeId;

const SEED_A: Key = 0;
const SEED_B: Key = 8;
/// The seed of each StellarNode, by index.
const SEEDS: [Key; 3] = [SEED_A, SEED_A, SEED_B];

/// What the user does to one StellarNode, or to its StatefulSet ("set") or Service.
#[derive(Clone, Copy, Debug)]
enum Action {
    Create,
    Delete,
    ChangeVersion,
    Suspend,
    Resume,
    SwitchSeed,
    /// Scales the StatefulSet, unless it has no replicas.
    Scale(i32),
    EditService,
    DeleteService,
    DeleteSet {
        orphans_pod: bool,
    },
    SetManagedByLabel {
        to_operator: bool,
    },
    RemoveSetOwner,
}

/// Three StellarNodes that do not exist at first, and are reconciled only on request.
struct Cluster {
    world: World,
    has_switched_seeds: bool,
}

impl Cluster {
    fn new() -> Self {
        let mut world = World::with_options(majority_options(RestartMode::Changed));
        world.reconciler.is_manual = true;
        let threshold_percent = 100;
        for (index, seed) in SEEDS.into_iter().enumerate() {
            world.manifests.push(Manifest {
                seed,
                exists: false,
                quorum: Quorum::Written(KeySet::outside(1), threshold_percent),
                ..Manifest::new(Kind::StellarNode, index)
            });
        }
        Self {
            world,
            has_switched_seeds: false,
        }
    }

    fn with_first_node_running() -> Self {
        let mut cluster = Self::new();
        cluster.apply(0, Action::Create);
        cluster.assert_converges();
        cluster
    }

    fn apply(&mut self, index: usize, action: Action) {
        let world = &mut self.world;
        let id = world.manifests[index].id.clone();
        let service = NodeId::new(&id.namespace, labels::headless_service_name(&id.name));
        world.now += 1_000;

        match action {
            Action::Create => world.edit_manifest(index, |manifest| manifest.exists = true),
            Action::Delete => world.edit_manifest(index, |manifest| manifest.exists = false),
            Action::ChangeVersion => world.edit_manifest(index, |manifest| {
                manifest.version = if manifest.version == Good(0) { Good(1) } else { Good(0) };
            }),
            Action::Suspend => world.suspend(index),
            Action::Resume => world.edit_manifest(index, |manifest| manifest.replicas = 1),
            Action::SwitchSeed => {
                self.has_switched_seeds = true;
                world.edit_manifest(index, |manifest| {
                    manifest.seed = if manifest.seed == SEED_A { SEED_B } else { SEED_A };
                });
            }
            Action::Scale(_) if world.api.sets.get(&id).is_none_or(|set| replicas(&set) == 0) => {}
            Action::Scale(count) => world.patch_set(index, &json!({ "spec": { "replicas": count } })),
            Action::EditService => {
                let patch = json!({ "spec": { "clusterIP": "10.0.0.1" } });
                world.api.services.patch(&service, &patch);
            }
            Action::DeleteService => world.api.services.remove(&service),
            Action::DeleteSet { orphans_pod: true } => world.orphan(index),
            Action::DeleteSet { orphans_pod: false } => world.delete_set(index),
            Action::SetManagedByLabel { to_operator } => {
                let manager = if to_operator { labels::OPERATOR } else { "another" };
                let patch = json!({ "metadata": { "labels": { labels::MANAGED_BY: manager } } });
                world.patch_set(index, &patch);
            }
            Action::RemoveSetOwner => world.patch_set(index, &json!({ "metadata": { "ownerReferences": null } })),
        }
    }

    /// Returns the number of successful writes.
    fn reconcile(&mut self, index: usize, fault: Fault) -> usize {
        let id = self.world.manifests[index].id.clone();
        self.world.reconcile(&id, fault)
    }

    /// Lets Kubernetes act, and asserts that no two StatefulSets' pods share a seed (R11 in docs/architecture.md).
    fn run_kubernetes(&mut self) {
        self.world.advance(3_000);

        for pod in self.world.processes.values() {
            let mut others = self.world.processes.values().filter(|other| other.set != pod.set);
            let is_seed_unique = others.all(|other| other.program.seed != pod.program.seed);
            assert!(is_seed_unique, "R11: a seed runs twice\n{}", self.world.describe());
        }
    }

    fn pod(&self, index: usize) -> Option<&Process> {
        self.world.processes.get(&self.world.pod(index))
    }

    /// Reconciles each StellarNode once, and lets Kubernetes act. Returns `true` if nothing has changed.
    fn run_round(&mut self) -> bool {
        let api_version = self.world.api.version();
        let mut writes = 0;
        for index in 0..SEEDS.len() {
            writes += self.reconcile(index, Fault::default());
            self.run_kubernetes();
        }
        writes == 0 && api_version == self.world.api.version()
    }

    /// Returns `true` if the cluster may be in a state that only the user can resolve.
    fn may_need_user(&self) -> bool {
        let api = &self.world.api;
        let mut sets = api.sets.all.values();
        let has_foreign_set =
            sets.any(|set| set.label(labels::MANAGED_BY) != Some(labels::OPERATOR) || set.owner().is_none());
        let has_orphan = api.pods.all.values().any(|pod| pod.owner().is_none());
        self.has_switched_seeds || has_foreign_set || has_orphan
    }

    /// Runs until nothing changes, and asserts that a pod runs for each seed that an active StellarNode has.
    fn assert_converges(&mut self) {
        let max_rounds = 12;
        let is_idle = (0..max_rounds).any(|_| self.run_round());
        assert!(is_idle, "the writes never end\n{}", self.world.describe());
        if self.may_need_user() {
            return;
        }

        let is_active = [0, 1, 2].map(|index| self.world.manifests[index].is_active());
        let has_pod = [0, 1, 2].map(|index| self.pod(index).is_some());
        let has_inactive_pod = (0..3).any(|index| has_pod[index] && !is_active[index]);
        assert!(!has_inactive_pod, "a suspended or deleted node has a pod");
        assert_eq!(has_pod[0] || has_pod[1], is_active[0] || is_active[1], "seed A");
        assert_eq!(has_pod[2], is_active[2], "seed B");
    }
}

fn lose_writes_from(position: usize) -> Fault {
    Fault {
        first_lost_write: Some(position),
        ..Fault::default()
    }
}

fn any_action() -> impl Strategy<Value = Action> {
    prop_oneof![
        3 => Just(Action::Create),
        2 => Just(Action::Delete),
        2 => Just(Action::ChangeVersion),
        2 => Just(Action::Suspend),
        3 => Just(Action::Resume),
        1 => Just(Action::SwitchSeed),
        1 => (0..3).prop_map(Action::Scale),
        1 => Just(Action::EditService),
        1 => Just(Action::DeleteService),
        2 => any::<bool>().prop_map(|orphans_pod| Action::DeleteSet { orphans_pod }),
        1 => any::<bool>().prop_map(|to_operator| Action::SetManagedByLabel { to_operator }),
        1 => Just(Action::RemoveSetOwner),
    ]
}

fn any_fault() -> impl Strategy<Value = Fault> {
    let first_lost_write = proptest::option::weighted(0.5, 0..4usize);
    let has_conflicting_write = proptest::bool::weighted(0.1);
    (first_lost_write, has_conflicting_write).prop_map(|(first_lost_write, has_conflicting_write)| Fault {
        first_lost_write,
        has_conflicting_write,
    })
}

/// Generates reconciles, each as the node's index, the fault, and whether Kubernetes acts afterwards.
fn any_reconciles() -> impl Strategy<Value = Vec<(usize, Fault, bool)>> {
    proptest::collection::vec((0..SEEDS.len(), any_fault(), any::<bool>()), 0..4)
}

proptest! {
    #![proptest_config(seeded_cases(64))]

    #[test]
    #[ignore = "long random histories: make simulation"]
    fn random_actions_converge_without_running_any_seed_twice(
        steps in proptest::collection::vec((0..SEEDS.len(), any_action(), any_reconciles()), 1..25),
    ) {
        let mut cluster = Cluster::new();

        for (index, action, reconciles) in steps {
            cluster.apply(index, action);
            for (index, fault, kubernetes_acts) in reconciles {
                cluster.reconcile(index, fault);
                if kubernetes_acts {
                    cluster.run_kubernetes();
                }
            }
        }

        cluster.assert_converges();
    }
}

#[test]
fn creation_completes_after_operator_crashes_between_any_two_writes() {
    for crash_position in 0..4 {
        let case = format!("crash before write {crash_position}");
        let mut cluster = Cluster::new();
        cluster.world.name_case(&case);
        cluster.apply(0, Action::Create);

        // A creation has three writes: the Service, the config and the StatefulSet.
        let writes = cluster.reconcile(0, lose_writes_from(crash_position));
        assert_eq!(writes, crash_position.min(3), "{case}");

        cluster.assert_converges();
        assert!(cluster.pod(0).is_some(), "{case}");
    }
}

#[test]
fn second_validator_with_same_seed_starts_only_after_first_pod_is_gone() {
    let mut cluster = Cluster::with_first_node_running();
    cluster.apply(1, Action::Create);
    cluster.assert_converges();
    assert!(cluster.pod(1).is_none());

    // Kubernetes has not acted yet, so the first pod still runs and no second StatefulSet may appear.
    cluster.apply(0, Action::Delete);
    cluster.reconcile(1, Fault::default());
    assert_eq!(cluster.world.api.sets.all.len(), 1);

    cluster.assert_converges();
    assert!(cluster.pod(1).is_some());
}

#[test]
fn suspension_is_retried_after_refused_write() {
    let mut cluster = Cluster::with_first_node_running();
    cluster.apply(0, Action::Suspend);

    cluster.reconcile(0, lose_writes_from(0));
    let set = cluster.world.api.sets.all.values().next().unwrap();
    assert_eq!(replicas(set), 1);

    cluster.assert_converges();
    assert!(cluster.pod(0).is_none());
}

#[test]
fn resumed_validator_starts_with_version_set_while_suspended() {
    let mut cluster = Cluster::with_first_node_running();
    cluster.apply(0, Action::Suspend);
    cluster.assert_converges();

    cluster.apply(0, Action::ChangeVersion);
    cluster.apply(0, Action::Resume);
    cluster.assert_converges();

    assert_eq!(cluster.pod(0).unwrap().program.version, Good(1));
}

#[test]
fn orphaned_pod_is_not_replaced_and_ownerless_stateful_set_is_adopted() {
    let mut cluster = Cluster::with_first_node_running();
    let pod_uid = cluster.pod(0).unwrap().uid.clone();
    // The new version stays pending, because only peer discovery grants restart slots.
    cluster.apply(0, Action::ChangeVersion);
    cluster.assert_converges();

    cluster.apply(0, Action::DeleteSet { orphans_pod: true });
    cluster.assert_converges();
    assert_eq!(cluster.pod(0).unwrap().uid, pod_uid);

    cluster.apply(0, Action::RemoveSetOwner);
    cluster.assert_converges();
    let set = cluster.world.api.sets.all.values().next().unwrap();
    assert!(set["metadata"]["ownerReferences"][0].is_object());
}
