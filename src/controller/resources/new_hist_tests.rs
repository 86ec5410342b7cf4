//! Tests: the script of `new-hist`, run in a shell with a fake stellar-core.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use super::{FIRST_STATE, STATE, shell_words};
use crate::controller::resources::fixtures::{self, Pod};
use crate::core_config::pod_paths::{PREPARED, RESTORE_TARGET};
use crate::labels;

/// Its volume holds ledger 6399. With `$EXIT` 0 it initialises the archive in `history`.
const STELLAR_CORE: &str = r#"#!/bin/sh
test "$1" = offline-info && exec echo '"num" : 6399,'
echo "$*" >>../calls
if test "$EXIT" != 0; then echo half >history/.well-known/stellar-history.json; exit "$EXIT"; fi
mkdir -p history/.well-known && echo state >history/.well-known/stellar-history.json
"#;

/// A `get` that fails for each file that a line of `failing` names; with `once` only once.
const FETCH: &str = "#!/bin/sh\n\
    if test -e failing && echo \"$1\" | grep -qf failing; then test -e once && rm failing; exit 22; fi\n\
    cp \"$1\" \"$2\"\n";
const STORE: &str = "#!/bin/sh\nmkdir -p \"${2%/*}\" && cp \"$1\" \"$2\"\n";
const PUBLISHED: &str = r#"{"currentLedger": 6399}"#;

const FAILS: &[(&str, &str)] = &[("EXIT", "1")];
const CHECKPOINTS: &str = "../tmp/archive-checkpoints";

fn container(config: &Value) -> Value {
    fixtures::container(labels::NEW_HIST_CONTAINER, &json!({ "validatorConfig": config }))
}

fn pod(config: &Value) -> Pod {
    let programs = [
        ("stellar-core", STELLAR_CORE),
        ("fetch", FETCH),
        ("store", STORE),
        ("sleep", "#!/bin/sh\n"),
    ];
    Pod::new(container(config), &programs)
}

impl Pod {
    fn state(&self) -> String {
        self.read(&format!("history/{STATE}"))
    }

    /// `passphrase` is JSON.
    fn publish(&self, checkpoint: u32, passphrase: &str) {
        let state = format!("{{\n  \"currentLedger\": {checkpoint},\n  \"networkPassphrase\": {passphrase}\n}}");
        self.write(&format!("history/{STATE}"), &state);
    }

    fn doubt(&self) {
        self.write("../tmp/offline-info.json", "");
    }
}

fn elsewhere() -> Value {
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
    volume.write(&format!("history/{STATE}"), PUBLISHED);
    assert!(volume.starts());
    assert_eq!(volume.state(), PUBLISHED);
}

#[test]
fn a_state_that_cannot_be_read_is_not_unfinished() {
    let volume = pod(&json!({}));
    assert!(!volume.starts_with(FAILS));
    // Root can read any file, but no directory.
    let state = volume.path(&format!("history/{STATE}"));
    fs::create_dir_all(state.parent().unwrap()).unwrap();
    std::os::unix::fs::symlink(".", &state).unwrap();
    volume.is_held("cannot be read");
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
    interrupted.write(&format!("history/{FIRST_STATE}"), PUBLISHED);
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
        for file in [STATE, FIRST_STATE] {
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
    typo.write(&format!("history/{STATE}"), PUBLISHED);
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
        let mut moved = pod(&settings("one"));
        assert!(moved.starts());
        moved.container = container(&settings("two"));
        assert!(moved.starts() && moved.starts());
        assert_eq!(moved.calls("").len(), 2);
    }
}

#[test]
fn only_publishers_have_the_container_and_only_commands_get_credentials() {
    let read = json!({ "enableHistoryArchive": true, "historyArchiveUrls": ["https://history.example"] });
    assert_eq!(container(&read), Value::Null);
    let commands = json!({ "history": {
        "publish": "Commands", "credentialsSecretRef": "bucket",
        "commands": { "get": "aws s3 cp s3://b/{0} {1}", "put": "aws s3 cp {0} s3://b/{1}" },
    } });
    let found = container(&commands);
    assert_eq!(found["envFrom"], json!([{ "secretRef": { "name": "bucket" } }]));
    assert!(
        found["command"][2].as_str().unwrap().contains("elsewhere 'commands'"),
        "{found}"
    );
    assert_eq!(container(&json!({}))["envFrom"], Value::Null);
}

#[test]
fn a_command_gets_the_words_that_stellar_core_would_give_it() {
    let words = shell_words("printf  %s| it's; $(HOME) $$ `id` a/{0}.{1} {{0}} *");
    assert!(
        !words.contains("$(") && !words.contains("$$"),
        "the kubelet expands {words}"
    );
    let output = Command::new("sh")
        .args(["-c", &words, "sh", "one", "two"])
        .output()
        .unwrap();
    assert_eq!(
        String::from_utf8(output.stdout).unwrap(),
        "it's;|$(HOME)|$$|`id`|a/one.two|{0}|*|"
    );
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
            let (mut pod, spec) = (pod(&config), json!({ "network": network, "validatorConfig": config }));
            pod.container = fixtures::container(labels::NEW_HIST_CONTAINER, &spec);
            pod.publish(0, passphrase);
            match starts {
                true => assert!(pod.starts(), "{passphrase}"),
                false => pod.is_held("of another network"),
            }
            assert!(pod.calls("").is_empty() && pod.state().contains(passphrase));
        }
    }
}

#[test]
fn a_doubted_volume_reads_its_archive_each_time_and_no_other_does() {
    let pod = pod(&elsewhere());
    let reported = || pod.starts().then(|| pod.read(CHECKPOINTS));
    assert_eq!(reported().unwrap(), "0\n");
    pod.publish(9_983, r#""Private ; 2026""#);
    assert_eq!(reported().unwrap(), "");
    pod.doubt();
    assert_eq!(reported().unwrap(), "9983\n");
    pod.write("failing", ".");
    assert_eq!(reported().unwrap(), "unknown\n");
}

#[test]
fn a_validator_without_an_order_gets_no_archive_that_is_ahead_of_it() {
    let pod = pod(&elsewhere());
    pod.publish(6_463, r#""Private ; 2026""#);
    pod.is_held("goes up to ledger 6463, and its volume only to 6399");
    pod.doubt();
    assert!(pod.starts(), "the operator compares it with the network");
}

#[test]
fn a_volume_behind_its_archive_gets_the_headers_for_a_restore() {
    for (own, expected) in [(1, "6399 far,last,"), (300, "6399 far,last,next"), (6399, ",,")] {
        let volume = pod(&elsewhere());
        volume.write(&format!("history/{STATE}"), PUBLISHED);
        volume.write("history/ledger/00/00/18/ledger-000018ff.xdr.gz", "last");
        volume.write("history/ledger/00/00/01/ledger-0000013f.xdr.gz", "next");
        volume.write("../tmp/offline-info.json", &format!("\"num\" : {own},"));
        assert!(volume.starts());
        let read =
            |file| fs::read_to_string(volume.path(&format!("../tmp/archive-excerpt/{file}"))).unwrap_or_default();
        assert_eq!(["end", "6399", "319"].map(read).join(","), expected);
    }
}

#[test]
fn a_restore_ends_if_the_archive_has_gone_on_or_is_unreadable() {
    for (state, starts) in [(PUBLISHED, true), (r#"{"currentLedger": 6463}"#, false), ("", false)] {
        let core = fixtures::container("stellar-core", &json!({ "validatorConfig": elsewhere() }));
        let fake = "#!/bin/sh\necho \"$1\" >>../calls; echo '\"hash\" : \"abc\"'";
        let mut volume = Pod::new(container(&elsewhere()), &[("stellar-core", fake), ("fetch", FETCH)]);
        volume.write(&format!("history/{STATE}"), PUBLISHED);
        volume.doubt();
        assert!(volume.starts());
        volume.container = core;
        volume.write(&format!("../config/{RESTORE_TARGET}"), "6399/0 abc\n");
        volume.write(&format!("history/{STATE}"), state);
        assert_eq!(
            (volume.starts(), volume.calls("catchup").len()),
            (starts, starts.into()),
            "{state}"
        );
    }
}

#[test]
fn an_order_is_void_if_the_archive_has_gone_on_since_the_report() {
    let ours = r#""Private ; 2026""#;
    for (own, now, failing, starts) in [
        (1, 6_399, false, true),
        (1, 6_463, false, false),
        (6_462, 6_463, false, false),
        (6_463, 6_463, false, true),
        (1, 6_463, true, true),
    ] {
        let mut pod = pod(&elsewhere());
        pod.publish(6_399, ours);
        pod.write("../tmp/offline-info.json", &format!("\"num\" : {own},"));
        assert!(pod.starts());
        pod.publish(now, ours);
        pod.write("failing", if failing { "." } else { "nothing" });
        pod.container = fixtures::container("stellar-core", &json!({ "validatorConfig": elsewhere() }));
        assert_eq!(pod.starts(), starts, "{own} {now} {failing}");

        if starts {
            pod.publish(6_527, ours);
            fs::remove_file(pod.path(&format!("..{PREPARED}"))).unwrap();
            assert!(pod.starts(), "a restarted container finds its own checkpoints");
        } else {
            pod.write("failing", ".");
            pod.is_held("another validator has published");
            assert!(pod.calls("").is_empty());
            // The order has marked the volume, so the next pod does not doubt it.
            for file in ["failing", "../tmp/offline-info.json"] {
                fs::remove_file(pod.path(file)).unwrap();
            }
            pod.container = container(&elsewhere());
            pod.is_held("goes up to ledger 6463");
        }
    }
}
