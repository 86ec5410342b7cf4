//! The webhook's wire format: parses `AdmissionReview` requests, and serialises the responses.

pub(crate) mod field_ownership;
pub mod response;
pub mod review;
pub(crate) mod strict_json;
