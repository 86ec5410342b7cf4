//! Lets concurrent tasks share one expensive read without receiving stale data.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use tokio::sync::Mutex;

/// Coalesces concurrent reads of the same data.
///
/// A caller never gets the result of a read that started before its call. Callers that arrive during a read therefore
/// wait for it to finish, and share the next one.
#[derive(Debug)]
pub(crate) struct SingleFlight<T> {
    reads_started: AtomicU64,
    /// The most recently completed read. The lock is held while a read is in progress.
    last: Mutex<CompletedRead<T>>,
}

#[derive(Debug)]
struct CompletedRead<T> {
    /// Reads are numbered from 1, in the order in which they start.
    number: u64,
    /// `None` if the read failed. The reference is weak, so that the data is freed once no caller uses it.
    value: Option<Weak<T>>,
}

impl<T> Default for SingleFlight<T> {
    fn default() -> Self {
        Self {
            reads_started: AtomicU64::new(0),
            last: Mutex::new(CompletedRead { number: 0, value: None }),
        }
    }
}

impl<T> SingleFlight<T> {
    /// Returns the result of `read`, or of another task's read that started after this call.
    ///
    /// If a shared read fails, the task that ran it gets `Err(Some(error))` and the other tasks get `Err(None)`.
    pub(crate) async fn read<E>(&self, read: impl Future<Output = Result<T, E>>) -> Result<Arc<T>, Option<E>> {
        let started_before_call = self.reads_started.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;

        // Share a read that started while this task waited for the lock. If its data is already freed, read again.
        if last.number > started_before_call {
            let Some(value) = &last.value else {
                return Err(None);
            };
            if let Some(value) = value.upgrade() {
                return Ok(value);
            }
        }

        let number = self.reads_started.fetch_add(1, Ordering::SeqCst) + 1;
        let result = read.await.map(Arc::new);
        *last = CompletedRead {
            number,
            value: result.as_ref().ok().map(Arc::downgrade),
        };

        result.map_err(Some)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn callers_that_arrive_during_a_read_share_the_next_read() {
        let single_flight = SingleFlight::<Instant>::default();
        // Calls `read` after some tenths of a second. A read takes one second, and returns the time when it began.
        let read_at = async |tenths: u32| {
            sleep(SECOND * tenths / 10).await;
            let called = Instant::now();
            let read = async {
                let began = Instant::now();
                sleep(SECOND).await;
                Ok::<_, ()>(began)
            };
            let began = single_flight.read(read).await.unwrap();
            assert!(*began >= called);
            // Keep the result alive, so that the other callers can share it.
            sleep(SECOND / 10).await;
            *began
        };

        let (first, a, b, c, d, last) =
            tokio::join!(read_at(0), read_at(1), read_at(2), read_at(3), read_at(4), read_at(50));

        assert_eq!([a, b, c], [d; 3], "these four arrived during the first read");
        assert!(first < a && d < last);
    }

    #[tokio::test(start_paused = true)]
    async fn failed_read_fails_only_the_callers_that_share_it() {
        let single_flight = SingleFlight::default();
        let read_at = async |tenths: u32, result: Result<u8, &'static str>| {
            sleep(SECOND * tenths / 10).await;
            let read = async {
                sleep(SECOND).await;
                result
            };
            single_flight.read(read).await.map(|found| *found)
        };

        // Callers 2 and 3 arrive during the first read, and share the second. Caller 4 arrives during the second.
        let results = tokio::join!(
            read_at(0, Ok(1)),
            read_at(5, Err("no answer")),
            read_at(6, Ok(2)),
            read_at(15, Ok(3))
        );

        assert_eq!(results, (Ok(1), Err(Some("no answer")), Err(None), Ok(3)));
    }
}
