//! Detects Stellar secret seeds in arbitrary text, both to reject input and to redact output.
//!
//! A seed is 56 base32 characters and starts with `SA` to `SD`. The search looks for long *words*, which here are runs
//! of base32 characters. It is applied to admission reviews and log lines, so it has to be fast on ordinary text.

use std::ops::Range;

use stellar_strkey::ed25519::PrivateKey;

const SEED_LEN: usize = 56;

/// The shortest word that counts as a seed. If only a few characters are missing, they can be guessed.
const MIN_WORD_LEN: usize = 50;

/// The number of bytes that are checked together when measuring a word.
const BLOCK_LEN: usize = 32;

/// Bounds the work that one long word can cause.
const MAX_CHECKSUMS_PER_WORD: usize = 4;

/// Returns `true` if the text appears to contain a seed. Most strings are too short, and cost only one comparison.
#[inline]
pub(crate) fn has_seed(text: &str) -> bool {
    text.len() >= MIN_WORD_LEN && next_seed(text, 0).is_some()
}

/// Returns the byte range of each word that contains a seed.
pub(crate) fn seeds(text: &str) -> impl Iterator<Item = Range<usize>> {
    std::iter::successors(next_seed(text, 0), |last| next_seed(text, last.end))
}

fn next_seed(text: &str, mut start: usize) -> Option<Range<usize>> {
    let bytes = text.as_bytes();
    loop {
        // Skip past the window's last separator. In ordinary text that is usually its last byte, so search backwards.
        let window = bytes.get(start..start + MIN_WORD_LEN)?;
        if let Some(separator) = window.iter().rposition(|byte| is_separator(*byte)) {
            start += separator + 1;
            continue;
        }

        let end = start + word_len(&bytes[start..]);
        if word_contains_seed(&text[start..end]) {
            return Some(start..end);
        }
        start = end;
    }
}

fn is_separator(byte: u8) -> bool {
    !matches!(byte, b'A'..=b'Z' | b'2'..=b'7')
}

/// Returns the length of the word at the start of `bytes`.
fn word_len(bytes: &[u8]) -> usize {
    let (blocks, _) = bytes.as_chunks();
    let prefix_len = blocks.iter().take_while(|block| !has_separator(block)).count() * BLOCK_LEN;

    prefix_len
        + bytes[prefix_len..]
            .iter()
            .take_while(|byte| !is_separator(**byte))
            .count()
}

fn has_separator(block: &[u8; BLOCK_LEN]) -> bool {
    // Unlike `any`, `fold` has no early exit, so the compiler can vectorise it.
    block.iter().fold(false, |found, byte| found | is_separator(*byte))
}

fn word_contains_seed(word: &str) -> bool {
    // At the start of a word the prefix is enough, so that a mistyped seed is detected too.
    if has_seed_prefix(word) {
        return true;
    }

    // Inside a word, for example after `%3D` in a URL, only the checksum distinguishes a seed from part of another key.
    word.match_indices('S')
        .map_while(|(start, _)| word.get(start..start + SEED_LEN))
        .filter(|candidate| has_seed_prefix(candidate))
        .take(MAX_CHECKSUMS_PER_WORD)
        .any(|candidate| PrivateKey::from_string(candidate).is_ok())
}

fn has_seed_prefix(text: &str) -> bool {
    matches!(text.as_bytes(), [b'S', b'A'..=b'D', ..])
}

/// Returns a valid dummy seed for tests.
#[cfg(test)]
pub(crate) fn sample(number: u8) -> String {
    PrivateKey([number; 32]).as_unredacted().to_string().as_str().to_owned()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use stellar_strkey::ed25519::{MuxedAccount, PublicKey};

    use super::*;

    #[test]
    fn seeds_are_found_even_when_damaged_or_joined_to_other_text() {
        let seed = sample(7);
        for (case, text, count) in [
            ("whole seed", seed.clone(), 1),
            ("shortest prefix", seed[..MIN_WORD_LEN].to_owned(), 1),
            ("prefix too short", seed[..MIN_WORD_LEN - 1].to_owned(), 0),
            ("wrong checksum", format!("{}AAAA", &seed[..52]), 1),
            ("inside a URL", format!("seed%3D{seed}%22"), 1),
            ("two seeds", format!("„{seed}“,{seed}"), 2),
            ("other capital letters", "A".repeat(200), 0),
        ] {
            assert_eq!(seeds(&text).count(), count, "{case}");
            assert_eq!(has_seed(&text), count > 0, "{case}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(2026), ..ProptestConfig::default() })]

        #[test]
        fn seed_is_found_in_any_text(before in ".{0,80}[A-Z2-7]{0,60}", number: u8, after in "[A-Z]{0,3}.{0,80}") {
            let text = format!("{before}{}{after}", sample(number));
            prop_assert!(seeds(&text).any(|range| text[range].contains(&sample(number))));
        }

        #[test]
        fn public_key_is_not_mistaken_for_a_seed(ed25519: [u8; 32], id: u64) {
            let text = format!("{0} {0}{0} {1}", PublicKey(ed25519), MuxedAccount { ed25519, id });
            prop_assert!(!has_seed(&text));
        }
    }
}
