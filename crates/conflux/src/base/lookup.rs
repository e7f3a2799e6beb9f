//! A hash map for tables that are searched several times for each call.

use std::hash::Hash;

/// A map whose order differs between processes, so no result may depend on it. With keys such as room names, it is several
/// times faster than a `BTreeMap`. Its hash is keyed, so users cannot choose names that collide.
#[expect(clippy::disallowed_types, reason = "its users do not depend on the order")]
pub(crate) type Lookup<K, V> = std::collections::HashMap<K, V>;

/// Frees most of the memory that a map has kept from a burst. Amortized, this takes constant time.
pub(crate) fn trim<K: Eq + Hash, V>(map: &mut Lookup<K, V>) {
    map.shrink_to(4 * map.len().max(256));
}
