//! A hash map for tables that are searched several times for each call.

use std::hash::{BuildHasher, Hash};

/// A map whose order differs between processes, so no result may depend on it. Its hash is keyed, so users cannot choose
/// names that collide.
#[expect(clippy::disallowed_types, reason = "its users do not depend on the order")]
pub(crate) type Lookup<K, V, S = std::hash::RandomState> = std::collections::HashMap<K, V, S>;

/// A [`Lookup`] with a cheaper hash, for serial numbers that the node assigns. Do not use it for keys that users choose.
pub(crate) type SerialLookup<K, V> = Lookup<K, V, foldhash::fast::RandomState>;

/// Frees most of the memory that a map has kept from a burst. Amortized, this takes constant time.
pub(crate) fn trim<K: Eq + Hash, V, S: BuildHasher>(map: &mut Lookup<K, V, S>) {
    map.shrink_to(4 * map.len().max(256));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drained_map_frees_its_memory_each_time() {
        let mut map = SerialLookup::default();
        for _ in 0..2 {
            map.extend((0..50_000).map(|key| (key, ())));
            for key in 0..50_000 {
                assert_eq!(map.remove(&key), Some(()));
                trim(&mut map);
            }
            assert!(map.capacity() < 2048, "space for {} keys is kept", map.capacity());
        }
    }
}
