//! The archives, with a fake stellar-core.

use std::fs;

use serde_json::{Value, json};

use super::fixtures::Pod;
use crate::core_config::Database;
use crate::pod::backup::tests::main_headers;
use crate::pod::history::layout::{ROOT_STATE, checkpoint_path};
use crate::pod::start::archive::INITIAL_STATE;
use crate::pod::start::handover::Task;
use crate::pod_messages::Ledger;
use crate::pod_messages::backup::BackupContents;

/// The number of its ledger is the file `ledger` beside the volume. With `$EXIT` 0 it initialises the archive in
/// `history`. Its catch-up does not end beside queued checkpoints.
const STELLAR_CORE: &str = r#"#!/bin/sh
read -r own <../ledger
test "$1" = offline-info && exec printf '{"info": {"ledger": {"num": %s, "hash": "%064d"}}}' "$own" 0
echo "$*" >>../calls
if test "$1" = catchup; then test "$EXIT" = 0 && test ! -e buckets/publishqueue && printf %s "${2%/*}" >../ledger; exit; fi
if test "$EXIT" != 0; then echo half >history/.well-known/stellar-history.json; exit "$EXIT"; fi
mkdir -p history/.well-known && echo state >history/.well-known/stellar-history.json
"#;

/// A `get` that fails for each file that a line of `failing` names; with `once` only once.
const FETCH: &str = "#!/bin/sh\n\
    if test -e failing && echo \"$1\" | grep -qf failing; then test -e once && rm failing; exit 22; fi\n\
    test -e \"$1\" && cp \"$1\" \"$2\"\n";
const STORE: &str = "#!/bin/sh\nmkdir -p \"${2%/*}\" && cp \"$1\" \"$2\"\n";
const PUBLISHED: &str = r#"{"currentLedger": 6399}"#;

const FAILS: &[(&str, &str)] = &[("EXIT", "1")];
pub(super) const OURS: &str = r#""Private ; 2026""#;

/// Its volume holds ledger 6399, and is not doubted.
pub(super) fn pod(config: &Value) -> Pod {
    let pod = Pod::new(&[("stellar-core", STELLAR_CORE), ("fetch", FETCH), ("store", STORE)]);
    pod.configure(&json!({ "validatorConfig": config }), Database::OnVolume);
    pod.write(".database-created", "");
    pod.write(".ledger-compared", r#"{"volume":"first"}"#);
    pod.set_unverified(false);
    pod.holds(6399);
    pod
}

impl Pod {
    /// An empty volume with the order to restore ledger 6399 from its external archive.
    pub(super) fn about_to_restore() -> Self {
        let mut pod = pod(&elsewhere());
        pod.publish(6399, OURS);
        pod.holds(1);
        pod.set_unverified(true);
        assert!(pod.starts());
        let (target, ledger) = ("6399/0".to_owned(), Ledger { number: 6399, hash: 0 });
        pod.edit_handover(|handover| {
            handover.tasks.push_back(Task::Restore {
                target,
                ledger,
                is_external: true,
            });
        });
        pod.is_initialised = true;
        pod
    }

    pub(super) fn holds(&self, ledger: u32) {
        self.write("../ledger", &ledger.to_string());
    }

    pub(super) fn publish_headers(&self, checkpoint: u32) {
        let file = format!("history/{}", checkpoint_path("ledger", checkpoint));
        self.write(&file, "");
        fs::write(self.path(&file), main_headers(checkpoint)).unwrap();
    }

    fn state(&self) -> String {
        self.read(&format!("history/{ROOT_STATE}"))
    }

    /// `passphrase` is JSON.
    pub(super) fn publish(&self, checkpoint: u32, passphrase: &str) {
        let state = format!("{{\n  \"currentLedger\": {checkpoint},\n  \"networkPassphrase\": {passphrase}\n}}");
        self.write(&format!("history/{ROOT_STATE}"), &state);
    }

    pub(super) fn set_unverified(&self, is_unverified: bool) {
        self.write(
            "../etc/stellar/start/volume",
            if is_unverified { "second" } else { "first" },
        );
    }
}

pub(super) fn elsewhere() -> Value {
    json!({ "coreConfig": "[HISTORY.far]\nget=\"fetch history/{0} {1}\"\nput=\"store {0} history/{1}\"\n" })
}

#[test]
fn the_archive_on_the_volume_is_initialised_once() {
    let volume = pod(&json!({}));
    assert!(volume.starts() && volume.starts());
    assert_eq!(
        volume.calls(""),
        ["new-hist volume --conf /config/stellar-core.cfg --console"]
    );
    assert_eq!(volume.state(), "state\n");
}

#[test]
fn an_unfinished_archive_is_initialised_again() {
    let volume = pod(&json!({}));
    fs::create_dir_all(volume.path("history/.well-known")).unwrap();
    assert!(
        !volume.starts_with(FAILS) && !volume.starts_with(FAILS),
        "it says that it failed"
    );
    assert_eq!(volume.state(), "half\n");
    assert!(volume.starts() && volume.starts());
    assert_eq!((volume.calls("").len(), volume.state().as_str()), (3, "state\n"));
}

#[test]
fn an_archive_that_is_copied_in_after_a_failed_start_keeps_its_state() {
    let volume = pod(&json!({}));
    assert!(!volume.starts_with(FAILS));
    volume.write(&format!("history/{ROOT_STATE}"), PUBLISHED);
    assert!(volume.starts());
    assert_eq!(volume.state(), PUBLISHED);
}

#[test]
fn a_state_that_cannot_be_read_is_not_unfinished() {
    let volume = pod(&json!({}));
    assert!(!volume.starts_with(FAILS));
    // Root can read any file, but no directory.
    let state = volume.path(&format!("history/{ROOT_STATE}"));
    fs::create_dir_all(state.parent().unwrap()).unwrap();
    std::os::unix::fs::symlink(".", &state).unwrap();
    volume.assert_blocked("cannot be read");
    assert!(state.is_symlink());
}

#[test]
fn an_archive_without_a_state_gets_one_and_keeps_it() {
    let volume = pod(&json!({}));
    assert!(volume.starts());
    fs::remove_dir_all(volume.path("history")).unwrap();
    assert!(volume.starts());
    assert_eq!((volume.calls("").len(), volume.state().as_str()), (2, "state\n"));

    let adopted = pod(&json!({}));
    fs::create_dir_all(adopted.path("history/.well-known")).unwrap();
    fs::write(adopted.path("history/.well-known/stellar-history.json"), "theirs").unwrap();
    assert!(adopted.starts());
    assert_eq!((adopted.calls("").len(), adopted.state().as_str()), (0, "theirs"));
}

#[test]
fn an_archive_elsewhere_is_initialised_once() {
    let fresh = pod(&elsewhere());
    assert!(fresh.starts() && fresh.starts());
    assert_eq!(fresh.calls("").len(), 1);
    assert!(
        fresh.calls("")[0].starts_with("new-hist far --conf "),
        "{:?}",
        fresh.calls("")
    );

    let interrupted = pod(&elsewhere());
    assert!(!interrupted.starts_with(FAILS));
    interrupted.write(&format!("history/{INITIAL_STATE}"), PUBLISHED);
    assert!(interrupted.starts());
    assert_eq!(interrupted.calls("").len(), 2);
}

#[test]
fn no_failed_download_resets_an_existing_archive() {
    for (failing, once, starts) in [
        (None, false, true),
        (Some("."), true, true),
        (Some("."), false, false),
        (Some("stellar-history"), false, false),
    ] {
        let volume = pod(&elsewhere());
        for file in [ROOT_STATE, INITIAL_STATE] {
            volume.write(&format!("history/{file}"), PUBLISHED);
        }
        failing.inspect(|files| volume.write("failing", files));
        if once {
            volume.write("once", "");
        }
        assert_eq!(volume.starts(), starts, "{failing:?} {once}");
        assert_eq!((volume.calls("").len(), volume.state().as_str()), (0, PUBLISHED));
    }
    let commands = json!({ "get": "fetch typo/{0} {1}", "put": "store {0} history/{1}" });
    let typo = pod(&json!({ "history": { "publish": "Commands", "commands": commands } }));
    typo.write(&format!("history/{ROOT_STATE}"), PUBLISHED);
    assert!(!typo.starts());
    assert_eq!(typo.state(), PUBLISHED);
}

#[test]
fn the_marker_of_an_earlier_release_still_counts() {
    let volume = pod(&elsewhere());
    volume.write(".history-created-5a7b69f731", "");
    volume.write("failing", ".");
    assert!(volume.starts() && volume.calls("").is_empty());
}

#[test]
fn an_archive_that_moves_is_initialised_in_its_new_place() {
    let by_commands = |place: &str| {
        let commands =
            json!({ "get": format!("fetch {place}/{{0}} {{1}}"), "put": format!("store {{0}} {place}/{{1}}") });
        json!({ "history": { "publish": "Commands", "commands": commands } })
    };
    let in_core_config = |place: &str| {
        let text = format!("[HISTORY.far]\nget=\"fetch {place}/{{0}} {{1}}\"\nput=\"store {{0}} {place}/{{1}}\"\n");
        json!({ "coreConfig": text })
    };
    for settings in [by_commands as fn(&str) -> Value, in_core_config] {
        let moved = pod(&settings("one"));
        assert!(moved.starts());
        moved.configure(&json!({ "validatorConfig": settings("two") }), Database::OnVolume);
        assert!(moved.starts() && moved.starts());
        assert_eq!(moved.calls("").len(), 2);
    }
}

#[test]
fn a_command_gets_the_words_that_stellar_core_would_give_it() {
    let commands = json!({ "get": "words  it's; $(HOME) $$ `id` a/{0}.{1} {{0}} *", "put": "false {0} {1}" });
    let pod = pod(&json!({ "history": { "publish": "Commands", "commands": commands } }));
    pod.install("words", "#!/bin/sh\nprintf '%s|' \"$@\" >../calls");
    pod.assert_blocked("mkdir or put command failed");
    let files = format!("a/{ROOT_STATE}./tmp/.stellar-operator/received");
    assert_eq!(pod.calls(""), [format!("it's;|$(HOME)|$$|`id`|{files}|{{0}}|*|")]);
}

#[test]
fn no_validator_starts_on_the_archive_of_another_passphrase() {
    let odd = r#"R&D's "net" $(ID) ; 2026"#;
    for (network, passphrase, starts) in [
        ("mainnet", r#""Test SDF Network ; September 2015""#, false),
        ("mainnet", r#""Public Global Stellar Network ; September 2015""#, true),
        ("Private ; 2026", r#""Private ; 2026 b""#, false),
        ("Private ; 2026", r#""""#, true),
        (odd, r#""R&D's \"net\" $(ID) ; 2026""#, true),
        (odd, r#""R\u0026D's \"net\" $(ID) ; 2026""#, true),
    ] {
        for config in [elsewhere(), json!({ "history": { "publish": "Volume" } })] {
            let (pod, spec) = (pod(&config), json!({ "network": network, "validatorConfig": config }));
            pod.configure(&spec, Database::OnVolume);
            pod.publish(0, passphrase);
            match starts {
                true => assert!(pod.starts(), "{passphrase}"),
                false => pod.assert_blocked("of another network"),
            }
            assert!(pod.calls("").is_empty() && pod.state().contains(passphrase));
        }
    }
}

#[test]
fn a_doubted_volume_reads_its_archive_each_time_and_no_other_does() {
    let pod = pod(&elsewhere());
    let reported = || pod.starts().then(|| pod.handover().checkpoints.remove("far"));
    assert_eq!(reported().unwrap(), Some(Some(0)));
    pod.publish(9_983, r#""Private ; 2026""#);
    assert_eq!(reported().unwrap(), None);
    pod.set_unverified(true);
    assert_eq!(reported().unwrap(), Some(Some(9983)));
    pod.write("failing", ".");
    assert_eq!(reported().unwrap(), Some(None));
}

#[test]
fn a_validator_without_an_order_gets_no_archive_that_is_ahead_of_it() {
    let pod = pod(&elsewhere());
    pod.publish(6_463, r#""Private ; 2026""#);
    pod.assert_blocked("goes up to ledger 6463, but the volume only to 6399");
    pod.set_unverified(true);
    assert!(pod.starts(), "the operator compares it with the network");
}

#[test]
fn a_volume_behind_its_archive_gets_the_headers_for_a_restore() {
    // The fake's ledgers are of another history, which only the headers after its own one can show.
    for (own, expected) in [(1, Some(Some(39))), (20, Some(None)), (39, None)] {
        let volume = pod(&elsewhere());
        volume.publish(39, OURS);
        volume.publish_headers(39);
        volume.publish_headers(23);
        volume.holds(own);
        volume.set_unverified(true);
        assert!(volume.starts());
        let reading = volume
            .handover()
            .longest_archive
            .map(|longest| longest.contents.unwrap());
        assert_eq!(
            reading.map(|reading| reading.ledger().map(|ledger| ledger.number)),
            expected
        );
        assert_eq!(reading == Some(BackupContents::Foreign), own == 20);
    }
}

#[test]
fn a_restore_ends_if_the_archive_has_gone_on_or_is_unreadable() {
    for (state, starts) in [(PUBLISHED, true), (r#"{"currentLedger": 6463}"#, false), ("", false)] {
        let volume = Pod::about_to_restore();
        volume.write(&format!("history/{ROOT_STATE}"), state);
        assert_eq!(
            (volume.starts(), volume.calls("catchup").len()),
            (starts, starts.into()),
            "{state}"
        );
    }
}

#[test]
fn an_order_is_void_if_the_archive_has_gone_on_since_the_report() {
    for (own, now, failing, starts) in [
        (1, 6_399, false, true),
        (1, 6_463, false, false),
        (6_462, 6_463, false, false),
        (6_463, 6_463, false, true),
        (1, 6_463, true, true),
    ] {
        let mut pod = pod(&elsewhere());
        pod.publish(6_399, OURS);
        pod.holds(own);
        pod.set_unverified(true);
        assert!(pod.starts());
        pod.publish(now, OURS);
        pod.write("failing", if failing { "." } else { "nothing" });
        pod.is_initialised = true;
        assert_eq!(pod.starts(), starts, "{own} {now} {failing}");

        if starts {
            pod.publish(6_527, OURS);
            pod.edit_handover(|handover| handover.has_run = false);
            assert!(pod.starts(), "a restarted container finds its own checkpoints");
        } else {
            pod.write("failing", ".");
            pod.assert_blocked("another validator has published");
            assert!(pod.calls("").is_empty());
            // The order has marked the volume, so the next pod does not doubt it.
            fs::remove_file(pod.path("failing")).unwrap();
            pod.set_unverified(false);
            pod.is_initialised = false;
            pod.assert_blocked("goes up to ledger 6463");
        }
    }
}

#[test]
fn a_restore_sets_queued_uploads_aside_and_must_reach_its_ledger() {
    let pod = Pod::about_to_restore();
    pod.write("buckets/publishqueue/3f.checkpoint", "queued");
    let message = pod.run(FAILS, |_| true).unwrap_err();
    assert!(
        message.starts_with("restoring the ledger: the restore stopped before"),
        "{message}"
    );
    assert!(pod.starts() && pod.starts());
    assert_eq!(pod.calls("catchup").len(), 2);
    assert_eq!(pod.read("buckets/.set-aside/1/publishqueue/3f.checkpoint"), "queued");
}

#[test]
fn a_state_that_is_cut_short_is_never_replaced() {
    let cut = r#"{"version": 1, "currentLedger": 6399, "netw"#;
    for (config, starts) in [(elsewhere(), false), (json!({}), true)] {
        let pod = pod(&config);
        pod.write(".history-begun", "");
        pod.write(&format!("history/{ROOT_STATE}"), cut);
        assert_eq!((pod.starts(), pod.state().as_str()), (starts, cut));
    }
}

#[test]
fn a_download_that_is_killed_proves_no_archive_empty() {
    let pod = pod(&elsewhere());
    pod.write(&format!("history/{ROOT_STATE}"), PUBLISHED);
    pod.install(
        "fetch",
        "#!/bin/sh\ncase $1 in *.json) kill -KILL $$; esac; cp \"$1\" \"$2\"",
    );
    pod.assert_blocked("get command did not complete");
    assert_eq!(pod.state(), PUBLISHED);
}
