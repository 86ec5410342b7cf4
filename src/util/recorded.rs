//! Loads recorded responses from Stellar's programs, for replay in tests.

/// Returns the contents of a file in `tests/data/stellar-27`.
pub(crate) fn recorded(name: &str) -> String {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/stellar-27");
    std::fs::read_to_string(format!("{directory}/{name}")).unwrap()
}
