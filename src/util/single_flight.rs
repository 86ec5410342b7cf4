//! One reading for all who ask for it at the same time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use tokio::sync::Mutex;

/// A reading that several tasks need at once. Each gets one that began after it asked, so it is never too old. The
/// result is forgotten when nobody uses it any more.
#[derive(Debug)]
pub(crate) struct SingleFlight<T> {
    /// The number of readings that began.
    begun: AtomicU64,
    /// The number of the last one that ended, and what it found, if it ended well. Locked while one is under way.
    last: Mutex<(u64, Option<Weak<T>>)>,
}

impl<T> Default for SingleFlight<T> {
    fn default() -> Self {
        Self {
            begun: AtomicU64::new(0),
            last: Mutex::default(),
        }
    }
}

impl<T> SingleFlight<T> {
    /// The result of a reading that begins after this call: of `read`, or of another task's. If that one fails, all
    /// fail that wait for it, and only its own task has the error.
    pub(crate) async fn read<E>(&self, read: impl Future<Output = Result<T, E>>) -> Result<Arc<T>, Option<E>> {
        let asked = self.begun.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        if last.0 > asked {
            match &last.1 {
                None => return Err(None),
                Some(found) => {
                    if let Some(found) = found.upgrade() {
                        return Ok(found);
                    }
                }
            }
        }
        let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
        let found = read.await.map(Arc::new);
        *last = (number, found.as_ref().ok().map(Arc::downgrade));
        found.map_err(Some)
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
