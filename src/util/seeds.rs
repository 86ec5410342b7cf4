//! Finds secret seeds in a text. What is refused and what is hidden both follow from this one definition.

use std::ops::Range;

use stellar_strkey::ed25519::PrivateKey;

const LENGTH: usize = 56;
/// A seed that lost a few characters can still be guessed.
const SHORTEST: usize = 50;
const BLOCK: usize = 32;
/// Most checksums that one word costs.
const MOST_CHECKSUMS: usize = 4;

/// Whether a text has a seed. Most texts of a review are too short, and cost one comparison.
#[inline]
pub(crate) fn has_seed(text: &str) -> bool {
    text.len() >= SHORTEST && next_seed(text, 0).is_some()
}

/// The places of the words that hold a seed. A word is a run of base32 characters.
pub(crate) fn seeds(text: &str) -> impl Iterator<Item = Range<usize>> {
    std::iter::successors(next_seed(text, 0), |last| next_seed(text, last.end))
}

fn next_seed(text: &str, mut start: usize) -> Option<Range<usize>> {
    let bytes = text.as_bytes();
    let ends_word = |byte: &u8| !matches!(byte, b'A'..=b'Z' | b'2'..=b'7');
    loop {
        // From the end of the window, so that ordinary text costs a look at one byte in fifty.
        if let Some(gap) = bytes.get(start..start + SHORTEST)?.iter().rposition(ends_word) {
            start += gap + 1;
            continue;
        }
        // Without an early exit, the processor checks a block at once.
        let is_inside = |block: &&[u8; BLOCK]| !block.iter().fold(false, |ends, byte| ends | ends_word(byte));
        let blocks = bytes[start..].as_chunks().0.iter().take_while(is_inside).count();
        let rest = bytes[start + blocks * BLOCK..]
            .iter()
            .take_while(|byte| !ends_word(byte));
        let end = start + blocks * BLOCK + rest.count();
        if holds_seed(&text[start..end]) {
            return Some(start..end);
        }
        start = end;
    }
}

/// At the start of a word the form is enough, so a mistyped seed counts. Further inside, as after the `%3D` of a URL,
/// only the checksum tells a seed from a part of another key.
fn holds_seed(word: &str) -> bool {
    let has_form = |text: &&str| matches!(text.as_bytes(), [b'S', b'A'..=b'D', ..]);
    let inner = word
        .match_indices('S')
        .map_while(|(start, _)| word.get(start..start + LENGTH));
    let mut candidates = inner.filter(has_form).take(MOST_CHECKSUMS);
    has_form(&word) || candidates.any(|text| PrivateKey::from_string(text).is_ok())
}

/// A seed that controls nothing.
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
    fn a_damaged_or_joined_seed_counts() {
        let seed = sample(7);
        for (text, count) in [
            (seed.clone(), 1),
            (seed[..SHORTEST].to_owned(), 1),
            (seed[..SHORTEST - 1].to_owned(), 0),
            (format!("{}AAAA", &seed[..52]), 1),
            (format!("seed%3D{seed}%22"), 1),
            (format!("„{seed}“,{seed}"), 2),
            ("A".repeat(200), 0),
        ] {
            assert_eq!((seeds(&text).count(), has_seed(&text)), (count, count > 0), "{text}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(2026), ..ProptestConfig::default() })]

        #[test]
        fn a_seed_is_found_in_any_text(before in ".{0,80}[A-Z2-7]{0,60}", number: u8, after in "[A-Z]{0,3}.{0,80}") {
            let text = format!("{before}{}{after}", sample(number));
            prop_assert!(seeds(&text).any(|place| text[place].contains(&sample(number))));
        }

        #[test]
        fn a_public_key_is_no_seed(ed25519: [u8; 32], id: u64) {
            let text = format!("{0} {0}{0} {1}", PublicKey(ed25519), MuxedAccount { ed25519, id });
            prop_assert!(!has_seed(&text));
        }
    }
}
