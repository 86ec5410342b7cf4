//! Alert rules and dashboard: promtool accepts the rules, and each alert fires when it should. This needs no cluster.
//!
//! A test of the module `metrics` checks that they use only exported metrics.

use std::collections::BTreeSet;
use std::fs;

use serde_json::{Value, json};

use crate::rendering::{manifest_path, run};

const RULES: &str = "monitoring/rules.yaml";
const RULE_TESTS: &str = "monitoring/rules_test.yaml";

fn rules() -> Vec<Value> {
    let rules: Value = serde_saphyr::from_str(&fs::read_to_string(manifest_path(RULES)).unwrap()).unwrap();
    rules["groups"][0]["rules"].as_array().unwrap().clone()
}

fn alert_names() -> BTreeSet<String> {
    rules()
        .iter()
        .map(|rule| rule["alert"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn promtool_accepts_the_rules() {
    run(
        "promtool",
        ["check", "rules", "--lint-fatal", "--lint=all", &manifest_path(RULES)],
    )
    .expect_success("promtool check rules");
}

#[test]
fn alert_rules_pass_their_promtool_tests() {
    run("promtool", ["test", "rules", &manifest_path(RULE_TESTS)]).expect_success("promtool test rules");
}

#[test]
fn each_alert_is_tested_both_firing_and_not_firing() {
    let tests: Value = serde_saphyr::from_str(&fs::read_to_string(manifest_path(RULE_TESTS)).unwrap()).unwrap();
    let tested_alerts = |fires: bool| -> BTreeSet<String> {
        let all = tests["tests"].as_array().unwrap().iter();
        all.flat_map(|test| test["alert_rule_test"].as_array().unwrap())
            .filter(|case| case["exp_alerts"].as_array().unwrap().is_empty() != fires)
            .map(|case| case["alertname"].as_str().unwrap().to_owned())
            .collect()
    };

    assert_eq!(tested_alerts(true), alert_names(), "alerts tested as firing");
    assert_eq!(tested_alerts(false), alert_names(), "alerts tested as not firing");
}

#[test]
fn each_alert_links_to_its_section_of_operations_md() {
    let operations = fs::read_to_string(manifest_path("../docs/operations.md")).unwrap();
    // The anchor of a heading of one word is that word in lower case.
    let headings = operations.lines().filter_map(|line| line.strip_prefix("### "));
    let sections: BTreeSet<String> = headings
        .map(|heading| format!("docs/operations.md#{}", heading.to_lowercase()))
        .collect();

    for rule in rules() {
        let alert = rule["alert"].as_str().unwrap();
        let runbook = rule["annotations"]["runbook_url"].as_str().unwrap_or_default();
        let names_the_alert = runbook.ends_with(&format!("#{}", alert.to_lowercase()));
        assert!(names_the_alert && sections.contains(runbook), "{alert}: {runbook:?}");
    }
}

#[test]
fn each_dashboard_panel_has_a_description_and_valid_queries() {
    let dashboard: Value =
        serde_json::from_str(&fs::read_to_string(manifest_path("monitoring/dashboard.json")).unwrap()).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    assert!(panels.len() > 5);

    let mut queries = Vec::new();
    for panel in panels.iter().filter(|panel| panel["type"] != "row") {
        let description = panel["description"].as_str().unwrap_or_default();
        assert!(!description.is_empty(), "{} has no description", panel["title"]);
        let targets = panel["targets"].as_array().unwrap();
        assert!(!targets.is_empty(), "{} has no query", panel["title"]);

        for target in targets {
            let expression = target["expr"].as_str().unwrap();
            // Each query must filter by a dashboard variable. A validator's metrics have no label for the install.
            let is_operator_metric = expression.contains("stellar_operator_");
            let variable = if is_operator_metric { "$install" } else { "$namespace" };
            assert!(expression.contains(variable), "{} ignores {variable}", panel["title"]);
            // Replace Grafana's variables, which PromQL does not know.
            let expression = expression.replace("$namespace", ".*").replace("$install", ".*");
            queries.push(json!({ "record": format!("query_{}", queries.len()), "expr": expression }));
        }
    }

    // Check the queries as recording rules, because Debian's promtool has no command that parses a single query.
    let file = tempfile::NamedTempFile::new().unwrap();
    let rules = json!({ "groups": [{ "name": "dashboard", "rules": queries }] });
    fs::write(&file, rules.to_string()).unwrap();
    run("promtool", ["check", "rules", file.path().to_str().unwrap()]).expect_success(&rules.to_string());
}
