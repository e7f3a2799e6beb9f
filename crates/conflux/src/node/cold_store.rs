//! Reads through the cold store in the background, and repairs it when it is damaged.
//!
//! If another voter's file is whole, the node receives a whole state as a diverged one does. Otherwise it continues to serve,
//! and asks all members for the rows that it cannot read.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conflux_core::bugs::{self, Bug};
use conflux_core::codec::{CodecError, Reader, Writer};
use conflux_core::sleep::{Clock, Due, Gap, Patch, Sleeping, after, entries};
use conflux_core::{Index, NodeName};
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use crate::base::process;
use crate::disk::ColdStore;
use crate::member::Member;
use crate::node::handle::Handle;
use crate::raft::{ColdRepairError, UNFLUSHED_BYTES_MAX, View, off_task};
use crate::wire::{Arrival, kind};

/// A node that waits for a whole state continues without it after this many checks have found no voter that has one.
const CHECKS_MAX: u32 = 3;

/// It also continues if no such voter has become the leader after this many. That voter may be too far behind to catch up
/// from the log, and the damaged nodes cannot send it a snapshot.
const UNLED_CHECKS_MAX: u32 = 12;

/// The time in which a member must answer a request for rows.
const ANSWER_TIME: Duration = Duration::from_secs(5);

/// The pause after a repair has failed doubles up to this.
const REPAIR_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The maximum length of a name in a request for rows.
const NAME_BYTES_MAX: usize = 256;

/// A scan reads this many rooms or bytes at a time, with this pause in between. The next one starts after `SCAN_PAUSE`.
const STEP: (usize, usize) = (256, 1 << 20);
const STEP_PAUSE: Duration = Duration::from_millis(250);
const SCAN_PAUSE: Duration = Duration::from_secs(3600);

/// Where a scan continues.
enum ScanPosition {
    Rows(String),
    Timers(Due, String),
}

/// Reads the next part. Reading verifies checksums, and the cold store records any damage.
fn step(sleeping: &Sleeping, place: ScanPosition) -> Option<ScanPosition> {
    let timers = |clock| ScanPosition::Timers(Due { clock, at_ms: 0 }, String::new());
    match place {
        ScanPosition::Rows(from) => match sleeping.rows_from(&from, STEP).ok()?.last() {
            Some((room, _)) => Some(ScanPosition::Rows(after(room))),
            None => Some(timers(Clock::Elapsed)),
        },
        ScanPosition::Timers(from, room) => match sleeping.timers_from((from, &room), 16 * STEP.0).ok()?.pop() {
            Some((due, room)) => Some(ScanPosition::Timers(due, after(&room))),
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
    let advice = "No other node has a copy: put back the file, restore a backup, or continue without those rooms by \
        `conflux recover --skip-damaged`";
    let damage = cold.damage.get().filter(|_| !node.engine.is_diverged());
    let explain = |damage| match cold.lost.get() {
        Some(lost) => format!("{damage}. {lost}. {advice}"),
        None => format!("{damage}. This node asks the others for the rooms that it cannot read"),
    };
    damage.map(explain).or(cold.failure.get())
}

/// The first byte of an answer to [`kind::ROWS`]. The entries follow it.
const MORE: u8 = 0;
const COMPLETE: u8 = 1;
const UNREADABLE: u8 = 2;

/// Why a member's request for rows is refused.
#[derive(Debug, thiserror::Error)]
enum RowsRequestError {
    #[error(transparent)]
    Malformed(#[from] CodecError),
    /// This node's rows are older than the flush that the member names.
    #[error("this node has not reached index {since}")]
    Behind { since: Index },
}

/// Answers a request for the rows in a gap, from the sleeping rooms at `index`. Blocks.
fn rows_in(sleeping: &Sleeping, request: &[u8], index: Index) -> Result<Vec<u8>, RowsRequestError> {
    let mut reader = Reader::new(request);
    let mut read = || {
        let since = Index(reader.u64("the index of a flush")?);
        Ok::<_, CodecError>((since, reader.text("a name", NAME_BYTES_MAX)?, reader.text("a name", NAME_BYTES_MAX)?))
    };
    let (since, from, end) = read()?;
    if index < since {
        return Err(RowsRequestError::Behind { since });
    }
    let mut answer = vec![MORE];
    let mut from = from.to_owned();
    while answer.len() < STEP.1 && answer[0] == MORE {
        // One row at a time, so that damage here withholds only the rows that it affects.
        let read = || sleeping.rows_from(&from, (1, 0));
        // Another thread's failure can fail this read, too.
        match read().or_else(|_| read()).or_else(|_| read()).map(|mut rows| rows.pop()) {
            Ok(Some((room, row))) if end.is_empty() || *room < *end => {
                row.write_entry(&room, &mut answer);
                from = after(&room);
            }
            Ok(_) => answer[0] = COMPLETE,
            Err(_) => answer[0] = UNREADABLE,
        }
    }
    Ok(answer)
}

/// Answers a member that asks for the rows that it cannot read.
pub(super) fn answer_rows(node: &Arc<Handle>, arrival: Arrival) {
    let Some(reply) = arrival.reply else { return };
    let request = arrival.body;
    let node = node.clone();
    process::spawn(async move {
        let index = node.published.index();
        let sleeping = node.replica.sleeping();
        match process::off_task(move || rows_in(&sleeping, &request, index)).await {
            Ok(Ok(answer)) => reply.send(answer.into()),
            Ok(Err(why)) => reply.refuse(&why.to_string()),
            Err(error) => reply.refuse(&error.to_string()),
        }
    });
}

/// Adds the rows of a gap to `patch`, from whichever of the `members` has them. On failure, returns whether
/// every member has answered that it cannot read them either.
async fn fill(node: &Handle, members: &[NodeName], gap: &Gap, since: Index, patch: &mut Patch) -> Result<(), bool> {
    let mut from = gap.start();
    let mut bytes = 0;
    let mut refusals = 0;
    let mut is_lost = true;
    for member in members.iter().cycle() {
        let mut request = Vec::new();
        request.put_u64(since.0);
        for name in [&*from, gap.before.as_deref().unwrap_or_default()].iter() {
            request.put_bytes(name.as_bytes());
        }
        let answer = timeout(ANSWER_TIME, node.request(member, kind::ROWS, request.into())).await;
        let answer: Bytes = answer.ok().and_then(Result::ok).unwrap_or_default();
        let mut body = answer.get(1..).unwrap_or_default();
        let length = body.len() as u64;
        // The sums over all rows reveal a wrong one later.
        let rows = entries(&mut body, length).map_while(Result::ok);
        let rows = Vec::from_iter(rows.filter(|(room, _)| **room >= *from && !gap.precedes(room)));
        refusals = if rows.is_empty() { refusals + 1 } else { 0 };
        from = rows.last().map_or(from, |(room, _)| after(room));
        patch.rows.extend(rows);
        bytes += length;
        match answer.first() {
            Some(&COMPLETE) => return Ok(()),
            Some(_) => {}
            None => is_lost = false,
        }
        is_lost &= bytes <= UNFLUSHED_BYTES_MAX;
        if refusals >= members.len() || bytes > UNFLUSHED_BYTES_MAX {
            break;
        }
    }
    Err(is_lost)
}

/// Replaces the file by one with the rows that this node can read, and those that other members supply. `gaps` keeps the
/// result of reading the file for as long as no member can fill them.
async fn patch_file(node: &Handle, cold: &ColdStore, gaps: &mut Option<Vec<Gap>>) -> Result<(), ColdRepairError> {
    let sleeping = node.replica.sleeping();
    let is_repeat = gaps.is_some();
    let since = sleeping.since();
    let known_gaps = match gaps.take() {
        Some(gaps) => gaps,
        None => off_task(node.keeper.journal(), move || sleeping.gaps().gaps).await?,
    };
    let mut patch = Patch { gaps: known_gaps, ..Patch::default() };
    let View { voters, learners, .. } = node.engine.view();
    let members = Vec::from_iter(voters.into_iter().chain(learners).filter(|it| it != node.me()).map(|it| it.name));
    let mut open = Patch::default();
    let mut is_lost = true;
    for gap in patch.gaps.clone() {
        if let Err(is_certain) = fill(node, &members, &gap, since, &mut patch).await {
            is_lost &= is_certain;
            open.gaps.push(gap);
        }
    }
    if !open.gaps.is_empty() {
        *gaps = Some(patch.gaps.clone());
    }
    // A gap may have only rooms that have changed since, so an incomplete patch is worth trying, too.
    if (open.gaps.is_empty() || !is_repeat || (is_lost && cold.lost.get().is_none()))
        && let Err(count) = node.engine.patch_rows(patch).await?
        && !open.gaps.is_empty()
        && is_lost
        && cold.lost.set(Some(open.describe(count)))
    {
        tracing::error!("{}", open.describe(count));
    }
    Ok(())
}

/// What the other voters can offer to a node whose file is damaged.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Supply {
    /// The leader's file is whole, so it can send its state.
    Leader,
    /// A voter whose file is whole may become the leader.
    Candidate,
    /// No voter can send a whole state, so only single rows can be asked for.
    RowsOnly,
}

/// Asks the other voters whether their files are whole. With `needs_caught_up`, a voter that is behind is no candidate.
async fn find_supply(node: &Handle, needs_caught_up: bool) -> Supply {
    let View { voters, leader, .. } = node.engine.view();
    let others = voters.iter().filter(|voter| *voter != node.me());
    let asked = others.map(|voter| async move { node.engine.has_whole_rooms(voter).await.then_some(voter) });
    let whole = Vec::from_iter(join_all(asked).await.into_iter().flatten());
    let can_lead = |voter: &&Member| !needs_caught_up || node.engine.progress(voter).is_some_and(|it| it.caught_up);
    if leader.as_ref().is_some_and(|leader| whole.contains(&leader)) {
        Supply::Leader
    } else if whole.iter().any(can_lead) {
        Supply::Candidate
    } else {
        Supply::RowsOnly
    }
}

/// The stage of a repair.
#[derive(Clone, Copy)]
enum RepairStage {
    /// The repair leaves the node's state in use.
    Serving,
    /// The repair has marked the state as diverged, so that a leader sends its own. `checks` counts the checks in a row that
    /// have found no such leader.
    AwaitingState { checks: u32 },
}

impl RepairStage {
    /// Returns the stage after a check has found `supply`.
    fn after_check(self, supply: Supply, is_diverged: bool) -> RepairStage {
        match self {
            RepairStage::AwaitingState { checks } if is_diverged => {
                RepairStage::AwaitingState { checks: if supply == Supply::Leader { 0 } else { checks + 1 } }
            }
            _ => RepairStage::Serving,
        }
    }

    /// Returns whether the node has waited so long for a state that it should serve again without one.
    fn is_overdue(self, supply: Supply) -> bool {
        let checks_max = if supply == Supply::RowsOnly { CHECKS_MAX } else { UNLED_CHECKS_MAX };
        matches!(self, RepairStage::AwaitingState { checks } if checks >= checks_max)
    }
}

/// Runs until the cold store is no longer damaged.
async fn repair(node: &Handle, cold: &ColdStore) {
    let is_damaged = || cold.damage.get().is_some();
    let interval = node.options.timing.election_timeout_max;
    let mut stage = RepairStage::Serving;
    // Whether a candidate has failed to become the leader, probably because it is too far behind.
    let mut has_waited_in_vain = false;
    let mut gaps = None;
    let mut pause = interval;
    while is_damaged() {
        let supply = find_supply(node, has_waited_in_vain).await;
        stage = stage.after_check(supply, node.engine.is_diverged());
        let mut result = Ok(());
        if stage.is_overdue(supply) {
            has_waited_in_vain |= supply != Supply::RowsOnly;
            result = node.engine.resume().await;
        } else if supply != Supply::RowsOnly && !node.engine.is_diverged() {
            let has_diverged = node.engine.diverge(is_damaged);
            stage = if has_diverged { RepairStage::AwaitingState { checks: 0 } } else { RepairStage::Serving };
        }
        if supply == Supply::RowsOnly && !node.engine.is_diverged() && is_damaged() {
            result = patch_file(node, cold, &mut gaps).await;
            pause = (2 * pause).min(REPAIR_PAUSE_MAX);
        } else {
            pause = interval;
        }
        if let Err(why) = result {
            gaps = None;
            tracing::warn!("the file of sleeping rooms could not be repaired yet: {why}");
        }
        if is_damaged() {
            sleep(pause).await;
        }
    }
}

/// Runs until the node closes.
pub(super) async fn scan_and_repair(node: Arc<Handle>) {
    let Some(cold) = node.keeper.journal().cold().filter(|_| node.published.news_now().rooms.is_some()) else {
        return std::future::pending().await;
    };
    let scan = async {
        loop {
            // A cluster has no rooms before its first batch.
            while node.published.news_now().level.is_none() {
                sleep(SCAN_PAUSE).await;
            }
            let mut place = Some(ScanPosition::Rows(String::new()));
            while let Some(here) = place {
                sleep(STEP_PAUSE).await;
                let replica = node.replica.clone();
                place = off_task(node.keeper.journal(), move || step(&replica.sleeping(), here)).await.ok().flatten();
            }
            sleep(SCAN_PAUSE).await;
        }
    };
    let repairs = async {
        while cold.damage.watch().find(Clone::clone).await.is_ok() && !bugs::is(Bug::DamageStays) {
            repair(&node, &cold).await;
        }
    };
    tokio::join!(biased; scan, repairs);
}
