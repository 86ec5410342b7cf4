//! Reconstructs the options of the running operators, so that `peers` reaches the same decisions as they do.
//!
//! Each operator publishes its settings in an annotation on the peer lists that it writes. A cluster can have several
//! operators, so namespaces are grouped by that annotation. Flags passed to `peers` override the published values.

use std::collections::{BTreeMap, BTreeSet};

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};

use crate::controller::Options;
use crate::controller::model::published_settings::{PublishedSettings, parse_spacing};
use crate::controller::observe::observed::Observed;

/// The operator flags that the user set explicitly, on the command line or in the environment.
#[derive(Clone, Debug, Default)]
pub(crate) struct OptionOverrides {
    options: Options,
    /// The names of the flags that were set, without the leading `--`.
    explicit_flags: BTreeSet<String>,
}

impl FromArgMatches for OptionOverrides {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Self::from_arg_matches_mut(&mut matches.clone())
    }

    fn from_arg_matches_mut(matches: &mut ArgMatches) -> Result<Self, clap::Error> {
        let mut explicit_flags = BTreeSet::new();
        for id in matches.ids() {
            let source = matches.value_source(id.as_str());
            if matches!(source, Some(ValueSource::CommandLine | ValueSource::EnvVariable)) {
                explicit_flags.insert(id.as_str().replace('_', "-"));
            }
        }

        let options = Options::from_arg_matches_mut(matches)?;
        Ok(Self {
            options,
            explicit_flags,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for OptionOverrides {
    fn augment_args(command: Command) -> Command {
        // Few users override the operator's flags, so only the long help lists them.
        let run_command = Options::augment_args(Command::new("run"));
        Options::augment_args(command).mut_args(|flag| {
            let is_operator_flag = run_command.get_arguments().any(|other| other.get_id() == flag.get_id());
            if is_operator_flag {
                flag.hide_short_help(true)
            } else {
                flag
            }
        })
    }

    fn augment_args_for_update(command: Command) -> Command {
        Options::augment_args_for_update(command)
    }
}

impl OptionOverrides {
    /// Returns the published options with the user's flags applied on top.
    fn apply_to(&self, published: &Options) -> Options {
        self.merge_as_json(published).unwrap_or_else(|_| self.options.clone())
    }

    /// Merges field by field, which works because the serialised field names are the same as the flag names.
    fn merge_as_json(&self, published: &Options) -> serde_json::Result<Options> {
        let mut merged = serde_json::to_value(published)?;
        let overrides = serde_json::to_value(&self.options)?;

        for flag in &self.explicit_flags {
            if let Some(value) = overrides.get(flag) {
                merged[flag] = value.clone();
            }
        }
        serde_json::from_value(merged)
    }
}

/// The inputs to one operator's plan: its options, and the objects in its namespaces.
#[derive(Debug)]
pub(crate) struct OperatorState {
    pub(crate) options: Options,
    pub(crate) observed: Observed,
    /// The operator's namespace, if the slots that it keeps there were not read.
    pub(crate) unread_slots_namespace: Option<String>,
}

/// Divides the observed objects among the operators that manage them.
///
/// `slots_namespace` is where the observed slots were read from. Pass `None` if they apply to every operator.
pub(crate) fn split_by_operator(
    observed: &Observed,
    overrides: &OptionOverrides,
    slots_namespace: Option<&str>,
) -> Vec<OperatorState> {
    let by_namespace = settings_by_namespace(observed);
    // A namespace has no settings until its first peer list is written. Assume that it belongs to the operator with the
    // most namespaces.
    let fallback = most_frequent(by_namespace.values().copied()).unwrap_or_default();
    let distinct_settings: BTreeSet<&str> = by_namespace.values().copied().chain([fallback]).collect();

    let mut operators = Vec::new();
    for settings in distinct_settings {
        let mut operator_objects = observed.clone();
        // `--rollout-spacing` is published in the same annotation, but is not a field of `Options`.
        operator_objects.spacing = parse_spacing(settings);
        retain_namespaces(&mut operator_objects, |namespace| {
            by_namespace.get(namespace).copied().unwrap_or(fallback) == settings
        });

        let published = PublishedSettings::parse(settings);
        let mut unread_slots_namespace = None;
        if let Some(published) = &published
            && slots_namespace.is_some_and(|namespace| namespace != published.operator_namespace)
        {
            // The observed slots belong to another operator.
            operator_objects.snapshot.slots.clear();
            unread_slots_namespace = Some(published.operator_namespace.clone());
        }

        let options = published.map(|published| published.options).unwrap_or_default();
        operators.push(OperatorState {
            options: overrides.apply_to(&options),
            observed: operator_objects,
            unread_slots_namespace,
        });
    }
    operators
}

/// Returns the first valid settings annotation in each namespace.
fn settings_by_namespace(observed: &Observed) -> BTreeMap<&str, &str> {
    let mut by_namespace = BTreeMap::new();
    for (id, peer_list) in &observed.snapshot.lists {
        if peer_list.is_managed()
            && let Some(settings) = peer_list.settings.as_deref()
            && PublishedSettings::parse(settings).is_some()
        {
            by_namespace.entry(id.namespace.as_str()).or_insert(settings);
        }
    }
    by_namespace
}

fn retain_namespaces(observed: &mut Observed, keep: impl Fn(&str) -> bool) {
    // `unlisted` has the user-managed nodes that are on no peer list, such as watchers.
    observed
        .roster
        .unlisted
        .retain(|node| keep(&node.validator.id.namespace));

    let snapshot = &mut observed.snapshot;
    snapshot.validators.retain(|validator| keep(&validator.id.namespace));
    snapshot.unreadable.retain(|node| keep(&node.namespace));
    snapshot.lists.retain(|id, _| keep(&id.namespace));
    snapshot.budgets.retain(|id, _| keep(&id.namespace));
}

/// Returns the most frequent value. Ties go to the value that sorts first.
pub(crate) fn most_frequent<'a>(values: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for value in values {
        *counts.entry(value).or_default() += 1;
    }

    // `max_by_key` returns the last of several maxima, hence the reversal.
    counts
        .into_iter()
        .rev()
        .max_by_key(|(_, count)| *count)
        .map(|(value, _)| value)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use clap::Parser;

    use super::*;
    use crate::controller::RestartMode;
    use crate::controller::model::snapshot::{SlotLease, Snapshot};
    use crate::controller::samples::{list_id, member, published_list, snapshot};

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        options: OptionOverrides,
    }

    fn given(flags: &[&str]) -> OptionOverrides {
        Line::parse_from([&["peers"], flags].concat()).options
    }

    fn operator() -> Options {
        Options {
            restart: RestartMode::Unlinked,
            min_ready: Duration::from_secs(7),
            ..Options::default()
        }
    }

    #[test]
    fn a_given_flag_goes_before_the_setting_of_the_operator() {
        assert_eq!(given(&[]).apply_to(&operator()), operator());
        let merged = given(&["--restart", "changed", "--max-unavailable=2"]).apply_to(&operator());
        assert_eq!(merged.restart, RestartMode::Changed, "given, though it is the default");
        assert_eq!((merged.max_unavailable, merged.min_ready), (2, Duration::from_secs(7)));
    }

    #[test]
    fn each_operator_decides_about_its_own_namespaces() {
        let validators = ["a", "b", "c", "new"].map(|namespace| {
            let mut validator = member("validator", "10.0.0.1");
            validator.id.namespace = namespace.to_owned();
            validator
        });
        let mut snapshot = snapshot(validators.into());
        snapshot.slots.insert("network".to_owned(), SlotLease::default());
        let settings = |operator_namespace: &str, options: Options| PublishedSettings {
            operator_namespace: operator_namespace.to_owned(),
            options,
        };
        let whole_cluster = settings("stellar", operator()).to_annotation();
        let own = settings("b", Options::default()).to_annotation();
        for (namespace, settings) in [("a", &whole_cluster), ("b", &own), ("c", &whole_cluster)] {
            let mut list = published_list(&[]);
            list.settings = Some(settings.clone());
            snapshot.lists.insert(list_id(namespace), list.into());
        }
        let parts = split_by_operator(&snapshot.into(), &given(&[]), Some("stellar"));
        let unread = parts.iter().map(|part| {
            (
                part.unread_slots_namespace.as_deref(),
                part.observed.snapshot.slots.len(),
            )
        });
        let unread: BTreeSet<_> = unread.collect();
        assert_eq!(
            unread,
            BTreeSet::from([(None, 1), (Some("b"), 0)]),
            "each has its own slots"
        );
        let mut found: Vec<_> = parts
            .iter()
            .map(|part| {
                let validators = part.observed.snapshot.validators.iter();
                let namespaces: Vec<&str> = validators.map(|validator| validator.id.namespace.as_str()).collect();
                (part.options.restart == RestartMode::Unlinked, namespaces)
            })
            .collect();
        found.sort();
        assert_eq!(found, [(false, vec!["b"]), (true, vec!["a", "c", "new"])]);
    }

    #[test]
    fn without_a_list_the_defaults_decide() {
        let mut snapshot = snapshot(vec![member("a", "10.0.0.1")]);
        let options = |snapshot: &Snapshot| {
            let parts = split_by_operator(&snapshot.clone().into(), &given(&[]), Some("stellar"));
            assert_eq!(parts.len(), 1);
            parts[0].options.clone()
        };
        assert_eq!(options(&snapshot), Options::default());
        let mut list = published_list(&[]);
        list.settings = Some("{}".to_owned());
        snapshot.lists.insert(list_id("stellar"), list.into());
        assert_eq!(options(&snapshot), Options::default());
    }
}
