//! The StellarNode API: its types, its schema, and what the fields mean together.
//!
//! Nothing here talks to a cluster. The CustomResourceDefinition is generated from these types by
//! `stellar-operator crd`.

#![warn(missing_docs)]

mod backup;
mod bounds;
pub(crate) mod complete;
mod core;
mod exclusive;
// The derive of KubeSchema makes hidden copies of the structs that nobody can reach; so below.
#[allow(unreachable_pub)]
mod history;
mod horizon_rpc;
mod network;
mod organisation;
mod pod;
mod quorum;
mod recovery;
#[allow(unreachable_pub)]
mod status;
#[allow(unreachable_pub)]
mod storage;
#[allow(unreachable_pub)]
mod types;
pub(crate) mod upgrades;
mod volumes;

pub(crate) use backup::{BackupConfig, BackupStatus, BackupUrl, RestoreStatus};
pub use complete::{AddedFields, AddedSpec, AddedStatus, AddedValidatorConfig, CompleteNode, Lenient};
pub use core::{DatabaseConfig, PeersAs, SecretKeyRef};
pub use exclusive::SeedSource;
pub(crate) use history::MIN_KEPT_LEDGERS;
pub use history::{HistoryCommands, HistoryConfig, Publish};
pub use horizon_rpc::{HorizonConfig, SorobanConfig};
pub use network::Network;
pub use organisation::OrganisationStatus;
pub use pod::{PodSettings, Probes};
pub use quorum::{GroupQuorum, QuorumSource, QuorumStatus};
pub(crate) use recovery::ServerHold;
pub use recovery::{ClosedLedger, RecoveryPhase, RecoveryPlan, RecoveryRequest, RecoveryRole, RecoveryStatus};
pub use status::{Condition, LostAddress, PeersStatus, StellarNodeStatus, StorageStatus};
pub use storage::{RetentionPolicy, StorageConfig, StorageMode};
pub use types::{
    KeySource, KmsConfig, KnownPeersRef, NodeType, PeerGroup, StellarNode, StellarNodeSpec, ValidatorConfig,
    default_peer_port,
};
pub use upgrades::{LedgerStatus, Protocol, Upgrades};
pub(crate) use volumes::{MAX_VOLUMES, Mount};

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, JSONSchemaProps,
};

use crate::labels;

/// A StellarNode that may not be readable: one that cannot be read costs no other.
pub type GuardedNode = kube::core::DeserializeGuard<StellarNode>;

/// The CustomResourceDefinition of the StellarNode as it is installed.
pub fn custom_resource_definition() -> CustomResourceDefinition {
    use kube::CustomResourceExt as _;
    let mut definition = StellarNode::crd();
    // Without the definition, the API server deletes every StellarNode.
    let kept = labels::KEPT.map(|(name, value)| (name.to_owned(), value.to_owned()));
    definition.metadata.annotations = Some(kept.into());
    for version in &mut definition.spec.versions {
        let columns = version.additional_printer_columns.get_or_insert_default();
        columns.push(upgrades::column());
    }
    let validations = definition
        .spec
        .versions
        .iter_mut()
        .filter_map(|version| version.schema.as_mut());
    for schema in validations.filter_map(|validation| validation.open_api_v3_schema.as_mut()) {
        complete::add_schema(schema);
        bounds::add(schema);
        begin_unobserved(schema);
    }
    definition
}

/// Gives a StellarNode that the operator has not seen yet a status that says so. kstatus takes an object without one for
/// done.
fn begin_unobserved(schema: &mut JSONSchemaProps) {
    let Some(status) = schema.properties.as_mut().and_then(|fields| fields.get_mut("status")) else {
        return;
    };
    status.default = Some(JSON(serde_json::json!({})));
    let observed = status
        .properties
        .as_mut()
        .and_then(|fields| fields.get_mut("observedGeneration"));
    observed
        .into_iter()
        .for_each(|observed| observed.default = Some(JSON((-1).into())));
}

/// The schema of the StellarNode, as that definition holds it.
pub fn schema() -> Option<JSONSchemaProps> {
    let version = custom_resource_definition().spec.versions.into_iter().next()?;
    version.schema?.open_api_v3_schema
}
