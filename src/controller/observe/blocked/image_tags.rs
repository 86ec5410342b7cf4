//! Explains a common cause of a failed image pull: a release number that is used as the tag of stellar-core's image.

/// Returns a sentence to append to a pull error, if the error is about `stellar/stellar-core:X.Y.Z`.
pub(super) fn advice(pull_error: &str) -> Option<&'static str> {
    let (_, rest) = pull_error.split_once("stellar/stellar-core:")?;
    let tag = rest.split(['"', '\\', ':', ',', ' ']).next()?;

    let is_release_number = tag.split('.').count() == 3 && tag.split('.').all(|part| part.parse::<u32>().is_ok());
    is_release_number.then_some(
        ". SDF's tags have the form RELEASE-BUILD.COMMIT.DISTRIBUTION, such as 27.1.0-3365.3589a696b.jammy: \
         look up the full tag of this release",
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::controller::observe::blocked::find_blocker;

    fn status_message(pull_error: &str) -> String {
        let state = json!({ "waiting": { "reason": "ErrImagePull", "message": pull_error } });
        let pod = json!({ "metadata": {}, "status": { "containerStatuses": [{ "name": "new-db", "state": state }] } });
        find_blocker(&serde_json::from_value(pod).unwrap()).unwrap().message
    }

    #[test]
    fn failed_pull_explains_tags_only_for_bare_release_of_stellar_core() {
        let errors = [
            ("kubelet", r#"Back-off pulling image "IMAGE""#),
            (
                "containerd",
                r#"failed to pull and unpack image "docker.io/IMAGE": not found"#,
            ),
            ("CRI-O", "initializing source docker://IMAGE: manifest unknown"),
            ("Docker", "manifest for IMAGE not found"),
        ];
        let images = [
            ("stellar/stellar-core:27.1.0", true),
            ("stellar/stellar-core:27.1.0-3365.3589a696b.jammy", false),
            ("stellar/stellar-core:27.1.0@sha256:5c", false),
            ("stellar/stellar-core:27", false),
            ("stellar/stellar-rpc:27.0.0", false),
            ("example/stellar-core:27.1.0", false),
        ];

        for (source, error) in errors {
            for (image, has_advice) in images {
                let message = status_message(&error.replace("IMAGE", image));

                assert_eq!(
                    message.contains("SDF's tags"),
                    has_advice,
                    "{source}, {image}: {message}"
                );
            }
        }
    }
}
