//! The script of `docs/sdf-chart.md` gives the files of an old volume the names that a validator's pod expects.

use std::process::Command;

use crate::{code, read, rows, section};

/// Runs the script on a volume with the first file of each pair, and expects its content under the second name. `paths`
/// overrides the script's first line. Returns whether the script succeeded.
fn renames(paths: &str, files: &[(&str, &str)]) -> bool {
    let page = read("docs/sdf-chart.md");
    let (_, rest) = page.split_once("```sh\n").expect("a script");
    let (script, _) = rest.split_once("```").expect("its end");
    let volume = tempfile::tempdir().expect("a directory");
    for (old, _) in files {
        let path = volume.path().join(old);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        std::fs::write(path, old).expect("a file");
    }
    let output = Command::new("sh")
        .args(["-c", &script.replacen('\n', &format!("\n{paths}\n"), 1)])
        .current_dir(volume.path())
        .output()
        .expect("sh runs");
    for (old, new) in files {
        let content = std::fs::read_to_string(volume.path().join(new)).ok();
        assert_eq!(content.as_deref(), Some(*old), "{new}: {output:?}");
    }
    output.status.success()
}

#[test]
fn both_databases_move_with_their_write_ahead_logs() {
    let table = rows(section(&read("docs/sdf-chart.md"), "## Rename the files"));
    let [old, new] = [0, 1].map(|column| [code(&table[1][column]), code(&table[2][column])].concat());
    let files: Vec<(&str, &str)> = old.iter().zip(&new).map(|(old, new)| (&**old, &**new)).collect();
    assert!(
        files.contains(&("node-misc.db-wal", "stellar-misc.db-wal")),
        "{files:?}"
    );
    assert!(renames("", &files));
}

#[test]
fn files_may_be_absent_in_place_or_in_a_directory() {
    assert!(renames("", &[("node.db", "stellar.db"), ("buckets/a", "buckets/a")]));
    assert!(renames(
        "database=db/core.sqlite misc=db/core-misc.sqlite buckets=db/buckets",
        &[
            ("db/core.sqlite", "stellar.db"),
            ("db/core-misc.sqlite", "stellar-misc.db"),
            ("db/buckets/a", "buckets/a")
        ]
    ));
}

#[test]
fn nothing_moves_if_a_new_name_is_taken() {
    for taken in ["stellar.db", "stellar-misc.db-wal", "buckets/b"] {
        let files = ["node.db", "node-misc.db", "old/a", taken].map(|file| (file, file));
        assert!(!renames("buckets=old", &files), "{taken}");
    }
}
