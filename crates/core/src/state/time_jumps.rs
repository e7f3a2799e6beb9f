//! The steps of a cluster's time that `elapsed` did not make: the cluster was down, or its clocks were wrong.
//!
//! The store keeps them, so that a node still doubts a step after it has restarted.

use std::sync::Arc;
use std::time::Duration;

use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::context::Stamps;
use crate::base::ids::Index;

/// Deletion by age ignores a step forward for at most this long.
pub const JUMP_DOUBT_MAX: Duration = Duration::from_secs(86_400);

/// The smallest step that is recorded.
pub const JUMP_MS_MIN: u64 = 10_000;

/// The number of steps that are kept.
const JUMPS_MAX: usize = 32;

/// One step forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeJump {
    /// The stamps that the first batch after the step would have had without it.
    pub expected: Stamps,
    /// The size of the step in milliseconds.
    pub size_ms: u64,
    /// The last index before the step.
    pub index: Index,
}

/// The recent or large steps forward, oldest first, and the last step back. Cloning is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TimeJumps {
    forward: Arc<Vec<TimeJump>>,
    reset_at: Duration,
}

impl TimeJumps {
    /// Returns the steps forward.
    #[must_use]
    pub fn forward(&self) -> &[TimeJump] {
        &self.forward
    }

    /// Returns the elapsed time at which the time was last set back, or zero.
    #[must_use]
    pub fn reset_at(&self) -> Duration {
        self.reset_at
    }

    /// Returns whether a step forward that is still doubted explains why the clocks are behind the cluster's time. `clocks` has their
    /// time, and the present elapsed time.
    #[must_use]
    pub fn explain(&self, clocks: Stamps) -> bool {
        self.forward.iter().any(|TimeJump { expected, .. }| {
            let age = clocks.elapsed.saturating_sub(expected.elapsed);
            let without_it_ms = expected.time_ms.saturating_add(age.as_millis() as u64);
            age < JUMP_DOUBT_MAX && without_it_ms <= clocks.time_ms.saturating_add(JUMP_MS_MIN)
        })
    }

    /// Takes in the stamps of two consecutive batches. `index` is the last one before the second batch.
    pub(crate) fn observe(&mut self, before: Stamps, after: Stamps, index: Index) {
        if after.time_ms < before.time_ms {
            self.reset_at = after.elapsed;
        }
        let passed_ms = after.elapsed.saturating_sub(before.elapsed).as_millis() as u64;
        let expected = Stamps { time_ms: before.time_ms.saturating_add(passed_ms), ..after };
        let size_ms = after.time_ms.saturating_sub(expected.time_ms);
        // A cluster has no time before its first batch.
        if size_ms < JUMP_MS_MIN || before.time_ms == 0 {
            return;
        }
        let forward = Arc::make_mut(&mut self.forward);
        forward.push(TimeJump { expected, size_ms, index });
        if forward.len() > JUMPS_MAX {
            let is_doubted = |jump: &TimeJump| after.elapsed.saturating_sub(jump.expected.elapsed) < JUMP_DOUBT_MAX;
            let least = (0..forward.len()).min_by_key(|nth| (is_doubted(&forward[*nth]), forward[*nth].size_ms));
            forward.remove(least.expect("the list is not empty"));
        }
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.reset_at.as_nanos() as u64);
        bytes.put_varint(self.forward.len() as u64);
        for TimeJump { expected, size_ms, index } in self.forward.iter() {
            for number in [expected.time_ms, expected.elapsed.as_nanos() as u64, *size_ms, index.0] {
                bytes.put_u64(number);
            }
        }
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<TimeJumps, CodecError> {
        let reset_at = Duration::from_nanos(reader.u64("the time of a reset")?);
        let mut forward = Vec::new();
        for _ in 0..reader.count("the steps of the time", 32)? {
            let mut number = || reader.u64("a step of the time");
            let expected = Stamps { time_ms: number()?, elapsed: Duration::from_nanos(number()?) };
            forward.push(TimeJump { expected, size_ms: number()?, index: Index(number()?) });
        }
        Ok(TimeJumps { forward: Arc::new(forward), reset_at })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_step_outlasts_many_restarts() {
        let mut jumps = TimeJumps::default();
        let mut stamps = Stamps { time_ms: 1, elapsed: Duration::ZERO };
        for (index, size_ms) in (0..).zip([5000, 1 << 35].into_iter().chain([20_000; 100])) {
            let next =
                Stamps { time_ms: stamps.time_ms + 1000 + size_ms, elapsed: stamps.elapsed + Duration::from_secs(1) };
            jumps.observe(std::mem::replace(&mut stamps, next), next, Index(index));
        }
        let expected = Stamps { time_ms: 7001, elapsed: Duration::from_secs(2) };
        assert_eq!(jumps.forward()[0], TimeJump { expected, size_ms: 1 << 35, index: Index(1) });
        assert_eq!((jumps.forward().len(), jumps.reset_at()), (JUMPS_MAX, Duration::ZERO));

        jumps.observe(stamps, Stamps { time_ms: 9000, ..stamps }, Index(200));
        assert_eq!(jumps.reset_at(), stamps.elapsed);
        let mut bytes = Vec::new();
        jumps.encode(&mut bytes);
        assert_eq!(TimeJumps::decode(&mut Reader::new(&bytes)), Ok(jumps));
    }
}
