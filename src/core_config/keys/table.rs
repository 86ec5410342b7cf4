//! Looks up which releases of stellar-core know a config key, and which type they expect.
//!
//! The data is in `keys.tsv`, which `tests/harness/tools/core-keys` generates from stellar-core's source. A key has
//! several rows if its definition changed between releases. An empty column is written as `-`.

use std::num::ParseIntError;
use std::sync::LazyLock;

use crate::core_config::Keys;
use crate::core_config::version::Release;
use crate::kubernetes::names::edit_distance;

static TABLE: LazyLock<Table> = LazyLock::new(|| Table::parse(TEXT));
const TEXT: &str = include_str!("keys.tsv");

/// The type of a key's value. The comments name the function with which stellar-core reads that type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum Kind {
    /// `readBool`.
    Bool,
    /// `readInt`.
    Int,
    /// `readDouble`.
    Double,
    /// `readString`.
    Text,
    /// `readArray<std::string>`.
    Texts,
    /// `readIntArray`.
    Ints,
    /// `readXdrEnumArray<OperationType>`.
    Operations,
    /// Tables, checked elsewhere.
    Tables,
    /// Accepted and ignored.
    Ignored,
}

/// The definition of a key in a range of releases.
#[derive(Debug)]
pub(in super::super) struct Row {
    pub(super) name: &'static str,
    /// The name in upper case and without separators, for finding typos.
    normalised_name: String,
    pub(super) kind: Kind,
    /// Minimum of an int; exclusive lower bound of a double.
    pub(super) min: Option<i64>,
    pub(super) max: Option<i64>,
    /// The first release with this row.
    since: Release,
    /// The first release without this row.
    until: Option<Release>,
    /// Whether only test builds know the key.
    tests_only: bool,
}

impl Row {
    fn parse(line: &'static str) -> Option<Self> {
        let [name, kind, min, max, since, until, tests] = line.split('\t').collect::<Vec<_>>().try_into().ok()?;

        Some(Self {
            name,
            normalised_name: normalise(name),
            kind: match kind {
                "bool" => Kind::Bool,
                "int" => Kind::Int,
                "double" => Kind::Double,
                "string" => Kind::Text,
                "strings" => Kind::Texts,
                "ints" => Kind::Ints,
                "operations" => Kind::Operations,
                "tables" => Kind::Tables,
                "ignored" => Kind::Ignored,
                _ => return None,
            },
            min: parse_bound(min).ok()?,
            max: parse_bound(max).ok()?,
            since: Release::from_tag(since)?,
            until: match until {
                "-" => None,
                until => Some(Release::from_tag(until)?),
            },
            tests_only: match tests {
                "tests" => true,
                "-" => false,
                _ => return None,
            },
        })
    }

    /// Returns the first release to which this row no longer applies.
    pub(super) fn until(&self) -> Option<Release> {
        self.until
    }

    /// Returns `true` if the key is accepted with any value and has no effect.
    pub(in super::super) fn is_ignored(&self) -> bool {
        self.kind == Kind::Ignored
    }

    fn applies_to(&self, release: Release) -> bool {
        self.since <= release && self.until.is_none_or(|until| release < until)
    }
}

fn parse_bound(text: &str) -> Result<Option<i64>, ParseIntError> {
    match text {
        "-" => Ok(None),
        number => number.parse().map(Some),
    }
}

#[derive(Debug)]
struct Table {
    /// Sorted by name, then by release.
    rows: Vec<Row>,
    /// Sorted ascending.
    releases: Vec<Release>,
    /// The release whose keys were read from a development version.
    provisional: Option<Release>,
}

impl Table {
    fn parse(text: &'static str) -> Self {
        let releases = text.lines().find_map(|line| line.strip_prefix("# releases\t"));
        let provisional = text.lines().find_map(|line| line.strip_prefix("# provisional\t"));
        Self {
            provisional: provisional.and_then(Release::from_tag),
            rows: data_lines(text).filter_map(Row::parse).collect(),
            releases: releases
                .unwrap_or_default()
                .split(' ')
                .filter_map(Release::from_tag)
                .collect(),
        }
    }
}

fn data_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.starts_with('#'))
}

/// Returns the tagged releases that the table covers, from oldest to newest.
pub(in super::super) fn releases() -> &'static [Release] {
    &TABLE.releases
}

/// Returns the release whose keys were read from a development version. The final release may differ.
pub(in super::super) fn provisional_release() -> Option<Release> {
    TABLE.provisional
}

/// Returns the known keys of which `key` may be a misspelling. A key with several rows is returned several times.
pub(super) fn similar_keys(key: &str) -> impl Iterator<Item = &'static str> {
    let key = normalise(key);
    TABLE
        .rows
        .iter()
        .filter(move |row| is_misspelling(&key, &row.normalised_name))
        .map(|row| row.name)
}

/// Compares two normalised names. Names that differ only in trailing digits, such as `_V1` and `_V2`, are distinct
/// keys.
fn is_misspelling(key: &str, known: &str) -> bool {
    if key == known {
        return true;
    }
    let max_edits = 2;
    edit_distance(known, key, max_edits).is_some() && without_trailing_digits(known) != without_trailing_digits(key)
}

fn normalise(text: &str) -> String {
    let letters = text.chars().filter(char::is_ascii_alphanumeric);
    letters.map(|letter| letter.to_ascii_uppercase()).collect()
}

fn without_trailing_digits(text: &str) -> &str {
    text.trim_end_matches(|letter: char| letter.is_ascii_digit())
}

/// Returns the rows of a key, from oldest to newest.
pub(super) fn rows(key: &str) -> &'static [Row] {
    let start = TABLE.rows.partition_point(|row| row.name < key);
    let rows = TABLE.rows.get(start..).unwrap_or_default();
    let count = rows.iter().take_while(|row| row.name == key).count();
    rows.get(..count).unwrap_or_default()
}

/// What a version knows about a key.
#[derive(Clone, Copy, Debug)]
pub(in super::super) enum KeySupport {
    /// The version knows the key. These are the definitions that may apply: exactly one if the release is known.
    Known(&'static [Row]),
    /// Only test builds know the key.
    TestsOnly,
    /// The key appeared in this later release.
    AddedIn(Release),
    /// The key disappeared in this release.
    RemovedIn(Release),
    /// The development version of this release lacks the key, but the final release may still have it.
    ProvisionallyRemovedIn(Release),
    /// No release knows the key.
    Unknown,
}

/// Looks up what a version knows about a key.
pub(in super::super) fn key_support(key: &str, version: Keys) -> KeySupport {
    let rows = rows(key);
    let Some(first) = rows.first() else {
        return KeySupport::Unknown;
    };

    // Without a specific release, any of the key's definitions may apply.
    let Keys::Of {
        release,
        tests: is_test_build,
    } = version
    else {
        return if rows.iter().all(|row| row.tests_only) {
            KeySupport::TestsOnly
        } else {
            KeySupport::Known(rows)
        };
    };

    match rows.iter().find(|row| row.applies_to(release)) {
        Some(row) if row.tests_only && !is_test_build => KeySupport::TestsOnly,
        Some(row) => KeySupport::Known(std::slice::from_ref(row)),
        None => {
            let removed_in = rows.iter().filter_map(|row| row.until).rfind(|until| *until <= release);
            match removed_in {
                Some(removal) if removed_in == provisional_release() => KeySupport::ProvisionallyRemovedIn(removal),
                Some(removal) => KeySupport::RemovedIn(removal),
                None => KeySupport::AddedIn(first.since),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_of_the_key_table_parses() {
        assert_eq!(TABLE.rows.len(), data_lines(TEXT).count());
        assert!(TABLE.rows.len() > 250 && TABLE.releases.len() > 40);
    }

    #[test]
    fn releases_and_rows_are_sorted_without_overlap() {
        assert!(releases().is_sorted_by(|release, next| release < next));
        for pair in TABLE.rows.windows(2) {
            let [row, next] = pair else { unreachable!() };
            assert!((row.name, row.since) < (next.name, next.since), "{pair:?}");
            if row.name == next.name {
                assert!(row.until.is_some_and(|until| until <= next.since), "{pair:?}");
            }
        }
    }

    #[test]
    fn every_row_has_valid_release_range_and_integer_bounds() {
        let is_listed = |release: &Release| releases().contains(release) || provisional_release() == Some(*release);

        for row in &TABLE.rows {
            assert!(is_listed(&row.since), "{row:?}");
            assert!(row.until.as_ref().is_none_or(is_listed), "{row:?}");
            assert!(row.until.is_none_or(|until| row.since < until), "{row:?}");
            if matches!(row.kind, Kind::Int | Kind::Ints) {
                assert!(row.min.is_some() && row.max.is_some(), "{row:?}");
            }
        }
    }

    #[test]
    fn lookup_returns_all_rows_of_a_key_and_none_for_unknown_key() {
        assert_eq!(rows("EXPERIMENTAL_PARALLEL_LEDGER_APPLY").len(), 2);
        for unknown_key in ["KEY_OF_TOMORROW", "", "~"] {
            assert!(rows(unknown_key).is_empty(), "{unknown_key}");
        }
    }

    #[test]
    fn malformed_row_does_not_parse() {
        assert!(Row::parse("A\tbool\t-\t-\t19.0.0\t-\t-").is_some());

        for (case, line) in [
            ("empty", ""),
            ("too few columns", "A\tbool"),
            ("unknown type", "A\tword\t-\t-\t19.0.0\t-\t-"),
            ("invalid min", "A\tint\tx\t-\t19.0.0\t-\t-"),
            ("invalid since", "A\tbool\t-\t-\tx\t-\t-"),
            ("invalid until", "A\tbool\t-\t-\t19.0.0\tx\t-"),
            ("invalid last column", "A\tbool\t-\t-\t19.0.0\t-\tx"),
            ("too many columns", "A\tbool\t-\t-\t19.0.0\t-\t-\t-"),
        ] {
            assert!(Row::parse(line).is_none(), "{case}");
        }
    }
}
