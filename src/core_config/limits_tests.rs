//! Tests the size limits on untrusted TOML: no syntax gets around them, and the largest real config fits.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::core_config::document::{parse_untrusted, write};

/// Repeats `piece`, replacing each `%` with the number of the repetition.
fn repeated(piece: &str, count: usize) -> String {
    (0..count)
        .map(|number| piece.replace('%', &number.to_string()))
        .collect()
}

fn count_tables(value: &Value) -> usize {
    match value {
        Value::Table(table) => 1 + table.values().map(count_tables).sum::<usize>(),
        Value::Array(items) => items.iter().map(count_tables).sum(),
        _ => 0,
    }
}

#[test]
fn text_with_too_many_tables_values_or_tokens_is_refused() {
    let long_dotted_key = format!("k%{}=1\n", ".a".repeat(70));

    // The limits are 5,000 tables, 30,000 values and 180,000 tokens. Each dot in a key opens a table.
    for (case, piece, count, exceeded_limit) in [
        ("long dotted keys", long_dotted_key.as_str(), 3300, "tables"),
        ("quoted dotted keys", "k% . 'a' . \"b\" = 1\n", 2600, "tables"),
        ("table headers", "[k%.a.b.c]\n", 1300, "tables"),
        ("array of tables", " \t[[k]]\r\n", 5001, "tables"),
        ("inline tables", "k%={a={b={}}}\n", 1700, "tables"),
        ("nested arrays", "k%=[[[[[[1]]]]]]\n", 4000, "values"),
        ("stray brackets", "] ", 100_000, "TOML tokens"),
    ] {
        let reason = check_text(&format!("[HISTORY]\n{}", repeated(piece, count))).expect_err(case);

        assert!(reason.contains(exceeded_limit), "{case}: {reason}");
    }
}

#[test]
fn deeply_nested_key_is_refused() {
    let error = parse_untrusted("coreConfig", &format!("a{}=1", ".a".repeat(MAX_PATH_DEPTH))).unwrap_err();

    assert!(error.to_string().contains("tables deep"), "{error}");
}

#[test]
fn config_with_1000_validators_is_within_limits() {
    // Dots in strings and comments must not count as tables.
    let validator = "# a.b.c.d.e.f\n[[HOME_DOMAINS]]\nHOME_DOMAIN = 'a.b.c.org'\nQUALITY = 'LOW'\n[[VALIDATORS]]\n\
                     NAME = 'v%'\nADDRESS = \"10.0.0.1\"\n[HISTORY.v%]\nget = 'curl a.b.c.org/{0} -o {1}'\n";

    parse_untrusted("quorumSet", &repeated(validator, 1000)).unwrap();
}

/// A line of TOML with a numbered key: a header or a value, dotted or not.
fn any_line() -> impl Strategy<Value = String> {
    let key = "k%( ?\\. ?(a|'\\.'|\"#\"|1)){0,9}";
    let value = Just("1".to_owned()).prop_recursive(4, 8, 2, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..3).prop_map(|items| format!("[{}]", items.join(",\n"))),
            ("a(\\.a){0,2}", inner).prop_map(|(key, value)| format!("{{{key}={value}}}")),
            Just("'''\n#'''".to_owned()),
        ]
    });
    prop_oneof![
        key.prop_map(|key| format!(" [{key}]\n")),
        key.prop_map(|key| format!("[[{key}]] # '\r\n")),
        (key, value).prop_map(|(key, value)| format!("{key}={value}\n")),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 48,
        rng_seed: RngSeed::Fixed(2026),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn accepted_text_stays_within_table_and_size_limits(line in any_line(), count in 1..4000_usize) {
        // Everything goes under `HISTORY`, so that the limit on top-level keys does not refuse the text.
        let text = format!("[HISTORY]\n{}", repeated(&line.replace("[k%", "[HISTORY.k%"), count));
        if check_text(&text).is_ok() {
            let table: Table = text.parse().unwrap();
            let written_bytes = check_table(&table).map_or(0, |()| write(&table).len());

            // Writing repeats each table's path in its header, so the text may grow.
            prop_assert!(written_bytes <= 2 * MAX_CONFIG_BYTES);
            // `count_tables` includes the root table, which the limit does not.
            prop_assert!(count_tables(&Value::Table(table)) <= MAX_TABLES + 1);
        }
    }
}
