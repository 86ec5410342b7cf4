use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::controller::model::roster::Details;
use crate::controller::model::upgrade_votes::UpgradedReason;
use crate::controller::samples::{member, snapshot};
use crate::crd::Network;
use crate::pod_messages::from_text;
use crate::pod_messages::live::{Report, UpgradeReport};
use crate::pod_messages::upgrade::{EXPIRED_MESSAGE, Parameters, Progress, Vote};

/// One validator of release 27, whose pod can vote.
struct World {
    snapshot: Snapshot,
    details: Details,
    versions: Vec<NodeVersion>,
}

impl World {
    fn new(network: &str, upgrades: &Value) -> Self {
        let mut validator = member("a", "10.0.0.1");
        validator.network = Network::parse(network);
        let mut details = Details::default();
        details.upgrades.can_arm = true;
        if !upgrades.is_null() {
            let upgrades = serde_json::from_value(upgrades.clone()).map_err(|error| error.to_string());
            details.upgrades.desired = Some(upgrades);
        }
        let world = Self {
            snapshot: snapshot(vec![validator]),
            details,
            versions: Vec::new(),
        };
        if network == PRIVATE {
            world.with("a", "27.1.0")
        } else {
            world
        }
    }

    fn with(mut self, name: &str, version: &str) -> Self {
        let own = &self.snapshot.validators[0];
        self.versions.push(NodeVersion {
            node: NodeId::new(&own.id.namespace, name),
            network: own.network.clone(),
            version: version.to_owned(),
            has_outdated_pod: false,
            lacks_ready_pods: false,
        });
        self
    }

    /// The pod says that its ledger has this protocol, and how far it is with its annotation.
    fn reports(&mut self, protocol: u32, progress: Option<Progress>) {
        self.settle();
        let parameters = self.parameters().map(|all| all.digest());
        let vote = parameters.zip(progress).map(|(parameters, progress)| Vote {
            parameters,
            progress,
            expired: false,
        });
        let report = Report {
            ledger: "9:ab".to_owned().try_into().unwrap(),
            protocol,
            earlier: Vec::new(),
            network_ledger: None,
            upgrades: UpgradeReport {
                vote,
                ..UpgradeReport::default()
            },
        };
        self.details.polled.ledger_report = Some(report);
    }

    fn plan(&self) -> UpgradePlan {
        let mut roster = Roster::default();
        *roster.get_mut(&self.snapshot.validators[0].id) = self.details.clone();
        plan(&self.snapshot, &roster, &self.versions)
    }

    /// Makes the writes of a plan, after which the next one has none. Returns reason and message.
    fn settle(&mut self) -> Option<(UpgradedReason, String)> {
        let first = self.plan();
        for (_, text) in first.parameters {
            self.details.upgrades.parameters = text;
        }
        self.details.upgrades.stored_status = first.statuses.values().next().cloned().unwrap_or_default();
        let second = self.plan();
        assert!(
            second.parameters.is_empty() && second.statuses == first.statuses,
            "{second:?}"
        );
        let condition = self.details.upgrades.stored_status.condition.clone()?;
        Some((condition.reason, condition.message))
    }

    fn parameters(&self) -> Option<Parameters> {
        from_text(self.details.upgrades.parameters.as_deref()?)
    }

    fn protocol(&mut self) -> Option<u32> {
        self.settle();
        self.parameters()?.protocol_version
    }
}

const PRIVATE: &str = "Orchard ; 2026";

#[test]
fn a_protocol_waits_for_each_node_that_is_too_old_and_names_it() {
    for (desired, rpc, protocol, words) in [
        (json!(27), "27.0.0", Some(27), ""),
        (json!(27), "v28.0.0@sha256:ab", Some(27), ""),
        (json!(27), "26.0.1", None, "/rpc, which supports only protocol 26"),
        (json!(28), "28.0.0", None, "/a, which supports only protocol 27"),
        (json!(27), "latest", None, "\"latest\" names no release"),
        (json!("Newest"), "28.0.0", Some(27), ""),
        (json!("Newest"), "26.0.1", Some(26), ""),
        (json!("Newest"), "2.32.0", None, "names no release"),
    ] {
        let mut world = World::new(PRIVATE, &json!({ "protocolVersion": desired, "baseFee": 200 })).with("rpc", rpc);
        assert_eq!(world.protocol(), protocol, "{desired} {rpc}");
        assert_eq!(world.parameters().unwrap().base_fee, Some(200));
        let (reason, message) = world.settle().unwrap();
        assert_eq!(reason == UpgradedReason::Waiting, protocol.is_none(), "{message}");
        assert!(message.contains(words), "{message}");
    }
}

#[test]
fn a_new_version_counts_once_its_old_pods_are_gone_and_only_in_the_own_namespace() {
    let mut world = World::new(PRIVATE, &json!({ "protocolVersion": 27 })).with("rpc", "27.0.0");
    world.versions[1].has_outdated_pod = true;
    assert_eq!(world.protocol(), None);
    world.versions[1].node.namespace = "of-a-stranger".to_owned();
    assert_eq!(world.protocol(), Some(27));
}

#[test]
fn the_condition_follows_the_reports_and_outlives_a_restart() {
    let mut world = World::new(PRIVATE, &json!({ "protocolVersion": "Newest" }));
    assert_eq!(world.settle().unwrap().0, UpgradedReason::NotReported);
    world.reports(0, None);
    assert_eq!(world.plan().reminders.len(), 1);
    for (protocol, progress, reason) in [
        (0, Progress::Refused("no".to_owned()), UpgradedReason::Refused),
        (0, Progress::Armed, UpgradedReason::Armed),
        (27, Progress::Applied, UpgradedReason::Applied),
    ] {
        world.reports(protocol, Some(progress));
        assert_eq!(world.settle().unwrap().0, reason);
    }
    assert_eq!(world.plan().reminders, []);
    world.details.polled.ledger_report = None;
    assert_eq!(world.settle().unwrap().0, UpgradedReason::Applied);
    world.snapshot.validators[0].verdict.generation = Some(99);
    assert_eq!(world.settle().unwrap().0, UpgradedReason::NotReported);
    world.details.upgrades.desired = None;
    assert_eq!((world.settle(), world.parameters()), (None, None));
}

#[test]
fn without_the_field_no_pod_is_written_and_protocol_zero_names_the_line() {
    let mut world = World::new(PRIVATE, &Value::Null);
    assert_eq!(world.plan(), UpgradePlan::default());
    world.reports(0, None);
    let (reason, message) = world.settle().unwrap();
    assert!(reason == UpgradedReason::ProtocolZero && message.contains("protocolVersion: Newest"));
    world.reports(27, None);
    assert_eq!((world.settle(), world.parameters()), (None, None));
}

#[test]
fn a_public_network_needs_a_number_and_a_time() {
    let time = "2999-01-20T17:00:00Z";
    for (upgrades, protocol) in [
        (json!({ "protocolVersion": 28, "time": time }), Some(28)),
        (json!({ "protocolVersion": 28 }), None),
        (json!({ "protocolVersion": "Newest", "time": time }), None),
        (json!({ "protocolVersion": "next", "time": time }), None),
    ] {
        let mut world = World::new("mainnet", &upgrades);
        assert_eq!(world.protocol(), protocol, "{upgrades}");
        assert_eq!(world.settle().unwrap().0 == UpgradedReason::Refused, protocol.is_none());
    }
}

#[test]
fn an_expired_vote_is_taken_off_the_pod_and_an_applied_one_stays_applied() {
    use UpgradedReason::{Applied, Expired};
    let time = "2030-01-20T17:00:00Z";
    for (mut upgrades, progress, reason) in [
        (json!({ "baseFee": 200 }), Progress::Armed, Expired),
        (json!({ "baseFee": 200 }), Progress::Applied, Applied),
        (json!({ "protocolVersion": 28 }), Progress::Armed, Expired),
        (json!({ "protocolVersion": 26 }), Progress::Armed, Applied),
        (
            json!({ "protocolVersion": 27, "baseFee": 200 }),
            Progress::Armed,
            Expired,
        ),
    ] {
        upgrades["time"] = json!(time);
        let mut world = World::new("mainnet", &upgrades);
        world.snapshot.now = "2030-01-20T17:14:59Z".parse().unwrap();
        world.reports(27, Some(progress));
        world.settle();
        assert!(world.parameters().is_some(), "{upgrades}");
        world.snapshot.now = "2030-01-20T17:15:00Z".parse().unwrap();
        assert_eq!(
            (world.settle().unwrap().0, world.parameters()),
            (reason, None),
            "{upgrades}"
        );
        world.reports(27, None);
        assert_eq!(world.settle().unwrap().0, reason, "{upgrades}");
        assert!(world.plan().reminders.is_empty());
        assert!(!world.details.upgrades.is_pending());
    }
    let mut private = World::new(PRIVATE, &json!({ "protocolVersion": 27, "time": time }));
    private.snapshot.now = "2031-01-01T00:00:00Z".parse().unwrap();
    assert_eq!(private.protocol(), Some(27));
}

#[test]
fn a_pod_whose_clock_is_ahead_reports_the_expiry_first() {
    let mut world = World::new("mainnet", &json!({ "baseFee": 200, "time": "2999-01-20T17:00:00Z" }));
    world.reports(27, Some(Progress::Refused(EXPIRED_MESSAGE.to_owned())));
    world
        .details
        .polled
        .ledger_report
        .as_mut()
        .unwrap()
        .upgrades
        .vote
        .as_mut()
        .unwrap()
        .expired = true;
    assert_eq!(world.settle().unwrap().0, UpgradedReason::Expired);
}

#[test]
fn a_downgrade_is_refused() {
    let mut world = World::new(PRIVATE, &json!({ "protocolVersion": 26 }));
    world.reports(27, Some(Progress::Applied));
    assert_eq!(world.settle().unwrap().0, UpgradedReason::Refused);
}

proptest! {
    #[test]
    fn no_vote_exceeds_a_node(desired in prop::option::of(19..32_u32), others in prop::collection::vec(19..32_u32, 0..5)) {
        let desired = desired.map_or(json!("Newest"), Value::from);
        let mut world = World::new(PRIVATE, &json!({ "protocolVersion": desired }));
        for (place, release) in others.iter().enumerate() {
            world = world.with(&format!("node-{place}"), &format!("{release}.0.0"));
        }
        prop_assert!(world.protocol() <= others.into_iter().chain([27]).min());
    }
}

#[test]
fn the_status_offers_a_newer_protocol_that_all_nodes_support() {
    for (desired, rpc, is_offered) in [
        (json!(26), "27.0.0", true),
        (json!(26), "28.0.0", true),
        (json!(26), "26.0.1", false),
        (json!(27), "28.0.0", false),
        (json!("Newest"), "27.0.0", false),
    ] {
        let mut world = World::new(PRIVATE, &json!({ "protocolVersion": desired })).with("rpc", rpc);
        let protocol = world.protocol();
        world.reports(protocol.unwrap(), Some(Progress::Applied));

        let (reason, message) = world.settle().unwrap();
        assert_eq!(reason, UpgradedReason::Applied);
        assert_eq!(
            message.contains("all nodes support protocol 27"),
            is_offered,
            "{message}"
        );
        assert_eq!(world.protocol(), protocol, "an offer starts no vote");

        world.details.polled.ledger_report = None;
        world.versions[0].lacks_ready_pods = true;
        assert_eq!(world.settle(), Some((reason, message)), "a restart changes nothing");
    }
}
