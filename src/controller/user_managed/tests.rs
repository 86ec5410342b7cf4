//! Admitted StatefulSets and their pods, through the caches' trimming and the whole decision.

use std::sync::Arc;

use serde_json::{Value, json};

use super::*;
use crate::admission::join::fixtures::{admit_create, chart_stateful_set, merge_at};
use crate::controller::discovery::decide::{Plan, make_plan};
use crate::controller::model::options::{AddressMode, RestartMode};
use crate::controller::model::quorum::MadeQuorum;
use crate::controller::model::snapshot::PublishedList;
use crate::controller::model::starts::{LedgerProgress, StartState};
use crate::controller::model::user_managed::RecordedStatus;
use crate::controller::model::volumes::{Volume, Volumes};
use crate::controller::observe::assemble::Objects;
use crate::controller::observe::trim::Cached;
use crate::controller::samples::{self, at, list_id};
use crate::core_config::QuorumSet;
use crate::crd::Network;
use crate::labels;
use crate::pod_messages::identity_report::{Identity, IdentityReport, State};
use crate::pod_messages::{from_text, to_text};

const PRIVATE: &str = "Ours ; 2026";

pub(super) fn key(index: usize) -> String {
    format!(
        "{}",
        stellar_strkey::ed25519::PublicKey([u8::try_from(index).unwrap(); 32])
    )
}

fn id(name: &str) -> NodeId {
    NodeId::new("stellar", name)
}

pub(super) fn cached<K: Cached + serde::de::DeserializeOwned>(object: Value) -> Arc<K> {
    let mut object: K = serde_json::from_value(object).unwrap();
    object.trim();
    Arc::new(object)
}

/// The spec of a pod of this StatefulSet, with a volume for each claim template.
pub(crate) fn pod_spec(set: &Value, pod: &str) -> Value {
    let mut spec = set["spec"]["template"]["spec"].clone();
    for claim in set["spec"]["volumeClaimTemplates"].as_array().into_iter().flatten() {
        let name = claim["metadata"]["name"].as_str().unwrap();
        let volume = json!({ "name": name, "persistentVolumeClaim": { "claimName": format!("{name}-{pod}") } });
        spec["volumes"].as_array_mut().unwrap().push(volume);
    }
    spec
}

/// The guests `g0` to `g2`. They have voted since second 0, and it is second 1000.
struct World {
    sets: [Value; 3],
    standings: [RecordedStatus; 3],
    options: Options,
}

type Edit = fn(&mut World);

impl World {
    fn new(edit: impl Fn(&mut Self)) -> Self {
        let standings = [0, 1, 2].map(|index| RecordedStatus {
            pod: format!("pod-{index}"),
            state: State::InSync,
            since: at(0),
            unreachable_peers: Vec::new(),
            core: Some(Identity {
                network: PRIVATE.to_owned(),
                public_key: key(index),
                is_validator: Some(true),
                protocol: Some(26),
                has_ledgers: true,
            }),
        });
        let mut world = Self {
            sets: ["g0", "g1", "g2"].map(chart_stateful_set),
            standings,
            options: Options::default(),
        };
        edit(&mut world);
        world
    }

    fn set(&mut self, index: usize, path: &str, value: &Value) {
        self.sets[index] = merge_at(self.sets[index].take(), path, value);
    }

    fn annotate(&mut self, name: &str, value: &str) {
        self.set(0, "/metadata/annotations", &json!({ name: value }));
    }

    fn core(&mut self, index: usize) -> &mut Identity {
        self.standings[index].core.as_mut().unwrap()
    }

    fn observed(&self) -> Observed {
        let mut objects = Objects::default();
        for (index, (set, standing)) in self.sets.iter().zip(&self.standings).enumerate() {
            let (name, ip) = (format!("g{index}"), format!("10.0.0.{index}"));
            let member = json!({ "joined": at(0), "since": at(0), "port": 11625, "address": format!("{ip}:11625") });
            let annotations = json!({ labels::STANDING: to_text(standing), labels::MEMBER: member.to_string() });
            let mut set = merge_at(
                admit_create(set),
                "/metadata",
                &json!({ "uid": name, "annotations": annotations }),
            );
            set = merge_at(
                set,
                "/spec/template/metadata/annotations",
                &json!({ labels::RESTART: null }),
            );
            let owner = json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "name": name, "uid": name, "controller": true });
            let statuses = ["core", "health"]
                .map(|name| json!({ "name": name, "ready": true, "state": { "running": { "startedAt": at(0) } } }));
            let pod = json!({
                "metadata": { "name": format!("{name}-0"), "namespace": "stellar", "uid": format!("pod-{index}"), "ownerReferences": [owner] },
                "spec": pod_spec(&set, &format!("{name}-0")),
                "status": { "phase": "Running", "podIP": ip, "containerStatuses": statuses, "conditions": [{ "type": "Ready", "status": "True" }] },
            });
            objects.pods.extend(
                (set["spec"]["replicas"] != 0).then(|| cached(merge_at(set["spec"]["template"].clone(), "", &pod))),
            );
            objects.stateful_sets.push(cached(set));
        }
        let mut observed = objects.observe(at(0));
        for write in make_plan(&observed, &self.options).lists {
            let list = PublishedList {
                network: Some(write.network.short_hash().to_owned()),
                list: PeerList::parse(&write.data[labels::PEERS_JSON]).ok(),
                data: write.data,
                ..samples::published_list(&[])
            };
            observed.snapshot.lists.insert(write.id, list.into());
        }
        observed.snapshot.now = at(1000);
        observed
    }

    fn plan(&self) -> Plan {
        make_plan(&self.observed(), &self.options)
    }

    /// Whether `g0` gets a slot.
    fn restarts(&self) -> bool {
        let writes = self.plan().slots.into_values().filter_map(|slots| slots.write);
        writes.flat_map(|write| write.slots).any(|slot| slot.node == id("g0"))
    }

    /// The same beside the StellarNode `node`, whose pod waits on an empty volume. Three of the four must agree.
    fn with_node(&self, pace: LedgerProgress) -> Observed {
        let (mut observed, mut node) = (self.observed(), samples::new_validator("node", "10.0.0.9"));
        (node.network, node.public_key) = (Network::parse(PRIVATE), Some(key(3)));
        node.quorum_set = Some(Arc::new(QuorumSet {
            threshold: 3,
            validators: (0..4).map(key).collect(),
            inner: Vec::new(),
        }));
        samples::pod_mut(&mut node).ready = false;
        observed.snapshot.validators.push(node.into());
        let report = from_text(r#"{"ledger":"1:ab","isMarked":false,"claim":null,"earlierKeys":[]}"#).unwrap();
        observed.roster.get_mut(&id("node")).volume.start = Some(StartState {
            report: Some((report, at(0))),
            ..StartState::default()
        });
        let volume = Volume {
            node: "node".to_owned(),
            uid: "claim".to_owned(),
            created: at(0),
            is_labelled: true,
            record: None,
        };
        observed.volumes = Volumes::Read([("stellar".to_owned(), vec![volume])].into());
        for (index, standing) in self.standings.iter().enumerate() {
            let answers = &mut observed.roster.get_mut(&id(&format!("g{index}"))).polled;
            answers.progress = Some(pace);
            answers.identity_report = Some(IdentityReport {
                state: standing.state,
                core: standing.core.clone(),
                ..IdentityReport::default()
            });
        }
        observed
    }
}

#[test]
fn a_ready_pod_is_listed_and_votes_only_by_what_its_sidecar_said() {
    let cases: [(Edit, &str, usize, usize); 10] = [
        (|_| {}, "Voting", 3, 3),
        (|it| it.options.address_mode = AddressMode::Dns, "Voting", 3, 3),
        (|it| it.standings[0].state = State::Behind, "NotInSync", 3, 2),
        (
            |it| it.standings[0].state = State::Unanswered,
            "SidecarUnreachable",
            3,
            2,
        ),
        (|it| it.standings[0].pod = "an earlier one".to_owned(), "Starting", 3, 2),
        (|it| it.core(0).is_validator = Some(false), "Watching", 2, 2),
        (|it| it.core(0).network = "Another".to_owned(), "NetworkConflict", 2, 2),
        (|it| it.core(0).public_key = key(1), "SeedInUse", 3, 3),
        (|it| it.set(0, "/spec/replicas", &json!(0)), "Stopped", 2, 2),
        (|it| it.set(0, "/spec/replicas", &json!(2)), "SecondPod", 3, 3),
    ];
    for (edit, reason, listed, voting) in cases {
        let (world, plan) = (World::new(edit), World::new(edit).plan());
        let (said, metrics) = (&plan.user_managed.statuses[&id("g0")].0, &plan.group_metrics[0]);
        assert_eq!((said.reason, metrics.peers, metrics.voting), (reason, listed, voting));
        assert!(
            plan.budgets.is_empty() && plan.reports.is_empty() && !world.restarts(),
            "{reason}"
        );
        assert_eq!(
            plan.user_managed.statuses[&id("g1")].1.address.as_deref(),
            Some("10.0.0.1:11625")
        );
    }
}

#[test]
fn a_restart_needs_a_request_or_an_undelivered_list_and_must_be_safe() {
    let cases: [(&str, Edit, bool, bool); 10] = [
        ("nothing in the way", |_| {}, true, true),
        (
            "without a controller",
            |it| it.options.no_node_controller = true,
            true,
            true,
        ),
        ("never", |it| it.options.restart = RestartMode::Never, true, false),
        ("manual", |it| it.options.restart = RestartMode::Manual, false, false),
        ("paused", |it| it.annotate(labels::PAUSE_RESTARTS, "true"), false, false),
        (
            "another is down",
            |it| it.standings[1].state = State::Unanswered,
            false,
            true,
        ),
        (
            "it may vote unseen",
            |it| it.standings[0].state = State::CommandPortClosed,
            false,
            false,
        ),
        (
            "no claim",
            |it| it.set(0, "/spec/volumeClaimTemplates", &json!([])),
            false,
            false,
        ),
        (
            "its loss accepted",
            |it| {
                it.set(0, "/spec/volumeClaimTemplates", &json!([]));
                it.annotate(labels::ACCEPT_DATA_LOSS, "true");
            },
            true,
            false,
        ),
        (
            "on testnet",
            |it| (0..3).for_each(|index| it.core(index).network = Network::parse("testnet").passphrase().to_owned()),
            true,
            false,
        ),
    ];
    let causes: [Edit; 2] = [
        |it| it.annotate(labels::RESTART, "now"),
        |it| it.standings[0].state = State::Undelivered,
    ];
    for (name, edit, asked, unasked) in cases {
        let restarts = causes.map(|cause| World::new(|it| [cause, edit].iter().for_each(|one| one(it))).restarts());
        assert_eq!(restarts, [asked, unasked], "{name}");
    }
}

#[test]
fn an_undelivered_list_costs_one_restart_for_the_same_members() {
    let mut world = World::new(|it| it.standings[0].state = State::Undelivered);
    let view = world
        .observed()
        .snapshot
        .list(&list_id("stellar"))
        .unwrap()
        .list
        .as_ref()
        .unwrap()
        .view_of(&id("g0"));
    world.annotate(
        labels::LAST_RESTART,
        &json!({ "at": at(-9000), "view": view }).to_string(),
    );
    assert!(!world.restarts());
}

#[test]
fn an_answer_is_stored_once_and_silence_forgets_no_identity() {
    let core = World::new(|_| {}).standings[0].core.clone();
    let forged = Some(Identity {
        network: "x".repeat(2000),
        ..core.clone().unwrap()
    });
    for (state, told, delivered, expected) in [
        (State::InSync, &core, None, None),
        (State::Behind, &core, Some(at(0)), Some(State::Behind)),
        (State::Behind, &core, None, Some(State::Undelivered)),
        (State::Unanswered, &None, None, Some(State::Unanswered)),
        (State::InSync, &forged, None, Some(State::Unanswered)),
    ] {
        let mut observed = World::new(|_| {}).observed();
        observed.roster.get_mut(&id("g0")).polled.identity_report = Some(IdentityReport {
            unreachable_peers: Vec::new(),
            state,
            core: told.clone(),
            delivered,
            has_peer: false,
        });
        let mut writes = make_plan(&observed, &Options::default())
            .user_managed
            .writes
            .into_iter();
        let written = writes.find_map(|write| {
            let standing: RecordedStatus =
                from_text(write.patch["metadata"]["annotations"][labels::STANDING].as_str()?)?;
            Some((standing.state, standing.core))
        });
        assert_eq!(written, expected.map(|state| (state, core.clone())));
    }
}

#[test]
fn an_empty_volume_starts_only_beside_rising_ledgers_or_none_at_all() {
    fn halt(world: &mut World) {
        world
            .standings
            .iter_mut()
            .for_each(|standing| standing.state = State::Behind);
    }
    fn begin(world: &mut World) {
        halt(world);
        (0..3).for_each(|index| world.core(index).has_ledgers = false);
    }
    let cases: [(Edit, LedgerProgress, bool, &str); 8] = [
        (|_| {}, LedgerProgress::AdvancedSinceWait, true, ""),
        (
            |_| {},
            LedgerProgress::Advancing,
            false,
            "too few validators in the quorum set are known to be closing ledgers",
        ),
        (begin, LedgerProgress::Stalled, true, ""),
        (
            halt,
            LedgerProgress::Stalled,
            false,
            "kubectl scale statefulset g0 g1 g2 --namespace stellar",
        ),
        (
            |it| {
                begin(it);
                it.standings[0].core = None;
            },
            LedgerProgress::Stalled,
            false,
            "kubectl scale",
        ),
        (
            |it| it.standings.iter_mut().for_each(|standing| standing.core = None),
            LedgerProgress::Stalled,
            false,
            "kubectl scale",
        ),
        (
            |it| (0..3).for_each(|index| it.core(index).is_validator = Some(false)),
            LedgerProgress::AdvancedSinceWait,
            false,
            "kubectl scale",
        ),
        (
            |it| (0..3).for_each(|index| it.set(index, "/spec/replicas", &json!(0))),
            LedgerProgress::Stalled,
            false,
            labels::APPROVE_RESTART,
        ),
    ];
    for (number, (edit, pace, starts, words)) in cases.into_iter().enumerate() {
        let recovery = make_plan(&World::new(edit).with_node(pace), &Options::default()).recovery;
        let said = recovery.conditions.get(&id("node")).map_or("", |note| &note.message);
        assert!(
            recovery.permits.len() == usize::from(starts) && said.contains(words),
            "{number}: {recovery:?}"
        );
        assert!(recovery.stops.is_empty() && recovery.statuses.keys().all(|node| *node == id("node")));
    }
}

#[test]
fn a_guest_is_in_no_generated_quorum_set_and_holds_back_a_newer_protocol() {
    let mut observed = World::new(|_| {}).with_node(LedgerProgress::Advancing);
    observed.snapshot.validators[3].made_quorum = Some(MadeQuorum {
        percent: 67,
        present: None,
    });
    let upgrades = &mut observed.roster.get_mut(&id("node")).upgrades;
    (upgrades.can_arm, upgrades.desired) = (true, from_text(r#"{"protocolVersion":27}"#).map(Ok));
    let plan = make_plan(&observed, &Options::default());
    assert_eq!(
        plan.reports[&id("node")].peers.quorum.as_ref().unwrap().validators,
        [key(3)]
    );
    let vote = plan.upgrades.statuses[&id("node")].condition.as_ref().unwrap();
    assert!(
        vote.message.contains("stellar/g0, which supports only protocol 26"),
        "{vote:?}"
    );
}

#[test]
fn a_pod_with_the_name_of_a_stateful_set_gets_a_longer_one() {
    let several =
        json!({ "metadata": { "annotations": { labels::DISTINCT_SEEDS: "true" } }, "spec": { "replicas": 2 } });
    let objects = Objects {
        stateful_sets: [
            merge_at(chart_stateful_set("core"), "", &several),
            chart_stateful_set("core-1"),
        ]
        .map(|set| cached(admit_create(&set)))
        .into(),
        ..Objects::default()
    };
    let observed = objects.observe(at(0));
    let names: Vec<&str> = observed.user_managed_nodes().map(|(one, ..)| &*one.id.name).collect();
    assert_eq!(names, ["core-0", "core-1", "core-1.core"]);
    assert_eq!(crate::kubernetes::join::split_pod_name(names[2]), Some(("core", 1)));
}
