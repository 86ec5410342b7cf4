//! Helpers that run `init` and read its files.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;

use super::InitArgs;

#[derive(Debug, Parser)]
struct CommandLine {
    #[command(flatten)]
    args: InitArgs,
}

pub(super) fn parse_args(directory: &Path, flags: &[&str]) -> Result<InitArgs, clap::Error> {
    let line = CommandLine::try_parse_from([&["init", &directory.to_string_lossy()], flags].concat())?;
    Ok(line.args)
}

/// Runs `init` with exactly these flags, and returns what it printed.
pub(super) fn run_init(directory: &Path, flags: &[&str]) -> anyhow::Result<String> {
    let mut out = Vec::new();
    assert_eq!(parse_args(directory, flags)?.run(&mut out)?, ExitCode::SUCCESS);
    Ok(String::from_utf8(out)?)
}

/// Undoes the wrapping of output, so that a test can look for a phrase.
pub(super) fn on_one_line(output: &str) -> String {
    output.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Returns the path and the text of each file directly in `directory`, sorted by path.
pub(super) fn read_files(directory: &Path) -> Vec<(PathBuf, String)> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> = paths
        .filter_map(|path| Some((path.clone(), fs::read_to_string(path).ok()?)))
        .collect();
    files.sort();
    files
}

pub(super) fn file_mode(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode()
}
