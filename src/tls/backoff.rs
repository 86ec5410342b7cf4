//! Paces the loops that maintain the webhook's certificate.
//!
//! After a successful round, a loop sleeps until there is more work. After a failure, it retries with exponential
//! backoff. An error that repeats is logged only the first time.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use tracing::{error, info};

use crate::metrics::Metrics;
use crate::util::error_chain;

/// The maximum delay after a failure, unless the configured interval is longer.
const MAX_DELAY: Duration = Duration::from_secs(30);

pub(super) struct Backoff {
    /// The minimum delay between rounds.
    pub(super) interval: Duration,
    metrics: Arc<Metrics>,
    /// The number of consecutive failed rounds.
    failures: u32,
    last_error: Option<String>,
}

impl Backoff {
    pub(super) fn new(interval: Duration, metrics: Arc<Metrics>) -> Self {
        Self {
            interval,
            metrics,
            failures: 0,
            last_error: None,
        }
    }

    /// Logs the `result` of a round of `activity`, and waits until the next round should begin.
    ///
    /// After a success, this also waits for `next_change` to complete.
    pub(super) async fn wait<T, E: Error>(
        &mut self,
        activity: &str,
        result: Result<T, E>,
        next_change: impl Future<Output = ()>,
    ) {
        match result {
            Ok(_) => {
                if self.last_error.take().is_some() {
                    info!("{activity}: works again");
                }
                self.failures = 0;

                tokio::join!(tokio::time::sleep(self.interval), next_change);
            }
            Err(error) => {
                let text = error_chain::on_one_line(&error);
                if self.last_error.as_ref() != Some(&text) {
                    error!("{activity}: {text}");
                }
                self.last_error = Some(text);
                self.metrics.certificate_failed();

                self.failures = self.failures.saturating_add(1);
                let factor = 2_u32.saturating_pow(self.failures.min(10));
                let wait = self.interval.saturating_mul(factor);
                tokio::time::sleep(wait.min(MAX_DELAY.max(self.interval))).await;
            }
        }
    }
}
