//! Verdicts for recorded sequences of answers, and for networks of any pace.

use proptest::prelude::*;
use serde_json::json;

use crate::pod::health::voting::*;

/// `/info` of one of four validators of a private network, as stellar-core 26.1.0 answered: ledger 8, 1 s old, 3 peers.
const RECORDED: &str = include_str!("../../../tests/data/stellar-core-26.1.0/info.json");

/// That answer with another state, ledger, age and number of peers.
pub(crate) fn info(state: &str, num: u64, age: u64, peers: u64) -> String {
    [
        ("\"Synced!\"", json!(state).to_string()),
        ("\"num\" : 8", format!("\"num\" : {num}")),
        ("\"ledger\" : 7", format!("\"ledger\" : {}", num.saturating_sub(1))),
        ("\"age\" : 1", format!("\"age\" : {age}")),
        (
            "\"authenticated_count\" : 3",
            format!("\"authenticated_count\" : {peers}"),
        ),
    ]
    .iter()
    .fold(RECORDED.to_owned(), |text, (recorded, other)| {
        text.replace(recorded, other)
    })
}

/// An answer with these changes of its object `info`.
fn patched(answer: &str, changes: &Value) -> String {
    let mut answer: Value = serde_json::from_str(answer).unwrap();
    json_patch::merge(&mut answer["info"], changes);
    answer.to_string()
}

/// The answer at one moment.
#[derive(Clone, Debug)]
enum Heard {
    /// State, ledger, age, peers.
    Info(&'static str, u64, u64, u64),
    /// The same from a process that started later.
    Restarted(&'static str, u64, u64, u64),
    /// `Synced!`, with a ledger, its close time, and the time on the node's clock.
    Dated(u64, u64, u64),
    /// `Synced!`, with the last closed ledger, and the last that consensus has decided.
    Applying(u64, u64),
    /// `Synced!`, with a ledger, its age, and the answer of `/scp`.
    Queued(u64, u64, String),
    Text(&'static str),
    Blocked,
    Gone,
}

use Heard::{Applying, Blocked, Dated, Gone, Info as Says, Queued, Restarted, Text};

fn hear(judge: &mut VotingJudge, now: Duration, heard: &Heard) -> Result<u64, String> {
    let verdict = match heard {
        Says(state, num, age, peers) => judge.answer(now, &info(state, *num, *age, *peers)),
        Restarted(state, num, age, peers) => {
            let later = info(state, *num, *age, *peers).replace("2026-11-28T", "2026-11-29T");
            judge.answer(now, &later)
        }
        Dated(num, closed, clock) => {
            let answer = info("Synced!", *num, clock.saturating_sub(*closed), 3);
            judge.answer(now, &patched(&answer, &json!({ "ledger": { "closeTime": closed } })))
        }
        Applying(num, decided) => {
            let quorum = json!({ "quorum": { "qset": { "ledger": decided - 1 } } });
            judge.answer(now, &patched(&info("Synced!", *num, 0, 3), &quorum))
        }
        Queued(num, age, scp) => {
            let answer = info("Synced!", *num, *age, 3);
            let verdict = judge.answer(now, &answer);
            if !judge.needs_queue() {
                return verdict.at(now);
            }
            judge.answer_with_queue(now, &answer, ScpQueue::parse(scp))
        }
        Text(text) => judge.answer(now, text),
        Blocked => judge.silence(now, Silence::Unanswered("did not answer".to_owned())),
        Gone => judge.silence(now, Silence::Gone("not running".to_owned())),
    };
    verdict.at(now)
}

const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Second, answer, and expected verdict: `Ok` with the ledger, `Err` with a part of the reason.
type Row = (u64, Heard, Result<u64, &'static str>);

fn follow(name: &str, rows: &[Row]) {
    let mut judge = VotingJudge::new(false);
    for (second, heard, expected) in rows {
        let said = hear(&mut judge, seconds(*second), heard);
        let right = match (&said, expected) {
            (Ok(ledger), Ok(expected)) => ledger == expected,
            (Err(reason), Err(part)) => reason.contains(part),
            _ => false,
        };
        assert!(
            right,
            "{name}, second {second}, {heard:?}: {said:?} and not {expected:?}"
        );
    }
}

#[test]
fn the_recorded_answer_is_read() {
    let mut judge = VotingJudge::new(false);
    assert!(judge.answer(seconds(0), RECORDED).at(seconds(0)).is_err());
    let next = RECORDED.replace("\"num\" : 8", "\"num\" : 9");
    assert_eq!(judge.answer(seconds(5), &next).at(seconds(5)), Ok(9));
}

#[test]
fn a_start() {
    follow(
        "all four start, and reach consensus after 3 s",
        &[
            (0, Gone, Err("not running")),
            (1, Text(r#"{"error":"booting"}"#), Err("booting")),
            (2, Says("Booting", 1, 0, 0), Err("Booting")),
            (3, Says("Joining SCP", 1, 900, 1), Err("Joining SCP")),
            (4, Says("Synced!", 1, 901, 3), Err("no ledger")),
            (5, Says("Synced!", 2, 0, 3), Err("no ledger")),
            (10, Says("Synced!", 3, 0, 3), Ok(3)),
        ],
    );
    follow(
        "the false Synced! after a restart that heard nobody",
        &[
            (0, Says("Synced!", 39, 142, 0), Err("no peer")),
            (1, Says("Synced!", 39, 143, 0), Err("no peer")),
            (34, Says("Synced!", 39, 176, 0), Err("no peer")),
            (35, Says("Joining SCP", 39, 177, 0), Err("Joining SCP")),
        ],
    );
    follow(
        "a quick restart: its last ledger is young still, and its own clock is behind",
        &[
            (0, Says("Synced!", 39, 3, 3), Err("no ledger has closed yet")),
            (1, Says("Synced!", 39, 0, 3), Err("no ledger has closed yet")),
            (8, Says("Synced!", 39, 0, 3), Err("no ledger has closed yet")),
            (9, Says("Synced!", 40, 1, 3), Ok(40)),
        ],
    );
    follow(
        "restarted beside the sidecar: nothing of the process before counts",
        &[
            (0, Says("Synced!", 100, 2, 3), Err("no ledger")),
            (4, Says("Synced!", 101, 1, 3), Ok(101)),
            (5, Restarted("Synced!", 101, 2, 0), Err("no peer")),
            (6, Restarted("Synced!", 101, 3, 3), Err("no ledger has closed yet")),
            (7, Restarted("Synced!", 102, 1, 3), Ok(102)),
        ],
    );
}

#[test]
fn catching_up_is_a_state_of_its_own() {
    follow(
        "away for 140 s, back through the archive",
        &[
            (0, Says("Synced!", 39, 142, 3), Err("no ledger")),
            (3, Says("Catching up", 39, 145, 3), Err("catching up, ledger 39")),
            (200, Says("Catching up", 63, 260, 3), Err("catching up, ledger 63")),
            // However far it has jumped, and however young that ledger is.
            (209, Says("Catching up", 80, 2, 3), Err("catching up, ledger 80")),
            (210, Says("Synced!", 81, 2, 3), Err("no ledger")),
            (215, Says("Synced!", 82, 2, 3), Ok(82)),
            // The validator fell behind.
            (230, Says("Catching up", 83, 9, 3), Err("catching up, ledger 83")),
            (231, Says("Synced!", 83, 10, 3), Err("no ledger")),
            (232, Says("Synced!", 85, 1, 3), Err("no ledger")),
            (237, Says("Synced!", 86, 1, 3), Ok(86)),
        ],
    );
    let mut waiting: Value = serde_json::from_str(&info("Catching up", 39, 200, 3)).unwrap();
    waiting["info"]["status"] = json!(["Catching up to ledger 65:\nWaiting for trigger ledger: 39/65"]);
    assert_eq!(
        VotingJudge::new(false).answer(seconds(0), &waiting.to_string()),
        Verdict::NotVoting(
            "catching up, ledger 39: Catching up to ledger 65:Waiting for trigger ledger: 39/65".to_owned()
        )
    );
}

#[test]
fn ledgers_that_it_replays_as_synced_do_not_count_whatever_its_clock_says() {
    for clock in [1000, 1060, 5000] {
        follow(
            "its peers send what it missed",
            &[
                (0, Dated(39, 1000, clock), Err("no ledger")),
                (2, Dated(40, 1005, clock + 2), Err("no ledger")),
                (4, Dated(41, 1010, clock + 4), Err("no ledger")),
                (5, Dated(52, 1065, clock + 5), Err("no ledger")),
                (10, Dated(53, 1070, clock + 10), Ok(53)),
            ],
        );
    }
    follow(
        "it missed only the last ledger of a halted network",
        &[
            (0, Dated(39, 1000, 1600), Err("no ledger")),
            (8, Dated(40, 1005, 1608), Err("no ledger")),
            (20, Dated(40, 1005, 1620), Err("no ledger")),
        ],
    );
}

#[test]
fn it_stops_and_comes_back_with_new_ledgers() {
    let voting = [
        (0, Says("Synced!", 100, 2, 3), Err("no ledger")),
        (4, Says("Synced!", 101, 1, 3), Ok(101)),
    ];
    let rest: [(&str, Vec<Row>); 9] = [
        (
            "its quorum is gone: 2 of 4",
            vec![
                (13, Says("Synced!", 101, 10, 3), Ok(101)),
                (36, Says("Synced!", 101, 33, 1), Ok(101)),
                (37, Says("Synced!", 101, 34, 1), Err("for 33 s")),
                (38, Says("Joining SCP", 101, 35, 1), Err("Joining SCP")),
                // A clock that is set back does not make a ledger new.
                (91, Says("Synced!", 101, 0, 3), Err("for 87 s")),
                // One ledger after a halt does not prove that the next one will close.
                (95, Says("Synced!", 102, 1, 3), Err("no ledger")),
                (99, Says("Synced!", 103, 5, 3), Ok(103)),
            ],
        ),
        (
            "its own clock jumps ahead, and then stands still",
            vec![
                (5, Says("Synced!", 101, 3600, 3), Ok(101)),
                (36, Says("Synced!", 101, 3600, 3), Ok(101)),
                (37, Says("Synced!", 101, 3600, 3), Err("for 33 s")),
            ],
        ),
        (
            "it applies ledgers more slowly than its network decides them",
            vec![
                (29, Applying(102, 106), Ok(102)),
                (39, Applying(103, 108), Err("catching up, ledger 103")),
                (44, Applying(109, 109), Err("no ledger")),
                (49, Applying(110, 110), Ok(110)),
            ],
        ),
        (
            "its ledger falls",
            vec![(9, Says("Synced!", 50, 1, 3), Err("no ledger"))],
        ),
        (
            "names do not resolve: three times 6 s",
            vec![
                (6, Blocked, Ok(101)),
                (8, Says("Synced!", 101, 5, 3), Ok(101)),
                (10, Blocked, Ok(101)),
                (15, Blocked, Ok(101)),
                (17, Says("Synced!", 101, 14, 3), Ok(101)),
                (23, Blocked, Ok(101)),
                (24, Says("Synced!", 102, 3, 3), Ok(102)),
            ],
        ),
        (
            "names do not resolve for 40 s",
            vec![
                (6, Blocked, Ok(101)),
                (36, Blocked, Ok(101)),
                (37, Blocked, Err("did not answer")),
                (44, Says("Synced!", 101, 41, 3), Err("for 40 s")),
                (46, Says("Synced!", 108, 3, 3), Err("no ledger")),
                (47, Says("Synced!", 109, 2, 3), Ok(109)),
            ],
        ),
        (
            "nobody is connected",
            vec![
                (5, Says("Synced!", 102, 2, 0), Err("no peer")),
                (6, Says("Synced!", 102, 3, 1), Err("no ledger has closed")),
                (9, Says("Synced!", 103, 1, 1), Ok(103)),
            ],
        ),
        (
            "its process has ended",
            vec![(5, Gone, Err("not running")), (6, Blocked, Err("did not answer"))],
        ),
        (
            "what it says is no answer",
            vec![
                (5, Text("<html>"), Err("not JSON")),
                (6, Text("[1]"), Err("booting")),
                (7, Text(r#"{"info":{"state":"Synced!"}}"#), Err("lacks")),
                (
                    8,
                    Text(r#"{"info":{"state":"Synced!","ledger":{"num":-1,"age":1}}}"#),
                    Err("lacks"),
                ),
                (9, Says("Synced!", 101, 6, 3), Err("no ledger has closed")),
            ],
        ),
    ];
    for (name, rows) in rest {
        let all: Vec<Row> = voting.iter().cloned().chain(rows).collect();
        follow(name, &all);
    }
}

/// An answer of `/scp` with one queued message for each letter of `senders`.
fn scp(slot: u64, phase: &str, senders: &str) -> String {
    let envelope = |sender| format!("{{ENV@{sender} |  i: {slot} | {phase} | D: 1a2b3c }}");
    let pending: Vec<String> = senders.chars().map(envelope).collect();
    json!({ "queue": { slot.to_string(): { "pending": pending } } }).to_string()
}

#[test]
fn it_does_not_vote_more_than_four_ledgers_behind_its_network() {
    let (empty, decided) = (
        || r#"{"queue":null}"#.to_owned(),
        |slot| scp(slot, "EXTERNALIZE", "abc"),
    );
    for (name, age, queue, expected) in [
        ("four behind", 25, decided(106), Ok(102)),
        ("the fifth is not decided", 25, scp(107, "NOMINATE", "abc"), Ok(102)),
        ("five behind", 25, decided(107), Err("its network is at ledger 107")),
        (
            "with a clock that is behind",
            0,
            decided(107),
            Err("its network is at ledger 107"),
        ),
        (
            "it lacks the transactions",
            25,
            decided(107).replace("pending", "fetching"),
            Err("at ledger 107"),
        ),
        ("a slow network, or a clock that is ahead", 90, empty(), Ok(102)),
        ("one faulty validator", 5, scp(190, "EXTERNALIZE", "aa"), Ok(102)),
        (
            "it follows one validator",
            25,
            scp(107, "EXTERNALIZE", "a"),
            Err("at ledger 107"),
        ),
        ("no such command", 90, "<b>Welcome".to_owned(), Ok(102)),
    ] {
        follow(
            name,
            &[
                (0, Queued(100, 2, empty()), Err("no ledger")),
                (4, Queued(101, 1, empty()), Ok(101)),
                (19, Queued(102, age, queue), expected),
            ],
        );
    }
    follow(
        "it replays almost as slowly as its network closes",
        &[
            (0, Queued(90, 0, decided(100)), Err("no ledger")),
            (4, Queued(91, 0, decided(101)), Err("at ledger 101")),
            (
                8,
                Queued(92, 0, r#"{"exception":"busy"}"#.to_owned()),
                Err("at ledger 101"),
            ),
            (30, Queued(102, 0, decided(106)), Err("no ledger")),
            (34, Queued(103, 0, decided(107)), Ok(103)),
        ],
    );
}

#[test]
fn a_healthy_validator_is_seldom_asked_for_its_queue() {
    let (mut judge, mut asked) = (VotingJudge::new(false), Vec::new());
    for second in 0..60 {
        let answer = info("Synced!", 100 + second / 5, second % 5, 3);
        judge.answer(seconds(second), &answer);
        if judge.needs_queue() {
            judge.answer_with_queue(seconds(second), &answer, None);
            asked.push(second);
        }
    }
    assert_eq!(asked, [5, 20, 35, 50]);
}

#[test]
fn a_verdict_ends_without_a_further_answer() {
    let mut judge = VotingJudge::new(false);
    judge.answer(seconds(0), &info("Synced!", 100, 2, 3));
    let verdict = judge.answer(seconds(10), &info("Synced!", 101, 4, 3));
    assert_eq!(verdict.at(seconds(42)), Ok(101));
    assert!(verdict.at(seconds(43)).unwrap_err().contains("is not responding"));
}

#[test]
fn a_process_without_a_date_is_forgotten_in_silence() {
    let undated = |num| info("Synced!", num, 1, 3).replace("startedOn", "x");
    let mut judge = VotingJudge::new(false);
    judge.answer(seconds(0), &undated(100));
    assert_eq!(judge.answer(seconds(1), &undated(101)).at(seconds(1)), Ok(101));
    assert!(hear(&mut judge, seconds(3), &Blocked).is_err());
    assert!(judge.answer(seconds(4), &undated(102)).at(seconds(4)).is_err());
    assert_eq!(judge.answer(seconds(5), &undated(103)).at(seconds(5)), Ok(103));
}

#[test]
fn who_is_its_own_quorum_needs_no_peer() {
    let mut judge = VotingJudge::new(true);
    assert!(
        judge
            .answer(seconds(0), &info("Synced!", 7, 1, 0))
            .at(seconds(0))
            .is_err()
    );
    assert_eq!(
        judge.answer(seconds(5), &info("Synced!", 8, 1, 0)).at(seconds(5)),
        Ok(8)
    );
}

#[test]
fn stellar_core_tells_that_it_is_its_own_quorum() {
    for (agree, missing, delayed, votes) in [(1, 0, 0, true), (1, 3, 0, false), (1, 0, 1, false), (0, 1, 0, false)] {
        let quorum = json!({ "quorum": { "qset": { "agree": agree, "missing": missing, "delayed": delayed } } });
        let mut judge = VotingJudge::new(false);
        judge.answer(seconds(0), &patched(&info("Synced!", 7, 1, 0), &quorum));
        let verdict = judge.answer(seconds(5), &patched(&info("Synced!", 8, 1, 0), &quorum));
        assert_eq!(verdict.at(seconds(5)).is_ok(), votes, "{quorum}");
    }
}

/// A network: how long each ledger takes, in milliseconds. The next nomination begins 5 s after the last one, or when
/// that ledger has closed if it takes longer. A ledger's age counts from its nomination, in whole seconds of the clock.
struct Network {
    /// Start of nomination and close time of each ledger, from ledger 1 on.
    ledgers: Vec<(u64, u64)>,
    /// Seconds by which the node's clock is ahead.
    skew: i64,
}

impl Network {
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

    /// The verdicts of each second, `offset` ms after it, until `end`; stellar-core does not answer in the spans
    /// `silent`.
    fn verdicts(&self, offset: u64, end: u64, silent: &[(u64, u64)]) -> Vec<(u64, bool)> {
        let mut judge = VotingJudge::new(false);
        let moments = (0..end / 1000).map(|second| second * 1000 + offset);
        let said = moments.filter_map(|now| {
            let (number, age) = self.at(now)?;
            let blocked = silent.iter().any(|(from, to)| (*from..*to).contains(&now));
            let heard = if blocked {
                Blocked
            } else {
                Dated(number, now / 1000 - age, (now / 1000).saturating_add_signed(self.skew))
            };
            Some((now, hear(&mut judge, Duration::from_millis(now), &heard).is_ok()))
        });
        said.collect()
    }
}

#[test]
fn one_dead_of_four_never_flaps() {
    // As recorded: each ledger takes 5 to 9 s, and ages above 10 s occurred three times in 100 s.
    let network = Network::new(&[
        5000, 9000, 6000, 5100, 9000, 5200, 8000, 7000, 9000, 5000, 6200, 9000, 5500, 5000,
    ]);
    let end = network.ledgers.last().unwrap().1;
    let oldest = (0..end)
        .step_by(100)
        .filter_map(|now| network.at(now))
        .map(|(_, age)| age)
        .max();
    assert!(oldest >= Some(14), "{oldest:?}");
    for offset in [0, 250, 500, 999] {
        let said = network.verdicts(offset, end, &[]);
        let voting = said.iter().skip_while(|(_, voting)| !voting);
        assert!(voting.clone().count() > 60, "{said:?}");
        assert!(voting.clone().all(|(_, voting)| *voting), "{said:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, failure_persistence: None, ..ProptestConfig::default() })]

    /// Ledgers take up to 24 s, and some answers are missing for 3 s.
    #[test]
    fn no_uneven_pace_flaps(
        durations in proptest::collection::vec(100_u64..24_000, 5..20),
        offset in 0_u64..1000,
        silences in proptest::collection::btree_set(4_u64..60, 0..5),
    ) {
        let network = Network::new(&durations);
        let end = network.ledgers.last().unwrap().1;
        // Each 5 s after the one before at least: two in a row would be one of 6 s.
        let silent: Vec<_> = silences.iter().map(|from| (from * 5000, from * 5000 + 3000)).collect();
        let said = network.verdicts(offset, end, &silent);
        prop_assert!(said.iter().skip_while(|(_, voting)| !voting).all(|(_, voting)| *voting), "{said:?}");
    }

    /// With any clock it votes from the third ledger on, and a halt shows in time for two probes within 45 s.
    #[test]
    fn a_steady_pace_votes_until_it_halts(duration in 100_u64..31_000, offset in 0_u64..1000, skew in -60_i64..120) {
        let network = Network { skew, ..Network::new(&[duration; 6]) };
        let (third, last) = (network.ledgers[2].1, network.ledgers[5].1);
        for (now, voting) in network.verdicts(offset, last + 40_000, &[]) {
            prop_assert!(voting || !(third + 1000..=last).contains(&now), "{now}");
            prop_assert!(!voting || now < last + 34_000, "{now}");
        }
    }

    /// stellar-core itself loses sync after 35 s, so such a network would flap.
    #[test]
    fn a_pace_that_looks_like_halts_never_votes(duration in 34_000_u64..60_000, skew in -60_i64..120) {
        let network = Network { skew, ..Network::new(&[duration; 4]) };
        prop_assert!(network.verdicts(0, 5 * duration, &[]).iter().all(|(_, voting)| !voting));
    }

    /// For any history and any missing answers, the verdict is not voting 33 s after the first answer with the last
    /// ledger, and before the first ledger that closes under observation.
    #[test]
    fn nobody_votes_without_ledgers(
        durations in proptest::collection::vec(100_u64..30_000, 1..20),
        offset in 0_u64..1000,
        silences in proptest::collection::vec((0_u64..400_000, 0_u64..60_000), 0..6),
    ) {
        let network = Network::new(&durations);
        let end = network.ledgers.last().unwrap().1 + 60_000;
        let silent: Vec<_> = silences.iter().map(|(from, long)| (*from, from + long)).collect();
        let (mut last, mut told) = (0, 0);
        for (now, voting) in network.verdicts(offset, end, &silent) {
            let (number, _) = network.at(now).unwrap();
            if number > last && !silent.iter().any(|(from, to)| (*from..*to).contains(&now)) {
                (last, told) = (number, now);
            }
            prop_assert!(!voting || (last > 1 && now - told < 33_000), "{now} {last} {told}");
        }
    }
}
