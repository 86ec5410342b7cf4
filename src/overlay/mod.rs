//! Finds out which stellar-core is listening at an address, and whether it belongs to a given network.
//!
//! `handshake` performs the first step of Stellar's peer-to-peer (*overlay*) protocol: it connects as a peer would,
//! sends a HELLO message and reads the HELLO in response. It uses a throwaway key, so it needs no validator's seed.

#[cfg(test)]
pub(crate) mod fixtures;
mod hello;

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::crd::Network;
use crate::util::clock;
use crate::util::digest::sha256;
use hello::HelloError;
pub(crate) use hello::PeerInfo;

/// The time limit for connecting and receiving the response. stellar-core responds to a HELLO immediately.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The address did not respond like a stellar-core on the expected network.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    #[error("no connection")]
    Connect(#[source] io::Error),
    #[error("the peer did not respond within {} s", HANDSHAKE_TIMEOUT.as_secs())]
    Timeout,
    /// stellar-core closes the connection if the HELLO is signed for another network.
    #[error("the peer closed the connection: it is not on the network {0}, or it has reached its connection limit")]
    Closed(String),
    /// The response is signed correctly, but has expired or is for another network. It may be a recording.
    #[error("the peer's handshake is for another network, or has expired and may be a replay")]
    Replayed,
    #[error(transparent)]
    Hello(#[from] HelloError),
}

/// Sends a HELLO to `address` (`HOST:PORT`), and returns what the stellar-core there says about itself.
pub(crate) async fn handshake(address: &str, network: &Network) -> Result<PeerInfo, HandshakeError> {
    let result = timeout(HANDSHAKE_TIMEOUT, exchange(address, network)).await;
    let peer = result.map_err(|_| HandshakeError::Timeout)??;
    peer.ok_or_else(|| HandshakeError::Closed(network.display_name()))
}

/// Exchanges HELLO messages. Returns `None` if the peer closes the connection without a complete response.
async fn exchange(address: &str, network: &Network) -> Result<Option<PeerInfo>, HandshakeError> {
    let mut stream = TcpStream::connect(address).await.map_err(HandshakeError::Connect)?;
    let now = u64::try_from(clock::now().as_second()).unwrap_or_default();
    let hello = hello::encode(network, now)?;
    if stream.write_all(&hello).await.is_err() {
        return Ok(None);
    }

    let mut length_prefix = [0; 4];
    if stream.read_exact(&mut length_prefix).await.is_err() {
        return Ok(None);
    }
    let mut body = vec![0; hello::body_length(length_prefix)?];
    if stream.read_exact(&mut body).await.is_err() {
        return Ok(None);
    }

    let peer = hello::decode(&body)?;
    if peer.network_id != sha256(network.passphrase().as_bytes()) || peer.expires < now {
        return Err(HandshakeError::Replayed);
    }
    Ok(Some(peer))
}

#[cfg(test)]
mod tests {
    use super::fixtures::fake_stellar_core;
    use super::*;

    #[tokio::test]
    async fn handshake_succeeds_only_on_the_same_network() {
        let address = fake_stellar_core("testnet").await;

        let peer = handshake(&address, &Network::parse("testnet")).await.unwrap();
        assert!(peer.key.starts_with('G'), "{peer:?}");

        let error = handshake(&address, &Network::parse("mainnet")).await.unwrap_err();
        assert!(matches!(error, HandshakeError::Closed(_)), "{error:?}");
    }
}
