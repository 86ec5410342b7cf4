//! Restarts a background task of the `history` sidecar after a panic.
//!
//! Exiting instead would make the validator's pod unready, although stellar-core itself is healthy.

use std::convert::Infallible;
use std::time::Duration;

use tracing::error;

const RESTART_DELAY: Duration = Duration::from_secs(20);

/// Runs the task that `start` creates, which never returns. If it panics, calls `on_panic` and later starts it again.
pub(super) async fn supervise<F>(name: &str, start: impl Fn() -> F, on_panic: impl Fn()) -> Infallible
where
    F: Future<Output = Infallible> + Send + 'static,
{
    loop {
        let Err(error) = tokio::spawn(start()).await;
        if error.is_panic() {
            error!(task = name, %error, "a background task panicked and will be restarted");
            on_panic();
        }
        tokio::time::sleep(RESTART_DELAY).await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn panicking_task_is_reported_and_restarted() {
        let reports = Cell::new(0);
        let task = supervise("test", || async { panic!("a bug") }, || reports.set(reports.get() + 1));

        let _ = tokio::time::timeout(RESTART_DELAY * 3 / 2, task).await;

        assert_eq!(reports.get(), 2);
    }
}
