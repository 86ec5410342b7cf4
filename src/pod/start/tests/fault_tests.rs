//! Injects a reboot or an I/O error at every step of a pod's start, and checks that no ledger or history is lost.

use std::collections::BTreeMap;
use std::fs;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use walkdir::WalkDir;

use super::archive_fixtures::{NEW_HIST_BEGUN, PASSPHRASE, external_archive, pod_with, volume_archive};
use super::database_fixtures::{NO_TABLES, SOME_TABLES, USER_DATA, postgres, sqlite};
use super::fixtures::{Fault, Pod, run_with_fault};
use crate::pod::start::archive::INITIAL_STATE;
use crate::util::exhaustive::case_count;

/// Counts by name the files with the user's data or the history up to ledger 6399, including those set aside.
fn count_user_files(pod: &Pod) -> BTreeMap<String, usize> {
    let mut found = BTreeMap::new();
    for entry in WalkDir::new(pod.path("..")).into_iter().map(Result::unwrap) {
        let name = entry.file_name().to_str().unwrap();
        let text = fs::read_to_string(entry.path()).unwrap_or_default();
        if text == USER_DATA || (name == "stellar-history.json" && text.contains("6399")) {
            *found.entry(name.to_owned()).or_default() += 1;
        }
    }
    found
}

/// Asserts that no fault deletes user data or causes a needless `new-db` or `new-hist`, and that the next start has
/// the same result as without the fault.
fn assert_survives_every_fault(original: &Pod) {
    let without_fault = original.copy();
    let before = count_user_files(&without_fault);
    let starts = without_fault.starts();
    // The prefix matches both `new-db` and `new-hist`.
    let creates = !without_fault.calls("new-").is_empty();
    assert_eq!(count_user_files(&without_fault), before);

    for kind in [Fault::Interrupt, Fault::FailedWrite, Fault::FailedRead] {
        for fault in (0..).map(kind) {
            let mut pod = original.copy();
            let Some(with_fault) = run_with_fault(&pod, fault) else {
                break;
            };
            if matches!(fault, Fault::Interrupt(_)) {
                pod.reboot();
            }
            let next = pod.run(&[("POD_UID", "pod")], |_| true);

            assert_eq!(count_user_files(&pod), before, "{fault:?}");
            assert!(creates || pod.calls("new-").is_empty(), "{fault:?}");

            // An error names its step, as in "creating the database: ...".
            for message in [&with_fault, &next]
                .into_iter()
                .filter_map(|outcome| outcome.as_ref().err())
            {
                let (step, cause) = message.split_once(": ").unwrap();
                assert!(step.contains("ing ") && !cause.is_empty(), "{fault:?}: {message}");
            }

            // A killed `new-db` can leave tables without a ledger, which only the user may allow to be dropped.
            let needs_confirmation = next.as_ref().is_err_and(|message| message.contains("kubectl annotate"));
            assert!(next.is_ok() == starts || needs_confirmation, "{fault:?}: {next:?}");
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
    fn sqlite_ledger_survives_a_fault_at_any_step(
        files in some_of(&["buckets/bucket-1.xdr", "buckets/bucket-2.xdr", "stellar.db", "stellar-misc.db", "core.db-wal"]),
        markers in some_of(&[".database-begun", ".database-created"]),
    ) {
        assert_survives_every_fault(&sqlite(&[&files[..], &markers].concat()));
    }

    #[test]
    fn postgres_ledger_survives_a_fault_at_any_step(
        files in some_of(&["buckets/bucket-1.xdr", "buckets/bucket-2.xdr", ".database-begun", ".database-created"]),
        has_ledger: bool,
    ) {
        assert_survives_every_fault(&match has_ledger {
            // The file `../state` gives the fake PostgreSQL a ledger.
            true => postgres(SOME_TABLES, &[&files[..], &["../state"]].concat()),
            false => postgres(NO_TABLES, &files),
        });
    }
}

#[test]
fn archive_survives_a_fault_at_any_step() {
    let external = external_archive();
    let on_volume = volume_archive();
    let other_network = r#""Other""#;
    // The config, the passphrase of the existing archive, and whether the volume is unverified.
    let cases = [
        (&external, Some(PASSPHRASE), true),
        (&on_volume, Some(other_network), true),
        (&external, None, true),
        (&external, Some(PASSPHRASE), false),
        (&external, Some(other_network), true),
        (&on_volume, None, true),
        (&on_volume, Some(PASSPHRASE), true),
        (&on_volume, Some(PASSPHRASE), false),
    ];

    for (config, passphrase, is_unverified) in cases.into_iter().take(case_count(2, cases.len())) {
        println!("config {config}, passphrase {passphrase:?}, unverified: {is_unverified}");
        let pod = pod_with(config);
        pod.set_unverified(is_unverified);
        pod.write(NEW_HIST_BEGUN, "");
        if let Some(passphrase) = passphrase {
            pod.publish(6399, passphrase);
            pod.write(&format!("history/{INITIAL_STATE}"), r#"{"currentLedger": 0}"#);
        }

        assert_survives_every_fault(&pod);
    }
}

#[test]
fn stellar_core_never_starts_before_its_restore_completes() {
    let original = Pod::about_to_restore();
    for kind in [Fault::Interrupt, Fault::FailedWrite, Fault::FailedRead] {
        for fault in (0..).map(kind) {
            let pod = original.copy();
            pod.write("buckets/publishqueue/3f.checkpoint", USER_DATA);
            let before = count_user_files(&pod);

            let Some(with_fault) = run_with_fault(&pod, fault) else {
                break;
            };

            assert!(with_fault.is_err() || pod.read("../ledger") == "6399", "{fault:?}");
            assert!(pod.starts() && pod.read("../ledger") == "6399", "{fault:?}");
            assert_eq!(count_user_files(&pod), before, "{fault:?}");
        }
    }
}
