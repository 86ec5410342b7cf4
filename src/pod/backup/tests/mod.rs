//! Tests uploads to, restores from and verification of a backup, mostly with in-memory object stores.

mod commands;
mod endpoints;
mod files;
pub(in crate::pod) mod fixtures;
mod losses;
mod properties;
mod protocol_30;
mod restores;
mod synthetic;
mod uploads;

use std::sync::Arc;
use std::time::SystemTime;

use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use tokio::sync::watch;
use tokio::time::timeout;

use super::archive::headers_path;
use super::upload::Uploader;
use super::*;
use crate::pod::history::layout::{checkpoint_path, state_path};
use crate::pod_messages::Ledger;
use crate::pod_messages::backup::BackupContents;
use synthetic::{NETWORK, ROOT, Synthetic, pack};
