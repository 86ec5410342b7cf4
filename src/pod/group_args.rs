//! The command-line flags that tell the `health` and `history` sidecars how to find the other members of their group.

use std::path::PathBuf;

use crate::peers::NodeId;

/// The location of the peer list, and the validator that this pod runs.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct GroupArgs {
    /// The peer list, peers.json. If set, `health` makes stellar-core dial its members, and `history` proxies their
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
