//! `peers quorum`: shows how many validators can fail, and which validators depend on each other.
//!
//! The analysis uses [`Quorums`], as the operator does when it decides whether a validator may restart. For a set with
//! outside validators, it uses the [`Votes`] that the validators receive.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::Write;
use std::process::ExitCode;

use clap::ValueEnum;
use serde::Serialize;

use super::PeersCommandError;
use super::compact::network_line;
use super::settings::OperatorState;
use super::table::{COMPACT_GAP, GAP, align_columns};
use super::view::ViewArgs;
use super::votes::{self, Reports, Votes};
use crate::controller::model::snapshot::Validator;
use crate::controller::observe::caches::OptionalKind;
use crate::controller::peering::groups;
use crate::controller::rollout::quorums::{QuorumHealth, Quorums};
use crate::core_config::quorum::split::find_disjoint_quorums;
use crate::crd::Network;
use crate::util::terminal::Terminal;
use crate::util::text::plain;
use crate::util::wrap::wrap;

const MAX_NAMES_PER_CELL: usize = 5;

/// Maps a validator's public key to its `namespace/name`.
type NamesByKey<'a> = BTreeMap<&'a str, String>;

/// Arguments of `peers quorum`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct QuorumArgs {
    /// Output format; dot draws the dependencies between validators for Graphviz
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

/// One validator in the output. The serialised field names are part of the JSON format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    namespace: String,
    name: String,
    network: String,
    votes: bool,
    /// The threshold of the validator's quorum set, or `None` if the set or a public key is unknown.
    #[serde(rename = "needs")]
    threshold: Option<usize>,
    /// The number of validators and inner sets at the top level of the quorum set.
    #[serde(rename = "of")]
    entry_count: Option<usize>,
    /// Whether enough entries are voting to meet the threshold. `None` whenever `threshold` is.
    #[serde(rename = "goesOn")]
    has_quorum: Option<bool>,
    /// How many more validators can fail before this validator stops, or `None` if the set is unknown or the answer
    /// depends on validators that this command cannot see.
    can_fail: Option<usize>,
    /// The voting validators that would stop without this validator.
    stopped_without_it: Vec<String>,
    /// The members of the quorum set that run in this cluster.
    #[serde(skip)]
    trusts: Vec<String>,
    /// Whether the quorum set has members whose state this command cannot see.
    #[serde(skip)]
    trusts_unknown: bool,
}

impl Row {
    fn id(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// Replaces what the specs cannot tell with what the validators report.
    fn count_received_votes(&mut self, validator: &Validator, votes: &Votes<'_>) {
        let Some(quorum) = votes.quorums.get(validator.uid.as_str()) else {
            self.can_fail = None;
            // The set of a stopped validator matters to no voter.
            self.trusts_unknown &= validator.is_wanted();
            return;
        };

        self.threshold = Some(quorum.set.threshold);
        self.entry_count = Some(quorum.set.entry_count());
        self.has_quorum = Some(quorum.survives(&[]));
        self.can_fail = Some(quorum.set.min_further_failures_to_block(&quorum.down).saturating_sub(1));
        self.trusts_unknown = false;

        let key = validator.public_key.as_deref();
        let others = votes.of_voters().filter(|other| other.validator.uid != validator.uid);
        let dependants = others.filter(|other| other.survives(&[]) && !other.survives(key.as_slice()));
        self.stopped_without_it = dependants.map(|other| other.validator.id.to_string()).collect();
        self.stopped_without_it.sort();
    }

    fn describe_spare(&self) -> String {
        match self.can_fail {
            _ if self.has_quorum == Some(false) => "stopped".to_owned(),
            Some(count) => count.to_string(),
            None => "?".to_owned(),
        }
    }

    fn describe_threshold(&self) -> Option<String> {
        Some(format!("{} of {}", self.threshold?, self.entry_count?))
    }
}

impl QuorumArgs {
    pub(crate) async fn run(
        &self,
        terminal: Option<Terminal>,
        out: &mut dyn Write,
    ) -> Result<ExitCode, PeersCommandError> {
        // Missing optional permissions cause no warning, unless the user asked for a specific operator's restart slots.
        let warn_about_slots = self.source.operator_namespace.is_some();
        let should_warn = |kind: OptionalKind| kind == OptionalKind::Slots && warn_about_slots;
        let view = self.source.open(should_warn).await?;

        let state = view.combined_state();
        let reports = votes::poll(&view.client, &state.observed).await;
        let (rows, warnings) = analyse(&state, &reports);
        for warning in warnings {
            tracing::warn!("{warning}");
        }

        match self.output {
            Output::Table => {
                let table = match terminal {
                    Some(terminal) => render_compact(&rows, self.source.all_namespaces, terminal.width),
                    None => render_table(&rows),
                };
                out.write_all(table.as_bytes())?;
            }
            Output::Json => {
                serde_json::to_writer_pretty(&mut *out, &rows)?;
                writeln!(out)?;
            }
            Output::Dot => out.write_all(render_graph(&rows).as_bytes())?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// What the quorum sets of a network say about its voting validators.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tolerance {
    /// A quorum set is unknown, or has members that this command cannot see.
    #[default]
    Unknown,
    NoQuorum,
    /// This many more validators can fail.
    Spare(usize),
}

impl Tolerance {
    pub(crate) fn for_network(state: &OperatorState, network: &Network, reports: &Reports) -> Self {
        let (mut rows, _) = analyse(state, reports);
        rows.retain(|row| row.network == network_name(network));
        Self::from_rows(&rows)
    }

    fn from_rows(rows: &[Row]) -> Self {
        // A validator that has never run has no known quorum set, and no vote that could matter.
        let is_unknown = |row: &Row| row.trusts_unknown || (row.votes && row.threshold.is_none());
        if rows.iter().any(is_unknown) || rows.iter().all(|row| row.threshold.is_none()) {
            return Self::Unknown;
        }

        let voters = rows.iter().filter(|row| row.votes && row.has_quorum == Some(true));
        voters
            .filter_map(|row| row.can_fail)
            .min()
            .map_or(Self::NoQuorum, Self::Spare)
    }
}

fn network_name(network: &Network) -> String {
    plain(network.display_name().trim_matches('"'))
}

/// Returns a row for each validator, and warnings about the quorum configuration.
fn analyse(state: &OperatorState, reports: &Reports) -> (Vec<Row>, Vec<String>) {
    let snapshot = &state.observed.snapshot;
    let groups = groups::form(snapshot, &state.options);
    let networks: BTreeSet<&Network> = groups.iter().map(|group| &group.network).collect();

    let mut rows = Vec::new();
    let mut warnings = Vec::new();
    for network in networks {
        let validators: Vec<&Validator> = groups
            .iter()
            .filter(|group| group.network == *network)
            .flat_map(|group| &group.validators)
            .copied()
            .collect();
        let names: NamesByKey<'_> = validators
            .iter()
            .filter_map(|validator| Some((validator.public_key.as_deref()?, validator.id.to_string())))
            .collect();

        let restart_slots = [];
        // If the quorum sets cannot be analysed, this is `None` and the table shows `?`.
        let quorums = Quorums::from_specs(snapshot, &state.options, &groups, network, &restart_slots);
        let health_by_uid: BTreeMap<&str, QuorumHealth<'_>> = quorums
            .iter()
            .flat_map(Quorums::health_by_validator)
            .map(|(validator, health)| (validator.uid.as_str(), health))
            .collect();

        let votes = Votes::new(&state.observed, network, reports);
        for validator in &validators {
            let health = health_by_uid.get(validator.uid.as_str());
            let dependants = quorums.iter().flat_map(|quorums| quorums.stopped_without(validator));
            let mut row = build_row(validator, health, dependants, &names);
            if row.trusts_unknown || row.threshold.is_none() {
                row.count_received_votes(validator, &votes);
            }
            rows.push(row);

            if validator.pod.as_ref().is_some_and(|pod| pod.has_older_quorum_set) {
                warnings.push(format!(
                    "{} runs with an older quorum set until it restarts",
                    validator.id
                ));
            }
        }

        warnings.extend(split_warning(network, &validators, &names));
    }

    rows.sort_by(|a, b| (&a.namespace, &a.name).cmp(&(&b.namespace, &b.name)));
    (rows, warnings)
}

fn build_row<'a>(
    validator: &Validator,
    health: Option<&QuorumHealth<'_>>,
    dependants: impl Iterator<Item = &'a Validator>,
    names: &NamesByKey<'_>,
) -> Row {
    let keys = health.map_or_default(|health| health.set.keys());
    let trusted = keys.iter().filter_map(|key| names.get(key));

    Row {
        namespace: validator.id.namespace.clone(),
        name: validator.id.name.clone(),
        network: network_name(&validator.network),
        votes: validator.is_voting(),
        threshold: health.map(|health| health.set.threshold),
        entry_count: health.map(|health| health.set.entry_count()),
        has_quorum: health.map(|health| health.is_met),
        can_fail: health.and_then(|health| health.spare),
        stopped_without_it: dependants.map(|other| other.id.to_string()).collect(),
        trusts: trusted.cloned().collect(),
        trusts_unknown: keys.iter().any(|key| !names.contains_key(key)),
    }
}

/// Returns a warning if the network has two disjoint quorums. This can be checked only if every quorum set is known.
fn split_warning(network: &Network, validators: &[&Validator], names: &NamesByKey<'_>) -> Option<String> {
    let active_validators = validators.iter().filter(|validator| validator.is_wanted());
    let mut quorum_sets = Vec::new();
    for validator in active_validators {
        let quorum_set = validator.quorum_set.as_deref()?;
        let has_unknown_member = quorum_set.keys().iter().any(|key| !names.contains_key(key));
        if has_unknown_member {
            return None;
        }
        quorum_sets.push((validator.public_key.as_deref()?, quorum_set));
    }

    let (first, second) = find_disjoint_quorums(&quorum_sets)?;
    Some(format!(
        "{} can fork, because {} and, separately, {} each form a quorum: raise the thresholds of their quorum sets",
        plain(&network.display_name()),
        join_names(&first, names),
        join_names(&second, names)
    ))
}

fn join_names(keys: &BTreeSet<&str>, names: &NamesByKey<'_>) -> String {
    let names: Vec<&str> = keys
        .iter()
        .filter_map(|key| names.get(key))
        .map(String::as_str)
        .collect();
    names.join(", ")
}

fn render_table(rows: &[Row]) -> String {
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

    for row in rows {
        lines.push(vec![
            row.namespace.clone(),
            row.name.clone(),
            row.network.clone(),
            if row.votes { "yes" } else { "no" }.to_owned(),
            row.describe_threshold().unwrap_or_else(|| "?".to_owned()),
            row.describe_spare(),
            describe_outage(row),
        ]);
    }

    let mut column_widths = Vec::new();
    align_columns(&lines, &mut column_widths, GAP)
}

/// Renders each network for a terminal: its name, its table, and a conclusion.
fn render_compact(rows: &[Row], all_namespaces: bool, width: usize) -> String {
    let mut by_network: BTreeMap<&str, Vec<Row>> = BTreeMap::new();
    for row in rows {
        by_network.entry(&row.network).or_default().push(row.clone());
    }

    let mut sections = Vec::new();
    for (network, rows) in by_network {
        let heading = ["NAME", "VOTES", "NEEDS", "CAN FAIL", "WITHOUT IT"];
        let mut lines = vec![heading.map(str::to_owned).to_vec()];
        for row in &rows {
            let outage = match (row.stopped_without_it.len(), row.can_fail) {
                (count @ 2.., Some(_)) if row.votes => format!("{count} others stop"),
                (count @ 2.., None) if row.votes => format!("{count} others may stop"),
                _ => describe_outage(row),
            };
            lines.push(vec![
                if all_namespaces { row.id() } else { row.name.clone() },
                if row.votes { "yes" } else { "no" }.to_owned(),
                row.describe_threshold().unwrap_or_else(|| "?".to_owned()),
                row.describe_spare(),
                outage,
            ]);
        }

        sections.push(network_line(network, width));
        sections.push(align_columns(&lines, &mut Vec::new(), COMPACT_GAP));
        sections.push(wrap("", &conclude(&rows), 0, width));
    }

    if sections.is_empty() {
        return "No validators found.\n".to_owned();
    }
    sections.join("\n")
}

fn conclude(rows: &[Row]) -> String {
    match Tolerance::from_rows(rows) {
        Tolerance::Unknown => {
            "How many can fail is unknown. It takes a voting validator, and permission to get pods/proxy.".to_owned()
        }
        Tolerance::NoQuorum => "Too few validators vote to form a quorum.".to_owned(),
        Tolerance::Spare(0) => "No further validator can fail without stopping others.".to_owned(),
        Tolerance::Spare(count) => {
            format!("Any {count} of the voting validators can fail, and the others keep voting.")
        }
    }
}

/// Describes what would happen to the other validators if this validator went down.
fn describe_outage(row: &Row) -> String {
    let dependants = &row.stopped_without_it;
    if row.threshold.is_none() {
        return "?".to_owned();
    }
    if !row.votes {
        return "already not voting".to_owned();
    }

    let names: Vec<&str> = dependants.iter().take(MAX_NAMES_PER_CELL).map(String::as_str).collect();
    let names = names.join(", ");
    match dependants.len() {
        0 => "the others keep voting".to_owned(),
        // Validators outside the cluster may still satisfy the dependants' quorum sets.
        _ if row.can_fail.is_none() => format!("may stop: {names}"),
        count if count > MAX_NAMES_PER_CELL => format!("stop: {names} and {} more", count - MAX_NAMES_PER_CELL),
        _ => format!("stop: {names}"),
    }
}

/// Draws an arrow from each validator to each member of its quorum set. The arrow is red if the validator would stop
/// without that member.
fn render_graph(rows: &[Row]) -> String {
    let mut text = "digraph quorum {\n  node [shape=box, style=filled];\n".to_owned();

    for row in rows {
        let id = row.id();
        let color = if !row.votes {
            "tomato"
        } else if row.has_quorum == Some(false) {
            "orange"
        } else {
            "palegreen"
        };
        let label = match row.describe_threshold() {
            Some(threshold) => format!("{}\nneeds {threshold}", row.name),
            None => row.name.clone(),
        };
        let _ = writeln!(text, "  {id:?} [label={label:?}, fillcolor={color}];");

        for member in row.trusts.iter().filter(|member| **member != id) {
            let member_row = rows.iter().find(|other| other.id() == *member);
            let is_essential = member_row.is_some_and(|other| other.stopped_without_it.contains(&id));
            let style = if is_essential { " [color=red]" } else { "" };
            let _ = writeln!(text, "  {id:?} -> {member:?}{style};");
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
    use crate::controller::model::quorum_report::TrackedQuorumReport;
    use crate::controller::samples::{at, member, pod_mut, snapshot};
    use crate::core_config::QuorumSet;

    /// The validators in the cluster. Their names are also their public keys.
    const NAMES: [&str; 4] = ["a", "b", "c", "d"];

    /// Returns the rows and the warnings if each validator needs `threshold` of the `trusted` keys.
    fn analyse_network(threshold: usize, trusted: &[&str], not_voting: &[&str]) -> (Vec<Row>, Vec<String>) {
        analyse(&network_state(threshold, trusted, not_voting), &Reports::new())
    }

    fn network_state(threshold: usize, trusted: &[&str], not_voting: &[&str]) -> OperatorState {
        let set = Arc::new(QuorumSet {
            threshold,
            validators: trusted.iter().map(|key| (*key).to_owned()).collect(),
            inner: Vec::new(),
        });
        let validators = NAMES.iter().map(|name| {
            let mut validator = member(name, "10.0.0.1");
            validator.public_key = Some((*name).to_owned());
            validator.quorum_set = Some(Arc::clone(&set));
            pod_mut(&mut validator).voting_since = (!not_voting.contains(name)).then(|| at(10));
            validator
        });
        OperatorState {
            options: Options::default(),
            observed: snapshot(validators.collect()).into(),
            unread_slots_namespace: None,
        }
    }

    #[test]
    fn table_shows_one_spare_when_all_four_validators_vote() {
        let (rows, warnings) = analyse_network(3, &NAMES, &[]);

        assert_eq!(warnings, Vec::<String>::new());
        let table = render_table(&rows);
        assert!(
            table.contains("yes     3 of 4   1          the others keep voting"),
            "{table}"
        );
    }

    #[test]
    fn table_and_graph_show_who_would_stop_when_no_validator_is_spare() {
        let (rows, _) = analyse_network(3, &NAMES, &["d"]);

        let table = render_table(&rows);
        assert!(
            table.contains("3 of 4   0          stop: stellar/b, stellar/c"),
            "{table}"
        );
        assert!(
            table.contains("no      3 of 4   0          already not voting"),
            "{table}"
        );
        assert!(render_graph(&rows).contains("\"stellar/b\" -> \"stellar/a\" [color=red];"));
    }

    #[test]
    fn table_shows_stopped_when_too_few_validators_vote() {
        let (rows, _) = analyse_network(3, &NAMES, &["c", "d"]);

        let table = render_table(&rows);
        assert!(table.contains("3 of 4   stopped"), "{table}");
    }

    #[test]
    fn tolerance_is_known_only_if_all_members_are_in_sight() {
        for (trusted, not_voting, expected) in [
            (&NAMES[..], &[][..], Tolerance::Spare(1)),
            (&NAMES, &["d"], Tolerance::Spare(0)),
            (&NAMES, &["c", "d"], Tolerance::NoQuorum),
            (&["a", "b", "c", "partner"], &[], Tolerance::Unknown),
        ] {
            let (rows, _) = analyse_network(3, trusted, not_voting);

            assert_eq!(
                Tolerance::from_rows(&rows),
                expected,
                "{trusted:?} without {not_voting:?}"
            );
        }
    }

    #[test]
    fn tolerance_counts_the_outside_validators_that_are_heard() {
        let trusted = ["a", "b", "c", "d", "x", "y", "z"];

        for (case, missing, not_voting, expected) in [
            ("all vote", &[][..], &[][..], Tolerance::Spare(2)),
            ("one partner is missing", &["x"], &[], Tolerance::Spare(1)),
            ("two partners are missing", &["x", "y"], &[], Tolerance::Spare(0)),
            ("a partner and one of ours", &["x"], &["d"], Tolerance::Spare(0)),
            ("three are missing", &["x", "y"], &["d"], Tolerance::NoQuorum),
        ] {
            let state = network_state(5, &trusted, not_voting);
            let reporter = &state.observed.snapshot.validators[0];
            let report = TrackedQuorumReport {
                quorum_set: reporter.quorum_set.clone().unwrap(),
                missing: missing.iter().map(|key| (*key).to_owned()).collect(),
                returned_at: BTreeMap::new(),
                stale_since: None,
            };

            let (rows, _) = analyse(&state, &Reports::from([(reporter.uid.clone(), report)]));

            assert_eq!(Tolerance::from_rows(&rows), expected, "{case}");
            let is_needed = !rows[0].stopped_without_it.is_empty();
            assert_eq!(is_needed, expected == Tolerance::Spare(0), "{case}");
        }
    }

    #[test]
    fn two_disjoint_quorums_get_a_fork_warning() {
        let (_, warnings) = analyse_network(2, &NAMES, &[]);

        let expected = "testnet can fork, because stellar/a, stellar/b and, separately, stellar/c, stellar/d each form";
        assert!(warnings[0].starts_with(expected), "{warnings:?}");
    }

    /// The quorum set of a validator outside the cluster is unknown.
    #[test]
    fn no_fork_warning_or_spare_count_when_set_has_an_outside_validator() {
        let (rows, warnings) = analyse_network(2, &["a", "b", "c", "d", "partner"], &[]);

        assert_eq!(warnings, Vec::<String>::new());
        assert_eq!(rows[0].can_fail, None);
    }
}
