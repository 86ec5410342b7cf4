//! The settings that `peers` decides with: those of the operator that keeps the lists, and over them the flags that
//! were given. Pure.

use std::collections::{BTreeMap, BTreeSet};

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};

use crate::controller::Options;
use crate::controller::model::published_settings::{PublishedSettings, parse_spacing};
use crate::controller::observe::observed::Observed;

/// The options, and the flags among them that were given: all others come from the operator.
#[derive(Clone, Debug, Default)]
pub(crate) struct OptionOverrides {
    options: Options,
    /// Names of the given flags, without their dashes.
    given: BTreeSet<String>,
}

impl FromArgMatches for OptionOverrides {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Self::from_arg_matches_mut(&mut matches.clone())
    }

    fn from_arg_matches_mut(matches: &mut ArgMatches) -> Result<Self, clap::Error> {
        let is_given = |name: &&clap::Id| {
            let source = matches.value_source(name.as_str());
            matches!(source, Some(ValueSource::CommandLine | ValueSource::EnvVariable))
        };
        let given = matches.ids().filter(is_given);
        let given = given.map(|name| name.as_str().replace('_', "-")).collect();
        let options = Options::from_arg_matches_mut(matches)?;
        Ok(Self { options, given })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for OptionOverrides {
    fn augment_args(command: Command) -> Command {
        Options::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Options::augment_args_for_update(command)
    }
}

impl OptionOverrides {
    /// These options, with the given flags in place of theirs.
    fn over(&self, published: &Options) -> Options {
        let merge = || {
            let mut merged = serde_json::to_value(published)?;
            let own = serde_json::to_value(&self.options)?;
            for name in &self.given {
                if let Some(value) = own.get(name) {
                    merged[name] = value.clone();
                }
            }
            serde_json::from_value(merged)
        };
        merge().unwrap_or_else(|_: serde_json::Error| self.options.clone())
    }
}

/// What one operator watches, and its settings.
#[derive(Debug)]
pub(crate) struct OperatorState {
    pub(crate) options: Options,
    pub(crate) observed: Observed,
    /// The namespace of its operator, if its slots were not read.
    pub(crate) unread_slots: Option<String>,
}

/// Divides what was observed by the settings on the lists of each namespace: each operator decides about its own namespaces. A
/// namespace without a list goes with the others, as a new one does that an operator for the whole cluster watches. The
/// slots were read in the namespace `slots_in`; `None` where the user knows them to be everybody's.
pub(crate) fn split_by_operator(
    observed: &Observed,
    given: &OptionOverrides,
    slots_in: Option<&str>,
) -> Vec<OperatorState> {
    let mut of_namespaces: BTreeMap<&str, &str> = BTreeMap::new();
    for (id, list) in observed.snapshot.lists.iter().filter(|(_, list)| list.ours) {
        let settings = list.settings.as_deref();
        if let Some(settings) = settings.filter(|text| PublishedSettings::parse(text).is_some()) {
            of_namespaces.entry(&id.namespace).or_insert(settings);
        }
    }
    let most = most_frequent(of_namespaces.values().copied()).unwrap_or_default();
    let all: BTreeSet<&str> = of_namespaces.values().copied().chain([most]).collect();
    let part = |settings: &str| {
        let is_here = |namespace: &str| of_namespaces.get(namespace).copied().unwrap_or(most) == settings;
        let published = PublishedSettings::parse(settings);
        let operator = published.as_ref().map(|settings| settings.operator_namespace.clone());
        let unread_slots = operator.filter(|namespace| slots_in.is_some_and(|read| read != namespace));
        let mut observed = observed.clone();
        observed
            .roster
            .unlisted
            .retain(|one| is_here(&one.validator.id.namespace));
        observed.spacing = parse_spacing(settings);
        let part = &mut observed.snapshot;
        part.validators.retain(|validator| is_here(&validator.id.namespace));
        part.unreadable.retain(|node| is_here(&node.namespace));
        part.lists.retain(|id, _| is_here(&id.namespace));
        part.budgets.retain(|id, _| is_here(&id.namespace));
        if unread_slots.is_some() {
            part.slots.clear();
        }
        OperatorState {
            options: given.over(&published.map(|settings| settings.options).unwrap_or_default()),
            observed,
            unread_slots,
        }
    };
    all.into_iter().map(part).collect()
}

/// The text that occurs most often; of several the first one.
pub(crate) fn most_frequent<'a>(all: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for one in all {
        *counts.entry(one).or_default() += 1;
    }
    counts
        .into_iter()
        .rev()
        .max_by_key(|(_, count)| *count)
        .map(|(one, _)| one)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use clap::Parser;

    use super::*;
    use crate::controller::RestartMode;
    use crate::controller::model::snapshot::{SlotLease, Snapshot};
    use crate::controller::samples::{list_id, member, published, snapshot};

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
        assert_eq!(given(&[]).over(&operator()), operator());
        let merged = given(&["--restart", "changed", "--max-unavailable=2"]).over(&operator());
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
            let mut list = published(&[]);
            list.settings = Some(settings.clone());
            snapshot.lists.insert(list_id(namespace), list.into());
        }
        let parts = split_by_operator(&snapshot.into(), &given(&[]), Some("stellar"));
        let unread = parts
            .iter()
            .map(|part| (part.unread_slots.as_deref(), part.observed.snapshot.slots.len()));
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
                let namespaces: Vec<&str> = validators.map(|one| one.id.namespace.as_str()).collect();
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
        let mut list = published(&[]);
        list.settings = Some("{}".to_owned());
        snapshot.lists.insert(list_id("stellar"), list.into());
        assert_eq!(options(&snapshot), Options::default());
    }
}
