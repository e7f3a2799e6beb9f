//! Histograms: values are counted in buckets as they occur, and can be read at any time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Upper bucket bounds for durations, in microseconds: 50 us to 30 s.
pub const TIME_BOUNDS_US: &[u64] = &[
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 5_000_000,
    30_000_000,
];

/// Upper bucket bounds for counts, such as the calls in a batch or the changes in a disk write: 1 to 1,024.
pub const COUNT_BOUNDS: &[u64] = &[1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1_024];

/// A snapshot of a histogram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Distribution {
    /// The inclusive upper bounds of the buckets, in ascending order.
    pub bounds: &'static [u64],
    /// The number of values in each bucket (not cumulative). An extra last entry counts the values above all bounds.
    pub counts: Vec<u64>,
    /// The sum of all values.
    pub sum: u64,
}

impl Distribution {
    /// Returns the total number of values.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }
}

/// Counts values in fixed buckets, without locking. The counters are independent, so relaxed ordering is enough.
#[derive(Debug)]
pub(crate) struct Histogram {
    bounds: &'static [u64],
    counts: Box<[AtomicU64]>,
    sum: AtomicU64,
}

impl Histogram {
    fn new(bounds: &'static [u64]) -> Histogram {
        let counts = (0..=bounds.len()).map(|_| AtomicU64::new(0)).collect();
        Histogram { bounds, counts, sum: AtomicU64::new(0) }
    }

    /// A histogram of durations, in microseconds.
    pub(crate) fn of_times() -> Histogram {
        Histogram::new(TIME_BOUNDS_US)
    }

    pub(crate) fn of_counts() -> Histogram {
        Histogram::new(COUNT_BOUNDS)
    }

    pub(crate) fn record(&self, value: u64) {
        let at = self.bounds.partition_point(|bound| *bound < value);
        self.counts[at].fetch_add(1, Ordering::Relaxed);
        self.sum.fetch_add(value, Ordering::Relaxed);
    }

    pub(crate) fn record_time(&self, time: Duration) {
        self.record(u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
    }

    pub(crate) fn read(&self) -> Distribution {
        Distribution {
            bounds: self.bounds,
            counts: self.counts.iter().map(|count| count.load(Ordering::Relaxed)).collect(),
            sum: self.sum.load(Ordering::Relaxed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_counted_up_to_their_bound() {
        let histogram = Histogram::of_counts();
        for value in [0, 1, 2, 3, 1_024, 1_025, u64::from(u32::MAX)] {
            histogram.record(value);
        }
        let read = histogram.read();
        assert_eq!(read.counts, [2, 1, 1, 0, 0, 0, 0, 0, 0, 0, 1, 2]);
        assert_eq!((read.count(), read.sum), (7, 1 + 2 + 3 + 1_024 + 1_025 + u64::from(u32::MAX)));
    }

    #[test]
    fn times_are_in_microseconds() {
        let histogram = Histogram::of_times();
        histogram.record_time(Duration::from_micros(50));
        histogram.record_time(Duration::from_millis(3));
        let read = histogram.read();
        assert_eq!((read.counts[0], read.counts[6], read.sum), (1, 1, 3_050));
        assert!(TIME_BOUNDS_US.is_sorted() && COUNT_BOUNDS.is_sorted());
    }
}
