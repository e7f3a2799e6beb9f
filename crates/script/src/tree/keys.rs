//! The property names of an object, shared between objects that have the same names in the same order.

use std::cell::RefCell;
use std::sync::OnceLock;

use triomphe::ThinArc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A UTF-8 property name with its hash.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Name<'a> {
    pub(super) hash: u32,
    pub(super) text: &'a [u8],
}

impl<'a> Name<'a> {
    pub(crate) fn new(text: &'a [u8]) -> Name<'a> {
        let (seed, mask) = hashing();
        #[expect(clippy::cast_possible_truncation, reason = "any 32 bits of a hash are a hash")]
        Name { text, hash: xxh3_64_with_seed(text, seed) as u32 & mask }
    }

    pub(crate) fn text(self) -> &'a [u8] {
        self.text
    }

    /// Returns the name as an array index, if JavaScript treats it as one. JavaScript lists such properties first, in
    /// ascending order.
    pub(super) fn index(self) -> Option<u32> {
        array_index(self.text)
    }
}

#[cfg(test)]
thread_local! {
    /// Overrides [`hashing`], so that a test can repeat a layout and make names collide.
    pub(super) static HASHING: std::cell::Cell<Option<(u64, u32)>> = const { std::cell::Cell::new(None) };
}

/// Returns the seed of the hash, and a mask of the bits that count. Each process has its own seed, so that an attacker
/// cannot choose colliding names. It affects only the memory layout.
fn hashing() -> (u64, u32) {
    static SEED: OnceLock<u64> = OnceLock::new();
    #[cfg(test)]
    if let Some(hashing) = HASHING.get() {
        return hashing;
    }
    #[expect(clippy::disallowed_types, reason = "no order and no result follows from it")]
    let seed = SEED.get_or_init(|| {
        use std::hash::{BuildHasher, RandomState};
        RandomState::new().hash_one(0)
    });
    (*seed, u32::MAX)
}

/// Parses an integer from 0 to 2^32 - 2 in JavaScript's canonical form.
pub(super) fn array_index(text: &[u8]) -> Option<u32> {
    let is_written_so = matches!(text, [b'0'] | [b'1'..=b'9', ..]) && text.len() <= 10;
    if !is_written_so || !text.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let number = text.iter().fold(0, |number: u64, digit| number * 10 + u64::from(digit - b'0'));
    u32::try_from(number).ok().filter(|number| *number != u32::MAX)
}

/// A sequence of names in one allocation, so that a lookup touches few cache lines. The header is their count. The
/// bytes hold each name's hash and end offset, then each name's insertion order, then the texts.
#[derive(Clone)]
pub(super) struct PackedNames(ThinArc<u32, u8>);

/// Sizes in bytes of a stored number, and of a hash with its end offset.
const WORD: usize = 4;
const PAIR: usize = 2 * WORD;

impl PackedNames {
    /// Packs names, each with its insertion order in its object.
    pub(super) fn new(names: &[(Name<'_>, u32)]) -> PackedNames {
        let texts = names.iter().map(|(name, _)| name.text.len()).sum::<usize>();
        u32::try_from(texts).expect("the names of a few properties take less than 4 GiB");
        let mut bytes = Vec::with_capacity(names.len() * (PAIR + WORD) + texts);
        let mut end = 0;
        for (name, _) in names {
            end += name.text.len();
            #[expect(clippy::cast_possible_truncation, reason = "it is no more than all of them")]
            let pair = [name.hash, end as u32].map(u32::to_le_bytes);
            bytes.extend_from_slice(pair.as_flattened());
        }
        for (_, order) in names.iter() {
            bytes.extend_from_slice(&order.to_le_bytes());
        }
        for (name, _) in names.iter() {
            bytes.extend_from_slice(name.text);
        }
        let count = u32::try_from(names.len()).expect("a few properties");
        PackedNames(ThinArc::from_header_and_slice(count, &bytes))
    }

    pub(super) fn len(&self) -> usize {
        self.0.header.header as usize
    }

    pub(super) fn position(&self, name: Name<'_>) -> Option<usize> {
        let hash = name.hash.to_le_bytes();
        let (pairs, _) = self.0.slice[..self.len() * PAIR].as_chunks::<PAIR>();
        let pairs = pairs.iter().enumerate();
        pairs.filter(|(_, pair)| pair[..WORD] == hash).map(|(nth, _)| nth).find(|nth| self.text(*nth) == name.text)
    }

    pub(super) fn name(&self, nth: usize) -> Name<'_> {
        Name { text: self.text(nth), hash: self.hash(nth) }
    }

    pub(super) fn hash(&self, nth: usize) -> u32 {
        self.number(nth * PAIR)
    }

    pub(super) fn order(&self, nth: usize) -> u32 {
        self.number(self.len() * PAIR + nth * WORD)
    }

    /// Returns the number of names with a lower hash. The names must be sorted by hash.
    pub(super) fn lower(&self, hash: u32) -> usize {
        (0..self.len()).take_while(|nth| self.hash(*nth) < hash).count()
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (Name<'_>, u32)> + Clone {
        (0..self.len()).map(|nth| (self.name(nth), self.order(nth)))
    }

    #[cfg(test)]
    pub(super) fn is_same(&self, other: &PackedNames) -> bool {
        self.0.heap_ptr() == other.0.heap_ptr()
    }

    fn text(&self, nth: usize) -> &[u8] {
        let end = |nth: usize| self.number(nth * PAIR + WORD) as usize;
        let texts = self.len() * (PAIR + WORD);
        let start = if nth == 0 { 0 } else { end(nth - 1) };
        &self.0.slice[texts + start..texts + end(nth)]
    }

    /// Reads the number at byte offset `at`.
    fn number(&self, at: usize) -> u32 {
        let bytes = self.0.slice[at..].first_chunk().expect("there are as many");
        u32::from_le_bytes(*bytes)
    }

    /// Returns the memory used, in bytes.
    #[cfg(test)]
    pub(super) fn bytes(&self) -> usize {
        24 + self.0.slice.len()
    }
}

/// Number of key lists that each thread caches for sharing between objects.
const SHAPES: usize = 256;
/// Maximum size of a cached key list, in bytes. Larger ones are not cached, because the cache keeps them alive.
const SHAPE_BYTES_MAX: usize = 1024;

thread_local! {
    /// Recently created key lists, indexed by the hashes of their names.
    static KNOWN: RefCell<Vec<Option<PackedNames>>> = const { RefCell::new(Vec::new()) };
}

/// Returns the keys for a small object. Objects with the same names in the same order share them through a cache.
pub(super) fn shape(names: &[(Name<'_>, u32)]) -> PackedNames {
    let place = names.iter().fold(0_u32, |place, (name, _)| place.rotate_left(5) ^ name.hash) as usize % SHAPES;
    KNOWN.with_borrow_mut(|known| {
        known.resize(SHAPES, None);
        let is_it = |keys: &&PackedNames| {
            keys.len() == names.len() && keys.iter().zip(names).all(|(its, (name, _))| its.0 == *name)
        };
        if let Some(keys) = known[place].as_ref().filter(is_it) {
            return keys.clone();
        }
        let keys = PackedNames::new(names);
        if keys.0.slice.len() <= SHAPE_BYTES_MAX {
            known[place] = Some(keys.clone());
        }
        keys
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn array_indexes_are_distinguished_from_other_keys() {
        for (text, index) in [("0", 0), ("7", 7), ("4294967294", 4_294_967_294), ("2147483648", 1 << 31)] {
            assert_eq!(array_index(text.as_bytes()), Some(index));
        }
        for text in ["", "00", "01", "-1", "1.5", "4294967295", "42949672940", "a", "1a", "99999999999999999999"] {
            assert_eq!(array_index(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn objects_of_one_shape_share_their_names() {
        let of = |names: &[&'static str]| {
            shape(&names.iter().map(|name| Name::new(name.as_bytes())).zip(0..).collect::<Vec<_>>())
        };
        assert!(of(&["id", "balance"]).is_same(&of(&["id", "balance"])));
        assert!(!of(&["id", "balance"]).is_same(&of(&["balance", "id"])));
        assert!(!of(&["ab", "c"]).is_same(&of(&["a", "bc"])));
        let keys = of(&["id", "balance", ""]);
        assert_eq!(keys.position(Name::new(b"balance")), Some(1));
        assert_eq!(keys.position(Name::new(b"")), Some(2));
        assert_eq!(keys.position(Name::new(b"i")), None);
    }
}
