//! Holds rooms, and puts those of an export.

use std::future::Future;
use std::sync::OnceLock;

use conflux_core::holds::{HoldChange, HoldStep, ImportPiece, RoomHold};
use conflux_core::level::needs_format_level;
use conflux_core::room_access::HAS_NO_ROOMS;
use conflux_core::sleep::{PIECE_BYTES, Piece, PutState, save_room};
use conflux_core::{Container, Digest, FORMAT_LEVEL, RoomScope, Stamps};
use futures_core::future::BoxFuture;
use futures_util::FutureExt;
use tokio::time::{Instant, sleep};

use crate::api::jobs::JobStart;
use crate::api::json::{JsonOutcome, JsonRepairs};
use crate::api::json_node::to_json_outcome;
use crate::api::node::Node;
use crate::api::pending::{PendingChange, PendingReport};
use crate::api::room_edit::RoomEdit;
use crate::archive::import::{
    ExportLines, ImportError, ImportOptions, ImportPlan, Importer, SoleRoom, TargetCluster, check_claims,
    is_same_input, plan,
};
use crate::base::process;
use crate::message::PutRooms;
use crate::node::health::jobs::JobList;
use crate::node::leader_requests::MemberError;
use crate::replica::pending::{PendingPart, PendingQuery};
use crate::tables::Claim;
use crate::timeline::DryRun;

/// A batch puts at most this many rooms, and takes no further one once it has the size of a piece. Other calls wait behind it.
const BATCH_ROOMS: usize = 64;

/// If the code has a `unique`, an import reads this many bytes of rooms, and checks their values, before it puts the first.
const READ_AHEAD_BYTES: usize = 32 << 20;

/// Names an import in a refusal. A leader of 0.1.14 would ignore its marks on the work that it repeats.
const IMPORT: &str = "an import of rooms";

fn refused(why: impl ToString) -> ImportError {
    ImportError::Refused(why.to_string())
}

impl<C: Container> Node<C> {
    /// Holds the rooms of `scope` until they are [released](Self::release_rooms), also across restarts.
    ///
    /// A call that reaches a held room ends as [`NeverProposed`](crate::PerformError::NeverProposed). The timers, effects and
    /// presence of those rooms wait, and their views continue.
    ///
    /// # Errors
    /// Fails if the container has no rooms, or if no leader answers in time.
    pub async fn hold_rooms(&self, scope: RoomScope) -> Result<(), MemberError> {
        self.change_hold(HoldChange { scope, import: None, step: HoldStep::Begin }).await.map(drop)
    }

    /// Ends the holds that have exactly this `scope`, including that of an unfinished import. Returns whether there was one.
    ///
    /// # Errors
    /// As [`hold_rooms`](Self::hold_rooms).
    pub async fn release_rooms(&self, scope: RoomScope) -> Result<bool, MemberError> {
        let before = self.change_hold(HoldChange { scope, import: None, step: HoldStep::Release }).await?;
        Ok(!before.is_empty())
    }

    pub(super) async fn await_latest(&self) -> Result<(), MemberError> {
        let deadline = self.core().node.options.deadline;
        self.linearizable_index().await.map(drop).map_err(|error| MemberError::Deadline(deadline, error.to_string()))
    }

    /// Refuses a `task` while a node of the previous release may lead. This node must have caught up.
    pub(super) fn require_format_level(&self, task: &str) -> Result<(), MemberError> {
        match self.format_level() {
            Some(level) if level < FORMAT_LEVEL => Err(MemberError::Refused(needs_format_level(task))),
            // A new cluster has no level before its first batch.
            _ => Ok(()),
        }
    }

    async fn change_hold(&self, change: HoldChange) -> Result<Vec<RoomHold>, MemberError> {
        if self.container().rooms().is_none() {
            return Err(MemberError::Refused(HAS_NO_ROOMS.into()));
        }
        if change.scope.is_empty() {
            return Err(MemberError::Refused("the scope is empty: name some prefixes or rooms".into()));
        }
        if change.step == HoldStep::Begin
            && let Some(problem) = change.scope.problem()
        {
            return Err(MemberError::Refused(problem));
        }
        self.await_latest().await?;
        if change.import.is_some() && change.step == HoldStep::Begin {
            self.require_format_level(IMPORT)?;
        }
        let holds = self.core().node.published.holds();
        let before = Vec::from_iter(holds.all().iter().filter(|hold| hold.scope == change.scope).cloned());
        self.core().repairs.change_hold(&change).await?;
        // The operator's next command may ask this node.
        self.await_latest().await?;
        Ok(before)
    }

    /// Starts to read an export against the present state.
    async fn importer(&self, options: ImportOptions, lines: ExportLines) -> Result<Importer<C>, ImportError> {
        self.await_latest().await.map_err(refused)?;
        self.require_format_level(IMPORT).map_err(refused)?;
        let node = &self.core().node;
        let target = {
            let store = self.local().store();
            TargetCluster {
                all: store.all_rooms(),
                id: node.cluster(),
                code: store.code(),
                former: store.former_edition().cloned(),
                holds: store.holds().clone(),
                now: Stamps { time_ms: node.clock.now_ms().max(store.stamps().time_ms), elapsed: self.elapsed() },
                purged_before: store.purged_before(),
                reset_at: store.time_jumps().reset_at(),
                room_count: store.room_count().unwrap_or(0),
                rooms_max: node.options.settings.rooms_max(),
                room_bytes_max: node.options.settings.room_bytes_max(),
            }
        };
        process::off_task(move || Importer::new(target, options, lines)).await.map_err(refused)?
    }

    async fn put_all(&self, options: ImportOptions, tested_on: Digest, lines: ExportLines) -> Result<u64, ImportError> {
        let scope = options.source.scope.clone();
        let mut importer = self.importer(options, lines).await?;
        if importer.target.holds.of_import(tested_on).is_none_or(|hold| hold.scope != scope) {
            return Err(refused("this import does not hold its scope"));
        }
        let mut count = 0;
        loop {
            let read =
                process::off_task(move || read_ahead(&mut importer, tested_on).map(|read| (importer, read))).await;
            let (batches, claims);
            (importer, (batches, claims)) = read.map_err(refused)??;
            check_claims(&self.core().node.tables, claims, &scope).await?;
            for Batch { put, pieces, .. } in batches {
                if put.rooms.is_empty() {
                    return Ok(count);
                }
                self.gather(tested_on, pieces).await.map_err(refused)?;
                paced(self.core().repairs.put(&put)).await.map_err(refused)?;
                count += put.rooms.len() as u64;
            }
        }
    }

    /// Logs the pieces of a large room, and gives all nodes the time to parse it.
    async fn gather(&self, import: Digest, pieces: Vec<Piece>) -> Result<(), MemberError> {
        let Some(whole) = pieces.first().map(|piece| piece.whole) else { return Ok(()) };
        let repairs = &self.core().repairs;
        for piece in pieces {
            paced(repairs.send_piece(&ImportPiece { import, piece })).await?;
        }
        self.await_latest().await?;
        if let Some(room) = self.core().node.published.holds().large_room(whole) {
            paced(repairs.prepare(room.clone())).await;
        }
        Ok(())
    }
}

/// Runs `work`, and then rests for as long as it took. The other calls thus get at least half of the cluster's time.
async fn paced<T>(work: impl Future<Output = T>) -> T {
    let begun = Instant::now();
    let result = work.await;
    sleep(begun.elapsed()).await;
    result
}

struct Batch {
    put: PutRooms,
    /// The pieces of the last room, if it is large.
    pieces: Vec<Piece>,
    /// The size of the rooms' names and states.
    bytes: usize,
}

/// Returns at least one batch, and the unique values that their rooms gain. An empty batch marks the end. Blocks.
fn read_ahead<C: Container>(
    importer: &mut Importer<C>,
    tested_on: Digest,
) -> Result<(Vec<Batch>, Vec<Claim>), ImportError> {
    let mut batches = Vec::new();
    let mut bytes = 0;
    loop {
        let batch = next_batch(importer, tested_on)?;
        let is_last = batch.put.rooms.is_empty();
        bytes += batch.bytes;
        batches.push(batch);
        if is_last || !importer.has_unique() || bytes >= READ_AHEAD_BYTES {
            return Ok((batches, importer.take_claims()?));
        }
    }
}

/// Returns the next rooms that change, which are none at the end. Blocks.
fn next_batch<C: Container>(importer: &mut Importer<C>, tested_on: Digest) -> Result<Batch, ImportError> {
    let mut put = PutRooms { import: tested_on, code: importer.target.code, rooms: Vec::new() };
    let mut pieces = Vec::new();
    let mut bytes = 0;
    while put.rooms.len() < BATCH_ROOMS && bytes < PIECE_BYTES {
        let step = importer.next_step()?;
        if importer.has_read_all() && !is_same_input(tested_on, importer.input_digest()) {
            return Err(refused("the file or the code has changed since the dry run"));
        }
        let Some(step) = step else { break };
        if !step.is_change() {
            continue;
        }
        let save = |after: &SoleRoom<C>| save_room(&*importer.target.all.container, &after.state, &step.room);
        let saved = step.after.as_ref().map(save).transpose().map_err(refused)?;
        bytes += saved.as_ref().map_or(0, |saved| saved.len());
        let state = match saved {
            None => PutState::Removed,
            Some(saved) if saved.len() <= PIECE_BYTES => PutState::Saved(saved),
            Some(saved) => {
                pieces = Piece::split(&saved);
                PutState::Gathered { digest: pieces[0].whole, room: OnceLock::new() }
            }
        };
        put.rooms.push((step.room, state));
    }
    bytes += put.rooms.iter().map(|(room, _)| room.len()).sum::<usize>();
    Ok(Batch { put, pieces, bytes })
}

impl<C: Container> JsonRepairs for Node<C> {
    fn holds(&self) -> BoxFuture<'static, Result<Vec<RoomHold>, MemberError>> {
        let node = self.clone();
        async move {
            node.await_latest().await?;
            Ok(node.core().node.published.holds().all().to_vec())
        }
        .boxed()
    }

    fn change_hold(&self, change: HoldChange) -> BoxFuture<'static, Result<Vec<RoomHold>, MemberError>> {
        let node = self.clone();
        async move { Node::change_hold(&node, change).await }.boxed()
    }

    fn pending(&self, query: PendingQuery) -> BoxFuture<'static, Result<PendingPart, MemberError>> {
        let node = self.clone();
        async move { Node::pending(&node, query).await }.boxed()
    }

    fn change_pending(&self, change: PendingChange) -> BoxFuture<'static, Result<PendingReport, MemberError>> {
        let node = self.clone();
        async move { Node::change_pending(&node, change).await }.boxed()
    }

    fn jobs(&self, id: Option<String>) -> BoxFuture<'static, Result<JobList, MemberError>> {
        let node = self.clone();
        async move { node.core().jobs(id.as_deref()).await }.boxed()
    }

    fn start_job(&self, start: JobStart) -> BoxFuture<'static, Result<String, MemberError>> {
        let node = self.clone();
        async move { Node::start_job(&node, start).await }.boxed()
    }

    fn edit(&self, edit: RoomEdit) -> BoxFuture<'static, Result<JsonOutcome, MemberError>> {
        let node = self.clone();
        async move { node.edit_room(edit).await.map(to_json_outcome::<C>) }.boxed()
    }

    fn try_edit(&self, edit: RoomEdit) -> BoxFuture<'static, Result<DryRun, MemberError>> {
        let node = self.clone();
        async move { Node::try_edit(&node, edit).await }.boxed()
    }

    fn plan_import(
        &self,
        options: ImportOptions,
        lines: ExportLines,
    ) -> BoxFuture<'static, Result<ImportPlan, ImportError>> {
        let node = self.clone();
        async move {
            let scope = options.source.scope.clone();
            let importer = node.importer(options, lines).await?;
            let (planned, claims) = process::off_task(move || plan(importer)).await.map_err(refused)??;
            check_claims(&node.core().node.tables, claims, &scope).await?;
            Ok(planned)
        }
        .boxed()
    }

    fn put_rooms(
        &self,
        options: ImportOptions,
        tested_on: Digest,
        lines: ExportLines,
    ) -> BoxFuture<'static, Result<u64, ImportError>> {
        let node = self.clone();
        async move { node.put_all(options, tested_on, lines).await }.boxed()
    }
}
