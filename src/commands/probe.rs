//! `stellar-operator probe`: asks what listens at an address whether it is a stellar-core, whose, and on which network.
//!
//! It needs no cluster and no key.

use std::io::{self, Write};
use std::process::ExitCode;

use futures::future::join_all;

use crate::crd::Network;
use crate::overlay::{HandshakeError, PeerInfo, handshake};
use crate::util::error_chain;
use crate::util::text::plain;

/// The port of an address without one: stellar-core's default `PEER_PORT`.
const DEFAULT_PORT: u16 = 11625;
/// Exit code if an address has no stellar-core of the network.
const FAILED: u8 = 1;

/// Arguments of `probe`.
#[derive(Clone, Debug, clap::Args)]
pub struct ProbeArgs {
    /// Host name or IPv4 address of each stellar-core; without a port, 11625
    #[arg(value_name = "HOST:PORT", required = true)]
    addresses: Vec<String>,
    /// Their network: mainnet, testnet, futurenet or a passphrase; by default one of these three
    #[arg(long)]
    network: Option<String>,
}

/// None of the stellar-cores of these networks listens there.
#[derive(Debug, thiserror::Error)]
enum ProbeError {
    #[error("it closed the connection: it is not on {networks}, or it has no room for a peer{hint}")]
    Closed { networks: String, hint: &'static str },
    #[error(transparent)]
    Greet(#[from] HandshakeError),
}

impl ProbeArgs {
    /// Prints one line for each address. The exit code is 0 if each has a stellar-core of the network, or else 1.
    pub async fn run(&self, out: &mut dyn Write) -> io::Result<ExitCode> {
        let networks: Vec<Network> = match &self.network {
            Some(network) => vec![Network::parse(network)],
            None => ["mainnet", "testnet", "futurenet"].map(Network::parse).into(),
        };
        let answers = self.addresses.iter().map(|address| self.ask(address, &networks));
        let mut has_failed = false;
        for (address, answer) in self.addresses.iter().zip(join_all(answers).await) {
            let line = match answer {
                Ok((network, answer)) => describe(&network, &answer),
                Err(error) => {
                    has_failed = true;
                    error_chain::on_one_line(&error)
                }
            };
            writeln!(out, "{}: {}", plain(address), plain(&line))?;
        }
        Ok(ExitCode::from(if has_failed { FAILED } else { 0 }))
    }

    /// Asks for one network after the other: a stellar-core answers only those of its own.
    async fn ask(&self, address: &str, networks: &[Network]) -> Result<(Network, PeerInfo), ProbeError> {
        let has_port = address
            .rsplit_once(':')
            .is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        let address = match has_port {
            true => address.to_owned(),
            false => format!("{address}:{DEFAULT_PORT}"),
        };
        for network in networks {
            match handshake(&address, network).await {
                Ok(answer) => return Ok((network.clone(), answer)),
                Err(HandshakeError::Closed(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let names: Vec<String> = networks.iter().map(Network::display_name).collect();
        let hint = match self.network {
            Some(_) => "",
            None => "; for a private network, give its passphrase with --network",
        };
        Err(ProbeError::Closed {
            networks: names.join(", "),
            hint,
        })
    }
}

fn describe(network: &Network, answer: &PeerInfo) -> String {
    let PeerInfo {
        key,
        version,
        protocol,
        overlay_versions: (oldest, newest),
        port,
        network_id: _,
        expires: _,
    } = answer;
    let name = network.display_name();
    format!("{key} on {name}, PEER_PORT {port}, version {version}, protocol {protocol}, overlay {oldest} to {newest}")
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;
    use crate::overlay::tests::stellar_core;

    async fn probe(arguments: &[&str]) -> (ExitCode, String) {
        #[derive(Debug, clap::Parser)]
        struct Line {
            #[command(flatten)]
            probe: ProbeArgs,
        }
        let line: Line = clap::Parser::parse_from([&["probe"], arguments].concat());
        let mut out = Vec::new();
        let code = line.probe.run(&mut out).await.unwrap();
        (code, String::from_utf8(out).unwrap())
    }

    #[tokio::test]
    async fn the_network_of_a_stellar_core_is_found() {
        let address = stellar_core("futurenet").await;
        let (code, said) = probe(&[&address]).await;
        assert_eq!(code, ExitCode::SUCCESS, "{said}");
        assert!(
            said.starts_with(&format!("{address}: G")) && said.contains(" on futurenet, "),
            "{said}"
        );
        let (code, said) = probe(&[&address, "--network", "testnet"]).await;
        assert_eq!(code, ExitCode::from(FAILED), "{said}");
        assert!(said.contains("it is not on testnet, or"), "{said}");
    }

    #[tokio::test]
    async fn a_private_network_needs_its_passphrase() {
        let address = stellar_core("My Network ; 2026").await;
        let (code, said) = probe(&[&address]).await;
        assert_eq!(code, ExitCode::from(FAILED), "{said}");
        assert!(said.contains("give its passphrase with --network"), "{said}");
        let (code, said) = probe(&[&address, "--network", "My Network ; 2026"]).await;
        assert_eq!(code, ExitCode::SUCCESS, "{said}");
    }

    #[tokio::test]
    async fn nobody_there_is_told() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        drop(listener);
        let (code, said) = probe(&[&address]).await;
        assert_eq!(code, ExitCode::from(FAILED));
        assert!(said.contains("no connection: "), "{said}");
    }
}
