//! Runs this program again under valgrind, and reads the cost of each *part*: the code between two calls of [`mark`].

use std::collections::BTreeSet;
use std::process::Command;
use std::{env, fs, io, thread};

use anyhow::{Context as _, bail, ensure};

/// The function of the C library that [`mark`] calls. callgrind writes a file and resets its counts at each call.
const MARK: &str = "sched_yield";
/// The functions of the C library that allocate.
const ALLOCATE: [&str; 5] = ["malloc", "calloc", "realloc", "aligned_alloc", "posix_memalign"];

/// The cost of one part.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Cost {
    pub(crate) instructions: u64,
    pub(crate) allocations: u64,
}

/// Ends one part of the counted program and starts the next.
pub(crate) fn mark() {
    thread::yield_now();
}

/// The cost of each part between two marks, for a run of this program with these arguments.
pub(crate) fn parts(arguments: &[&str]) -> anyhow::Result<Vec<Cost>> {
    let directory = tempfile::tempdir()?;
    let out = directory.path().join("out");
    let options = [
        "--tool=callgrind".to_owned(),
        format!("--dump-before={MARK}"),
        format!("--callgrind-out-file={}", out.display()),
    ];
    valgrind(&options, arguments)?;
    // `out.1` has what ran before the first mark, `out` what ran after the last.
    let files = (2..).map(|number| out.with_extension(number.to_string()));
    files
        .take_while(|file| file.exists())
        .map(|file| cost(&fs::read_to_string(file)?))
        .collect()
}

/// The instructions of a whole run.
pub(crate) fn whole(arguments: &[&str]) -> anyhow::Result<u64> {
    let options = ["--tool=callgrind", "--callgrind-out-file=/dev/null"].map(str::to_owned);
    number_after(&valgrind(&options, arguments)?, "Collected :")
}

/// The bytes that a whole run allocates. callgrind does not see the size of an allocation.
pub(crate) fn allocated_bytes(arguments: &[&str]) -> anyhow::Result<u64> {
    let options = ["--tool=dhat", "--dhat-out-file=/dev/null"].map(str::to_owned);
    number_after(&valgrind(&options, arguments)?, "Total:")
}

fn number_after(output_text: &str, label: &str) -> anyhow::Result<u64> {
    let found = output_text.lines().find_map(|line| line.split_once(label));
    let (_, rest) = found.with_context(|| format!("valgrind counted nothing: {output_text}"))?;
    let number = rest.split_whitespace().next().unwrap_or_default();
    Ok(number.replace(',', "").parse()?)
}

/// Reads a callgrind output file: the total instructions, and the number of calls to allocating functions.
///
/// A function is named only at its first mention: `cfn=(7) malloc`, later `cfn=(7)`. The line after a called
/// function has the number of calls.
fn cost(text: &str) -> anyhow::Result<Cost> {
    let mut cost = Cost::default();
    let mut allocating = BTreeSet::new();
    let mut called = "";
    for line in text.lines() {
        let Some((key, value)) = line.split_once('=') else {
            if let Some(sum) = line.strip_prefix("summary: ") {
                cost.instructions = sum.parse()?;
            }
            continue;
        };
        match key {
            "fn" | "cfn" => {
                let (id, name) = value.split_once(' ').unwrap_or((value, ""));
                if ALLOCATE.contains(&name) {
                    allocating.insert(id);
                }
                called = id;
            }
            "calls" if allocating.contains(called) => {
                let count = value.split(' ').next().unwrap_or_default();
                cost.allocations += count.parse::<u64>()?;
            }
            _ => {}
        }
    }
    Ok(cost)
}

/// Runs this program under valgrind; returns what valgrind prints.
fn valgrind(options: &[String], arguments: &[&str]) -> anyhow::Result<String> {
    let mut command = Command::new("valgrind");
    // Clear the caller's environment, because its size moves the stack.
    command
        .env_clear()
        .args(options)
        .arg(env::current_exe()?)
        .args(arguments);
    if let Some(path) = env::var_os("PATH") {
        command.env("PATH", path);
    }
    let output = match command.output() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            bail!("valgrind is missing: apt-get install valgrind")
        }
        output => output.context("valgrind")?,
    };
    let output_text = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.success(), "valgrind failed: {output_text}");
    Ok(output_text)
}
