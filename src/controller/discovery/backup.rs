//! Reports the state of a validator's backup (a copy of its history archive in object storage).
//!
//! The pod uploads and restores the backup, and includes its [`Progress`] in the diagnostics that the operator polls.
//! This module turns that progress into `status.backup`, `status.restore` and the `BackupCurrent` condition.

use crate::controller::model::problems::{Problem, ProblemReason};
use crate::controller::model::snapshot::Validator;
use crate::controller::observe::observed::Observed;
use crate::core_config::pod_paths::{BUCKET_DIR, HISTORY_DIR};
use crate::crd::{BackupStatus, RestoreStatus};
use crate::labels;
use crate::peers::NodeId;
use crate::pod_messages::backup::{Progress, STALE_AFTER, UploadError};

const NEW_PATH_HINT: &str = "set a new path in validatorConfig.history.backup.url on all validators";

/// Returns `status.backup`, or `None` if the pod does not report any backed-up ledger.
pub(super) fn backup_status(validator: &Validator, observed: &Observed) -> Option<BackupStatus> {
    let pod = validator.pod.as_ref()?;
    let Some(diagnostics) = observed.diagnostics.get(&pod.uid) else {
        // Keep the stored status until the pod has been polled, for example after a change of leader.
        return observed.roster.get(&validator.id).volume.backup_status;
    };

    // A pod that was polled, but returned no diagnostics or no backup progress, loses its stored status.
    let progress = diagnostics.as_ref()?.backup?;
    let has_backed_up_ledger = progress.ledger != 0;
    if !has_backed_up_ledger {
        return None;
    }

    Some(BackupStatus {
        ledger: progress.ledger,
        first_ledger: progress.first,
        uncopied_checkpoints: Some(progress.uncopied).filter(|count| *count > 0),
    })
}

/// Returns `status.restore` while the pod is downloading or replaying its backup.
pub(super) fn restore_status(validator: &Validator, observed: &Observed) -> Option<RestoreStatus> {
    let pod = validator.pod.as_ref()?;
    let diagnostics = observed.diagnostics.get(&pod.uid)?.as_ref()?;
    let Progress { fetched, replayed, .. } = diagnostics.backup?;
    if fetched.is_none() && replayed.is_none() {
        return None;
    }

    Some(RestoreStatus {
        fetched_bytes: fetched.and_then(|bytes| bytes.try_into().ok()),
        replayed_ledger: replayed,
    })
}

/// Returns the problem to show in the `BackupCurrent` condition, if any.
///
/// Permanent errors are reported at once. Errors that may be temporary are reported only when the backup is stale.
pub(super) fn find_problem(node: &NodeId, progress: Progress) -> Option<Problem> {
    // The Secret key or the file that caused the error.
    let culprit = progress.culprit.map(String::from).unwrap_or_default();

    let remedy = match progress.obstacle {
        Some(UploadError::Foreign) => {
            let message =
                format!("the backup contains a different ledger history, so nothing is uploaded: {NEW_PATH_HINT}");
            return Some(Problem::new(ProblemReason::ForeignBackup, &message));
        }
        Some(UploadError::Misconfigured) => {
            let message = format!(
                "key {culprit} of the backup's Secret is invalid, so nothing is uploaded: check the log of the \
                 `history` container, correct the key, and run `stellar-operator restart --all`"
            );
            return Some(Problem::new(ProblemReason::BackupMisconfigured, &message));
        }
        Some(UploadError::Damaged) => {
            // `fetched` counts the bytes that a restore has downloaded.
            let is_restoring = progress.fetched.is_some();
            let message = describe_damaged_file(node, &culprit, is_restoring);
            return Some(Problem::new(ProblemReason::BackupDamaged, &message));
        }
        _ if !progress.is_stale => return None,
        Some(UploadError::Gap) => &format!(
            "this validator's archive lacks the next checkpoint that the backup needs. If all validators report this, \
             {NEW_PATH_HINT}"
        ),
        Some(UploadError::Failure) => "check the log of the `history` container for the cause",
        None => "if status.backup.ledger does not increase, check that stellar-core is closing and publishing ledgers",
    };

    let message = format!(
        "the backup is missing the ledgers of the last {} minutes or more: {remedy}",
        STALE_AFTER.as_secs() / 60
    );
    Some(Problem::new(ProblemReason::BackupStale, &message))
}

fn describe_damaged_file(node: &NodeId, path: &str, is_restoring: bool) -> String {
    let problem = if is_restoring {
        format!("{path} is missing or damaged in the backup, and the restore will continue once you repair the file")
    } else {
        format!("{path} is missing or damaged both in the backup and in this validator's archive")
    };
    let advice = if !is_restoring && let Some(command) = rebuild_bucket_command(node, path) {
        format!("Rebuild the file from the data volume with `{command}`")
    } else {
        "Run `stellar-operator backup verify` to see what can be restored".to_owned()
    };

    format!("{problem}. {advice}; see docs/backup.md, \"A damaged file\"")
}

/// Returns a command that recreates a lost bucket file in the validator's archive, or `None` for any other file.
///
/// A bucket is a file of ledger entries, named by its hash. stellar-core never publishes a bucket twice
/// (`StateSnapshot.cpp`), but keeps an uncompressed copy of each current bucket, which the command compresses again.
/// `path` comes from the pod and is untrusted, so only a validated hash goes into the command.
fn rebuild_bucket_command(node: &NodeId, path: &str) -> Option<String> {
    let (_, hash) = path.strip_suffix(".xdr.gz")?.rsplit_once("/bucket-")?;
    if hash.len() != 64 || !hash.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }

    Some(format!(
        "kubectl exec {pod} --namespace {namespace} -c {container} -- sh -c \
         'f=bucket-{hash}.xdr d={HISTORY_DIR}/bucket/{directory}; mkdir -p $d && gzip <{BUCKET_DIR}/$f >$d/$f.gz'",
        pod = labels::pod_name(&node.name),
        namespace = node.namespace,
        container = labels::CORE_CONTAINER,
        directory = [&hash[..2], &hash[2..4], &hash[4..6]].join("/"),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::model::roster::Roster;
    use crate::controller::samples::{member, snapshot};
    use crate::pod_messages::from_text;

    /// Uses the longest possible names, to check that messages are not truncated.
    fn problem(progress: Progress) -> Option<Problem> {
        super::find_problem(&NodeId::new("n".repeat(63), "a".repeat(63)), progress)
    }

    #[test]
    fn the_command_for_a_lost_bucket_file_packs_it_into_the_archive() {
        let message = |path: &str| {
            let response = format!(r#"{{"obstacle":"damaged","culprit":"{path}"}}"#);
            from_text(&response).and_then(problem).unwrap().message
        };
        let name = format!("bucket-{}.xdr", "0a1b2c3d".repeat(8));
        let (path, pod) = (format!("bucket/0a/1b/2c/{name}.gz"), tempfile::tempdir().unwrap());
        let said = message(&path);
        assert!(said.ends_with("\"A damaged file\""), "{said}");
        let (_, command) = said.split('`').nth(1).unwrap().split_once(" -- ").unwrap();
        let script = format!(
            "mkdir buckets && echo entries >buckets/{name} && {} && gzip -d <history/{path}",
            command.replace("/data/", "")
        );
        let ran = std::process::Command::new("sh")
            .args(["-c", &script])
            .current_dir(&pod)
            .output();
        assert_eq!(ran.unwrap().stdout, b"entries\n");
        assert!(!message("a/bucket-../../stellar.db.xdr.gz").contains("kubectl"));
    }

    #[test]
    fn a_short_outage_is_no_trouble_and_another_history_is_at_once() {
        for (response, expected) in [
            (r#"{"ledger":63}"#, None),
            (r#"{"obstacle":"failure"}"#, None),
            (
                r#"{"obstacle":"ofALaterRelease","isStale":true}"#,
                Some(ProblemReason::BackupStale),
            ),
            (r#"{"isStale":true}"#, Some(ProblemReason::BackupStale)),
            (r#"{"obstacle":"damaged"}"#, Some(ProblemReason::BackupDamaged)),
            (r#"{"obstacle":"foreign"}"#, Some(ProblemReason::ForeignBackup)),
        ] {
            assert_eq!(
                problem(from_text(response).unwrap()).map(|found| found.reason),
                expected,
                "{response}"
            );
        }
    }

    #[test]
    fn the_status_outlasts_a_leader_and_claims_no_more_than_the_pod() {
        let validator = member("a", "10.0.0.1");
        let mut observed = Observed::new(snapshot(Vec::new()), Roster::default());
        observed.roster.get_mut(&validator.id).volume.backup_status = Some(BackupStatus {
            ledger: 63,
            ..BackupStatus::default()
        });
        assert_eq!(
            backup_status(&validator, &observed).map(|status| status.ledger),
            Some(63)
        );
        for (response, expected) in [
            (r#"{"backup":{"ledger":127}}"#, Some(127)),
            (r#"{"backup":{}}"#, None),
            ("", None),
        ] {
            observed
                .diagnostics
                .insert(validator.pod.clone().unwrap().uid, from_text(response));
            assert_eq!(
                backup_status(&validator, &observed).map(|status| status.ledger),
                expected
            );
        }
    }

    #[test]
    fn a_culprit_is_named_at_once_if_it_is_plain() {
        let response = |name: &str| from_text(&format!(r#"{{"obstacle":"misconfigured","culprit":"{name}"}}"#));
        let found = response("AWS_REGION").and_then(problem).unwrap();
        assert!(found.message.starts_with("key AWS_REGION of"), "{found:?}");
        assert_eq!([response("run this"), response(&"A".repeat(96))], [None, None]);
    }

    #[test]
    fn a_restore_has_a_status_during_its_download_and_its_replay() {
        let validator = member("a", "10.0.0.1");
        let mut observed = Observed::new(snapshot(Vec::new()), Roster::default());
        for (response, expected) in [
            (r#"{"backup":{"fetched":5}}"#, r#"{"fetchedBytes":5}"#),
            (r#"{"backup":{"ledger":127,"replayed":70}}"#, r#"{"replayedLedger":70}"#),
            (r#"{"backup":{"ledger":127}}"#, "null"),
        ] {
            observed
                .diagnostics
                .insert(validator.pod.clone().unwrap().uid, from_text(response));
            assert_eq!(
                serde_json::to_string(&restore_status(&validator, &observed)).unwrap(),
                expected
            );
        }
    }
}
