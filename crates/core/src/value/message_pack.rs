//! A structural scanner for MessagePack: value boundaries, nesting depth and digests. Interpreting the values is left
//! to serde.

use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use crate::base::digest::Digest;
use crate::base::payload_error::PayloadError;

/// The nesting limit for encoding and decoding. Hostile bytes must not overflow the stack, and every node must be able
/// to decode what another node encodes.
pub(crate) const NESTING_MAX: usize = 256;

/// The nesting limit for states, which are (de)serialized on a larger stack. The leader normally fails a call that
/// nests the state deeper than a quarter of this limit.
pub(crate) const STATE_NESTING_MAX: usize = 4096;

/// Scalars up to this size are hashed in one step from a stack buffer. Every value header also fits.
const SHORT: usize = 128;

/// An array with at most this many values is hashed in one step. Its digest is the same either way.
const SHORT_ARRAY: u64 = 32;

const ARRAY: &[u8; 5] = b"array";

/// The prefix hashed before a scalar's bytes.
const SCALAR: &[u8; 6] = b"scalar";

/// The kind of MessagePack value that a [`ValueHead`] begins.
enum HeadKind {
    Scalar,
    Array,
    Map,
}

/// The decoded first bytes of a MessagePack value.
struct ValueHead {
    kind: HeadKind,
    /// The number of bytes between the marker and the next value.
    skip: u64,
    /// The number of child values, counting both keys and values for a map.
    values: u64,
}

impl ValueHead {
    /// Returns the size of the length field that follows a marker.
    fn width(marker: u8) -> usize {
        match marker {
            0xc4 | 0xc7 | 0xd9 => 1,
            0xc5 | 0xc8 | 0xda | 0xdc | 0xde => 2,
            0xc6 | 0xc9 | 0xdb | 0xdd | 0xdf => 4,
            _ => 0,
        }
    }

    /// Parses a value header. An invalid marker is treated as a one-byte scalar.
    fn read(marker: u8, after: &[u8]) -> ValueHead {
        let number = |width: usize| after.iter().take(width).fold(0u64, |number, byte| number << 8 | u64::from(*byte));
        let scalar = |skip: u64| ValueHead { kind: HeadKind::Scalar, skip, values: 0 };
        let array = |skip: u64, values: u64| ValueHead { kind: HeadKind::Array, skip, values };
        let map = |skip: u64, entries: u64| ValueHead { kind: HeadKind::Map, skip, values: entries * 2 };
        match marker {
            0x80..=0x8f => map(0, u64::from(marker & 0x0f)),
            0x90..=0x9f => array(0, u64::from(marker & 0x0f)),
            0xa0..=0xbf => scalar(u64::from(marker & 0x1f)),
            0xc4 | 0xd9 => scalar(1 + number(1)),
            0xc5 | 0xda => scalar(2 + number(2)),
            0xc6 | 0xdb => scalar(4 + number(4)),
            0xc7 => scalar(2 + number(1)),
            0xc8 => scalar(3 + number(2)),
            0xc9 => scalar(5 + number(4)),
            0xcc | 0xd0 => scalar(1),
            0xcd | 0xd1 => scalar(2),
            0xca | 0xce | 0xd2 => scalar(4),
            0xcb | 0xcf | 0xd3 => scalar(8),
            0xd4..=0xd8 => scalar(1 + (1 << (marker - 0xd4))),
            0xdc => array(2, number(2)),
            0xdd => array(4, number(4)),
            0xde => map(2, number(2)),
            0xdf => map(4, number(4)),
            // A small integer, nil, a bool, or an invalid marker.
            _ => scalar(0),
        }
    }
}

/// Returns the length of the first value in `bytes`, or `None` if it is truncated. Fails if it nests deeper than
/// [`NESTING_MAX`]. Other errors are left to the deserializer.
pub(crate) fn measure(bytes: &[u8]) -> Result<Option<usize>, PayloadError> {
    // The number of values remaining on each level.
    let mut levels: Vec<u64> = Vec::new();
    let mut rest = bytes;
    while let Some((&marker, after)) = rest.split_first() {
        let ValueHead { skip, values, .. } = ValueHead::read(marker, after);
        let Some(next) = usize::try_from(skip).ok().and_then(|skip| after.get(skip..)) else { return Ok(None) };
        rest = next;
        if values > 0 {
            levels.push(values);
            if levels.len() > NESTING_MAX {
                return Err(PayloadError(format!("a value nests deeper than {NESTING_MAX} levels")));
            }
            continue;
        }
        while let Some(left) = levels.last_mut() {
            *left -= 1;
            if *left > 0 {
                break;
            }
            levels.pop();
        }
        if levels.is_empty() {
            return Ok(Some(bytes.len() - rest.len()));
        }
    }
    Ok(None)
}

/// Rejects values that nest deeper than [`NESTING_MAX`]. Other errors are left to the deserializer.
pub(crate) fn check_nesting(bytes: &[u8]) -> Result<(), PayloadError> {
    // Each level takes at least one byte.
    if bytes.len() <= NESTING_MAX { Ok(()) } else { measure(bytes).map(drop) }
}

/// Incrementally tracks the nesting depth and digest of a streamed value.
///
/// The digest ignores the order of map entries, because a `HashMap` has a different order on every node and that is not
/// divergence. The order of sequences matters.
#[derive(Default)]
pub(crate) struct Outline {
    /// The open sequences and maps, outermost first.
    levels: Vec<Level>,
    /// The unhashed input of the open short arrays, outermost first.
    pending: Vec<u8>,
    /// The start of an incomplete value header or short scalar.
    part: Vec<u8>,
    /// The hasher and remaining length of a long scalar in progress.
    long: Option<(Box<Xxh3>, u64)>,
    digest: Option<Digest>,
}

/// An incomplete sequence or map.
struct Level {
    /// The number of values remaining, counting both keys and values for a map.
    left: u64,
    of: PartialDigest,
}

/// The digest of an array or a map whose end has not been read yet.
enum PartialDigest {
    /// The input of the hash is collected in [`Outline::pending`] from `start` on, because creating a hasher takes longer
    /// than hashing a few values.
    ShortArray {
        start: usize,
    },
    Array(Box<Xxh3>),
    /// The entries' hashes are summed, so their order does not matter.
    Map {
        entries: u64,
        sum: u128,
        key: Option<u128>,
    },
}

impl Level {
    fn array(values: u64, pending: &mut Vec<u8>) -> Level {
        let start = pending.len();
        pending.reserve(ARRAY.len() + 8 + 16 * values.min(SHORT_ARRAY) as usize);
        pending.extend_from_slice(ARRAY);
        pending.extend_from_slice(&values.to_le_bytes());
        if values <= SHORT_ARRAY {
            return Level { left: values, of: PartialDigest::ShortArray { start } };
        }
        let mut hasher = Box::new(Xxh3::new());
        hasher.update(pending.drain(start..).as_slice());
        Level { left: values, of: PartialDigest::Array(hasher) }
    }

    fn map(values: u64) -> Level {
        Level { left: values, of: PartialDigest::Map { entries: values / 2, sum: 0, key: None } }
    }

    fn take(&mut self, value: u128, pending: &mut Vec<u8>) {
        self.left -= 1;
        match &mut self.of {
            PartialDigest::ShortArray { .. } => pending.extend_from_slice(&value.to_le_bytes()),
            PartialDigest::Array(hasher) => hasher.update(&value.to_le_bytes()),
            PartialDigest::Map { sum, key, .. } => match key.take() {
                None => *key = Some(value),
                Some(key) => {
                    let mut pair = [0u8; 32];
                    pair[..16].copy_from_slice(&key.to_le_bytes());
                    pair[16..].copy_from_slice(&value.to_le_bytes());
                    *sum = sum.wrapping_add(xxh3_128(&pair));
                }
            },
        }
    }

    fn end(&self, pending: &mut Vec<u8>) -> u128 {
        match &self.of {
            PartialDigest::ShortArray { start } => xxh3_128(pending.drain(start..).as_slice()),
            PartialDigest::Array(hasher) => hasher.digest128(),
            PartialDigest::Map { entries, sum, .. } => {
                let mut bytes = [0u8; 27];
                bytes[..3].copy_from_slice(b"map");
                bytes[3..11].copy_from_slice(&entries.to_le_bytes());
                bytes[11..].copy_from_slice(&sum.to_le_bytes());
                xxh3_128(&bytes)
            }
        }
    }
}

impl Outline {
    /// Consumes the next bytes. Fails if the value nests deeper than [`STATE_NESTING_MAX`] or is followed by another
    /// value.
    pub(crate) fn follow(&mut self, mut bytes: &[u8]) -> Result<(), PayloadError> {
        while !bytes.is_empty() {
            if self.part.is_empty() {
                match self.next(bytes)? {
                    0 => {
                        self.part.extend_from_slice(bytes);
                        return Ok(());
                    }
                    taken => bytes = &bytes[taken..],
                }
            } else {
                let mut part = std::mem::take(&mut self.part);
                let before = part.len();
                part.extend_from_slice(&bytes[..bytes.len().min(SHORT - before)]);
                let taken = self.next(&part)?;
                if taken == 0 {
                    self.part = part;
                    return Ok(());
                }
                bytes = &bytes[taken - before..];
            }
        }
        Ok(())
    }

    /// Consumes a value header, a whole short scalar, or part of a long one. Returns the number of bytes consumed, or 0
    /// if more input is needed.
    fn next(&mut self, bytes: &[u8]) -> Result<usize, PayloadError> {
        if let Some((hasher, left)) = &mut self.long {
            let taken = usize::try_from(*left).map_or(bytes.len(), |left| left.min(bytes.len()));
            hasher.update(&bytes[..taken]);
            *left -= taken as u64;
            if *left == 0 {
                let digest = hasher.digest128();
                self.long = None;
                self.value(digest);
            }
            return Ok(taken);
        }
        if self.digest.is_some() {
            return Err(PayloadError("there is more than one value".into()));
        }
        let (&marker, after) = bytes.split_first().expect("whoever calls it has some");
        let width = ValueHead::width(marker);
        if after.len() < width {
            return Ok(0);
        }
        let ValueHead { kind, skip, values } = ValueHead::read(marker, after);
        let level = match kind {
            HeadKind::Scalar => return Ok(self.scalar(bytes, skip.saturating_add(1))),
            HeadKind::Array => Level::array(values, &mut self.pending),
            HeadKind::Map => Level::map(values),
        };
        if values == 0 {
            let digest = level.end(&mut self.pending);
            self.value(digest);
        } else if self.levels.len() == STATE_NESTING_MAX {
            return Err(PayloadError(format!("a value nests deeper than {STATE_NESTING_MAX} levels")));
        } else {
            self.levels.push(level);
        }
        Ok(1 + width)
    }

    fn scalar(&mut self, bytes: &[u8], length: u64) -> usize {
        match usize::try_from(length) {
            Ok(length) if length <= SHORT && length <= bytes.len() => {
                self.value(scalar_digest(&bytes[..length]));
                length
            }
            Ok(length) if length <= SHORT => 0,
            _ => {
                let mut hasher = Box::new(Xxh3::new());
                hasher.update(SCALAR);
                let taken = usize::try_from(length).map_or(bytes.len(), |length| length.min(bytes.len()));
                hasher.update(&bytes[..taken]);
                match length - taken as u64 {
                    0 => self.value(hasher.digest128()),
                    left => self.long = Some((hasher, left)),
                }
                taken
            }
        }
    }

    /// Records a complete value and closes every level that it completes.
    fn value(&mut self, mut digest: u128) {
        while let Some(level) = self.levels.last_mut() {
            level.take(digest, &mut self.pending);
            if level.left > 0 {
                return;
            }
            digest = level.end(&mut self.pending);
            self.levels.pop();
        }
        self.digest = Some(Digest(digest));
    }

    /// Returns the value's digest, or an error if the value is incomplete.
    pub(crate) fn end(&self) -> Result<Digest, PayloadError> {
        self.digest.ok_or_else(|| PayloadError("a value is cut".into()))
    }
}

/// Hashes a scalar of at most `SHORT` bytes.
fn scalar_digest(bytes: &[u8]) -> u128 {
    let mut buffer = [0u8; SCALAR.len() + SHORT];
    buffer[..SCALAR.len()].copy_from_slice(SCALAR);
    buffer[SCALAR.len()..SCALAR.len() + bytes.len()].copy_from_slice(bytes);
    xxh3_128(&buffer[..SCALAR.len() + bytes.len()])
}

#[cfg(test)]
#[expect(clippy::disallowed_types, reason = "what another order of a map does is what is tested")]
mod tests {
    use std::collections::{BTreeMap, HashMap};

    use proptest::prelude::*;
    use rmpv::Value;

    use super::*;
    use crate::value::payload::Payload;

    #[test]
    fn digests_ignore_map_order_but_not_sequence_order() {
        let hashed: HashMap<u32, u32> = (0..100).map(|n| (n, n * n)).collect();
        let sorted: BTreeMap<u32, u32> = (0..100).map(|n| (n, n * n)).collect();
        assert_eq!(Payload::digest(&hashed), Payload::digest(&sorted));
        assert_ne!(Payload::digest(&vec![1, 2]), Payload::digest(&vec![2, 1]));
        assert_ne!(Payload::digest(&vec![vec![1], vec![]]), Payload::digest(&vec![vec![], vec![1]]));
    }

    fn digest(bytes: &[u8]) -> Result<Digest, PayloadError> {
        let mut outline = Outline::default();
        outline.follow(bytes)?;
        outline.end()
    }

    /// A reference implementation of the digest on a value tree.
    fn of_tree(value: &Value) -> Digest {
        let mut hasher = Xxh3::new();
        match value {
            Value::Map(entries) => {
                let sum = entries.iter().fold(0u128, |sum, (key, value)| {
                    let pair = [of_tree(key).0.to_le_bytes(), of_tree(value).0.to_le_bytes()].concat();
                    sum.wrapping_add(xxh3_128(&pair))
                });
                hasher.update(b"map");
                hasher.update(&(entries.len() as u64).to_le_bytes());
                hasher.update(&sum.to_le_bytes());
            }
            Value::Array(items) => {
                hasher.update(b"array");
                hasher.update(&(items.len() as u64).to_le_bytes());
                for item in items.iter() {
                    hasher.update(&of_tree(item).0.to_le_bytes());
                }
            }
            scalar => {
                hasher.update(b"scalar");
                let mut bytes = Vec::new();
                rmpv::encode::write_value(&mut bytes, scalar).expect("memory takes it");
                hasher.update(&bytes);
            }
        }
        Digest(hasher.digest128())
    }

    fn values() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Nil),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            (-40i64..40).prop_map(Value::from),
            any::<u64>().prop_map(Value::from),
            any::<f32>().prop_map(Value::F32),
            any::<f64>().prop_map(Value::F64),
            proptest::collection::vec(any::<char>(), 0..80)
                .prop_map(|text| Value::from(text.iter().collect::<String>())),
            proptest::collection::vec(any::<u8>(), 0..300).prop_map(Value::Binary),
            (any::<i8>(), proptest::collection::vec(any::<u8>(), 0..40))
                .prop_map(|(kind, bytes)| Value::Ext(kind, bytes)),
        ];
        leaf.prop_recursive(5, 60, 20, |inner| {
            prop_oneof![
                proptest::collection::vec(inner.clone(), 0..20).prop_map(Value::Array),
                proptest::collection::vec((inner.clone(), inner), 0..20).prop_map(Value::Map),
            ]
        })
    }

    proptest! {
        #[test]
        fn the_digest_matches_the_tree_digest(value in values()) {
            let mut bytes = Vec::new();
            rmpv::encode::write_value(&mut bytes, &value).expect("memory takes it");
            prop_assert_eq!(digest(&bytes), Ok(of_tree(&value)));
            for piece in [1, 2, 3, 7, 127, 128, 129] {
                let mut outline = Outline::default();
                for piece in bytes.chunks(piece) {
                    prop_assert_eq!(outline.follow(piece), Ok(()));
                }
                prop_assert_eq!(outline.end(), Ok(of_tree(&value)), "in pieces of {}", piece);
            }
            for end in 0..bytes.len() {
                prop_assert!(digest(&bytes[..end]).is_err());
                prop_assert_eq!(measure(&bytes[..end]), Ok(None));
            }
            let length = bytes.len();
            bytes.push(0xc0);
            prop_assert!(digest(&bytes).is_err());
            prop_assert_eq!(measure(&bytes), Ok(Some(length)));
        }

        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes: Vec<u8>) {
            let _ = (digest(&bytes), measure(&bytes));
        }
    }

    #[test]
    fn large_values_match_the_tree_digest() {
        let nils = |count| std::iter::repeat_n(Value::Nil, count);
        for value in [
            Value::from("x".repeat(70_000)),
            Value::Binary(vec![1; 70_000]),
            Value::Ext(5, vec![2; 300]),
            Value::Ext(5, vec![3; 70_000]),
            Value::Array(nils(70_000).collect()),
            // Short and long arrays inside each other.
            [1, 33, 32, 2, 33, 33, 31].into_iter().fold(Value::Nil, |inner, count| {
                Value::Array(nils(count / 2).chain([inner]).chain(nils(count)).take(count).collect())
            }),
            Value::Map((0..70_000).map(Value::from).zip(nils(70_000)).collect()),
        ] {
            let mut bytes = Vec::new();
            rmpv::encode::write_value(&mut bytes, &value).expect("memory takes it");
            assert_eq!(digest(&bytes), Ok(of_tree(&value)));
            assert_eq!(measure(&bytes), Ok(Some(bytes.len())));
            digest(&bytes[..bytes.len() - 1]).expect_err("it is cut");
        }
    }

    #[test]
    fn wide_values_do_not_hit_the_depth_limit() {
        let wide = vec![vec![vec![1u8, 2]; 2]; NESTING_MAX + 1];
        let mut bytes = Vec::new();
        wide.encode(&mut bytes).expect("it is written");
        assert_eq!(Payload::decode(&bytes), Ok(wide));
    }

    #[test]
    fn hostile_nesting_is_an_error() {
        assert!(digest(&[0x91; 100_000]).is_err() && measure(&[0x91; 100_000]).is_err());
        assert!(digest(&[0xdf, 0xff, 0xff, 0xff, 0xff]).is_err());
    }
}
