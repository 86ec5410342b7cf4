//! The identity of a pod template: the spec that it was built from, and the restart that a person asked for. Discovery
//! applies a template whose identity is not the wanted one, in the validator's slot.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt as _;

use super::snapshot::Validator;
use crate::crd::StellarNode;
use crate::kubernetes::join::restart_digest;
use crate::kubernetes::stored::{StoredStatefulSet, built_from};
use crate::labels;

/// The restart that a person asked for, by the annotation [`RESTART`](labels::RESTART) with any value.
pub fn requested_restart(node: &StellarNode) -> Option<String> {
    node.annotations().get(labels::RESTART).map(|text| restart_digest(text))
}

pub(crate) fn identity(spec_hash: &str, restart: Option<&str>) -> String {
    restart.map_or_else(|| spec_hash.to_owned(), |restart| format!("{spec_hash}.{restart}"))
}

/// The hash of the spec in an identity.
pub(crate) fn spec_hash_part(identity: &str) -> &str {
    identity.split_once('.').map_or(identity, |(spec, _)| spec)
}

/// The identity of the template that is built from a node, whose spec has this hash.
pub fn of_node(node: &StellarNode, spec_hash: &str) -> String {
    identity(spec_hash, requested_restart(node).as_deref())
}

/// The identity of the stored template.
pub fn of_stored(stored: &impl StoredStatefulSet) -> Option<String> {
    let restart = stored
        .template()?
        .annotations
        .as_ref()
        .and_then(|all| all.get(labels::RESTART));
    Some(identity(built_from(stored)?, restart.map(String::as_str)))
}

/// The identity that the stored template should have. An annotation that is removed restarts nothing.
pub fn wanted(node: &StellarNode, spec_hash: &str, stored: Option<&impl StoredStatefulSet>) -> String {
    let stored = stored.filter(|stored| requested_restart(node).is_none() && built_from(*stored) == Some(spec_hash));
    stored.and_then(of_stored).unwrap_or_else(|| of_node(node, spec_hash))
}

/// Fields of a stored template that another program changed after the operator had applied it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drift {
    /// When the operator last changed the StatefulSet.
    pub applied: Timestamp,
    /// The fields, each with the program that changed it.
    pub fields: String,
}

impl Drift {
    /// The value of the annotation [`DRIFTED`](labels::DRIFTED). It names the generation of the StatefulSet that has
    /// these fields, so that the next write to its spec makes it void.
    pub fn record(&self, stored: &ObjectMeta) -> String {
        let generation = stored.generation.unwrap_or_default();
        format!("{generation} {} {}", self.applied, self.fields)
    }

    /// The drift that a StatefulSet has on record.
    pub fn of(stored: &ObjectMeta) -> Option<Self> {
        let mut words = stored.annotations.as_ref()?.get(labels::DRIFTED)?.splitn(3, ' ');
        let generation: i64 = words.next()?.parse().ok()?;
        let applied = words.next()?.parse().ok()?;
        let fields = words.next()?.to_owned();
        (stored.generation == Some(generation)).then_some(Self { applied, fields })
    }
}

/// Why the template of a validator is to be applied.
pub fn reason(validator: &Validator) -> String {
    let workload = validator.workload.as_ref();
    if let Some(drift) = workload.and_then(|workload| workload.drift.as_ref()) {
        return format!(
            "its StatefulSet was changed by another program, which is put right: {}",
            drift.fields
        );
    }
    let spec = |identity: Option<&String>| {
        identity
            .and_then(|identity| identity.split('.').next())
            .map(str::to_owned)
    };
    let stored = workload.and_then(|workload| workload.spec_hash.as_ref());
    if stored.is_some() && stored != validator.spec_hash.as_ref() && spec(stored) == spec(validator.spec_hash.as_ref())
    {
        return format!("a restart was requested by the annotation {}", labels::RESTART);
    }
    "its spec changed".to_owned()
}
