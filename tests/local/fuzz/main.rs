//! Fuzzes the admission webhook's `mutate` and `validate`: no input may cause a panic, or a response that breaks the
//! rules in `invariants`. Most inputs derive from reviews captured from a real API server.
//!
//! `STELLAR_FUZZ_INPUTS` sets the number of inputs, and `STELLAR_FUZZ_SEED` repeats a run. A failing input is shrunk,
//! and its body is written to a file.

#![allow(clippy::expect_used)]

mod edits;
mod inputs;
mod invariants;
mod user_managed;
mod values;

use std::fmt::{Display, Write as _};
use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

use inputs::Body;
use invariants::{Outcome, check_invariants};
use kube::ResourceExt as _;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestError, TestRng, TestRunner};
use serde_json::Value;
use stellar_k8s::admission::context::{Context, NoContext};
use stellar_k8s::admission::reviewer::Rules;
use stellar_k8s::crd::StellarNode;

const DEFAULT_INPUTS: usize = 4000;
/// The inputs are divided into this many parts on every machine, so that a seed means the same inputs everywhere.
const THREADS: usize = 8;
const MAX_SHRINK_ITERATIONS: u32 = 2000;

/// A generator of request bodies, and the check for their responses.
struct Source {
    name: &'static str,
    inputs: fn() -> BoxedStrategy<Body>,
    check: fn(&Rules, &[u8]) -> Result<Outcome, TestCaseError>,
    /// This source's share of all inputs, in tenths.
    tenths: usize,
    min_percent: MinPercent,
}

/// The minimum percentage of inputs with each [`Outcome`]. A source that falls below generates mostly garbage.
struct MinPercent {
    readable: usize,
    patched: usize,
    denied: usize,
    patched_and_allowed: usize,
}

const SOURCES: [Source; 4] = [
    Source {
        name: "labelled",
        inputs: user_managed::inputs,
        check: user_managed::check_invariants,
        tenths: 1,
        min_percent: MinPercent {
            readable: 100,
            patched: 40,
            denied: 5,
            patched_and_allowed: 20,
        },
    },
    Source {
        name: "bytes",
        inputs: inputs::bytes,
        check: check_invariants,
        tenths: 1,
        min_percent: MinPercent {
            readable: 0,
            patched: 0,
            denied: 0,
            patched_and_allowed: 0,
        },
    },
    Source {
        name: "damaged",
        inputs: inputs::damaged,
        check: check_invariants,
        tenths: 3,
        min_percent: MinPercent {
            readable: 25,
            patched: 8,
            denied: 2,
            patched_and_allowed: 6,
        },
    },
    Source {
        name: "edited",
        inputs: edits::edited,
        check: check_invariants,
        tenths: 5,
        min_percent: MinPercent {
            readable: 70,
            patched: 20,
            denied: 10,
            patched_and_allowed: 12,
        },
    },
];

/// A context with the StellarNodes of the captured reviews.
struct CapturedNodes(Vec<StellarNode>);

impl CapturedNodes {
    fn load() -> Self {
        let object = |(_, body): (String, Body)| {
            let review: Value = serde_json::from_slice(&body.0).expect("JSON");
            serde_json::from_value(review["request"]["object"].clone()).ok()
        };
        let nodes: Vec<StellarNode> = inputs::captured_reviews().into_iter().filter_map(object).collect();
        assert!(nodes.len() >= 8, "only {} StellarNodes", nodes.len());
        Self(nodes)
    }
}

impl Context for CapturedNodes {
    fn node(&self, namespace: &str, name: &str) -> Option<StellarNode> {
        let is_match = |node: &&StellarNode| node.namespace().as_deref() == Some(namespace) && node.name_any() == name;
        self.0.iter().find(is_match).cloned()
    }

    fn each_validator(&self, namespace: &str, visit: &mut dyn FnMut(&StellarNode)) {
        let is_match = |node: &&StellarNode| {
            node.namespace().as_deref() == Some(namespace) && node.spec.validator_config.is_some()
        };
        self.0.iter().filter(is_match).for_each(visit);
    }
}

/// The number of inputs with each outcome.
#[derive(Default)]
struct Counts {
    inputs: AtomicUsize,
    readable: AtomicUsize,
    patched: AtomicUsize,
    denied: AtomicUsize,
    warned: AtomicUsize,
    /// These inputs test that an accepted review is still accepted after its patch.
    patched_and_allowed: AtomicUsize,
}

impl Counts {
    fn add(&self, outcome: Outcome) {
        let count = |counter: &AtomicUsize, applies: bool| counter.fetch_add(usize::from(applies), Ordering::Relaxed);
        count(&self.inputs, true);
        count(&self.readable, outcome.readable);
        count(&self.patched, outcome.patched);
        count(&self.denied, outcome.denied);
        count(&self.warned, outcome.warned);
        count(&self.patched_and_allowed, outcome.patched && !outcome.denied);
    }

    fn all(&self) -> [usize; 6] {
        let counters = [
            &self.inputs,
            &self.readable,
            &self.patched,
            &self.denied,
            &self.warned,
            &self.patched_and_allowed,
        ];
        counters.map(|counter| counter.load(Ordering::Relaxed))
    }

    /// Returns a message for each outcome that was too rare.
    fn rare_outcomes(&self, min_percent: &MinPercent) -> Vec<String> {
        let [inputs, readable, patched, denied, _, patched_and_allowed] = self.all();
        [
            ("readable", readable, min_percent.readable),
            ("patched", patched, min_percent.patched),
            ("denied", denied, min_percent.denied),
            (
                "patched and allowed",
                patched_and_allowed,
                min_percent.patched_and_allowed,
            ),
        ]
        .into_iter()
        .filter(|(_, found, percent)| found * 100 < inputs * percent)
        .map(|(what, found, percent)| format!("{found} of {inputs} are {what}, less than {percent} %"))
        .collect()
    }
}

fn env_number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(
        text.parse()
            .expect("STELLAR_FUZZ_INPUTS and STELLAR_FUZZ_SEED are numbers"),
    )
}

fn table_row(label: &str, cells: [impl Display; 6]) -> String {
    let mut row = format!("{label:10}");
    for cell in cells {
        let _ = write!(row, "{cell:>10}");
    }
    row
}

#[test]
fn fuzzed_requests_cause_no_panic_and_get_valid_responses() {
    let inputs = env_number("STELLAR_FUZZ_INPUTS").map_or(DEFAULT_INPUTS, |inputs| inputs as usize);
    let seed = env_number("STELLAR_FUZZ_SEED").unwrap_or_else(|| RandomState::new().build_hasher().finish());
    let rules = [
        Rules::new(Arc::new(NoContext)),
        Rules::new(Arc::new(CapturedNodes::load())),
    ];

    let started = Instant::now();
    let mut table = vec![table_row(
        "",
        ["inputs", "readable", "patched", "denied", "warned", "both"],
    )];
    let mut totals = [0; 6];
    let mut problems = Vec::new();
    for (index, source) in SOURCES.iter().enumerate() {
        let counts = Counts::default();
        let share = (inputs * source.tenths).div_ceil(10);
        problems.extend(fuzz_source(source, &rules, share, [seed, index as u64], &counts));
        if problems.is_empty() {
            problems = counts.rare_outcomes(&source.min_percent);
        }

        table.push(table_row(source.name, counts.all()));
        for (total, count) in totals.iter_mut().zip(counts.all()) {
            *total += count;
        }
    }

    table.push(table_row("all", totals));
    eprintln!(
        "{}\nboth: patched and allowed; {:.1} s, STELLAR_FUZZ_SEED={seed}",
        table.join("\n"),
        started.elapsed().as_secs_f64()
    );

    let [tried, ..] = totals;
    assert!(problems.is_empty(), "{}\nSTELLAR_FUZZ_SEED={seed}", problems.join("\n"));
    assert!(tried >= inputs, "only {tried} of {inputs} inputs were tried");
}

/// Checks `inputs` inputs from `source`, each against one of the two `rules`. Returns the failure messages.
///
/// `seed` is the seed of the run and the index of the source. `rules` is without and with [`CapturedNodes`].
fn fuzz_source(source: &Source, rules: &[Rules; 2], inputs: usize, seed: [u64; 2], counts: &Counts) -> Vec<String> {
    // The number, from 1, of the thread that failed first, or 0. It shrinks its input while the others stop.
    let failed = AtomicUsize::new(0);
    let try_part = |part: usize| {
        let mut bytes = [0; 32];
        for (chunk, number) in bytes.chunks_mut(8).zip([seed[0], seed[1], part as u64]) {
            chunk.copy_from_slice(&number.to_le_bytes());
        }
        let cases = inputs / THREADS + usize::from(part <= inputs % THREADS);
        let config = Config {
            cases: u32::try_from(cases).expect("fewer inputs"),
            failure_persistence: None,
            max_shrink_iters: MAX_SHRINK_ITERATIONS,
            ..Config::default()
        };

        let mut runner = TestRunner::new_with_rng(config, TestRng::from_seed(RngAlgorithm::ChaCha, &bytes));
        let run_result = runner.run(&((source.inputs)(), any::<bool>()), |(body, has_context)| {
            if ![0, part].contains(&failed.load(Ordering::Relaxed)) {
                return Ok(());
            }
            let rules = &rules[usize::from(has_context)];
            let result = catch_unwind(AssertUnwindSafe(|| (source.check)(rules, &body.0))).unwrap_or_else(|panic| {
                let message = panic.downcast_ref::<String>().map(String::as_str);
                let message = message.or_else(|| panic.downcast_ref::<&str>().copied());
                Err(TestCaseError::fail(format!("a panic: {}", message.unwrap_or_default())))
            });
            match result {
                Ok(outcome) => counts.add(outcome),
                Err(error) => {
                    let _ = failed.compare_exchange(0, part, Ordering::Relaxed, Ordering::Relaxed);
                    return Err(error);
                }
            }
            Ok(())
        });

        match run_result {
            Ok(()) => None,
            Err(TestError::Fail(reason, (body, has_context))) => {
                let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("fuzz-{}", source.name));
                std::fs::write(&file, &body.0).expect("the body is written");
                let file = file.display();
                Some(format!(
                    "{}, with context {has_context}: {reason}\n{body:?}\nin {file}",
                    source.name
                ))
            }
            Err(TestError::Abort(reason)) => Some(reason.to_string()),
        }
    };

    thread::scope(|scope| {
        let parts: Vec<_> = (1..=THREADS).map(|part| scope.spawn(move || try_part(part))).collect();
        let ended = parts
            .into_iter()
            .map(|part| part.join().expect("failures are returned"));
        ended.flatten().collect()
    })
}

#[test]
fn captured_reviews_are_patched_and_denied_as_expected() {
    let rules = Rules::new(Arc::new(NoContext));

    let mut patched = Vec::new();
    let mut denied = Vec::new();
    let mut allowed_unchanged = 0;
    for (name, body) in inputs::captured_reviews() {
        let outcome = check_invariants(&rules, &body.0).expect(&name);
        assert!(outcome.readable, "{name}");
        if outcome.patched {
            patched.push(name.clone());
        }
        if outcome.denied {
            denied.push(name);
        } else if !outcome.patched {
            allowed_unchanged += 1;
        }
    }

    // These are files in `tests/data/reviews`: `node-*` has a StellarNode, and `set-*` a StatefulSet.
    let expected_patched = [
        "node-create",
        "node-port-http",
        "node-port-too-large",
        "node-private-network",
        "node-private-network-update",
        "node-update",
        "set-create",
        "set-env",
        "set-many-containers",
        "set-many-containers-update",
        "set-ports-clash",
        "set-update",
    ];
    assert_eq!(patched, expected_patched);
    assert_eq!(
        denied,
        [
            "node-many-errors",
            "node-port-http",
            "node-port-too-large",
            "set-ports-clash"
        ]
    );
    assert!(
        allowed_unchanged >= 10,
        "only {allowed_unchanged} reviews pass unchanged"
    );
}
