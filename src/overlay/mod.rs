//! The first message between two stellar-cores: who listens at an address, and on which network.
//!
//! A call opens a connection as a peer does, sends one HELLO and reads the answer. It needs no key of anybody.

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

/// Time limit for one connection and its answer. stellar-core answers a HELLO at once.
const PATIENCE: Duration = Duration::from_secs(5);

/// Nobody at an address answered as a stellar-core of the network does.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    #[error("no connection")]
    Connect(#[source] io::Error),
    #[error("no answer within {} s", PATIENCE.as_secs())]
    Timeout,
    /// stellar-core does so where the certificate is for another network.
    #[error("it closed the connection: it is not on {0}, or it has no room for a peer")]
    Closed(String),
    #[error("its answer is for another network, or an old one of somebody else")]
    Replayed,
    #[error(transparent)]
    Hello(#[from] HelloError),
}

/// Sends a HELLO to `HOST:PORT` and returns the answer of the stellar-core there.
pub(crate) async fn handshake(address: &str, network: &Network) -> Result<PeerInfo, HandshakeError> {
    let answer = timeout(PATIENCE, exchange(address, network)).await;
    let answer = answer.map_err(|_| HandshakeError::Timeout)??;
    answer.ok_or_else(|| HandshakeError::Closed(network.display_name()))
}

/// Sends a HELLO and reads the answer; `None` if the other side closes the connection without one.
async fn exchange(address: &str, network: &Network) -> Result<Option<PeerInfo>, HandshakeError> {
    let mut stream = TcpStream::connect(address).await.map_err(HandshakeError::Connect)?;
    let now = u64::try_from(clock::now().as_second()).unwrap_or_default();
    let hello = hello::encode(network, now)?;
    let mut head = [0; 4];
    let answered = async {
        stream.write_all(&hello).await?;
        stream.read_exact(&mut head).await
    };
    if answered.await.is_err() {
        return Ok(None);
    }
    let mut body = vec![0; hello::body_length(head)?];
    if stream.read_exact(&mut body).await.is_err() {
        return Ok(None);
    }
    let answer = hello::decode(&body)?;
    let is_for_us = answer.network_id == sha256(network.passphrase().as_bytes()) && answer.expires >= now;
    if is_for_us {
        Ok(Some(answer))
    } else {
        Err(HandshakeError::Replayed)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// Answers as stellar-core does: it closes the connection if the HELLO is not for its network. Returns its address.
    pub(crate) async fn stellar_core(network: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut head = [0; 4];
                stream.read_exact(&mut head).await.unwrap();
                let mut body = vec![0; hello::body_length(head).unwrap()];
                stream.read_exact(&mut body).await.unwrap();
                hello::decode(&body).unwrap();
                let now = u64::try_from(clock::now().as_second()).unwrap();
                let own = hello::encode(&Network::parse(network), now).unwrap();
                // The network's id: after length, version, sequence, type and three versions.
                if own[32..64] == [&head[..], &body].concat()[32..64] {
                    stream.write_all(&own).await.unwrap();
                }
            }
        });
        address
    }

    #[tokio::test]
    async fn only_a_stellar_core_of_the_network_answers() {
        let address = stellar_core("testnet").await;
        let answer = handshake(&address, &Network::parse("testnet")).await.unwrap();
        assert!(answer.key.starts_with('G'), "{answer:?}");
        let error = handshake(&address, &Network::parse("mainnet")).await.unwrap_err();
        assert!(matches!(error, HandshakeError::Closed(_)), "{error:?}");
    }
}
