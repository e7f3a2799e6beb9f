//! Limits on concurrent requests.

use tokio::sync::Semaphore;

/// Selects a pool of request permits. The pools are separate because calls and linearizable reads block without a
/// leader, and must not lock out the operator who investigates.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PermitKind {
    Performs,
    Reads,
    Operating,
}

/// The pools of permits that limit concurrent requests. A request holds its permits until it is answered.
#[derive(Debug)]
pub(crate) struct Places {
    performs: Semaphore,
    reads: Semaphore,
    operating: Semaphore,
    performs_max: usize,
    total: usize,
}

/// The limits for concurrent reads and operator requests. Both are capped at the limit for calls.
const READS_MAX: usize = 256;

const OPERATING_MAX: usize = 32;

/// A call takes one extra permit per this many body bytes, which bounds the total memory of calls.
const PERMIT_BYTES: usize = 128 << 10;

impl Places {
    pub(crate) fn new(in_flight_max: usize) -> Places {
        let reads = in_flight_max.min(READS_MAX);
        let operating = in_flight_max.min(OPERATING_MAX);
        Places {
            performs: Semaphore::new(in_flight_max),
            reads: Semaphore::new(reads),
            operating: Semaphore::new(operating),
            performs_max: in_flight_max,
            total: in_flight_max.saturating_add(reads + operating),
        }
    }

    /// Returns the number of permits in use.
    pub(crate) fn taken(&self) -> usize {
        let free = [&self.performs, &self.reads, &self.operating].map(Semaphore::available_permits);
        self.total.saturating_sub(free.iter().sum())
    }

    /// Returns how many permits a request with a body of this size takes.
    pub(crate) fn permits(&self, place: PermitKind, body_bytes: usize) -> u32 {
        let permits = if matches!(place, PermitKind::Performs) { 1 + body_bytes / PERMIT_BYTES } else { 1 };
        u32::try_from(permits.min(self.performs_max.div_ceil(2)).max(1)).unwrap_or(u32::MAX)
    }

    pub(crate) fn of(&self, place: PermitKind) -> &Semaphore {
        match place {
            PermitKind::Performs => &self.performs,
            PermitKind::Reads => &self.reads,
            PermitKind::Operating => &self.operating,
        }
    }
}
