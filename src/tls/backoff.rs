//! The waits between rounds of certificate upkeep. After a success they last until something changes. They grow after
//! errors; each error is logged once.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use tracing::{error, info};

use crate::metrics::Metrics;
use crate::util::error_chain;

/// Longest wait after errors.
const MAX_DELAY: Duration = Duration::from_secs(30);

pub(super) struct Backoff {
    /// The shortest wait.
    pub(super) interval: Duration,
    metrics: Arc<Metrics>,
    failures: u32,
    last: Option<String>,
}

impl Backoff {
    pub(super) fn new(interval: Duration, metrics: Arc<Metrics>) -> Self {
        Self {
            interval,
            metrics,
            failures: 0,
            last: None,
        }
    }

    /// Waits for the next round; after a success until `rest` completes.
    pub(super) async fn wait<T, E: Error>(
        &mut self,
        doing: &str,
        result: Result<T, E>,
        rest: impl Future<Output = ()>,
    ) {
        match result {
            Ok(_) => {
                if self.last.take().is_some() {
                    info!("{doing}: works again");
                }
                self.failures = 0;
                tokio::join!(tokio::time::sleep(self.interval), rest);
            }
            Err(error) => {
                let text = error_chain::on_one_line(&error);
                if self.last.as_ref() != Some(&text) {
                    error!("{doing}: {text}");
                }
                self.last = Some(text);
                self.metrics.certificate_failed();
                self.failures = self.failures.saturating_add(1);
                let factor = 2_u32.saturating_pow(self.failures.min(10));
                let wait = self.interval.saturating_mul(factor);
                tokio::time::sleep(wait.min(MAX_DELAY.max(self.interval))).await;
            }
        }
    }
}
