//! Derives a stellar-core release, and the config keys that it knows, from an image tag.
//!
//! The operator has a built-in *key table*, with the config keys of each release that existed when it was built. A
//! newer or unrecognised version may have further keys, so a key that the table lacks is not necessarily an error.

use std::fmt;

use super::keys;

/// The version of stellar-core against which config keys are checked.
///
/// It selects which keys of the key table apply, and displays as the version's name for use in messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Keys {
    /// No version was given, as in a pod created by an older operator. A key is accepted if the key table lists it for
    /// any release, and is refused otherwise.
    #[default]
    Listed,
    /// The tag, such as `latest`, names no release. This version perhaps has more keys than the key table.
    PerhapsMore,
    /// A specific release. If the key table lacks this release, the keys of the closest earlier release apply.
    Of {
        release: Release,
        /// Whether it is a test build, which knows more keys.
        tests: bool,
    },
}

impl Keys {
    /// Returns the version that an image tag names.
    pub fn of(version: &str) -> Self {
        match Release::from_tag(version) {
            None => Self::PerhapsMore,
            // No network runs a stellar-core that old, so the tag must follow another numbering scheme.
            Some(release) if keys::releases().first().is_some_and(|first| release < *first) => Self::PerhapsMore,
            Some(release) => Self::Of {
                release,
                // The tag suffixes of stellar-core's docker/setup.
                tests: version.contains("buildtests") || version.contains("perftests"),
            },
        }
    }

    /// Returns whether this version knows the key, or `None` if the operator cannot tell.
    pub fn knows(self, key: &str) -> Option<bool> {
        // Keys come and go between releases, so the answer requires a specific release.
        if matches!(self, Self::Listed | Self::PerhapsMore) {
            return None;
        }

        match keys::key_support(key, self) {
            keys::KeySupport::Known(_) => Some(true),
            keys::KeySupport::RemovedIn(_) => Some(false),
            // The table does not list the key for this version, which is conclusive only if the table is complete.
            _ if self.is_fully_known() => Some(false),
            _ => None,
        }
    }

    /// Returns `true` if the key table is taken to be complete for this version, so that any other key is an error.
    ///
    /// For a specific release, the table must have that release, or a later release with the same major version.
    pub(super) fn is_fully_known(self) -> bool {
        match self {
            // Without a version, the release is assumed to be one of those in the table.
            Self::Listed => true,
            Self::PerhapsMore => false,
            Self::Of { release, .. } => keys::releases()
                .iter()
                .any(|in_table| in_table.major() == release.major() && release <= *in_table),
        }
    }

    /// Returns a warning if the release is newer than the key table, or the table has its keys only from a
    /// development version.
    pub fn newer_warning(self) -> Option<String> {
        let newest = keys::releases().last()?;
        let provisional_major = keys::provisional_release().map(Release::major);
        match self {
            Self::Of { release, .. } if Some(release.major()) == provisional_major => Some(format!(
                "this operator's config keys for stellar-core {release} are provisional, because they come from a \
                 development version: check the release notes for changed keys"
            )),
            Self::Of { release, .. } if release.earliest() > *newest => Some(format!(
                "{release} is newer than stellar-core {newest}, the newest release whose config keys this operator \
                 knows, so keys that have changed since then are not checked"
            )),
            Self::Listed | Self::PerhapsMore | Self::Of { .. } => None,
        }
    }

    /// Returns `true` if the version is known to be older than `release`.
    pub(super) fn is_before(self, release: Release) -> bool {
        matches!(self, Self::Of { release: own, .. } if own < release)
    }
}

impl fmt::Display for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Listed | Self::PerhapsMore => f.write_str("stellar-core"),
            Self::Of { release, tests: false } => write!(f, "stellar-core {release}"),
            Self::Of { release, tests: true } => write!(f, "stellar-core {release}, built for tests,"),
        }
    }
}

/// Stands for a number that a short tag such as `26` omits. It sorts after every real number.
const UNSPECIFIED: u32 = u32::MAX;

/// The major, minor and patch numbers of a release. A short tag stands for the newest release with that prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release([u32; 3]);

impl Release {
    pub(super) const fn new(major: u32, minor: u32, patch: u32) -> Self {
        Self([major, minor, patch])
    }

    pub(super) fn from_tag(tag: &str) -> Option<Self> {
        let mut numbers = [UNSPECIFIED; 3];
        for (number, specified) in numbers.iter_mut().zip(release(tag)?) {
            *number = specified;
        }
        Some(Self(numbers))
    }

    /// Returns the earliest release that a short tag can stand for.
    fn earliest(self) -> Self {
        Self(self.0.map(|number| if number == UNSPECIFIED { 0 } else { number }))
    }

    /// Returns the major version, which is also the newest protocol that the release supports.
    fn major(self) -> u32 {
        let [major, ..] = self.0;
        major
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let specified = self.0.iter().filter(|number| **number != UNSPECIFIED);
        let specified: Vec<String> = specified.map(u32::to_string).collect();
        f.write_str(&specified.join("."))
    }
}

/// Returns the newest protocol that stellar-core, Horizon or RPC supports with this image tag.
///
/// Returns `None` if the tag follows another numbering scheme, such as a major version below 19 or a date.
pub(crate) fn supported_protocol(tag: &str) -> Option<u32> {
    match Release::from_tag(tag)?.major() {
        protocol @ 19..100 => Some(protocol),
        _ => None,
    }
}

/// Parses the version numbers at the start of an image tag such as `26.0.1-3109.e78c97ed0.jammy`, `v26.0.0rc1` or
/// `26.0.1@sha256:…`. Unlike a `Release`, the result has exactly as many numbers as the tag.
pub fn release(tag: &str) -> Option<Vec<u32>> {
    let version = tag.strip_prefix('v').unwrap_or(tag).split(['-', '@', '_']).next()?;
    let numbers = version.split("rc").next()?.trim_end_matches('.');
    numbers.split('.').map(|number| number.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_knows_only_the_keys_of_its_release() {
        const PARALLEL: &str = "PARALLEL_LEDGER_APPLY";
        const EXPERIMENTAL: &str = "EXPERIMENTAL_PARALLEL_LEDGER_APPLY";

        for (version, key, expected) in [
            ("22.1.0", PARALLEL, Some(false)),
            ("22.1.0", EXPERIMENTAL, Some(false)),
            ("22.2.0", EXPERIMENTAL, Some(true)),
            ("24.1.0", PARALLEL, Some(false)),
            ("24.1.0", EXPERIMENTAL, Some(true)),
            ("25.0.1", PARALLEL, Some(false)),
            ("25.1.0", PARALLEL, Some(true)),
            // An unlisted patch release counts as the listed one before it.
            ("25.1.2", PARALLEL, Some(true)),
            ("v25.2.0", PARALLEL, Some(true)),
            ("26.0.1-3109.e78c97ed0.jammy", PARALLEL, Some(true)),
            ("26", PARALLEL, Some(true)),
            // A release newer than the list knows the keys of the newest one, and perhaps more, but no removed ones.
            ("99.0.0", PARALLEL, Some(true)),
            ("99.0.0", "KEY_OF_TOMORROW", None),
            ("99.0.0", "EXPERIMENTAL_BUCKETLIST_DB", Some(false)),
            ("26.0.1", "KEY_OF_TOMORROW", Some(false)),
            ("26.9.0", "NTP_DRIFT_CHECK_SERVER", None),
            ("26.1.0", "NTP_DRIFT_CHECK_SERVER", Some(false)),
            ("27.1.0", "NTP_DRIFT_CHECK_SERVER", Some(true)),
            ("26.1.0", "IGNORE_MESSAGE_LIMITS_FOR_TESTING", Some(false)),
            (
                "26.1.0-3315.a1b2c3d4e.noble-buildtests",
                "IGNORE_MESSAGE_LIMITS_FOR_TESTING",
                Some(true),
            ),
            ("latest", PARALLEL, None),
            ("18.5.0", PARALLEL, None),
        ] {
            assert_eq!(Keys::of(version).knows(key), expected, "{version} {key}");
        }
        assert_eq!(Keys::Listed.knows(PARALLEL), None);
    }

    #[test]
    fn release_from_tag_keeps_only_the_version_number() {
        for (tag, expected) in [
            ("v26.0.1-3109.e78c97ed0.jammy", "26.0.1"),
            ("26.0.1@sha256:5c5c", "26.0.1"),
            ("26.0.0rc1-3000.e78c97ed0.jammy", "26.0.0"),
            ("26.0.0.rc2", "26.0.0"),
            ("26", "26"),
            ("26.1", "26.1"),
        ] {
            assert_eq!(Release::from_tag(tag).expect(tag).to_string(), expected, "{tag}");
        }
    }

    #[test]
    fn tag_without_valid_version_number_is_no_release() {
        for tag in ["", "latest", "26.x", "4294967296.0.0"] {
            assert!(Release::from_tag(tag).is_none(), "{tag}");
        }
    }

    #[test]
    fn major_only_release_sorts_after_all_its_minor_releases() {
        assert!(Release::from_tag("26") > Release::from_tag("26.9.9"));
    }
}
