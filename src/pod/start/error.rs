//! The errors that keep a validator's pod from starting stellar-core.
//!
//! Each error becomes the container's termination message, which the operator copies into the `PodBlocked` condition.
//! Messages must therefore never quote the config or an archive command, which may contain secrets.

use std::io;
use std::path::PathBuf;

use crate::core_config::ConfigError;

#[derive(Debug, thiserror::Error)]
pub(super) enum StartError {
    /// A fact that a decision depends on could not be determined. The text gives the cause.
    #[error("{0}")]
    Unknown(String),
    #[error("{} cannot be changed: free up space on the volume, or correct its permissions", .0.display())]
    Write(PathBuf, #[source] io::Error),
    #[error("{0} is missing or damaged: delete this pod")]
    Missing(&'static str),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("stellar-core cannot be run: check spec.image")]
    CannotRun(#[source] io::Error),
    #[error("stellar-core {command} failed: {reason}")]
    Failed { command: String, reason: String },

    // The volume has an SQLite ledger that is incomplete or in the wrong place. `found` lists where its files are.
    #[error(
        "the volume has {found} but lacks the database {}. Nothing was deleted. {layout}, or use an empty volume",
        .layout.main
    )]
    NoDatabase { found: String, layout: Layout },
    #[error(
        "the volume has {found} from a database that was moved without its write-ahead log, which may hold the \
         newest ledgers. {layout}"
    )]
    LogLeftBehind { found: String, layout: Layout },
    #[error("the volume has its buckets in {found}, but they must be directly in buckets/. {layout}")]
    BucketsElsewhere { found: String, layout: Layout },
    #[error("stellar-core cannot open {}, and {} is missing. {layout}", .layout.main, .layout.misc)]
    NoMisc { layout: Layout },

    // The PostgreSQL database does not match the volume.
    #[error("the PostgreSQL database cannot be read: check validatorConfig.database, and the log of container new-db")]
    PostgresUnreadable,
    #[error(
        "the volume has {0} but the PostgreSQL database is empty. Nothing was deleted. Restore the database, correct \
         validatorConfig.database, or use an empty volume"
    )]
    PostgresEmpty(String),
    #[error("{reason}. To empty the database and delete any ledger in it, run: {command}")]
    Unconfirmed {
        reason: ConfirmationReason,
        command: String,
    },

    // Publishing to an archive could overwrite another history. `field` is the part of the spec that configures it.
    #[error(
        "history/ on the volume is the archive of another network: move that directory away, or correct spec.network"
    )]
    ForeignVolumeArchive,
    #[error(
        "history archive {name} has the passphrase of another network, and nothing was published to it. Set a new, \
         unused archive path in {field}"
    )]
    ForeignArchive { name: String, field: &'static str },
    #[error(
        "history archive {name} goes up to ledger {checkpoint}, but the volume only to {volume_ledger}, so another \
         validator wrote the archive. Set a new, unused archive path in {field}"
    )]
    ArchiveAhead {
        name: String,
        field: &'static str,
        checkpoint: u32,
        volume_ledger: u32,
    },
    #[error("history archive {name} is not initialised or cannot be checked: {cause}")]
    ArchiveUnreadable { name: String, cause: String },
    #[error("stellar-core cannot read the ledger on the volume: see the log of container new-db")]
    VolumeUnreadable,

    // The operator's start permit cannot be carried out.
    #[error("the history archive cannot be read, so the restore is waiting: see the log of container stellar-core")]
    RestoreArchiveUnreadable,
    #[error(
        "another validator has published to this validator's history archive while the pod was waiting to start: stop \
         the other validator, and delete this pod"
    )]
    ArchiveAdvanced,
    #[error("the restore stopped before the ledger from which the network is to continue, and will be retried")]
    NotRestored(#[source] Option<Box<Self>>),
}

/// The reason why a PostgreSQL database may be emptied only after the user has confirmed it.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConfirmationReason {
    #[error(
        "the volume has a bucket file, but no ledger can be read from the PostgreSQL database: see the log of \
         container new-db"
    )]
    LedgerUnreadable,
    #[error("the stellar-core image has no psql to check that the PostgreSQL database is empty")]
    NoPsql,
    #[error(
        "the volume is empty, but the PostgreSQL database has {0} tables and is not marked as this StellarNode's. The \
         tables may belong to another node: use the volume that goes with that database, or an empty database"
    )]
    ForeignTables(u32),
}

/// The names of stellar-core's two SQLite files. It is displayed as advice on where to put an existing ledger.
#[derive(Clone, Debug, thiserror::Error)]
#[error("Put the database into {main} and {misc}, each with its -wal file, and the buckets into buckets/")]
pub(super) struct Layout {
    pub(super) main: String,
    pub(super) misc: String,
}
