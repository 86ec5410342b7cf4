//! Tests: no syntax builds more than the limits allow, and the largest real config is within them.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::core_config::document::{parse_untrusted, write};

/// Repeats a piece, in which `%` is its number.
fn repeated(piece: &str, count: usize) -> String {
    (0..count)
        .map(|number| piece.replace('%', &number.to_string()))
        .collect()
}

fn tables(value: &Value) -> usize {
    match value {
        Value::Table(table) => 1 + table.values().map(tables).sum::<usize>(),
        Value::Array(items) => items.iter().map(tables).sum(),
        _ => 0,
    }
}

#[test]
fn each_way_to_make_tables_is_refused_before_the_parser_runs() {
    let dotted = format!("k%{}=1\n", ".a".repeat(70));
    for (piece, count, words) in [
        (dotted.as_str(), 3300, "tables"),
        ("k% . 'a' . \"b\" = 1\n", 2600, "tables"),
        ("[k%.a.b.c]\n", 1300, "tables"),
        (" \t[[k]]\r\n", 5001, "tables"),
        ("k%={a={b={}}}\n", 1700, "tables"),
        ("k%=[[[[[[1]]]]]]\n", 4000, "values"),
        ("] ", 100_000, "TOML tokens"),
    ] {
        let reason = check_text(&format!("[HISTORY]\n{}", repeated(piece, count))).unwrap_err();
        assert!(reason.contains(words), "{piece}: {reason}");
    }
}

#[test]
fn a_deep_path_is_refused() {
    let error = parse_untrusted("coreConfig", &format!("a{}=1", ".a".repeat(MAX_PATH_DEPTH))).unwrap_err();
    assert!(error.to_string().contains("tables deep"), "{error}");
}

#[test]
fn a_thousand_validators_with_dots_in_texts_and_comments_pass() {
    let validator = "# a.b.c.d.e.f\n[[HOME_DOMAINS]]\nHOME_DOMAIN = 'a.b.c.org'\nQUALITY = 'LOW'\n[[VALIDATORS]]\n\
                     NAME = 'v%'\nADDRESS = \"10.0.0.1\"\n[HISTORY.v%]\nget = 'curl a.b.c.org/{0} -o {1}'\n";
    parse_untrusted("quorumSet", &repeated(validator, 1000)).unwrap();
}

/// A line of TOML with a numbered key: a header or a value, dotted or not.
fn line() -> impl Strategy<Value = String> {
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
    fn a_text_that_passes_builds_no_more_tables_than_the_limit(line in line(), count in 1..4000_usize) {
        let text = format!("[HISTORY]\n{}", repeated(&line.replace("[k%", "[HISTORY.k%"), count));
        if check_text(&text).is_ok() {
            let table: Table = text.parse().unwrap();
            let written = check_table(&table).map_or(0, |()| write(&table).len());
            prop_assert!(written <= 2 * MAX_CONFIG_BYTES && tables(&Value::Table(table)) <= MAX_TABLES + 1);
        }
    }
}
