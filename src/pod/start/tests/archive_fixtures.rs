//! Pods with a history archive, and shell scripts in place of stellar-core and the archive's commands.
//!
//! Both the archive on the volume and the external archive are in the volume's directory `history`.

use std::fs;

use serde_json::{Value, json};

use super::fixtures::Pod;
use crate::core_config::Database;
use crate::pod::backup::tests::fixtures::main_headers;
use crate::pod::history::layout::{ROOT_STATE, checkpoint_path};
use crate::pod::start::handover::Task;
use crate::pod_messages::Ledger;

/// A fake stellar-core whose last ledger is in the file `../ledger`. `new-hist` and `catchup` succeed only if `$EXIT`
/// is 0, and `catchup` also fails while checkpoints are queued for publishing.
const STELLAR_CORE: &str = r#"#!/bin/sh
read -r own <../ledger
test "$1" = offline-info && exec printf '{"info": {"ledger": {"num": %s, "hash": "%064d"}}}' "$own" 0
echo "$*" >>../calls
if test "$1" = catchup; then test "$EXIT" = 0 && test ! -e buckets/publishqueue && printf %s "${2%/*}" >../ledger; exit; fi
if test "$EXIT" != 0; then echo half >history/.well-known/stellar-history.json; exit "$EXIT"; fi
mkdir -p history/.well-known && echo state >history/.well-known/stellar-history.json
"#;

/// The root state that a successful `new-hist` writes.
pub(super) const COMPLETE_STATE: &str = "state\n";
/// The root state that a failing `new-hist` leaves, if `history/.well-known` exists.
pub(super) const PARTIAL_STATE: &str = "half\n";
/// The marker that exists while `new-hist` initialises the archive on the volume.
pub(super) const NEW_HIST_BEGUN: &str = ".history-begun";
/// The pattern for [`Pod::fail_downloads`] that matches every path.
pub(super) const ALL_PATHS: &str = ".";

/// A `get` command that fails for paths that match the file `failing`. If the file `once` exists, it fails only once.
const FETCH: &str = "#!/bin/sh\n\
    if test -e failing && echo \"$1\" | grep -qf failing; then test -e once && rm failing; exit 22; fi\n\
    test -e \"$1\" && cp \"$1\" \"$2\"\n";
/// A `put` command.
const STORE: &str = "#!/bin/sh\nmkdir -p \"${2%/*}\" && cp \"$1\" \"$2\"\n";

/// The passphrase of the pod's network, as JSON.
pub(super) const PASSPHRASE: &str = r#""Private ; 2026""#;

/// Returns a pod with this `validatorConfig`, whose volume is verified and at ledger 6399.
pub(super) fn pod_with(config: &Value) -> Pod {
    let pod = Pod::new(&[("stellar-core", STELLAR_CORE), ("fetch", FETCH), ("store", STORE)]);
    pod.configure(&json!({ "validatorConfig": config }), Database::OnVolume);
    pod.write(".database-created", "");
    pod.write(".ledger-compared", r#"{"volume":"first"}"#);
    pod.set_unverified(false);
    pod.set_ledger(6399);
    pod
}

impl Pod {
    /// Returns a pod with an empty volume, whose main container is to restore ledger 6399 from the external archive.
    pub(super) fn about_to_restore() -> Self {
        let mut pod = pod_with(&external_archive());
        pod.publish(6399, PASSPHRASE);
        pod.set_ledger(1);
        pod.set_unverified(true);
        assert!(pod.starts());

        pod.edit_handover(|handover| {
            handover.tasks.push_back(Task::Restore {
                target: "6399/0".to_owned(),
                ledger: Ledger { number: 6399, hash: 0 },
                is_external: true,
            });
        });
        pod.is_initialised = true;
        pod
    }

    /// Sets the last ledger on the volume. Ledger 1 means that the volume is empty.
    pub(super) fn set_ledger(&self, ledger: u32) {
        self.write("../ledger", &ledger.to_string());
    }

    pub(super) fn publish_headers(&self, checkpoint: u32) {
        let file = format!("history/{}", checkpoint_path("ledger", checkpoint));
        self.write(&file, "");
        fs::write(self.path(&file), main_headers(checkpoint)).unwrap();
    }

    pub(super) fn root_state(&self) -> String {
        self.read(&format!("history/{ROOT_STATE}"))
    }

    pub(super) fn set_root_state(&self, text: &str) {
        self.write(&format!("history/{ROOT_STATE}"), text);
    }

    /// Makes the external archive's `get` command fail for the paths that match the regular expression `pattern`.
    pub(super) fn fail_downloads(&self, pattern: &str) {
        self.write("failing", pattern);
    }

    /// Makes the failure from [`Self::fail_downloads`] end after one download.
    pub(super) fn fail_only_once(&self) {
        self.write("once", "");
    }

    pub(super) fn allow_downloads(&self) {
        fs::remove_file(self.path("failing")).unwrap();
    }

    /// Makes the archive end at `checkpoint`. `passphrase` is JSON.
    pub(super) fn publish(&self, checkpoint: u32, passphrase: &str) {
        let state = format!("{{\n  \"currentLedger\": {checkpoint},\n  \"networkPassphrase\": {passphrase}\n}}");
        self.set_root_state(&state);
    }

    /// The volume is verified while the pod's volume name equals the one in `.ledger-compared`, which is `first`.
    pub(super) fn set_unverified(&self, is_unverified: bool) {
        self.write(
            "../etc/stellar/start/volume",
            if is_unverified { "second" } else { "first" },
        );
    }
}

/// The `validatorConfig` for the default archive, which is on the volume.
pub(super) fn volume_archive() -> Value {
    json!({})
}

/// The `validatorConfig` for an external archive named `far`.
pub(super) fn external_archive() -> Value {
    json!({ "coreConfig": "[HISTORY.far]\nget=\"fetch history/{0} {1}\"\nput=\"store {0} history/{1}\"\n" })
}
