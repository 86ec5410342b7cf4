//! Builds the headless Service that gives a validator's pod a stable DNS name.

use serde_json::{Value, json};

use super::{ValidatorInput, selector};
use crate::crd::Publish;
use crate::labels;

pub(super) fn build(validator: &ValidatorInput<'_>) -> Value {
    let port = validator.config.peer_port();
    let mut ports = vec![
        json!({ "name": labels::PEER_PORT_NAME, "port": port, "targetPort": labels::PEER_PORT_NAME, "protocol": "TCP" }),
    ];
    if validator.publishes() == Publish::Volume {
        let name = labels::HISTORY_CONTAINER;
        ports.push(json!({ "name": name, "port": labels::HISTORY_PORT, "targetPort": name, "protocol": "TCP" }));
    }

    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": validator.metadata(&labels::headless_service_name(&validator.name)),
        "spec": {
            "clusterIP": "None",
            // stellar-core cannot parse IPv6 addresses.
            "ipFamilyPolicy": "SingleStack",
            "ipFamilies": ["IPv4"],
            // A pod is Ready only once it votes, and it cannot vote until its peers can reach it.
            "publishNotReadyAddresses": true,
            "selector": selector(&validator.name),
            "ports": ports,
        },
    })
}
