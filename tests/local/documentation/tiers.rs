//! Checks that no test program is forgotten. A tier is `make test`, `.ci/run` or `make test-all`, and its steps are
//! make targets.

use crate::{files, makefiles, read};

/// The only program that no tier has to run, because it just prints measurements.
const BENCHMARK: &str = "scale";

#[test]
fn some_tier_runs_every_test_program_that_cargo_test_skips() {
    let makefiles = makefiles();
    let scripts = makefiles.clone() + &read(".ci/run");
    let steps = steps_of_tiers(&scripts);
    let is_step = |rule: &&str| {
        let mut lines = rule.lines();
        lines.any(|line| line.split_once(':').is_some_and(|(target, _)| steps.contains(&target)))
    };
    let recipes: Vec<&str> = makefiles.split("\n\n").filter(is_step).collect();

    let manifest: toml::Table = read("Cargo.toml").parse().expect("TOML");
    for program in manifest["test"].as_array().expect("test programs") {
        let name = program["name"].as_str().expect("a name");
        let is_run = recipes.iter().any(|recipe| recipe.contains(&format!("--test {name}")));
        // Only `test = false` is ever written.
        let is_skipped_by_cargo = program.get("test").is_some();
        assert!(
            is_run || !is_skipped_by_cargo || name == BENCHMARK,
            "no step of a tier runs {name}"
        );
    }
}

/// Cargo does not search these folders, so a program without an entry would never run.
#[test]
fn every_test_program_is_listed_in_cargo_toml() {
    for file in files("tests").iter().filter(|file| is_test_program(file)) {
        assert!(
            read("Cargo.toml").contains(file),
            "Cargo.toml needs a [[test]] for {file}"
        );
    }
}

/// The make targets that `make test`, `.ci/run` and `make test-all` pass to the runner, except those that only build.
fn steps_of_tiers(scripts: &str) -> Vec<&str> {
    let mut steps = Vec::new();
    for line in scripts.lines() {
        let list = [
            "harness/run --no-summary ",
            "harness/run programs ",
            "SLOW_STEPS = ",
            "SLOW_STEPS += ",
        ]
        .iter()
        .find_map(|prefix| line.split_once(prefix));
        if let Some((_, list)) = list {
            steps.extend(list.split([' ', ',', ':']));
        }
    }
    steps.retain(|step| !step.starts_with("programs"));
    steps
}

/// Whether `file` is `tests/*/NAME.rs` or `tests/*/*/main.rs`.
fn is_test_program(file: &str) -> bool {
    match file.split('/').collect::<Vec<_>>()[..] {
        [_, _, name] => name.ends_with(".rs"),
        [_, _, _, name] => name == "main.rs",
        _ => false,
    }
}
