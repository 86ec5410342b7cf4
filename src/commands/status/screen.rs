//! Lays out a summary: the verdict, then what to do, then the nodes. Colour marks only the verdict and the states.

use std::collections::BTreeSet;

use anstyle::{AnsiColor, Style};

use super::summary::{Row, Summary, Verdict};
use crate::commands::peers::table::{COMPACT_GAP, align_columns, is_wider};
use crate::commands::problems;
use crate::util::terminal::Terminal;
use crate::util::text::truncate;
use crate::util::wrap::wrap;

const GOOD: Style = AnsiColor::Green.on_default();
const CHANGING: Style = AnsiColor::Yellow.on_default();
const BAD: Style = AnsiColor::Red.on_default();

/// The width of a detail's label, with the gap after it.
const LABEL_WIDTH: usize = 9;

/// How much the table shows of an outside validator's name and domain, which another party chooses.
const MAX_OUTSIDE_WIDTH: usize = 32;

/// Returns the screen, with colour codes. Without a terminal, no line is wrapped.
pub(super) fn render(summaries: &[Summary], terminal: Option<Terminal>) -> String {
    let width = terminal.map_or(usize::MAX, |terminal| terminal.width);

    let mut sections = Vec::new();
    for summary in summaries {
        sections.push(headline(summary, width));
        sections.extend(problems::render(&summary.problems, width));

        let details = summary.details.iter();
        sections.push(
            details
                .map(|(label, text)| wrap(&format!("{label:LABEL_WIDTH$}"), text, LABEL_WIDTH, width))
                .collect(),
        );
        if !summary.rows.is_empty() {
            sections.push(table(&summary.rows, width));
        }
    }

    sections.retain(|section| !section.is_empty());
    sections.join("\n")
}

fn headline(summary: &Summary, width: usize) -> String {
    let style = match summary.verdict {
        Verdict::Healthy => GOOD,
        Verdict::Forked | Verdict::Halted | Verdict::Down | Verdict::NeedsAction => BAD,
        _ => CHANGING,
    };
    let style = style.bold();
    wrap(
        &format!("{style}{}{style:#}: ", summary.verdict),
        &summary.headline,
        0,
        width,
    )
}

fn table(rows: &[Row], width: usize) -> String {
    let full = table_with(rows, |version| version);
    if !is_wider(&full, width) {
        return full;
    }

    // Cut off the build of `27.1.0-3365.3589a696b.jammy`, unless that is where two versions differ.
    let versions: BTreeSet<&str> = rows.iter().filter_map(|row| row.version.as_deref()).collect();
    table_with(rows, |version| {
        let is_ambiguous = versions
            .iter()
            .any(|other| *other != version && other.contains('-') && release(other) == release(version));
        if is_ambiguous { version } else { release(version) }
    })
}

fn release(version: &str) -> &str {
    match version.split_once('-') {
        Some((release, _)) if !release.is_empty() && !version.contains(',') => release,
        _ => version,
    }
}

fn table_with<'a>(rows: &'a [Row], shorten: impl Fn(&'a str) -> &'a str) -> String {
    let has_notes = rows.iter().any(|row| !row.note.is_empty());
    let heading = ["NAME", "STATE", "FOR", "VERSION", if has_notes { "NOTE" } else { "" }];

    let mut lines = vec![heading.map(str::to_owned).to_vec()];
    for row in rows {
        let style = match row.is_up {
            Some(true) => GOOD,
            Some(false) => BAD,
            None => Style::new(),
        };
        let state = format!("{style}{}{style:#}", row.state);
        let version = row.version.as_deref().map_or("-", &shorten);
        let limit = if row.is_outsider() {
            MAX_OUTSIDE_WIDTH
        } else {
            usize::MAX
        };
        let [name, note] = [&row.name, &row.note].map(|text| truncate(text.clone(), limit));
        let cells = [&name, &state, &row.age, version, &note];
        lines.push(cells.map(str::to_owned).to_vec());
    }
    align_columns(&lines, &mut Vec::new(), COMPACT_GAP)
}
