//! Runs random histories on a real control plane, as a sample of what the simulation tests. A history is a sequence of
//! changes and faults, such as a new version or a lost pod.
//!
//! `make histories` takes about 90 s for each. `HISTORIES` sets their number, and `SEED` the first seed.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod history;
mod model;

use test_kit::random::Random;

#[tokio::test(flavor = "multi_thread")]
async fn random_histories_converge_without_concurrent_or_extra_restarts() {
    let env_number = |name: &str| {
        std::env::var(name)
            .ok()
            .map(|text| text.parse::<u64>().expect("a number"))
    };
    let first_seed = env_number("SEED").unwrap_or_else(test_kit::random::seed);
    let count = env_number("HISTORIES").unwrap_or(3);

    for seed in (0..count).map(|offset| first_seed.wrapping_add(offset)) {
        println!("SEED={seed}");
        history::run(&mut Random::new(seed)).await;
    }
}
