//! A minimal Stellar client, for networks with the passphrase of `--quickstart`.
//!
//! Test accounts are numbered, and the key of account N repeats N. Each payment creates one such account.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use ring::digest::{SHA256, digest};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};
use test_kit::wait_for;
use tokio::process::Command;

use crate::network::{LONG, Network};

const PASSPHRASE: &[u8] = b"Standalone Network ; February 2017";
pub(crate) const BALANCE: &str = "100.0000000";

/// Returns the body of a successful response. Pauses after a failure, because Horizon limits the rate of requests.
pub(crate) async fn curl(arguments: &str) -> Option<String> {
    let arguments = format!("--silent --fail --max-time 30 --noproxy * {arguments}");
    let output = Command::new("curl").args(arguments.split(' ')).output().await.unwrap();
    if !output.status.success() {
        tokio::time::sleep(Duration::from_secs(2)).await;
        return None;
    }
    String::from_utf8(output.stdout).ok()
}

fn public_key(account: u16) -> [u8; 32] {
    account.to_be_bytes().repeat(16).try_into().unwrap()
}

/// Returns the [`transaction`] for this account, encoded for a URL.
pub(crate) fn create_account_blob(account: u16) -> String {
    utf8_percent_encode(&transaction(account), NON_ALPHANUMERIC).to_string()
}

/// Returns transaction N of the root account in base64. It creates account N with [`BALANCE`].
fn transaction(account: u16) -> String {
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
        &public_key(account),
        // The balance in stroops, as 64 bits, and no extension.
        &words(&[0, 1_000_000_000, 0]),
    ]
    .concat();
    let signature = root.sign(digest(&SHA256, &[network.as_ref(), &transaction].concat()).as_ref());
    let envelope = [
        &transaction[..],
        // One signature: the key's last four bytes as a hint, the length, and the bytes.
        &words(&[1]),
        &key[28..],
        &words(&[64]),
        signature.as_ref(),
    ]
    .concat();
    BASE64_STANDARD.encode(envelope)
}

fn service_url(network: &Network, name: &str) -> String {
    let address = "jsonpath=http://{.spec.clusterIP}:{.spec.ports[0].port}";
    network.kubectl(&format!("get service {name} -o {address}"))
}

/// The Services of a network's Horizon and RPC.
pub(crate) struct Servers {
    horizon: String,
    pub(crate) rpc: Rpc,
}

impl Servers {
    pub(crate) fn new(network: &Network) -> Self {
        Self {
            horizon: service_url(network, "horizon"),
            rpc: Rpc::new(network, "rpc"),
        }
    }

    /// Submits the transaction through Horizon, which responds once a ledger has it.
    pub(crate) async fn create_account(&self, account: u16) -> Option<String> {
        curl(&format!(
            "--data tx={} {}/transactions",
            create_account_blob(account),
            self.horizon
        ))
        .await
    }

    pub(crate) async fn balance_in_horizon(&self, account: u16) -> Option<Value> {
        let key = stellar_strkey::ed25519::PublicKey(public_key(account));
        let response: Value = curl(&format!("{}/accounts/{key}", self.horizon)).await?.parse().ok()?;
        Some(response["balances"][0]["balance"].clone())
    }
}

/// The Service of a Stellar RPC. Its queries return `None` while it does not serve.
#[derive(Clone)]
pub(crate) struct Rpc {
    url: String,
}

impl Rpc {
    pub(crate) fn new(network: &Network, name: &str) -> Self {
        Self {
            url: service_url(network, name),
        }
    }

    async fn call(&self, method: &str, params: Value) -> Option<Value> {
        let request = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
        let response: Value = curl(&format!("--connect-timeout 2 --json {request} {}", self.url))
            .await?
            .parse()
            .ok()?;
        response.get("result").cloned()
    }

    pub(crate) async fn latest_ledger(&self) -> Option<u64> {
        self.call("getHealth", Value::Null).await?["latestLedger"].as_u64()
    }

    pub(crate) async fn has_account(&self, account: u16) -> Option<bool> {
        // A ledger key in XDR. The zeros are its type, ACCOUNT, and the key type, Ed25519.
        let key = BASE64_STANDARD.encode([&[0; 8][..], &public_key(account)].concat());
        let result = self.call("getLedgerEntries", json!({ "keys": [key] })).await?;
        Some(result["entries"][0].is_object())
    }

    /// Submits the payment that creates `account` until a ledger has it.
    pub(crate) async fn pay(&self, account: u16) {
        let params = json!({ "transaction": transaction(account) });
        wait_for(&format!("payment {account}"), LONG, async || {
            self.call("sendTransaction", params.clone()).await;
            tokio::time::sleep(Duration::from_secs(3)).await;
            self.has_account(account).await?.then_some(())
        })
        .await;
    }
}
