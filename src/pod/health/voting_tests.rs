//! Tests when `VotingJudge` counts a validator as voting, for scripted polls of `/info` and for simulated networks.
//!
//! A validator votes if it is in sync, has a peer, and was seen to close a ledger in real time in the last 33 s.
//! *In real time* means at the network's pace, not at that of a replay. The ledger before it must have closed in sync
//! too, which the first poll assumes if its ledger is at most 5 s old. Until then, the reason starts with "no ledger".

use proptest::prelude::*;
use serde_json::json;

use crate::pod::health::fixtures::{RECORDED_INFO, info_body};
use crate::pod::health::voting::*;

/// The validator is not declared to be a quorum by itself.
const NOT_ALONE: bool = false;

/// Merges `changes` into the `info` object of a response body.
fn patched(body: &str, changes: &Value) -> String {
    let mut body: Value = serde_json::from_str(body).unwrap();
    json_patch::merge(&mut body["info"], changes);
    body.to_string()
}

/// The result of one poll of `/info`. Times and ages are in seconds.
#[derive(Clone, Debug)]
enum Poll {
    /// stellar-core's state, its last ledger, that ledger's age, and the number of peers.
    State(&'static str, u64, u64, u64),
    /// Like `State`, but from a process that started later.
    Restarted(&'static str, u64, u64, u64),
    /// `Synced!`, with a ledger, its close time, and the time on the node's clock.
    Timed(u64, u64, u64),
    /// `Synced!`, with the last closed ledger, and the last that consensus has decided.
    Applying(u64, u64),
    /// `Synced!`, with a ledger, its age, and the response of `/scp`.
    Queued(u64, u64, String),
    /// A literal response body.
    Body(&'static str),
    Timeout,
    /// The connection is refused.
    Gone,
}

use Poll::{Applying, Body, Gone, Queued, Restarted, State, Timed, Timeout};

/// Returns the last ledger if the validator counts as voting after `poll`, or else the reason why not.
fn judge_poll(judge: &mut VotingJudge, now: Duration, poll: &Poll) -> Result<u64, String> {
    let verdict = match poll {
        State(state, ledger, age, peers) => judge.answer(now, &info_body(state, *ledger, *age, *peers)),
        Restarted(state, ledger, age, peers) => {
            let later = info_body(state, *ledger, *age, *peers).replace("2026-11-28T", "2026-11-29T");
            judge.answer(now, &later)
        }
        Timed(ledger, closed, clock) => {
            let body = info_body("Synced!", *ledger, clock.saturating_sub(*closed), 3);
            judge.answer(now, &patched(&body, &json!({ "ledger": { "closeTime": closed } })))
        }
        Applying(ledger, decided) => {
            // `/info` describes the round before the last decided ledger.
            let quorum = json!({ "quorum": { "qset": { "ledger": decided - 1 } } });
            judge.answer(now, &patched(&info_body("Synced!", *ledger, 0, 3), &quorum))
        }
        Queued(ledger, age, scp) => {
            let body = info_body("Synced!", *ledger, *age, 3);
            let verdict = judge.answer(now, &body);
            if !judge.needs_queue() {
                return verdict.at(now);
            }
            judge.answer_with_queue(now, &body, ScpQueue::parse(scp))
        }
        Body(text) => judge.answer(now, text),
        Timeout => judge.silence(now, Silence::Unanswered("did not answer".to_owned())),
        Gone => judge.silence(now, Silence::Gone("not running".to_owned())),
    };
    verdict.at(now)
}

const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// The second of a poll, its result, and the expected verdict: `Ok(ledger)` if voting, or `Err(part of the reason)`.
type Row = (u64, Poll, Result<u64, &'static str>);

#[track_caller]
fn assert_verdicts(case: &str, rows: &[Row]) {
    let mut judge = VotingJudge::new(NOT_ALONE);
    for (second, poll, expected) in rows {
        let verdict = judge_poll(&mut judge, seconds(*second), poll);
        let matches = match (&verdict, expected) {
            (Ok(ledger), Ok(expected)) => ledger == expected,
            (Err(reason), Err(part)) => reason.contains(part),
            _ => false,
        };
        assert!(
            matches,
            "{case}, second {second}, {poll:?}: got {verdict:?}, expected {expected:?}"
        );
    }
}

/// Like [`assert_verdicts`], for a validator that has been voting at ledger 101 since second 4.
#[track_caller]
fn assert_verdicts_after_voting(case: &str, rows: &[Row]) {
    let start = [
        (0, State("Synced!", 100, 2, 3), Err("no ledger")),
        (4, State("Synced!", 101, 1, 3), Ok(101)),
    ];
    assert_verdicts(case, &[&start[..], rows].concat());
}

#[test]
fn recorded_info_counts_as_voting_once_its_ledger_advances() {
    let mut judge = VotingJudge::new(NOT_ALONE);
    assert!(judge.answer(seconds(0), RECORDED_INFO).at(seconds(0)).is_err());

    let next = RECORDED_INFO.replace("\"num\" : 8", "\"num\" : 9");
    assert_eq!(judge.answer(seconds(5), &next).at(seconds(5)), Ok(9));
}

#[test]
fn voting_starts_only_after_the_process_closes_a_ledger_in_sync() {
    assert_verdicts(
        "all four start, and reach consensus after 3 s",
        &[
            (0, Gone, Err("not running")),
            (1, Body(r#"{"error":"booting"}"#), Err("booting")),
            (2, State("Booting", 1, 0, 0), Err("Booting")),
            (3, State("Joining SCP", 1, 900, 1), Err("Joining SCP")),
            (4, State("Synced!", 1, 901, 3), Err("no ledger")),
            (5, State("Synced!", 2, 0, 3), Err("no ledger")),
            (10, State("Synced!", 3, 0, 3), Ok(3)),
        ],
    );
    assert_verdicts(
        "restarted without peers, and wrongly reports Synced!",
        &[
            (0, State("Synced!", 39, 142, 0), Err("no peer")),
            (1, State("Synced!", 39, 143, 0), Err("no peer")),
            (34, State("Synced!", 39, 176, 0), Err("no peer")),
            (35, State("Joining SCP", 39, 177, 0), Err("Joining SCP")),
        ],
    );
    assert_verdicts(
        "quick restart: the last ledger looks recent, and the local clock is behind",
        &[
            (0, State("Synced!", 39, 3, 3), Err("no ledger has closed yet")),
            (1, State("Synced!", 39, 0, 3), Err("no ledger has closed yet")),
            (8, State("Synced!", 39, 0, 3), Err("no ledger has closed yet")),
            (9, State("Synced!", 40, 1, 3), Ok(40)),
        ],
    );
    assert_verdicts(
        "stellar-core restarts while the sidecar keeps running",
        &[
            (0, State("Synced!", 100, 2, 3), Err("no ledger")),
            (4, State("Synced!", 101, 1, 3), Ok(101)),
            (5, Restarted("Synced!", 101, 2, 0), Err("no peer")),
            (6, Restarted("Synced!", 101, 3, 3), Err("no ledger has closed yet")),
            (7, Restarted("Synced!", 102, 1, 3), Ok(102)),
        ],
    );
}

#[test]
fn catching_up_never_counts_as_voting() {
    assert_verdicts(
        "away for 140 s, back through the archive",
        &[
            (0, State("Synced!", 39, 142, 3), Err("no ledger")),
            (3, State("Catching up", 39, 145, 3), Err("catching up, ledger 39")),
            (200, State("Catching up", 63, 260, 3), Err("catching up, ledger 63")),
            // Even a recent ledger does not count.
            (209, State("Catching up", 80, 2, 3), Err("catching up, ledger 80")),
            (210, State("Synced!", 81, 2, 3), Err("no ledger")),
            (215, State("Synced!", 82, 2, 3), Ok(82)),
            // The validator fell behind.
            (230, State("Catching up", 83, 9, 3), Err("catching up, ledger 83")),
            (231, State("Synced!", 83, 10, 3), Err("no ledger")),
            (232, State("Synced!", 85, 1, 3), Err("no ledger")),
            (237, State("Synced!", 86, 1, 3), Ok(86)),
        ],
    );
}

#[test]
fn catch_up_reason_quotes_the_status_on_one_line() {
    let mut waiting: Value = serde_json::from_str(&info_body("Catching up", 39, 200, 3)).unwrap();
    waiting["info"]["status"] = json!(["Catching up to ledger 65:\nWaiting for trigger ledger: 39/65"]);

    let verdict = VotingJudge::new(NOT_ALONE).answer(seconds(0), &waiting.to_string());

    let reason = "catching up, ledger 39: Catching up to ledger 65:Waiting for trigger ledger: 39/65";
    assert_eq!(verdict, Verdict::NotVoting(reason.to_owned()));
}

#[test]
fn replayed_ledgers_do_not_count_as_voting_with_any_local_clock() {
    for clock in [1000, 1060, 5000] {
        assert_verdicts(
            &format!("replays missed ledgers, local clock starts at {clock}"),
            &[
                (0, Timed(39, 1000, clock), Err("no ledger")),
                (2, Timed(40, 1005, clock + 2), Err("no ledger")),
                (4, Timed(41, 1010, clock + 4), Err("no ledger")),
                (5, Timed(52, 1065, clock + 5), Err("no ledger")),
                (10, Timed(53, 1070, clock + 10), Ok(53)),
            ],
        );
    }
    assert_verdicts(
        "missed only the last ledger of a halted network",
        &[
            (0, Timed(39, 1000, 1600), Err("no ledger")),
            (8, Timed(40, 1005, 1608), Err("no ledger")),
            (20, Timed(40, 1005, 1620), Err("no ledger")),
        ],
    );
}

#[test]
fn voting_stops_after_33_seconds_without_a_new_ledger() {
    assert_verdicts_after_voting(
        "quorum is lost, and returns",
        &[
            (13, State("Synced!", 101, 10, 3), Ok(101)),
            (36, State("Synced!", 101, 33, 1), Ok(101)),
            (37, State("Synced!", 101, 34, 1), Err("for 33 s")),
            (38, State("Joining SCP", 101, 35, 1), Err("Joining SCP")),
            // A clock that is set back does not make a ledger new.
            (91, State("Synced!", 101, 0, 3), Err("for 87 s")),
            // One ledger after a halt does not prove that the next one will close.
            (95, State("Synced!", 102, 1, 3), Err("no ledger")),
            (99, State("Synced!", 103, 5, 3), Ok(103)),
        ],
    );
    assert_verdicts_after_voting(
        "local clock jumps ahead, and then stands still",
        &[
            (5, State("Synced!", 101, 3600, 3), Ok(101)),
            (36, State("Synced!", 101, 3600, 3), Ok(101)),
            (37, State("Synced!", 101, 3600, 3), Err("for 33 s")),
        ],
    );
}

#[test]
fn voting_stops_when_validator_falls_behind_or_loses_its_peers() {
    assert_verdicts_after_voting(
        "applies ledgers more slowly than the network decides them",
        &[
            (29, Applying(102, 106), Ok(102)),
            (39, Applying(103, 108), Err("catching up, ledger 103")),
            (44, Applying(109, 109), Err("no ledger")),
            (49, Applying(110, 110), Ok(110)),
        ],
    );
    assert_verdicts_after_voting("ledger goes back", &[(9, State("Synced!", 50, 1, 3), Err("no ledger"))]);
    assert_verdicts_after_voting(
        "no peer is connected",
        &[
            (5, State("Synced!", 102, 2, 0), Err("no peer")),
            (6, State("Synced!", 102, 3, 1), Err("no ledger has closed")),
            (9, State("Synced!", 103, 1, 1), Ok(103)),
        ],
    );
}

#[test]
fn voting_survives_timeouts_until_the_last_ledger_is_too_old() {
    assert_verdicts_after_voting(
        "DNS blocks stellar-core three times for 6 s",
        &[
            (6, Timeout, Ok(101)),
            (8, State("Synced!", 101, 5, 3), Ok(101)),
            (10, Timeout, Ok(101)),
            (15, Timeout, Ok(101)),
            (17, State("Synced!", 101, 14, 3), Ok(101)),
            (23, Timeout, Ok(101)),
            (24, State("Synced!", 102, 3, 3), Ok(102)),
        ],
    );
    assert_verdicts_after_voting(
        "DNS blocks stellar-core for 40 s",
        &[
            (6, Timeout, Ok(101)),
            (36, Timeout, Ok(101)),
            (37, Timeout, Err("did not answer")),
            (44, State("Synced!", 101, 41, 3), Err("for 40 s")),
            (46, State("Synced!", 108, 3, 3), Err("no ledger")),
            (47, State("Synced!", 109, 2, 3), Ok(109)),
        ],
    );
}

#[test]
fn voting_stops_at_once_when_core_exits_or_sends_invalid_info() {
    assert_verdicts_after_voting(
        "process exits",
        &[(5, Gone, Err("not running")), (6, Timeout, Err("did not answer"))],
    );
    let negative_ledger = r#"{"info":{"state":"Synced!","ledger":{"num":-1,"age":1}}}"#;
    assert_verdicts_after_voting(
        "invalid responses",
        &[
            (5, Body("<html>"), Err("not JSON")),
            (6, Body("[1]"), Err("booting")),
            (7, Body(r#"{"info":{"state":"Synced!"}}"#), Err("lacks")),
            (8, Body(negative_ledger), Err("lacks")),
            (9, State("Synced!", 101, 6, 3), Err("no ledger has closed")),
        ],
    );
}

/// A response of `/scp` with one queued message about ledger `slot` for each letter of `senders`. Only the phase
/// `EXTERNALIZE` means that the sender has decided that ledger.
fn scp(slot: u64, phase: &str, senders: &str) -> String {
    let envelope = |sender| format!("{{ENV@{sender} |  i: {slot} | {phase} | D: 1a2b3c }}");
    let pending: Vec<String> = senders.chars().map(envelope).collect();
    json!({ "queue": { slot.to_string(): { "pending": pending } } }).to_string()
}

#[test]
fn voting_stops_when_scp_queue_is_more_than_four_ledgers_ahead() {
    let empty = || r#"{"queue":null}"#.to_owned();
    let decided = |slot| scp(slot, "EXTERNALIZE", "abc");
    let fetching = decided(107).replace("pending", "fetching");
    let behind = Err("its network is at ledger 107");

    // The validator is at ledger 102. A single sender is believed only if that ledger is at least 20 s old.
    for (case, ledger_age, queue, expected) in [
        ("four behind", 25, decided(106), Ok(102)),
        ("the fifth is not decided", 25, scp(107, "NOMINATE", "abc"), Ok(102)),
        ("five behind", 25, decided(107), behind),
        ("five behind, with a slow clock", 0, decided(107), behind),
        ("five behind, fetching transactions", 25, fetching, behind),
        ("a slow network, or a clock that is ahead", 90, empty(), Ok(102)),
        ("one faulty validator", 5, scp(190, "EXTERNALIZE", "aa"), Ok(102)),
        ("follows a single validator", 25, scp(107, "EXTERNALIZE", "a"), behind),
        ("/scp is disabled", 90, "<b>Welcome".to_owned(), Ok(102)),
    ] {
        assert_verdicts(
            case,
            &[
                (0, Queued(100, 2, empty()), Err("no ledger")),
                (4, Queued(101, 1, empty()), Ok(101)),
                (19, Queued(102, ledger_age, queue), expected),
            ],
        );
    }

    let busy = r#"{"exception":"busy"}"#.to_owned();
    assert_verdicts(
        "replays almost as slowly as the network closes ledgers",
        &[
            (0, Queued(90, 0, decided(100)), Err("no ledger")),
            (4, Queued(91, 0, decided(101)), Err("at ledger 101")),
            (8, Queued(92, 0, busy), Err("at ledger 101")),
            (30, Queued(102, 0, decided(106)), Err("no ledger")),
            (34, Queued(103, 0, decided(107)), Ok(103)),
        ],
    );
}

#[test]
fn scp_queue_of_a_healthy_validator_is_polled_every_15_seconds() {
    let mut judge = VotingJudge::new(NOT_ALONE);
    let mut polled_at = Vec::new();

    for second in 0..60 {
        let body = info_body("Synced!", 100 + second / 5, second % 5, 3);
        judge.answer(seconds(second), &body);
        if judge.needs_queue() {
            judge.answer_with_queue(seconds(second), &body, None);
            polled_at.push(second);
        }
    }

    // The first poll is for the first new ledger, with which voting starts.
    assert_eq!(polled_at, [5, 20, 35, 50]);
}

#[test]
fn voting_verdict_expires_without_another_poll() {
    let mut judge = VotingJudge::new(NOT_ALONE);
    judge.answer(seconds(0), &info_body("Synced!", 100, 2, 3));
    let verdict = judge.answer(seconds(10), &info_body("Synced!", 101, 4, 3));

    // The verdict lasts 33 s from the poll at second 10.
    assert_eq!(verdict.at(seconds(42)), Ok(101));
    assert!(verdict.at(seconds(43)).unwrap_err().contains("is not responding"));
}

#[test]
fn process_without_start_time_is_forgotten_after_a_timeout() {
    let undated = |ledger| info_body("Synced!", ledger, 1, 3).replace("startedOn", "x");
    let mut judge = VotingJudge::new(NOT_ALONE);
    judge.answer(seconds(0), &undated(100));
    assert_eq!(judge.answer(seconds(1), &undated(101)).at(seconds(1)), Ok(101));

    assert!(judge_poll(&mut judge, seconds(3), &Timeout).is_err());
    assert!(judge.answer(seconds(4), &undated(102)).at(seconds(4)).is_err());
    assert_eq!(judge.answer(seconds(5), &undated(103)).at(seconds(5)), Ok(103));
}

#[test]
fn validator_with_the_alone_flag_votes_without_a_peer() {
    let alone = true;
    let mut judge = VotingJudge::new(alone);

    assert!(judge_poll(&mut judge, seconds(0), &State("Synced!", 7, 1, 0)).is_err());
    assert_eq!(judge_poll(&mut judge, seconds(5), &State("Synced!", 8, 1, 0)), Ok(8));
}

#[test]
fn validator_votes_without_a_peer_if_its_quorum_set_has_one_key() {
    for (case, agree, missing, delayed, votes) in [
        ("only key agrees", 1, 0, 0, true),
        ("three other keys are missing", 1, 3, 0, false),
        ("another key is delayed", 1, 0, 1, false),
        ("only key is missing", 0, 1, 0, false),
    ] {
        let quorum = json!({ "quorum": { "qset": { "agree": agree, "missing": missing, "delayed": delayed } } });
        let mut judge = VotingJudge::new(NOT_ALONE);

        judge.answer(seconds(0), &patched(&info_body("Synced!", 7, 1, 0), &quorum));
        let verdict = judge.answer(seconds(5), &patched(&info_body("Synced!", 8, 1, 0), &quorum));

        assert_eq!(verdict.at(seconds(5)).is_ok(), votes, "{case}");
    }
}

/// A simulated network, with times in milliseconds. A ledger is nominated 5 s after the previous nomination, or when
/// the previous ledger closes if that is later. A ledger's age counts from its nomination, in whole seconds.
struct Network {
    /// Start of nomination and close time of each ledger, from ledger 1 on.
    ledgers: Vec<(u64, u64)>,
    /// Seconds by which the node's clock is ahead.
    skew: i64,
}

impl Network {
    /// `durations` are the times from each ledger's nomination to its close.
    fn new(durations: &[u64]) -> Self {
        let mut begin = 0;
        let ledgers = durations.iter().map(|duration| {
            let ledger = (begin, begin + duration);
            begin = ledger.1.max(begin + 5000);
            ledger
        });
        Self {
            ledgers: ledgers.collect(),
            skew: 0,
        }
    }

    /// The last ledger that has closed, and its age.
    fn at(&self, now: u64) -> Option<(u64, u64)> {
        let number = self.ledgers.iter().take_while(|(_, close)| *close <= now).count();
        let (begin, _) = *self.ledgers.get(number.checked_sub(1)?)?;
        Some((number as u64, now / 1000 - begin / 1000))
    }

    /// Polls once a second from `offset` until `end`, and returns each poll's time and whether the validator votes.
    /// Polls within the `(from, to)` spans of `outages` time out.
    fn verdicts(&self, offset: u64, end: u64, outages: &[(u64, u64)]) -> Vec<(u64, bool)> {
        let mut judge = VotingJudge::new(NOT_ALONE);
        let moments = (0..end / 1000).map(|second| second * 1000 + offset);
        let verdicts = moments.filter_map(|now| {
            let (number, age) = self.at(now)?;
            let times_out = outages.iter().any(|(from, to)| (*from..*to).contains(&now));
            let poll = if times_out {
                Timeout
            } else {
                Timed(number, now / 1000 - age, (now / 1000).saturating_add_signed(self.skew))
            };
            Some((now, judge_poll(&mut judge, Duration::from_millis(now), &poll).is_ok()))
        });
        verdicts.collect()
    }
}

#[test]
fn voting_stays_true_when_one_of_four_validators_is_down() {
    // Recorded with one validator down: each ledger takes 5 to 9 s, and ages above 10 s occurred three times in 100 s.
    let network = Network::new(&[
        5000, 9000, 6000, 5100, 9000, 5200, 8000, 7000, 9000, 5000, 6200, 9000, 5500, 5000,
    ]);
    let end = network.ledgers.last().unwrap().1;
    let oldest = (0..end)
        .step_by(100)
        .filter_map(|now| network.at(now))
        .map(|(_, age)| age)
        .max();
    assert!(oldest >= Some(14), "the sample must include old ledgers: {oldest:?}");

    for offset in [0, 250, 500, 999] {
        let verdicts = network.verdicts(offset, end, &[]);
        let voting = verdicts.iter().skip_while(|(_, voting)| !voting);
        // The sample lasts 94 s, and voting must start early enough to cover most of it.
        assert!(voting.clone().count() > 60, "offset {offset}: {verdicts:?}");
        assert!(
            voting.clone().all(|(_, voting)| *voting),
            "offset {offset}: {verdicts:?}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, failure_persistence: None, ..ProptestConfig::default() })]

    /// Ledgers take up to 24 s, and polls sometimes time out for 3 s.
    #[test]
    fn voting_stays_true_when_ledger_intervals_vary(
        durations in proptest::collection::vec(100_u64..24_000, 5..20),
        offset in 0_u64..1000,
        outage_starts in proptest::collection::btree_set(4_u64..60, 0..5),
    ) {
        let network = Network::new(&durations);
        let end = network.ledgers.last().unwrap().1;
        // Outages start at least 5 s apart, so that they cannot merge into a longer one.
        let outages: Vec<_> = outage_starts.iter().map(|from| (from * 5000, from * 5000 + 3000)).collect();

        let verdicts = network.verdicts(offset, end, &outages);

        prop_assert!(verdicts.iter().skip_while(|(_, voting)| !voting).all(|(_, voting)| *voting), "{verdicts:?}");
    }

    /// With any clock, voting starts by the third ledger. A halt shows early enough for two probes within 45 s.
    #[test]
    fn voting_lasts_until_the_network_halts(duration in 100_u64..31_000, offset in 0_u64..1000, skew in -60_i64..120) {
        let network = Network { skew, ..Network::new(&[duration; 6]) };
        let (_, third_close) = network.ledgers[2];
        let (_, last_close) = network.ledgers[5];

        for (now, voting) in network.verdicts(offset, last_close + 40_000, &[]) {
            // Both bounds allow 1 s for the next poll.
            prop_assert!(voting || !(third_close + 1000..=last_close).contains(&now), "not voting at {now}");
            prop_assert!(!voting || now < last_close + 34_000, "still voting at {now}");
        }
    }

    /// stellar-core itself loses sync after 35 s, so such a network would flap.
    #[test]
    fn voting_never_starts_when_ledgers_take_over_33_seconds(duration in 34_000_u64..60_000, skew in -60_i64..120) {
        let network = Network { skew, ..Network::new(&[duration; 4]) };
        prop_assert!(network.verdicts(0, 5 * duration, &[]).iter().all(|(_, voting)| !voting));
    }

    #[test]
    fn voting_always_implies_a_new_ledger_within_33_seconds(
        durations in proptest::collection::vec(100_u64..30_000, 1..20),
        offset in 0_u64..1000,
        spans in proptest::collection::vec((0_u64..400_000, 0_u64..60_000), 0..6),
    ) {
        let network = Network::new(&durations);
        let end = network.ledgers.last().unwrap().1 + 60_000;
        let outages: Vec<_> = spans.iter().map(|(from, length)| (*from, from + length)).collect();
        let mut newest = 0;
        let mut seen_at = 0;

        for (now, voting) in network.verdicts(offset, end, &outages) {
            let (number, _) = network.at(now).unwrap();
            if number > newest && !outages.iter().any(|(from, to)| (*from..*to).contains(&now)) {
                newest = number;
                seen_at = now;
            }
            prop_assert!(!voting || (newest > 1 && now - seen_at < 33_000), "{now} {newest} {seen_at}");
        }
    }
}
