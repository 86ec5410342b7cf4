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

pub(crate) const DEFAULT_MIN_READY: Duration = Duration::from_secs(30);

/// Spans two checkpoints, so that a new version has published a complete checkpoint before it spreads.
const DEFAULT_ROLLOUT_SPACING: u16 = 128;

/// Which changes restart a validator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RestartMode {
    /// Restart when the members of a group change, or when the group is not connected.
    Changed,
    /// Restart only when a group is not connected; validators join and leave without restarting the others.
    Unlinked,
    /// Like `unlinked`, but first give running validators --live-wait to reconnect without a restart. Recommended
    /// for production.
    Live,
    /// Like `changed`, but each restart waits for the annotation stellar.org/approve-restart.
    Manual,
    /// Never restart for peer changes; changes to a StellarNode's spec are still rolled out.
    Never,
}

/// How to handle a restart that would halt the network, according to the quorum sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum QuorumGuard {
    /// Delay the restart until enough unavailable validators are voting again. If the quorum would be lost even then,
    /// restart with a warning.
    Hold,
    /// Like `off`, but warn when a restart would lose the quorum.
    Warn,
    /// Ignore the quorum sets: restart a member only while all others are voting.
    Off,
}

/// How other validators dial a validator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AddressMode {
    /// The pod's IP.
    PodIp,
    /// The pod's DNS name in the headless Service, which stays the same across restarts.
    Dns,
}

/// Who chooses the user and group IDs for the pods of StellarNodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum PodSecurity {
    /// The operator runs the pods as stellar-core's user.
    #[default]
    Fixed,
    /// The platform assigns the IDs. Use this on OpenShift, which rejects pods that set a user.
    Platform,
}

/// The timeouts, limits and modes of discovery and restarts.
///
/// In JSON, the fields are named after their flags. Fields that do not affect decisions are omitted.
#[derive(Clone, Debug, PartialEq, Eq, Args, Serialize, Deserialize)]
#[command(next_help_heading = "Discovery and restarts")]
#[serde(rename_all = "kebab-case", default)]
pub struct Options {
    /// Which peer changes restart a validator; use live in production
    #[arg(long, env = "RESTART", value_enum, default_value_t = RestartMode::Changed)]
    pub restart: RestartMode,
    /// Which kind of address validators use to connect to each other
    #[arg(long, env = "ADDRESS_MODE", value_enum, default_value_t = AddressMode::PodIp)]
    pub address_mode: AddressMode,
    /// Join the peer groups of namespaces that list each other in validatorConfig.peerGroup
    #[arg(long, env = "CROSS_NAMESPACE_GROUPS")]
    pub cross_namespace_groups: bool,
    /// The cluster's DNS domain, used in the addresses of history archives, by the sidecars, and by --address-mode dns
    #[arg(long, env = "CLUSTER_DOMAIN", default_value = "cluster.local")]
    pub cluster_domain: String,
    /// How long to collect changes before writing the peer list
    #[arg(long, env = "SETTLE", default_value = "250ms", value_parser = duration)]
    #[serde(skip)]
    pub settle: Duration,
    /// While some validators of a group are not ready, delay restarts for peer changes until the group has been
    /// unchanged for this long
    #[arg(long, env = "QUIET", default_value = "10s", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub quiet: Duration,
    /// How long to wait after a StellarNode changes before restarting a voting validator of its group, so that changes
    /// made together cause only one restart
    #[arg(long, env = "CHANGE_WINDOW", default_value = "5s", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub change_window: Duration,
    /// Maximum time for a change to reach the kubelets, and for a new pod to vote. Restarts that reconnect a group wait
    /// this long, and a repair gets twice this time to vote before the next validator changes; lowering it weakens both
    #[arg(long, env = "PROPAGATION", default_value = "30s", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub propagation: Duration,
    /// With --restart live, the extra time that running validators get to reconnect before they are restarted
    #[arg(long, env = "LIVE_WAIT", default_value = "1m", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub live_wait: Duration,
    /// How long the peer list keeps the last address of a validator that has no running pod
    #[arg(long, env = "GRACE", default_value = "5m", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub grace: Duration,
    /// Maximum time that a new validator delays restarts in its group: restarts for peer changes wait until the new
    /// validator has joined, and restarts of voting validators wait until it has voted
    #[arg(long, env = "JOIN_WAIT", default_value = "10m", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub join_wait: Duration,
    /// How long a running stellar-core may take to catch up and vote; it may have to wait for the next history
    /// checkpoint, which comes every 64 ledgers
    #[arg(long, env = "CATCH_UP", default_value = "6m", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub catch_up: Duration,
    /// How long a restarted validator must vote before the next validator may restart; with the default value, a
    /// restart that changes only peers or a generated quorum set needs just two ledgers
    #[arg(long, env = "MIN_READY", default_value = "30s", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub min_ready: Duration,
    /// Stop further restarts in a group when one restart takes longer than this, and --catch-up has also passed since
    /// the new stellar-core started
    #[arg(long, env = "ROLLOUT_DEADLINE", default_value = "15m", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub rollout_deadline: Duration,
    /// Minimum interval between restarts of a validator for the same set of peers
    #[arg(long, env = "RESTART_FUSE", default_value = "10m", value_parser = duration)]
    #[serde(with = "durations::text")]
    pub restart_fuse: Duration,
    /// Retry interval for StellarNodes blocked by an unwatched resource, such as a quota
    #[arg(long, env = "LOOK_AGAIN", default_value = "60s", value_parser = duration)]
    #[serde(skip)]
    pub look_again: Duration,
    /// How many validators of one network the operator may take down at once
    #[arg(long, env = "MAX_UNAVAILABLE", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub max_unavailable: u32,
    /// What to do when the other validators would lose their quorum during a validator's restart
    #[arg(long, env = "QUORUM_GUARD", value_enum, default_value_t = QuorumGuard::Hold)]
    pub quorum_guard: QuorumGuard,
    /// Probe each validator's peer port at this interval, such as 60s, and warn if stellar-core does not respond; off by
    /// default
    #[arg(long, env = "PROBE_PEERS", value_parser = duration)]
    #[serde(skip)]
    pub probe_peers: Option<Duration>,
    /// Add a new validator to the peer list only after stellar-core has responded to a probe of its peer port
    #[arg(long, env = "PROBE_BEFORE_LISTING")]
    pub probe_before_listing: bool,
    /// Do not create PodDisruptionBudgets for groups of validators, and delete those created earlier
    #[arg(long, env = "NO_DISRUPTION_BUDGETS")]
    pub no_disruption_budgets: bool,
    /// Let another operator manage the StellarNodes; run only the webhook, peer discovery and restarts for peer changes
    #[arg(long, env = "NO_NODE_CONTROLLER")]
    pub no_node_controller: bool,
    /// Maximum interval between peer discovery cycles, in seconds
    #[arg(long, env = "PEER_DISCOVERY_INTERVAL_SECS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..))]
    #[serde(skip)]
    pub discovery_interval_secs: u64,
    /// How many ledgers to wait before rolling a spec change out to an organisation's next validator, so that a bad
    /// version affects only the first; use the same value for all operators of the organisation
    #[arg(long, env = "ROLLOUT_SPACING", value_name = "LEDGERS", default_value_t = DEFAULT_ROLLOUT_SPACING)]
    // `PublishedSettings` stores this beside the other options.
    #[serde(skip)]
    pub rollout_spacing: u16,
}

/// The distance between spec rollouts to two validators of an organisation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Spacing {
    pub(crate) ledgers: u16,
}

impl Spacing {
    /// Returns a duration in which this many ledgers should close. It adds a margin to stellar-core's target of 5 s each.
    pub(crate) fn duration(self) -> Duration {
        Duration::from_secs(6) * self.ledgers.into()
    }

    pub(crate) const NONE: Self = Self { ledgers: 0 };
}

impl Options {
    pub(crate) fn spacing(&self) -> Spacing {
        Spacing {
            ledgers: self.rollout_spacing,
        }
    }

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
            min_ready: DEFAULT_MIN_READY,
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
            rollout_spacing: DEFAULT_ROLLOUT_SPACING,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        options: Options,
    }

    #[test]
    fn command_line_defaults_equal_options_default() {
        let parsed = CommandLine::parse_from(["test"]).options;
        assert_eq!(format!("{parsed:?}"), format!("{:?}", Options::default()));
    }
}
