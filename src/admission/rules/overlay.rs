//! Warns if the releases of a private network's validators and consumers are too far apart to connect.
//!
//! Horizon and RPC receive ledgers through a captive core, which is a peer of the validators. stellar-core drops a peer
//! whose version of the *overlay*, the peer-to-peer protocol, is too old or too new. A consumer that is left out of an
//! upgrade therefore stops ingesting, even though the ledger's protocol has not changed.

use kube::ResourceExt as _;

use super::horizon_rpc::runs_captive_core;
use crate::admission::context::Context;
use crate::admission::raw;
use crate::admission::verdict::Verdict;
use crate::core_config::upgrades::cannot_connect;
use crate::crd::StellarNode;
use crate::util::json::Json;
use crate::util::text::truncate;

/// The maximum number of nodes that the warning names.
const MAX_NAMED_NODES: usize = 5;
const MAX_QUOTED_TAG_LENGTH: usize = 40;

pub(super) fn check(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let spec = &node["spec"];
    let network = raw::network(spec);
    // On a public network, a consumer has peers outside the namespace.
    if !network.is_private() || spec["suspended"] == true {
        return;
    }

    let version = raw::text(&spec["version"]);
    let is_peer = |other: &StellarNode| !other.spec.suspended && other.spec.network == network.passphrase();
    let mut unreachable = Vec::new();
    if spec["nodeType"] == "Validator" {
        context.each_consumer(raw::namespace(node), &mut |consumer| {
            let horizon = consumer.spec.horizon_config.as_ref();
            let has_captive_core = horizon.is_none_or(|config| config.enable_ingest);
            if is_peer(consumer) && has_captive_core && cannot_connect(version, &consumer.spec.version) {
                unreachable.push(name_and_version(consumer));
            }
        });
    } else if runs_captive_core(spec) {
        context.each_validator(raw::namespace(node), &mut |validator| {
            if is_peer(validator) && cannot_connect(&validator.spec.version, version) {
                unreachable.push(name_and_version(validator));
            }
        });
    }
    if unreachable.is_empty() {
        return;
    }

    unreachable.sort();
    unreachable.truncate(MAX_NAMED_NODES);
    verdict.warn(format!(
        "spec.version: {version} cannot connect to {}, because their peer-to-peer overlay protocols are \
         incompatible: upgrade validators, Horizon and RPC one release at a time, so that no node falls behind",
        unreachable.join(", ")
    ));
}

fn name_and_version(node: &StellarNode) -> String {
    let version = truncate(node.spec.version.clone(), MAX_QUOTED_TAG_LENGTH);
    format!("{} ({version})", node.name_any())
}
