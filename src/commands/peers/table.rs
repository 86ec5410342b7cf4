//! Formats rows as a table in the style of kubectl. Pure.

use jiff::Timestamp;

use super::live::Live;
use super::rows::Row;

/// Spaces between two columns, as in kubectl.
const GAP: usize = 3;

/// A table that may grow line by line: a column never becomes narrower, so later lines stand below the earlier ones.
#[derive(Debug)]
pub(crate) struct Table {
    wide: bool,
    /// Whether each line begins with its time, as in `--watch`.
    pub(crate) timed: bool,
    /// Whether there are columns for what each stellar-core says.
    pub(crate) live: bool,
    widths: Vec<usize>,
}

impl Table {
    /// A table without lines yet; `wide` adds columns.
    pub(crate) fn new(wide: bool) -> Self {
        Self {
            wide,
            timed: false,
            live: false,
            widths: Vec::new(),
        }
    }

    /// The lines of these rows, with or without the heading.
    pub(crate) fn render(&mut self, rows: &[Row], heading: bool, now: Timestamp) -> String {
        let heading = heading.then(|| self.heading());
        let rows = rows.iter().map(|row| self.cells(row, now));
        let lines: Vec<Vec<String>> = heading.into_iter().chain(rows).collect();
        align_columns(&lines, &mut self.widths)
    }

    fn heading(&self) -> Vec<String> {
        let names = ["NAMESPACE", "NAME", "NETWORK", "ADDRESS", "READY", "LOADED"];
        let first = ["TIME"].iter().filter(|_| self.timed);
        let live = ["CONNECTED", "STATE", "LEDGER"].iter().filter(|_| self.live);
        let more = ["POD", "CONFIGMAP", "RESTART"].iter().filter(|_| self.wide);
        let names = first
            .chain(&names)
            .chain(live)
            .chain(&["STATUS", "AGE"])
            .chain(more)
            .chain(&["WHY"]);
        names.map(|name| (*name).to_owned()).collect()
    }

    fn cells(&self, row: &Row, now: Timestamp) -> Vec<String> {
        let or_dash = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
        let mut cells = Vec::new();
        if self.timed {
            cells.push(now.strftime("%H:%M:%SZ").to_string());
        }
        cells.extend([
            row.namespace.clone(),
            row.name.clone(),
            row.network.clone(),
            or_dash(&row.address),
            if row.ready { "yes" } else { "no" }.to_owned(),
            loaded(row),
        ]);
        if self.live {
            cells.extend(live(row.live.as_ref()));
        }
        cells.extend([row.status.clone(), age(row.created, now)]);
        if self.wide {
            cells.extend([or_dash(&row.pod), row.list.clone(), or_dash(&row.pending_restart)]);
        }
        cells.push(row.why.clone());
        cells
    }
}

/// All of the others, or `older`. The number that the pod reports would mislead: it counts members that have left
/// since.
fn loaded(row: &Row) -> String {
    match row.up_to_date {
        Some(true) if row.address.is_some() => format!("{0}/{0}", row.known),
        Some(false) if row.address.is_some() => "older".to_owned(),
        _ => "-".to_owned(),
    }
}

/// Connections with others of the group, state, and the last ledger with its age.
fn live(said: Option<&Live>) -> [String; 3] {
    let said = said.cloned().unwrap_or_default();
    let cells = [
        said.connected
            .zip(said.others)
            .map(|(connected, others)| format!("{connected}/{others}")),
        said.state.map(str::to_owned),
        said.ledger
            .zip(said.ledger_age)
            .map(|(ledger, age)| format!("{ledger} ({age}s)")),
    ];
    cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
}

fn width(text: &str) -> usize {
    text.chars().count()
}

/// The lines with their columns below each other, and below earlier lines with these widths.
pub(crate) fn align_columns(lines: &[Vec<String>], widths: &mut Vec<usize>) -> String {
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
            .map(|(cell, widest)| format!("{cell}{}", " ".repeat(widest - width(cell) + GAP)))
            .collect();
        text.push_str(padded.trim_end());
        text.push('\n');
    }
    text
}

/// The age in its largest unit, as kubectl prints it.
fn age(then: Timestamp, now: Timestamp) -> String {
    let seconds = now.duration_since(then).as_secs().max(0);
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
            health: Health::Well,
            status: "Loaded".to_owned(),
            why: "its pod loaded all members of its group".to_owned(),
            created: Timestamp::UNIX_EPOCH,
            live: None,
        }
    }

    #[test]
    fn columns_stand_below_each_other() {
        let now = Timestamp::from_second(300).unwrap();
        let rows = [row("a", Some(true)), row("validator-2", Some(false)), row("c", None)];
        assert_eq!(
            Table::new(false).render(&rows, true, now),
            "NAMESPACE   NAME          NETWORK   ADDRESS          READY   LOADED   STATUS   AGE   WHY\n\
             stellar     a             testnet   10.0.0.1:11625   yes     3/3      Loaded   5m    its pod loaded all members of its group\n\
             stellar     validator-2   testnet   10.0.0.1:11625   yes     older    Loaded   5m    its pod loaded all members of its group\n\
             stellar     c             testnet   10.0.0.1:11625   yes     -        Loaded   5m    its pod loaded all members of its group\n"
        );
        let wide = Table::new(true).render(&rows, true, now);
        assert!(wide.contains("CONFIGMAP") && wide.contains("a-0"), "{wide}");
        assert!(!Table::new(false).render(&rows, false, now).contains("NAME"));
        let mut live = Table::new(false);
        live.live = true;
        let said = Live {
            connected: Some(2),
            others: Some(3),
            ledger: Some(81),
            ledger_age: Some(4),
            ..Live::default()
        };
        let row = Row {
            live: Some(said),
            ..row("a", Some(true))
        };
        let text = live.render(&[row], false, now);
        assert!(text.contains("3/3   2/3   -   81 (4s)   Loaded"), "{text}");
    }

    #[test]
    fn later_lines_stand_below_the_earlier_ones_and_have_a_time() {
        let mut table = Table::new(false);
        table.timed = true;
        let first = table.render(&[row("validator-2", None)], true, Timestamp::from_second(59).unwrap());
        let later = table.render(&[row("a", None)], false, Timestamp::from_second(3661).unwrap());
        assert!(first.starts_with("TIME        NAMESPACE"), "{first}");
        assert!(
            later.starts_with("01:01:01Z   stellar     a             testnet"),
            "{later}"
        );
    }

    #[test]
    fn an_age_is_told_in_its_greatest_unit() {
        let age = |seconds| age(Timestamp::UNIX_EPOCH, Timestamp::from_second(seconds).unwrap());
        assert_eq!(
            [0, 119, 120, 7_199, 7_200, 172_799, 172_800].map(age),
            ["0s", "119s", "2m", "119m", "2h", "47h", "2d"]
        );
        assert_eq!(age(-5), "0s", "a clock that is behind");
    }
}
