//! The answers of Stellar's programs that tests replay.

/// A file of `tests/data/stellar-27`.
pub(crate) fn recorded(name: &str) -> String {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/stellar-27");
    std::fs::read_to_string(format!("{directory}/{name}")).unwrap()
}
