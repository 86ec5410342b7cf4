//! Issues and rotates the webhook's certificates, shares them between replicas, and publishes the CA in `caBundle`.
//!
//! | module | what it is for |
//! |---|---|
//! | [`certificate`] | a certificate in PEM, with the fields that decisions need |
//! | [`issue`] | issues CAs and leaf certificates |
//! | [`material`] | the content of the certificate Secret |
//! | [`plan`], [`due`] | the next step of rotation, and when it may be due (pure) |
//! | [`store`] | the Secret: created once, updated with preconditions |
//! | [`provider`] | the cryptography of every connection |
//! | [`serving`] | the served certificate; replaced without dropping a connection |
//! | [`ca_bundle`] | `caBundle` in both webhook configurations |
//! | [`upkeep`] | the loops that run the rotation and reload the certificate |
//!
//! # Rotating the CA without downtime
//!
//! A replica that is slow to read the Secret may serve an old leaf certificate until that leaf expires. The API server
//! must therefore trust each CA from before its first signature until its expiry. No leaf outlives its CA.
//!
//! 1. At two thirds of the current CA's lifetime, the next CA is issued and added to `caBundle`.
//! 2. Once the API server has had that bundle for a while, the next CA signs a new leaf.
//! 3. The former CA's key is discarded. Its certificate stays in the bundle until it expires.

mod backoff;
pub mod ca_bundle;
pub mod certificate;
pub mod due;
pub mod issue;
pub mod material;
pub mod plan;
pub mod provider;
pub mod serving;
pub mod store;
pub mod upkeep;
