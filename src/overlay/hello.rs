//! The first message between two stellar-cores, HELLO: made with a fresh key, and read. Pure.
//!
//! stellar-core reads a HELLO only if its certificate is signed for its own network, and answers with its own HELLO
//! before it judges anything else (`Peer::recvHello`, `PeerAuth::verifyRemoteAuthCert`). A HELLO without a listening
//! port leaves no trace in its list of peers.
//!
//! The message has this one layout (`Stellar-overlay.x`). The library with all types of Stellar would make a release
//! build several times as long.

use ring::agreement::{EphemeralPrivateKey, X25519};
use ring::error::Unspecified;
use ring::rand::{SystemRandom, generate};
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use stellar_strkey::ed25519::PublicKey;

use crate::crd::Network;
use crate::util::digest::sha256;

/// Largest answer: a HELLO has at most 400 bytes.
pub(crate) const MAX_MESSAGE_BYTES: usize = 1024;
/// Set in the length of each message (`TCPPeer::sendMessage`): it has one fragment.
const LAST_FRAGMENT: u32 = 1 << 31;
/// What an `AuthenticatedMessage` with a HELLO begins with: version 0, sequence 0, type 13.
const HELLO: [u8; 16] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 13];
/// `ENVELOPE_TYPE_AUTH`.
const SIGNED_FOR_AUTH: u32 = 3;
/// `PUBLIC_KEY_TYPE_ED25519`.
const ED25519_KEY: u32 = 0;
/// Versions of the ledger and of the overlay protocol that a probe has. No answer depends on them.
const LEDGER_VERSION: u32 = 26;
const OVERLAY_VERSIONS: (u32, u32) = (38, 40);
/// Seconds for which a certificate is valid; stellar-core's own are valid for an hour (`PeerAuth.cpp`).
const VALID_SECONDS: u64 = 600;

/// What a stellar-core says of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerInfo {
    /// Its public key, G….
    pub(crate) key: String,
    /// Its version, in its own words.
    pub(crate) version: String,
    /// The newest protocol of the ledger that it knows.
    pub(crate) protocol: u32,
    /// The oldest and the newest overlay protocol that it speaks.
    pub(crate) overlay_versions: (u32, u32),
    /// Its `PEER_PORT`.
    pub(crate) port: u32,
    /// SHA-256 of its network's passphrase.
    pub(crate) network_id: [u8; 32],
    /// When its certificate expires, in seconds since 1970.
    pub(crate) expires: u64,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum HelloError {
    #[error("no key could be made")]
    KeyGeneration,
    /// Something else than a stellar-core listens there, or another port of it.
    #[error("what listens there does not speak as stellar-core does on its PEER_PORT")]
    Malformed,
    /// The certificate of the answer does not fit the public key in it.
    #[error("it says that its public key is {0}, and does not prove it")]
    InvalidSignature(String),
}

impl From<Unspecified> for HelloError {
    fn from(_: Unspecified) -> Self {
        Self::KeyGeneration
    }
}

/// A complete HELLO for a network, with the time in seconds since 1970.
pub(crate) fn encode(network: &Network, now: u64) -> Result<Vec<u8>, HelloError> {
    let random = SystemRandom::new();
    let seed: [u8; 32] = generate(&random)?.expose();
    let pair = Ed25519KeyPair::from_seed_unchecked(&seed).map_err(|_| Unspecified)?;
    let session = EphemeralPrivateKey::generate(&X25519, &random)?.compute_public_key()?;
    let session: [u8; 32] = session.as_ref().try_into().map_err(|_| Unspecified)?;
    let network_id = sha256(network.passphrase().as_bytes());
    let expires = now + VALID_SECONDS;
    let signature = pair.sign(&signed(&network_id, expires, &session));
    let nonce: [u8; 32] = generate(&random)?.expose();
    let mut body = HELLO.to_vec();
    for version in [LEDGER_VERSION, OVERLAY_VERSIONS.1, OVERLAY_VERSIONS.0] {
        body.extend(version.to_be_bytes());
    }
    body.extend(network_id);
    add_variable(&mut body, b"stellar-operator probe")?;
    // No listening port.
    body.extend(0_u32.to_be_bytes());
    body.extend(ED25519_KEY.to_be_bytes());
    body.extend(pair.public_key().as_ref());
    body.extend(session);
    body.extend(expires.to_be_bytes());
    add_variable(&mut body, signature.as_ref())?;
    body.extend(nonce);
    // A HELLO is not authenticated.
    body.extend([0; 32]);
    let length = u32::try_from(body.len()).map_err(|_| HelloError::Malformed)?;
    Ok([&(length | LAST_FRAGMENT).to_be_bytes()[..], &body].concat())
}

/// Adds bytes with their length before them, filled up to a multiple of four (RFC 4506).
fn add_variable(body: &mut Vec<u8>, bytes: &[u8]) -> Result<(), HelloError> {
    let length = u32::try_from(bytes.len()).map_err(|_| HelloError::Malformed)?;
    body.extend(length.to_be_bytes());
    body.extend(bytes);
    body.resize(body.len().next_multiple_of(4), 0);
    Ok(())
}

/// The length of a message, from its first four bytes.
pub(crate) fn body_length(head: [u8; 4]) -> Result<usize, HelloError> {
    let head = u32::from_be_bytes(head);
    let length = usize::try_from(head & !LAST_FRAGMENT).unwrap_or(usize::MAX);
    let fits = head & LAST_FRAGMENT != 0 && length <= MAX_MESSAGE_BYTES;
    if fits { Ok(length) } else { Err(HelloError::Malformed) }
}

/// Reads the answer to a HELLO, and checks that the owner of the key in it signed it. Whoever met that owner can repeat
/// it.
pub(crate) fn decode(body: &[u8]) -> Result<PeerInfo, HelloError> {
    let (answer, certificate) = fields(&mut Reader(body)).ok_or(HelloError::Malformed)?;
    UnparsedPublicKey::new(&ED25519, certificate.key)
        .verify(
            &signed(&answer.network_id, answer.expires, &certificate.session),
            certificate.signature,
        )
        .map_err(|_| HelloError::InvalidSignature(answer.key.clone()))?;
    Ok(answer)
}

/// What proves the key in a HELLO.
struct Certificate<'a> {
    key: [u8; 32],
    /// The key of the session, which the signature is for.
    session: [u8; 32],
    signature: &'a [u8],
}

/// The fields of a HELLO; `None` if it is none.
fn fields<'a>(body: &mut Reader<'a>) -> Option<(PeerInfo, Certificate<'a>)> {
    (body.fixed::<16>()? == HELLO).then_some(())?;
    let (protocol, newest, oldest) = (body.number()?, body.number()?, body.number()?);
    let network_id = body.fixed()?;
    let version = String::from_utf8_lossy(body.variable()?).into_owned();
    let port = body.number()?;
    (body.number()? == ED25519_KEY).then_some(())?;
    let (key, session) = (body.fixed()?, body.fixed()?);
    let expires = u64::from_be_bytes(body.fixed()?);
    let signature = body.variable()?;
    // A nonce, and the code that authenticates later messages.
    body.fixed::<64>()?;
    let answer = PeerInfo {
        key: PublicKey(key).to_string().as_str().to_owned(),
        version,
        protocol,
        overlay_versions: (oldest, newest),
        port,
        network_id,
        expires,
    };
    let certificate = Certificate {
        key,
        session,
        signature,
    };
    body.0.is_empty().then_some((answer, certificate))
}

/// The rest of a message. Each method takes bytes from its front, or returns `None` if there are too few.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn fixed<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (bytes, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*bytes)
    }

    fn number(&mut self) -> Option<u32> {
        self.fixed().map(u32::from_be_bytes)
    }

    fn variable(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.number()?).ok()?;
        let (bytes, rest) = self.0.split_at_checked(length.checked_next_multiple_of(4)?)?;
        self.0 = rest;
        bytes.get(..length)
    }
}

/// What the certificate of a HELLO signs (`makeAuthCert`).
fn signed(network_id: &[u8; 32], expires: u64, session: &[u8; 32]) -> [u8; 32] {
    let parts: [&[u8]; 4] = [
        network_id,
        &SIGNED_FOR_AUTH.to_be_bytes(),
        &expires.to_be_bytes(),
        session,
    ];
    sha256(&parts.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What stellar-core 26.1.0 answered, without its first four bytes.
    const RECORDED: &str = "\
        0000000000000000000000000000000d0000001a0000002800000026b1dbbdc495210f87cfc13c36eefa0ac2d702d8630233192ed989de88\
        aa9603fb0000000f7632362e312e302d707269766174650000002d6900000000edb222a91c6b45506575bb711b4823987d1b5da44881f176\
        6e5edab66919a605d4c6b3c2380f17e1cba05d2769f8867bf6d3cdd34e7e765765e401ecc0284e31000000006b0ad5ca00000040da663ed2\
        bc3217d92514cf2d74da73595b8a38701fb38d15b5f91326ac2541adef79364f62ef2ffef9496d07f6c6eaf6abb7a42bbddee2b1af4c1a4f\
        47f3be0443b14b204b78151922013a93f24821c34c3637ccaab7a4b1ef7c6f9a7e7befca0000000000000000000000000000000000000000\
        000000000000000000000000";

    fn bytes(text: &str) -> Vec<u8> {
        let pairs = text.as_bytes().chunks(2);
        let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
        pairs.map(byte).collect()
    }

    #[test]
    fn the_answer_of_a_real_stellar_core_is_read() {
        let mut recorded = bytes(RECORDED);
        assert_eq!(body_length(0x8000_0124_u32.to_be_bytes()).unwrap(), recorded.len());
        let answer = decode(&recorded).unwrap();
        assert!(answer.key.starts_with('G') && answer.key.len() == 56, "{answer:?}");
        assert_eq!(
            (
                answer.version.as_str(),
                answer.protocol,
                answer.overlay_versions,
                answer.port
            ),
            ("v26.1.0-private", 26, (38, 40), 11625)
        );
        recorded[100] ^= 1;
        assert!(
            matches!(decode(&recorded), Err(HelloError::InvalidSignature(_))),
            "another key"
        );
    }

    #[test]
    fn our_own_hello_proves_its_key() {
        let sent = encode(&Network::parse("testnet"), 1_000).unwrap();
        let (head, body) = sent.split_first_chunk().unwrap();
        assert_eq!(body_length(*head).unwrap(), body.len());
        let read = decode(body).unwrap();
        assert_eq!((read.port, read.version.as_str()), (0, "stellar-operator probe"));
        let other = encode(&Network::parse("testnet"), 1_000).unwrap();
        assert_ne!(sent, other, "each has a key of its own");
    }

    #[test]
    fn other_answers_are_refused() {
        for head in [*b"HTTP", *b"SSH-", 0x8fff_ffff_u32.to_be_bytes(), [0; 4]] {
            assert!(matches!(body_length(head), Err(HelloError::Malformed)), "{head:?}");
        }
        for body in [&[][..], &[0; 12], &[0xff; 292]] {
            assert!(matches!(decode(body), Err(HelloError::Malformed)), "{body:?}");
        }
    }
}
