//! The namespaces that the operator watches.
//!
//! A Kubernetes watch covers either the whole cluster or a single namespace, so a [`Scope`] of several namespaces is
//! split into one [`ScopePart`] for each watch.

use std::collections::BTreeSet;
use std::fmt;

/// The watched namespaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    All,
    /// Only these namespaces.
    Namespaces(BTreeSet<String>),
}

/// The scope of a single watch: all namespaces, or one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScopePart(Option<String>);

impl Scope {
    /// Splits the scope into parts: one for the whole cluster, or one per namespace.
    pub fn parts(&self) -> Vec<ScopePart> {
        match self {
            Self::All => vec![ScopePart(None)],
            Self::Namespaces(names) => names.iter().map(|name| ScopePart(Some(name.clone()))).collect(),
        }
    }
}

impl fmt::Display for ScopePart {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            None => formatter.write_str("in all namespaces"),
            Some(namespace) => write!(formatter, "in namespace {namespace}"),
        }
    }
}

impl ScopePart {
    pub fn namespace(name: &str) -> Self {
        Self(Some(name.to_owned()))
    }

    /// Returns the namespace, or `None` if this part covers the whole cluster.
    pub fn name(&self) -> Option<&str> {
        self.0.as_deref()
    }
}
