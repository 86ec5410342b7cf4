//! Builds a validator's ConfigMap, `{name}-config`.
//!
//! The ConfigMap holds the parts of `stellar-core.cfg` that come from the spec. When the pod starts, its
//! `render-config` init container adds the seed and the discovered peers.

use serde_json::{Value, json};

use super::{BuildError, ValidatorInput};
use crate::{core_config, labels};

pub(super) fn build(validator: &ValidatorInput<'_>) -> Result<Value, BuildError> {
    Ok(json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": validator.metadata(&labels::config_map_name(&validator.name)),
        "data": {
            labels::BASE_CONFIG_KEY: core_config::base_config(validator.spec)?,
            labels::OWN_PEERS_KEY: validator.config.known_peers.join("\n"),
        },
    }))
}
