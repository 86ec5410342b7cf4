//! Waits for a condition.

use std::io::Write;
use std::time::{Duration, Instant};

/// Time limit for one change on an idle machine.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(90);
/// Each wait may take this many times as long, so that a busy machine fails no test.
pub const TIMEOUT_FACTOR: u32 = 3;
/// How often a condition is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Longer on real nodes (`STELLAR_NODE_DIR` is set), where most checks start kubectl and the pods need the CPU.
const POLL_INTERVAL_ON_NODES: Duration = Duration::from_secs(1);
/// How often a long wait prints what it waits for. `tests/harness/run` kills a step that prints nothing for 600 s, and
/// the test could then print neither its failure nor the operator's log.
const REMINDER_INTERVAL: Duration = Duration::from_secs(240);

/// Polls `probe` until it returns a value. Fails the test after `timeout` times [`TIMEOUT_FACTOR`].
///
/// `what` completes the sentence "waiting for …".
pub async fn wait_for<T>(what: &str, timeout: Duration, mut probe: impl AsyncFnMut() -> Option<T>) -> T {
    let start = Instant::now();
    let timeout = timeout * TIMEOUT_FACTOR;
    let mut next_reminder = REMINDER_INTERVAL;
    let interval = std::env::var_os("STELLAR_NODE_DIR").map_or(POLL_INTERVAL, |_| POLL_INTERVAL_ON_NODES);

    loop {
        // A request without a response must not hang the test.
        let remaining = timeout.saturating_sub(start.elapsed()).max(POLL_INTERVAL);
        if let Ok(Some(found)) = tokio::time::timeout(remaining, probe()).await {
            return found;
        }
        assert!(
            start.elapsed() < timeout,
            "timed out after {timeout:?} waiting for {what}"
        );
        if start.elapsed() >= next_reminder {
            // The harness would hold back what `eprintln!` writes until the test ends.
            let _ = writeln!(std::io::stderr(), "still waiting for {what}, after {next_reminder:?}");
            next_reminder += REMINDER_INTERVAL;
        }
        tokio::time::sleep(interval).await;
    }
}

/// Runs a future to completion from synchronous code inside the runtime.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(future))
}
