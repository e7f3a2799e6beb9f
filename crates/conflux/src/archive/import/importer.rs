//! Converts and checks the rooms of an export, one at a time.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::addressing::{check_room, kinds};
use conflux_core::bugs::{self, Bug};
use conflux_core::container::holds;
use conflux_core::conversion::Conversion;
use conflux_core::holds::Holds;
use conflux_core::plain_json::JsonSize;
use conflux_core::sleep::{AllRooms, has_mutations};
use conflux_core::{
    Agenda, Container, Digest, Failure, Payload, RoomAccess, RoomName, Stamps, agendas_since, on_copy, room_kind,
};
use serde::{Deserialize, Serialize};

use super::lines::{ExportLines, ImportError, LineReader, RoomLine};
use super::schedule::{self, MergeRules, Rule, WorkReport};
use crate::archive::room_export::{ExportSource, version_of};
use crate::fit::UniqueValues;

/// What an operator says about an import, beside its lines.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ImportOptions {
    /// The last line of the file, which is needed before the others.
    pub source: ExportSource,
    /// Whether all timers and effects of the file are kept, although they may have run.
    pub release_effects: bool,
}

/// The cluster that gets the rooms, at one index.
pub(crate) struct TargetCluster<C: Container> {
    pub(crate) all: AllRooms<C>,
    pub(crate) id: u64,
    pub(crate) code: Digest,
    /// The code that ran before the last upgrade.
    pub(crate) former: Option<Arc<[u8]>>,
    pub(crate) holds: Holds,
    pub(crate) now: Stamps,
    pub(crate) purged_before: u64,
    /// The elapsed time at which its time was last set back, or zero.
    pub(crate) reset_at: Duration,
    pub(crate) room_count: usize,
    pub(crate) rooms_max: usize,
    pub(crate) room_bytes_max: usize,
}

/// A state that has only one room, and the JSON of that room.
pub(crate) struct SoleRoom<C: Container> {
    pub(crate) state: C::State,
    pub(super) json: String,
}

/// One room of the scope. `None` stands for a room that does not exist.
pub(crate) struct RoomStep<C: Container> {
    pub(crate) room: RoomName,
    pub(super) before: Option<SoleRoom<C>>,
    pub(crate) after: Option<SoleRoom<C>>,
    pub(super) work: WorkReport,
    pub(super) written: Option<WrittenRoom<C>>,
}

/// A room as other code has exported it.
pub(super) struct WrittenRoom<C: Container> {
    pub(super) state: C::State,
    pub(super) version: u32,
    /// The state for the running code, still with the file's timers and effects.
    pub(super) converted: C::State,
}

impl<C: Container> RoomStep<C> {
    pub(crate) fn is_change(&self) -> bool {
        self.before.as_ref().map(|it| &it.json) != self.after.as_ref().map(|it| &it.json)
    }
}

pub(crate) struct Importer<C: Container> {
    pub(crate) target: TargetCluster<C>,
    pub(super) options: ImportOptions,
    lines: LineReader<ExportLines>,
    /// The rooms that have had a line.
    seen: BTreeSet<RoomName>,
    /// The rooms of the scope that exist, and have not had a step.
    remaining: BTreeSet<RoomName>,
    /// Whether the scope has rooms with accounts, which stay as they are.
    pub(super) skips_accounts: bool,
    /// The unique values of the rooms that have had a line.
    pub(super) values: UniqueValues,
}

fn access<C: Container>(container: &C) -> &dyn RoomAccess<C::State, C::Method, C::Action> {
    container.rooms().expect("the importer has listed the rooms")
}

/// Runs the container's code on a state that no node has committed.
fn attempt<T>(work: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    on_copy::run(|| conflux_core::panics::caught("importing it", work)).map_err(|failure| failure.to_string()).flatten()
}

impl<C: Container> Importer<C> {
    pub(crate) fn new(
        target: TargetCluster<C>,
        options: ImportOptions,
        lines: ExportLines,
    ) -> Result<Self, ImportError> {
        let remaining = target.all.names_in(&options.source.scope).map_err(|error| ImportError::Refused(error.0))?;
        let lines = LineReader::new(lines);
        let values = UniqueValues::of_import(&*target.all.container);
        Ok(Importer { target, options, lines, seen: BTreeSet::new(), remaining, skips_accounts: false, values })
    }

    fn container(&self) -> &C {
        &self.target.all.container
    }

    /// Returns whether the file has been read to its end.
    pub(crate) fn has_read_all(&self) -> bool {
        self.lines.source().is_some()
    }

    /// Returns the digest of the file, the options and the running code, once the file has been read.
    pub(crate) fn input_digest(&self) -> Digest {
        let [file, code] = [self.lines.digest(), self.target.code].map(|digest| digest.0.to_le_bytes());
        Digest::of_pieces([&file[..], &code, &[self.options.release_effects.into()]])
    }

    /// Returns the next room of the file. The rooms that the file lacks follow only once it has proved to be complete.
    pub(crate) fn next_step(&mut self) -> Result<Option<RoomStep<C>>, ImportError> {
        while let Some(line) = self.lines.next_room()? {
            if self.has_accounts(&line.room) {
                self.skips_accounts = true;
                continue;
            }
            let room = line.room.clone();
            if !self.options.source.scope.contains(&room) {
                return Err(self.lines.error(format!("the room {room:?} is outside the scope in the last line")));
            }
            if !self.seen.insert(room.clone()) {
                return Err(self.lines.error(format!("the room {room:?} has had a line already")));
            }
            let before = self.take_present(&room)?;
            let step = attempt(|| {
                let step = self.step_of(line, before)?;
                self.add_values(&step).map_err(|failure| failure.to_string())?;
                Ok(step)
            });
            return step.map(Some).map_err(|problem| self.lines.error(format!("room {room:?}: {problem}")));
        }
        if self.lines.source() != Some(&self.options.source) {
            return Err(self.lines.error("it has changed since the import began"));
        }
        while let Some(room) = self.remaining.first().cloned() {
            let before = self.take_present(&room)?;
            if !self.has_accounts(&room) {
                let lost = self.merge("{}", before.as_ref(), &room).map_err(ImportError::Refused)?;
                let work = lost.map(|it| it.work).unwrap_or_default();
                return Ok(Some(RoomStep { room, before, after: None, work, written: None }));
            }
            self.skips_accounts = true;
        }
        Ok(None)
    }

    fn add_values(&mut self, step: &RoomStep<C>) -> Result<(), Failure> {
        let Some(after) = &step.after else { return Ok(()) };
        let present = step.before.as_ref().map(|before| &before.state);
        self.values.add_imported(&*self.target.all.container, present, &after.state, &step.room)
    }

    fn has_accounts(&self, room: &RoomName) -> bool {
        room_kind::find(kinds(self.container()), Some(room)).is_some_and(room_kind::RoomKind::has_accounts)
    }

    /// Returns the present state of a room of the scope, once.
    fn take_present(&mut self, room: &RoomName) -> Result<Option<SoleRoom<C>>, ImportError> {
        if !self.remaining.remove(room) {
            return Ok(None);
        }
        let read = || {
            let whole = self.target.all.state_with(Some(room)).map_err(|error| error.0)?;
            let rooms = access(self.container());
            let saved: Arc<[u8]> = rooms.save_room(&whole, room).map_err(|error| error.to_string())?.into();
            self.with_json(rooms.state_of(&whole, &[(room.clone(), saved)]).map_err(|error| error.to_string())?, room)
        };
        let unreadable = |why| ImportError::Refused(format!("the present room {room:?} cannot be read: {why}"));
        attempt(read).map(Some).map_err(unreadable)
    }

    fn with_json(&self, state: C::State, room: &RoomName) -> Result<SoleRoom<C>, String> {
        let mut json = Vec::new();
        access(self.container()).export_room(&state, room, &mut json).map_err(|error| error.to_string())?;
        Ok(SoleRoom { state, json: String::from_utf8(json).map_err(|error| error.to_string())? })
    }

    fn read(&self, container: &C, room: &RoomName, json: &str) -> Result<C::State, String> {
        let state = access(container).state_of_json(&self.target.all.state, room, json);
        state.map_err(|error| format!("`state` does not fit the container: {error}"))
    }

    fn step_of(&self, line: RoomLine, before: Option<SoleRoom<C>>) -> Result<RoomStep<C>, String> {
        let container = self.container();
        let room = line.room.clone();
        check_room(container, Some(&room)).map_err(|error| error.to_string())?;
        self.check_size(JsonSize::of(&line.state).bytes, before.as_ref())?;
        let (converted, written) = self.convert(line)?;
        let mut after = self.with_json(converted, &room)?;

        let mut work = WorkReport::default();
        if let Some(merged) = self.merge(&after.json, before.as_ref(), &room)? {
            let kind = room_kind::find(kinds(container), Some(&room));
            let known = kind.map_or_else(|| container.methods(), |kind| kind.methods.clone());
            if let Some(name) = merged.mutations.iter().find(|name| !known.contains(name)) {
                return Err(format!(
                    "a timer, an effect or a job would run the mutation {name:?}, which the code lacks"
                ));
            }
            if let Some(json) = merged.state {
                after = self.with_json(self.read(container, &room, &json)?, &room)?;
            }
            work = merged.work;
        }

        let step = RoomStep { room, before, after: Some(after), work, written };
        if step.is_change() {
            self.check(&step)?;
        }
        Ok(step)
    }

    /// Gives the state of a line the shape of the running code. If other code has written it, also returns it unconverted.
    fn convert(
        &self,
        RoomLine { room, version, state }: RoomLine,
    ) -> Result<(C::State, Option<WrittenRoom<C>>), String> {
        let container = self.container();
        let running = version_of(container, &room);
        if version > running {
            return Err(format!(
                "it has version {version}, and the cluster runs version {running}: deploy the newer code first"
            ));
        }
        let is_same_code = version == running && self.options.source.code == self.target.code.to_string();
        let own = self.read(container, &room, &state);
        if is_same_code || bugs::is(Bug::PutSkipsMigrate) {
            return Ok((own?, None));
        }
        let with_written =
            |state, converted: C::State| (converted.clone(), Some(WrittenRoom { state, version, converted }));
        if let Ok(own) = &own
            && let Some(converted) = access(container).convert_export(own, &room, version)
        {
            return Ok(with_written(own.clone(), converted.map_err(|failure| failure.to_string())?));
        }
        if version == running {
            return own.map(|own| with_written(own.clone(), own));
        }
        let has_version =
            |earlier: &C| check_room(earlier, Some(&room)).is_ok() && version_of(earlier, &room) == version;
        let Some(earlier) = container.other_version().filter(has_version) else {
            own?;
            return Err(format!(
                "it has version {version}, and this program can convert no such state to version {running}"
            ));
        };
        let stored = self.read(&earlier, &room, &state)?;
        let converted = Conversion::between(&earlier, container).apply(stored.clone(), true);
        Ok(with_written(stored, converted.map_err(|failure| failure.to_string())?))
    }

    pub(super) fn is_foreign(&self) -> bool {
        self.options.source.cluster != format!("{:x}", self.target.id)
    }

    /// Returns the time up to which the timers of a room may have run.
    fn last_run(&self, room: &RoomName) -> Stamps {
        let since = self.target.holds.of_room(room).map_or(self.target.now, |hold| hold.since);
        // The time may have been set back since the hold began.
        Stamps { time_ms: since.time_ms.min(self.target.now.time_ms), ..since }
    }

    /// Decides about the timers and effects of mutations. Returns `None` if the container has no mutations.
    fn merge(
        &self,
        json: &str,
        before: Option<&SoleRoom<C>>,
        room: &RoomName,
    ) -> Result<Option<schedule::Merged>, String> {
        if !has_mutations(self.container()) {
            return Ok(None);
        }
        let source = &self.options.source;
        let elapsed_ms = self.target.now.elapsed.as_millis();
        let rule = if self.options.release_effects {
            let shift_ms = elapsed_ms as i128 - i128::from(source.elapsed_ms);
            Rule::Release { elapsed_shift_ms: if self.is_foreign() { shift_ms } else { 0 } }
        } else {
            let continued = source.continued.as_ref().map(|rooms| rooms.get(room).map_or(&[][..], Vec::as_slice));
            Rule::Repair { export_ms: source.time_ms, now_ms: self.last_run(room).time_ms, continued }
        };
        let rules = MergeRules { rule, scope: &source.scope, import_number: elapsed_ms };
        schedule::merge(json, before.map(|it| &*it.json), rules).map(Some).map_err(|error| error.to_string())
    }

    /// Refuses a state with too many bytes. A repair may shrink a full room without bringing it under the limit.
    fn check_size(&self, bytes: usize, before: Option<&SoleRoom<C>>) -> Result<(), String> {
        let bytes_max = self.target.room_bytes_max;
        if bytes > bytes_max.max(before.map_or(0, |it| it.json.len())) {
            return Err(format!("it has {bytes} bytes, and a room is full at {bytes_max}: raise `--room-bytes-max`"));
        }
        Ok(())
    }

    /// Checks a room that is to be put.
    fn check(&self, step: &RoomStep<C>) -> Result<(), String> {
        let after = step.after.as_ref().expect("a line gives its room a state");
        self.check_size(after.json.len(), step.before.as_ref())?;
        let initial = self.with_json(self.container().initial(), &step.room)?;
        if has_mutations(self.container()) && initial.json.starts_with('{') && !after.json.starts_with('{') {
            return Err("`state` must be an object. To remove the room, delete its line".into());
        }
        holds(self.container(), &after.state).map_err(|why| format!("it violates the invariant: {why}"))?;
        self.check_agenda(step, after)
    }

    /// Refuses a state whose `effects` or `wake` would run something again. The leader cannot edit such a state.
    fn check_agenda(&self, step: &RoomStep<C>, after: &SoleRoom<C>) -> Result<(), String> {
        let now = self.last_run(&step.room);
        let agenda_of = |room: &SoleRoom<C>| {
            agendas_since(self.container(), &room.state, (&[Some(step.room.clone())], true), &[], now.elapsed).pop()
        };
        let Agenda { wake, effects, jobs, .. } = agenda_of(after).unwrap_or_default();
        // A job without a due time does not fit the code. If it is open already, it need not stop a repair.
        let mut revived = jobs.iter().filter(|job| !step.work.continued.contains(&job.progress.id));
        if let Some(job) = revived.find(|job| job.due_ms.is_none()) {
            let failure = job.progress.failure.as_deref().unwrap_or_default();
            return Err(format!("a job could not run, so delete it from the file: {failure}"));
        }
        let wake = wake.map_err(|failure| failure.to_string())?;
        let effects = effects.map_err(|failure| failure.to_string())?;
        if self.is_foreign() && wake.as_ref().is_some_and(|wake| wake.time_ms().is_none()) {
            return Err("its `wake` returns a time of `elapsed`, which means nothing in another cluster".into());
        }
        if self.options.release_effects {
            let is_shifted = has_mutations(self.container()) && after.json.contains(conflux_core::mutation::SCHEDULE);
            return match effects.iter().find(|effect| effect.until.is_some() && self.is_foreign() && !is_shifted) {
                Some(effect) => Err(format!("`until` of its effect {:?} means nothing in another cluster", effect.id)),
                None => Ok(()),
            };
        }

        let present = step.before.as_ref().and_then(agenda_of).unwrap_or_default();
        let open = present.effects.iter().flatten().map(|effect| &*effect.id);
        let harmless = BTreeSet::from_iter(open.chain(step.work.effects.iter().map(String::as_str)));
        if let Some(effect) = effects.iter().find(|effect| !harmless.contains(&*effect.id)) {
            return Err(format!(
                "it would reopen the effect {:?}: edit the state, or pass --release-effects",
                effect.id
            ));
        }
        // The timers of `schedule` have been merged.
        let is_overdue = |wake: &conflux_core::Wake<C::Method>| {
            wake.method.following_timers().is_none() && wake.remaining(now.time_ms, now.elapsed).is_zero()
        };
        if wake.as_ref().is_some_and(is_overdue) && !present.wake.iter().flatten().any(is_overdue) {
            return Err("its `wake` is overdue, and would run again: edit the state, or pass --release-effects".into());
        }
        Ok(())
    }
}
