//! Encodes and decodes HELLO, the first message that two stellar-core peers exchange.
//!
//! stellar-core accepts a HELLO only if its certificate is signed for the right network. It then responds with its own
//! HELLO before it checks anything else (`Peer::recvHello`, `PeerAuth::verifyRemoteAuthCert`), which makes the message
//! a useful probe.
//!
//! The XDR (`Stellar-overlay.x`) is handled by hand, because the library with all of Stellar's types would make a
//! release build take several times as long.

use ring::agreement::{EphemeralPrivateKey, X25519};
use ring::error::Unspecified;
use ring::rand::{SystemRandom, generate};
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use stellar_strkey::ed25519::PublicKey;

use crate::crd::Network;
use crate::util::digest::sha256;

/// The size limit for a response. A real HELLO has at most 400 bytes.
pub(crate) const MAX_MESSAGE_BYTES: usize = 1024;
/// A flag in the length prefix. stellar-core always sets it, as it never fragments a message (`TCPPeer::sendMessage`).
const LAST_FRAGMENT: u32 = 1 << 31;
/// The start of an `AuthenticatedMessage` that contains a HELLO: version 0, sequence number 0 and message type 13.
const HELLO_PREFIX: [u8; 16] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 13];
const ENVELOPE_TYPE_AUTH: u32 = 3;
const PUBLIC_KEY_TYPE_ED25519: u32 = 0;

// The protocol versions that the probe announces. They do not affect the response.
const LEDGER_VERSION: u32 = 26;
const MIN_OVERLAY_VERSION: u32 = 38;
const MAX_OVERLAY_VERSION: u32 = 40;

/// How long the probe's certificate is valid. stellar-core's own certificates last an hour (`PeerAuth.cpp`).
const CERTIFICATE_LIFETIME_SECONDS: u64 = 600;

/// What a stellar-core says about itself in its HELLO.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerInfo {
    /// The public key, in the form `G…`.
    pub(crate) key: String,
    /// The software version, as free text.
    pub(crate) version: String,
    /// The newest supported ledger protocol.
    pub(crate) protocol: u32,
    /// The oldest and the newest supported overlay protocol.
    pub(crate) overlay_versions: (u32, u32),
    /// The configured `PEER_PORT`.
    pub(crate) port: u32,
    /// The SHA-256 of the network passphrase.
    pub(crate) network_id: [u8; 32],
    /// When the certificate expires, as a Unix timestamp.
    pub(crate) expires: u64,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum HelloError {
    #[error("failed to generate a temporary key for the handshake")]
    KeyGeneration,
    /// The response is not a HELLO. It comes from another program, or from another port of stellar-core.
    #[error("the response is not a stellar-core handshake: check that the port is stellar-core's PEER_PORT")]
    Malformed,
    /// The certificate is not signed by the public key that the HELLO names.
    #[error("the peer claims the public key {0}, but its signature is invalid")]
    InvalidSignature(String),
}

impl From<Unspecified> for HelloError {
    fn from(_: Unspecified) -> Self {
        Self::KeyGeneration
    }
}

/// Builds a length-prefixed HELLO for `network`, signed with a new random key. `now` is a Unix timestamp.
pub(crate) fn encode(network: &Network, now: u64) -> Result<Vec<u8>, HelloError> {
    let random = SystemRandom::new();
    let seed: [u8; 32] = generate(&random)?.expose();
    let key_pair = Ed25519KeyPair::from_seed_unchecked(&seed).map_err(|_| Unspecified)?;
    let session_key = EphemeralPrivateKey::generate(&X25519, &random)?.compute_public_key()?;
    let session_key: [u8; 32] = session_key.as_ref().try_into().map_err(|_| Unspecified)?;

    let network_id = sha256(network.passphrase().as_bytes());
    let expires = now + CERTIFICATE_LIFETIME_SECONDS;
    let signature = key_pair.sign(&certificate_digest(&network_id, expires, &session_key));
    let nonce: [u8; 32] = generate(&random)?.expose();

    let mut body = HELLO_PREFIX.to_vec();
    for version in [LEDGER_VERSION, MAX_OVERLAY_VERSION, MIN_OVERLAY_VERSION] {
        body.extend(version.to_be_bytes());
    }
    body.extend(network_id);
    write_opaque(&mut body, b"stellar-operator probe")?;
    // Announcing listening port 0 keeps the probe out of stellar-core's list of known peers.
    body.extend(0_u32.to_be_bytes());
    body.extend(PUBLIC_KEY_TYPE_ED25519.to_be_bytes());
    body.extend(key_pair.public_key().as_ref());
    body.extend(session_key);
    body.extend(expires.to_be_bytes());
    write_opaque(&mut body, signature.as_ref())?;
    body.extend(nonce);
    // The message authentication code, which is unused in a HELLO.
    body.extend([0; 32]);

    let length = u32::try_from(body.len()).map_err(|_| HelloError::Malformed)?;
    Ok([&(length | LAST_FRAGMENT).to_be_bytes()[..], &body].concat())
}

/// Appends variable-length XDR data: the length, the bytes, and padding to a multiple of four (RFC 4506).
fn write_opaque(body: &mut Vec<u8>, bytes: &[u8]) -> Result<(), HelloError> {
    let length = u32::try_from(bytes.len()).map_err(|_| HelloError::Malformed)?;
    body.extend(length.to_be_bytes());
    body.extend(bytes);
    body.resize(body.len().next_multiple_of(4), 0);
    Ok(())
}

/// Decodes the length prefix of a message.
pub(crate) fn body_length(prefix: [u8; 4]) -> Result<usize, HelloError> {
    let prefix = u32::from_be_bytes(prefix);
    let length = usize::try_from(prefix & !LAST_FRAGMENT).unwrap_or(usize::MAX);
    if prefix & LAST_FRAGMENT == 0 || length > MAX_MESSAGE_BYTES {
        return Err(HelloError::Malformed);
    }
    Ok(length)
}

/// Decodes the body of a HELLO, and verifies that its certificate is signed by the key that it names.
///
/// This does not authenticate the sender, because anyone who has received that HELLO can replay it.
pub(crate) fn decode(body: &[u8]) -> Result<PeerInfo, HelloError> {
    let (peer, certificate) = parse_fields(&mut Reader(body)).ok_or(HelloError::Malformed)?;
    UnparsedPublicKey::new(&ED25519, certificate.node_key)
        .verify(
            &certificate_digest(&peer.network_id, peer.expires, &certificate.session_key),
            certificate.signature,
        )
        .map_err(|_| HelloError::InvalidSignature(peer.key.clone()))?;
    Ok(peer)
}

/// A node's signature over its session key, the network and an expiry time.
struct Certificate<'a> {
    node_key: [u8; 32],
    session_key: [u8; 32],
    signature: &'a [u8],
}

/// Returns `None` unless `body` is exactly one HELLO.
fn parse_fields<'a>(body: &mut Reader<'a>) -> Option<(PeerInfo, Certificate<'a>)> {
    if body.read_array::<16>()? != HELLO_PREFIX {
        return None;
    }

    let protocol = body.read_u32()?;
    let max_overlay_version = body.read_u32()?;
    let min_overlay_version = body.read_u32()?;
    let network_id = body.read_array()?;
    let version = String::from_utf8_lossy(body.read_opaque()?).into_owned();
    let port = body.read_u32()?;

    if body.read_u32()? != PUBLIC_KEY_TYPE_ED25519 {
        return None;
    }
    let node_key = body.read_array()?;
    let session_key = body.read_array()?;
    let expires = u64::from_be_bytes(body.read_array()?);
    let signature = body.read_opaque()?;

    // Skip the nonce and the message authentication code.
    body.read_array::<64>()?;
    if !body.0.is_empty() {
        return None;
    }

    let peer = PeerInfo {
        key: PublicKey(node_key).to_string().as_str().to_owned(),
        version,
        protocol,
        overlay_versions: (min_overlay_version, max_overlay_version),
        port,
        network_id,
        expires,
    };
    let certificate = Certificate {
        node_key,
        session_key,
        signature,
    };
    Some((peer, certificate))
}

/// The unread part of a message. Each method consumes bytes from the front, or returns `None` if there are too few.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn read_array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (bytes, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*bytes)
    }

    fn read_u32(&mut self) -> Option<u32> {
        self.read_array().map(u32::from_be_bytes)
    }

    fn read_opaque(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.read_u32()?).ok()?;
        let (bytes, rest) = self.0.split_at_checked(length.checked_next_multiple_of(4)?)?;
        self.0 = rest;
        bytes.get(..length)
    }
}

/// Returns the digest that a certificate signs, as in stellar-core's `makeAuthCert`.
fn certificate_digest(network_id: &[u8; 32], expires: u64, session_key: &[u8; 32]) -> [u8; 32] {
    let parts: [&[u8]; 4] = [
        network_id,
        &ENVELOPE_TYPE_AUTH.to_be_bytes(),
        &expires.to_be_bytes(),
        session_key,
    ];
    sha256(&parts.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A HELLO from stellar-core 26.1.0 in hex, without its four-byte length header.
    const RECORDED: &str = "\
        0000000000000000000000000000000d0000001a0000002800000026b1dbbdc495210f87cfc13c36eefa0ac2d702d8630233192ed989de88\
        aa9603fb0000000f7632362e312e302d707269766174650000002d6900000000edb222a91c6b45506575bb711b4823987d1b5da44881f176\
        6e5edab66919a605d4c6b3c2380f17e1cba05d2769f8867bf6d3cdd34e7e765765e401ecc0284e31000000006b0ad5ca00000040da663ed2\
        bc3217d92514cf2d74da73595b8a38701fb38d15b5f91326ac2541adef79364f62ef2ffef9496d07f6c6eaf6abb7a42bbddee2b1af4c1a4f\
        47f3be0443b14b204b78151922013a93f24821c34c3637ccaab7a4b1ef7c6f9a7e7befca0000000000000000000000000000000000000000\
        000000000000000000000000";

    fn from_hex(text: &str) -> Vec<u8> {
        let pairs = text.as_bytes().chunks(2);
        let byte = |digits: &[u8]| u8::from_str_radix(std::str::from_utf8(digits).unwrap(), 16).unwrap();
        pairs.map(byte).collect()
    }

    #[test]
    fn decode_reads_a_recorded_hello_from_stellar_core() {
        let recorded = from_hex(RECORDED);

        let peer = decode(&recorded).unwrap();

        assert_eq!(body_length(0x8000_0124_u32.to_be_bytes()).unwrap(), recorded.len());
        assert!(peer.key.starts_with('G') && peer.key.len() == 56, "{peer:?}");
        assert_eq!(peer.version.as_str(), "v26.1.0-private");
        assert_eq!(peer.protocol, 26);
        assert_eq!(peer.overlay_versions, (38, 40));
        assert_eq!(peer.port, 11625);
    }

    #[test]
    fn decode_rejects_the_signature_when_the_key_is_altered() {
        let mut altered = from_hex(RECORDED);
        altered[100] ^= 1; // This byte is part of the public key.

        assert!(matches!(decode(&altered), Err(HelloError::InvalidSignature(_))));
    }

    #[test]
    fn encode_writes_a_valid_hello_with_a_fresh_key() {
        let first = encode(&Network::parse("testnet"), 1_000).unwrap();
        let second = encode(&Network::parse("testnet"), 1_000).unwrap();

        let (head, body) = first.split_first_chunk().unwrap();
        assert_eq!(body_length(*head).unwrap(), body.len());
        let peer = decode(body).unwrap();
        assert_eq!((peer.port, peer.version.as_str()), (0, "stellar-operator probe"));
        assert_ne!(first, second, "each HELLO has a new key");
    }

    #[test]
    fn malformed_headers_and_bodies_are_rejected() {
        for head in [*b"HTTP", *b"SSH-", 0x8fff_ffff_u32.to_be_bytes(), [0; 4]] {
            assert!(matches!(body_length(head), Err(HelloError::Malformed)), "{head:?}");
        }
        for body in [&[][..], &[0; 12], &[0xff; 292]] {
            assert!(matches!(decode(body), Err(HelloError::Malformed)), "{body:?}");
        }
    }
}
