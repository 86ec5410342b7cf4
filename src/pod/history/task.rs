//! Keeps the background work of the sidecar running. The process must not end: its validator would not be Ready.

use std::convert::Infallible;
use std::time::Duration;

use tracing::error;

const AFTER_PANIC: Duration = Duration::from_secs(20);

/// Runs a task, and after a panic calls `report` and starts it again.
pub(super) async fn supervise<F>(name: &str, start: impl Fn() -> F, report: impl Fn()) -> Infallible
where
    F: Future<Output = Infallible> + Send + 'static,
{
    loop {
        let Err(error) = tokio::spawn(start()).await;
        if error.is_panic() {
            error!(task = name, %error, "a task has failed, and starts again");
            report();
        }
        tokio::time::sleep(AFTER_PANIC).await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_panic_is_reported_and_the_task_starts_again() {
        let reports = Cell::new(0);
        let task = supervise("test", || async { panic!("a bug") }, || reports.set(reports.get() + 1));
        let _ = tokio::time::timeout(AFTER_PANIC * 3 / 2, task).await;
        assert_eq!(reports.get(), 2);
    }
}
