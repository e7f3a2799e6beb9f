//! Reads through the cold store in the background, and has it repaired when it is damaged.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::level::SLEEP_LEVEL;
use conflux_core::sleep::{Clock, Due, Sleeping, after};
use tokio::time::sleep;

use crate::node::handle::Handle;
use crate::raft::off_task;

/// A scan reads this many rooms or bytes at a time, with this pause in between. The next one starts after `SCAN_PAUSE`.
const STEP: (usize, usize) = (256, 1 << 20);
const STEP_PAUSE: Duration = Duration::from_millis(250);
const SCAN_PAUSE: Duration = Duration::from_secs(3600);

/// Where a scan continues.
enum Place {
    Rows(String),
    Timers(Due, String),
}

/// Reads the next part. Reading verifies checksums, and the cold store records any damage.
fn step(sleeping: &Sleeping, place: Place) -> Option<Place> {
    let timers = |clock| Place::Timers(Due { clock, at_ms: 0 }, String::new());
    match place {
        Place::Rows(from) => match sleeping.rows_from(&from, STEP).ok()?.last() {
            Some((room, _)) => Some(Place::Rows(after(room))),
            None => Some(timers(Clock::Elapsed)),
        },
        Place::Timers(from, room) => match sleeping.timers_from((from, &room), 16 * STEP.0).ok()?.pop() {
            Some((due, room)) => Some(Place::Timers(due, after(&room))),
            None => (from.clock == Clock::Elapsed).then(|| timers(Clock::Wall)),
        },
    }
}

/// Returns the status warning about this node's sleeping rooms.
pub(super) fn notice(node: &Handle) -> Option<String> {
    let Some(cold) = node.keeper.journal().cold() else {
        let text = "sleeping rooms stay in memory, because this node has no data directory";
        return (node.published.news_now().rooms_asleep > 0).then(|| text.into());
    };
    let alone = "No other voter has a copy: restore a backup, or put back the file";
    let damage = cold.damage.get().filter(|_| !node.engine.is_diverged());
    damage
        .map(|damage| if node.has_other_voters() { damage } else { format!("{damage}. {alone}") })
        .or(cold.failure.get())
}

/// Runs until the node closes.
pub(super) async fn scan_and_repair(node: Arc<Handle>) {
    let Some(cold) = node.keeper.journal().cold().filter(|_| node.published.news_now().rooms.is_some()) else {
        return std::future::pending().await;
    };
    let scan = async {
        loop {
            while node.published.news_now().level < Some(SLEEP_LEVEL) {
                sleep(SCAN_PAUSE).await;
            }
            let mut place = Some(Place::Rows(String::new()));
            while let Some(here) = place {
                sleep(STEP_PAUSE).await;
                let replica = node.replica.clone();
                place = off_task(node.keeper.journal(), move || step(&replica.sleeping(), here)).await.ok().flatten();
            }
            sleep(SCAN_PAUSE).await;
        }
    };
    let repair = async {
        while cold.damage.watch().find(Clone::clone).await.is_ok() {
            if node.has_other_voters() && !node.engine.is_diverged() {
                node.engine.diverge(|| cold.damage.get().is_some());
            }
            sleep(node.options.timing.election_timeout_max).await;
        }
    };
    tokio::join!(biased; scan, repair);
}
