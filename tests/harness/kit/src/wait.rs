//! Waits for a condition.

use std::io::Write;
use std::time::{Duration, Instant};

/// Time limit for one change on an idle machine.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(90);
/// Each wait may take this many times as long, so that a busy machine fails no test.
pub const TIMEOUT_FACTOR: u32 = 3;
/// How often a condition is checked.
const POLL: Duration = Duration::from_millis(200);
/// The same on real nodes, where most checks start kubectl and the pods need the processors.
const POLL_ON_NODES: Duration = Duration::from_secs(1);
/// How often a long wait says what it waits for. `tests/harness/run` ends a step that is silent for 600 s, and the test could
/// then print neither its reason nor the operator's log.
const REMINDER: Duration = Duration::from_secs(240);

/// Waits until `probe` returns a value, and returns it. Fails the test if that takes far longer than `timeout`.
pub async fn wait_for<T>(what: &str, timeout: Duration, mut probe: impl AsyncFnMut() -> Option<T>) -> T {
    let (start, timeout) = (Instant::now(), timeout * TIMEOUT_FACTOR);
    let mut next_reminder = REMINDER;
    let pause = std::env::var_os("STELLAR_NODE_DIR").map_or(POLL, |_| POLL_ON_NODES);
    loop {
        // A request without an answer must not hang the test.
        let left = timeout.saturating_sub(start.elapsed()).max(POLL);
        if let Ok(Some(found)) = tokio::time::timeout(left, probe()).await {
            return found;
        }
        assert!(start.elapsed() < timeout, "waited {timeout:?} in vain for {what}");
        if start.elapsed() >= next_reminder {
            // The harness would hold back what `eprintln!` writes until the test ends.
            let _ = writeln!(std::io::stderr(), "still waiting for {what}, after {next_reminder:?}");
            next_reminder += REMINDER;
        }
        tokio::time::sleep(pause).await;
    }
}

/// Waits for the answer to a request in a function that is not async.
pub(crate) fn at_once<T>(answer: impl Future<Output = T>) -> T {
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(answer))
}
