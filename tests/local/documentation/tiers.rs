//! Each test belongs to a tier.

use crate::{files, makefiles, read};

/// Prints figures and promises nothing: `make scale` is a benchmark.
const BENCHMARK: &str = "scale";

#[test]
fn a_tier_runs_each_test_program_that_cargo_test_leaves_out() {
    let makefile = makefiles();
    let tiers = makefile
        .lines()
        .filter_map(|line| line.strip_prefix("STEPS_OF_")?.split_once(" = "));
    let steps: Vec<&str> = tiers.flat_map(|(_, steps)| steps.split([' ', ',', ':'])).collect();
    let is_step = |rule: &&str| {
        let mut lines = rule.lines();
        lines.any(|line| line.split_once(':').is_some_and(|(target, _)| steps.contains(&target)))
    };
    let recipes: Vec<&str> = makefile.split("\n\n").filter(is_step).collect();

    let manifest: toml::Table = read("Cargo.toml").parse().expect("TOML");
    for program in manifest["test"].as_array().expect("test programs") {
        let name = program["name"].as_str().expect("a name");
        let is_run = recipes.iter().any(|recipe| recipe.contains(&format!("--test {name}")));
        let is_left_out = program.get("test").is_some();
        assert!(
            is_run || !is_left_out || name == BENCHMARK,
            "no step of a tier runs {name}"
        );
    }
    // Cargo does not search these folders, so a program without an entry would never run.
    for file in files("tests").iter().filter(|file| is_test_program(file)) {
        assert!(
            read("Cargo.toml").contains(file),
            "Cargo.toml needs a [[test]] for {file}"
        );
    }
}

fn is_test_program(file: &str) -> bool {
    match file.split('/').collect::<Vec<_>>()[..] {
        [_, _, name] => name.ends_with(".rs"),
        [_, _, _, name] => name == "main.rs",
        _ => false,
    }
}
