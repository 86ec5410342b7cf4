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
    async fn who_asks_during_a_reading_shares_the_next_one() {
        let together = SingleFlight::<Instant>::default();
        // The first one reads. Four ask meanwhile, and one after all others.
        let ask = async |after: u32| {
            sleep(SECOND * after / 10).await;
            let asked = Instant::now();
            let read = async {
                let began = Instant::now();
                sleep(SECOND).await;
                Ok::<_, ()>(began)
            };
            let began = together.read(read).await.unwrap();
            assert!(*began >= asked);
            // It is in use for a moment.
            sleep(SECOND / 10).await;
            *began
        };
        let (a, b, c, d, e, f) = tokio::join!(ask(0), ask(1), ask(2), ask(3), ask(4), ask(50));
        assert_eq!([b, c, d], [e; 3]);
        assert!(a < b && e < f);
    }

    #[tokio::test(start_paused = true)]
    async fn a_reading_fails_for_all_who_wait_for_it_and_for_no_other() {
        let together = SingleFlight::default();
        let ask = async |after: u32, answer: Result<u8, &'static str>| {
            sleep(SECOND * after / 10).await;
            let read = async {
                sleep(SECOND).await;
                answer
            };
            together.read(read).await.map(|found| *found)
        };
        // The second and the third ask during the first reading, the last one during theirs.
        let ends = tokio::join!(ask(0, Ok(1)), ask(5, Err("no answer")), ask(6, Ok(2)), ask(15, Ok(3)));
        assert_eq!(ends, (Ok(1), Err(Some("no answer")), Err(None), Ok(3)));
    }
}
