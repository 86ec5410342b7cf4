//! Runs the scripts that `import` writes.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use super::import_tests::{Written, archive_in, config, import, release};
use super::passwords;
use super::volumes_tests::Old;

/// The old and the new name of each file.
const FILES: [(&str, &str); 6] = [
    ("my $data/node.db", "stellar.db"),
    ("my $data/node.db-wal", "stellar.db-wal"),
    ("my $data/node-misc.db", "stellar-misc.db"),
    ("my $data/node-misc.db-wal", "stellar-misc.db-wal"),
    ("my $data/bucket-1.xdr", "buckets/bucket-1.xdr"),
    ("history/local/.well-known/state", "history/.well-known/state"),
];

fn old_config(top: &str) -> String {
    let archive = archive_in("local", &format!("{top}history/local"));
    config(
        0,
        &format!("DATABASE='sqlite3://{top}my $data/node.db'\nBUCKET_DIR_PATH='{top}my $data'\n{archive}"),
    )
}

/// A directory with the old files and some more. Each holds its name.
fn old_volume(more: &[&str]) -> TempDir {
    let volume = tempfile::tempdir().unwrap();
    for name in FILES.iter().map(|(old, _)| old).chain(more) {
        let path = volume.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, name).unwrap();
    }
    volume
}

fn assert_moved(volume: &Path) {
    for (old, new) in FILES {
        assert_eq!(fs::read_to_string(volume.join(new)).expect(new), old);
    }
}

/// Imports the Helm release whose volume has the old files.
fn import_old_release() -> Written {
    import(&release(&old_config("/var/lib/stellar/")))
}

/// Runs `rename.sh` after these commands.
fn renames(written: &Written, volume: &TempDir, first: &str) -> bool {
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &format!("sync() {{ :; }}; {first}\n. \"$0\"")])
        .arg(written.root.path().join("move/rename.sh"));
    shell.current_dir(volume).output().unwrap().status.success()
}

#[test]
fn the_files_are_renamed_after_any_interruption() {
    let written = import_old_release();

    for moves in 0..14 {
        let volume = old_volume(&[]);
        assert!(!renames(
            &written,
            &volume,
            &format!("n={moves}; mv() {{ test $((n -= 1)) -ge 0 || exit 1; command mv \"$@\"; }}")
        ));
        assert!(
            renames(&written, &volume, "") && renames(&written, &volume, ""),
            "{moves}"
        );
        assert_moved(volume.path());
    }
}

#[test]
fn a_ledger_on_several_volumes_arrives_on_one_after_any_interruption() {
    let settings = format!(
        "DATABASE='sqlite3:///db/node.db'\nBUCKET_DIR_PATH='/b'\n{}",
        archive_in("a", "/h")
    );
    let script = Old::new(&settings, &["db:/db", "b:/b", "h:/h"])
        .import()
        .read("move/rename.sh");
    let files = [
        ("b-old-0/bucket-1.xdr", "buckets/bucket-1.xdr"),
        ("b-old-0/history/queued", "buckets/history/queued"),
        ("b-old-0/lost+found/1", "lost+found/1"),
        ("db-old-0/node.db", "stellar.db"),
        ("db-old-0/node.db-wal", "stellar.db-wal"),
        ("h-old-0/.well-known/state", "history/.well-known/state"),
    ];
    for calls in 0..11 {
        let all = old_volume(&files.map(|(old, _)| old));
        let volume = all.path().join("b-old-0");
        let script = script.replace("/old/", &format!("{}/", all.path().display()));
        let runs = |calls: u8| {
            let counted = |name| format!("{name}() {{ test $((n -= 1)) -ge 0 || exit 1; command {name} \"$@\"; }}");
            let text = format!(
                "n={calls}; sync() {{ :; }}; {}; {}\n{script}",
                counted("mv"),
                counted("cp")
            );
            let output = Command::new("sh").args(["-c", &text]).current_dir(&volume).output();
            output.unwrap().status.success()
        };
        assert!(!runs(calls) && runs(99) && runs(0), "{calls}");
        for (old, new) in files {
            assert_eq!(fs::read_to_string(volume.join(new)).expect(new), old);
        }
        assert!(files[3..].iter().all(|(old, _)| all.path().join(old).exists()));
    }
}

#[test]
fn nothing_is_renamed_if_a_new_name_is_taken() {
    let written = import_old_release();

    for taken in ["stellar.db", "stellar-misc.db-shm", "buckets/other"] {
        let volume = old_volume(&[taken]);
        assert!(!renames(&written, &volume, ""), "{taken}");
        assert!(FILES.iter().all(|(old, _)| volume.path().join(old).exists()));
    }
}

#[test]
fn the_files_of_a_machine_are_copied_until_the_validator_has_started() {
    let (written, old, new) = (import(&old_config("")), old_volume(&[]), tempfile::tempdir().unwrap());
    let script = r#"kubectl() (shift 6; cd "$VOLUME" && "$@"); . move/copy.sh "$0""#;
    let copies = |directory: &Path| {
        let mut shell = Command::new("bash");
        shell.args(["-c", script]).arg(directory);
        shell
            .current_dir(&written.root)
            .env("VOLUME", new.path())
            .output()
            .unwrap()
            .status
            .success()
    };
    assert!(!copies(new.path()), "that is not its working directory");
    assert!(copies(old.path()) && copies(old.path()));
    fs::write(new.path().join(".database-created"), "").unwrap();
    assert!(!copies(old.path()));
    assert_moved(new.path());
}

#[test]
fn a_hidden_command_gets_the_same_words() {
    let script = passwords::script("printf %s| a'$b;{0}?c&d {{0}} {1}");
    let output = Command::new("sh")
        .args(["-c", &script, "sh", "one", "t wo"])
        .output()
        .unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "a'$b;one?c&d|{0}|t wo|");
}
