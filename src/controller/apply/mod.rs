//! The API writes and the error type that discovery and the StellarNode controller share.
//!
//! Every write has a deadline and a precondition. A conflict means that the object was changed, created or deleted after
//! it was read, so the caller should read it and decide again. Peer lists and slots are written in
//! `discovery::execute::apply`.

mod objects;
pub(crate) mod preflight;
mod status;

use super::resources::{BuildError, Obstacle};
use crate::kubernetes::api::ApiError;

pub(super) use objects::{annotate_stateful_set, apply_object, confirm_owner_remains};
pub use status::{StatusPatcher, WrittenStatus, recorder};

/// The reason why a write failed.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    /// The API server rejected the request or did not respond.
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error("failed to build the Kubernetes objects for the StellarNode")]
    Build(#[from] BuildError),
    /// The JSON that the operator built does not match the Kubernetes type. This indicates a bug.
    #[error("the operator built an object that does not match its Kubernetes type; this is a bug in the operator")]
    Shape(#[from] serde_json::Error),
    /// An object with the same name belongs to somebody else.
    #[error(transparent)]
    InTheWay(#[from] Obstacle),
    /// The spec or the object changed after the decision was made.
    #[error("the cluster's state changed after this write was planned")]
    Outdated,
}

impl ApplyError {
    /// Returns `true` if another writer got there first. This is routine, so callers retry and log it at debug level.
    pub fn is_conflict(&self) -> bool {
        match self {
            Self::Api(error) => error.is_conflict() || error.code() == Some(404),
            Self::Outdated => true,
            Self::Build(_) | Self::Shape(_) | Self::InTheWay(_) => false,
        }
    }

    /// Returns the API server's message if it refused this particular write, and is not merely unavailable.
    pub(crate) fn refusal(&self) -> Option<&str> {
        match self {
            Self::Api(ApiError::Refused(status)) if !matches!(status.code, 429 | 502..=504) => Some(&status.message),
            _ => None,
        }
    }
}
