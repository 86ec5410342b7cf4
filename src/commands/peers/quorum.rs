//! `peers quorum`: how many validators can fail, and which validators depend on each other.
//!
//! The same function decides which validators the operator may restart.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::Write;
use std::process::ExitCode;

use clap::ValueEnum;
use serde::Serialize;

use super::PeersCommandError;
use super::settings::OperatorState;
use super::table::align_columns;
use super::view::ViewArgs;
use crate::controller::model::snapshot::Validator;
use crate::controller::observe::caches::OptionalKind;
use crate::controller::peering::groups;
use crate::controller::rollout::quorums::{QuorumHealth, Quorums};
use crate::core_config::quorum::split::find_disjoint_quorums;
use crate::crd::Network;
use crate::util::text::plain;

/// Most names in one cell of the table.
const MOST_NAMES: usize = 5;

/// Arguments of `peers quorum`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct QuorumArgs {
    /// Output format; dot draws who needs whom for Graphviz
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
    #[command(flatten)]
    source: ViewArgs,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Output {
    /// A table
    #[default]
    Table,
    /// A JSON list
    Json,
    /// A graph for Graphviz
    Dot,
}

/// One validator in the output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    namespace: String,
    name: String,
    network: String,
    votes: bool,
    /// Number of entries of its quorum set that must agree; `None` where the set or a public key is not known.
    needs: Option<usize>,
    /// Number of these entries.
    of: Option<usize>,
    /// Whether enough of them vote now.
    goes_on: Option<bool>,
    /// Number of validators that can still fail before it stops; `None` where validators outside of the cluster decide.
    can_fail: Option<usize>,
    /// The other validators that vote now and would stop without it.
    stopped_without_it: Vec<String>,
    /// The validators of the cluster in its quorum set.
    #[serde(skip)]
    trusts: Vec<String>,
}

impl QuorumArgs {
    pub(crate) async fn run(&self, out: &mut dyn Write) -> Result<ExitCode, PeersCommandError> {
        let counts = |what| matches!(what, OptionalKind::Slots) && self.source.operator_namespace.is_some();
        let view = self.source.open(counts).await?;
        let (rows, warnings) = judge(&view.combined_state());
        for warning in warnings {
            tracing::warn!("{warning}");
        }
        match self.output {
            Output::Table => out.write_all(table(&rows).as_bytes())?,
            Output::Json => {
                serde_json::to_writer_pretty(&mut *out, &rows)?;
                writeln!(out)?;
            }
            Output::Dot => out.write_all(graph(&rows).as_bytes())?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// The rows of all validators, and what to warn of.
fn judge(part: &OperatorState) -> (Vec<Row>, Vec<String>) {
    let (mut rows, mut warnings) = (Vec::new(), Vec::new());
    let groups = groups::form(&part.observed.snapshot, &part.options);
    let networks: BTreeSet<&Network> = groups.iter().map(|group| &group.network).collect();
    for network in networks {
        let quorums = Quorums::from_specs(&part.observed.snapshot, &part.options, &groups, network, &[]);
        let standings = quorums.iter().flat_map(Quorums::health_by_validator);
        let standings: BTreeMap<&str, QuorumHealth<'_>> = standings
            .map(|(owner, standing)| (owner.uid.as_str(), standing))
            .collect();
        let all = groups.iter().filter(|group| group.network == *network);
        let all: Vec<&Validator> = all.flat_map(|group| &group.validators).copied().collect();
        let names: BTreeMap<&str, String> = all
            .iter()
            .filter_map(|one| Some((one.public_key.as_deref()?, one.id.to_string())))
            .collect();
        rows.extend(all.iter().map(|validator| {
            let stopped = quorums.iter().flat_map(|quorums| quorums.stopped_without(validator));
            row(validator, standings.get(validator.uid.as_str()), stopped, &names)
        }));
        warnings.extend(all.iter().filter_map(|validator| older(validator)));
        warnings.extend(split_of(network, &all, &names));
    }
    rows.sort_by(|a: &Row, b: &Row| (&a.namespace, &a.name).cmp(&(&b.namespace, &b.name)));
    (rows, warnings)
}

fn row<'a>(
    validator: &Validator,
    standing: Option<&QuorumHealth<'_>>,
    stopped: impl Iterator<Item = &'a Validator>,
    names: &BTreeMap<&str, String>,
) -> Row {
    let keys = standing.map(|standing| standing.set.keys()).unwrap_or_default();
    let trusted = keys.iter().filter_map(|key| names.get(key));
    Row {
        namespace: validator.id.namespace.clone(),
        name: validator.id.name.clone(),
        network: plain(validator.network.display_name().trim_matches('"')),
        votes: validator.is_voting(),
        needs: standing.map(|standing| standing.set.threshold),
        of: standing.map(|standing| standing.set.entry_count()),
        goes_on: standing.map(|standing| standing.is_met),
        can_fail: standing.and_then(|standing| standing.spare),
        stopped_without_it: stopped.map(|other| other.id.to_string()).collect(),
        trusts: trusted.cloned().collect(),
    }
}

fn older(validator: &Validator) -> Option<String> {
    let is_older = validator.pod.as_ref().is_some_and(|pod| pod.has_older_quorum_set);
    is_older.then(|| format!("{} runs with an older quorum set until it restarts", validator.id))
}

/// A warning that a network can split. Only where all validators in the quorum sets are known.
fn split_of(network: &Network, all: &[&Validator], names: &BTreeMap<&str, String>) -> Option<String> {
    let wanted = all.iter().filter(|validator| validator.is_wanted());
    let sets = wanted.map(|validator| Some((validator.public_key.as_deref()?, validator.quorum_set.as_deref()?)));
    let sets: Vec<_> = sets.collect::<Option<_>>()?;
    let is_known = |key: &&str| names.contains_key(key);
    if !sets.iter().all(|(_, set)| set.keys().iter().all(is_known)) {
        return None;
    }
    let (one, other) = find_disjoint_quorums(&sets)?;
    let list = |side: BTreeSet<&str>| {
        let names: Vec<&str> = side
            .iter()
            .filter_map(|key| names.get(key))
            .map(String::as_str)
            .collect();
        names.join(", ")
    };
    Some(format!(
        "{} can split into two that disagree: {} go on without {}, and the other way round; raise the thresholds of their \
         quorum sets",
        plain(&network.display_name()),
        list(one),
        list(other)
    ))
}

fn table(rows: &[Row]) -> String {
    let heading = [
        "NAMESPACE",
        "NAME",
        "NETWORK",
        "VOTES",
        "NEEDS",
        "CAN FAIL",
        "WITHOUT IT",
    ];
    let mut lines = vec![heading.map(str::to_owned).to_vec()];
    lines.extend(rows.iter().map(|row| {
        let or_unknown = |text: Option<String>| text.unwrap_or_else(|| "?".to_owned());
        let needs = row.needs.zip(row.of).map(|(needs, of)| format!("{needs} of {of}"));
        let can_fail = match row.goes_on {
            Some(false) => Some("stopped".to_owned()),
            _ => row.can_fail.map(|count| count.to_string()),
        };
        vec![
            row.namespace.clone(),
            row.name.clone(),
            row.network.clone(),
            if row.votes { "yes" } else { "no" }.to_owned(),
            or_unknown(needs),
            or_unknown(can_fail),
            without(row),
        ]
    }));
    align_columns(&lines, &mut Vec::new())
}

/// What happens to the others while it is down.
fn without(row: &Row) -> String {
    let stopped = &row.stopped_without_it;
    if row.needs.is_none() {
        return "?".to_owned();
    }
    if !row.votes {
        return "it is away already".to_owned();
    }
    let names: Vec<&str> = stopped.iter().take(MOST_NAMES).map(String::as_str).collect();
    let names = names.join(", ");
    match stopped.len() {
        0 => "the others go on".to_owned(),
        // Validators outside of the cluster may keep them going.
        _ if row.can_fail.is_none() => format!("may stop: {names}"),
        count if count > MOST_NAMES => format!("stop: {names} and {} more", count - MOST_NAMES),
        _ => format!("stop: {names}"),
    }
}

/// An arrow from each validator to those in its quorum set; red where it would stop without the other.
fn graph(rows: &[Row]) -> String {
    let mut text = "digraph quorum {\n  node [shape=box, style=filled];\n".to_owned();
    for row in rows {
        let id = format!("{}/{}", row.namespace, row.name);
        let color = match (row.votes, row.goes_on) {
            (true, Some(false)) => "orange",
            (true, _) => "palegreen",
            (false, _) => "tomato",
        };
        let needs = row
            .needs
            .zip(row.of)
            .map(|(needs, of)| format!("\nneeds {needs} of {of}"));
        let label = format!("{}{}", row.name, needs.unwrap_or_default());
        let _ = writeln!(text, "  {id:?} [label={label:?}, fillcolor={color}];");
        for other in row.trusts.iter().filter(|other| **other != id) {
            let is_needed = |one: &Row| format!("{}/{}", one.namespace, one.name) == *other;
            let needed = rows.iter().find(|one| is_needed(one));
            let stops = needed.is_some_and(|needed| needed.stopped_without_it.contains(&id));
            let style = if stops { " [color=red]" } else { "" };
            let _ = writeln!(text, "  {id:?} -> {other:?}{style};");
        }
    }
    text.push_str("}\n");
    text
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::controller::Options;
    use crate::controller::samples::{at, member, pod, snapshot};
    use crate::core_config::QuorumSet;

    /// Voting validators whose public keys are their names.
    fn judged(names: &[&str], threshold: usize, keys: &[&str], away: &[&str]) -> (Vec<Row>, Vec<String>) {
        let set = Arc::new(QuorumSet {
            threshold,
            validators: keys.iter().map(|key| (*key).to_owned()).collect(),
            inner: Vec::new(),
        });
        let validators = names.iter().map(|name| {
            let mut validator = member(name, "10.0.0.1");
            validator.public_key = Some((*name).to_owned());
            validator.quorum_set = Some(Arc::clone(&set));
            pod(&mut validator).voting_since = (!away.contains(name)).then(|| at(10));
            validator
        });
        let part = OperatorState {
            options: Options::default(),
            observed: snapshot(validators.collect()).into(),
            unread_slots: None,
        };
        judge(&part)
    }

    #[test]
    fn the_table_says_who_can_fail() {
        let four = ["a", "b", "c", "d"];
        let (rows, warnings) = judged(&four, 3, &four, &[]);
        assert_eq!(warnings, Vec::<String>::new());
        let text = table(&rows);
        assert!(text.contains("yes     3 of 4   1          the others go on"), "{text}");
        let (rows, _) = judged(&four, 3, &four, &["d"]);
        let text = table(&rows);
        assert!(
            text.contains("3 of 4   0          stop: stellar/b, stellar/c"),
            "{text}"
        );
        assert!(
            text.contains("no      3 of 4   0          it is away already"),
            "{text}"
        );
        assert!(graph(&rows).contains("\"stellar/b\" -> \"stellar/a\" [color=red];"));
        let (rows, _) = judged(&four, 3, &four, &["c", "d"]);
        assert!(table(&rows).contains("3 of 4   stopped"), "{}", table(&rows));
    }

    #[test]
    fn a_network_that_can_split_is_a_warning() {
        let four = ["a", "b", "c", "d"];
        let (_, warnings) = judged(&four, 2, &four, &[]);
        let expected =
            "testnet can split into two that disagree: stellar/a, stellar/b go on without stellar/c, stellar/d";
        assert!(warnings[0].starts_with(expected), "{warnings:?}");
        let (rows, warnings) = judged(&four, 2, &["a", "b", "c", "d", "partner"], &[]);
        assert_eq!(warnings, Vec::<String>::new(), "nobody knows whom the partner trusts");
        assert_eq!(rows[0].can_fail, None);
    }
}
