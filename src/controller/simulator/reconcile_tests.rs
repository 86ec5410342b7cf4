//! The StellarNode controller without discovery, with random user actions, refused writes and crashes of the
//! operator: no seed runs twice, no running pod gets a new template, and in the end everything is at rest.

use proptest::prelude::*;
use serde_json::json;

use super::consensus::KeySet;
use super::groups::options;
use super::kubelet::Process;
use super::kubernetes::replicas;
use super::reconciler::Fault;
use super::user::Quorum;
use super::user::{Kind, Values};
use super::world::Version::Good;
use super::world::{World, histories};
use crate::controller::model::options::RestartMode;
use crate::labels;
use crate::peers::NodeId;

/// The first two nodes share a seed.
const SEEDS: [u8; 3] = [0, 0, 8];

/// An action of a user on one of the nodes.
#[derive(Clone, Copy, Debug)]
enum Deed {
    Create,
    Delete,
    ChangeVersion,
    Suspend,
    Resume,
    /// Gives the node the other seed.
    MoveSeed,
    /// Scales its StatefulSet, if that has replicas.
    Scale(i32),
    EditService,
    DeleteService,
    /// Deletes its StatefulSet, with or without its pod.
    DeleteSet {
        orphan: bool,
    },
    /// Removes the label that makes its StatefulSet the operator's, or restores it.
    Label {
        ours: bool,
    },
    /// Removes the owner reference of its StatefulSet.
    Disown,
}

struct Cluster {
    world: World,
    has_moved_seeds: bool,
}

impl Cluster {
    fn new() -> Self {
        let mut world = World::with_options(options(RestartMode::Changed));
        world.reconciler.is_manual = true;
        let quorum = Quorum::Written(KeySet::outside(1), 100);
        for (index, seed) in SEEDS.into_iter().enumerate() {
            world.releases.push(Values {
                seed,
                exists: false,
                quorum,
                ..Values::new(Kind::StellarNode, index)
            });
        }
        Self {
            world,
            has_moved_seeds: false,
        }
    }

    fn happen(&mut self, index: usize, deed: Deed) {
        let world = &mut self.world;
        let id = world.releases[index].id.clone();
        let service = NodeId::new(&id.namespace, labels::headless_service_name(&id.name));
        world.now += 1_000;
        match deed {
            Deed::Create => world.upgrade(index, |values| values.exists = true),
            Deed::Delete => world.upgrade(index, |values| values.exists = false),
            Deed::ChangeVersion => world.upgrade(index, |values| {
                values.version = Good((values.version == Good(0)).into());
            }),
            Deed::Suspend => world.suspend(index),
            Deed::Resume => world.upgrade(index, |values| values.replicas = 1),
            Deed::MoveSeed => {
                self.has_moved_seeds = true;
                world.upgrade(index, |values| values.seed = 8 - values.seed);
            }
            Deed::Scale(_) if world.api.sets.get(&id).is_none_or(|set| replicas(&set) == 0) => {}
            Deed::Scale(count) => world.patch_set(index, &json!({ "spec": { "replicas": count } })),
            Deed::EditService => {
                _ = world
                    .api
                    .services
                    .patch(&service, &json!({ "spec": { "clusterIP": "10.0.0.1" } }));
            }
            Deed::DeleteService => world.api.services.remove(&service),
            Deed::DeleteSet { orphan: true } => world.orphan(index),
            Deed::DeleteSet { orphan: false } => world.delete_set(index),
            Deed::Label { ours } => {
                let manager = if ours { labels::OPERATOR } else { "another" };
                world.patch_set(
                    index,
                    &json!({ "metadata": { "labels": { labels::MANAGED_BY: manager } } }),
                );
            }
            Deed::Disown => world.patch_set(index, &json!({ "metadata": { "ownerReferences": null } })),
        }
    }

    fn reconcile(&mut self, index: usize, fault: Fault) -> usize {
        let id = self.world.releases[index].id.clone();
        self.world.reconcile(&id, fault)
    }

    /// Lets Kubernetes act. Two pods never run with one seed, except those of a StatefulSet that a user scaled up (rule R11).
    fn kubernetes(&mut self) {
        self.world.advance(3_000);
        for one in self.world.processes.values() {
            let mut others = self.world.processes.values().filter(|other| other.set != one.set);
            assert!(
                others.all(|other| other.program.seed != one.program.seed),
                "R11\n{}",
                self.world.describe()
            );
        }
    }

    fn pod(&self, index: usize) -> Option<&Process> {
        self.world.processes.get(&self.world.pod(index))
    }

    fn settle(&mut self) {
        let is_at_rest = (0..12).any(|_| {
            let (version, mut writes) = (self.world.api.version(), 0);
            for index in 0..SEEDS.len() {
                writes += self.reconcile(index, Fault::default());
                self.kubernetes();
            }
            writes == 0 && version == self.world.api.version()
        });
        assert!(is_at_rest, "{}", self.world.describe());
        let api = &self.world.api;
        let has_foreign_set = api
            .sets
            .all
            .values()
            .any(|set| set.label(labels::MANAGED_BY) != Some(labels::OPERATOR) || set.owner().is_none());
        // These states stay until a person acts.
        if self.has_moved_seeds || has_foreign_set || api.pods.all.values().any(|pod| pod.owner().is_none()) {
            return;
        }
        let wanted =
            [0, 1, 2].map(|index| self.world.releases[index].exists && self.world.releases[index].replicas > 0);
        let runs = [0, 1, 2].map(|index| self.pod(index).is_some());
        assert!(
            (0..3).all(|index| wanted[index] || !runs[index]),
            "one is suspended or deleted, and runs"
        );
        assert_eq!(
            (runs[0] || runs[1], runs[2]),
            (wanted[0] || wanted[1], wanted[2]),
            "one runs for each seed"
        );
    }
}

fn deed() -> impl Strategy<Value = Deed> {
    prop_oneof![
        3 => Just(Deed::Create),
        2 => Just(Deed::Delete),
        2 => Just(Deed::ChangeVersion),
        2 => Just(Deed::Suspend),
        3 => Just(Deed::Resume),
        1 => Just(Deed::MoveSeed),
        1 => (0..3).prop_map(Deed::Scale),
        1 => Just(Deed::EditService),
        1 => Just(Deed::DeleteService),
        2 => any::<bool>().prop_map(|orphan| Deed::DeleteSet { orphan }),
        1 => any::<bool>().prop_map(|ours| Deed::Label { ours }),
        1 => Just(Deed::Disown),
    ]
}

fn fault() -> impl Strategy<Value = Fault> {
    let faults = (
        proptest::option::weighted(0.5, 0..4usize),
        proptest::bool::weighted(0.1),
    );
    faults.prop_map(|(ends_before, is_overtaken)| Fault {
        ends_before,
        is_overtaken,
    })
}

/// An action, the reconciles that follow with their faults, and whether Kubernetes acts in between.
type Moment = (usize, Deed, Vec<(usize, Fault, bool)>);

fn moment() -> impl Strategy<Value = Moment> {
    let reconciles = proptest::collection::vec((0..SEEDS.len(), fault(), any::<bool>()), 0..4);
    (0..SEEDS.len(), deed(), reconciles)
}

fn live(moments: Vec<Moment>) -> Cluster {
    let mut cluster = Cluster::new();
    for (index, deed, reconciles) in moments {
        cluster.happen(index, deed);
        for (index, fault, kubernetes_acts) in reconciles {
            cluster.reconcile(index, fault);
            if kubernetes_acts {
                cluster.kubernetes();
            }
        }
    }
    cluster
}

proptest! {
    #![proptest_config(histories(64))]

    #[test]
    #[ignore = "long random histories: make simulation"]
    fn no_seed_runs_twice_and_every_history_converges(
        moments in proptest::collection::vec(moment(), 1..25),
    ) {
        live(moments).settle();
    }
}

fn reconciled(index: usize) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.happen(index, Deed::Create);
    cluster.settle();
    cluster
}

#[test]
fn an_operator_killed_between_any_two_writes_completes_the_creation_later() {
    for dies_before in 0..4 {
        let mut cluster = Cluster::new();
        cluster.happen(0, Deed::Create);
        let fault = Fault {
            ends_before: Some(dies_before),
            ..Fault::default()
        };
        let done = cluster.reconcile(0, fault);
        assert_eq!(done, dies_before.min(3), "Service, config, StatefulSet");
        cluster.settle();
        assert!(cluster.pod(0).is_some());
    }
}

#[test]
fn the_second_validator_with_a_seed_starts_after_the_pod_of_the_first_is_gone() {
    let mut cluster = reconciled(0);
    cluster.happen(1, Deed::Create);
    cluster.settle();
    assert!(cluster.pod(1).is_none());
    cluster.happen(0, Deed::Delete);
    cluster.reconcile(1, Fault::default());
    assert!(cluster.world.api.sets.all.len() == 1, "the pod of the first still runs");
    cluster.settle();
    assert!(cluster.pod(1).is_some());
}

#[test]
fn a_refused_write_changes_no_running_pod_and_is_retried() {
    let mut cluster = reconciled(0);
    cluster.happen(0, Deed::Suspend);
    let ends_before = Some(0);
    cluster.reconcile(
        0,
        Fault {
            ends_before,
            ..Fault::default()
        },
    );
    assert!(replicas(cluster.world.api.sets.all.values().next().unwrap()) == 1);
    cluster.settle();
    assert!(cluster.pod(0).is_none());
    cluster.happen(0, Deed::ChangeVersion);
    cluster.happen(0, Deed::Resume);
    cluster.settle();
    assert!(
        cluster.pod(0).unwrap().program.version == Good(1),
        "a stopped validator gets its current template"
    );
}

#[test]
fn an_orphaned_pod_keeps_its_template_and_restarts_only_in_its_slot() {
    let mut cluster = reconciled(0);
    let before = cluster.pod(0).unwrap().uid.clone();
    cluster.happen(0, Deed::ChangeVersion);
    cluster.settle();
    cluster.happen(0, Deed::DeleteSet { orphan: true });
    cluster.settle();
    assert_eq!(cluster.pod(0).unwrap().uid, before);
    cluster.happen(0, Deed::Disown);
    cluster.settle();
    assert!(
        cluster.world.api.sets.all.values().next().unwrap()["metadata"]["ownerReferences"][0].is_object(),
        "the StatefulSet is adopted"
    );
}
