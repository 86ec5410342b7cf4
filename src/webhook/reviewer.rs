//! The interface between the HTTP server and the admission rules. A review is an `AdmissionReview` request.

/// Decides admission requests. The same request body must always produce the same response.
pub trait Reviewer: Send + Sync + 'static {
    /// Answers a review sent to `/mutate`.
    fn mutate(&self, body: &[u8]) -> Answer;
    /// Answers a review sent to `/validate`.
    fn validate(&self, body: &[u8]) -> Answer;
    /// Returns `true` if the review is so cheap that the server should run it inline, rather than on a blocking thread.
    fn is_quick(&self, body: &[u8]) -> bool;
}

/// The HTTP response to a review.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// HTTP status: 200 for every decision, allowed or denied; 400 for an invalid review.
    pub status: u16,
    /// An `AdmissionReview` in JSON if the status is 200, and otherwise an error message in plain text.
    pub body: Vec<u8>,
    /// A summary for logs and metrics, which is not sent to the client.
    pub facts: Facts,
}

/// A summary of a review and its outcome. A field is empty if the request does not supply it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    pub uid: String,
    pub kind: String,
    pub operation: &'static str,
    pub namespace: String,
    pub name: String,
    /// Whether the object is allowed; `None` without a decision.
    pub allowed: Option<bool>,
    /// Whether no rule covers objects of this kind.
    pub unknown_kind: bool,
    /// `response.status.code` of a denial.
    pub code: Option<u16>,
}
