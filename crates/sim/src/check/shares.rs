//! After a slow call, an address waits until it has used no more than its share of the leader's time.

use std::collections::BTreeMap;
use std::time::Duration;

use conflux::BatchId;
use tokio::time::Instant;

use crate::base::violation::{Checked, hold};
use crate::subject::calls::page_and_number;

/// A call that takes this long is charged even if nobody else calls.
const SLOW_CALL: Duration = Duration::from_millis(250);

/// An address gets a quarter of the time.
const SHARES: u32 = 4;

/// The debt with which an address may still call: four times its burst of 100 ms, and a margin.
const CREDIT: Duration = Duration::from_millis(450);

/// For each page, which has an address of its own: its last batch, and the time at which it has paid for its slow calls.
#[derive(Default)]
pub(crate) struct Shares(BTreeMap<u64, (BatchId, Instant)>);

impl Shares {
    /// Checks a committed call of the batch `id`, which has run at `now` and reported `cost` as its time.
    pub(crate) fn ran(&mut self, tag: u64, id: BatchId, now: Instant, cost: Duration) -> Checked {
        let Some((page, number)) = page_and_number(tag) else { return Ok(()) };
        // Each leader keeps its own accounts.
        let known = self.0.get(&page).filter(|(last, _)| (last.term, last.incarnation) == (id.term, id.incarnation));
        let debt = known.map_or(Duration::ZERO, |(_, paid_at)| paid_at.saturating_duration_since(now));
        self.0.insert(page, (id, now + debt + if cost >= SLOW_CALL { cost * SHARES } else { Duration::ZERO }));
        hold!(Shares, debt <= CREDIT, "call {number} of page {page} runs while its address owes {debt:?}")
    }
}
