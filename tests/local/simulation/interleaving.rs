//! Runs the operator's executor with writes that take different times.

use std::sync::Mutex;

use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::{Plan, Write, execute};

/// The writes of a plan in the order in which they take effect. The seed decides how long each takes.
pub(crate) fn writes(plan: &Plan, seed: u64) -> Vec<Write<'_>> {
    let (done, state) = (Mutex::new(Vec::new()), Mutex::new(seed));
    let delay = |most: u64| -> BoxFuture<'_, ()> {
        let mut state = state.lock().unwrap();
        // Knuth's generator of MMIX.
        *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let turns = (*state >> 33) % most;
        Box::pin(async move {
            for _ in 0..turns {
                tokio::task::yield_now().await;
            }
        })
    };
    let write = |write| {
        delay(4)
            .map({
                let done = &done;
                move |()| done.lock().unwrap().push(write)
            })
            .boxed()
    };
    futures::executor::block_on(execute(plan, delay(16), &write));
    done.into_inner().unwrap()
}
