//! The cost of one discovery cycle without its writes: caches → observation → plan, for groups with nothing left to do
//! and after one pod's address changes.

#![allow(clippy::unwrap_used, missing_docs)]
#![allow(clippy::disallowed_methods, reason = "a benchmark can call only the public adapters")]

mod groups;

use divan::Bencher;
use groups::{move_one, now, objects, options};
use stellar_k8s::controller::discovery::decide::make_plan;
use tikv_jemallocator::Jemalloc;

/// The same allocator as in the operator.
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

/// The numbers of validators in the group.
const SIZES: [usize; 3] = [10, 100, 1_000];

fn main() {
    divan::main();
}

/// An observation after one pod changed.
#[divan::bench(args = SIZES, sample_count = 30)]
fn observe(bencher: Bencher<'_, '_>, count: usize) {
    let mut objects = objects(count);
    objects.observe(now());
    bencher.bench_local(|| {
        move_one(&mut objects);
        objects.observe(now())
    });
}

#[divan::bench(args = SIZES, sample_count = 30)]
fn plan(bencher: Bencher<'_, '_>, count: usize) {
    let observed = objects(count).observe(now());
    let options = options();
    let plan = make_plan(&observed, &options);
    assert!(plan.lists.is_empty() && plan.records.is_empty(), "the group is at rest");
    bencher.bench_local(|| make_plan(&observed, &options));
}

/// A plan that writes a new peer list.
#[divan::bench(args = SIZES, sample_count = 30)]
fn plan_change(bencher: Bencher<'_, '_>, count: usize) {
    let mut objects = objects(count);
    move_one(&mut objects);
    let observed = objects.observe(now());
    let options = options();
    assert_eq!(make_plan(&observed, &options).lists.len(), 1);
    bencher.bench_local(|| make_plan(&observed, &options));
}
