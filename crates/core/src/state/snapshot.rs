//! The snapshot format: saving and restoring a store.
//!
//! ```text
//! layout u8  version u32  code u128  generation u64  index u64     the header
//! length u64                                                       of the metadata
//! since u64  totals  length u64  rows                              in layouts 8 and 9: the sleeping rooms' changes
//! head  time u64  elapsed u64  sessions  roster                    the metadata, which also includes:
//!   code  editions                                                 in layouts 5, 7 and 9: current code, past upgrades
//!   level u8  forgotten u64  settled files                         from layout 6 on: the data of format level 3
//!   purged before  owned since u64                                 from format level 5 on
//!   last transition u64  sweep                                     in layouts 8 and 9
//!   receipts                                                       from format level 6 on, if there are any
//! state                                                            as the container writes it
//! digest u128                                                      the digest of the state
//! ```
//!
//! The state comes last, followed only by its digest, so that it can be written and read as a stream.

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use crate::api::container::Container;
use crate::base::bugs::{self, Bug};
use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::context::Stamps;
use crate::base::digest::Digest;
use crate::base::ids::Index;
use crate::base::payload_error::PayloadError;
use crate::log::batch::BatchError;
use crate::log::edition::Editions;
use crate::log::holds::Holds;
use crate::log::kept_tables::KeptTables;
use crate::log::level::{
    FORMAT_LEVEL_MIN, OWNERS_LEVEL, RECEIPTS_LEVEL, REPAIR_LEVEL, SLEEP_LEVEL, SettledFiles, read_level,
};
use crate::log::roster::Roster;
use crate::state::adoption::adopt;
use crate::state::all_rooms::Sweep;
use crate::state::receipts::Receipts;
use crate::state::rows::Stream;
use crate::state::session::Sessions;
use crate::state::sleeping::Sleeping;
use crate::state::snapshot_rows::{BEGIN_BYTES, RowsHead, WITH_CODE_AND_ROWS, WITH_ROWS};
use crate::state::store::{Code, GENERATION_MAX, Halt, Store};
use crate::state::time_jumps::TimeJumps;
use crate::value::message_pack::Outline;
use crate::value::payload::Payload;

/// The version of the snapshot encoding. Version 3, which is still read, has no list of expired sessions.
const LAYOUT: u8 = 4;

/// Layout 4 plus the container code that the cluster runs. Releases of conflux that predate upgrades reject it.
const WITH_CODE: u8 = 5;

/// Layouts 4 and 5, respectively, plus the cluster's format level and the data that level 3 adds.
const WITH_LEVEL: u8 = 6;
const WITH_CODE_AND_LEVEL: u8 = 7;

const DIGEST_BYTES: usize = 16;

/// The metadata in a snapshot's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origins {
    /// The version of the container that wrote the snapshot.
    pub version: u32,
    /// The digest of that container's code.
    pub code: Digest,
    /// The index of the saved state.
    pub index: Index,
}

/// An error from restoring a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// Reading the input failed.
    #[error("a snapshot cannot be read: {0}")]
    Input(String),
    /// The bytes do not follow a known layout.
    #[error("a snapshot has an unknown layout: {0}")]
    Layout(#[from] CodecError),
    /// A value in the snapshot cannot be decoded.
    #[error("a snapshot cannot be read: {0}")]
    Payload(#[from] BatchError),
    /// The snapshot belongs to a different container, or the restored state differs from the saved one.
    #[error("a snapshot cannot be used: {0}")]
    Halt(#[from] Halt),
}

impl<C: Container> Store<C> {
    /// Encodes the whole store as a snapshot. This includes the id of the last applied batch, without which a restored
    /// node would skip all later batches. Of the sleeping rooms, it has those that are not in a node's cold store.
    ///
    /// # Errors
    /// Fails if a value cannot be serialized.
    pub fn save(&self) -> Result<Vec<u8>, PayloadError> {
        let mut bytes = Vec::new();
        self.save_to(&mut bytes)?;
        Ok(bytes)
    }

    /// Like `save`, but streams the snapshot to `output`.
    ///
    /// # Errors
    /// Fails if a value cannot be serialized or writing to `output` fails.
    pub fn save_to(&self, output: &mut dyn Write) -> Result<(), PayloadError> {
        self.write_snapshot(output, true)
    }

    /// Like `save`, with all sleeping rooms. Only those are read as the stream is.
    ///
    /// # Errors
    /// Fails if a value cannot be serialized, or the cold store is not available.
    #[doc(hidden)]
    pub fn save_whole(&self) -> Result<Stream, PayloadError> {
        let mut bytes = Vec::new();
        self.write_snapshot(&mut bytes, false)?;
        let Some(head) = RowsHead::decode(&bytes, bytes.len() as u64).map_err(PayloadError::new)? else {
            return Ok(Stream::of(bytes));
        };
        bytes.drain(..head.end() as usize);
        Ok(head.with_rows(self.sleeping.export(Index(0)).map_err(PayloadError::new)?, Stream::of(bytes)))
    }

    fn write_snapshot(&self, output: &mut dyn Write, has_rows: bool) -> Result<(), PayloadError> {
        let mut table = Vec::new();
        table.put_batch_id(self.head);
        table.put_u64(self.stamps.time_ms);
        crate::log::batch::put_elapsed(&mut table, self.stamps.elapsed);
        let lost = bugs::is(Bug::SessionsLostInSnapshot).then(Sessions::default);
        lost.as_ref().unwrap_or(&self.sessions).encode(&mut table)?;
        self.roster.encode(&mut table);
        let carried = self.carried();
        // If the code is compiled into the program, the snapshot lists the editions but carries no code.
        let has_editions = carried.is_some() || !self.editions.ran.is_empty();
        if has_editions {
            self.write_editions(carried.as_deref().unwrap_or_default(), &mut table);
        }
        let has_level = self.level > FORMAT_LEVEL_MIN;
        if has_level {
            table.put_u8(self.level);
            crate::log::batch::put_elapsed(&mut table, self.sessions.chosen.forgotten);
            self.settled.encode(&mut table, self.level, self.purged_before);
            if let Some(at) = self.sessions.chosen.owned_since {
                crate::log::batch::put_elapsed(&mut table, at);
            }
        }
        if self.saves_rows() {
            self.write_sweep(&mut table);
        }
        if self.level >= REPAIR_LEVEL {
            let lost = bugs::is(Bug::HoldsLostInSnapshot).then(Holds::default);
            lost.as_ref().unwrap_or(&self.holds).encode(&mut table);
            self.time_jumps.encode(&mut table);
            self.kept_tables.encode(&mut table);
        }
        if let Some(receipts) = self.sessions.chosen.receipts.as_ref().filter(|receipts| !receipts.is_empty()) {
            receipts.encode(&mut table);
        }
        let mut begin = Vec::with_capacity(BEGIN_BYTES);
        begin.put_u8(match (has_editions, has_level) {
            (false, _) if self.saves_rows() => WITH_ROWS,
            (true, _) if self.saves_rows() => WITH_CODE_AND_ROWS,
            (false, false) => LAYOUT,
            (true, false) => WITH_CODE,
            (false, true) => WITH_LEVEL,
            (true, true) => WITH_CODE_AND_LEVEL,
        });
        begin.put_u32(self.container.version());
        begin.put_digest(self.code);
        begin.put_u64(self.generation);
        begin.put_u64(self.index.0);
        begin.put_u64(table.len() as u64);
        let mut start = Stream::of(begin.clone());
        if self.saves_rows() {
            let (since, rows) = match has_rows {
                true => self.sleeping.export(self.sleeping.since()).map_err(PayloadError::new)?,
                false => (self.index, Stream::of(Vec::new())),
            };
            start = Stream::of(RowsHead::encode(&begin, since, self.sleeping.totals(), rows.length)).then(rows);
        }
        io::copy(&mut start.reader, output).and_then(|_| output.write_all(&table)).map_err(PayloadError::new)?;
        drop(table);
        let digest = self.container.save(&self.state, output)?;
        output.write_all(&digest.0.to_le_bytes()).map_err(PayloadError::new)
    }

    fn write_sweep(&self, table: &mut Vec<u8>) {
        table.put_u64(self.sleeping.changed_at.0);
        table.put_u8(self.sweep.is_some().into());
        let Some(Sweep { since, earlier }) = &self.sweep else { return };
        table.put_u64(since.0);
        table.put_u8(earlier.is_some().into());
        if let Some((since, before)) = earlier {
            table.put_u64(since.0);
            table.put_u32(before.version());
            table.put_digest(before.code());
            table.put_bytes(&before.edition().unwrap_or_default());
        }
    }

    /// Reads the sweep, and loads the earlier code that it needs.
    fn read_sweep(container: &C, reader: &mut Reader<'_>) -> Result<Option<Sweep<C>>, RestoreError> {
        if !reader.flag("whether a sweep is unfinished")? {
            return Ok(None);
        }
        let since = Index(reader.u64("the index of a sweep")?);
        if !reader.flag("whether a sweep converts")? {
            return Ok(Some(Sweep { since, earlier: None }));
        }
        let index = Index(reader.u64("the index of an upgrade")?);
        let version = reader.u32("an earlier version")?;
        let code = reader.digest("the earlier code")?;
        let edition = reader.bytes("an earlier edition")?;
        let before = container.runtime().for_history(version, code).map_or_else(|| container.of_edition(edition), Ok);
        let before = before.map_err(|why| {
            let why =
                format!("rooms of version {version} still sleep, so keep that version until they are converted: {why}");
            BatchError::Payload { what: "an edition", error: PayloadError::new(why) }
        })?;
        Ok(Some(Sweep { since, earlier: Some((index, Arc::new(before))) }))
    }

    /// Restores a store from the output of [`save`](Self::save).
    ///
    /// # Errors
    /// Fails if the bytes are damaged, have another layout or version, or do not reproduce the saved state.
    pub fn restore(container: Arc<C>, bytes: &[u8]) -> Result<Self, RestoreError> {
        Self::restore_by(container, bytes, Code::Same)
    }

    /// Like `restore`, for a snapshot that another version of the container may have saved. `Code::Changed` skips the
    /// digest check, because changing the state's type changes its digest. The caller must then verify the bytes.
    ///
    /// # Errors
    /// Fails if the bytes are damaged, have another layout, or contain values that this container cannot decode.
    pub fn restore_by(container: Arc<C>, mut bytes: &[u8], code: Code) -> Result<Self, RestoreError> {
        let length = bytes.len() as u64;
        Self::restore_from(container, &mut bytes, length, code)
    }

    /// Like `restore_by`, but reads from a stream of `length` bytes in total.
    ///
    /// # Errors
    /// As [`restore_by`](Self::restore_by), or when `input` cannot be read.
    pub fn restore_from(
        container: Arc<C>,
        input: &mut dyn Read,
        length: u64,
        code: Code,
    ) -> Result<Self, RestoreError> {
        let begin = read(input, (BEGIN_BYTES as u64).min(length))?;
        let mut reader = Reader::new(&begin);
        let (layout, Origins { version, code: got, index }, generation) = origins(&mut reader)?;
        let check = |container: &C| Halt::check_code(container, version, got);
        let maker = match Halt::maker(&*container, version, got) {
            Ok(earlier) => Ok(earlier.map_or_else(|| container.clone(), Arc::new)),
            Err(halt) if code == Code::Same && !carries_code(&begin) => return Err(halt.into()),
            Err(halt) => Err(halt),
        };
        let table_length = reader.u64("the length of a table")?;
        let mut behind = length - BEGIN_BYTES as u64;
        let mut sleeping = Sleeping::default();
        if layout >= WITH_ROWS {
            let start = [begin.clone(), read(input, (RowsHead::BYTES - BEGIN_BYTES as u64).min(behind))?].concat();
            let head = RowsHead::decode(&start, length)?.expect("the layout has rows");
            let read = Sleeping::read(head.since, head.totals, input, head.length);
            behind = length - head.end();
            sleeping = read.map_err(|error| RestoreError::Input(error.to_string()))?;
        }
        let state_length = behind.checked_sub(table_length).and_then(|left| left.checked_sub(DIGEST_BYTES as u64));
        let state_length = state_length.ok_or_else(|| CodecError::invalid("the length of a table", table_length))?;

        let table = read(input, table_length)?;
        let mut reader = Reader::new(&table);
        let head = reader.batch_id()?;
        let time_ms = reader.u64("the time of a snapshot")?;
        let elapsed: Duration = crate::log::batch::elapsed(&mut reader)?;
        let sessions = Sessions::decode(&mut reader, elapsed, layout >= LAYOUT);
        // Another version may have other action types, so report the mismatch instead of the decoding error.
        let mut sessions = sessions.map_err(|error| match &maker {
            Err(halt) if code == Code::Same => RestoreError::Halt(halt.clone()),
            _ => error.into(),
        })?;
        let roster = Roster::decode(&mut reader)?;
        let (carried, editions) = match carries_code(&begin) {
            true => Store::<C>::read_editions(&mut reader)?,
            false => ([].into(), Editions::default()),
        };
        let mut level = FORMAT_LEVEL_MIN;
        let mut settled = SettledFiles::default();
        let mut purged_before = 0;
        if layout >= WITH_LEVEL {
            level = read_level(&mut reader)?;
            sessions.chosen.forgotten = crate::log::batch::elapsed(&mut reader)?;
            (settled, purged_before) = SettledFiles::decode(&mut reader, level)?;
            sessions.chosen.owned_since =
                (level >= OWNERS_LEVEL).then(|| crate::log::batch::elapsed(&mut reader)).transpose()?;
        }
        if level <= SLEEP_LEVEL && (layout >= WITH_ROWS) != (level == SLEEP_LEVEL) {
            return Err(CodecError::invalid("the format level", level).into());
        }
        let maker = match maker {
            Ok(maker) => maker,
            Err(_) if code == Code::Changed => container.clone(),
            Err(halt) if carried.is_empty() => return Err(halt.into()),
            // Use the code in the snapshot, regardless of the code this node was started with.
            Err(halt) => match C::of_edition(&container, &carried) {
                Ok(loaded) => Arc::new(loaded),
                Err(_) if container.edition().is_none() => return Err(halt.into()),
                Err(why) => {
                    return Err(BatchError::Payload { what: "an edition", error: PayloadError::new(why) }.into());
                }
            },
        };
        if code == Code::Same {
            check(&maker)?;
        }
        let mut sweep = None;
        if layout >= WITH_ROWS {
            sleeping.changed_at = Index(reader.u64("the index of the last transition")?);
            sweep = Store::read_sweep(&*maker, &mut reader)?;
        }
        let (holds, time_jumps, kept_tables) = match level >= REPAIR_LEVEL {
            true => (Holds::decode(&mut reader)?, TimeJumps::decode(&mut reader)?, KeptTables::decode(&mut reader)?),
            false => Default::default(),
        };
        if level >= RECEIPTS_LEVEL && reader.left() > 0 {
            sessions.chosen.receipts = Some(Receipts::decode(&mut reader)?);
        }
        reader.end()?;
        drop(table);

        let mut state =
            Digested { input: Read::take(&mut *input, state_length), outline: Outline::default(), failed: false };
        let restored = maker.restore(&mut state);
        let unread = state.input.limit();
        let saved = state.digest();
        let unreadable = |error| BatchError::Payload { what: "a state", error };
        let mut restored = restored.map_err(unreadable)?;
        if unread > 0 {
            return Err(CodecError::invalid("bytes that follow the state of a snapshot", unread).into());
        }
        let stored_digest = Reader::new(&read(input, DIGEST_BYTES as u64)?).digest("the digest of a snapshot")?;
        let container = if code == Code::Same { maker.clone() } else { container };
        let known_by = if code == Code::Same { got } else { container.code() };
        if check(&container).is_err() {
            let writer = || match check(&maker) {
                Ok(()) => Some(maker.clone()),
                Err(_) => C::of_edition(&container, &carried).ok().map(Arc::new),
            };
            let has_sleepers = sleeping.count() > 0;
            let adopted = adopt(&*container, restored, version, writer, has_sleepers);
            restored = adopted.map_err(|failure| unreadable(PayloadError::new(failure)))?;
            if has_sleepers {
                sweep = Some(Sweep { since: index.next(), earlier: sweep.and_then(|sweep| sweep.earlier) });
            }
        }
        let stamps = Stamps { time_ms, elapsed };
        let mut store = Store {
            container,
            state: Arc::new(restored),
            index,
            head,
            stamps,
            sessions,
            roster,
            generation,
            code: known_by,
            reshaped: false,
            editions: if code == Code::Same { editions } else { Editions::default() },
            level,
            settled,
            purged_before,
            holds,
            time_jumps,
            kept_tables: if code == Code::Same { kept_tables } else { KeptTables::default() },
            sleeping: Arc::new(sleeping),
            sweep,
        };
        store.raise(level);
        let is = store.digest()?;
        if code == Code::Same && is != stored_digest {
            // Accept the mismatch only if the bytes are intact and the new digest is stable. The state was then merely
            // read into a different shape.
            if saved != Some(stored_digest) || store.digest_read_back()? != is {
                return Err(RestoreError::Halt(Halt::Diverged { index, came: stored_digest, is }));
            }
            store.reshaped = true;
        }
        Ok(store)
    }

    /// Returns the digest of the state after a round trip through `save` and `restore`.
    fn digest_read_back(&self) -> Result<Digest, RestoreError> {
        let mut bytes = Vec::new();
        let again = self.container.save(&self.state, &mut bytes).and_then(|_| self.container.restore(&mut &*bytes));
        let digest = again.and_then(|state| state.digest());
        digest.map_err(|error| Halt::Digest { index: self.index, error }.into())
    }
}

impl Origins {
    /// Decodes only the header of a snapshot.
    ///
    /// # Errors
    /// Fails if the bytes are too short or have an unknown layout.
    pub fn of_snapshot(bytes: &[u8]) -> Result<Origins, RestoreError> {
        Ok(origins(&mut Reader::new(bytes))?.1)
    }
}

/// Returns whether a snapshot's layout includes the container's code.
#[must_use]
pub fn carries_code(bytes: &[u8]) -> bool {
    matches!(bytes.first(), Some(&(WITH_CODE | WITH_CODE_AND_LEVEL | WITH_CODE_AND_ROWS)))
}

/// A reader that computes the digest of a state's bytes as they are read.
struct Digested<R> {
    input: R,
    outline: Outline,
    /// Whether scanning failed because the bytes are not MessagePack, as when the container uses its own format.
    failed: bool,
}

impl<R> Digested<R> {
    fn digest(&self) -> Option<Digest> {
        self.outline.end().ok().filter(|_| !self.failed)
    }
}

impl<R: Read> Read for Digested<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.input.read(into)?;
        self.failed = self.failed || self.outline.follow(&into[..read]).is_err();
        Ok(read)
    }
}

/// Reads `length` bytes, or fewer if the input ends first.
fn read(input: &mut dyn Read, length: u64) -> Result<Vec<u8>, RestoreError> {
    let mut bytes = Vec::new();
    let failed = |error: io::Error| RestoreError::Input(error.to_string());
    Read::take(input, length).read_to_end(&mut bytes).map_err(failed)?;
    Ok(bytes)
}

/// Decodes a snapshot's header into its encoding version, its metadata and its `Store::generation`.
fn origins(reader: &mut Reader<'_>) -> Result<(u8, Origins, u64), CodecError> {
    let layout = match reader.u8("the layout of a snapshot")? {
        layout @ 3..=WITH_CODE_AND_ROWS => layout,
        other => return Err(CodecError::invalid("the layout of a snapshot", other)),
    };
    let version = reader.u32("the container's version")?;
    let code = reader.digest("the container's code")?;
    let generation = match reader.u64("the generation of a snapshot")? {
        generation if generation <= GENERATION_MAX => generation,
        generation => return Err(CodecError::invalid("the generation of a snapshot", generation)),
    };
    let index = match reader.u64("the index of a snapshot")? {
        index if index >> 63 == 0 => Index(index),
        index => return Err(CodecError::invalid("the index of a snapshot", index)),
    };
    Ok((layout, Origins { version, code, index }, generation))
}
