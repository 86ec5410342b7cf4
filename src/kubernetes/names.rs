//! Validates Kubernetes names, and provides the error messages for invalid names.
//!
//! The rules come from "Object Names and IDs" and "Labels and Selectors" in the Kubernetes documentation.
//!
//! The operator's own names are in [`labels`](crate::labels).

use crate::labels::LABEL_LIMIT;

/// The maximum length of a DNS subdomain (RFC 1123).
pub const SUBDOMAIN_LIMIT: usize = 253;

/// Returns `true` for an RFC 1123 label, as required for the name of a namespace or container.
pub fn is_dns_label(text: &str) -> bool {
    text.len() <= LABEL_LIMIT && has_dns_label_syntax(text)
}

/// Returns `true` for an RFC 1123 subdomain, as required for the names of most objects.
pub fn is_subdomain(text: &str) -> bool {
    text.len() <= SUBDOMAIN_LIMIT && text.split('.').all(has_dns_label_syntax)
}

fn has_dns_label_syntax(text: &str) -> bool {
    has_alphanumeric_ends(text)
        && text
            .bytes()
            .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
}

fn has_alphanumeric_ends(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric()) && text.ends_with(|c: char| c.is_ascii_alphanumeric())
}

fn is_key_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_')
}

/// Returns `true` for a valid key in a Secret or ConfigMap.
pub fn is_key(text: &str) -> bool {
    !text.is_empty() && text.len() <= SUBDOMAIN_LIMIT && text.bytes().all(is_key_byte)
}

/// Returns the error message for a string that fails [`is_key`].
pub fn not_a_key(key: &str) -> String {
    format!("{key:?} cannot be a key of a Secret: use only letters, digits, hyphens, underscores and dots")
}

/// Returns `true` for a valid label value. A non-empty label value is also a valid label name.
pub fn is_label_value(text: &str) -> bool {
    if text.is_empty() {
        return true;
    }
    text.len() <= LABEL_LIMIT && has_alphanumeric_ends(text) && text.bytes().all(is_key_byte)
}

/// Returns `true` for a qualified name (`name` or `domain/name`), as used for labels, annotations, taints and resources.
pub fn is_qualified(text: &str) -> bool {
    let (prefix, short) = match text.split_once('/') {
        Some((prefix, short)) => (Some(prefix), short),
        None => (None, text),
    };
    !short.is_empty() && is_label_value(short) && prefix.is_none_or(is_subdomain)
}

/// Returns the error message for a name that fails [`is_qualified`].
pub fn not_qualified(name: &str, kind: &str) -> String {
    format!(
        "{name:?} cannot be the name of {kind}: use at most {LABEL_LIMIT} letters, digits, hyphens, underscores or \
         dots, optionally after a domain and /; start and end with a letter or digit"
    )
}

/// Validates a namespace given on the command line.
pub(crate) fn parse_namespace(text: &str) -> Result<String, &'static str> {
    if !is_dns_label(text) {
        return Err("use at most 63 lowercase letters, digits or hyphens; start and end with a letter or digit");
    }
    Ok(text.to_owned())
}

/// An upper bound on the combined length of an image's name, tag and digest.
const MAX_IMAGE_LEN: usize = 600;

/// Returns `true` for a valid container image reference.
pub(crate) fn is_image(text: &str) -> bool {
    text.len() <= MAX_IMAGE_LEN && text.is_ascii() && container_image_dist_ref::ImgRef::new(text).is_ok()
}

/// Returns the error message for an object name that fails [`is_subdomain`].
pub fn not_a_name(name: &str, kind: &str) -> String {
    format!(
        "{name:?} cannot be the name of a {kind}: use lowercase letters, digits, hyphens or dots; start and end with \
         a letter or digit"
    )
}

/// Returns the Levenshtein distance between two strings if it is at most `max`. This is used to detect typos.
///
/// The full computation is quadratic, and one admission review may compare 500 names with 240 others. Two cheap lower
/// bounds therefore rule out most pairs first.
pub(crate) fn edit_distance(left: &str, right: &str, max: usize) -> Option<usize> {
    if left.len().abs_diff(right.len()) > max {
        return None;
    }

    // A common prefix, such as a domain, does not affect the distance.
    let prefix_len = left
        .bytes()
        .zip(right.bytes())
        .take_while(|(a, b)| a == b && a.is_ascii())
        .count();
    let left = left.get(prefix_len..)?;
    let right = right.get(prefix_len..)?;

    // One edit accounts for at most two unmatched characters, one in each string.
    if count_unmatched(left, right) > 2 * max {
        return None;
    }

    let distance = strsim::levenshtein(left, right);
    if distance <= max { Some(distance) } else { None }
}

/// Returns a lower bound on the number of characters that have no counterpart in the other string, ignoring order.
fn count_unmatched(left: &str, right: &str) -> usize {
    // Different characters can share a bucket, which only lowers the result.
    const BUCKETS: usize = 32;

    let mut surplus = [0_isize; BUCKETS];
    for c in left.chars() {
        surplus[c as usize % BUCKETS] += 1;
    }
    for c in right.chars() {
        surplus[c as usize % BUCKETS] -= 1;
    }

    surplus.iter().map(|count| count.unsigned_abs()).sum()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn edit_distance_is_exact_within_limit_and_none_beyond() {
        for (left, right, distance) in [
            ("", "", 0),
            ("", "ab", 2),
            ("abc", "abc", 0),
            ("LOG_COLOR", "LOG_COLOUR", 1),
            ("PEER_PORT", "PEER_PROT", 2),
            ("kitten", "sitting", 3),
            ("abcdef", "badcfe", 4),
            ("aaaaaaaa", "bbbbbbbb", 8),
            ("xabcdefgh", "abcdefghx", 2),
        ] {
            for max in 0..10 {
                let expected = (distance <= max).then_some(distance);
                assert_eq!(edit_distance(left, right, max), expected, "{left} {right} {max}");
                assert_eq!(edit_distance(right, left, max), expected, "{right} {left} {max}");
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(2026), ..ProptestConfig::default() })]

        #[test]
        fn edit_distance_matches_levenshtein_within_limit(
            a in "[abAB_0]{0,6}", b in "[abAB_0]{0,6}", max in 0..5_usize,
        ) {
            let expected = Some(strsim::levenshtein(&a, &b)).filter(|edits| *edits <= max);
            prop_assert_eq!(edit_distance(&a, &b, max), expected);
        }
    }

    #[test]
    fn name_checks_accept_what_kubernetes_accepts() {
        let long = "a".repeat(63);
        let too_long = "a".repeat(64);

        for (text, dns_label, subdomain, label_value) in [
            ("stellar", true, true, true),
            ("1-a", true, true, true),
            (&long, true, true, true),
            (&too_long, false, true, false),
            ("a.b", false, true, true),
            ("a..b", false, false, true),
            ("A_b", false, false, true),
            ("-a", false, false, false),
            ("a-", false, false, false),
            (" a", false, false, false),
            ("", false, false, true),
            (&format!("{long}.{long}.{long}.{long}"), false, false, false),
        ] {
            let found = (is_dns_label(text), is_subdomain(text), is_label_value(text));
            assert_eq!(found, (dns_label, subdomain, label_value), "{text:?}");
        }
    }
}
