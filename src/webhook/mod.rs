//! The HTTPS server of the admission webhook.
//!
//! Before it stores an object, the API server sends an `AdmissionReview` request, called a *review* here. This module
//! handles the transport and its limits. The rules that allow, change or deny the object are in `admission`.
//!
//! | module | purpose |
//! |---|---|
//! | [`config`] | defines the webhook's flags |
//! | [`server`] | runs the HTTPS server and the health probes, and shuts down gracefully |
//! | [`handler`] | reads each review, passes it to the rules, and sends the response |
//! | [`limits`] | defines the limits on connections, memory and time |
//! | [`memory_budget`] | accounts for the memory of request and response bodies |
//! | [`wire`] | parses and serialises `AdmissionReview` |
//! | [`reviewer`] | defines the trait through which the server calls the rules |

pub mod config;
pub mod handler;
pub mod limits;
pub mod memory_budget;
pub mod reviewer;
pub mod server;
pub mod wire;
