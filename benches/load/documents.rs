//! Short TOML documents that take much memory to parse, for `make hostile`.

use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::json;

use crate::bodies::worst;

/// Lines that make tables, arrays or only tokens. `%` is the number of the line, and `*` a piece that is repeated.
const LINES: [(&str, &str); 9] = [
    ("k%*=1", ".a"),
    ("[HISTORY.k%*]", ".a"),
    ("[[HISTORY.k*]]", ".a"),
    ("k%=[*]", "{},"),
    ("k%=[*]", "{a.b=1},"),
    ("k%=[*]", "[[1]],"),
    ("k%=[*]", "'', "),
    ("k%=1*", " ]"),
    ("k%*={}", "aaaaaa"),
];

/// Returns up to `lines` lines, each with `pieces` pieces. Stops short of the webhook's limit of 512 KiB per text.
fn text((line, piece): (&str, &str), pieces: usize, lines: usize) -> String {
    let line = line.replace('*', &piece.repeat(pieces)) + "\n";
    let lines = (0..lines).map(|number| line.replace('%', &number.to_string()));
    let mut text = "[HISTORY]\n".to_owned();
    for line in lines {
        if text.len() + line.len() > 500_000 {
            break;
        }
        text += &line;
    }
    text
}

/// About 490 KB of lines such as `k1.a.a.a=1`, in which each dot makes a table.
pub(crate) fn dotted_keys() -> String {
    text(LINES[0], 70, 3300)
}

/// The next text of a fixed random sequence. Some sizes are just within the limits of `src/core_config/limits.rs`.
pub(crate) fn random() -> String {
    static COUNT: AtomicUsize = AtomicUsize::new(1);
    // Knuth's multiplicative hash.
    let random = (COUNT.fetch_add(1, Ordering::Relaxed) * 2_654_435_761) >> 8;
    // The divisions make the three choices independent: one of 9 lines, 5 line lengths and 6 total sizes.
    let pieces = [0, 1, 3, 9, 70][random / 9 % 5];
    let total_pieces = [2400, 4900, 9900, 14_900, 29_000, 85_000][random / 45 % 6];
    text(LINES[random % 9], pieces, total_pieces / (pieces + 1))
}

/// An update that has the text in both of its fields, before and after.
pub(crate) fn review(text: &str) -> Vec<u8> {
    // Any validator will do, because both fields are overwritten.
    let mut node = (worst::WORST[0].node)(1);
    for field in ["coreConfig", "quorumSet"] {
        node["spec"]["validatorConfig"][field] = json!(text);
    }
    worst::review(&node)
}
