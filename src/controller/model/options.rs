//! The command-line options that control peer discovery and restarts.
//!
//! Each option can also be set by an environment variable. The doc comments on fields and variants are the `--help` text.

use std::time::Duration;

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};

use crate::util::durations::{self, duration};

/// The probe interval if `--probe-before-listing` is set without `--probe-peers`.
const DEFAULT_PROBE_INTERVAL: Duration = Duration::from_secs(60);
const MIN_PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Which changes restart a validator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RestartMode {
    /// When the members of its group changed, or its group is not connected.
    Changed,
    /// Only when its group is not connected: joins and leaves cost no restart.
    Unlinked,
    /// As `unlinked`, and first the validators have --live-wait to connect while they run, which they do unless an
    /// earlier version built their pods. Recommended for production.
    Live,
    /// As `changed`, but each restart waits for the annotation stellar.org/approve-restart.
    Manual,
    /// Never for peers; changes of a StellarNode's spec are still rolled out.
    Never,
}

/// What quorum sets do to a restart that would halt the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum QuorumGuard {
    /// It waits for the members that are away, if that helps. Otherwise it goes on, with a warning.
    Hold,
    /// It goes on, with a warning. As with `off`, the number of members that do not vote decides what waits.
    Warn,
    /// Nothing: a member restarts while all others vote.
    Off,
}

/// How other validators dial a validator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AddressMode {
    /// The pod's IP.
    PodIp,
    /// The pod's name in the headless Service, which survives restarts.
    Dns,
}

/// Who sets the users and groups of the pods of StellarNodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum PodSecurity {
    /// The operator: stellar-core's own user.
    #[default]
    Fixed,
    /// The platform, as OpenShift does: it refuses pods that name a user.
    Platform,
}

/// Times, limits and modes of discovery and rollout.
///
/// As JSON the fields have the names of their flags. Those that no decision depends on are left out.
#[derive(Clone, Debug, PartialEq, Eq, Args, Serialize, Deserialize)]
#[command(next_help_heading = "Discovery and restarts")]
#[serde(rename_all = "kebab-case", default)]
pub struct Options {
    /// Which changes restart a validator; production: live
    #[arg(long, env = "RESTART", value_enum, default_value_t = RestartMode::Changed)]
    pub restart: RestartMode,
    /// How validators dial each other
    #[arg(long, env = "ADDRESS_MODE", value_enum, default_value_t = AddressMode::PodIp)]
    pub address_mode: AddressMode,
    /// Join the peer groups of namespaces that list each other in validatorConfig.peerGroup
    #[arg(long, env = "CROSS_NAMESPACE_GROUPS")]
    pub cross_namespace_groups: bool,
    /// The cluster's domain, for --address-mode dns
    #[arg(long, env = "CLUSTER_DOMAIN", default_value = "cluster.local")]
    pub cluster_domain: String,
    /// How long changes are collected before the list is written
    #[arg(long, env = "SETTLE", default_value = "250ms", value_parser = duration)]
    #[serde(skip)]
    pub settle: Duration,
    /// How long a group must be quiet before restarts for peers, when not all of its validators are ready
    #[arg(long, env = "QUIET", default_value = "10s", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub quiet: Duration,
    /// How long the restart of a voting validator waits after the last change of a StellarNode of its group, so that
    /// changes made together cost one restart
    #[arg(long, env = "CHANGE_WINDOW", default_value = "5s", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub change_window: Duration,
    /// How old a kubelet's copy of a ConfigMap may be: restarts that reconnect a group wait until nothing has changed
    /// for this long
    #[arg(long, env = "PROPAGATION", default_value = "30s", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub propagation: Duration,
    /// How much longer restarts that reconnect a group wait with --restart live, while its validators dial each other
    #[arg(long, env = "LIVE_WAIT", default_value = "1m", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub live_wait: Duration,
    /// How long a member without a running pod keeps its last address
    #[arg(long, env = "GRACE", default_value = "5m", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub grace: Duration,
    /// How long restarts wait for a new validator: for peers, until it joins, and of those that vote, until it votes
    /// for the first time
    #[arg(long, env = "JOIN_WAIT", default_value = "10m", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub join_wait: Duration,
    /// How long a stellar-core that serves its peers may take until it votes: a history archive has a checkpoint every
    /// 64 ledgers
    #[arg(long, env = "CATCH_UP", default_value = "6m", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub catch_up: Duration,
    /// How long a restarted validator must vote before the next one's slot
    #[arg(long, env = "MIN_READY", default_value = "30s", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub min_ready: Duration,
    /// A restart that takes longer than this, and than --catch-up from the start of its stellar-core, stops the
    /// restarts of its group
    #[arg(long, env = "ROLLOUT_DEADLINE", default_value = "15m", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub rollout_deadline: Duration,
    /// Shortest time between two restarts of one validator for the same members
    #[arg(long, env = "RESTART_FUSE", default_value = "10m", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub restart_fuse: Duration,
    /// How soon to check a StellarNode again that waits for something without a watch, such as a quota
    #[arg(long, env = "LOOK_AGAIN", default_value = "60s", value_parser = duration)]
    #[serde(skip)]
    pub look_again: Duration,
    /// How many validators of one network the operator may take down at once
    #[arg(long, env = "MAX_UNAVAILABLE", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub max_unavailable: u32,
    /// What to do before the restart of a validator that the quorum sets of the others cannot spare
    #[arg(long, env = "QUORUM_GUARD", value_enum, default_value_t = QuorumGuard::Hold)]
    pub quorum_guard: QuorumGuard,
    /// Ask the stellar-core of each validator this often whether it answers as a peer, such as 60s, and warn if it does
    /// not; off unless given
    #[arg(long, env = "PROBE_PEERS", value_parser = duration)]
    #[serde(skip)]
    pub probe_peers: Option<Duration>,
    /// List a new validator only after its stellar-core has answered the operator as a peer
    #[arg(long, env = "PROBE_BEFORE_LISTING")]
    pub probe_before_listing: bool,
    /// Write no PodDisruptionBudgets for groups of validators, and remove those that were
    #[arg(long, env = "NO_DISRUPTION_BUDGETS")]
    pub no_disruption_budgets: bool,
    /// Leave StellarNodes to another operator: only the webhook, discovery and restarts for peers
    #[arg(long, env = "NO_NODE_CONTROLLER")]
    pub no_node_controller: bool,
    /// Longest time between two decisions of peer discovery, in seconds
    #[arg(long, env = "PEER_DISCOVERY_INTERVAL_SECS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..))]
    #[serde(skip)]
    pub discovery_interval_secs: u64,
}

/// The ledgers between the new pod templates of two validators of an organisation. The released [`Options`] can gain no
/// field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Args, Serialize, Deserialize)]
#[command(next_help_heading = "Discovery and restarts")]
pub(crate) struct Spacing {
    /// How many ledgers an organisation's next validator waits for a changed spec, so that a bad version stops at the
    /// first; give all its operators the same value
    #[arg(long = "rollout-spacing", env = "ROLLOUT_SPACING", default_value_t = Self::default().ledgers)]
    #[serde(rename = "rolloutSpacing")]
    pub(crate) ledgers: u16,
}

impl Spacing {
    /// Returns a duration in which this many ledgers should close. It adds a margin to stellar-core's target of 5 s each.
    pub(crate) fn duration(self) -> Duration {
        Duration::from_secs(6) * self.ledgers.into()
    }

    pub(crate) const NONE: Self = Self { ledgers: 0 };
}

impl Default for Spacing {
    /// Spans two checkpoints, so that a new version has published a complete checkpoint before it spreads.
    fn default() -> Self {
        Self { ledgers: 128 }
    }
}

impl Options {
    /// Returns how often the validators' peer ports are probed, or `None` if probing is disabled.
    pub fn probe_interval(&self) -> Option<Duration> {
        match self.probe_peers {
            Some(interval) => Some(interval.max(MIN_PROBE_INTERVAL)),
            None if self.probe_before_listing => Some(DEFAULT_PROBE_INTERVAL),
            None => None,
        }
    }
}

impl Default for Options {
    fn default() -> Self {
        let seconds = Duration::from_secs;
        Self {
            restart: RestartMode::Changed,
            address_mode: AddressMode::PodIp,
            cross_namespace_groups: false,
            cluster_domain: "cluster.local".to_owned(),
            settle: Duration::from_millis(250),
            quiet: seconds(10),
            change_window: seconds(5),
            propagation: seconds(30),
            live_wait: seconds(60),
            grace: seconds(300),
            join_wait: seconds(600),
            catch_up: seconds(360),
            min_ready: seconds(30),
            rollout_deadline: seconds(900),
            restart_fuse: seconds(600),
            look_again: seconds(60),
            max_unavailable: 1,
            quorum_guard: QuorumGuard::Hold,
            probe_peers: None,
            probe_before_listing: false,
            no_disruption_budgets: false,
            no_node_controller: false,
            discovery_interval_secs: 30,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        options: Options,
    }

    #[test]
    fn the_command_line_and_the_default_say_the_same() {
        let parsed = Line::parse_from(["test"]).options;
        assert_eq!(format!("{parsed:?}"), format!("{:?}", Options::default()));
    }
}
