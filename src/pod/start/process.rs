//! Child processes. This program is process 1 until its `exec`, so it passes SIGTERM on and reaps orphans.

use std::io::{self, BufRead as _, BufReader, Read};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, kill_process_group};

use super::host::{Host, Operation};
use crate::ledger::start::find_fatal_error;

/// Interval between two looks at a child.
const PERIOD: Duration = Duration::from_millis(5);
/// Most bytes of an answer that are kept.
const LARGEST: u64 = 1 << 20;
/// The exit code of a wrapper that does not find its program.
const NOT_FOUND: i32 = 127;

/// When a child that still runs is ended.
pub(super) enum Until<'a> {
    Exit,
    /// It is killed then.
    Timeout(Duration),
    /// It gets SIGTERM once this holds.
    Condition(&'a dyn Fn() -> bool),
}

/// A child that has ended by itself. One that was killed has answered nothing, and is an error.
#[derive(Debug)]
pub(super) struct Output {
    pub(super) is_success: bool,
    /// Its standard output, if that was piped.
    pub(super) stdout: String,
    /// The line with which stellar-core ended, if its log was piped.
    pub(super) fatal_error: Option<String>,
}

pub(super) fn run(host: &Host, call: Operation, command: &mut Command, until: &Until<'_>) -> io::Result<Output> {
    host.check_cancelled(call)?;
    let mut child = command.stdin(Stdio::null()).process_group(0).spawn()?;
    let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
    let has_pipes = stdout.is_some() || stderr.is_some();
    thread::scope(|scope| {
        let (answer, log) = (scope.spawn(|| stdout.map(read)), scope.spawn(|| stderr.and_then(relay)));
        let status = wait(host, &mut child, until);
        // Its own children would keep the pipes open, or go on with an upload.
        if has_pipes || status.is_err() {
            let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
            child.wait()?;
        }
        let (answer, fatal) = (answer.join().ok().flatten(), log.join().ok().flatten());
        reap_orphans();
        let status = status?;
        match status.code() {
            None => Err(io::Error::other(fatal.unwrap_or_else(|| status.to_string()))),
            Some(NOT_FOUND) => Err(io::ErrorKind::NotFound.into()),
            Some(code) => Ok(Output {
                is_success: code == 0,
                stdout: answer.transpose()?.unwrap_or_default(),
                fatal_error: fatal,
            }),
        }
    })
}

fn wait(host: &Host, child: &mut Child, until: &Until<'_>) -> io::Result<ExitStatus> {
    let (begin, mut is_told) = (Instant::now(), false);
    loop {
        if let Some(status) = child.try_wait()? {
            return host.check_cancelled(Operation::Wait).map(|()| status);
        }
        let is_over = match until {
            Until::Timeout(limit) if begin.elapsed() > *limit => return Err(io::ErrorKind::TimedOut.into()),
            Until::Condition(holds) => !is_told && holds(),
            Until::Exit | Until::Timeout(_) => false,
        };
        if !is_told && (is_over || host.check_cancelled(Operation::Wait).is_err()) {
            kill_process(Pid::from_child(child), Signal::TERM)?;
            is_told = true;
        }
        thread::sleep(PERIOD);
    }
}

fn read(mut pipe: impl Read) -> io::Result<String> {
    let mut answer = Vec::new();
    pipe.by_ref().take(LARGEST).read_to_end(&mut answer)?;
    io::copy(&mut pipe, &mut io::sink())?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

/// Copies a log to that of the container, and returns its last fatal line.
fn relay(pipe: impl Read) -> Option<String> {
    let mut fatal = None;
    for line in BufReader::new(pipe).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        eprintln!("{line}");
        fatal = find_fatal_error(&line).map(str::to_owned).or(fatal);
    }
    fatal
}

fn reap_orphans() {
    while getpid().is_init() && matches!(rustix::process::wait(WaitOptions::NOHANG), Ok(Some(_))) {}
}
