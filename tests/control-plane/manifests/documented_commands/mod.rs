//! Runs the unchanged commands of the documentation: each way to install, the first validator, reading its state, the
//! webhook, migrations, a backup, existing volumes, and uninstalling.
//!
//! Shipped installs are only applied, read and removed. No StellarNode is created meanwhile, because no server listens
//! behind their Service. Tests with validators run the operator on loopback ([`crate::fixtures::Deployed`]).

mod first_validator;
mod fixtures;
mod gitops;
mod installs;
mod lived_in;
mod make_up;
mod migration;
mod page;
mod volumes;
mod webhook;
