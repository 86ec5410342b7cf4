//! Reads what stellar-core, Horizon and Stellar RPC answer. Pure.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use stellar_strkey::ed25519::PublicKey;

/// The first protocol that has all the settings of an upgrade.
pub(super) const MIN_PROTOCOL: u64 = 23;

/// The protocol in the answer of `info`.
pub(super) fn protocol(answer: &str) -> Option<u64> {
    parsed(answer)["info"]["ledger"]["version"].as_u64()
}

fn parsed(answer: &str) -> Value {
    serde_json::from_str(answer).unwrap_or_default()
}

/// The output of `get-settings-upgrade-txs`: four transactions, each with its hash, and the key of the settings.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Proposal {
    pub(super) first: String,
    pub(super) rest: [String; 3],
    pub(super) key: String,
}

impl Proposal {
    pub(super) fn parse(output: &str) -> Option<Self> {
        let lines: Vec<&str> = output.lines().collect();
        let [.., restore, _, upload, _, create, _, invoke, _, key] = lines[..] else {
            return None;
        };
        STANDARD.decode(key).ok().filter(|bytes| bytes.len() == 64)?;
        Some(Self {
            first: restore.to_owned(),
            rest: [upload, create, invoke].map(str::to_owned),
            key: key.to_owned(),
        })
    }
}

/// The answer of `tx`, which has the status 200 in each case.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SubmitStatus {
    Accepted,
    /// The account has a transaction in the next ledger already.
    TryAgainLater,
    WrongSequence,
    Refused,
}

impl SubmitStatus {
    pub(super) fn parse(answer: &str) -> Self {
        /// `txBAD_SEQ`, which follows the fee in a `TransactionResult`.
        const BAD_SEQUENCE: [u8; 4] = (-5_i32).to_be_bytes();
        let answer = parsed(answer);
        let result = answer["error"].as_str().and_then(|text| STANDARD.decode(text).ok());
        match answer["status"].as_str() {
            Some("PENDING" | "DUPLICATE") => Self::Accepted,
            Some("TRY_AGAIN_LATER") => Self::TryAgainLater,
            _ if result.is_some_and(|result| result.get(8..12) == Some(&BAD_SEQUENCE)) => Self::WrongSequence,
            _ => Self::Refused,
        }
    }
}

/// The request for an account at Stellar RPC. Its `LedgerKey` is two discriminants of 0, and the public key.
pub(super) fn account_request(public_key: &str) -> Option<String> {
    let key = [&[0; 8][..], &PublicKey::from_string(public_key).ok()?.0].concat();
    let params = json!({ "keys": [STANDARD.encode(key)] });
    Some(json!({ "jsonrpc": "2.0", "id": 1, "method": "getLedgerEntries", "params": params }).to_string())
}

/// The sequence number in an account of Horizon or of Stellar RPC. In the latter it follows that key and the balance.
pub(super) fn sequence(answer: &str) -> Option<i64> {
    let answer = parsed(answer);
    if let Some(sequence) = answer["sequence"].as_str() {
        return sequence.parse().ok();
    }
    let entry = STANDARD.decode(answer["result"]["entries"][0]["xdr"].as_str()?).ok()?;
    Some(i64::from_be_bytes(entry.get(48..56)?.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::recorded::recorded;

    #[test]
    fn recorded_answers_to_transactions() {
        let cases: Vec<Value> = serde_json::from_str(&recorded("core-tx-answers.json")).unwrap();
        let read: Vec<SubmitStatus> = cases
            .iter()
            .map(|case| SubmitStatus::parse(case["body"].as_str().unwrap()))
            .collect();
        use SubmitStatus::{Accepted, Refused, TryAgainLater, WrongSequence};
        assert_eq!(
            read,
            [WrongSequence, Refused, Refused, Accepted, Accepted, TryAgainLater]
        );
    }

    #[test]
    fn recorded_protocol() {
        assert_eq!(protocol(&recorded("core-info-protocol27.json")), Some(27));
    }

    #[test]
    fn a_proposal_is_the_last_nine_lines() {
        let key = STANDARD.encode([7; 64]);
        let proposal = Proposal::parse(&format!("a log line\na\n1\nb\n2\nc\n3\nd\n4\n{key}\n")).unwrap();
        assert_eq!(
            (&*proposal.first, proposal.rest.concat(), proposal.key),
            ("a", "bcd".to_owned(), key)
        );
        assert_eq!(Proposal::parse(&"Usage\n".repeat(9)), None);
    }

    #[test]
    fn sequence_numbers() {
        assert_eq!(sequence(r#"{"sequence":"12884901890"}"#), Some(12_884_901_890));
        let entry = STANDARD.encode([&[0; 48][..], &9_i64.to_be_bytes(), &[0; 24]].concat());
        assert_eq!(
            sequence(&json!({ "result": { "entries": [{ "xdr": entry }] } }).to_string()),
            Some(9)
        );
        assert_eq!(sequence(r#"{"result":{"entries":[]}}"#), None);
    }
}
