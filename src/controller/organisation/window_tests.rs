//! Operators that share nothing restart the validators of one organisation, with delays and lost answers.
//!
//! Time counts in seconds. The others see a stopped validator as missing two ledgers later (`SCP::getState`).

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::tests::Cluster;
use super::window::{LENGTH, MAX_REPORT_AGE, OPEN_LEDGERS};
use crate::controller::model::options::Spacing;
use crate::pod_messages::maintenance::Presence;
use crate::util::exhaustive::case_count;

const LEDGER: u32 = 5;

/// The longest stop that the rest of a window covers, as docs/design.md says.
const LONGEST_STOP: u32 = (LENGTH - OPEN_LEDGERS - 2) * LEDGER - MAX_REPORT_AGE.as_secs() as u32;

/// What chance does to one operator and its validator.
#[derive(Clone, Debug)]
struct Fate {
    /// When the change reaches its cluster.
    change: u32,
    /// Whether the answer in each second is lost, repeated for ever.
    lost: Vec<bool>,
    /// From the question to the write.
    write: u32,
    /// From the write until stellar-core is silent.
    stop: u32,
    /// How long it stays down; `None` after a bad version.
    down: Option<u32>,
    spacing: Spacing,
}

fn fate() -> impl Strategy<Value = Fate> {
    let down = prop::option::weighted(0.9, 1..400_u32);
    let delays = (0..=MAX_REPORT_AGE.as_secs() as u32, 0..=LONGEST_STOP);
    let lost = prop::collection::vec(prop::bool::weighted(0.6), 0..15);
    (0..200_u32, lost, delays, down, 0..20_u16).prop_map(|(change, mut lost, (write, stop), down, ledgers)| {
        lost.push(false);
        Fate {
            change,
            lost,
            write,
            stop,
            down,
            spacing: Spacing { ledgers },
        }
    })
}

/// Most validators that were down at once, and how many restarted.
fn run(fates: &[Fate], first_ledger: u32) -> (usize, usize) {
    let members: String = ('a'..).take(fates.len()).collect();
    let clusters = members
        .chars()
        .map(|name| Cluster::new("mainnet", &name.to_string(), &members));
    let mut clusters: Vec<Cluster> = clusters.collect();
    let mut outages = vec![0..0; fates.len()];
    let mut most = 0;
    for now in 0..8_000 {
        for (index, fate) in fates.iter().enumerate() {
            if now < fate.change || !outages[index].is_empty() {
                continue;
            }
            let seen = members.chars().zip(&outages);
            let missing = seen.filter(|(_, outage)| outage.contains(&now) && now >= outage.start + 2 * LEDGER);
            let missing: Vec<_> = missing.map(|(name, _)| (name, Presence::Missing)).collect();
            let cluster = match fate.lost[now as usize % fate.lost.len()] {
                true => clusters[index].answers(None),
                false => clusters[index].reports(first_ledger + now / LEDGER, &missing),
            };
            cluster.0.spacing = fate.spacing;
            if cluster.holds().is_empty() {
                let start = now + fate.write + fate.stop;
                outages[index] = start..fate.down.map_or(u32::MAX, |down| start + down);
            }
        }
        most = most.max(outages.iter().filter(|outage| outage.contains(&now)).count());
    }
    (most, outages.iter().filter(|outage| !outage.is_empty()).count())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: case_count(8, 48), rng_seed: RngSeed::Fixed(19), ..ProptestConfig::default() })]

    #[test]
    fn never_two_are_down_and_all_restart(fates in prop::collection::vec(fate(), 2..6), first in 0..1_000_u32) {
        let (most, restarted) = run(&fates, first);
        prop_assert_eq!(most, 1);
        if fates.iter().all(|fate| fate.down.is_some()) {
            prop_assert_eq!(restarted, fates.len());
        }
    }
}

#[test]
fn the_documented_stop_is_the_limit() {
    let fate = |change, stop| Fate {
        change,
        lost: vec![false],
        write: MAX_REPORT_AGE.as_secs() as u32,
        stop,
        down: Some(100),
        spacing: Spacing::NONE,
    };
    // The first begins in the last second of its open ledgers.
    let most = |stop| run(&[fate(OPEN_LEDGERS * LEDGER - 1, stop), fate(0, 0)], 0).0;
    assert_eq!((LONGEST_STOP, most(LONGEST_STOP), most(LONGEST_STOP + 2)), (25, 1, 2));
}

#[test]
fn a_bad_version_stops_after_the_first_cluster_if_it_fails_within_the_spacing() {
    // Its restart passes unnoticed, so its outage begins when it fails.
    for (ledgers, fails_after, reached) in [(0, 1, 1), (0, 130, 3), (128, 130, 1), (128, 126 * LEDGER, 1)] {
        let fate = Fate {
            change: 0,
            lost: vec![false],
            write: 0,
            stop: fails_after,
            down: None,
            spacing: Spacing { ledgers },
        };
        assert_eq!(run(&vec![fate; 3], 3), (reached, reached), "{ledgers} {fails_after}");
    }
}
