//! The layout and signing of the messages ("envelopes") that nodes exchange through a relay or Redis. This module does
//! no I/O.
//!
//! A *life* is a random ID that a node picks each time it attaches to the channel. The *place* is the name of the relay
//! group or Redis channel. Numbers are little-endian:
//!
//! | bytes | field |
//! |---:|---|
//! | 1 | [`VERSION`] |
//! | 1 | kind: 0 frame, 1 challenge, 2 proof, 3 claim, 4 taken |
//! | 2 + n | the recipient's name; empty for a broadcast |
//! | 2 + n | the sender's name |
//! | 16 | the sender's life (a random ID of its attachment) |
//! | 8 | the sequence number within that life, from 1 |
//! | 16 | the nonce of a challenge or proof, or the life whose claim is refused; otherwise zero |
//! | rest | the frame |
//! | 32 | HMAC-SHA256 of all preceding bytes, with a key derived from the cluster key and the place |

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use ring::hmac;

use crate::channel::{FRAME_BYTES_MIN, NAME_BYTES_MAX, Name};

/// The version of the layout that this code writes, and the only one that it reads.
pub const VERSION: u8 = 1;

/// The maximum length of a frame, for both sending and receiving.
pub const FRAME_BYTES_MAX: usize = FRAME_BYTES_MIN;

/// The maximum length of an encoded envelope.
pub const ENVELOPE_BYTES_MAX: usize = 2 + 2 * (2 + NAME_BYTES_MAX) + 16 + 8 + 16 + FRAME_BYTES_MAX + TAG_BYTES;

const TAG_BYTES: usize = 32;

/// A random ID that a node picks each time it attaches to the channel. Distinguishes two nodes with the same name.
pub type Life = u128;

/// The kind of an envelope. The discriminants are the values used in the layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Carries a frame: the data that the node sends through the channel.
    Frame = 0,
    /// Asks the recipient to prove that it is a live node of this cluster, by signing a fresh nonce.
    Challenge = 1,
    /// The answer to a challenge.
    Proof = 2,
    /// Announces the sender's name when it connects, so that a node that already has the name can object.
    Claim = 3,
    /// Tells a connecting node that the name it announced is already in use.
    Taken = 4,
}

const KINDS: [Kind; 5] = [Kind::Frame, Kind::Challenge, Kind::Proof, Kind::Claim, Kind::Taken];

/// One signed message between nodes on a relay or Redis: either a data frame or a control message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The kind of envelope.
    pub kind: Kind,
    /// The recipient, or `None` for a broadcast.
    pub to: Option<Name>,
    /// The sender.
    pub from: Name,
    /// The random ID that the sender picked when it attached to the channel.
    pub life: Life,
    /// The sender's sequence number, which restarts at 1 each time it attaches. Recipients use it to reject replays.
    pub number: u64,
    /// For `Challenge` and `Proof`, the nonce. For `Taken`, the random ID (`life`) of the node that is refused the
    /// name. Otherwise 0.
    pub about: u128,
    /// The payload of a `Kind::Frame` envelope; empty for all other kinds.
    pub frame: Bytes,
}

/// Why an envelope was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EnvelopeError {
    /// The version is not supported, or the bytes are not an envelope.
    #[error("envelope version {VERSION} is supported, but got version {came}: run the same release on all nodes")]
    Version {
        /// The first byte received.
        came: u8,
    },
    /// The envelope is malformed.
    #[error("an envelope is malformed: {why}")]
    Malformed {
        /// Why it is malformed.
        why: &'static str,
    },
    /// The envelope was signed with another key, or modified in transit.
    #[error(
        "a message that claims to be from {from:?} is not signed with this cluster's key: give all nodes the same key \
         and the same channel name or room. Nodes without a key must run as one user, and none as release 0.1"
    )]
    Signature {
        /// The claimed sender, which is not verified.
        from: Name,
    },
}

/// The key with which the nodes of a cluster sign envelopes.
#[derive(Clone)]
pub struct Signer {
    key: hmac::Key,
    place: Arc<str>,
}

impl Signer {
    /// Derives a signing key from the cluster key and `place`, the name of a relay group or a Redis channel. A
    /// signature for one group or channel is invalid in any other.
    pub fn new(cluster_key: &[u8], place: &str) -> Signer {
        let cluster = hmac::Key::new(hmac::HMAC_SHA256, cluster_key);
        let mut context = hmac::Context::with_key(&cluster);
        context.update(b"conflux shared channel 1\0");
        context.update(place.as_bytes());
        Signer { key: hmac::Key::new(hmac::HMAC_SHA256, context.sign().as_ref()), place: place.into() }
    }

    /// The name of the relay group or Redis channel in which the signatures are valid.
    pub(super) fn place(&self) -> &str {
        &self.place
    }

    /// Returns `bytes` followed by their signature.
    pub fn seal(&self, bytes: impl Into<BytesMut>) -> Bytes {
        let mut bytes = bytes.into();
        let tag = hmac::sign(&self.key, &bytes);
        bytes.put_slice(tag.as_ref());
        bytes.freeze()
    }
}

impl Envelope {
    /// Encodes and signs the envelope.
    ///
    /// # Panics
    /// If a name or the frame is too long.
    pub fn encode(&self, signer: &Signer) -> Bytes {
        assert!(self.frame.len() <= FRAME_BYTES_MAX, "a frame of {} bytes", self.frame.len());
        let mut bytes = BytesMut::with_capacity(128 + self.from.len() + self.frame.len());
        bytes.put_u8(VERSION);
        bytes.put_u8(self.kind as u8);
        for name in [self.to.as_deref().unwrap_or_default(), &self.from] {
            assert!(name.len() <= NAME_BYTES_MAX, "a name of {} bytes", name.len());
            bytes.put_u16_le(name.len() as u16);
            bytes.put_slice(name.as_bytes());
        }
        bytes.put_u128_le(self.life);
        bytes.put_u64_le(self.number);
        bytes.put_u128_le(self.about);
        bytes.put_slice(&self.frame);
        signer.seal(bytes)
    }

    /// Decodes an envelope. Succeeds only if the signature is valid.
    pub fn decode(bytes: Bytes, signer: &Signer) -> Result<Envelope, EnvelopeError> {
        const TOO_SHORT: EnvelopeError = EnvelopeError::Malformed { why: "it ends too early" };
        if bytes.len() > ENVELOPE_BYTES_MAX {
            return Err(EnvelopeError::Malformed { why: "it is too long" });
        }
        let (to, rest) = addressee(&bytes)?;
        let rest = &mut &*rest;
        let from = take_name(rest)?;
        if from.is_empty() {
            return Err(EnvelopeError::Malformed { why: "it has no sender" });
        }
        let to = (!to.is_empty()).then(|| Name::from(to));
        let from = Name::from(from);
        let body = bytes.len().checked_sub(TAG_BYTES).ok_or(TOO_SHORT)?;
        if hmac::verify(&signer.key, &bytes[..body], &bytes[body..]).is_err() {
            return Err(EnvelopeError::Signature { from });
        }
        let kind = KINDS.into_iter().find(|kind| *kind as u8 == bytes[1]);
        let kind = kind.ok_or(EnvelopeError::Malformed { why: "its kind is unknown" })?;
        let life = rest.try_get_u128_le().map_err(|_| TOO_SHORT)?;
        let number = rest.try_get_u64_le().map_err(|_| TOO_SHORT)?;
        let about = rest.try_get_u128_le().map_err(|_| TOO_SHORT)?;
        let len = rest.len().checked_sub(TAG_BYTES).ok_or(TOO_SHORT)?;
        if len > 0 && kind != Kind::Frame || len > FRAME_BYTES_MAX {
            return Err(EnvelopeError::Malformed { why: "its payload is too large" });
        }
        let frame = bytes.slice(body - len..body);
        Ok(Envelope { kind, to, from, life, number, about, frame })
    }
}

/// Returns an envelope's recipient (empty for a broadcast) and the bytes after it. Does not check the signature, so a
/// relay can use it without the key.
pub fn addressee(bytes: &[u8]) -> Result<(&str, &[u8]), EnvelopeError> {
    match bytes {
        [VERSION, _, rest @ ..] => {
            let mut rest = rest;
            let to = take_name(&mut rest)?;
            Ok((to, rest))
        }
        [got, ..] if *got != VERSION => Err(EnvelopeError::Version { came: *got }),
        _ => Err(EnvelopeError::Malformed { why: "it ends too early" }),
    }
}

fn take_name<'a>(bytes: &mut &'a [u8]) -> Result<&'a str, EnvelopeError> {
    let too_short = EnvelopeError::Malformed { why: "it ends too early" };
    let (len, rest) = bytes.split_first_chunk().ok_or(too_short.clone())?;
    let len = usize::from(u16::from_le_bytes(*len));
    if len > NAME_BYTES_MAX {
        return Err(EnvelopeError::Malformed { why: "a name is too long" });
    }
    let (name, rest) = rest.split_at_checked(len).ok_or(too_short)?;
    *bytes = rest;
    std::str::from_utf8(name).map_err(|_| EnvelopeError::Malformed { why: "a name is not UTF-8" })
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn envelope() -> impl Strategy<Value = Envelope> {
        let kind = prop_oneof![
            4 => Just(Kind::Frame),
            1 => Just(Kind::Challenge),
            1 => Just(Kind::Proof),
            1 => Just(Kind::Claim),
            1 => Just(Kind::Taken),
        ];
        let names = (proptest::option::of("\\PC{1,64}"), "\\PC{1,64}");
        (kind, names, any::<(u128, u64, u128)>(), vec(any::<u8>(), 0..200)).prop_map(
            |(kind, (to, from), (life, number, about), frame)| Envelope {
                kind,
                to: to.map(Name::from),
                from: from.into(),
                life,
                number,
                about,
                frame: if kind == Kind::Frame { frame.into() } else { Bytes::new() },
            },
        )
    }

    fn signer() -> Signer {
        Signer::new(b"a key of the cluster", "words")
    }

    proptest! {
        #[test]
        fn an_envelope_round_trips(envelope in envelope()) {
            let bytes = envelope.encode(&signer());
            prop_assert!(bytes.len() <= ENVELOPE_BYTES_MAX);
            let to = envelope.to.as_deref().unwrap_or_default();
            prop_assert_eq!(addressee(&bytes).map(|(to, _)| to), Ok(to));
            prop_assert_eq!(Envelope::decode(bytes, &signer()), Ok(envelope));
        }

        #[test]
        fn any_modified_envelope_is_refused(envelope in envelope(), at: prop::sample::Index, bit in 0..8u8, cut in 0..3usize) {
            let mut bytes = envelope.encode(&signer()).to_vec();
            let at = at.index(bytes.len());
            bytes[at] ^= 1 << bit;
            bytes.truncate(bytes.len() - cut);
            prop_assert!(Envelope::decode(bytes.into(), &signer()).is_err());
        }

        #[test]
        fn arbitrary_bytes_are_refused(bytes in vec(any::<u8>(), 0..300), good: bool) {
            let mut bytes = bytes;
            if good && bytes.len() > 6 {
                bytes[..6].copy_from_slice(&[VERSION, 0, 0, 0, 1, 0]);
            }
            prop_assert!(Envelope::decode(bytes.into(), &signer()).is_err());
        }
    }

    #[test]
    fn a_different_key_or_channel_is_refused() {
        let envelope =
            Envelope { kind: Kind::Frame, to: None, from: "a".into(), life: 1, number: 1, about: 0, frame: "x".into() };
        for other in [Signer::new(b"another key", "words"), Signer::new(b"a key of the cluster", "word")] {
            let refused = Envelope::decode(envelope.encode(&other), &signer());
            assert_eq!(refused, Err(EnvelopeError::Signature { from: "a".into() }));
        }
    }
}
