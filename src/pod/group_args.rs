//! The command-line flags that tell the `health` and `history` sidecars how to find the other members of their group.

use std::path::PathBuf;

use crate::peers::NodeId;

/// The list of peers, and whose it is.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct GroupArgs {
    /// The discovered peers, peers.json. With it, `health` has stellar-core dial the members, and `history` reads their
    /// archives.
    #[arg(long, env = "PEERS_FILE", requires_all = ["node", "cluster_domain"])]
    pub(super) peers: Option<PathBuf>,
    /// The validator in this pod, as namespace/name.
    #[arg(long, env = "STELLAR_NODE")]
    pub(super) node: Option<NodeId>,
    /// The cluster domain of the other members' pods.
    #[arg(long, env = "CLUSTER_DOMAIN")]
    pub(super) cluster_domain: Option<String>,
}
