//! `stellar-operator probe`: checks that a stellar-core listens at an address, and prints its key and network.
//!
//! The command performs the peer handshake with a throwaway key, so it needs neither a cluster nor a seed.

use std::io::{self, Write};
use std::process::ExitCode;

use futures::future::join_all;

use crate::crd::Network;
use crate::overlay::{HandshakeError, PeerInfo, handshake};
use crate::util::error_chain;
use crate::util::text::plain;

/// stellar-core's default `PEER_PORT`.
const DEFAULT_PORT: u16 = 11625;

/// The exit code if any probe fails.
const FAILED: u8 = 1;

/// Arguments of `probe`.
#[derive(Clone, Debug, clap::Args)]
pub struct ProbeArgs {
    /// Host name or IPv4 address of each stellar-core; the default port is 11625
    #[arg(value_name = "HOST:PORT", required = true)]
    addresses: Vec<String>,
    /// The expected network: mainnet, testnet, futurenet or a passphrase. Default: try the three public networks
    #[arg(long)]
    network: Option<String>,
}

#[derive(Debug, thiserror::Error)]
enum ProbeError {
    #[error("the node closed the connection: it is not on {networks}, or it accepts no more peers{hint}")]
    Closed { networks: String, hint: &'static str },
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
}

impl ProbeArgs {
    /// Probes all addresses concurrently and prints a line for each. The exit code is 1 if any probe fails.
    pub async fn run(&self, out: &mut dyn Write) -> io::Result<ExitCode> {
        let networks: Vec<Network> = match &self.network {
            Some(network) => vec![Network::parse(network)],
            None => ["mainnet", "testnet", "futurenet"].map(Network::parse).into(),
        };
        let results = join_all(self.addresses.iter().map(|address| self.probe(address, &networks))).await;

        let mut has_failed = false;
        for (address, result) in self.addresses.iter().zip(results) {
            let line = match result {
                Ok((network, peer)) => describe(&network, &peer),
                Err(error) => {
                    has_failed = true;
                    error_chain::on_one_line(&error)
                }
            };
            writeln!(out, "{}: {}", plain(address), plain(&line))?;
        }

        Ok(ExitCode::from(if has_failed { FAILED } else { 0 }))
    }

    /// Tries each network in turn, because stellar-core closes connections from peers on other networks.
    async fn probe(&self, address: &str, networks: &[Network]) -> Result<(Network, PeerInfo), ProbeError> {
        let has_port = address
            .rsplit_once(':')
            .is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        let address = if has_port {
            address.to_owned()
        } else {
            format!("{address}:{DEFAULT_PORT}")
        };

        for network in networks {
            match handshake(&address, network).await {
                Ok(peer) => return Ok((network.clone(), peer)),
                Err(HandshakeError::Closed(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }

        let names: Vec<String> = networks.iter().map(Network::display_name).collect();
        let hint = match self.network {
            Some(_) => "",
            None => "; for a private network, pass its passphrase with --network",
        };
        Err(ProbeError::Closed {
            networks: names.join(", "),
            hint,
        })
    }
}

fn describe(network: &Network, peer: &PeerInfo) -> String {
    let PeerInfo {
        key,
        version,
        protocol,
        overlay_versions: (oldest, newest),
        port,
        network_id: _,
        expires: _,
    } = peer;

    let name = network.display_name();
    format!("{key} on {name}, PEER_PORT {port}, version {version}, protocol {protocol}, overlay {oldest} to {newest}")
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;
    use crate::overlay::fixtures::fake_stellar_core;

    async fn probe(arguments: &[&str]) -> (ExitCode, String) {
        #[derive(Debug, clap::Parser)]
        struct CommandLine {
            #[command(flatten)]
            probe: ProbeArgs,
        }
        let line: CommandLine = clap::Parser::parse_from([&["probe"], arguments].concat());
        let mut out = Vec::new();
        let code = line.probe.run(&mut out).await.unwrap();
        (code, String::from_utf8(out).unwrap())
    }

    #[tokio::test]
    async fn probe_detects_public_network_and_fails_for_another() {
        let address = fake_stellar_core("futurenet").await;

        let (code, output) = probe(&[&address]).await;
        assert_eq!(code, ExitCode::SUCCESS, "{output}");
        assert!(
            output.starts_with(&format!("{address}: G")) && output.contains(" on futurenet, "),
            "{output}"
        );

        let (code, output) = probe(&[&address, "--network", "testnet"]).await;
        assert_eq!(code, ExitCode::from(FAILED), "{output}");
        assert!(output.contains("it is not on testnet, or"), "{output}");
    }

    #[tokio::test]
    async fn probe_of_private_network_needs_its_passphrase() {
        let address = fake_stellar_core("My Network ; 2026").await;

        let (code, output) = probe(&[&address]).await;
        assert_eq!(code, ExitCode::from(FAILED), "{output}");
        assert!(output.contains("pass its passphrase with --network"), "{output}");

        let (code, output) = probe(&[&address, "--network", "My Network ; 2026"]).await;
        assert_eq!(code, ExitCode::SUCCESS, "{output}");
    }

    #[tokio::test]
    async fn probe_fails_when_connection_is_refused() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        drop(listener);

        let (code, output) = probe(&[&address]).await;
        assert_eq!(code, ExitCode::from(FAILED));
        assert!(output.contains("no connection: "), "{output}");
    }
}
