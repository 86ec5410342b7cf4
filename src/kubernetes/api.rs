//! Deadlines and parameters of calls to the API server. Every call goes through [`deadline`].
//!
//! kube attempts a call other than a watch up to 15 times and sets no read timeout. Without a deadline, an API server
//! that accepts connections and never answers would block a loop for ever.

use std::time::Duration;

use kube::Resource;
use kube::api::{DeleteParams, PatchParams, PostParams, Preconditions};
use kube::runtime::watcher;

/// Longest time of one call, including all its retries.
pub const DEADLINE: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    #[error("the API server did not answer within {} s", DEADLINE.as_secs())]
    Deadline,
    #[error("the API server refused: {} ({})", .0.message, .0.code)]
    Refused(Box<kube::core::Status>),
    /// Another task read the list. The log has its error.
    #[error("a list that several StellarNodes wait for could not be read")]
    List,
    /// The API server is unreachable, or its answer cannot be parsed.
    #[error("the call to the API server failed")]
    Unreachable(#[source] kube::Error),
}

impl From<kube::Error> for ApiError {
    fn from(error: kube::Error) -> Self {
        match error {
            kube::Error::Api(status) => Self::Refused(status),
            error => Self::Unreachable(error),
        }
    }
}

impl ApiError {
    /// The HTTP status of the API server's answer, if it answered.
    pub fn code(&self) -> Option<u16> {
        match self {
            Self::Refused(status) => Some(status.code),
            Self::Deadline | Self::List | Self::Unreachable(_) => None,
        }
    }

    /// Whether the API server would give this HTTP status again: the object is invalid, or a right is missing.
    pub fn is_final(code: u16) -> bool {
        matches!(code, 400 | 403 | 422)
    }

    /// Whether another writer was first: read and decide again.
    pub fn is_conflict(&self) -> bool {
        self.code() == Some(409)
    }
}

/// Whether a watch needs a right that is missing.
pub(crate) fn is_watch_forbidden(error: &watcher::Error) -> bool {
    let (watcher::Error::InitialListFailed(error) | watcher::Error::WatchStartFailed(error)) = error else {
        return false;
    };
    matches!(error, kube::Error::Api(status) if status.code == 403)
}

/// Objects in one page of a list. A page is held in memory whole, and an object may have 1.5 MiB. The client of the
/// program enlarges such a page while the objects are small (`run::pages`).
pub const PART: u32 = 16;

/// How long the API server keeps a watch open, in seconds. It then ends the watch, and the next one continues from
/// there. Each of these is a call, and an operator at rest has some thirty watches.
///
/// That end is the only sign of life of a quiet kind: the API server sends a bookmark only after a change, or after a
/// progress notification of etcd, which by default comes every ten minutes (`--watch-progress-notify-interval`).
/// `run::client` notices dead watches before.
const WATCH_SECONDS: u32 = 600;

/// The parameters of every watch. kube reconnects a watch that is silent for 5 s longer than [`WATCH_SECONDS`].
pub(crate) fn watch_config() -> watcher::Config {
    watcher::Config::default().page_size(PART).timeout(WATCH_SECONDS)
}

/// Waits for a call to the API server, at most [`DEADLINE`].
pub async fn deadline<T>(call: impl Future<Output = kube::Result<T>>) -> Result<T, ApiError> {
    tokio::time::timeout(DEADLINE, call)
        .await
        .map_err(|_| ApiError::Deadline)?
        .map_err(ApiError::from)
}

/// A merge patch or a JSON patch by this manager.
pub(crate) fn patch_params(manager: &str) -> PatchParams {
    PatchParams {
        field_manager: Some(manager.to_owned()),
        ..PatchParams::default()
    }
}

pub(crate) fn apply_params(manager: &str) -> PatchParams {
    PatchParams::apply(manager).force()
}

pub(crate) fn create_params(manager: &str) -> PostParams {
    PostParams {
        field_manager: Some(manager.to_owned()),
        ..PostParams::default()
    }
}

/// What a write onto just this version of an object has to name.
pub(crate) fn preconditions_for(object: &impl Resource) -> Preconditions {
    Preconditions {
        uid: object.meta().uid.clone(),
        resource_version: object.meta().resource_version.clone(),
    }
}

/// A delete of just this object.
pub(crate) fn delete_params_for_uid(uid: &str) -> DeleteParams {
    DeleteParams {
        preconditions: Some(Preconditions {
            uid: Some(uid.to_owned()),
            ..Preconditions::default()
        }),
        ..DeleteParams::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_call_without_an_answer_ends_at_the_deadline() {
        let error = deadline(std::future::pending::<kube::Result<()>>()).await.unwrap_err();
        assert!(matches!(error, ApiError::Deadline), "{error}");
        assert!(!error.is_conflict());
    }

    #[tokio::test]
    async fn the_answer_of_the_api_server_is_kept() {
        let status = kube::core::Status::failure("changed meanwhile", "Conflict").with_code(409);
        let error = deadline(async { Err::<(), _>(kube::Error::Api(Box::new(status))) })
            .await
            .unwrap_err();
        assert!(error.is_conflict());
        assert_eq!(error.to_string(), "the API server refused: changed meanwhile (409)");
    }
}
