//! The start of a handshake: the dialer's hello, and the proofs that both sides have the same cluster key.
//!
//! ```text
//! dialer                 listener
//!   challenge      -->
//!                  <--   challenge
//!   hello, proof   -->
//!                  <--   proof, or a refusal
//! ```
//!
//! Without a key, only the hello is sent. The dialer proves first, so a stranger that connects receives nothing that
//! depends on the key. The proofs protect no later bytes: only TLS stops a program that sits between two nodes.

use std::io;

use ring::hmac;

use super::handshake::{OpeningError, read_opening, write_opening};
use super::layout::{Hello, Opening, Refusal, RefusalKind};
use crate::channel::key::ClusterKey;
use crate::channel::stream::Stream;

const OTHER_KEY: &str = "the two nodes have different cluster keys: run both as the same user with the same home \
                         directory, or give both the same key (--cluster-key-file; clusterKey inside Node)";

const NO_KEY: &str = "only one of the two nodes proves a cluster key, and the other runs with --insecure or is of \
                      release 0.1: start all nodes with the same release, and with the same options for --insecure \
                      and --cluster-key-file";

/// The reason why the start of a handshake has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ProofError {
    #[error(transparent)]
    Opening(#[from] OpeningError),
    /// The other side has sent a refusal.
    #[error(transparent)]
    Refused(Refusal),
    /// This side refuses the other, and has not yet sent the refusal.
    #[error(transparent)]
    Refusing(Refusal),
}

impl From<io::Error> for ProofError {
    fn from(error: io::Error) -> Self {
        ProofError::Opening(error.into())
    }
}

/// Sends the dialer's hello. With a key, it succeeds only once the listener has proved that key.
pub(super) async fn send_hello(
    stream: &mut dyn Stream,
    key: Option<&ClusterKey>,
    hello: Hello,
) -> Result<(), ProofError> {
    let hello = Opening::Hello(hello);
    let Some(key) = key else { return Ok(write_opening(stream, &hello).await?) };
    let of_dialer = challenge();
    write_opening(stream, &Opening::Challenge(of_dialer)).await?;
    let of_listener = match read_opening(stream).await? {
        Opening::Challenge(challenge) => challenge,
        // A node of release 0.1 cannot decode a challenge.
        Opening::Refusal(Refusal { kind: RefusalKind::Malformed, .. }) => {
            return Err(ProofError::Refused(of_key(NO_KEY)));
        }
        other => return Err(unexpected(other)),
    };
    let exchange = Exchange::new(key, [of_dialer, of_listener], &hello);
    write_opening(stream, &hello).await?;
    write_opening(stream, &exchange.proof(Side::Dialer)).await?;
    exchange.verify(Side::Listener, read_opening(stream).await?)
}

/// Receives the dialer's hello. With a key, it succeeds only once the dialer has proved that key.
pub(super) async fn receive_hello(stream: &mut dyn Stream, key: Option<&ClusterKey>) -> Result<Hello, ProofError> {
    let (key, of_dialer) = match (key, read_opening(stream).await?) {
        (None, Opening::Hello(hello)) => return Ok(hello),
        (Some(key), Opening::Challenge(challenge)) => (key, challenge),
        (_, Opening::Hello(_) | Opening::Challenge(_)) => return Err(ProofError::Refusing(of_key(NO_KEY))),
        (_, other) => return Err(unexpected(other)),
    };
    let of_listener = challenge();
    write_opening(stream, &Opening::Challenge(of_listener)).await?;
    let opening = read_opening(stream).await?;
    let exchange = Exchange::new(key, [of_dialer, of_listener], &opening);
    let Opening::Hello(hello) = opening else { return Err(unexpected(opening)) };
    exchange.verify(Side::Dialer, read_opening(stream).await?)?;
    write_opening(stream, &exchange.proof(Side::Listener)).await?;
    Ok(hello)
}

/// A proof covers its sender's side, so that the other side cannot send it back.
#[derive(Clone, Copy)]
enum Side {
    Dialer = 0,
    Listener = 1,
}

/// The key, and the messages of one connection that the proofs cover.
struct Exchange {
    key: hmac::Key,
    messages: Vec<u8>,
}

impl Exchange {
    fn new(key: &ClusterKey, challenges: [[u8; 32]; 2], hello: &Opening) -> Exchange {
        let key = hmac::Key::new(hmac::HMAC_SHA256, key.bytes());
        Exchange { key, messages: [challenges.as_flattened(), &hello.encode()[..]].concat() }
    }

    fn signed_by(&self, side: Side) -> Vec<u8> {
        [b"conflux tcp 1\0".as_slice(), &[side as u8], &self.messages].concat()
    }

    fn proof(&self, side: Side) -> Opening {
        let tag = hmac::sign(&self.key, &self.signed_by(side));
        Opening::Proof(tag.as_ref().try_into().expect("HMAC-SHA256 has 32 bytes"))
    }

    fn verify(&self, side: Side, opening: Opening) -> Result<(), ProofError> {
        let Opening::Proof(tag) = opening else { return Err(unexpected(opening)) };
        hmac::verify(&self.key, &self.signed_by(side), &tag).map_err(|_| ProofError::Refusing(of_key(OTHER_KEY)))
    }
}

#[expect(clippy::disallowed_methods, reason = "a channel between processes, which no simulation has")]
fn challenge() -> [u8; 32] {
    rand::random()
}

fn of_key(reason: &str) -> Refusal {
    Refusal { kind: RefusalKind::Key, reason: reason.into() }
}

/// Returns the error for a message that is not the next one of the handshake.
fn unexpected(opening: Opening) -> ProofError {
    match opening {
        Opening::Refusal(refusal) => ProofError::Refused(refusal),
        _ => {
            let reason = "the handshake's messages are in the wrong order: one side is not a conflux node".into();
            ProofError::Refusing(Refusal { kind: RefusalKind::Malformed, reason })
        }
    }
}
