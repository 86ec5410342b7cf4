//! The operator's two control loops.
//!
//! [`discovery`] looks at all validators at once, to maintain their peer lists and coordinate their restarts. The
//! StellarNode controller (`reconciler`) manages the Kubernetes objects of one node at a time. [`run_controller`] starts
//! both, and neither blocks the other.
//!
//! Both loops *observe* the cluster, *decide* in a pure function without API access, *apply* the resulting writes, and
//! *report* the status.
//!
//! | module | purpose |
//! |---|---|
//! | `simulator` | Runs both loops against a simulated cluster in tests. |
//! | [`discovery`] | Plans and executes each discovery cycle. |
//! | `reconciler`, [`node`] | Reconciles the objects of one validator, Horizon or RPC node. |
//! | [`peer_discovery`] | Offers single discovery steps as a library API. |
//! | `user_managed` | Decides what the nodes in users' own StatefulSets additionally need. |
//! | [`status`] | Builds and writes the conditions, status and Events of a StellarNode. |
//! | `upgrades` | Decides which network upgrades each validator votes for. |
//! | `recovery` | Decides which validators of a private network may start, and from which ledger. |
//! | [`rollout`] | Decides which validators need a restart, and which may restart now. |
//! | `organisation` | Decides whether the other validators of a home domain can tolerate a restart. |
//! | [`peering`] | Decides which validators form a group, and what their peer list contains. |
//! | [`apply`] | Makes the API writes that both loops share. |
//! | [`observe`] | Maintains the reflector caches, and turns their objects into a snapshot. |
//! | [`exclusivity`] | Ensures that only one validator uses each seed and each database. |
//! | [`cached_node`] | Defines the form in which the caches hold a StellarNode. |
//! | [`resources`] | Builds the Kubernetes objects for a StellarNode's spec. |
//! | [`model`] | Defines the data that decisions are based on. |
//!
//! A module may depend only on the modules below it in this table.

#[doc(hidden)]
pub mod apply;
#[doc(hidden)]
pub mod cached_node;
#[cfg(test)]
mod disabled_checks;
#[doc(hidden)]
pub mod discovery;
#[doc(hidden)]
pub mod exclusivity;
#[doc(hidden)]
pub mod model;
#[doc(hidden)]
pub mod node;
#[doc(hidden)]
pub mod observe;
pub(crate) mod organisation;
pub mod peer_discovery;
#[doc(hidden)]
pub mod peering;
pub(crate) mod reconciler;
mod recovery;
#[doc(hidden)]
pub mod resources;
#[doc(hidden)]
pub mod rollout;
mod run;
#[cfg(test)]
pub(crate) mod samples;
#[cfg(test)]
mod simulator;
#[doc(hidden)]
pub mod status;
mod upgrades;
pub(crate) mod user_managed;

use std::sync::Arc;

pub use model::options::{AddressMode, Options, PodSecurity, RestartMode};
pub use model::scope::{Scope, ScopePart};
pub use observe::caches::Caches;
pub use peer_discovery::{
    PeerDiscoveryResult, discover_peers, ensure_peers_config_map, get_peer_address, trigger_rolling_update, watch_peers,
};
pub use resources::BuildSettings;
pub use run::run_controller;

use crate::admission::join::Sidecar;
use crate::metrics::Metrics;

/// The default image for the operator's init containers and sidecars.
pub const DEFAULT_OPERATOR_IMAGE: &str = crate::labels::OPERATOR_IMAGE;

/// Configuration of discovery and the StellarNode controller.
#[derive(Clone, Debug)]
pub struct ControllerConfig {
    /// The watched namespaces. This must match the scope of the caches.
    pub scope: Scope,
    /// The namespace that the operator runs in, which contains the Leases of the restart slots.
    pub own_namespace: String,
    pub options: Options,
    pub settings: BuildSettings,
    pub metrics: Arc<Metrics>,
}

impl From<&BuildSettings> for Sidecar {
    fn from(settings: &BuildSettings) -> Self {
        Self {
            image: settings.operator_image.clone(),
            cluster_domain: settings.cluster_domain.clone(),
            sets_run_as_user: settings.pod_security == PodSecurity::Fixed,
        }
    }
}
