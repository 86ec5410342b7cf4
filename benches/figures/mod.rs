//! Reads the figures of `benches/results/bench.md`, and compares two such files.

use std::collections::BTreeMap;
use std::fmt::Write as _;

/// A ratio outside of these bounds is marked: times vary by some 20 %.
const USUAL: std::ops::RangeInclusive<f64> = 0.8..=1.25;
const UNITS: [(&str, f64); 4] = [("ns", 1e-9), ("µs", 1e-6), ("ms", 1e-3), ("s", 1.0)];

/// A table with each figure of `now`, the recorded one, and their ratio. An asterisk marks a large change.
pub(crate) fn compared(recorded: &str, now: &str) -> String {
    let recorded: BTreeMap<String, &str> = figures(recorded).into_iter().rev().collect();
    let mut table = format!("{:62} {:>14} {:>14}  ratio\n", "figure", "now", "recorded");
    for (name, value) in figures(now) {
        let before = recorded.get(&name).copied().unwrap_or("-");
        let _ = writeln!(table, "{name:62} {value:>14} {before:>14}  {}", ratios(value, before));
    }
    table
}

/// The ratio of two figures, or of each part of two such as `0.25 / 0.37`.
fn ratios(now: &str, recorded: &str) -> String {
    let parts = now.split(" / ").zip(recorded.split(" / "));
    let ratios: Option<Vec<f64>> = parts
        .map(|(now, before)| Some(number(now)? / number(before)?))
        .collect();
    let Some(ratios) = ratios else { return "-".to_owned() };
    let texts: Vec<String> = ratios.iter().map(|ratio| format!("{ratio:.2}")).collect();
    let mark = if ratios.iter().all(|ratio| USUAL.contains(ratio)) {
        ""
    } else {
        " *"
    };
    texts.join(" / ") + mark
}

/// `17.54 ms` in seconds; a number without a unit of time as it is.
fn number(text: &str) -> Option<f64> {
    let (number, unit) = text.split_once(' ').unwrap_or((text, ""));
    let factor = UNITS
        .iter()
        .find(|(name, _)| *name == unit)
        .map_or(1.0, |(_, factor)| *factor);
    Some(number.replace(',', "").parse::<f64>().ok()? * factor)
}

/// The figures of a result with their names, in its order.
fn figures(result: &str) -> Vec<(String, &str)> {
    let mut heading = "";
    let mut tree = Vec::new();
    let figures = result.lines().filter_map(|line| {
        heading = line.strip_prefix("## ").unwrap_or(heading);
        match heading {
            "Ratios" => goal(line),
            "The webhook under load" => load(line),
            "Pure paths" => time(line, &mut tree),
            _ => count(line),
        }
    });
    // Drop what is not a number, such as the headers of tables.
    figures.filter(|(_, value)| ratios(value, value) != "-").collect()
}

/// The ratio in a goal's row: `| reviews | 35,323 | Go: 2,842 | 12.0 |` gives `reviews / Go` and `12.0`.
fn goal(line: &str) -> Option<(String, &str)> {
    let cells: Vec<&str> = line.split('|').map(str::trim).collect();
    let [_, what, _, compared, ratio, ..] = cells[..] else {
        return None;
    };
    let name = match compared.split_once(':') {
        Some((with, _)) => format!("{what} / {with}"),
        None => format!("{what} / goal"),
    };
    Some((name, ratio))
}

/// A figure of the webhook under load; those of the other servers are in the ratios of the goals.
fn load(line: &str) -> Option<(String, &str)> {
    let mut cells = line.split('|').map(str::trim).skip(1);
    Some((cells.next()?.to_owned(), cells.next()?))
}

/// A count of instructions or allocations: `mutate-node allocations 88 …`.
fn count(line: &str) -> Option<(String, &str)> {
    let mut words = line.split_whitespace();
    Some((format!("{} {}", words.next()?, words.next()?), words.next()?))
}

/// The median in a line of divan's tree: `│  ├─ 100    305 µs   │ 4.648 ms   │ 369.3 µs   │ …`.
/// Its name is its path in the tree, which `tree` tracks from line to line. Each level is indented by three columns.
fn time<'a>(line: &'a str, tree: &mut Vec<&'a str>) -> Option<(String, &'a str)> {
    let Some((branch, rest)) = line.split_once("─ ") else {
        if line.contains("fastest") {
            *tree = line.split_whitespace().take(1).collect();
        }
        return None;
    };
    tree.truncate(1 + branch.chars().count() / 3);
    tree.push(rest.split_whitespace().next()?);
    Some((tree.join(" "), rest.split('│').nth(2)?.trim()))
}

#[test]
fn comparison_shows_each_ratio_and_marks_large_changes() {
    let result = |ratio: &str, latency: &str, count: &str, median: &str| {
        format!(
            "## Ratios\n\n| | measured | compared with | ratio |\n|---|---|---|---|\n\
             | reviews | 35,323 | Go: 2,842 | {ratio} |\n\n\
             ## The webhook under load\n\n| | stellar-operator | Go |\n|---|---|---|\n\
             | p50 / p99, ms | {latency} | 2.43 / 7.16 |\n\n\
             ## Counts\n\n```\ncount now budget change\nmutate allocations {count} 88 +0.0%\n```\n\n\
             ## Pure paths\n\n```\ndecide   fastest   │ slowest   │ median   │ mean\n├─ plan   │   │   │\n\
             │  ╰─ 10   1 µs   │ 9 µs   │ {median}   │ 3 µs\n```\n"
        )
    };

    let table = compared(
        &result("12.0", "0.25 / 0.50", "1,000", "800 ns"),
        &result("12.0", "0.25 / 1.00", "1,100", "2 µs"),
    );

    let rows: Vec<String> = table
        .lines()
        .skip(1)
        .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
        .collect();
    assert_eq!(
        rows,
        [
            "reviews / Go 12.0 12.0 1.00",
            "p50 / p99, ms 0.25 / 1.00 0.25 / 0.50 1.00 / 2.00 *",
            "mutate allocations 1,100 1,000 1.10",
            "decide plan 10 2 µs 800 ns 2.50 *",
        ]
    );
}

#[test]
fn recorded_result_has_figures_in_every_section() {
    let result = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/benches/results/bench.md")).unwrap();
    let names: Vec<String> = figures(&result).into_iter().map(|(name, _)| name).collect();

    for part in [
        "new TLS connections",
        "resident memory",
        "mutate-set-4k",
        "decide observe 1000",
    ] {
        assert!(names.iter().any(|name| name.starts_with(part)), "{part}: {names:?}");
    }
}
