//! The reflector caches, and the conversion of their objects into a snapshot.
//!
//! | module | what it is for |
//! |---|---|
//! | [`caches`], `watches` | the reflector caches, and the events that trigger a decision |
//! | `triggers` | the events that trigger a reconcile |
//! | `catch_up` | the wait of a new leader for its cache of StellarNodes |
//! | `trim` | the fields that a cache keeps |
//! | `namespaces` | the namespaces whose restarts are paused |
//! | [`assemble`], [`convert`] | Kubernetes objects → a snapshot |
//! | `instances` | the objects of each StellarNode, and which of them changed |
//! | `conversions` | what earlier snapshots converted |
//! | `blocked` | why the containers of a pod do not run |
//! | `volumes` | the volume claims of a group that has no quorum set yet |
//! | `starts`, `volumes` | what pods and claims say about the ledger on each volume |
//! | `witness` | how long this process has seen each pod vote |

use kube::core::NamespaceResourceScope;
use kube::{Api, Client, Resource};

use super::model::scope::ScopePart;

pub mod assemble;
pub(crate) mod blocked;
pub mod caches;
pub(crate) mod catch_up;
mod conversions;
pub mod convert;
mod instances;
#[cfg(test)]
mod memory_tests;
pub(crate) mod namespaces;
pub(crate) mod starts;
mod triggers;
pub(crate) mod trim;
pub(crate) mod volumes;
pub(crate) mod watches;
pub(crate) mod witness;

#[doc(hidden)]
pub use crate::aliases::controller_observe::*;

/// The API of one kind in a part of the scope.
pub fn api_of<K>(part: &ScopePart, client: &Client) -> Api<K>
where
    K: Resource<Scope = NamespaceResourceScope>,
    K::DynamicType: Default,
{
    match part.name() {
        None => Api::all(client.clone()),
        Some(namespace) => Api::namespaced(client.clone(), namespace),
    }
}
