//! Works out whether a network can move from one stellar-core release to another, one validator at a time.
//!
//! During a rollout, old and new validators must connect, so they need a common version of the *overlay*,
//! stellar-core's peer-to-peer protocol (`Peer::recvHello`). The new release must also be able to read the old database
//! schema, which it then upgrades irreversibly (`Database::upgradeToCurrentSchema`). If either condition fails, the
//! upgrade needs intermediate releases.
//!
//! The same two conditions decide whether a node can go back to an older release. Horizon and RPC have databases of
//! their own, so this module also knows which of their releases share a schema.

use std::ops::{Range, RangeInclusive};

use super::version::{Release, release, supported_protocol};

/// Consecutive releases that support the same overlay versions and database schemas.
#[derive(Debug, PartialEq, Eq)]
struct Series {
    first: Release,
    /// The releases to recommend in messages.
    name: &'static str,
    overlay: RangeInclusive<u32>,
    /// From the oldest schema that the series can read to the schema that it writes.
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

/// Taken from `Config.cpp` and `Database.h` of each release since 21. The values for 28 were read before its release.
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
const FIRST_UNKNOWN_RELEASE: Release = Release::new(29, 0, 0);

/// The Horizon releases whose last database migration is number 70.
const HORIZON_SAME_SCHEMA: Range<Release> = Release::new(23, 0, 0)..Release::new(28, 1, 0);

/// The RPC releases whose last database migration is number 6.
const RPC_SAME_SCHEMA: Range<Release> = Release::new(23, 0, 3)..Release::new(27, 2, 0);

impl Series {
    fn for_version(version: &str) -> Option<&'static Self> {
        Self::for_release(Release::from_tag(version)?)
    }

    fn for_release(release: Release) -> Option<&'static Self> {
        if release >= FIRST_UNKNOWN_RELEASE {
            return None;
        }
        SERIES.iter().rfind(|series| series.first <= release)
    }

    /// Returns the name of the incompatibility that prevents a direct upgrade to `next`.
    fn blocker(&self, next: &Self) -> Option<&'static str> {
        if self.schema.end() < next.schema.start() {
            Some("database schema")
        } else if self.overlay.end() < next.overlay.start() {
            Some("overlay")
        } else {
            None
        }
    }

    /// Describes the intermediate releases needed to reach `goal`, each with the blocker that makes it necessary.
    fn steps_to(&self, goal: &Self) -> Vec<String> {
        let Some(blocker) = self.blocker(goal) else {
            return Vec::new();
        };

        let reachable: Vec<&Self> = SERIES
            .iter()
            .filter(|next| next.first > self.first && self.blocker(next).is_none())
            .collect();
        let bridges: Vec<&str> = reachable
            .iter()
            .filter(|next| next.blocker(goal).is_none())
            .map(|next| next.name)
            .collect();

        // If no single series bridges the gap, go as far as possible and continue from there.
        if bridges.is_empty()
            && let Some(furthest) = reachable.last()
        {
            let mut steps = vec![format!("{} for the {blocker}", furthest.name)];
            steps.extend(furthest.steps_to(goal));
            return steps;
        }

        vec![format!("{} for the {blocker}", bridges.join(" or "))]
    }
}

/// Returns a warning if a validator's change between two image tags needs intermediate steps, involves another
/// database schema, or cannot be checked.
///
/// Here and below, `old` is the tag before the change and `new` is the tag after it, even in a downgrade.
pub(crate) fn warning(old: &str, new: &str) -> Option<String> {
    match (Series::for_version(old), Series::for_version(new)) {
        (Some(old_series), Some(new_series)) if new_series.first < old_series.first => {
            downgrade_warning(old, new, old_series, new_series)
        }
        (Some(old_series), Some(new_series)) => upgrade_warning(old, new, old_series, new_series),
        _ => unknown_release_warning(old, new),
    }
}

fn upgrade_warning(old: &str, new: &str, old_series: &Series, new_series: &Series) -> Option<String> {
    let steps = old_series.steps_to(new_series);
    if !steps.is_empty() {
        return Some(format!(
            "a validator cannot go from {old} to {new} in one step: go through {}, and upgrade all validators, Horizon \
             and RPC nodes of the network at each step",
            steps.join(", and then ")
        ));
    }

    if old_series.schema.end() < new_series.schema.end() {
        return Some(format!(
            "{new} upgrades the database, and {old} cannot open it again: take a snapshot of the volume first, so that \
             you can roll back"
        ));
    }

    None
}

/// A downgrade often reverts an upgrade that never completed, so each warning says when the change is safe anyway.
fn downgrade_warning(old: &str, new: &str, old_series: &Series, new_series: &Series) -> Option<String> {
    if new_series.schema.end() < old_series.schema.end() {
        return Some(format!(
            "{new} is older than {old}, and cannot open a database that {old} has upgraded: if {old} has run on this \
             validator, keep {old}, or restore a snapshot from before the upgrade"
        ));
    }

    // A downgrade passes through the same releases as the opposite upgrade, in reverse order.
    let mut steps = new_series.steps_to(old_series);
    if steps.is_empty() {
        return None;
    }

    steps.reverse();
    Some(format!(
        "{new} is older than {old}, and cannot connect to nodes that run {old}: if the other validators run {old}, go \
         back through {}",
        steps.join(", and then ")
    ))
}

/// Returns the warning for a change that involves a release outside [`SERIES`].
fn unknown_release_warning(old: &str, new: &str) -> Option<String> {
    if is_older(new, old) {
        return Some(format!(
            "{new} is older than {old}, and this operator cannot tell whether both use the same database schema: \
             read the release notes, and if the schema has changed, keep {old} or restore a snapshot from before the \
             upgrade"
        ));
    }

    // A date such as `20260101` parses as a very high release. `supported_protocol` rules such tags out.
    let is_future_release = Release::from_tag(new)? >= FIRST_UNKNOWN_RELEASE && supported_protocol(new).is_some();
    if !is_future_release || !is_older(old, new) {
        return None;
    }

    let newest = SERIES.last()?.name;
    Some(format!(
        "this operator knows stellar-core up to release {newest}, so it cannot tell whether {new} connects to {old} \
         and opens its database: read the release notes, and take a snapshot of the volume first"
    ))
}

/// Returns `true` if a validator is known to be unable to connect to the captive core of a Horizon or RPC.
///
/// The consumer's image may contain any stellar-core with the same major version, so all of those must be ruled out.
pub(crate) fn cannot_connect(validator_tag: &str, consumer_tag: &str) -> bool {
    let (Some(validator), Some(major)) = (Series::for_version(validator_tag), supported_protocol(consumer_tag)) else {
        return false;
    };
    let oldest = Series::for_release(Release::new(major, 0, 0));
    let newest = Series::for_release(Release::new(major, u32::MAX, 0));
    let (Some(oldest), Some(newest)) = (oldest, newest) else {
        return false;
    };

    newest.overlay.end() < validator.overlay.start() || validator.overlay.end() < oldest.overlay.start()
}

/// Returns a warning if Horizon goes back to a release that may not know all migrations of its database.
pub(crate) fn horizon_warning(old: &str, new: &str) -> Option<String> {
    if !may_lack_migrations(old, new, &HORIZON_SAME_SCHEMA) {
        return None;
    }
    Some(format!(
        "{new} is older than {old}, and an older Horizon does not start if its database has newer migrations: try \
         {new} first. If its log reports such migrations, restore the database or run `db migrate down COUNT` of \
         {old}, where COUNT is the number of those migrations; a COUNT of 0 erases all data"
    ))
}

/// Returns a warning if RPC goes back to a release that may not know all migrations of its database.
pub(crate) fn rpc_warning(old: &str, new: &str) -> Option<String> {
    if !may_lack_migrations(old, new, &RPC_SAME_SCHEMA) {
        return None;
    }
    Some(format!(
        "{new} is older than {old}, and an older RPC does not start if its database has newer migrations: if its log \
         reports an unknown migration, return to {old}, or restore a snapshot of its volume from before the upgrade"
    ))
}

/// Returns a warning if an RPC is too new for a protocol. A release contains the contract runtimes of only its own
/// protocol and the protocol before.
pub(crate) fn simulation_warning(rpc_tag: &str, protocol: u32) -> Option<String> {
    let oldest_protocol = supported_protocol(rpc_tag)? - 1;
    // A network at protocol 0 has yet to hold its first vote.
    if protocol == 0 || protocol >= oldest_protocol {
        return None;
    }
    Some(format!(
        "RPC {rpc_tag} cannot simulate contract calls at protocol {protocol}: use an older RPC, or upgrade the \
         network to protocol {oldest_protocol}"
    ))
}

fn may_lack_migrations(old: &str, new: &str, same_schema: &Range<Release>) -> bool {
    let has_schema = |tag| Release::from_tag(tag).is_some_and(|release| same_schema.contains(&release));
    is_older(new, old) && !(has_schema(old) && has_schema(new))
}

/// Compares only the numbers that both tags have, because `26` may name the same image as `26.0.1`.
fn is_older(tag: &str, other: &str) -> bool {
    match (release(tag), release(other)) {
        (Some(numbers), Some(others)) => numbers.iter().take(others.len()).lt(others.iter().take(numbers.len())),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core_config::fixtures::assert_only_message;

    #[test]
    fn version_change_warns_about_intermediate_releases_and_database_schema() {
        for (old, new, expected) in [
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
            ("27.1.0", "23.0.1", Some("cannot open a database")),
            ("26.0.1", "29.0.0", Some("up to release 28, so it cannot tell")),
            ("30.0.0-3642.0e49751aa.noble", "30.0.1", Some("cannot tell")),
            ("30.0.0", "30.0.0-3642.0e49751aa.noble", None),
            ("30.0.0", "29.0.0", Some("cannot tell")),
            ("27.1.0", "2026.12.1", None),
            ("20.4.0", "27.1.0", None),
            ("22.0.0", "latest", None),
        ] {
            assert_only_message((old, new), warning(old, new).as_slice(), expected);
        }
    }

    #[test]
    fn every_release_series_can_upgrade_directly_to_the_next() {
        assert!(SERIES.windows(2).all(|pair| pair[0].blocker(&pair[1]).is_none()));
    }
}
