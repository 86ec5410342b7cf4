//! Two replicas of the operator, whose leader is killed and restarted repeatedly.
//!
//! `make leaders-killed` runs all end-to-end tests this way, and they must still pass.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::task::JoinHandle;

use crate::Balancer;
use crate::Options;
use crate::env::Install;
use crate::operator::{Operator, free_port};

/// Set for a run in which leaders are killed.
const KILL_LEADERS_VARIABLE: &str = "STELLAR_TEST_KILL_LEADERS";
/// Longer than an election.
const MIN_LEADER_LIFETIME: Duration = Duration::from_secs(6);
/// The maximum random time that is added to the lifetime.
const MAX_JITTER: Duration = Duration::from_secs(9);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Whether leaders are to be killed.
pub(crate) fn is_enabled() -> bool {
    std::env::var_os(KILL_LEADERS_VARIABLE).is_some()
}

/// Two replicas; dropping the value stops them.
#[derive(Debug)]
pub struct Pair {
    task: JoinHandle<()>,
    killed: Arc<AtomicUsize>,
    _balancer: Arc<Balancer>,
}

impl Pair {
    /// Starts both replicas, waits until they are ready, and then starts to kill leaders.
    pub(crate) async fn start(install: Install, options: Options) -> Self {
        let options = options.with("--lease-duration", "3s");
        let balancer = Arc::new(Balancer::listen(install.webhook_port).await);
        let replicas = [
            start_ready_replica(&install, &options, &balancer).await,
            start_ready_replica(&install, &options, &balancer).await,
        ];
        balancer.wait_for_ready(2).await;

        let killed = Arc::default();
        let task = tokio::spawn(kill_leaders(
            install,
            options,
            Arc::clone(&balancer),
            replicas,
            Arc::clone(&killed),
        ));
        Self {
            task,
            killed,
            _balancer: balancer,
        }
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        self.task.abort();
        // `tests/control-plane/leaders-killed` parses this line.
        println!("leaders killed: {}", self.killed.load(Ordering::Relaxed));
    }
}

async fn start_ready_replica(install: &Install, options: &Options, balancer: &Balancer) -> Operator {
    let mut replica = install.start(options, free_port(), None);
    // `wait_for` is not usable here: its future cannot be part of a spawned task.
    while !replica.is_ready().await {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    balancer.add(&replica);
    replica
}

async fn kill_leaders(
    install: Install,
    options: Options,
    balancer: Arc<Balancer>,
    mut replicas: [Operator; 2],
    killed: Arc<AtomicUsize>,
) {
    loop {
        tokio::time::sleep(MIN_LEADER_LIFETIME + MAX_JITTER.mul_f64(random_fraction())).await;
        for replica in &mut replicas {
            if replica.is_leader().await {
                balancer.remove(replica);
                replica.kill_now();
                killed.fetch_add(1, Ordering::Relaxed);
                *replica = start_ready_replica(&install, &options, &balancer).await;
                break;
            }
        }
    }
}

/// A random number from 0 to 1.
fn random_fraction() -> f64 {
    let mut byte = [0];
    let _ = SystemRandom::new().fill(&mut byte);
    f64::from(byte[0]) / 255.0
}
