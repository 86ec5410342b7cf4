//! Builds a validator's ConfigMap, `{name}-config`.
//!
//! The ConfigMap holds the parts of `stellar-core.cfg` that come from the spec. When the pod starts, its
//! `render-config` init container adds the seed and the discovered peers.

use k8s_openapi::api::core::v1::ConfigMap;
use serde_json::{Value, json};

use super::{BuildError, ValidatorInput, holds};
use crate::{core_config, labels};

pub(super) fn build(validator: &ValidatorInput<'_>) -> Result<Value, BuildError> {
    let mut metadata = validator.metadata(&labels::config_map_name(&validator.name));
    metadata["annotations"] = config_map_annotations();

    Ok(json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": metadata,
        "data": {
            labels::BASE_CONFIG_KEY: core_config::base_config(validator.spec)?,
            labels::OWN_PEERS_KEY: validator.config.known_peers.join("\n"),
        },
    }))
}

/// Returns the annotations of every ConfigMap that the operator writes.
pub(crate) fn config_map_annotations() -> Value {
    json!({ labels::RELOADER_IGNORE: "true" })
}

/// Returns `true` if the ConfigMap has the [`config_map_annotations`].
pub(crate) fn has_config_map_annotations(config_map: &ConfigMap) -> bool {
    holds(&json!(config_map.metadata.annotations), &config_map_annotations())
}
