//! Calls and actions with an id ("tag"), and states with a fingerprint ("trail"), by which the checkers identify them.

use std::fmt;

use conflux::{CallError, Digest, Payload, PayloadError, Random, Shape};
use serde_json::Value;

/// A fingerprint of the history that led to a state: the number of actions and their hash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Trail {
    pub length: u64,
    /// A hash of all actions in order, including the context passed to their reducers.
    pub hash: u64,
}

impl fmt::Display for Trail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{:08x}", self.length, self.hash >> 32)
    }
}

impl Trail {
    pub(super) const BYTES: usize = 16;

    pub(super) fn after(self, context: u64, bytes: &[u8]) -> Trail {
        Trail { length: self.length + 1, hash: mix(mix(self.hash ^ context) ^ fnv(bytes)) }
    }

    pub(super) fn write(self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.length.to_le_bytes());
        bytes.extend_from_slice(&self.hash.to_le_bytes());
    }

    pub(super) fn read(bytes: &[u8; Self::BYTES]) -> Trail {
        let number = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
        Trail { length: number(0), hash: number(8) }
    }
}

pub(crate) fn mix(value: u64) -> u64 {
    Random::new(value).next_u64()
}

/// Returns the 64-bit FNV-1a hash of `bytes`.
pub(crate) fn fnv(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3))
}

/// The user's state, with a count and hash of the actions that produced it.
#[derive(Clone, Debug)]
pub(crate) struct Marked<S> {
    pub state: S,
    pub trail: Trail,
}

/// A call, action or rejection, with an id (`tag`) that identifies the call within a run.
#[derive(Clone)]
pub(crate) struct Tagged<T> {
    pub tag: u64,
    /// The fingerprint of the state that the method saw, once it has run.
    pub seen: Trail,
    pub value: T,
    /// The number of filler bytes in the encoding.
    pub padding: u32,
}

impl<T> Tagged<T> {
    /// Tags a call, without padding.
    pub(crate) fn new(tag: u64, value: T) -> Tagged<T> {
        Tagged { tag, seen: Trail::default(), value, padding: 0 }
    }
}

impl<T: fmt::Debug> fmt::Debug for Tagged<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{} {:?}", self.tag, self.value)
    }
}

impl<T: fmt::Display> fmt::Display for Tagged<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value.fmt(f)
    }
}

const HEAD: usize = 8 + Trail::BYTES + 4;

fn cut() -> PayloadError {
    PayloadError::new("it is shorter than what the simulation puts before a value")
}

impl<T: Payload> Payload for Tagged<T> {
    fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        bytes.extend_from_slice(&self.tag.to_le_bytes());
        self.seen.write(bytes);
        bytes.extend_from_slice(&self.padding.to_le_bytes());
        bytes.resize(bytes.len() + self.padding as usize, 0);
        self.value.encode(bytes)
    }

    fn decode(bytes: &[u8]) -> Result<Self, PayloadError> {
        let head: &[u8; HEAD] = bytes.first_chunk().ok_or_else(cut)?;
        let tag = u64::from_le_bytes(head[..8].try_into().expect("eight bytes"));
        let seen = Trail::read(head[8..8 + Trail::BYTES].try_into().expect("so many bytes"));
        let padding = u32::from_le_bytes(head[HEAD - 4..].try_into().expect("four bytes"));
        let value = bytes[HEAD..].get(padding as usize..).ok_or_else(cut)?;
        Ok(Tagged { tag, seen, value: T::decode(value)?, padding })
    }

    fn to_json(&self) -> Result<Value, PayloadError> {
        self.value.to_json()
    }

    fn digest(&self) -> Result<Digest, PayloadError> {
        let mut bytes = Vec::new();
        bytes.extend_from_slice(&self.tag.to_le_bytes());
        self.seen.write(&mut bytes);
        bytes.extend_from_slice(&self.value.digest()?.0.to_le_bytes());
        Ok(Digest::of_bytes(&bytes))
    }

    fn shape() -> Shape {
        T::shape()
    }

    fn patch_length(&self) -> Option<usize> {
        self.value.patch_length()
    }

    fn mutation_result(&self) -> Option<&str> {
        self.value.mutation_result()
    }

    fn without_patches(&self) -> Option<Self> {
        Some(Tagged { tag: self.tag, seen: self.seen, value: self.value.without_patches()?, padding: 0 })
    }

    fn from_call(name: &str, arguments: Vec<Value>) -> Result<Self, CallError> {
        Ok(Tagged::new(0, T::from_call(name, arguments)?))
    }
}

impl<S: Payload> Payload for Marked<S> {
    fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.trail.write(bytes);
        self.state.encode(bytes)
    }

    fn decode(bytes: &[u8]) -> Result<Self, PayloadError> {
        let (trail, state) = bytes.split_first_chunk().ok_or_else(cut)?;
        Ok(Marked { trail: Trail::read(trail), state: S::decode(state)? })
    }

    fn to_json(&self) -> Result<Value, PayloadError> {
        self.state.to_json()
    }

    fn digest(&self) -> Result<Digest, PayloadError> {
        Ok(marked(self.trail, self.state.digest()?))
    }

    fn from_call(_: &str, _: Vec<Value>) -> Result<Self, CallError> {
        unreachable!("a state is not called")
    }
}

pub(super) fn marked(trail: Trail, digest: Digest) -> Digest {
    let mut bytes = Vec::new();
    trail.write(&mut bytes);
    bytes.extend_from_slice(&digest.0.to_le_bytes());
    Digest::of_bytes(&bytes)
}
