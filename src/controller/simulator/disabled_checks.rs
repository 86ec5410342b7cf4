//! Proves that every gate check is tested, by rerunning one test with that check disabled and expecting it to fail.

use std::process::Command;

use crate::controller::rollout::gate::CHECKS;
use crate::controller::rollout::gate::disabled_checks::VARIABLE as DISABLED_CHECK_ENV;

/// Names a safeguard outside the gate that tests can also disable: checking that a pod without a sidecar has a PVC.
pub(super) const OWN_VOLUMES: &str = "own volumes";

#[test]
#[ignore = "make simulation"]
fn a_test_fails_without_each_check_of_the_gate() {
    // The name of each check, and a filter that selects the test which depends on it.
    #[rustfmt::skip]
    let tests = [
        ("stalled slot",      "a_stalled_slot_holds_its_own_group"),
        ("free slot",         "the_namespace_whose_last_slot_is_the_longest_ago"),
        ("one pod of a list", "labelled_pods_go_one_at_a_time"),
        ("other restarts",    "a_pod_about_to_be_replaced_without_a_known_slot"),
        ("another voter",     "a_changed_view_alone_restarts_no_member"),
        ("ledger",            "a_claim_that_comes_with_the_template"),
        ("failed change",     "a_revert_ends_no_hold"),
        ("held change",       "a_held_version_stays_out_of_a_slow_restart"),
        ("old template",      "released_change_that_is_bad_reaches_one"),
        ("quorum set first",  "a_set_shrinks_with_the_running_version"),
        ("quorum sets",       "others_wait_for_a_member_that_voted_once"),
        ("labelled pods",     "labelled_pods_go_one_at_a_time"),
        ("organisation",      "no_drain_evicts_a_validator_while_another_is_missing"),
        ("witnesses",         "a_dead_validator_outside_holds_restarts"),
        ("joined budgets",    "a_drain_across_namespaces"),
        ("spacing",           "a_public_network_keeps_the_spacing"),
        ("window",            "a_slot_that_outlasts_the_window"),
        ("closed budget",     "a_slot_is_used_only_once_the_budget"),
    ];
    assert_eq!(tests.map(|(check, _)| check), CHECKS.map(|check| check.name));

    for (check, test) in tests {
        let run = Command::new(std::env::current_exe().unwrap())
            .arg(test)
            .envs([(DISABLED_CHECK_ENV, check), ("RUST_BACKTRACE", "0")])
            .output();
        let output = String::from_utf8(run.unwrap().stdout).unwrap();
        assert!(output.contains("0 passed; 1 failed"), "{check}: {output}");
    }
}
