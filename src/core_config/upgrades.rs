//! Which releases of stellar-core can follow each other, one validator at a time.
//!
//! Two releases connect if their overlay versions overlap (`Peer::recvHello`). A release opens a database from its oldest
//! schema on, and upgrades it for good (`Database::upgradeToCurrentSchema`).

use std::ops::RangeInclusive;

use super::version::{Release, supported_protocol};

/// Releases with the same ranges, up to the next series.
#[derive(Debug, PartialEq, Eq)]
struct Series {
    first: Release,
    name: &'static str,
    overlay: RangeInclusive<u32>,
    /// From the oldest schema that it reads to the one that it writes.
    schema: RangeInclusive<u32>,
}

const fn series(
    first: [u32; 2],
    name: &'static str,
    overlay: RangeInclusive<u32>,
    schema: RangeInclusive<u32>,
) -> Series {
    Series {
        first: Release::new(first[0], first[1], 0),
        name,
        overlay,
        schema,
    }
}

/// From `Config.cpp` and `Database.h` of each release since 21. Those of 28 were read before its release.
static SERIES: [Series; 13] = [
    series([21, 0], "21.0", 32..=33, 21..=21),
    series([21, 1], "21.2", 32..=34, 21..=21),
    series([21, 3], "21.3 or 22.0", 33..=35, 21..=22),
    series([22, 1], "22.1", 33..=36, 21..=23),
    series([22, 2], "22.3", 35..=37, 21..=24),
    series([23, 0], "23 or 24.0", 35..=38, 21..=24),
    series([24, 1], "24.1 or 25.0", 35..=38, 21..=25),
    series([25, 1], "25.1", 35..=38, 25..=26),
    series([25, 2], "25.2", 38..=39, 25..=27),
    series([26, 0], "26", 38..=40, 25..=28),
    series([27, 0], "27.0", 38..=41, 25..=28),
    series([27, 1], "27.1", 40..=41, 25..=28),
    series([28, 0], "28", 41..=42, 25..=28),
];

/// The first release that is not in [`SERIES`].
const UNKNOWN: Release = Release::new(29, 0, 0);

impl Series {
    fn of(version: &str) -> Option<&'static Self> {
        let release = Release::from_tag(version).filter(|release| *release < UNKNOWN)?;
        SERIES.iter().rfind(|series| series.first <= release)
    }

    /// What keeps a validator from going to a later series in one step.
    fn obstacle(&self, next: &Self) -> Option<&'static str> {
        if self.schema.end() < next.schema.start() {
            Some("database schema")
        } else {
            (self.overlay.end() < next.overlay.start()).then_some("overlay")
        }
    }

    /// The steps on the way to a later series, each with the obstacle that it removes.
    fn way_to(&self, goal: &Self) -> Vec<String> {
        let Some(obstacle) = self.obstacle(goal) else {
            return Vec::new();
        };
        let later = SERIES.iter().filter(|next| next.first > self.first);
        let reachable: Vec<&Self> = later.filter(|next| self.obstacle(next).is_none()).collect();
        let last = reachable.iter().filter(|next| next.obstacle(goal).is_none());
        let last: Vec<&str> = last.map(|next| next.name).collect();
        let (name, rest) = match reachable.last().filter(|_| last.is_empty()) {
            Some(next) => (next.name.to_owned(), next.way_to(goal)),
            None => (last.join(" or "), Vec::new()),
        };
        std::iter::once(format!("{name} for the {obstacle}"))
            .chain(rest)
            .collect()
    }
}

/// The warning about an upgrade that cannot roll, cannot be taken back, or cannot be judged. The arguments are image tags.
pub(crate) fn warning(was: &str, new: &str) -> Option<String> {
    let (before, after) = Release::from_tag(was).zip(Release::from_tag(new))?;
    let Some(to) = Series::of(new) else {
        // A date is no release.
        let is_unknown = after >= UNKNOWN && after > before && supported_protocol(new).is_some();
        return of_unknown(was, new).filter(|_| is_unknown);
    };
    let from = Series::of(was)?;
    let way = from.way_to(to);
    if from.first >= to.first {
        None
    } else if way.is_empty() {
        (from.schema.end() < to.schema.end()).then(|| {
            format!("{new} upgrades the database, and {was} cannot open it again: take a snapshot of the volume first")
        })
    } else {
        Some(format!(
            "a validator cannot go from {was} to {new} in one step: go through {}, with all validators of the network each time",
            way.join(", and then ")
        ))
    }
}

/// The warning about an upgrade to a release after those in [`SERIES`].
fn of_unknown(was: &str, new: &str) -> Option<String> {
    let newest = SERIES.last()?.name;
    Some(format!(
        "this operator knows stellar-core up to release {newest}, so it cannot tell whether {new} connects to {was} and opens \
         its database: read the release notes, and take a snapshot of the volume first"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgrade_names_the_releases_to_go_through() {
        for (was, new, words) in [
            (
                "23.0.1",
                "27.1.0",
                Some("through 24.1 or 25.0 for the database schema, and then 26 or 27.0 for the overlay,"),
            ),
            ("25.2.0", "27.1.0", Some("through 26 or 27.0 for the overlay,")),
            (
                "26.0.1-3109.e78c97ed0.jammy",
                "28.0.1",
                Some("through 27.0 or 27.1 for the overlay,"),
            ),
            ("25.2.0", "26.0.1", Some("cannot open it again")),
            ("26.0.1", "27.1.0", None),
            ("27.1.0", "28.0.1", None),
            ("27.1.0", "23.0.1", None),
            ("26.0.1", "29.0.0", Some("up to release 28, so it cannot tell")),
            ("30.0.0-3642.0e49751aa.noble", "30.0.1", Some("cannot tell")),
            ("30.0.0", "30.0.0-3642.0e49751aa.noble", None),
            ("30.0.0", "29.0.0", None),
            ("27.1.0", "2026.12.1", None),
            ("20.4.0", "27.1.0", None),
            ("22.0.0", "latest", None),
        ] {
            let found = warning(was, new);
            assert_eq!(found.is_some(), words.is_some(), "{was} {new}: {found:?}");
            assert!(
                found.clone().unwrap_or_default().contains(words.unwrap_or_default()),
                "{found:?}"
            );
        }
    }

    #[test]
    fn each_series_can_follow_the_one_before() {
        assert!(SERIES.windows(2).all(|pair| pair[0].obstacle(&pair[1]).is_none()));
    }
}
