//! Reports the state of a validator's backup (a copy of its history archive in object storage).
//!
//! The pod uploads and restores the backup, and includes its [`Progress`] in the diagnostics that the operator polls.
//! This module turns that progress into `status.backup`, `status.restore` and the `BackupCurrent` condition.

use crate::controller::model::observed::Observed;
use crate::controller::model::problems::{Problem, ProblemReason};
use crate::controller::model::snapshot::Validator;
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
        return validator.volume.backup_status;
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
    let culprit = progress.culprit.map_or_default(String::from);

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
    use crate::controller::samples::{member, snapshot};
    use crate::pod_messages::from_text;

    /// Uses the longest possible names, to check that messages are not truncated.
    fn problem(progress: Progress) -> Option<Problem> {
        super::find_problem(&NodeId::new("n".repeat(63), "a".repeat(63)), progress)
    }

    fn damaged_file_message(path: &str) -> String {
        let response = format!(r#"{{"obstacle":"damaged","culprit":"{path}"}}"#);
        from_text(&response).and_then(problem).unwrap().message
    }

    fn set_diagnostics(observed: &mut Observed, validator: &Validator, response: &str) {
        let pod_uid = validator.pod.clone().unwrap().uid;
        observed.diagnostics.insert(pod_uid, from_text(response));
    }

    #[test]
    fn suggested_command_rebuilds_damaged_bucket_file() {
        let name = format!("bucket-{}.xdr", "0a1b2c3d".repeat(8));
        let path = format!("bucket/0a/1b/2c/{name}.gz");

        let message = damaged_file_message(&path);
        assert!(message.ends_with("\"A damaged file\""), "{message}");

        // Run the command that follows `kubectl exec ... --`, with a temporary directory in place of `/data`.
        let (_, command) = message.split('`').nth(1).unwrap().split_once(" -- ").unwrap();
        let script = format!(
            "mkdir buckets && echo entries >buckets/{name} && {} && gzip -d <history/{path}",
            command.replace("/data/", "")
        );
        let data_dir = tempfile::tempdir().unwrap();
        let output = std::process::Command::new("sh")
            .args(["-c", &script])
            .current_dir(&data_dir)
            .output();
        assert_eq!(output.unwrap().stdout, b"entries\n");
    }

    #[test]
    fn no_command_is_suggested_for_invalid_bucket_path() {
        assert!(!damaged_file_message("a/bucket-../../stellar.db.xdr.gz").contains("kubectl"));
    }

    #[test]
    fn problem_is_reported_only_for_permanent_error_or_stale_backup() {
        use ProblemReason::{BackupDamaged, BackupStale, ForeignBackup};

        for (case, response, expected) in [
            ("up to date", r#"{"ledger":63}"#, None),
            ("brief outage", r#"{"obstacle":"failure"}"#, None),
            (
                "stale with an unknown error",
                r#"{"obstacle":"ofALaterRelease","isStale":true}"#,
                Some(BackupStale),
            ),
            ("stale", r#"{"isStale":true}"#, Some(BackupStale)),
            ("damaged file", r#"{"obstacle":"damaged"}"#, Some(BackupDamaged)),
            ("different history", r#"{"obstacle":"foreign"}"#, Some(ForeignBackup)),
        ] {
            let found = problem(from_text(response).unwrap());
            assert_eq!(found.map(|found| found.reason), expected, "{case}");
        }
    }

    #[test]
    fn stored_backup_status_is_kept_until_pod_is_polled() {
        let mut validator = member("a", "10.0.0.1");
        let mut observed = Observed::from(snapshot(Vec::new()));
        validator.volume.backup_status = Some(BackupStatus {
            ledger: 63,
            ..BackupStatus::default()
        });
        let backed_up_ledger = |observed: &Observed| backup_status(&validator, observed).map(|status| status.ledger);

        assert_eq!(backed_up_ledger(&observed), Some(63), "not polled yet");

        for (case, response, expected) in [
            ("newer ledger", r#"{"backup":{"ledger":127}}"#, Some(127)),
            ("nothing backed up", r#"{"backup":{}}"#, None),
            ("no response", "", None),
        ] {
            set_diagnostics(&mut observed, &validator, response);
            assert_eq!(backed_up_ledger(&observed), expected, "{case}");
        }
    }

    #[test]
    fn misconfigured_secret_key_is_named_only_if_short_and_plain() {
        let parse = |key: &str| from_text(&format!(r#"{{"obstacle":"misconfigured","culprit":"{key}"}}"#));

        let found = parse("AWS_REGION").and_then(problem).unwrap();
        assert!(found.message.starts_with("key AWS_REGION of"), "{found:?}");

        assert_eq!(parse("run this"), None, "contains a space");
        assert_eq!(parse(&"A".repeat(96)), None, "too long");
    }

    #[test]
    fn restore_status_is_set_only_during_download_and_replay() {
        let validator = member("a", "10.0.0.1");
        let mut observed = Observed::from(snapshot(Vec::new()));

        for (case, response, expected) in [
            ("download", r#"{"backup":{"fetched":5}}"#, r#"{"fetchedBytes":5}"#),
            (
                "replay",
                r#"{"backup":{"ledger":127,"replayed":70}}"#,
                r#"{"replayedLedger":70}"#,
            ),
            ("finished", r#"{"backup":{"ledger":127}}"#, "null"),
        ] {
            set_diagnostics(&mut observed, &validator, response);
            let status = restore_status(&validator, &observed);
            assert_eq!(serde_json::to_string(&status).unwrap(), expected, "{case}");
        }
    }
}
