//! A client of a network with the passphrase of `--quickstart`. Account N has a key of 32 bytes N.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use ring::digest::{SHA256, digest};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::network::Network;

const PASSPHRASE: &[u8] = b"Standalone Network ; February 2017";
pub(crate) const BALANCE: &str = "100.0000000";

/// The body of a successful answer. It pauses after a failure, because Horizon limits the rate of requests.
pub(crate) async fn curl(arguments: &str) -> Option<String> {
    let arguments = format!("--silent --fail --max-time 30 --noproxy * {arguments}");
    let output = Command::new("curl").args(arguments.split(' ')).output().await.unwrap();
    if !output.status.success() {
        tokio::time::sleep(Duration::from_secs(2)).await;
        return None;
    }
    String::from_utf8(output.stdout).ok()
}

/// Transaction N of the root account, which creates account N with [`BALANCE`]. It is encoded for a URL.
pub(crate) fn creation(account: u8) -> String {
    let network = digest(&SHA256, PASSPHRASE);
    let root = Ed25519KeyPair::from_seed_unchecked(network.as_ref()).unwrap();
    let words = |words: &[u32]| words.iter().flat_map(|word| word.to_be_bytes()).collect::<Vec<_>>();
    let key = root.public_key().as_ref();
    let transaction = [
        // ENVELOPE_TYPE_TX, and the source.
        &words(&[2, 0])[..],
        key,
        // Fee, sequence number, no conditions, no memo, and one CREATE_ACCOUNT without a source.
        &words(&[1000, 0, account.into(), 0, 0, 1, 0, 0, 0]),
        &[account; 32],
        &words(&[0, 1_000_000_000, 0]),
    ]
    .concat();
    let signature = root.sign(digest(&SHA256, &[network.as_ref(), &transaction].concat()).as_ref());
    let envelope = [
        &transaction[..],
        &words(&[1]),
        &key[28..],
        &words(&[64]),
        signature.as_ref(),
    ]
    .concat();
    utf8_percent_encode(&BASE64_STANDARD.encode(envelope), NON_ALPHANUMERIC).to_string()
}

pub(crate) struct Servers {
    horizon: String,
    rpc: String,
}

impl Servers {
    pub(crate) fn of(network: &Network) -> Self {
        let address = "jsonpath=http://{.spec.clusterIP}:{.spec.ports[0].port}";
        let [horizon, rpc] =
            ["horizon", "rpc"].map(|name| network.kubectl(&format!("get service {name} -o {address}")));
        Self { horizon, rpc }
    }

    /// Horizon answers once a ledger has the transaction.
    pub(crate) async fn create(&self, account: u8) -> Option<String> {
        curl(&format!(
            "--data tx={} {}/transactions",
            creation(account),
            self.horizon
        ))
        .await
    }

    pub(crate) async fn balance_in_horizon(&self, account: u8) -> Option<Value> {
        let key = stellar_strkey::ed25519::PublicKey([account; 32]);
        let answer: Value = curl(&format!("{}/accounts/{key}", self.horizon)).await?.parse().ok()?;
        Some(answer["balances"][0]["balance"].clone())
    }

    /// `None` while it cannot tell.
    pub(crate) async fn is_in_rpc(&self, account: u8) -> Option<bool> {
        let key = BASE64_STANDARD.encode([&[0; 8][..], &[account; 32]].concat());
        let call = json!({ "jsonrpc": "2.0", "id": 1, "method": "getLedgerEntries", "params": { "keys": [key] } });
        let answer: Value = curl(&format!("--json {call} {}", self.rpc)).await?.parse().ok()?;
        Some(answer.get("result")?["entries"][0].is_object())
    }
}
