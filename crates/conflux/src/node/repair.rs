//! Commits holds and the rooms of an import as the leader, and reports the holds in the status.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conflux_core::codec::{CodecError, Reader};
use conflux_core::holds::{HOLDS_MAX, HoldChange, HoldStep, ImportPiece, RoomHold};
use conflux_core::sleep::{LargeRoom, PutState};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use crate::archive::keep::format_time;
use crate::base::process;
use crate::message::{HOLD_IS_LOST, Message, PutRooms};
use crate::node::effects::EffectRunner;
use crate::node::handle::Handle;
use crate::node::health::status::NOTICES;
use crate::node::leader_requests::{LeaderReply, LeaderRequests, LeaderService, MemberError};
use crate::node::mailbox::Mailbox;
use crate::node::mailbox::marks::Mark;
use crate::wire::{Kind, kind};

/// The time that a leader may take for a request, for which it may have to parse a room of the largest size.
const PATIENCE: Duration = Duration::from_secs(60);

/// A hold waits this long for the attempts of effects that are in progress.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(20);

/// The hold of an import needs a person once it is this old.
const IMPORT_TIME_MAX: Duration = Duration::from_secs(60);

/// The status names this many holds.
const SHOWN_MAX: usize = 8;

impl Message for HoldChange {
    fn write(&self, bytes: &mut Vec<u8>) {
        HoldChange::encode(self, bytes);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        HoldChange::decode(reader)
    }
}

impl Message for ImportPiece {
    fn write(&self, bytes: &mut Vec<u8>) {
        ImportPiece::encode(self, bytes);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        ImportPiece::decode(reader)
    }
}

pub(crate) struct Repairs {
    node: Arc<Handle>,
    mailbox: Arc<Mailbox>,
    requests: Arc<LeaderRequests>,
    effects: Arc<EffectRunner>,
}

impl Repairs {
    pub(super) fn new(
        node: Arc<Handle>,
        mailbox: Arc<Mailbox>,
        requests: Arc<LeaderRequests>,
        effects: Arc<EffectRunner>,
    ) -> Repairs {
        Repairs { node, mailbox, requests, effects }
    }

    pub(crate) async fn change_hold(&self, change: &HoldChange) -> Result<(), MemberError> {
        self.ask(kind::HOLD, Message::encode(change)).await
    }

    pub(crate) async fn put(&self, rooms: &PutRooms) -> Result<(), MemberError> {
        self.ask(kind::PUT, rooms.encode()).await
    }

    pub(crate) async fn send_piece(&self, piece: &ImportPiece) -> Result<(), MemberError> {
        self.ask(kind::PIECE, Message::encode(piece)).await
    }

    /// Parses a large room on another thread, or waits for the thread that does.
    pub(crate) async fn prepare(&self, room: Arc<LargeRoom>) {
        let replica = self.node.replica.clone();
        // After a failure, the put parses the room itself.
        let _ = process::off_task(move || replica.prepare_put(&room)).await;
    }

    /// Prepares each large room as soon as its last piece has arrived. Never returns.
    pub(super) async fn prepare_large_rooms(self: Arc<Self>) {
        loop {
            self.node.published.has_large_room.notified().await;
            for room in Vec::from_iter(self.node.published.holds().large_rooms().cloned()) {
                self.prepare(room).await;
            }
        }
    }

    async fn ask(&self, kind: Kind, body: Bytes) -> Result<(), MemberError> {
        self.requests.ask(self, kind, body, Instant::now() + PATIENCE, PATIENCE, PATIENCE / 2).await
    }

    /// Returns the status text about the holds.
    pub(super) fn notice(&self) -> Option<String> {
        let holds = self.node.published.holds();
        let mut notices = Vec::from_iter(holds.all().iter().take(SHOWN_MAX).map(describe));
        if holds.all().len() > SHOWN_MAX {
            notices
                .push(format!("{} more scopes are held: see `conflux rooms --holds`", holds.all().len() - SHOWN_MAX));
        }
        (!notices.is_empty()).then(|| notices.join(NOTICES))
    }

    /// Describes the hold of an import that has probably stopped.
    pub(super) fn trouble(&self) -> Option<String> {
        let elapsed = self.node.published.clock().read(Instant::now());
        let is_stale = |hold: &&RoomHold| hold.import.is_some() && elapsed > hold.since.elapsed + IMPORT_TIME_MAX;
        self.node.published.holds().all().iter().find(is_stale).map(describe)
    }

    /// Returns the mark for a request, or the reason to refuse it. The leader's fork checks a put again.
    async fn mark_for(&self, kind: Kind, body: &[u8]) -> Result<Mark, String> {
        let holds = self.node.published.holds();
        if kind == kind::HOLD {
            let change = <HoldChange as Message>::decode(body).map_err(|error| error.to_string())?;
            let others =
                || holds.all().iter().filter(|hold| hold.scope != change.scope && change.step == HoldStep::Begin);
            if others().count() >= HOLDS_MAX {
                return Err(format!("the cluster has {HOLDS_MAX} holds: release some first"));
            }
            let is_rival =
                |hold: &&RoomHold| hold.import.and(change.import).is_some() && hold.scope.overlaps(&change.scope);
            return match others().find(is_rival) {
                Some(rival) => Err(format!("{}: finish that import first", describe(rival))),
                None => Ok(Mark { hold: Some(change), ..Mark::default() }),
            };
        }

        if kind == kind::PIECE {
            let piece = <ImportPiece as Message>::decode(body).map_err(|error| error.to_string())?;
            holds.of_import(piece.import).ok_or(HOLD_IS_LOST)?;
            return Ok(Mark { piece: Some(piece), ..Mark::default() });
        }

        let put = PutRooms::decode(body).map_err(|error| error.to_string())?;
        put.check(&holds, self.node.published.running().source.code)?;
        for (_, state) in &put.rooms {
            if let PutState::Gathered { digest, room } = state {
                let pieces = holds.large_room(*digest).expect("the check has found them");
                self.prepare(room.get_or_init(|| pieces.clone()).clone()).await;
            }
        }
        // The sequencer needs the rows of the rooms that sleep, and must not wait for the disk.
        let sleeping = self.node.replica.sleeping();
        let names = Vec::from_iter(put.rooms.iter().map(|(room, _)| room.clone()));
        let read = process::off_task(move || names.iter().try_for_each(|room| sleeping.get(room).map(drop))).await;
        read.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        Ok(Mark { put: Some(Arc::new(put)), ..Mark::default() })
    }
}

fn describe(hold: &RoomHold) -> String {
    let RoomHold { scope, import, since, .. } = hold;
    let since = format_time(since.time_ms);
    let id = hold.id();
    match import {
        Some(import) => {
            format!("the import with --tested-on {import} has held the rooms {scope} since {since} (hold {id})")
        }
        None => format!("an operator has held the rooms {scope} since {since} (hold {id})"),
    }
}

impl LeaderService for Repairs {
    fn answer<'a>(&'a self, kind: Kind, body: &'a [u8]) -> BoxFuture<'a, LeaderReply> {
        async move {
            let not_done = || LeaderReply::NotLeading("the leader could not commit the change".into());
            let Some(term) = self.node.engine.leading() else { return not_done() };
            let mark = match self.mark_for(kind, body).await {
                Ok(mark) => mark,
                Err(why) => return LeaderReply::Refused(why),
            };
            // The effects of this scope stay suspended until the hold is committed.
            let suspended =
                mark.hold.as_ref().filter(|hold| hold.step == HoldStep::Begin).map(|hold| Arc::new(hold.scope.clone()));
            if let Some(scope) = &suspended {
                self.effects.drain(scope, DRAIN_TIME_MAX).await;
            }
            if self.mailbox.commit_mark(term, mark, PATIENCE / 2).await { LeaderReply::Done } else { not_done() }
        }
        .boxed()
    }
}
