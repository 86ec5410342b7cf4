//! A TCP balancer on loopback that replaces the webhook's Service. New connections go to replicas whose last probe was
//! ready; open connections are kept.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use crate::operator::{Operator, probe_readiness};
use crate::wait_for;

/// Simulates the delay of a real Service: the period of the probe, plus the time to update the endpoints.
const PROBE_INTERVAL: Duration = Duration::from_millis(700);

#[derive(Clone, Copy, Debug)]
struct Replica {
    webhook_port: u16,
    probe_port: u16,
}

#[derive(Debug, Default)]
struct Backends {
    replicas: Vec<Replica>,
    /// Ports of the webhooks whose last probe was ready.
    ready: Vec<u16>,
}

/// Forwards connections until it is dropped.
#[derive(Debug)]
pub struct Balancer {
    backends: Arc<Mutex<Backends>>,
    tasks: [JoinHandle<()>; 2],
}

impl Balancer {
    /// Listens on the port that the API server calls, once an earlier balancer has released it.
    pub async fn listen(port: u16) -> Self {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let listener = wait_for("the webhook's port to be free", Duration::from_secs(30), async || {
            TcpListener::bind(address).await.ok()
        })
        .await;
        let backends = Arc::new(Mutex::new(Backends::default()));
        let tasks = [
            tokio::spawn(poll_readiness(Arc::clone(&backends))),
            tokio::spawn(forward(listener, Arc::clone(&backends))),
        ];
        Self { backends, tasks }
    }

    /// Adds this replica, which gets connections while it is ready.
    pub fn add(&self, replica: &Operator) {
        self.backends.lock().unwrap().replicas.push(Replica {
            webhook_port: replica.webhook_port(),
            probe_port: replica.probe_port(),
        });
    }

    /// Removes this replica.
    pub fn remove(&self, replica: &Operator) {
        let port = replica.webhook_port();
        let mut backends = self.backends.lock().unwrap();
        backends.replicas.retain(|other| other.webhook_port != port);
    }

    /// Waits until exactly this many replicas have passed their last probe.
    pub async fn wait_for_ready(&self, replicas: usize) {
        let what = format!("the balancer to know {replicas} ready replicas");
        wait_for(&what, Duration::from_secs(30), async || {
            (self.backends.lock().unwrap().ready.len() == replicas).then_some(())
        })
        .await;
    }
}

impl Drop for Balancer {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

async fn poll_readiness(backends: Arc<Mutex<Backends>>) {
    loop {
        let replicas = backends.lock().unwrap().replicas.clone();
        let mut ready = Vec::new();
        for replica in replicas {
            // One slow response does not remove a replica: a Service needs several failed probes.
            let was_ready = backends.lock().unwrap().ready.contains(&replica.webhook_port);
            if probe_readiness(replica.probe_port).await.unwrap_or(was_ready) {
                ready.push(replica.webhook_port);
            }
        }
        backends.lock().unwrap().ready = ready;
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

async fn forward(listener: TcpListener, backends: Arc<Mutex<Backends>>) {
    let mut count: usize = 0;
    loop {
        let Ok((mut client, _)) = listener.accept().await else {
            continue;
        };

        // Round robin. Without a ready replica, the connection is closed.
        count = count.wrapping_add(1);
        let ready = backends.lock().unwrap().ready.clone();
        let Some(port) = ready.get(count % ready.len().max(1)).copied() else {
            continue;
        };
        let others: Vec<u16> = ready.into_iter().filter(|other| *other != port).collect();
        tokio::spawn(async move {
            // Skip replicas that no longer listen. If none listens, close the client's connection.
            for port in [port].into_iter().chain(others) {
                if let Ok(mut replica) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await {
                    let _ = copy_bidirectional(&mut client, &mut replica).await;
                    return;
                }
            }
        });
    }
}
