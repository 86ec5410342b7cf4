//! Discovery, rollout and the StellarNode controller.
//!
//! Two loops run independently, and neither blocks the other: [`discovery`], for all validators at once, and
//! `reconciler`, for one StellarNode at a time. In both, data flows one way: *observe* → *decide* (pure, without a
//! client) → *apply* → *report*.
//!
//! `run` starts both.
//!
//! | module | what it is for |
//! |---|---|
//! | `simulator` | a simulated cluster, on which tests run both loops |
//! | [`discovery`] | the loop: what one cycle decides, and how it is carried out |
//! | `reconciler`, [`node`] | one StellarNode → its objects: a validator's, and those of Horizon and Stellar RPC |
//! | [`peer_discovery`] | single questions to peer discovery, for other programs |
//! | `guests` | what users' own StatefulSets need beyond any validator. Pure |
//! | [`status`] | conditions, status and Events of a StellarNode |
//! | `upgrades` | which upgrades each validator votes for. Pure |
//! | `recovery` | which validator of a private network may start, and from which ledger. Pure |
//! | [`rollout`] | who needs a restart, and who may go down now. Pure |
//! | `organisation` | what the other validators of a home domain need, wherever they run. Pure |
//! | [`peering`] | who belongs together, and what their list says. Pure |
//! | [`apply`] | writes that any part makes, each with a deadline and a precondition |
//! | [`observe`] | the reflector caches, and how objects become a snapshot |
//! | [`exclusivity`] | which one of those with the same seed or database runs |
//! | [`resources`] | what a StellarNode owns, built from its spec. Pure |
//! | [`model`] | the data that decisions are made from |
//!
//! A module uses only those below it in this table.

#[doc(hidden)]
pub mod apply;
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

pub use discovery::Executor;
pub use model::options::{AddressMode, Options, PodSecurity, RestartMode};
pub use model::scope::{Scope, ScopePart};
pub use observe::caches::Caches;
pub use peer_discovery::{
    PeerDiscoveryResult, discover_peers, ensure_peers_config_map, get_peer_address, trigger_rolling_update, watch_peers,
};
pub use resources::BuildSettings;
pub use run::run_controller;
pub(crate) use run::run_with_spacing;

use crate::admission::join::Sidecar;
use crate::metrics::Metrics;

#[doc(hidden)]
pub use crate::aliases::controller::*;

/// Image of the init container and the sidecar, unless another is named.
pub const DEFAULT_OPERATOR_IMAGE: &str = crate::labels::OPERATOR_IMAGE;

/// Configuration of discovery and the StellarNode controller.
#[derive(Clone, Debug)]
pub struct ControllerConfig {
    /// The watched namespaces, those of the caches.
    pub scope: Scope,
    /// The operator's own namespace, which has the Leases of the slots.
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
