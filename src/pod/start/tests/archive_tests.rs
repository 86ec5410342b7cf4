//! Tests how a starting pod initialises and checks its history archive, and that it never overwrites existing history.
//!
//! The archive is either on the volume, or *external*: reached through the user's `get` and `put` commands.
//! Its *root state* is the file that names its newest checkpoint. The pod's volume is verified and at ledger 6399.
//!
//! An *unverified* volume (new, restored or resumed) needs a *start permit* from the operator. The init container
//! passes what it has read to the main container in a file, the *handover*.

use std::fs;

use serde_json::{Value, json};

use super::archive_fixtures::{
    ALL_PATHS, COMPLETE_STATE, NEW_HIST_BEGUN, PARTIAL_STATE, PASSPHRASE, external_archive, pod_with, volume_archive,
};
use super::fixtures::Pod;
use crate::core_config::Database;
use crate::pod::history::layout::ROOT_STATE;
use crate::pod::start::archive::INITIAL_STATE;
use crate::pod_messages::backup::BackupContents;

/// The root state of an archive that has history up to the volume's ledger.
const PUBLISHED: &str = r#"{"currentLedger": 6399}"#;
/// The environment that makes stellar-core's `new-hist` and `catchup` fail.
const CORE_FAILS: &[(&str, &str)] = &[("EXIT", "1")];

#[test]
fn volume_archive_is_initialised_only_once() {
    let pod = pod_with(&volume_archive());

    assert!(pod.starts() && pod.starts());

    assert_eq!(
        pod.all_calls(),
        ["new-hist volume --conf /config/stellar-core.cfg --console"]
    );
    assert_eq!(pod.root_state(), COMPLETE_STATE);
}

#[test]
fn failed_initialisation_is_retried_at_the_next_start() {
    let pod = pod_with(&volume_archive());
    // With this directory, the failing `new-hist` leaves a partial root state.
    fs::create_dir_all(pod.path("history/.well-known")).unwrap();

    assert!(!pod.starts_with(CORE_FAILS) && !pod.starts_with(CORE_FAILS));
    assert_eq!(pod.root_state(), PARTIAL_STATE);

    assert!(pod.starts() && pod.starts());
    // `new-hist` failed twice and succeeded once. The last start did not call it.
    assert_eq!((pod.all_calls().len(), pod.root_state().as_str()), (3, COMPLETE_STATE));
}

#[test]
fn archive_copied_in_after_a_failed_start_is_kept() {
    let pod = pod_with(&volume_archive());
    assert!(!pod.starts_with(CORE_FAILS));

    pod.set_root_state(PUBLISHED);
    assert!(pod.starts());

    assert_eq!(pod.root_state(), PUBLISHED);
}

#[test]
fn unreadable_root_state_blocks_the_start_and_is_kept() {
    let pod = pod_with(&volume_archive());
    assert!(!pod.starts_with(CORE_FAILS));
    // The root user can read any file, so link to a directory to make the read fail.
    let state = pod.path(&format!("history/{ROOT_STATE}"));
    fs::create_dir_all(state.parent().unwrap()).unwrap();
    std::os::unix::fs::symlink(".", &state).unwrap();

    pod.assert_blocked("cannot be read");
    assert!(state.is_symlink());
}

#[test]
fn deleted_volume_archive_is_initialised_again() {
    let pod = pod_with(&volume_archive());
    assert!(pod.starts());

    fs::remove_dir_all(pod.path("history")).unwrap();
    assert!(pod.starts());
    assert_eq!((pod.all_calls().len(), pod.root_state().as_str()), (2, COMPLETE_STATE));
}

#[test]
fn existing_volume_archive_is_not_initialised() {
    let pod = pod_with(&volume_archive());
    pod.write("history/.well-known/stellar-history.json", "theirs");

    assert!(pod.starts());

    assert_eq!((pod.all_calls().len(), pod.root_state().as_str()), (0, "theirs"));
}

#[test]
fn external_archive_is_initialised_only_once() {
    let pod = pod_with(&external_archive());

    assert!(pod.starts() && pod.starts());

    let calls = pod.all_calls();
    assert_eq!(calls.len(), 1);
    assert!(calls[0].starts_with("new-hist far --conf "), "{calls:?}");
}

#[test]
fn interrupted_initialisation_of_external_archive_is_repeated() {
    let pod = pod_with(&external_archive());
    assert!(!pod.starts_with(CORE_FAILS));
    // `new-hist` got as far as the state file of ledger 0, but the root state is still missing.
    pod.write(&format!("history/{INITIAL_STATE}"), PUBLISHED);

    assert!(pod.starts());

    assert_eq!(pod.all_calls().len(), 2);
}

#[test]
fn failed_download_never_resets_an_existing_external_archive() {
    for (case, failing_paths, only_once, starts) in [
        ("no failure", None, false, true),
        ("one download fails", Some(ALL_PATHS), true, true),
        ("all downloads fail", Some(ALL_PATHS), false, false),
        ("only the root state fails", Some("stellar-history"), false, false),
    ] {
        let pod = pod_with(&external_archive());
        for file in [ROOT_STATE, INITIAL_STATE] {
            pod.write(&format!("history/{file}"), PUBLISHED);
        }
        if let Some(pattern) = failing_paths {
            pod.fail_downloads(pattern);
        }
        if only_once {
            pod.fail_only_once();
        }

        assert_eq!(pod.starts(), starts, "{case}");

        assert_eq!(pod.all_calls().len(), 0, "{case}");
        assert_eq!(pod.root_state(), PUBLISHED, "{case}");
    }
}

#[test]
fn typo_in_get_command_blocks_the_start_and_keeps_the_archive() {
    let commands = json!({ "get": "fetch typo/{0} {1}", "put": "store {0} history/{1}" });
    let pod = pod_with(&json!({ "history": { "publish": "Commands", "commands": commands } }));
    pod.set_root_state(PUBLISHED);

    assert!(!pod.starts());

    assert_eq!(pod.root_state(), PUBLISHED);
}

#[test]
fn marker_of_an_older_release_skips_the_archive_check() {
    let pod = pod_with(&external_archive());
    // This marker says that the archive has been checked. Its suffix is a digest of the name and commands.
    pod.write(".history-created-5a7b69f731", "");
    pod.fail_downloads(ALL_PATHS);

    assert!(pod.starts() && pod.all_calls().is_empty());
}

#[test]
fn external_archive_is_initialised_again_when_its_location_changes() {
    let by_commands = |dir: &str| {
        let commands = json!({ "get": format!("fetch {dir}/{{0}} {{1}}"), "put": format!("store {{0}} {dir}/{{1}}") });
        json!({ "history": { "publish": "Commands", "commands": commands } })
    };
    let in_core_config = |dir: &str| {
        let text = format!("[HISTORY.far]\nget=\"fetch {dir}/{{0}} {{1}}\"\nput=\"store {{0}} {dir}/{{1}}\"\n");
        json!({ "coreConfig": text })
    };

    for (case, settings) in [
        ("history.commands", by_commands as fn(&str) -> Value),
        ("coreConfig", in_core_config),
    ] {
        let pod = pod_with(&settings("one"));
        assert!(pod.starts(), "{case}");

        pod.configure(&json!({ "validatorConfig": settings("two") }), Database::OnVolume);
        assert!(pod.starts() && pod.starts(), "{case}");

        assert_eq!(pod.all_calls().len(), 2, "{case}");
    }
}

#[test]
fn archive_command_is_split_at_spaces_without_shell_expansion() {
    let commands = json!({ "get": "words  it's; $(HOME) $$ `id` a/{0}.{1} {{0}} *", "put": "false {0} {1}" });
    let pod = pod_with(&json!({ "history": { "publish": "Commands", "commands": commands } }));
    // The program `words` logs its arguments, separated by `|`.
    pod.install("words", "#!/bin/sh\nprintf '%s|' \"$@\" >../calls");

    pod.assert_blocked("mkdir or put command failed");

    // Only the placeholders are replaced: `{0}` by the path in the archive, and `{1}` by the download's local path.
    let files = format!("a/{ROOT_STATE}./tmp/.stellar-operator/received");
    assert_eq!(pod.all_calls(), [format!("it's;|$(HOME)|$$|`id`|{files}|{{0}}|*|")]);
}

#[test]
fn archive_of_another_network_blocks_the_start() {
    let testnet = r#""Test SDF Network ; September 2015""#;
    let mainnet = r#""Public Global Stellar Network ; September 2015""#;
    let special = r#"R&D's "net" $(ID) ; 2026"#;

    for (case, network, archive_passphrase, starts) in [
        ("other public network", "mainnet", testnet, false),
        ("same public network", "mainnet", mainnet, true),
        ("longer passphrase", "Private ; 2026", r#""Private ; 2026 b""#, false),
        ("empty passphrase", "Private ; 2026", r#""""#, true),
        ("special characters", special, r#""R&D's \"net\" $(ID) ; 2026""#, true),
        ("JSON escape", special, r#""R\u0026D's \"net\" $(ID) ; 2026""#, true),
    ] {
        for config in [external_archive(), json!({ "history": { "publish": "Volume" } })] {
            let pod = pod_with(&config);
            let spec = json!({ "network": network, "validatorConfig": config });
            pod.configure(&spec, Database::OnVolume);
            pod.publish(0, archive_passphrase);

            if starts {
                assert!(pod.starts(), "{case}");
            } else {
                pod.assert_blocked("of another network");
            }

            assert!(pod.all_calls().is_empty(), "{case}");
            assert!(pod.root_state().contains(archive_passphrase), "{case}");
        }
    }
}

#[test]
fn only_an_unverified_volume_rereads_the_archive_at_each_start() {
    let pod = pod_with(&external_archive());
    let not_read = None;
    let unreadable = Some(None);
    let ends_at = |checkpoint: u32| Some(Some(checkpoint));
    let start_and_report_checkpoint = || {
        assert!(pod.starts());
        pod.handover().checkpoints.remove("far")
    };
    assert_eq!(start_and_report_checkpoint(), ends_at(0), "first start");

    pod.publish(9_983, PASSPHRASE);
    assert_eq!(start_and_report_checkpoint(), not_read, "verified volume");

    pod.set_unverified(true);
    assert_eq!(start_and_report_checkpoint(), ends_at(9_983), "unverified volume");

    pod.fail_downloads(ALL_PATHS);
    assert_eq!(start_and_report_checkpoint(), unreadable, "unreadable archive");
}

#[test]
fn archive_ahead_of_the_volume_blocks_only_a_verified_volume() {
    let pod = pod_with(&external_archive());
    pod.publish(6_463, PASSPHRASE);
    pod.assert_blocked("goes up to ledger 6463, but the volume only to 6399");

    pod.set_unverified(true);
    assert!(pod.starts(), "the operator compares an unverified volume itself");
}

#[test]
fn archive_ahead_of_an_unverified_volume_is_offered_for_restore() {
    let not_offered = None;
    let unusable = Some(None);
    let restores_to = |ledger: u32| Some(Some(ledger));

    // The fake stellar-core's ledger hashes differ from the archive's, so any ledger after genesis is a fork.
    // *Foreign* means that the archive's history is not the volume's.
    for (case, volume_ledger, offered_ledger, is_foreign) in [
        ("empty volume", 1, restores_to(39), false),
        ("forked volume", 20, unusable, true),
        ("volume is not behind", 39, not_offered, false),
    ] {
        let pod = pod_with(&external_archive());
        pod.publish(39, PASSPHRASE);
        pod.publish_headers(39);
        // Checkpoint 23 has the header of ledger 21, which names the hash of ledger 20.
        pod.publish_headers(23);
        pod.set_ledger(volume_ledger);
        pod.set_unverified(true);

        assert!(pod.starts(), "{case}");

        let contents = pod.handover().longest_archive.map(|archive| archive.contents.unwrap());
        let ledger = contents.map(|contents| contents.ledger().map(|ledger| ledger.number));
        assert_eq!(ledger, offered_ledger, "{case}");
        assert_eq!(contents == Some(BackupContents::Foreign), is_foreign, "{case}");
    }
}

#[test]
fn restore_is_refused_when_the_archive_has_grown_or_is_unreadable() {
    for (case, root_state, starts) in [
        ("unchanged", PUBLISHED, true),
        ("grown", r#"{"currentLedger": 6463}"#, false),
        ("unreadable", "", false),
    ] {
        let pod = Pod::about_to_restore();
        pod.set_root_state(root_state);

        assert_eq!(pod.starts(), starts, "{case}");
        assert_eq!(pod.calls("catchup").len(), usize::from(starts), "{case}");
    }
}

#[test]
fn start_permit_is_void_if_archive_grew_past_volume_since_the_report() {
    for (case, volume_ledger, new_checkpoint, downloads_fail, starts) in [
        ("archive unchanged", 1, 6_399, false, true),
        ("grew, volume is empty", 1, 6_463, false, false),
        ("grew just past the volume", 6_462, 6_463, false, false),
        ("grew up to the volume", 6_463, 6_463, false, true),
        ("grew, but is unreadable", 1, 6_463, true, true),
    ] {
        // The init container reports checkpoint 6399. The archive changes before the main container runs.
        let mut pod = pod_with(&external_archive());
        pod.publish(6_399, PASSPHRASE);
        pod.set_ledger(volume_ledger);
        pod.set_unverified(true);
        assert!(pod.starts(), "{case}");
        pod.publish(new_checkpoint, PASSPHRASE);
        if downloads_fail {
            pod.fail_downloads(ALL_PATHS);
        }
        pod.is_initialised = true;

        assert_eq!(pod.starts(), starts, "{case}");

        if starts {
            // A restarted container accepts later checkpoints, which this validator may have published itself.
            // Clearing `has_run` makes the container check the archive again.
            pod.publish(6_527, PASSPHRASE);
            pod.edit_handover(|handover| handover.has_run = false);
            assert!(pod.starts(), "{case}: restart");
        } else {
            // The permit stays void while the archive is unreadable.
            pod.fail_downloads(ALL_PATHS);
            pod.assert_blocked("another validator has published");
            assert!(pod.all_calls().is_empty(), "{case}");

            // The permit has marked the volume as verified, but the next pod is blocked too.
            pod.allow_downloads();
            pod.set_unverified(false);
            pod.is_initialised = false;
            pod.assert_blocked("goes up to ledger 6463");
        }
    }
}

#[test]
fn restore_sets_publish_queue_aside_and_is_retried_until_it_succeeds() {
    let pod = Pod::about_to_restore();
    pod.write("buckets/publishqueue/3f.checkpoint", "queued");

    let message = pod.run(CORE_FAILS, |_| true).unwrap_err();
    assert!(
        message.starts_with("restoring the ledger: the restore stopped before"),
        "{message}"
    );

    assert!(pod.starts() && pod.starts());
    assert_eq!(pod.calls("catchup").len(), 2, "one failure and one success");
    assert_eq!(pod.read("buckets/.set-aside/1/publishqueue/3f.checkpoint"), "queued");
}

#[test]
fn truncated_root_state_is_never_replaced() {
    // A new external archive must be readable. On the volume, a damaged state does not keep the validator from voting.
    let truncated = r#"{"version": 1, "currentLedger": 6399, "netw"#;
    for (case, config, starts) in [
        ("external", external_archive(), false),
        ("on volume", volume_archive(), true),
    ] {
        let pod = pod_with(&config);
        // Even the marker of an interrupted `new-hist` does not allow the state to be replaced.
        pod.write(NEW_HIST_BEGUN, "");
        pod.set_root_state(truncated);

        assert_eq!(pod.starts(), starts, "{case}");
        assert_eq!(pod.root_state(), truncated, "{case}");
    }
}

#[test]
fn killed_download_is_not_taken_for_an_empty_archive() {
    let pod = pod_with(&external_archive());
    pod.set_root_state(PUBLISHED);
    pod.install(
        "fetch",
        "#!/bin/sh\ncase $1 in *.json) kill -KILL $$; esac; cp \"$1\" \"$2\"",
    );

    pod.assert_blocked("get command did not complete");
    assert_eq!(pod.root_state(), PUBLISHED);
}
