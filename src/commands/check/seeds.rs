//! Reads a validator's seed as its pod would, if its Secret is among the manifests.

use super::placeholders::has_placeholder;
use super::{SourceObject, secrets};
use crate::core_config::Seed;
use crate::crd::{SeedSource, ValidatorConfig};
use crate::kubernetes::field_error::FieldError;

/// The error for a seed that the pod would refuse. A suspended validator gets it too, while there is time to mend it.
pub(super) fn error(node: &SourceObject<'_>, objects: &[SourceObject<'_>]) -> Option<FieldError> {
    public_key(node, &node.node()?.spec.validator_config?, objects)?.err()
}

/// The key of the validator's seed; `None` if the manifests do not show the seed.
pub(super) fn public_key(
    node: &SourceObject<'_>,
    config: &ValidatorConfig,
    objects: &[SourceObject<'_>],
) -> Option<Result<String, FieldError>> {
    let SeedSource::Secret(reference) = config.seed_source()? else {
        return None;
    };
    let (secret, key) = (secrets::find(node, &reference.name, objects)?, &*reference.key);
    let maps = || secrets::DATA_FIELDS.iter().filter_map(|map| secret[map].as_object());
    let read = match secrets::entries(secret).find(|entry| entry.key == key) {
        // It has an error of its own.
        Some(entry) if has_placeholder(&entry.value) => return None,
        Some(entry) => Seed::parse(&entry.value).map_err(|error| error.to_string()),
        None if maps().any(|map| map.contains_key(key)) => {
            Err("it is not a text: write the seed below stringData, or in base64 below data".to_owned())
        }
        None => Err("it is absent: add it, or name the seed's key in seedSecretKey".to_owned()),
    };
    Some(read.map(|seed| seed.public_key().to_owned()).map_err(|reason| {
        let message = format!("key {key} of Secret {}: {reason}", reference.name);
        FieldError::invalid("spec.validatorConfig.seedSecretRef", message)
    }))
}
