//! Paths of the project and of cargo's build results.

use std::path::{Path, PathBuf};

/// The root of the project.
pub fn root() -> &'static Path {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(3);
    root.expect("the kit is in tests/harness/kit")
}

/// The operator's binary: `STELLAR_OPERATOR_BIN`, or the one that cargo built with the running test. `CARGO_BIN_EXE_…`
/// exists only in the operator's own package.
pub fn operator_binary() -> PathBuf {
    std::env::var_os("STELLAR_OPERATOR_BIN").map_or_else(|| profile_directory().join("stellar-operator"), PathBuf::from)
}

/// A directory in which tests may write.
pub(crate) fn scratch_directory() -> PathBuf {
    let target = profile_directory()
        .parent()
        .expect("a profile is in the target directory")
        .to_owned();
    target.join("tmp")
}

/// The directory of cargo's profile, such as `target/debug`: the running test is below its `build`.
fn profile_directory() -> PathBuf {
    let test = std::env::current_exe().expect("the path of the test binary");
    let build = test.ancestors().find(|directory| directory.ends_with("build"));
    let profile = build.and_then(Path::parent);
    profile.expect("the test is below target/PROFILE/build").to_owned()
}
