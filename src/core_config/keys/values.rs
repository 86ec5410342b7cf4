//! Checks the value of a single config key.
//!
//! The *key table* lists the config keys of each stellar-core release, and a `Keys` value names the version to check
//! against. A [`Row`] of that table gives the expected type and range. Some keys have further rules, which mirror the
//! stellar-core functions named in the comments.

use stellar_strkey::ed25519::PublicKey;
use toml::Value;

use super::table::{Kind, Row};
use super::{describe_value, invariants, is_upper_snake_case};
use crate::core_config::problems::Problems;
use crate::core_config::version::Release;
use crate::core_config::{Keys, address};
use crate::kubernetes::names::edit_distance;

/// The values of `OperationType` in Stellar's XDR.
const OPERATIONS: [&str; 27] = [
    "CREATE_ACCOUNT",
    "PAYMENT",
    "PATH_PAYMENT_STRICT_RECEIVE",
    "MANAGE_SELL_OFFER",
    "CREATE_PASSIVE_SELL_OFFER",
    "SET_OPTIONS",
    "CHANGE_TRUST",
    "ALLOW_TRUST",
    "ACCOUNT_MERGE",
    "INFLATION",
    "MANAGE_DATA",
    "BUMP_SEQUENCE",
    "MANAGE_BUY_OFFER",
    "PATH_PAYMENT_STRICT_SEND",
    "CREATE_CLAIMABLE_BALANCE",
    "CLAIM_CLAIMABLE_BALANCE",
    "BEGIN_SPONSORING_FUTURE_RESERVES",
    "END_SPONSORING_FUTURE_RESERVES",
    "REVOKE_SPONSORSHIP",
    "CLAWBACK",
    "CLAWBACK_CLAIMABLE_BALANCE",
    "SET_TRUST_LINE_FLAGS",
    "LIQUIDITY_POOL_DEPOSIT",
    "LIQUIDITY_POOL_WITHDRAW",
    "INVOKE_HOST_FUNCTION",
    "EXTEND_FOOTPRINT_TTL",
    "RESTORE_FOOTPRINT",
];
const SOROBAN_OPERATIONS: [&str; 3] = ["INVOKE_HOST_FUNCTION", "EXTEND_FOOTPRINT_TTL", "RESTORE_FOOTPRINT"];
const FIRST_SOROBAN_RELEASE: Release = Release::new(20, 0, 0);

/// The upper bound for a floating-point key that has no bound in the table. It exists for the flood rates, which
/// stellar-core multiplies by a ledger's operations to get a 64-bit integer (`getMaxResourcesToFloodThisPeriod`).
const MAX_RATE: f64 = 9.2e18;

/// Checks a value against `rows`, the definitions that its key may have in this version, from oldest to newest.
///
/// The value is valid if any definition accepts it. Otherwise, the problems under the newest definition are returned.
pub(super) fn problems(rows: &[Row], value: &Value, version: Keys) -> Vec<String> {
    let mut problems = Vec::new();
    for row in rows {
        problems = problems_for_row(row, value, version);
        if problems.is_empty() {
            break;
        }
    }
    problems
}

fn problems_for_row(row: &Row, value: &Value, version: Keys) -> Vec<String> {
    let key = row.name;
    if matches!(value, Value::Float(number) if !is_readable(*number)) {
        return vec![format!(
            "{key} is {value}, which is out of range for a 64-bit floating-point number: use a number within that \
             range"
        )];
    }

    let min = row.min.unwrap_or(i64::MIN);
    let max = row.max.unwrap_or(i64::MAX);
    let expected = match (row.kind, value) {
        // The value has the right type and range.
        (Kind::Bool, Value::Boolean(_)) | (Kind::Text, Value::String(_)) | (Kind::Ignored | Kind::Tables, _) => {
            return Vec::new();
        }
        (Kind::Int, Value::Integer(number)) if (min..=max).contains(number) => return integer_problems(key, *number),
        (Kind::Double, number) if as_double(number).is_some_and(|number| is_double_in_range(number, row)) => {
            return Vec::new();
        }
        (Kind::Texts | Kind::Operations, Value::Array(items)) if items.iter().all(Value::is_str) => {
            return string_list_problems(row, items, version);
        }
        (Kind::Ints, Value::Array(items)) if items.iter().all(|item| is_integer_in_range(item, min, max)) => {
            return Vec::new();
        }

        // Otherwise, describe what stellar-core expects.
        (Kind::Bool, _) => "true or false".to_owned(),
        (Kind::Int, _) => format!("a whole number from {min} to {max}"),
        (Kind::Double, _) => match row.max {
            Some(max) => format!("a number above {min} and at most {max}"),
            None => format!("a number above {min} and at most {MAX_RATE:e}"),
        },
        (Kind::Text, _) => "a string in double quotes".to_owned(),
        (Kind::Texts | Kind::Operations, _) => "an array of strings, such as [\"…\", \"…\"]".to_owned(),
        (Kind::Ints, _) => format!("an array of whole numbers from {min} to {max}"),
    };

    vec![format!("{key} is {}: use {expected}", describe_value(value))]
}

/// Returns `true` if stellar-core's TOML parser can read the number. Its `std::stod` throws on overflow and on
/// subnormals.
fn is_readable(number: f64) -> bool {
    number.is_normal() || number == 0.0
}

/// Reads a double. stellar-core also accepts an integer in its place, which here must fit in 32 bits.
fn as_double(value: &Value) -> Option<f64> {
    match value {
        Value::Float(number) => Some(*number),
        Value::Integer(number) => integer_to_double(*number),
        _ => None,
    }
}

fn integer_to_double(number: i64) -> Option<f64> {
    i32::try_from(number).ok().map(f64::from)
}

fn is_double_in_range(number: f64, row: &Row) -> bool {
    let exclusive_min = row.min.and_then(integer_to_double);
    let max = row.max.and_then(integer_to_double).unwrap_or(MAX_RATE);
    exclusive_min.is_none_or(|min| number > min) && number <= max
}

fn is_integer_in_range(value: &Value, min: i64, max: i64) -> bool {
    value.as_integer().is_some_and(|number| (min..=max).contains(&number))
}

/// Applies the rules for particular integer keys that go beyond a range.
fn integer_problems(key: &str, number: i64) -> Vec<String> {
    let expected = match key {
        // See `validateAndLogConfig`.
        "BUCKETLIST_DB_INDEX_PAGE_SIZE_EXPONENT" if number != 0 && !(8..=31).contains(&number) => "0, or from 8 to 31",
        "HISTOGRAM_WINDOW_SIZE" if 300 % number.max(1) != 0 => {
            "a number that divides 300 evenly, such as 30, 60, 100 or 300"
        }
        // The minimum is 2 more than stellar-core's `MAX_OPS_PER_TX`, which is 100.
        "MAX_DEX_TX_OPERATIONS_IN_TX_SET" if (1..=101).contains(&number) => "0, or at least 102",
        _ => return Vec::new(),
    };
    vec![format!("{key} is {number}: use {expected}")]
}

/// Checks the strings in a list of addresses, invariants, accounts or operation types.
fn string_list_problems(row: &Row, items: &[Value], version: Keys) -> Vec<String> {
    let key = row.name;
    let strings = items.iter().filter_map(Value::as_str);
    let problems: Problems = match key {
        "KNOWN_PEERS" | "PREFERRED_PEERS" => strings.filter_map(address::problem).collect(),
        "INVARIANT_CHECKS" => invariants::problems(&strings.collect::<Vec<_>>(), version)
            .into_iter()
            .collect(),
        "FILTERED_G_ADDRESSES" => strings.filter_map(account_problem).collect(),
        _ if row.kind == Kind::Operations => strings.filter_map(|name| operation_problem(name, version)).collect(),
        _ => Problems::default(),
    };

    problems
        .into_vec()
        .into_iter()
        .map(|problem| format!("{key}: {problem}"))
        .collect()
}

/// Checks the name of an operation type, as `readXdrEnumArray` does. A newer version may know more names.
fn operation_problem(name: &str, version: Keys) -> Option<String> {
    let is_too_new = version.is_before(FIRST_SOROBAN_RELEASE) && SOROBAN_OPERATIONS.contains(&name);
    let is_known = OPERATIONS.contains(&name) && !is_too_new;
    if is_known || (!version.is_fully_known() && is_upper_snake_case(name)) {
        return None;
    }

    let max_typos = 2;
    let upper = name.to_ascii_uppercase();
    let suggestion = OPERATIONS
        .iter()
        .find(|known| edit_distance(known, &upper, max_typos).is_some());
    let advice = match suggestion {
        Some(suggestion) if !is_too_new => format!("did you mean {suggestion}?"),
        _ => "use an OperationType of that version, such as PAYMENT".to_owned(),
    };
    Some(format!(
        "{version} knows no operation {name:?} and would not start: {advice}"
    ))
}

/// Checks an account ID, as `KeyUtils::fromStrKey<PublicKey>` does.
fn account_problem(text: &str) -> Option<String> {
    let error = PublicKey::from_string(text).err()?;
    Some(format!(
        "an entry is not an account ID: use the account's public key (G followed by 55 characters): {error}"
    ))
}

/// Returns the file that this key makes stellar-core read at startup (`ApplicationImpl::initialize`).
pub(super) fn required_file<'a>(key: &str, value: &'a Value) -> Option<&'a str> {
    if key != "PATH_TO_PROTOCOL_23_CORRUPTION_FILE" {
        return None;
    }
    value.as_str().filter(|path| !path.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core_config::keys::problems;

    #[test]
    fn value_of_correct_type_and_range_is_accepted() {
        let config = "TARGET_PEER_CONNECTIONS=8\nMAX_ADDITIONAL_PEER_CONNECTIONS=-1\nFLOOD_OP_RATE_PER_LEDGER=1\n\
                      COMMANDS=['ll?level=info']\nLOG_COLOR=true\nPREFERRED_PEERS=['a:1']\n\
                      FLOOD_ARB_TX_DAMPING_FACTOR=1.0\nLOADGEN_BYTE_COUNT_FOR_TESTING=[0, 4294967295]\n\
                      BACKGROUND_EVICTION_SCAN='x'";

        for (key, value) in &config.parse::<toml::Table>().unwrap() {
            assert_eq!(problems(key, value, Keys::of("26.1.0")), [""; 0], "{key}");
        }
    }

    #[test]
    fn value_of_wrong_type_or_out_of_range_is_refused() {
        let config = "TARGET_PEER_CONNECTIONS=0\nMAX_PENDING_CONNECTIONS=65536\nFLOOD_OP_RATE_PER_LEDGER=0.0\n\
                      FLOOD_ARB_TX_DAMPING_FACTOR=1.1\nCOMMANDS='ll'\nLOG_COLOR='true'\nPREFERRED_PEERS=['::1']\n\
                      WORKER_THREADS=1\nINVARIANT_CHECKS=[1]\nLOADGEN_BYTE_COUNT_FOR_TESTING=[4294967296]";

        for (key, value) in &config.parse::<toml::Table>().unwrap() {
            assert_eq!(problems(key, value, Keys::of("26.1.0")).len(), 1, "{key}");
            // `Keys::Listed` accepts what any release accepts, and old releases allow a single worker thread.
            let expected_count = usize::from(key != "WORKER_THREADS");
            assert_eq!(problems(key, value, Keys::Listed).len(), expected_count, "{key}");
        }
    }

    #[test]
    fn float_is_refused_when_negative_too_large_or_too_small() {
        for (number, is_accepted) in [
            ("9e18", true),
            ("2.3e-308", true),
            ("1e19", false),
            ("1e308", false),
            ("1e-310", false),
            ("-1", false),
            ("inf", false),
            ("nan", false),
        ] {
            let document: toml::Table = format!("FLOOD_OP_RATE_PER_LEDGER={number}").parse().unwrap();

            let problems = problems(
                "FLOOD_OP_RATE_PER_LEDGER",
                &document["FLOOD_OP_RATE_PER_LEDGER"],
                Keys::of("26.1.0"),
            );

            assert_eq!(problems.is_empty(), is_accepted, "{number}: {problems:?}");
        }
    }
}
