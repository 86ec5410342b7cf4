//! Runs child processes, such as stellar-core, psql and the user's archive commands.
//!
//! Until this program replaces itself with stellar-core, it is PID 1 of its container. It therefore has to forward
//! SIGTERM to the running child, and to reap orphaned processes.

use std::io::{self, BufRead as _, BufReader, Read};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, kill_process_group};

use super::host::{Host, Operation};
use crate::pod_messages::start::find_fatal_error;

const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Standard output beyond this size is discarded.
const MAX_STDOUT_BYTES: u64 = 1 << 20;
/// The exit code of a wrapper script that cannot find its program.
const NOT_FOUND_EXIT_CODE: i32 = 127;

/// How long a child may run.
pub(super) enum Until<'a> {
    /// Until it exits by itself.
    Exit,
    /// Until the timeout, when it is killed.
    Timeout(Duration),
    /// Until the function returns `true`, when the child is sent SIGTERM.
    Condition(&'a dyn Fn() -> bool),
}

/// The result of a child that ended with an exit code.
#[derive(Debug)]
pub(super) struct Output {
    pub(super) is_success: bool,
    /// The standard output, if the caller has piped it.
    pub(super) stdout: String,
    /// The last fatal error in stellar-core's log, if the caller has piped standard error.
    pub(super) fatal_error: Option<String>,
}

/// Runs a command in its own process group, and waits for it to end.
///
/// A timeout, a cancellation or death by a signal is an error rather than an unsuccessful [`Output`], because callers
/// draw conclusions from a failed command, such as that a file does not exist.
pub(super) fn run(host: &Host, operation: Operation, command: &mut Command, until: &Until<'_>) -> io::Result<Output> {
    host.check_cancelled(operation)?;
    let mut child = command.stdin(Stdio::null()).process_group(0).spawn()?;
    let stdout_pipe = child.stdout.take();
    let stderr_pipe = child.stderr.take();
    let has_pipes = stdout_pipe.is_some() || stderr_pipe.is_some();

    thread::scope(|scope| {
        let stdout_reader = scope.spawn(|| stdout_pipe.map(read_stdout));
        let stderr_reader = scope.spawn(|| stderr_pipe.and_then(forward_log));
        let status = wait(host, &mut child, until);

        // Surviving grandchildren would keep the pipes open, or carry on with an upload.
        if has_pipes || status.is_err() {
            let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
            child.wait()?;
        }
        let stdout = stdout_reader.join().ok().flatten();
        let fatal_error = stderr_reader.join().ok().flatten();
        reap_orphans();

        let status = status?;
        match status.code() {
            None => Err(io::Error::other(fatal_error.unwrap_or_else(|| status.to_string()))),
            Some(NOT_FOUND_EXIT_CODE) => Err(io::ErrorKind::NotFound.into()),
            Some(code) => Ok(Output {
                is_success: code == 0,
                stdout: stdout.transpose()?.unwrap_or_default(),
                fatal_error,
            }),
        }
    })
}

/// Polls the child until it exits or times out. Sends it SIGTERM once the condition is met or the start is cancelled.
fn wait(host: &Host, child: &mut Child, until: &Until<'_>) -> io::Result<ExitStatus> {
    let started_at = Instant::now();
    let mut sent_sigterm = false;
    loop {
        if let Some(status) = child.try_wait()? {
            host.check_cancelled(Operation::Wait)?;
            return Ok(status);
        }

        let should_stop = match until {
            Until::Timeout(limit) if started_at.elapsed() > *limit => return Err(io::ErrorKind::TimedOut.into()),
            Until::Condition(is_met) => !sent_sigterm && is_met(),
            Until::Exit | Until::Timeout(_) => false,
        };
        if !sent_sigterm && (should_stop || host.check_cancelled(Operation::Wait).is_err()) {
            kill_process(Pid::from_child(child), Signal::TERM)?;
            sent_sigterm = true;
        }

        thread::sleep(POLL_INTERVAL);
    }
}

fn read_stdout(mut pipe: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    pipe.by_ref().take(MAX_STDOUT_BYTES).read_to_end(&mut bytes)?;
    // Drain the rest, so that the child does not block on a full pipe.
    io::copy(&mut pipe, &mut io::sink())?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Copies the child's log to the container's log, and returns the last fatal error in it.
fn forward_log(pipe: impl Read) -> Option<String> {
    let mut fatal_error = None;
    for line in BufReader::new(pipe).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        eprintln!("{line}");
        if let Some(error) = find_fatal_error(&line) {
            fatal_error = Some(error.to_owned());
        }
    }
    fatal_error
}

fn reap_orphans() {
    while getpid().is_init() && matches!(rustix::process::wait(WaitOptions::NOHANG), Ok(Some(_))) {}
}
