//! Limits the memory of the updates that pages have not read yet, for each address and for the node.
//!
//! A page has one such update at a time. While a limit is reached, no views run, so no further update is built. That ends when the
//! pages have read theirs, or have been disconnected for their silence.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A smaller update is not counted. It fits into the buffer of the operating system.
const COUNTED_BYTES_MIN: usize = 8 << 10;

/// The limit of an address. Its pages with quick views have twice as much, so that a colleague's download does not stop them.
const ADDRESS_BYTES_MAX: usize = 16 << 20;

/// The limit of the node. From half of it on, only the addresses without an unread update are served.
const NODE_BYTES_MAX: usize = 128 << 20;

/// The size of the unread updates of an address or of the node.
#[derive(Clone, Default)]
pub(super) struct UnsentBytes(Arc<AtomicUsize>);

impl UnsentBytes {
    fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

/// The unread update of one page.
pub(super) struct UnsentUpdate {
    address: UnsentBytes,
    node: UnsentBytes,
    bytes: AtomicUsize,
}

impl UnsentUpdate {
    pub(super) fn new(address: UnsentBytes, node: UnsentBytes) -> UnsentUpdate {
        UnsentUpdate { address, node, bytes: AtomicUsize::new(0) }
    }

    /// Records the size of the update, which is 0 once it has been sent.
    pub(super) fn set(&self, bytes: usize) {
        let bytes = if bytes < COUNTED_BYTES_MIN { 0 } else { bytes };
        let before = self.bytes.swap(bytes, Ordering::Relaxed);
        if before != bytes {
            for total in [&self.address, &self.node] {
                total.0.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
            }
        }
    }

    /// Returns whether the page's views must wait.
    pub(super) fn is_full(&self, is_quick: bool) -> bool {
        let address_bytes = self.address.get();
        let address_max = if is_quick { 2 * ADDRESS_BYTES_MAX } else { ADDRESS_BYTES_MAX };
        let node_max = if address_bytes > 0 { NODE_BYTES_MAX / 2 } else { NODE_BYTES_MAX };
        address_bytes >= address_max || self.node.get() >= node_max
    }
}

impl Drop for UnsentUpdate {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unread_updates_stop_their_address_before_the_node() {
        let node = UnsentBytes::default();
        let unread = |address: &UnsentBytes| {
            let update = UnsentUpdate::new(address.clone(), node.clone());
            update.set(ADDRESS_BYTES_MAX);
            update
        };
        let office = UnsentBytes::default();
        let colleague = UnsentUpdate::new(office.clone(), node.clone());
        let stranger = UnsentUpdate::new(UnsentBytes::default(), node.clone());
        let mut updates = vec![unread(&office)];
        assert_eq!([colleague.is_full(false), colleague.is_full(true), stranger.is_full(false)], [true, false, false]);

        updates.extend((0..3).map(|_| unread(&UnsentBytes::default())));
        assert_eq!([colleague.is_full(true), stranger.is_full(false)], [true, false]);
        updates.extend((0..4).map(|_| unread(&UnsentBytes::default())));
        assert!(stranger.is_full(true));

        updates.clear();
        assert_eq!((node.get(), colleague.is_full(false)), (0, false));
    }
}
