//! The programs that run in the pod of a node. They have no rights at the API server, and an old version of them may run
//! for months beside a new operator.
//!
//! | subcommand | runs as | does |
//! |---|---|---|
//! | `render-config` | init container | writes `stellar-core.cfg`, and copies this program into the pod |
//! | `start` | init container and core container | creates database and archives; carries out an order, and becomes stellar-core |
//! | `await-ledger` | two init containers | reports a doubted volume, and holds its validator until the operator lets it start |
//! | `health` | sidecar | says whether stellar-core votes; tells it of peers and upgrades |
//! | `history` | sidecar | serves the archive on the volume, and those of the other members; keeps its backup |

pub(crate) mod await_ledger;
pub(crate) mod backup;
mod group_args;
pub mod health;
pub mod history;
mod init_diagnostics;
pub mod render_config;
mod script_files;
pub(crate) mod start;
