//! Keeps programs working that were written against an earlier release. The operator itself uses nothing here.
//!
//! `clippy.toml` forbids calls of the adapters, because their defaults hide user-managed nodes and newer spec fields.

#![allow(clippy::disallowed_methods)]

pub(crate) mod adapters;
pub(crate) mod aliases;
