//! Tests that a start permit is carried out exactly once, even if the machine reboots at any step of the pod's start.

use std::fs;

use clap::{Args as _, FromArgMatches as _};
use futures::FutureExt as _;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::archive_fixtures::{PASSPHRASE, external_archive, pod_with};
use super::fixtures::{Fault, Pod, run_with_fault};
use crate::core_config::pod_paths::{CONFIG_FILE, HANDOVER, LEDGER_MARKER, PERMIT_FILE, REPORT_FILE, START_DIR};
use crate::pod::await_ledger::AwaitLedger;

/// A fake stellar-core with its last ledger in `../ledger` and its saved vote in `../vote`. `catchup` advances the
/// ledger and `run` drops the vote, but each fails without its config file.
const STELLAR_CORE: &str = r#"#!/bin/sh
read -r own <../ledger
case $1 in
offline-info) printf '{"info": {"ledger": {"num": %s, "hash": "%064d"}}}' "$own" 0 ;;
catchup) test -e ../config/catchup.cfg && printf %s "${2%/*}" >../ledger ;;
run) test -e ../config/forget-vote.cfg && : >../vote ;;
esac
"#;

impl Pod {
    /// Returns a pod at ledger 63 with the saved vote `old`, whose init containers have accepted a permit with `role`.
    fn with_permit(role: &Value, archive_end: u32, network_ledger: Option<u32>) -> Self {
        let mut pod = pod_with(&external_archive());
        pod.install("stellar-core", STELLAR_CORE);
        pod.publish(archive_end, PASSPHRASE);
        pod.set_ledger(63);
        pod.set_unverified(true);
        pod.write("../vote", "old");
        pod.grant_permit(role, network_ledger);
        assert!(pod.run_init_containers("pod"));
        pod
    }

    /// Grants a permit for the volume's current ledger. `network_ledger` is the ledger that other voters have reached.
    /// A permit writes a ledger as `NUMBER:HASH`, and the fake's hashes are all 0.
    fn grant_permit(&self, role: &Value, network_ledger: Option<u32>) {
        let permit =
            json!({ "pod": "pod", "ledger": self.read("../ledger") + ":0", "role": role, "reached": network_ledger });
        self.write(&format!("..{START_DIR}/{PERMIT_FILE}"), &permit.to_string());
    }

    /// Runs `new-db` and `await-ledger`. Returns `false` if the pod waits for a permit.
    fn run_init_containers(&mut self, uid: &str) -> bool {
        assert!(self.starts());
        let paths = [
            ("marker", LEDGER_MARKER),
            ("handover", HANDOVER),
            ("order-dir", START_DIR),
            ("config", CONFIG_FILE),
            ("report", REPORT_FILE),
        ];
        let paths = paths.map(|(flag, path)| format!("--{flag}={}{path}", self.path("..").display()));
        // `second` is the volume name that `set_unverified(true)` gives the pod.
        let args =
            format!("await-ledger --step=wait --node=stellar/a --pod-uid={uid} --volume=second --cluster-domain=local");
        let args = args.split(' ').map(str::to_owned).chain(paths);
        let matches = AwaitLedger::augment_args(clap::Command::new("await-ledger")).try_get_matches_from(args);
        let await_ledger = AwaitLedger::from_arg_matches(&matches.unwrap()).unwrap();
        self.is_initialised = await_ledger.run_step().now_or_never().map(Result::unwrap).is_some();
        self.is_initialised
    }
}

#[test]
fn reboot_neither_loses_a_permit_task_nor_drops_a_new_vote() {
    let runtime = Runtime::new().unwrap();
    let _entered = runtime.enter();

    // A resume or restore drops the saved vote. A start far behind the network catches up to checkpoint 255.
    // `next_role` is the role of a second permit, which is needed if the ledger changes before the reboot.
    // `expected` has the last ledger and the saved vote with which stellar-core finally starts.
    for (role, archive_end, network_ledger, next_role, expected) in [
        (json!("resume"), 63, None, "resume", ["63", ""]),
        (json!({ "restore": "255:0" }), 255, None, "resume", ["255", ""]),
        (json!("start"), 63, Some(290), "start", ["255", "old"]),
    ] {
        let original = Pod::with_permit(&role, archive_end, network_ledger);
        for fault in (0..).map(Fault::Interrupt) {
            let mut pod = original.copy();
            if run_with_fault(&pod, fault).is_none() {
                break;
            }

            pod.reboot();
            if !pod.run_init_containers("pod") {
                // The ledger has changed, so the operator gets a new report and grants a new permit.
                assert_ne!(pod.read("../ledger"), "63", "{role} {fault:?}");
                pod.grant_permit(&json!(next_role), None);
                assert!(pod.run_init_containers("pod"));
            }
            assert!(pod.starts());
            assert_eq!(
                [pod.read("../ledger"), pod.read("../vote")],
                expected,
                "{role} {fault:?}"
            );

            // A vote that is cast after the start must survive another reboot.
            pod.write("../vote", "new");
            pod.reboot();
            // A restored volume stays unverified until its next ledger.
            assert!((pod.run_init_containers("pod") && pod.starts()) || role.get("restore").is_some());
            assert_eq!(pod.read("../vote"), "new", "{role} {fault:?}");
        }
    }
}

#[tokio::test]
async fn new_pod_needs_a_new_permit_when_earlier_tasks_are_unfinished() {
    let mut pod = Pod::with_permit(&json!("resume"), 63, None);
    pod.reboot();
    fs::remove_file(pod.path(&format!("..{HANDOVER}"))).unwrap();

    assert!(!pod.run_init_containers("next"));
}

#[tokio::test]
async fn permit_voided_by_a_new_checkpoint_stays_void_after_reboots() {
    let mut pod = Pod::with_permit(&json!("resume"), 63, None);
    pod.publish(127, PASSPHRASE);

    for _ in 0..2 {
        pod.reboot();
        assert!(pod.run_init_containers("pod"));
        pod.assert_blocked("another validator has published");
    }
}
