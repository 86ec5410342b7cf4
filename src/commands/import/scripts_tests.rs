//! Runs the shell scripts that `import` writes to move a ledger to the paths that the operator uses.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use super::fixtures::{ImportOutput, Manifests, core_config, helm_release, import, local_archive};
use super::passwords;

/// The old and the new path of each file. `my $data` tests the quoting in the scripts.
const FILES: [(&str, &str); 6] = [
    ("my $data/node.db", "stellar.db"),
    ("my $data/node.db-wal", "stellar.db-wal"),
    ("my $data/node-misc.db", "stellar-misc.db"),
    ("my $data/node-misc.db-wal", "stellar-misc.db-wal"),
    ("my $data/bucket-1.xdr", "buckets/bucket-1.xdr"),
    ("history/local/.well-known/state", "history/.well-known/state"),
];

/// Returns a stellar-core.cfg that has the old [`FILES`] under `root`.
fn old_config(root: &str) -> String {
    let archive = local_archive("local", &format!("{root}history/local"));
    core_config(&format!(
        "DATABASE='sqlite3://{root}my $data/node.db'\nBUCKET_DIR_PATH='{root}my $data'\n{archive}"
    ))
}

/// Creates a directory with the old [`FILES`] and the `extra_files`. Each file contains its own path.
fn old_volume(extra_files: &[&str]) -> TempDir {
    let volume = tempfile::tempdir().unwrap();
    for name in FILES.iter().map(|(old, _)| old).chain(extra_files) {
        let path = volume.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, name).unwrap();
    }
    volume
}

#[track_caller]
fn assert_moved(case: &str, volume: &Path, files: &[(&str, &str)]) {
    for (old, new) in files {
        let content = fs::read_to_string(volume.join(new)).ok();
        assert_eq!(content.as_deref(), Some(*old), "{case}: {new}");
    }
}

/// Imports the Helm release whose volume has the old files.
fn import_old_release() -> ImportOutput {
    import(&helm_release(&old_config("/var/lib/stellar/")))
}

/// Returns shell code that ends the script once the `programs` have been called `calls` times in all.
fn interrupt_after(calls: u8, programs: &[&str]) -> String {
    let mut code = format!("n={calls}");
    for name in programs {
        code += &format!("; {name}() {{ test $((n -= 1)) -ge 0 || exit 1; command {name} \"$@\"; }}");
    }
    code
}

/// Runs `rename.sh` with `sync` disabled, after the shell code `prelude`, and returns whether it succeeded.
fn run_rename(output: &ImportOutput, volume: &TempDir, prelude: &str) -> bool {
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &format!("sync() {{ :; }}; {prelude}\n. \"$0\"")])
        .arg(output.directory.path().join("move/rename.sh"));
    shell.current_dir(volume).output().unwrap().status.success()
}

#[test]
fn rename_script_resumes_after_any_interruption() {
    let output = import_old_release();

    // A full run has 14 moves: six paths into a staging directory and out again, and two renames of that directory.
    for moves in 0..14 {
        let case = format!("interrupted after {moves} moves");
        let volume = old_volume(&[]);
        assert!(
            !run_rename(&output, &volume, &interrupt_after(moves, &["mv"])),
            "{case}"
        );

        assert!(run_rename(&output, &volume, ""), "{case}: second run");
        assert!(run_rename(&output, &volume, ""), "{case}: run after completion");

        assert_moved(&case, volume.path(), &FILES);
    }
}

#[test]
fn rename_script_merges_several_volumes_after_any_interruption() {
    let archive = local_archive("a", "/h");
    let settings = format!("DATABASE='sqlite3:///db/node.db'\nBUCKET_DIR_PATH='/b'\n{archive}");
    let old = Manifests::new(&settings, &["db:/db", "b:/b", "h:/h"]);
    let script = old.import().read("move/rename.sh");
    let on_bucket_volume = [
        ("b-old-0/bucket-1.xdr", "buckets/bucket-1.xdr"),
        ("b-old-0/history/queued", "buckets/history/queued"),
        ("b-old-0/lost+found/1", "lost+found/1"),
    ];
    let on_other_volumes = [
        ("db-old-0/node.db", "stellar.db"),
        ("db-old-0/node.db-wal", "stellar.db-wal"),
        ("h-old-0/.well-known/state", "history/.well-known/state"),
    ];
    let files = [on_bucket_volume, on_other_volumes].concat();
    let old_paths: Vec<&str> = files.iter().map(|(old, _)| *old).collect();

    // A full run has 11 calls: five paths into the staging directory, four out of it, and two renames.
    for calls in 0..11 {
        let case = format!("interrupted after {calls} calls");
        let mounts = old_volume(&old_paths);
        let bucket_volume = mounts.path().join("b-old-0");
        let script = script.replace("/old/", &format!("{}/", mounts.path().display()));
        let succeeds_within = |max_calls: u8| {
            let code = format!(
                "sync() {{ :; }}; {}\n{script}",
                interrupt_after(max_calls, &["mv", "cp"])
            );
            let mut shell = Command::new("sh");
            shell.args(["-c", &code]).current_dir(&bucket_volume);
            shell.output().unwrap().status.success()
        };
        assert!(!succeeds_within(calls), "{case}");

        assert!(succeeds_within(99), "{case}: second run");
        assert!(succeeds_within(0), "{case}: a third run has nothing left to do");

        assert_moved(&case, &bucket_volume, &files);
        for (old, _) in on_other_volumes {
            assert!(mounts.path().join(old).exists(), "{case}: {old} must only be copied");
        }
    }
}

#[test]
fn rename_script_moves_nothing_when_a_new_path_is_taken() {
    let output = import_old_release();

    for taken in ["stellar.db", "stellar-misc.db-shm", "buckets/other"] {
        let volume = old_volume(&[taken]);

        assert!(!run_rename(&output, &volume, ""), "{taken}");

        assert!(FILES.iter().all(|(old, _)| volume.path().join(old).exists()), "{taken}");
    }
}

#[test]
fn copy_script_can_be_repeated_until_new_validator_has_started() {
    let output = import(&old_config(""));
    let old = old_volume(&[]);
    let new = tempfile::tempdir().unwrap();
    // The fake `kubectl exec` skips its own six arguments, and runs the command in the new volume.
    let script = r#"kubectl() (shift 6; cd "$VOLUME" && "$@"); . move/copy.sh "$0""#;
    let copy_from = |source: &Path| {
        let mut shell = Command::new("bash");
        shell.args(["-c", script]).arg(source);
        shell.current_dir(&output.directory).env("VOLUME", new.path());
        shell.output().unwrap().status.success()
    };

    assert!(!copy_from(new.path()), "the directory lacks the old files");
    assert!(copy_from(old.path()), "first run");
    assert!(copy_from(old.path()), "second run");

    // The new validator's pod writes this marker at its first start.
    fs::write(new.path().join(".database-created"), "").unwrap();
    assert!(!copy_from(old.path()), "the new validator has started");
    assert_moved("copy.sh", new.path(), &FILES);
}

/// An archive command that contains a password is moved into a shell script in a Secret.
#[test]
fn password_script_passes_arguments_without_shell_expansion() {
    // `printf` ends each argument with `|`. `{0}` and `{1}` become the arguments, and `{{0}}` is a literal `{0}`.
    let script = passwords::script("printf %s| a'$b;{0}?c&d {{0}} {1}");

    let output = Command::new("sh")
        .args(["-c", &script, "sh", "one", "t wo"])
        .output()
        .unwrap();

    assert_eq!(String::from_utf8_lossy(&output.stdout), "a'$b;one?c&d|{0}|t wo|");
}
