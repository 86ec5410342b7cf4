//! Lets an expensive test run a few cases in `cargo test`, and all of them in CI.

const VARIABLE: &str = "STELLAR_TEST_EXHAUSTIVE";

/// Whether expensive tests run all their cases.
pub(crate) fn is_exhaustive() -> bool {
    std::env::var_os(VARIABLE).is_some()
}

/// The number of cases to run: `all` in an exhaustive run, and otherwise `few`.
pub(crate) fn case_count<T>(few: T, all: T) -> T {
    if is_exhaustive() { all } else { few }
}

#[test]
fn ci_runs_all_cases() {
    let script = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/.ci/run")).unwrap();

    assert!(script.contains(&format!("export {VARIABLE}=1\n")));
}
