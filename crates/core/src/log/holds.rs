//! *Holds*: sets of rooms in which the leader runs nothing, so that an operator can replace or move them.

use std::sync::Arc;
use std::time::Duration;

use crate::base::bugs::{self, Bug};
use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::context::Stamps;
use crate::base::digest::Digest;
use crate::base::pieces::{LargeRoom, Piece};
use crate::base::scope::RoomScope;

/// The maximum number of holds of a cluster. The leader compares each call with all of them.
pub const HOLDS_MAX: usize = 256;

/// One hold. A scope has at most two: that of an operator, and that of an import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoomHold {
    /// The rooms.
    pub scope: RoomScope,
    /// The digest of the import that holds them, or `None` for an operator.
    pub import: Option<Digest>,
    /// The time at which the hold began.
    pub since: Stamps,
    /// Whether an import has put a room under this hold, so that the scope may be half written.
    pub is_written: bool,
    /// The pieces of the last large room that the import has sent. They end with the hold.
    pub buffer: Option<Arc<LargeRoom>>,
}

impl RoomHold {
    /// Returns the short text by which operators and errors name the hold.
    #[must_use]
    pub fn id(&self) -> String {
        let facts = format!("{} {} {:?}", self.scope, self.import.is_some(), self.since.elapsed);
        format!("{:08x}", Digest::of_pieces([facts.as_bytes()]).0 as u32)
    }
}

/// A change to the holds, which the addendum of a batch carries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HoldChange {
    /// The rooms.
    pub scope: RoomScope,
    /// The import that holds or releases them. It takes over the hold of an earlier import. An operator releases both holds.
    pub import: Option<Digest>,
    /// What happens to the hold.
    pub step: HoldStep,
}

/// The kind of a [`HoldChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldStep {
    /// The hold begins.
    Begin,
    /// The hold ends.
    Release,
    /// The hold ends unless a room was put under it. An import that gives up cannot know that, because another one may share its hold.
    GiveUp,
}

/// A piece of a large room, for the hold of an import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportPiece {
    /// The digest of the import.
    pub import: Digest,
    /// The piece.
    pub piece: Piece,
}

impl ImportPiece {
    /// Appends the encoding.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_digest(self.import);
        self.piece.encode(bytes);
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// Fails if the bytes are not a piece.
    pub fn decode(reader: &mut Reader<'_>) -> Result<ImportPiece, CodecError> {
        Ok(ImportPiece { import: reader.digest("an import")?, piece: Piece::decode(reader)? })
    }
}

fn put_import(bytes: &mut Vec<u8>, import: Option<Digest>) {
    bytes.put_u8(import.is_some().into());
    if let Some(import) = import {
        bytes.put_digest(import);
    }
}

fn read_import(reader: &mut Reader<'_>) -> Result<Option<Digest>, CodecError> {
    reader.flag("whether an import holds rooms")?.then(|| reader.digest("an import")).transpose()
}

impl HoldChange {
    /// Appends the encoding.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        self.scope.encode(bytes);
        put_import(bytes, self.import);
        bytes.put_u8(self.step as u8);
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// Fails if the bytes are not a change of holds.
    pub fn decode(reader: &mut Reader<'_>) -> Result<HoldChange, CodecError> {
        let scope = RoomScope::decode(reader)?;
        let import = read_import(reader)?;
        let nth = reader.u8("the step of a hold")?;
        let step = [HoldStep::Begin, HoldStep::Release, HoldStep::GiveUp].get(usize::from(nth)).copied();
        Ok(HoldChange { scope, import, step: step.ok_or_else(|| CodecError::invalid("the step of a hold", nth))? })
    }
}

/// The holds of a cluster, oldest first. Cloning is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holds(Arc<Vec<RoomHold>>);

impl Holds {
    /// Returns all holds.
    #[must_use]
    pub fn all(&self) -> &[RoomHold] {
        &self.0
    }

    /// Returns the oldest hold that includes a room.
    #[must_use]
    pub fn of_room(&self, room: &str) -> Option<&RoomHold> {
        self.0.iter().find(|hold| hold.scope.contains(room))
    }

    /// Returns whether a room is held.
    #[must_use]
    pub fn contains(&self, room: &str) -> bool {
        self.of_room(room).is_some()
    }

    /// Returns the hold of the import with this digest.
    #[must_use]
    pub fn of_import(&self, import: Digest) -> Option<&RoomHold> {
        self.0.iter().find(|hold| hold.import == Some(import))
    }

    /// Returns whether an import holds rooms of a kind. `None` stands for any kind.
    #[must_use]
    pub fn is_importing(&self, kind: Option<&str>) -> bool {
        self.0.iter().any(|hold| hold.import.is_some() && kind.is_none_or(|kind| hold.scope.includes_kind(kind)))
    }

    /// Returns the large rooms whose pieces have all arrived.
    pub fn large_rooms(&self) -> impl Iterator<Item = &Arc<LargeRoom>> {
        self.0.iter().filter_map(|hold| hold.buffer.as_ref()).filter(|room| room.is_complete())
    }

    /// Returns the complete large room with this digest.
    #[must_use]
    pub fn large_room(&self, digest: Digest) -> Option<&Arc<LargeRoom>> {
        self.large_rooms().find(|room| room.digest() == digest)
    }

    /// Records that an import has put a room.
    pub(crate) fn note_put(&mut self, room: &str) {
        let is_first = |hold: &RoomHold| hold.import.is_some() && !hold.is_written && hold.scope.contains(room);
        if let Some(position) = self.0.iter().position(is_first) {
            Arc::make_mut(&mut self.0)[position].is_written = true;
        }
    }

    /// Returns whether an unfinished import may have written a part of `scope`.
    #[must_use]
    pub fn is_half_written(&self, scope: &RoomScope) -> bool {
        self.0.iter().any(|hold| hold.is_written && hold.scope.overlaps(scope))
    }

    /// Adds a piece to the hold of its import, unless that has ended.
    pub(crate) fn gather(&mut self, ImportPiece { import, piece }: &ImportPiece) {
        if let Some(hold) = Arc::make_mut(&mut self.0).iter_mut().find(|hold| hold.import == Some(*import)) {
            LargeRoom::gather(&mut hold.buffer, piece);
        }
    }

    /// Applies a change that has the time `now`. Repeating a change has no effect.
    pub(crate) fn change(&mut self, change: &HoldChange, now: Stamps) {
        let HoldChange { scope, import, step } = change;
        let holds = Arc::make_mut(&mut self.0);
        if *step != HoldStep::Begin {
            let is_named = |hold: &RoomHold| hold.scope == *scope && (import.is_none() || hold.import == *import);
            holds.retain(|hold| !is_named(hold) || (hold.is_written && *step == HoldStep::GiveUp));
            return;
        }
        match holds.iter_mut().find(|hold| hold.scope == *scope && hold.import.is_some() == import.is_some()) {
            Some(hold) => hold.import = *import,
            None => holds.push(RoomHold {
                scope: scope.clone(),
                import: *import,
                since: now,
                is_written: false,
                buffer: None,
            }),
        }
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_varint(self.0.len() as u64);
        for RoomHold { scope, import, since, is_written, buffer } in self.0.iter() {
            scope.encode(bytes);
            put_import(bytes, *import);
            bytes.put_u64(since.time_ms);
            bytes.put_u64(since.elapsed.as_nanos() as u64);
            bytes.put_u8((*is_written).into());
            let buffer = buffer.as_ref().filter(|_| !bugs::is(Bug::PiecesLostInSnapshot));
            let pieces = buffer.map_or(&[][..], |room| room.pieces());
            bytes.put_varint(pieces.len() as u64);
            pieces.iter().for_each(|piece| piece.encode(bytes));
        }
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Holds, CodecError> {
        let mut holds = Vec::new();
        for _ in 0..reader.count("the holds", 19)? {
            let scope = RoomScope::decode(reader)?;
            let import = read_import(reader)?;
            let time_ms = reader.u64("the time of a hold")?;
            let since = Stamps { time_ms, elapsed: Duration::from_nanos(reader.u64("the time of a hold")?) };
            let is_written = reader.flag("whether a hold has written rooms")?;
            let mut buffer = None;
            for _ in 0..reader.count("the pieces of a room", 25)? {
                LargeRoom::gather(&mut buffer, &Piece::decode(reader)?);
            }
            holds.push(RoomHold { scope, import, since, is_written, buffer });
        }
        Ok(Holds(Arc::new(holds)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_import_leaves_the_hold_of_an_operator() {
        let mut holds = Holds::default();
        let mut change = |import: Option<u128>, step| {
            let scope = RoomScope::new(["acme/".into()], []);
            holds.change(&HoldChange { scope, import: import.map(Digest), step }, Stamps::default());
            let mut bytes = Vec::new();
            holds.encode(&mut bytes);
            assert_eq!(Holds::decode(&mut Reader::new(&bytes)).as_ref(), Ok(&holds));
            assert_eq!((holds.contains("acme/1"), holds.contains("acm")), (!holds.all().is_empty(), false));
            Vec::from_iter(holds.all().iter().map(|hold| hold.import.map(|digest| digest.0)))
        };
        assert_eq!(change(None, HoldStep::Begin), [None]);
        assert_eq!(change(Some(1), HoldStep::Begin), [None, Some(1)]);
        assert_eq!(change(Some(2), HoldStep::Begin), [None, Some(2)]);
        assert_eq!(change(Some(1), HoldStep::Release), [None, Some(2)]);
        assert_eq!(change(Some(2), HoldStep::Release), [None]);
        assert_eq!(change(Some(3), HoldStep::Begin), [None, Some(3)]);
        assert_eq!(change(None, HoldStep::Release), []);
    }

    #[test]
    fn only_an_import_of_its_kind_counts_as_importing() {
        let is_importing = |prefix: Option<&str>, room: Option<&str>, import: Option<Digest>| {
            let scope = RoomScope::new(prefix.map(str::to_owned), room.map(|room| room.parse().unwrap()));
            let mut holds = Holds::default();
            holds.change(&HoldChange { scope, import, step: HoldStep::Begin }, Stamps::default());
            assert_eq!(holds.is_importing(None), import.is_some());
            holds.is_importing(Some("user"))
        };
        let import = Some(Digest(1));
        for (prefix, expected) in [("", true), ("us", true), ("user/", true), ("user/a", true), ("users", false)] {
            assert_eq!(is_importing(Some(prefix), None, import), expected, "{prefix}");
        }
        for (room, expected) in [("user", true), ("user/a", true), ("users/a", false), ("shop/a", false)] {
            assert_eq!(is_importing(None, Some(room), import), expected, "{room}");
        }
        assert!(!is_importing(Some("user/"), None, None));
    }

    #[test]
    fn an_import_that_gives_up_never_releases_written_rooms() {
        let scope = RoomScope::new(["acme/".into()], []);
        let change = |step| HoldChange { scope: scope.clone(), import: Some(Digest(1)), step };
        for is_written in [false, true] {
            let mut holds = Holds::default();
            holds.change(&change(HoldStep::Begin), Stamps::default());
            holds.note_put(if is_written { "acme/1" } else { "bolt/1" });
            holds.change(&change(HoldStep::GiveUp), Stamps::default());
            assert_eq!((holds.contains("acme/1"), holds.is_half_written(&scope)), (is_written, is_written));
        }
    }
}
