//! Refuses the variables in `spec.env` with which Horizon or RPC exits at startup.
//!
//! A value from a Secret or a ConfigMap is unknown, and is accepted.

use serde::Deserialize as _;

use crate::admission::raw;
use crate::admission::verdict::Verdict;
use crate::crd::SorobanConfig;
use crate::kubernetes::field_error::FieldError;
use crate::util::json::Json;

/// Horizon's switches that exclude each other, from `ApplyFlags` in `internal/flags.go` of stellar/stellar-horizon.
const EXCLUSIVE_SWITCHES: [[&str; 2]; 2] = [
    ["BEHIND_CLOUDFLARE", "BEHIND_AWS_LOAD_BALANCER"],
    ["SKIP_TXMETA", "EMIT_VERBOSE_META"],
];

const DEFAULT_EVENTS_LIMIT: &str = "DEFAULT_EVENTS_LIMIT";

/// The variables for RPC's default and largest page of results.
const PAGE_LIMITS: [[&str; 2]; 2] = [
    ["DEFAULT_TRANSACTIONS_LIMIT", "MAX_TRANSACTIONS_LIMIT"],
    ["DEFAULT_LEDGERS_LIMIT", "MAX_LEDGERS_LIMIT"],
];
/// RPC's own values for both pairs, from `cmd/stellar-rpc/internal/config/options.go` of stellar/stellar-rpc.
const DEFAULT_PAGE_SIZE: i64 = 50;
const MAX_PAGE_SIZE: i64 = 200;

/// The variable that points RPC to a config file, which can change its settings too.
pub(super) const CONFIG_FILE_VARIABLE: &str = "SOROBAN_RPC_CONFIG_PATH";

pub(super) fn check_written(spec: &Json<'_>, verdict: &mut Verdict) {
    if spec["nodeType"] == "Horizon" {
        check_tls(spec, verdict);
        check_switches(spec, verdict);
    } else {
        check_limits_are_numbers(spec, verdict);
        check_events_limit(spec, verdict);
        check_page_limits(spec, verdict);
    }
}

/// Returns a variable of `spec.env` with its index.
pub(super) fn find<'a>(spec: &'a Json<'a>, name: &str) -> Option<(usize, &'a Json<'a>)> {
    raw::items(&spec["env"])
        .enumerate()
        .find(|(_, variable)| variable["name"] == name)
}

fn check_tls(spec: &Json<'_>, verdict: &mut Verdict) {
    let is_set = |name: &str| {
        find(spec, name)
            .is_some_and(|(_, variable)| !raw::text(&variable["value"]).is_empty() || !variable["valueFrom"].is_null())
    };

    if is_set("TLS_CERT") != is_set("TLS_KEY") {
        let message = "Horizon exits if only one of TLS_CERT and TLS_KEY is set: set both, or neither";
        verdict.error(FieldError::invalid("spec.env", message));
    }
}

fn check_switches(spec: &Json<'_>, verdict: &mut Verdict) {
    // These are the spellings that Go's `strconv.ParseBool` accepts.
    let is_on = |name: &str| {
        find(spec, name).is_some_and(|(_, variable)| {
            matches!(
                raw::text(&variable["value"]),
                "1" | "t" | "T" | "true" | "True" | "TRUE"
            )
        })
    };

    for [first, second] in EXCLUSIVE_SWITCHES {
        if is_on(first) && is_on(second) {
            let message = format!("Horizon exits if {first} and {second} are both true: remove one of the two");
            verdict.error(FieldError::invalid("spec.env", message));
        }
    }
}

fn check_limits_are_numbers(spec: &Json<'_>, verdict: &mut Verdict) {
    for name in PAGE_LIMITS.into_iter().flatten().chain([DEFAULT_EVENTS_LIMIT]) {
        let Some((index, variable)) = find(spec, name) else {
            continue;
        };

        let value = raw::text(&variable["value"]);
        // Kubernetes replaces `$(NAME)` with the value of another variable.
        let is_unknown = !variable["valueFrom"].is_null() || value.contains("$(");
        let is_number = !value.starts_with('+') && value.parse::<u64>().is_ok();
        if !is_unknown && !is_number {
            let message = format!("RPC exits if {name} is not a number: write only digits");
            verdict.error(FieldError::invalid(format!("spec.env[{index}].value"), message));
        }
    }
}

fn check_events_limit(spec: &Json<'_>, verdict: &mut Verdict) {
    // `readable::check` reports a config that fails to deserialise.
    let Ok(config) = SorobanConfig::deserialize(&spec["sorobanConfig"]) else {
        return;
    };
    let max = i64::from(config.max_events_per_request);

    // Without the variable, the operator chooses a default that fits.
    if let Some(default) = number(spec, DEFAULT_EVENTS_LIMIT, max)
        && default > max
    {
        let names = [DEFAULT_EVENTS_LIMIT, "spec.sorobanConfig.maxEventsPerRequest"];
        verdict.error(default_above_max(names, default, max));
    }
}

fn check_page_limits(spec: &Json<'_>, verdict: &mut Verdict) {
    if find(spec, CONFIG_FILE_VARIABLE).is_some() {
        return;
    }

    for names @ [default_name, max_name] in PAGE_LIMITS {
        if let Some(default) = number(spec, default_name, DEFAULT_PAGE_SIZE)
            && let Some(max) = number(spec, max_name, MAX_PAGE_SIZE)
            && default > max
        {
            verdict.error(default_above_max(names, default, max));
        }
    }
}

/// Returns a variable's number, `fallback` if the variable is absent, or `None` if the spec does not show the number.
fn number(spec: &Json<'_>, name: &str, fallback: i64) -> Option<i64> {
    match find(spec, name) {
        Some((_, variable)) => raw::text(&variable["value"]).parse().ok(),
        None => Some(fallback),
    }
}

fn default_above_max([default_name, max_name]: [&str; 2], default: i64, max: i64) -> FieldError {
    FieldError::invalid(
        "spec.env",
        format!(
            "{default_name} is {default} and {max_name} is {max}, but RPC exits if a default exceeds its maximum: \
             lower the first or raise the second"
        ),
    )
}
