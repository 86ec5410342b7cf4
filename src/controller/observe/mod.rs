//! The reflector caches, and the conversion of their objects into a snapshot.
//!
//! | module | what it is for |
//! |---|---|
//! | [`observed`] | all that one decision knows |
//! | [`caches`], `watches` | the reflector caches, and the events that trigger a decision |
//! | `triggers` | the events that trigger a reconcile |
//! | `stores`, `catch_up` | the waits for a cache: until it is complete, and as new as the API server |
//! | `trim`, `readers` | the fields that a cache keeps |
//! | `shelf`, `packed` | how a cache keeps other people's objects |
//! | `namespaces` | the namespaces whose restarts are paused |
//! | [`assemble`], [`convert`], `details` | Kubernetes objects → a snapshot, and the record of each validator |
//! | `guests` | the same for users' own StatefulSets |
//! | `instances` | the objects of each StellarNode, and which of them changed |
//! | `conversions` | what earlier snapshots converted |
//! | `server_pods` | what the pods of Horizon and SorobanRpc wait for |
//! | `blocked` | why the containers of a pod do not run |
//! | `troubles` | the nodes to examine for a volume that fills, corrupt data or an old release |
//! | `cached_node` | a StellarNode as its cache holds it |
//! | `votes` | what StellarNodes and pods say about upgrades |
//! | `organisations` | what StellarNodes, pods and budgets say about organisations |
//! | `starts`, `volumes` | what pods and claims say about the ledger on each volume |
//! | `witness` | how long this process has seen each pod vote |

use kube::core::NamespaceResourceScope;
use kube::{Api, Client, Resource};

use super::model::scope::ScopePart;

pub mod assemble;
pub(crate) mod blocked;
pub(crate) mod cached_node;
pub mod caches;
pub(crate) mod catch_up;
pub(crate) mod consumer_pods;
mod consumers;
mod conversions;
pub mod convert;
mod details;
mod instances;
#[cfg(test)]
mod memory_tests;
pub(crate) mod namespaces;
pub mod observed;
mod organisations;
mod packed;
mod packed_store;
mod problems;
mod readers;
pub(crate) mod starts;
pub(crate) mod stores;
mod triggers;
pub(crate) mod trim;
mod user_managed;
pub(crate) mod volumes;
pub(crate) mod votes;
pub(crate) mod voting_timer;
pub(crate) mod watches;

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
