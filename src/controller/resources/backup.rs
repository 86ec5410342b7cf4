//! What `history.backup` adds to the pod of a validator.
//!
//! It adds no container: the kubelet divides the room for termination messages by their number.

use serde_json::{Value, json};

use super::{Subject, compute, new_hist};
use crate::core_config::pod_paths::{CATCHUP_CONFIG, CONFIG_DIR, CONFIG_FILE, PREPARED, REPORT_FILE, RESTORE_TARGET};
use crate::crd::{BackupConfig, Publish};
use crate::labels::{AWAIT_CONTAINER, HEALTH_CONTAINER, HEALTH_PORT, HISTORY_CONTAINER, REPORT_CONTAINER};
use crate::ledger::backup::{LISTEN_ENV, REGION_ENV, URL_ENV};

fn of<'a>(subject: &'a Subject<'_>) -> Option<&'a BackupConfig> {
    let backup = subject.added.validator_config.history.backup.as_ref();
    backup.filter(|_| subject.publishes() == Publish::Volume)
}

/// Adds it to a pod template that has `await-ledger`.
pub(super) fn add_to(template: &mut Value, subject: &Subject<'_>) {
    let Some(backup) = of(subject) else { return };
    for container in template["spec"]["initContainers"].as_array_mut().into_iter().flatten() {
        let is = |names: &[&str]| names.iter().any(|name| container["name"] == *name);
        let (calls_store, restores) = (
            is(&[REPORT_CONTAINER, AWAIT_CONTAINER, HISTORY_CONTAINER]),
            is(&[AWAIT_CONTAINER]),
        );
        if !calls_store && !is(&[HEALTH_CONTAINER]) {
            continue;
        }
        let mut env = container["env"].as_array().cloned().unwrap_or_default();
        env.push(json!({ "name": URL_ENV, "value": backup.url }));
        if restores {
            env.push(json!({ "name": LISTEN_ENV, "value": format!("[::]:{HEALTH_PORT}") }));
            compute::as_of_core(container, subject.spec.resources.as_ref());
        }
        if let Some(secret) = backup.credentials_secret_ref.as_ref().filter(|_| calls_store) {
            // Optional: a validator votes without its backup.
            container["envFrom"] = json!([{ "secretRef": { "name": secret, "optional": true } }]);
            let region = json!({ "name": secret, "key": "AWS_REGION", "optional": true });
            env.push(json!({ "name": REGION_ENV, "valueFrom": { "secretKeyRef": region } }));
        }
        container["env"] = json!(env);
    }
}

/// The first step of the core container. From any other ledger than that of the plan, stellar-core would begin another
/// history, so it does not start.
pub(super) fn restore_script(subject: &Subject<'_>) -> String {
    let reread = new_hist::reread(subject).unwrap_or_default();
    if reread.is_empty() && of(subject).is_none() {
        return String::new();
    }
    format!(
        "{reread}\
         is_restored() {{ stellar-core offline-info --conf {CONFIG_FILE} --console | grep -q \"\\\"hash\\\" *: *\\\"$hash\"; }}\n\
         if test ! -e {PREPARED} && test -e {CONFIG_DIR}/{RESTORE_TARGET}; then\n\
         read target hash <{CONFIG_DIR}/{RESTORE_TARGET}\n\
         stellar-core catchup \"$target\" --conf {CONFIG_DIR}/{CATCHUP_CONFIG} --console & wait\n\
         is_restored || {{ echo 'the restore has not reached the ledger of the plan: see the log' >{REPORT_FILE}; exit 1; }}\n\
         fi\n"
    )
}
