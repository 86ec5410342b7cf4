//! Syntax of Kubernetes names, and the messages for invalid ones (Kubernetes docs, "Object Names and IDs", "Labels and
//! Selectors").
//!
//! The operator's own names are in [`labels`](crate::labels).

use crate::labels::LABEL_LIMIT;

/// Longest DNS subdomain (RFC 1123).
pub const SUBDOMAIN_LIMIT: usize = 253;

/// Whether a text is an RFC 1123 label, the name of a namespace or a container.
pub fn is_dns_label(text: &str) -> bool {
    let outer = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    text.len() <= LABEL_LIMIT && is_framed(text, outer, |c| outer(c) || c == '-')
}

/// Whether a text is an RFC 1123 subdomain, the name of most objects, such as a ConfigMap or Secret.
pub fn is_subdomain(text: &str) -> bool {
    let outer = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_part = |part: &str| is_framed(part, outer, |c| outer(c) || c == '-');
    text.len() <= SUBDOMAIN_LIMIT && text.split('.').all(is_part)
}

/// Whether a text is a valid key of a Secret or a ConfigMap.
pub fn is_key(text: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    !text.is_empty() && text.len() <= SUBDOMAIN_LIMIT && text.bytes().all(plain)
}

/// The message for a text that is not a [key](is_key) of a Secret.
pub fn not_a_key(key: &str) -> String {
    format!("{key:?} cannot be a key of a Secret: write letters, digits, -, _ and . only")
}

/// Whether a text is a valid label value. A non-empty label value is also a valid label name.
pub fn is_label_value(text: &str) -> bool {
    let outer = |c: char| c.is_ascii_alphanumeric();
    text.is_empty() || text.len() <= LABEL_LIMIT && is_framed(text, outer, |c| outer(c) || "-_.".contains(c))
}

/// Whether a text is a qualified name, `name` or `domain/name`: the name of a label, an annotation, a taint or a
/// resource.
pub fn is_qualified(text: &str) -> bool {
    let (prefix, short) = match text.split_once('/') {
        Some((prefix, short)) => (Some(prefix), short),
        None => (None, text),
    };
    !short.is_empty() && is_label_value(short) && prefix.is_none_or(is_subdomain)
}

/// The message for a name that is not [qualified](is_qualified).
pub fn not_qualified(name: &str, what: &str) -> String {
    format!(
        "{name:?} cannot be the name of {what}: write at most {LABEL_LIMIT} letters, digits, -, _ and ., first and last a letter \
         or digit, behind a domain and / if it has one"
    )
}

/// Parses a namespace on a command line.
pub(crate) fn parse_namespace(text: &str) -> Result<String, &'static str> {
    let advice = "write at most 63 of a-z, 0-9 and -, first and last a letter or digit";
    is_dns_label(text).then(|| text.to_owned()).ok_or(advice)
}

/// Longer than a name, a tag and a digest together can be.
const LONGEST_IMAGE: usize = 600;

/// Whether a text names a container image.
pub(crate) fn is_image(text: &str) -> bool {
    text.len() <= LONGEST_IMAGE && text.is_ascii() && container_image_dist_ref::ImgRef::new(text).is_ok()
}

/// The message for an object name that is not a [subdomain](is_subdomain).
pub fn not_a_name(name: &str, kind: &str) -> String {
    format!("{name:?} cannot be the name of a {kind}: write a-z, 0-9, - and . only, first and last a letter or digit")
}

fn is_framed(text: &str, outer: impl Fn(char) -> bool, inner: impl Fn(char) -> bool) -> bool {
    text.starts_with(&outer) && text.ends_with(&outer) && text.chars().all(inner)
}

/// The edit distance (Levenshtein) between two texts, if it is at most `most`.
///
/// Its cost is the product of their lengths, and a review may compare 500 names with 240. So two cheap bounds go first.
pub(crate) fn edit_distance(one: &str, other: &str, most: usize) -> Option<usize> {
    if one.len().abs_diff(other.len()) > most {
        return None;
    }
    // A shared beginning, such as a domain, changes no distance.
    let pairs = one.bytes().zip(other.bytes());
    let shared = pairs
        .take_while(|(left, right)| left == right && left.is_ascii())
        .count();
    let (one, other) = (one.get(shared..)?, other.get(shared..)?);
    // An edit adds at most one character, and removes at most one.
    let is_near = unmatched(one, other) <= 2 * most;
    is_near
        .then(|| strsim::levenshtein(one, other))
        .filter(|distance| *distance <= most)
}

/// How many characters at least have no equal in the other text, in whatever order.
fn unmatched(one: &str, other: &str) -> usize {
    let mut surplus = [0_isize; 32];
    for (text, step) in [(one, 1), (other, -1)] {
        for sign in text.chars() {
            if let Some(count) = surplus.get_mut(sign as usize % 32) {
                *count += step;
            }
        }
    }
    surplus.iter().map(|count| count.unsigned_abs()).sum()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn a_distance_is_what_it_is_where_it_is_small() {
        for (one, other, number) in [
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
            for most in 0..10 {
                let found = (edit_distance(one, other, most), edit_distance(other, one, most));
                let wanted = (number <= most).then_some(number);
                assert_eq!(found, (wanted, wanted), "{one} {other} {most}");
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(2026), ..ProptestConfig::default() })]

        #[test]
        fn the_bounds_hide_no_near_text(one in "[abAB_0]{0,6}", other in "[abAB_0]{0,6}", most in 0..5_usize) {
            let expected = Some(strsim::levenshtein(&one, &other)).filter(|edits| *edits <= most);
            prop_assert_eq!(edit_distance(&one, &other, most), expected);
        }
    }

    #[test]
    fn each_rule_takes_what_kubernetes_takes() {
        let (long, longer) = ("a".repeat(63), "a".repeat(64));
        for (text, label, subdomain, value) in [
            ("stellar", true, true, true),
            ("1-a", true, true, true),
            (&long, true, true, true),
            (&longer, false, true, false),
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
            assert_eq!(found, (label, subdomain, value), "{text:?}");
        }
    }
}
