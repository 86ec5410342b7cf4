//! Parses an explicit `[QUORUM_SET]`, and applies stellar-core's safety rules to a quorum set.
//!
//! The table has a `THRESHOLD_PERCENT` and a list of `VALIDATORS`. Any table nested inside it is an inner quorum set.

use toml::Value;

use super::Parser;
use super::table::{MAX_NESTING_DEPTH, QuorumSet, ThresholdLevel};
use crate::core_config::keys::describe_value;

const DEFAULT_THRESHOLD_PERCENT: usize = 67;

impl Parser<'_> {
    /// Parses the table at `location`, such as `QUORUM_SET.inner`, as stellar-core's `loadQset` does.
    ///
    /// Problems are added to the parser. Returns `None` if the set is empty or one of its members cannot be resolved.
    pub(super) fn parse_explicit_set(&mut self, location: &str, value: &Value, depth: usize) -> Option<QuorumSet> {
        let Some(table) = value.as_table() else {
            self.problems.push(format!(
                "{location} is {}: define a table under [{location}]",
                describe_value(value)
            ));
            return None;
        };
        if depth > MAX_NESTING_DEPTH {
            self.problems.push(format!(
                "{location} is nested more than {MAX_NESTING_DEPTH} levels deep: flatten it"
            ));
            return None;
        }

        let mut percent = DEFAULT_THRESHOLD_PERCENT;
        let mut set = QuorumSet::default();
        let mut is_complete = true;
        for (key, value) in table {
            match (key.as_str(), value) {
                ("THRESHOLD_PERCENT", Value::Integer(number)) if (1..=100).contains(number) => {
                    percent = usize::try_from(*number).unwrap_or(100);
                }
                ("THRESHOLD_PERCENT", other) => self.problems.push(format!(
                    "{location}: THRESHOLD_PERCENT is {}: use a whole number from 1 to 100",
                    describe_value(other)
                )),
                ("VALIDATORS", Value::Array(items)) => {
                    is_complete &= self.add_validators(location, items, &mut set);
                }
                ("VALIDATORS", other) => self.problems.push(format!(
                    "{location}: VALIDATORS is {}: use an array of public keys, such as [\"G…\", \"G…\"]",
                    describe_value(other)
                )),
                (_, Value::Table(_)) => match self.parse_explicit_set(&format!("{location}.{key}"), value, depth + 1) {
                    Some(inner) => set.inner.push(inner),
                    None => is_complete = false,
                },
                _ => self.report_unknown_key(
                    &format!("[{location}]"),
                    key,
                    "THRESHOLD_PERCENT, VALIDATORS and inner tables",
                ),
            }
        }

        if !is_complete {
            return None;
        }
        if set.entry_count() == 0 {
            self.problems
                .push(format!("{location} is empty: add VALIDATORS or inner tables"));
            return None;
        }

        set.threshold = QuorumSet::threshold(set.entry_count(), percent);
        Some(set)
    }

    /// Adds the validators in `items` to `set`. Returns `false` if a key or name could not be resolved.
    fn add_validators(&mut self, location: &str, items: &[Value], set: &mut QuorumSet) -> bool {
        let name_count = self.names.order.len();

        let mut is_complete = true;
        for item in items {
            let Some(text) = item.as_str() else {
                self.problems.push(format!(
                    "{location}: VALIDATORS holds {}: list the public keys as strings",
                    describe_value(item)
                ));
                continue;
            };
            match self.parse_node_id(location, text) {
                Some(key) => set.validators.push(key),
                None => is_complete = false,
            }
        }

        // An item such as `"G… alice"` defines the name `$alice`. Forget these names, because stellar-core reads tables
        // in no particular order, so other tables cannot rely on them.
        self.names.truncate(name_count);
        is_complete
    }

    /// Checks that the set tolerates enough failures and has a safe threshold, as stellar-core's `validateConfig` does.
    pub(crate) fn validate(&mut self, set: &QuorumSet, level: ThresholdLevel) {
        let entries = set.entry_count();
        let safe_threshold = set.safe_threshold(level);
        let blocking = set.min_failures_to_block();
        // `FAILURE_SAFETY` is the number of failures that the set must tolerate. The default, -1, means as many as
        // the lowest safe threshold allows.
        let failure_safety = match self.document.get("FAILURE_SAFETY").and_then(Value::as_integer) {
            None | Some(-1) => entries - safe_threshold,
            Some(number) => usize::try_from(number).unwrap_or(0),
        };

        // A set derived from `[[VALIDATORS]]` has no threshold that the user could change.
        let has_explicit_set = self.document.contains_key("QUORUM_SET");
        let advice_for_derived_set = "list more VALIDATORS or home domains";

        if failure_safety >= blocking {
            let tolerated = blocking.saturating_sub(1);
            let lower = if has_explicit_set {
                "lower THRESHOLD_PERCENT (67 is usual)"
            } else {
                advice_for_derived_set
            };
            self.problems.push(format!(
                "the quorum set stops when {blocking} of its validators fail, but FAILURE_SAFETY requires a tolerance \
                 of {failure_safety}: {lower}, or set FAILURE_SAFETY to {tolerated}"
            ));
        }

        if !self.allows_unsafe_quorum() {
            if failure_safety == 0 {
                self.problems.push(format!(
                    "stellar-core refuses a quorum set that tolerates no failure, and FAILURE_SAFETY is 0 for this \
                     set of {entries} entries: name at least 4 validators or organisations and leave FAILURE_SAFETY \
                     unset, or set UNSAFE_QUORUM=true to accept the risk of a halt"
                ));
            }
            if set.threshold < safe_threshold {
                let raise = if has_explicit_set {
                    "raise THRESHOLD_PERCENT (67 is usual)"
                } else {
                    advice_for_derived_set
                };
                self.problems.push(format!(
                    "the quorum set needs {} of its {entries} entries to agree, but {safe_threshold} is the safe \
                     minimum: {raise}, or set UNSAFE_QUORUM=true",
                    set.threshold
                ));
            }
        }

        let require_majority = !self.allows_unsafe_quorum();
        if let Some(problem) = set.sanity_problem(require_majority) {
            self.problems.push(problem);
        }
    }
}
