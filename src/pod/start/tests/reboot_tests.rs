//! An order on its way through the containers, with a reboot of the node after each action.

use std::fs;

use clap::{Args as _, FromArgMatches as _};
use futures::FutureExt as _;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::archive_tests::{OURS, elsewhere, pod};
use super::fault_tests::{Fault, run_with};
use super::fixtures::Pod;
use crate::core_config::pod_paths::{CONFIG_FILE, HANDOVER, LEDGER_MARKER, PERMIT_FILE, REPORT_FILE, START_DIR};
use crate::pod::await_ledger::AwaitLedger;

/// Its ledger and its saved vote are files beside the volume. A task fails without its config.
const STELLAR_CORE: &str = r#"#!/bin/sh
read -r own <../ledger
case $1 in
offline-info) printf '{"info": {"ledger": {"num": %s, "hash": "%064d"}}}' "$own" 0 ;;
catchup) test -e ../config/catchup.cfg && printf %s "${2%/*}" >../ledger ;;
run) test -e ../config/forget-vote.cfg && : >../vote ;;
esac
"#;

impl Pod {
    /// A doubted volume at ledger 63 with a saved vote. Its pod has obeyed an order up to the core container.
    fn ordered(role: &Value, published: u32, reached: Option<u32>) -> Self {
        let mut pod = pod(&elsewhere());
        pod.install("stellar-core", STELLAR_CORE);
        pod.publish(published, OURS);
        pod.holds(63);
        pod.set_unverified(true);
        pod.write("../vote", "old");
        pod.order(role, reached);
        assert!(pod.initialise("pod"));
        pod
    }

    /// An order for the ledger that the volume holds now.
    fn order(&self, role: &Value, reached: Option<u32>) {
        let order = json!({ "pod": "pod", "ledger": self.read("../ledger") + ":0", "role": role, "reached": reached });
        self.write(&format!("..{START_DIR}/{PERMIT_FILE}"), &order.to_string());
    }

    /// Runs `new-db` and `await-ledger`; false if the pod waits for an order.
    fn initialise(&mut self, uid: &str) -> bool {
        assert!(self.starts());
        let paths = [
            ("marker", LEDGER_MARKER),
            ("handover", HANDOVER),
            ("order-dir", START_DIR),
            ("config", CONFIG_FILE),
            ("report", REPORT_FILE),
        ];
        let paths = paths.map(|(flag, path)| format!("--{flag}={}{path}", self.path("..").display()));
        let words =
            format!("await-ledger --step=wait --node=stellar/a --pod-uid={uid} --volume=second --cluster-domain=local");
        let words = words.split(' ').map(str::to_owned).chain(paths);
        let matches = AwaitLedger::augment_args(clap::Command::new("await-ledger")).try_get_matches_from(words);
        let waiter = AwaitLedger::from_arg_matches(&matches.unwrap()).unwrap();
        self.is_initialised = waiter.run_step().now_or_never().map(Result::unwrap).is_some();
        self.is_initialised
    }
}

#[test]
fn no_reboot_loses_a_task_or_drops_a_new_vote() {
    let runtime = Runtime::new().unwrap();
    let _entered = runtime.enter();
    for (role, published, reached, next_role, expected) in [
        (json!("resume"), 63, None, "resume", ["63", ""]),
        (json!({ "restore": "255:0" }), 255, None, "resume", ["255", ""]),
        (json!("start"), 63, Some(290), "start", ["255", "old"]),
    ] {
        let original = Pod::ordered(&role, published, reached);
        for fault in (0..).map(Fault::Interrupt) {
            let mut pod = original.copy();
            if run_with(&pod, fault).is_none() {
                break;
            }
            pod.reboot();
            if !pod.initialise("pod") {
                // The operator gets a new report, and answers it.
                assert_ne!(pod.read("../ledger"), "63", "{role} {fault:?}");
                pod.order(&json!(next_role), None);
                assert!(pod.initialise("pod"));
            }
            assert!(pod.starts());
            assert_eq!(
                [pod.read("../ledger"), pod.read("../vote")],
                expected,
                "{role} {fault:?}"
            );

            pod.write("../vote", "new");
            pod.reboot();
            // A restored volume stays doubted until its next ledger.
            assert!((pod.initialise("pod") && pod.starts()) || role.get("restore").is_some());
            assert_eq!(pod.read("../vote"), "new", "{role} {fault:?}");
        }
    }
}

#[tokio::test]
async fn the_next_pod_of_an_unfinished_order_waits_for_its_own() {
    let mut pod = Pod::ordered(&json!("resume"), 63, None);
    pod.reboot();
    fs::remove_file(pod.path(&format!("..{HANDOVER}"))).unwrap();
    assert!(!pod.initialise("next"));
}

#[tokio::test]
async fn a_reboot_hides_no_checkpoint_that_voids_the_order() {
    let mut pod = Pod::ordered(&json!("resume"), 63, None);
    pod.publish(127, OURS);
    for _ in 0..2 {
        pod.reboot();
        assert!(pod.initialise("pod"));
        pod.assert_blocked("another validator has published");
    }
}
