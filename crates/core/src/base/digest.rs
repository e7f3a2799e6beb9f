//! Fingerprints of states, used to check that replicas agree.

use std::fmt;

use xxhash_rust::xxh3::{Xxh3, xxh3_128};

/// A 128-bit fingerprint. It is not cryptographic: it detects accidental differences, not tampering.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest(pub u128);

impl Digest {
    /// Returns the digest of bytes that are already in canonical form.
    #[must_use]
    pub fn of_bytes(bytes: &[u8]) -> Digest {
        Digest(xxh3_128(bytes))
    }

    /// Returns the digest of the concatenation of `pieces`.
    #[must_use]
    pub fn of_pieces<'a>(pieces: impl IntoIterator<Item = &'a [u8]>) -> Digest {
        let mut hasher = Xxh3::new();
        for piece in pieces {
            hasher.update(piece);
        }
        Digest(hasher.digest128())
    }
}

/// Computes [`Digest::of_bytes`] for bytes that arrive in pieces.
#[doc(hidden)]
#[derive(Default)]
pub struct Digester(Box<Xxh3>);

impl Digester {
    /// Appends bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the digest of the bytes so far.
    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest(self.0.digest128())
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Digest({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::Digest;

    #[test]
    fn a_digest_displays_all_its_digits() {
        let digest = Digest(0xfe << 64);
        assert_eq!(digest.to_string(), "00000000000000fe0000000000000000");
        assert_eq!(format!("{digest:?}"), "Digest(00000000000000fe0000000000000000)");
    }

    #[test]
    fn pieces_hash_like_their_concatenation() {
        let bytes: Vec<u8> = (0..=255).cycle().take(1000).collect();
        for (first, second) in [(0, 0), (1, 300), (256, 999)] {
            let pieces = [&bytes[..first], &bytes[first..second], &bytes[second..]];
            assert_eq!(Digest::of_pieces(pieces), Digest::of_bytes(&bytes));
        }
    }
}
