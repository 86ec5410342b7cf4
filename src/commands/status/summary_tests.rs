use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::facts::{Kind, Ledger, Network, Node, Restart};
use super::screen;
use super::summary::summarise;
use crate::commands::network::Role;
use crate::commands::peers::quorum::Tolerance;
use crate::commands::problems::Problem;
use crate::controller::model::severity::Severity::{self, Healthy, NeedsUser, Waiting};
use crate::crd;
use crate::util::terminal::Terminal;

const NOW: Timestamp = Timestamp::constant(1_800_000_000, 0);

const OVERRIDE: &str = "waiting for b; to restart anyway: kubectl annotate stellarnode a restart-anyway=1";

type Change = fn(&mut Network);

fn ago(seconds: i64) -> Option<Timestamp> {
    Some(NOW - SignedDuration::from_secs(seconds))
}

fn ledger(age_seconds: u64) -> Option<Ledger> {
    Some(Ledger {
        number: 1000 - age_seconds,
        age_seconds,
        is_in_sync: age_seconds <= 33,
        is_catching_up: false,
        protocol: Some(27),
    })
}

/// Returns the validators `a` to `d` and the server `rpc`, all of which have been up for an hour.
fn healthy_network() -> Network {
    let node = |name: &str, kind| Node {
        name: name.to_owned(),
        kind,
        is_ready: true,
        counts_in_tolerance: true,
        since: ago(3600),
        has_voted: kind == Kind::Validator,
        version: "27.1.0-3365.3589a696b.jammy".to_owned(),
        ledger: ledger(1).filter(|_| kind == Kind::Validator),
        ..Node::default()
    };
    let validators = ["a", "b", "c", "d"].map(|name| node(name, Kind::Validator));

    Network {
        namespace: "stellar".to_owned(),
        passphrase: Some(crd::Network::parse("My Network")),
        nodes: [&validators[..], &[node("rpc", Kind::Server(Role::Rpc))]].concat(),
        tolerance: Tolerance::Spare(1),
        may_query_pods: true,
        can_list_slots: true,
        ..Network::default()
    }
}

impl Network {
    fn change_validators(&mut self, change: impl Fn(&mut Node)) {
        self.nodes[..4].iter_mut().for_each(change);
    }

    /// Takes down the first validator, which leaves none to spare.
    fn lose_validator(&mut self, seconds_ago: i64) -> &mut Node {
        self.tolerance = Tolerance::Spare(0);
        self.nodes[0].go_down(seconds_ago)
    }

    fn start_rollout(&mut self) {
        self.change_validators(|node| {
            node.restart = Some(Restart::Waiting);
            node.add_problem(Waiting, "WaitsForTurn", OVERRIDE);
        });
    }

    fn restart_first_validator(&mut self) -> &mut Node {
        self.start_rollout();
        let node = self.lose_validator(10);
        node.restart = Some(Restart::Running);
        node.problems.clear();
        node
    }

    fn enter_phase(&mut self, phase: &str) {
        self.change_validators(|node| {
            node.go_down(10).stored.recovery = serde_json::from_value(json!({ "phase": phase })).unwrap();
        });
    }
}

impl Node {
    fn go_down(&mut self, seconds_ago: i64) -> &mut Self {
        (self.is_ready, self.since, self.ledger) = (false, ago(seconds_ago), None);
        self.counts_in_tolerance = false;
        self
    }

    fn start_anew(&mut self, seconds_ago: i64) {
        self.go_down(seconds_ago);
        (self.has_voted, self.starting_since) = (false, ago(seconds_ago));
    }

    fn catch_up(&mut self) {
        self.ledger = ledger(900).map(|ledger| Ledger {
            is_catching_up: true,
            ..ledger
        });
    }

    fn add_problem(&mut self, severity: Severity, reason: &str, message: &str) {
        self.problems.push(Problem::new(severity, reason, message));
    }
}

/// Returns the screen without colours, after `change` has been made to a healthy network.
fn screen_after(change: Change, width: usize) -> String {
    let mut network = healthy_network();
    change(&mut network);
    let screen = screen::render(&[summarise(&network, NOW)], Some(Terminal { width, height: 24 }));
    anstream::adapter::strip_str(&screen).to_string()
}

#[test]
fn verdict_is_never_better_than_the_evidence() {
    #[rustfmt::skip]
    let cases: [(&str, Change, &str); 35] = [
        ("healthy", |_| {}, "Healthy: 4 of 4 validators vote, and 1 can fail."),
        ("outside quorum", |n| n.tolerance = Tolerance::Unknown, "Healthy: 4 of 4 validators in this namespace vote."),
        ("no access to ledgers", |n| n.change_validators(|node| node.ledger = None), "Healthy: 4 of 4"),
        ("mere notice", |n| n.nodes[0].add_problem(Healthy, "NewSeed", "a new key"), "Healthy: 4 of 4"),
        ("one suspended", |n| n.lose_validator(10).is_stopped = true,
            "Healthy: 3 of 3 validators vote, and none can fail."),
        ("only a server", |n| _ = n.nodes.drain(..4), "Healthy: 1 of 1 nodes are up"),
        ("all suspended", |n| n.change_validators(|node| node.go_down(10).is_stopped = true), "Stopped: no validator"),
        ("condition left", |n| n.nodes[0].add_problem(Waiting, "NoConsent", "no consent"), "Pending: 4 of 4"),
        ("first start", |n| n.change_validators(|node| node.start_anew(10)), "Starting: no validator votes."),
        ("long catch-up", |n| n.change_validators(|node| {
            node.start_anew(3600);
            node.catch_up();
        }), "Starting: no validator votes."),
        ("former voter catches up", |n| n.lose_validator(10).catch_up(), "Starting: 3 of 4"),
        ("restarted voter catches up", |n| n.restart_first_validator().catch_up(), "Rolling out: 3 of 4"),
        ("all former voters catch up", |n| n.change_validators(|node| node.go_down(10).catch_up()),
            "Halted: no validator votes."),
        ("partners are a quorum", |n| {
            n.has_quorum_outside = true;
            n.change_validators(|node| _ = node.go_down(10));
        }, "Down: no validator votes."),
        ("partners are a quorum, but a plan waits", |n| {
            n.has_quorum_outside = true;
            n.enter_phase("NeedsConfirmation");
        }, "Halted: no validator votes."),
        ("server starts", |n| n.nodes[4].start_anew(10), "Starting: 4 of 4"),
        ("server never starts", |n| n.nodes[4].start_anew(3600), "Degraded: 4 of 4"),
        ("rollout", |n| _ = n.restart_first_validator(),
            "Rolling out: 3 of 4 validators vote, and no other can fail."),
        ("validator is down", |n| _ = n.lose_validator(10), "Degraded: 3 of 4"),
        ("one old ledger", |n| n.nodes[0].ledger = ledger(40), "Degraded: 3 of 4 validators vote, and no other can"),
        ("server is down", |n| _ = n.nodes[4].go_down(10), "Degraded: 4 of 4"),
        ("organisation lacks a member", |n| n.nodes[0].missing_members.push("x".to_owned()), "Degraded: 4 of 4"),
        ("unseen spec", |n| n.nodes[4].is_unseen = true, "Unknown: 4 of 4"),
        ("server needs a reset", |n| n.nodes[4].add_problem(NeedsUser, "NeedsReset", "reset"), "Needs action: 4 of 4"),
        ("failing backup", |n| n.nodes[0].add_problem(NeedsUser, "BackupStale", "stale"), "Needs action: 4 of 4"),
        ("Ready with old ledgers", |n| n.change_validators(|node| node.ledger = ledger(40)),
            "Halted: no validator votes. No cause is known yet."),
        ("no pod is Ready", |n| n.change_validators(|node| _ = node.go_down(10)), "Halted: no validator votes."),
        ("too few are Ready", |n| { n.lose_validator(1); n.tolerance = Tolerance::NoQuorum; },
            "Halted: 3 of 4 validators vote, too few for a quorum."),
        ("too many suspended", |n| { n.lose_validator(1).is_stopped = true; n.tolerance = Tolerance::NoQuorum; },
            "Halted: 3 of 3 validators vote, too few for a quorum."),
        ("public network", |n| {
            n.passphrase = Some(crd::Network::parse("testnet"));
            n.change_validators(|node| _ = node.go_down(10));
        }, "Down: no validator votes."),
        ("stored halt", |n| n.enter_phase("Halted"), "Halted: no validator votes."),
        ("plan", |n| n.enter_phase("NeedsConfirmation"), "Halted: no validator votes. A recovery plan needs"),
        ("recovery", |n| n.enter_phase("Recovering"), "Recovering: no validator votes."),
        ("fork of stopped validators", |n| n.enter_phase("Forked"), "Forked: no validator votes."),
        ("fork of voters", |n| n.nodes[0].add_problem(NeedsUser, "Forked", "two hashes"), "Forked: 4 of 4"),
    ];
    for (case, change, expected) in cases {
        let screen = screen_after(change, 200);

        assert!(screen.starts_with(expected), "{case}:\n{screen}");
    }
}

#[test]
fn message_is_shown_if_the_user_must_act_or_the_wait_is_long() {
    #[rustfmt::skip]
    let cases: [(&str, Change, &str, usize); 11] = [
        ("ordinary restart", |n| _ = n.restart_first_validator(), "restart-anyway", 0),
        ("restart has just ended", |n| { n.start_rollout(); n.nodes[0].since = ago(10); }, "restart-anyway", 0),
        ("rollout does not advance", Network::start_rollout, "restart-anyway", 1),
        ("brief catch-up", |n| n.lose_validator(10).add_problem(Waiting, "CatchingUp", "the cause"), "the cause", 0),
        ("long catch-up", |n| n.lose_validator(90).add_problem(Waiting, "CatchingUp", "the cause"), "the cause", 1),
        ("shared problem", |n| n.change_validators(|node| node.add_problem(NeedsUser, "BytesLow", "the cause")),
            "the cause", 1),
        ("failed change", |n| n.restart_first_validator().add_problem(NeedsUser, "ImagePullBackOff", "no image"),
            "correct or revert the change", 1),
        ("crash without a change", |n| n.lose_validator(10).add_problem(NeedsUser, "CrashLoopBackOff", "a crash"),
            "revert", 0),
        ("missing member", |n| n.change_validators(|node| node.missing_members.push("core-9".to_owned())),
            "core-9", 1),
        ("no operator", |n| n.change_validators(|node| node.is_unseen = true), "stellar-operator is running", 1),
        ("role view", |n| n.may_query_pods = false, "pods/proxy", 1),
    ];
    for (case, change, text, count) in cases {
        let screen = screen_after(change, 200);

        assert_eq!(screen.matches(text).count(), count, "{case}:\n{screen}");
    }
}

#[test]
fn note_says_catching_up_unless_stellar_core_denies_it() {
    #[rustfmt::skip]
    let cases: [(&str, Change, &str); 3] = [
        ("catching up", |n| n.nodes[0].catch_up(), "CatchingUp"),
        ("waiting for a quorum", |n| n.nodes[0].ledger = ledger(900), ""),
        ("no access to ledgers", |_| {}, "CatchingUp"),
    ];
    for (case, change, expected) in cases {
        let mut network = healthy_network();
        network
            .lose_validator(10)
            .add_problem(Waiting, "CatchingUp", "the cause");
        change(&mut network);

        assert_eq!(summarise(&network, NOW).rows[0].note, expected, "{case}");
    }
}

#[test]
fn screen_has_the_verdict_then_the_advice_then_the_nodes() {
    let change: Change = |network| {
        let node = network.restart_first_validator();
        node.name = "validator-1".to_owned();
        node.add_problem(NeedsUser, "CreateContainerConfigError", "secret \"seed\" not found");
    };

    let expected = "\
Needs action: 3 of 4 validators vote, and no other can fail.

validator-1: CreateContainerConfigError
  secret \"seed\" not found

Network  My Network
Ledger   999, closed 1s ago, protocol 27
Rollout  1 blocked, 3 waiting

NAME         STATE       FOR  VERSION  NOTE
validator-1  not voting  10s  27.1.0   CreateContainerConfigError
b            voting      60m  27.1.0   WaitsForTurn
c            voting      60m  27.1.0   WaitsForTurn
d            voting      60m  27.1.0   WaitsForTurn
rpc          serving     60m  27.1.0
";
    assert_eq!(screen_after(change, 80), expected);
    assert!(screen_after(change, 100).contains("27.1.0-3365.3589a696b.jammy"));
}
