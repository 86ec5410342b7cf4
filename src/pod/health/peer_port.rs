//! Tells whether the pod's stellar-core is listening for peers.

use std::net::Ipv4Addr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::POLL_INTERVAL;

/// The time limit for connecting to the peer port. It must be below the kubelet's probe timeout of one second.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Probes the port on which stellar-core accepts peers.
///
/// The kubelet's own TCP probe would fail on a pod whose primary address is IPv6, because stellar-core only serves
/// IPv4.
#[derive(Debug)]
pub(super) struct PeerPort {
    number: u16,
    /// The time and the result of the last probe.
    last: Mutex<Option<(Instant, bool)>>,
}

impl PeerPort {
    pub(super) fn new(number: u16) -> Self {
        Self {
            number,
            last: Mutex::default(),
        }
    }

    /// Returns `true` if the port accepts connections. The result is cached for one [`POLL_INTERVAL`].
    pub(super) async fn is_open(&self) -> bool {
        let mut last = self.last.lock().await;
        if let Some((probed_at, is_open)) = *last
            && probed_at.elapsed() < POLL_INTERVAL
        {
            return is_open;
        }

        let connection = TcpStream::connect((Ipv4Addr::LOCALHOST, self.number));
        let is_open = matches!(tokio::time::timeout(CONNECT_TIMEOUT, connection).await, Ok(Ok(_)));
        *last = Some((Instant::now(), is_open));
        is_open
    }
}
