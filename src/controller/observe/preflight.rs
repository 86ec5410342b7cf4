//! Reads the outcome of a [preflight](crate::controller::model::preflight) from the statuses of its containers.

use kube::ResourceExt as _;

use super::blocked::{is_pull_failure, pull_failure_detail, sanitise, waiting_detail};
use super::convert::json_annotation;
use super::trim::template::{keep_bounded, truncate_message};
use crate::controller::model::preflight::{CONTAINER_PREFIX, Image, Outcome, PendingImages, PreflightRecord, Program};
use crate::controller::model::snapshot::Validator;
use crate::controller::model::template;
use crate::controller::resources;
use crate::crd::StellarNodeSpec;
use crate::kubernetes::watched::{ContainerStatus, Pod, StatefulSet};
use crate::labels;

/// Returns `None` unless the validator's next change rebuilds its pod template. Another program's edit does not.
pub(super) fn pending_images(
    spec: &StellarNodeSpec,
    validator: &Validator,
    stateful_set: &StatefulSet,
    pod: Option<&Pod>,
) -> Option<PendingImages> {
    let has_drifted = validator.workload.as_ref()?.drift.is_some();
    if !(validator.has_pending_change() || has_drifted) || template::next_edit(validator).is_some() {
        return None;
    }

    let update = validator.pending_update.as_ref();
    let mut pending = PendingImages {
        change: update.map_or_default(|update| update.to.clone()),
        stored: stateful_set.images.clone(),
        in_spec: resources::preflight::validator_images(spec),
        preflight: None,
    };

    if let Some(pod) = pod
        && let Some(record) = json_annotation::<PreflightRecord>(pod.annotations(), labels::PREFLIGHT)
        && record.change == pending.change
    {
        let outcome = if record.skipped {
            Outcome::Passed
        } else {
            outcome(&pending.new_images(record.operator_image.as_deref()), pod)
        };
        pending.preflight = Some((record, outcome));
    }
    Some(pending)
}

/// Returns the first failure among the `images`, or else the first image that has not finished.
pub(crate) fn outcome(images: &[Image], pod: &Pod) -> Outcome {
    let statuses = pod
        .status
        .iter()
        .flat_map(|status| &status.ephemeral_container_statuses);

    let mut combined = Outcome::Passed;
    for image in images {
        let name = image.container_name();
        match image_outcome(image, statuses.clone().flatten().find(|status| status.name == name)) {
            failure @ Outcome::Failed(_) => return failure,
            running @ Outcome::Running(_) if combined == Outcome::Passed => combined = running,
            Outcome::Running(_) | Outcome::Passed => {}
        }
    }
    combined
}

fn image_outcome(image: &Image, status: Option<&ContainerStatus>) -> Outcome {
    let name = sanitise(&image.name);
    let state = status.and_then(|status| status.state.as_ref());
    let failure_to_run = |detail: String| match image.program {
        Program::Unknown => Outcome::Passed,
        _ => Outcome::Failed(format!("the image {name} does not run on the pod's machine: {detail}")),
    };

    if let Some(ended) = state.and_then(|state| state.terminated.as_ref()) {
        return match (ended.exit_code, ended.message.as_deref()) {
            (0, _) => Outcome::Passed,
            (code, None | Some("")) => failure_to_run(format!("exit code {code}")),
            (code, Some(message)) => failure_to_run(format!("exit code {code}: {}", sanitise(message))),
        };
    }

    if let Some(waiting) = state.and_then(|state| state.waiting.as_ref()) {
        match waiting.reason.as_deref().unwrap_or_default() {
            reason if is_pull_failure(reason) => {
                let detail = pull_failure_detail(waiting);
                return Outcome::Failed(format!("the image {name} cannot be pulled: {detail}"));
            }
            "CreateContainerError" | "RunContainerError" => return failure_to_run(waiting_detail(waiting)),
            // The kubelet has pulled the image, but rejects the settings of the preflight's own container.
            "CreateContainerConfigError" => return Outcome::Passed,
            _ => {}
        }
    }

    Outcome::Running(format!(
        "waiting for the pod's machine to pull and try the image {name}"
    ))
}

/// Keeps what [`outcome`] reads, and drops the statuses of other ephemeral containers.
pub(super) fn trimmed_statuses(mut statuses: Vec<ContainerStatus>) -> Vec<ContainerStatus> {
    statuses.retain(|status| status.name.starts_with(CONTAINER_PREFIX));
    let mut statuses = keep_bounded(statuses, |_| true);

    for status in &mut statuses {
        status.last_state = None;
        let Some(state) = &mut status.state else { continue };

        let waiting_message = state.waiting.as_mut().and_then(|waiting| waiting.message.as_mut());
        let termination_message = state.terminated.as_mut().and_then(|ended| ended.message.as_mut());
        for message in waiting_message.into_iter().chain(termination_message) {
            *message = truncate_message(message);
        }
    }
    statuses
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::controller::observe::trim::Cached as _;

    /// Returns the outcome for a cached pod in which each image's container has the given state.
    fn outcome_of(states: &[(&Image, Value)]) -> Outcome {
        let statuses: Vec<_> = states
            .iter()
            .map(|(image, state)| json!({ "name": image.container_name(), "state": state }))
            .collect();
        let pod = json!({ "status": { "ephemeralContainerStatuses": statuses } });
        let mut pod: Pod = serde_json::from_value(pod).unwrap();
        pod.trim();

        let images: Vec<Image> = states.iter().map(|(image, _)| (*image).clone()).collect();
        outcome(&images, &pod)
    }

    fn waiting(reason: &str) -> Value {
        json!({ "waiting": { "reason": reason, "message": "the cause" } })
    }

    fn ended(exit_code: i32) -> Value {
        json!({ "terminated": { "exitCode": exit_code, "message": "the cause" } })
    }

    #[test]
    fn known_program_must_run_and_sidecar_must_only_be_pulled() {
        #[rustfmt::skip]
        let cases = [
            ("no status yet",       Value::Null,                           "running", "running"),
            ("being pulled",        waiting("ContainerCreating"),          "running", "running"),
            ("running",             json!({ "running": {} }),              "running", "running"),
            ("completed",           ended(0),                              "passed",  "passed"),
            ("missing",             waiting("ErrImagePull"),               "failed",  "failed"),
            ("still missing",       waiting("ImagePullBackOff"),           "failed",  "failed"),
            ("malformed tag",       waiting("InvalidImageName"),           "failed",  "failed"),
            ("no such command",     waiting("RunContainerError"),          "failed",  "passed"),
            ("program fails",       ended(1),                              "failed",  "passed"),
            ("check misconfigured", waiting("CreateContainerConfigError"), "passed",  "passed"),
        ];

        for (case, state, for_core, for_sidecar) in cases {
            for (program, expected) in [(Program::Core, for_core), (Program::Unknown, for_sidecar)] {
                let actual = match outcome_of(&[(&Image::new("a:1", program), state.clone())]) {
                    Outcome::Passed => "passed",
                    Outcome::Running(message) if message.contains("a:1") => "running",
                    Outcome::Failed(message) if message.contains("a:1") && message.ends_with("the cause") => "failed",
                    outcome => panic!("{case}: {outcome:?}"),
                };

                assert_eq!(actual, expected, "{case}, {program:?}");
            }
        }
    }

    #[test]
    fn failure_is_reported_while_another_image_is_being_pulled() {
        let [core, operator] = [Image::new("a:1", Program::Core), Image::new("b:1", Program::Operator)];

        let outcome = outcome_of(&[(&core, Value::Null), (&operator, waiting("ErrImagePull"))]);

        let message = "the image b:1 cannot be pulled: the cause";
        assert_eq!(outcome, Outcome::Failed(message.to_owned()));
    }
}
