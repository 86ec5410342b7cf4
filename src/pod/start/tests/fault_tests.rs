//! Random volumes, whose start meets a reboot after each action, and a failure at each observation.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use walkdir::WalkDir;

use super::archive_tests::{OURS, elsewhere, pod};
use super::database_tests::{postgres, sqlite};
use super::fixtures::Pod;
use crate::pod::start::archive::INITIAL_STATE;
use crate::pod::start::host::Operation;
use crate::util::exhaustive::case_count;

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// The process ends after this action.
    Interrupt(usize),
    /// This action alone fails.
    Refusal(usize),
    /// This observation alone fails.
    Blindness(usize),
}

/// Runs the container with a fault; `None` if the start does not come that far.
pub(super) fn run_with(pod: &Pod, fault: Fault) -> Option<Result<(), String>> {
    let (counted, place) = match fault {
        Fault::Interrupt(place) | Fault::Refusal(place) => (Operation::Write, place),
        Fault::Blindness(place) => (Operation::Read, place),
    };
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&calls);
    let outcome = pod.run(&[("POD_UID", "pod")], move |call| {
        let before = counter.fetch_add(usize::from(call == counted), Ordering::Relaxed);
        match fault {
            Fault::Interrupt(_) => call == Operation::Wait || before <= place,
            Fault::Refusal(_) | Fault::Blindness(_) => call != counted || before != place,
        }
    });
    (calls.load(Ordering::Relaxed) > place).then_some(outcome)
}

/// How many files of each name hold a ledger that the start has not made, also in hidden directories.
fn ledgers(pod: &Pod) -> BTreeMap<String, usize> {
    let mut found = BTreeMap::new();
    for entry in WalkDir::new(pod.path("..")).into_iter().map(Result::unwrap) {
        let (name, text) = (
            entry.file_name().to_str().unwrap(),
            fs::read_to_string(entry.path()).unwrap_or_default(),
        );
        if text == "theirs" || (name == "stellar-history.json" && text.contains("6399")) {
            *found.entry(name.to_owned()).or_default() += 1;
        }
    }
    found
}

/// No fault deletes a ledger or makes a start create more. The next start ends as it would have, or names its reason.
fn check(original: &Pod) {
    let undisturbed = original.copy();
    let before = ledgers(&undisturbed);
    let starts = undisturbed.starts();
    let creates = !undisturbed.calls("new-").is_empty();
    assert_eq!(ledgers(&undisturbed), before);
    for kind in [Fault::Interrupt, Fault::Refusal, Fault::Blindness] {
        for fault in (0..).map(kind) {
            let mut pod = original.copy();
            let Some(first) = run_with(&pod, fault) else { break };
            if matches!(fault, Fault::Interrupt(_)) {
                pod.reboot();
            }
            let next = pod.run(&[("POD_UID", "pod")], |_| true);
            assert_eq!(ledgers(&pod), before, "{fault:?}");
            assert!(creates || pod.calls("new-").is_empty(), "{fault:?}");
            for message in [&first, &next].into_iter().filter_map(|outcome| outcome.as_ref().err()) {
                let (step, why) = message.split_once(": ").unwrap();
                assert!(step.contains("ing ") && !why.is_empty(), "{fault:?}: {message}");
            }
            // The fake's tables have no ledger, like those of a `new-db` that was killed.
            let asks = next.as_ref().is_err_and(|message| message.contains("kubectl annotate"));
            assert!(next.is_ok() == starts || asks, "{fault:?}: {next:?}");
        }
    }
}

fn some_of(files: &'static [&'static str]) -> impl Strategy<Value = Vec<&'static str>> {
    prop::sample::subsequence(files, 0..files.len().min(5))
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: case_count(4, 16),
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_fault_costs_a_ledger_in_sqlite(
        files in some_of(&["buckets/bucket-1.xdr", "buckets/bucket-2.xdr", "stellar.db", "stellar-misc.db", "core.db-wal"]),
        markers in some_of(&[".database-begun", ".database-created"]),
    ) {
        check(&sqlite(&[&files[..], &markers].concat()));
    }

    #[test]
    fn no_fault_costs_a_ledger_in_postgresql(
        files in some_of(&["buckets/bucket-1.xdr", "buckets/bucket-2.xdr", ".database-begun", ".database-created"]),
        has_ledger: bool,
    ) {
        check(&match has_ledger {
            true => postgres(9, &[&files[..], &["../state"]].concat()),
            false => postgres(0, &files),
        });
    }
}

#[test]
fn no_fault_resets_an_archive() {
    let (external, on_volume) = (elsewhere(), serde_json::json!({}));
    let other_network = r#""Other""#;
    // The config, the passphrase of the existing archive, and whether the volume is unverified.
    let cases = [
        (&external, Some(OURS), true),
        (&on_volume, Some(other_network), true),
        (&external, None, true),
        (&external, Some(OURS), false),
        (&external, Some(other_network), true),
        (&on_volume, None, true),
        (&on_volume, Some(OURS), true),
        (&on_volume, Some(OURS), false),
    ];

    for (config, passphrase, is_unverified) in cases.into_iter().take(case_count(2, cases.len())) {
        println!("config {config}, passphrase {passphrase:?}, unverified: {is_unverified}");
        let pod = pod(config);
        pod.set_unverified(is_unverified);
        pod.write(".history-begun", "");
        if let Some(passphrase) = passphrase {
            pod.publish(6399, passphrase);
            pod.write(&format!("history/{INITIAL_STATE}"), r#"{"currentLedger": 0}"#);
        }

        check(&pod);
    }
}

#[test]
fn no_fault_starts_stellar_core_short_of_its_restore() {
    let original = Pod::about_to_restore();
    for kind in [Fault::Interrupt, Fault::Refusal, Fault::Blindness] {
        for fault in (0..).map(kind) {
            let pod = original.copy();
            pod.write("buckets/publishqueue/3f.checkpoint", "theirs");
            let before = ledgers(&pod);
            let Some(first) = run_with(&pod, fault) else { break };
            assert!(first.is_err() || pod.read("../ledger") == "6399", "{fault:?}");
            assert!(pod.starts() && pod.read("../ledger") == "6399", "{fault:?}");
            assert_eq!(ledgers(&pod), before, "{fault:?}");
        }
    }
}
