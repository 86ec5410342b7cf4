//! Checks `INVARIANT_CHECKS`, the list of self-checks that stellar-core runs.
//!
//! Each entry is a regular expression over the invariants' names. stellar-core exits if an entry matches no invariant,
//! or matches one that is already enabled (`InvariantManagerImpl::enableInvariant`).
//!
//! stellar-core uses ECMAScript syntax, which the `regex` crate supports only in part. An entry that cannot be
//! evaluated here with certainty, or would be too expensive, is accepted unchecked.

use regex::{Regex, RegexBuilder};

use crate::core_config::Keys;
use crate::core_config::version::Release;

/// The invariants that `ApplicationImpl::initialize` registers, each with its first release.
const INVARIANTS: [(&str, Release); 10] = [
    ("AccountSubEntriesCountIsValid", Release::new(19, 0, 0)),
    ("ArchivedStateConsistency", Release::new(24, 1, 0)),
    ("BucketListIsConsistentWithDatabase", Release::new(19, 0, 0)),
    ("BucketListStateConsistency", Release::new(25, 2, 0)),
    ("ConservationOfLumens", Release::new(19, 0, 0)),
    ("ConstantProductInvariant", Release::new(19, 0, 0)),
    (EVENTS, Release::new(23, 0, 0)),
    ("LedgerEntryIsValid", Release::new(19, 0, 0)),
    ("LiabilitiesMatchOffers", Release::new(19, 0, 0)),
    ("SponsorshipCountIsValid", Release::new(19, 0, 0)),
];

/// The invariant that needs a stream of ledger metadata.
pub(super) const EVENTS: &str = "EventsAreConsistentWithEntryDiffs";

/// A longer list is refused unread. It cannot be valid, because each entry must enable a different invariant.
const MAX_ENTRIES: usize = 32;

// An entry that exceeds one of these limits is accepted unchecked.
const MAX_COMPILED_BYTES: usize = 1 << 16;
const MAX_ENTRY_BYTES: usize = 256;
/// The number of negative lookaheads, `(?!…)`, at the start of an entry.
const MAX_EXCLUSIONS: usize = 4;
/// The number of regular expressions in a list. Each takes a fraction of a millisecond to compile, and real configs
/// have one or two.
const MAX_EXPRESSIONS: usize = 4;

/// Syntax that the `regex` crate lacks, or may interpret differently from ECMAScript.
const UNSUPPORTED_SYNTAX: [&str; 9] = ["(?=", "(?!", "\\", "[]", "[^]", "[[", "&&", "--", "~~"];

/// A parsed entry of INVARIANT_CHECKS.
enum Pattern<'a> {
    /// A name, the most common form.
    Name(&'a str),
    /// A regular expression that must match the whole name.
    Expression {
        /// Leading negative lookaheads, as in `(?!BucketList).*`, which the `regex` crate cannot express directly.
        excluded_prefixes: Vec<Regex>,
        regex: Regex,
    },
    /// Invalid in ECMAScript, the syntax that stellar-core reads.
    Invalid,
    /// Possibly valid ECMAScript that this parser does not support.
    Unchecked,
}

impl<'a> Pattern<'a> {
    fn parse(text: &'a str) -> Self {
        if is_name(text) {
            return Self::Name(text);
        }
        if text.len() > MAX_ENTRY_BYTES {
            return Self::Unchecked;
        }

        let mut excluded_prefixes = Vec::new();
        let mut rest = text;
        while let Some((prefix, remainder)) = split_exclusion(rest) {
            match compile(&format!("^(?:{prefix})")) {
                Ok(regex) if excluded_prefixes.len() < MAX_EXCLUSIONS => excluded_prefixes.push(regex),
                _ => return Self::Unchecked,
            }
            rest = remainder;
        }

        // In `(?!a)b|c`, the lookahead applies only to the first alternative.
        if !excluded_prefixes.is_empty() && rest.contains('|') {
            return Self::Unchecked;
        }
        if UNSUPPORTED_SYNTAX.iter().any(|syntax| rest.contains(syntax)) {
            return Self::Unchecked;
        }
        // The `regex` crate accepts inline flags and named groups, but stellar-core does not.
        if rest.replace("(?:", "(").contains("(?") {
            return Self::Invalid;
        }

        // Compile the bare expression first, because wrapping it in a group could balance stray parentheses.
        match compile(rest) {
            Ok(_) => {}
            Err(regex::Error::CompiledTooBig(_)) => return Self::Unchecked,
            Err(_) => return Self::Invalid,
        }
        match compile(&format!("^(?:{rest})$")) {
            Ok(regex) => Self::Expression {
                excluded_prefixes,
                regex,
            },
            Err(_) => Self::Unchecked,
        }
    }

    /// Returns `true` if the pattern is known to enable the invariant.
    fn matches(&self, name: &str) -> bool {
        match self {
            Self::Name(entry) => entry.eq_ignore_ascii_case(name),
            Self::Expression {
                excluded_prefixes,
                regex,
            } => regex.is_match(name) && !excluded_prefixes.iter().any(|prefix| prefix.is_match(name)),
            Self::Invalid | Self::Unchecked => false,
        }
    }
}

/// Pairs each entry with its pattern. Expressions beyond [`MAX_EXPRESSIONS`] are left unchecked.
fn parse_entries<'a>(entries: &[&'a str]) -> impl Iterator<Item = (&'a str, Pattern<'a>)> {
    let mut expressions = 0;
    entries.iter().take(MAX_ENTRIES).map(move |text| {
        if !is_name(text) {
            expressions += 1;
            if expressions > MAX_EXPRESSIONS {
                return (*text, Pattern::Unchecked);
            }
        }
        (*text, Pattern::parse(text))
    })
}

fn is_name(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

/// Splits `(?!inner)rest` into its two parts, provided that `inner` is simple enough to end at the first `)`.
fn split_exclusion(text: &str) -> Option<(&str, &str)> {
    let (inner, rest) = text.strip_prefix("(?!")?.split_once(')')?;
    if inner.contains(['(', '\\', '[']) {
        return None;
    }
    Some((inner, rest))
}

fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    let mut builder = RegexBuilder::new(pattern);
    builder.case_insensitive(true).size_limit(MAX_COMPILED_BYTES).build()
}

/// Returns the names of the invariants that this version may have.
fn known_invariants(version: Keys) -> impl Iterator<Item = &'static str> {
    INVARIANTS
        .iter()
        .filter(move |(_, since)| !version.is_before(*since))
        .map(|(name, _)| *name)
}

/// Returns the reasons for which stellar-core would refuse these entries.
pub(super) fn problems(entries: &[&str], version: Keys) -> Vec<String> {
    if entries.len() > MAX_ENTRIES {
        return vec![format!(
            "the list has {} entries, and each must enable a different invariant: use at most {MAX_ENTRIES}",
            entries.len()
        )];
    }

    let mut problems = Vec::new();
    let mut enabled: Vec<&str> = Vec::new();
    for (text, pattern) in parse_entries(entries) {
        if text.is_empty() {
            problems.push("an entry is empty: remove it".to_owned());
            continue;
        }
        if matches!(pattern, Pattern::Invalid) {
            problems.push(format!(
                "{text:?} is not a regular expression that stellar-core accepts: use the name of an invariant, such as \
                 ConservationOfLumens"
            ));
            continue;
        }
        if matches!(pattern, Pattern::Unchecked) {
            continue;
        }

        let matched: Vec<&str> = known_invariants(version).filter(|name| pattern.matches(name)).collect();
        // A version that the operator does not fully know may have further invariants.
        if matched.is_empty() && version.is_fully_known() {
            let names: Vec<&str> = known_invariants(version).collect();
            problems.push(format!(
                "{text:?} matches none of the invariants of {version}: use one of {}",
                names.join(", ")
            ));
        }
        if let Some(duplicate) = matched.iter().find(|name| enabled.contains(name)) {
            problems.push(format!(
                "{text:?} enables {duplicate}, which an earlier entry already enables: remove one"
            ));
        }
        enabled.extend(matched);
    }

    problems
}

/// Returns `true` if one of the entries is known to enable the invariant `name` in this version.
pub(super) fn enables(entries: &[&str], name: &str, version: Keys) -> bool {
    // `Keys::Listed` means that no version is given, so the invariant cannot be assumed to exist.
    let exists = version != Keys::Listed && known_invariants(version).any(|invariant| invariant == name);
    exists && parse_entries(entries).any(|(_, pattern)| pattern.matches(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core_config::fixtures::assert_only_message;

    #[test]
    fn patterns_are_accepted_when_they_match_distinct_invariants() {
        for (patterns, version) in [
            (&["ConservationOfLumens"][..], "26.1.0"),
            (&["conservationoflumens", "LedgerEntryIsValid"], "26.1.0"),
            (&["Conservation.*"], "26.1.0"),
            (&["(?!BucketList|Events).*"], "26.1.0"),
            (&["(?!BucketList)(?!Events).*"], "26.1.0"),
            (&["(Conservation|Constant).*"], "26.1.0"),
            (&["(?:Conservation|Constant).*"], "26.1.0"),
            (&["ArchivedStateConsistency"], "24.1.0"),
            // An unknown release may have other invariants.
            (&["Conservation"], "99.0.0"),
            (&["Conservation"], "latest"),
            // stellar-core decides about syntax that this parser does not support.
            (&["(?=Con).*", "\\w+", "(?!(a|b)).*", "(a{1000}){1000}"], "26.1.0"),
            (&["(?!Con)x|Con.*"], "26.1.0"),
        ] {
            assert_eq!(problems(patterns, Keys::of(version)), [""; 0], "{patterns:?} {version}");
        }
    }

    #[test]
    fn pattern_is_refused_when_invalid_unmatched_or_overlapping() {
        #[rustfmt::skip]
        let cases = [
            (&["Conservation"][..], "26.1.0", "none of the invariants of stellar-core 26.1.0"),
            (&["ArchivedStateConsistency"], "24.0.0", "none of the invariants"),
            (&["BucketListStateConsistency"], "25.1.3", "none of the invariants"),
            (&["(?!.*).*"], "26.1.0", "none of the invariants"),
            (&["("], "26.1.0", "not a regular expression"),
            (&["*"], "latest", "not a regular expression"),
            (&["[a"], "26.1.0", "not a regular expression"),
            (&["a)(b"], "26.1.0", "not a regular expression"),
            (&["(?i)conservation.*"], "26.1.0", "not a regular expression"),
            (&[""], "26.1.0", "empty"),
            (&["Conservation.*", "ConservationOfLumens"], "26.1.0", "enables ConservationOfLumens"),
        ];
        for (patterns, version, expected) in cases {
            let problems = problems(patterns, Keys::of(version));

            assert_only_message((patterns, version), &problems, Some(expected));
        }
    }

    #[test]
    fn pattern_enables_invariant_only_if_it_matches_and_release_has_it() {
        for (pattern, version, expected) in [
            (".*", "26.1.0", true),
            (".*", "latest", true),
            (".*", "22.4.1", false),
            ("(?!BucketListIsConsistentWithDatabase).*", "23.0.0", true),
            ("(?!Events).*", "23.0.0", false),
            ("eventsareconsistentwithentrydiffs", "23.0.0", true),
            ("\\w+", "23.0.0", false),
        ] {
            let is_enabled = enables(&[pattern], EVENTS, Keys::of(version));

            assert_eq!(is_enabled, expected, "{pattern} {version}");
        }
        assert!(!enables(&[".*"], EVENTS, Keys::Listed));
    }
}
