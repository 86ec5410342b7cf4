//! Formats the rows of `peers` as a kubectl-style table.

use jiff::{SignedDuration, Timestamp};

use super::live::Live;
use super::rows::Row;

/// Spaces between two columns, as in kubectl.
pub(crate) const GAP: usize = 3;

/// Spaces between two columns of a table that has to fit a terminal.
pub(crate) const COMPACT_GAP: usize = 2;

/// A table that can be printed incrementally. Columns never shrink, so that later lines align with earlier lines.
#[derive(Debug)]
pub(crate) struct Table {
    wide: bool,
    /// Whether each line begins with its time, as in `--watch`.
    pub(crate) shows_time: bool,
    /// Whether to include the columns of `--live`.
    pub(crate) live: bool,
    widths: Vec<usize>,
}

impl Table {
    /// Creates an empty table. `wide` adds the columns of `-o wide`.
    pub(crate) fn new(wide: bool) -> Self {
        Self {
            wide,
            shows_time: false,
            live: false,
            widths: Vec::new(),
        }
    }

    pub(crate) fn render(&mut self, rows: &[Row], with_heading: bool, now: Timestamp) -> String {
        let mut lines = Vec::new();
        if with_heading {
            lines.push(self.heading());
        }
        lines.extend(rows.iter().map(|row| self.cells(row, now)));

        align_columns(&lines, &mut self.widths, GAP)
    }

    pub(super) fn heading(&self) -> Vec<String> {
        let mut names = Vec::new();
        if self.shows_time {
            names.push("TIME");
        }
        names.extend(["NAMESPACE", "NAME", "NETWORK", "ADDRESS", "READY", "LOADED"]);
        if self.live {
            names.extend(["CONNECTED", "STATE", "LEDGER"]);
        }
        names.extend(["STATUS", "AGE"]);
        if self.wide {
            names.extend(["POD", "CONFIGMAP", "RESTART"]);
        }
        names.push("WHY");

        names.into_iter().map(str::to_owned).collect()
    }

    /// Returns a row's cells, in the same order as [`Self::heading`].
    pub(super) fn cells(&self, row: &Row, now: Timestamp) -> Vec<String> {
        let mut cells = Vec::new();
        if self.shows_time {
            cells.push(now.strftime("%H:%M:%SZ").to_string());
        }
        cells.extend([
            row.namespace.clone(),
            row.name.clone(),
            row.network.clone(),
            or_dash(row.address.as_deref()),
            if row.ready { "yes" } else { "no" }.to_owned(),
            loaded_cell(row),
        ]);
        if self.live {
            cells.extend(live_cells(row.live.as_ref()));
        }
        cells.extend([row.status.clone(), age(now.duration_since(row.created))]);
        if self.wide {
            cells.extend([
                or_dash(row.pod.as_deref()),
                row.list.clone(),
                or_dash(row.pending_restart.as_deref()),
            ]);
        }
        cells.push(row.why.clone());

        cells
    }
}

fn or_dash(text: Option<&str>) -> String {
    text.unwrap_or("-").to_owned()
}

/// Formats the `LOADED` column, for example as `3/3` if the pod loaded all three other members.
///
/// A pod with an outdated view shows `older` instead of a count, which could include members that have since left. A
/// validator without an address is not on the peer list, and shows a dash.
fn loaded_cell(row: &Row) -> String {
    match row.up_to_date {
        Some(true) if row.address.is_some() => format!("{0}/{0}", row.known),
        Some(false) if row.address.is_some() => "older".to_owned(),
        _ => "-".to_owned(),
    }
}

fn live_cells(live: Option<&Live>) -> [String; 3] {
    let live = live.cloned().unwrap_or_default();
    let connected = match (live.connected, live.others) {
        (Some(connected), Some(others)) => format!("{connected}/{others}"),
        _ => "-".to_owned(),
    };
    let ledger = match (live.ledger, live.ledger_age) {
        (Some(ledger), Some(age)) => format!("{ledger} ({age}s)"),
        _ => "-".to_owned(),
    };

    [connected, or_dash(live.state), ledger]
}

/// Counts the characters, except for those of colour codes.
fn width(text: &str) -> usize {
    anstream::adapter::strip_str(text)
        .map(|part| part.chars().count())
        .sum()
}

pub(crate) fn is_wider(table: &str, max_width: usize) -> bool {
    table.lines().any(|line| width(line) > max_width)
}

/// Pads the cells into columns. `widths` holds the column widths of earlier output, and grows as needed.
pub(crate) fn align_columns(lines: &[Vec<String>], widths: &mut Vec<usize>, gap: usize) -> String {
    for line in lines {
        widths.resize(line.len(), 0);
        for (widest, cell) in widths.iter_mut().zip(line) {
            *widest = width(cell).max(*widest);
        }
    }

    let mut text = String::new();
    for line in lines {
        let cells = line.iter().zip(&*widths);
        let padded: String = cells
            .map(|(cell, widest)| format!("{cell}{}", " ".repeat(widest - width(cell) + gap)))
            .collect();
        text.push_str(padded.trim_end());
        text.push('\n');
    }
    text
}

/// Formats an age in a single unit, like kubectl's `AGE` column.
pub(crate) fn age(elapsed: SignedDuration) -> String {
    let seconds = elapsed.as_secs().max(0);
    match seconds {
        0..120 => format!("{seconds}s"),
        120..7_200 => format!("{}m", seconds / 60),
        7_200..172_800 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::peers::rows::Health;

    fn row(name: &str, up_to_date: Option<bool>) -> Row {
        Row {
            stateful_set: None,
            namespace: "stellar".to_owned(),
            name: name.to_owned(),
            network: "testnet".to_owned(),
            list: "stellar-peers".to_owned(),
            pod: Some(format!("{name}-0")),
            address: Some("10.0.0.1:11625".to_owned()),
            ready: true,
            known: 3,
            loaded: Some(4),
            up_to_date,
            pending_restart: None,
            check: None,
            health: Health::Healthy,
            status: "Loaded".to_owned(),
            why: "its pod loaded all members of its group".to_owned(),
            created: Timestamp::UNIX_EPOCH,
            live: None,
        }
    }

    const NARROW: bool = false;
    const WIDE: bool = true;
    const WITH_HEADER: bool = true;
    const NO_HEADER: bool = false;

    #[test]
    fn table_aligns_its_columns() {
        let now = Timestamp::from_second(300).unwrap();
        let rows = [row("a", Some(true)), row("validator-2", Some(false)), row("c", None)];

        assert_eq!(
            Table::new(NARROW).render(&rows, WITH_HEADER, now),
            "NAMESPACE   NAME          NETWORK   ADDRESS          READY   LOADED   STATUS   AGE   WHY\n\
             stellar     a             testnet   10.0.0.1:11625   yes     3/3      Loaded   5m    its pod loaded all members of its group\n\
             stellar     validator-2   testnet   10.0.0.1:11625   yes     older    Loaded   5m    its pod loaded all members of its group\n\
             stellar     c             testnet   10.0.0.1:11625   yes     -        Loaded   5m    its pod loaded all members of its group\n"
        );

        let wide = Table::new(WIDE).render(&rows, WITH_HEADER, now);
        assert!(wide.contains("CONFIGMAP") && wide.contains("a-0"), "{wide}");
        assert!(!Table::new(NARROW).render(&rows, NO_HEADER, now).contains("NAME"));
    }

    #[test]
    fn live_table_shows_connected_peers_and_ledger() {
        let mut table = Table::new(NARROW);
        table.live = true;
        let live = Live {
            connected: Some(2),
            others: Some(3),
            ledger: Some(81),
            ledger_age: Some(4),
            ..Live::default()
        };
        let row = Row {
            live: Some(live),
            ..row("a", Some(true))
        };

        let text = table.render(&[row], NO_HEADER, Timestamp::from_second(300).unwrap());

        assert!(text.contains("3/3   2/3   -   81 (4s)   Loaded"), "{text}");
    }

    #[test]
    fn later_rows_keep_earlier_column_widths_and_show_the_time() {
        let mut table = Table::new(NARROW);
        table.shows_time = true;

        let first = table.render(
            &[row("validator-2", None)],
            WITH_HEADER,
            Timestamp::from_second(59).unwrap(),
        );
        let later = table.render(&[row("a", None)], NO_HEADER, Timestamp::from_second(3661).unwrap());

        assert!(first.starts_with("TIME        NAMESPACE"), "{first}");
        assert!(
            later.starts_with("01:01:01Z   stellar     a             testnet"),
            "{later}"
        );
    }

    #[test]
    fn age_uses_the_largest_unit_that_fits_twice() {
        let age = |seconds| age(SignedDuration::from_secs(seconds));

        assert_eq!(
            [0, 119, 120, 7_199, 7_200, 172_799, 172_800].map(age),
            ["0s", "119s", "2m", "119m", "2h", "47h", "2d"]
        );
        assert_eq!(age(-5), "0s", "a clock that is behind");
    }
}
