//! The *bound* of a read: how far an ordered scan has got before it stopped.
//!
//! A scan returns the same first rows as long as only rows beyond its bound change, so its statement has the same result.
//! Only the first sorted column counts. All rows that tie with the last visited row are therefore within the bound.

use crate::tables::cell::Cell;

/// The first term in the order of a scan. Its column is declared to hold numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct ScanOrder {
    pub(super) column: usize,
    pub(super) is_descending: bool,
}

/// A place in a [`ScanOrder`]. A later row never has a lower position, but different values may share one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ScanPosition(u64);

impl ScanPosition {
    /// The position before all numbers, which is within every bound.
    pub(crate) const START: ScanPosition = ScanPosition(0);
    /// The position after all numbers. A read that has got this far has no bound.
    pub(crate) const END: ScanPosition = ScanPosition(u64::MAX);

    pub(super) fn previous(self) -> ScanPosition {
        ScanPosition(self.0.saturating_sub(1))
    }
}

impl ScanOrder {
    /// Returns the position of a scan whose current row has this value. SQLite sorts null before numbers, and bytes after them.
    pub(super) fn reached_at(self, value: Cell<'_>) -> ScanPosition {
        let ascending = match value {
            Cell::Null => 0,
            Cell::Number(number) => {
                // Adding zero turns -0 into 0. The bits of a negative float grow with its magnitude.
                let bits = (number + 0.0).to_bits();
                if number < 0.0 { !bits } else { bits | 1 << 63 }
            }
            Cell::Bytes(_) => u64::MAX,
        };
        ScanPosition(if self.is_descending { !ascending } else { ascending })
    }

    /// Returns the position at which a changed row with this value hits. Any value but a number hits every read.
    pub(super) fn hit_at(self, value: Cell<'_>) -> ScanPosition {
        match value {
            Cell::Number(_) => self.reached_at(value),
            Cell::Null | Cell::Bytes(_) => ScanPosition::START,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_follow_the_order_of_sqlite() {
        let numbers = [f64::NEG_INFINITY, -1e300, -1.5, -1.0, -5e-324, 0.0, 5e-324, 1.0, 1.5, 1e300, f64::INFINITY];
        let values = [&[Cell::Null][..], &numbers.map(Cell::Number)[..], &[Cell::Bytes(b"")][..]].concat();
        for is_descending in [false, true] {
            let order = ScanOrder { column: 1, is_descending };
            let mut positions = Vec::from_iter(values.iter().map(|value| order.reached_at(*value)));
            if is_descending {
                positions.reverse();
            }
            assert!(positions.is_sorted_by(|one, next| one < next), "{positions:?}");
            assert_eq!(positions.first(), Some(&ScanPosition::START));
            assert_eq!(positions.last(), Some(&ScanPosition::END));
            assert_eq!(order.reached_at(Cell::Number(-0.0)), order.reached_at(Cell::Number(0.0)));
        }
    }
}
