//! `conflux replay`: applies the log in an incident file (a dump of one node's data), action by action.

use std::fs::File;
use std::io::{BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use conflux::disk::EntryId;
use conflux::incident::{Extent, Incident, IncidentError, ReplayError};
use conflux::json::JsonChange;
use conflux::sleep::AllRooms;
use conflux_core::container::holds;
use conflux_core::room_access::HAS_NO_ROOMS;
use conflux_core::{
    Applied, Batch, Code, Committed, Container, Digest, Failure, Halt, Index, Origins, Payload, PayloadError,
    RestoreError, RoomName, Store,
};
use jiff::Timestamp;
use serde_json::Value;

use crate::container::factory::Factory;
use crate::container::invariant::{By, Guarded, Guarding, NewViolation};
use crate::incident::args::ReplayOptions;
use crate::process::interrupt::Interrupt;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::json::{change_value, state_text};
use crate::ui::output::{say, tell};
use crate::ui::progress::{ProgressDisplay, waiting};
use crate::ui::text::shortened;

const INCIDENT_BYTES_MAX: u64 = 64 << 30;

/// The number of leading bytes that identify an incident file and its format version.
const BEGIN_BYTES: u64 = 9;

const BUFFER_BYTES: usize = 64 << 10;

const SHOWN_CHARS: usize = 300;

const BROKEN_MAX: usize = 10;

/// An incident, and the file from which it was read.
pub(crate) struct IncidentFile {
    pub(crate) path: PathBuf,
    pub(crate) incident: Incident,
}

/// Reads an incident. Other kinds of file are rejected after their first bytes.
pub(crate) fn read(path: &Path) -> Result<IncidentFile, Refusal> {
    let of_file = |error| Refusal::of_file(path, &error);
    // Check before opening, which would block on a pipe without a writer.
    let found = std::fs::metadata(path).map_err(of_file)?;
    if found.is_dir() {
        return Err(of_file(std::io::ErrorKind::IsADirectory.into()));
    }
    let refused = |error: String| Refusal::naming(path, &error);
    if !found.is_file() {
        return Err(refused("it is a pipe or a device; an incident must be a regular file".into()));
    }
    if found.len() > INCIDENT_BYTES_MAX {
        return Err(refused(format!("it has {} bytes, but the limit is {INCIDENT_BYTES_MAX}", found.len())));
    }
    let file = File::open(path).map_err(of_file)?;
    let mut bytes = Vec::new();
    (&file).take(BEGIN_BYTES).read_to_end(&mut bytes).map_err(of_file)?;
    let begin = Bytes::copy_from_slice(&bytes);
    if let Err(error @ (IncidentError::Foreign | IncidentError::Backup | IncidentError::Version { .. })) =
        Incident::decode(&begin)
    {
        return Err(Refusal::of_bytes(path, &begin, &error));
    }
    if let Err(error) = bytes.try_reserve_exact(usize::try_from(found.len()).unwrap_or(usize::MAX)) {
        return Err(refused(format!("cannot load its {} bytes into memory: {error}", found.len())));
    }
    file.take(INCIDENT_BYTES_MAX).read_to_end(&mut bytes).map_err(of_file)?;
    let incident = Incident::decode(&bytes.into()).map_err(|error| refused(error.to_string()))?;
    Ok(IncidentFile { path: path.to_owned(), incident })
}

/// Replays an incident, prints its actions or the final state, and compares the result with the recorded digest.
pub(crate) async fn run<F: Factory>(factory: F, found: IncidentFile, options: ReplayOptions) -> Result<Exit, Refusal> {
    let interrupt = Interrupt::listen();
    // Replay on a separate thread, so that signals are still handled.
    let factory = Guarding::new(factory);
    let work = tokio::task::spawn_blocking(move || replay(&factory, &found, &options, &interrupt));
    match work.await {
        // If the reader closes the output, the replay is incomplete and must not report success.
        Ok(done) => done.map_err(Refusal::unread),
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            Err(error) => Err(Refusal::new(format!("the replay was aborted: {error}"))),
        },
    }
}

fn replay<F: Factory>(
    factory: &Guarding<F>,
    IncidentFile { path, incident }: &IncidentFile,
    options: &ReplayOptions,
    interrupt: &Interrupt,
) -> Result<Exit, Refusal> {
    describe(path, incident);
    let container = Arc::new(factory.make()?);
    let code = code_of(&factory.name(), &*container, incident);
    let store = match waiting("loading the snapshot", || incident.store_by(container, code)) {
        Ok(store) => store,
        Err(IncidentError::Restore(error @ (RestoreError::Payload(_) | RestoreError::Halt(_)))) => {
            tell!("stopped at the beginning: {error}");
            let diverged = matches!(error, RestoreError::Halt(Halt::Diverged { .. }));
            return Ok(if diverged { Exit::Diverged } else { Exit::BadLines });
        }
        Err(error) => return Err(Refusal::naming(path, &error)),
    };
    if options.room.is_some() && store.container().rooms().is_none() {
        return Err(Refusal::new(format!("--room: {HAS_NO_ROOMS}")));
    }
    let begin = store.index();
    if let (Some(from), Some(to)) = (options.from, options.to)
        && from >= to
    {
        return Err(Refusal::new(format!(
            "--from {from} --to {to} leaves nothing to print: --from must be before --to"
        )));
    }
    if let Some(to) = options.to.filter(|to| *to < begin.0) {
        return Err(Refusal::new(format!(
            "--to {to} is before index {begin}, where the incident's snapshot was taken: earlier actions are not in \
             the incident"
        )));
    }
    let bytes: u64 = incident.batches().map(|(_, bytes)| bytes.len() as u64).sum();
    let mut walk = IncidentReplay {
        factory,
        incident,
        options,
        interrupt,
        code,
        store,
        output: BufWriter::with_capacity(BUFFER_BYTES, std::io::stdout().lock()),
        progress: ProgressDisplay::new(Some(bytes), "actions", !options.state),
        skipped: 0,
        compared: None,
        violations: Vec::new(),
        violation_count: 0,
        asked: begin,
    };
    walk.note_beginning();
    let ended = walk.go();
    walk.progress.finish();
    walk.end(ended?)
}

pub(crate) fn describe(path: &Path, incident: &Incident) {
    let cluster = match incident.cluster {
        0 => "no cluster".to_owned(),
        cluster => format!("cluster {cluster:x}, generation {}", incident.generation),
    };
    let taken = utc(incident.taken_ms);
    let program = &incident.program;
    tell!("{}: node {:?} of {cluster}, taken {taken} by conflux {program}", path.display(), &*incident.node);
    let status: Value = conflux::plain_json::from_str(&incident.status).unwrap_or_default();
    if let Some(why) = status["stopped"].as_str() {
        tell!("  it stopped: {}", shown(why));
    }
    let code = match incident.code {
        code if code == Digest::default() => String::new(),
        code => format!(", code {code}"),
    };
    tell!("  its container had version {}{code}", incident.container_version);
    let digest = incident.digest.map_or_else(|| "no digest".to_owned(), |digest| format!("digest {digest}"));
    let entry = |id: Option<EntryId>| id.map_or_else(|| "no entry".to_owned(), |id| format!("entry {id}"));
    let applied = entry(incident.applied);
    let committed = entry(incident.committed);
    tell!("  it was at index {}, {digest}; applied up to {applied}, committed up to {committed}", incident.index);
    let snapshot = match &incident.snapshot {
        None => "no snapshot".to_owned(),
        Some(snapshot) => match Origins::of_snapshot(&snapshot.store) {
            Ok(origins) => format!("a snapshot at index {}", origins.index),
            Err(error) => format!("a snapshot that cannot be used ({error})"),
        },
    };
    let entries = incident.entries.len();
    tell!("  it held {snapshot} and {entries} {} of the log", if entries == 1 { "entry" } else { "entries" });
}

/// Determines whether the container has the code that the node ran. Prints a warning if not.
pub(crate) fn code_of<C: Container>(name: &str, container: &C, incident: &Incident) -> Code {
    let version = container.version();
    let code = container.code();
    if container.edition().is_some() {
        // The incident either contains the code or reports that it does not.
        return Code::Same;
    }
    if Halt::check_code(container, incident.container_version, incident.code).is_ok() {
        return Code::Same;
    }
    let differs = match version == incident.container_version {
        false => format!("it has version {version}, and the node had {}", incident.container_version),
        true => format!("its code is {code}, and the node's was {}", incident.code),
    };
    tell!(
        "warning: {name} is not the code that the node ran: {differs}. The output shows the result of the same \
         actions with {name}"
    );
    Code::Changed
}

/// The state of a replay while it applies an incident's log.
struct IncidentReplay<'a, F: Factory, W: Write> {
    factory: &'a Guarding<F>,
    incident: &'a Incident,
    options: &'a ReplayOptions,
    interrupt: &'a Interrupt,
    code: Code,
    store: Store<CheckedContainer<F>>,
    output: W,
    progress: ProgressDisplay,
    skipped: u64,
    /// The index and state hash that the replay reached where the node had stopped applying, to compare with the hash
    /// that the node recorded.
    compared: Option<(Index, Result<Digest, ReplayDigestError>)>,
    /// Descriptions of the first invariant violations.
    violations: Vec<String>,
    violation_count: usize,
    /// The index up to which the invariant was checked, so that actions replayed twice are reported once.
    asked: Index,
}

/// The container, wrapped to check its invariant after each action.
type CheckedContainer<F> = Arc<Guarded<<F as Factory>::Container>>;
type State<F> = <<F as Factory>::Container as Container>::State;

/// The index and the state at which a replay stopped, and the reason.
struct ReplayEnd<F: Factory> {
    index: Index,
    /// The state at `index`; `None` if the reducer failed in a batch and the failing action could not be identified.
    state: Option<Arc<State<F>>>,
    why: Why,
}

enum Why {
    Through,
    /// Reached the index given by `--to`.
    Asked,
    Interrupted,
    Stopped(String),
}

/// The reason why a replayed state has no digest.
#[derive(Clone, Debug, thiserror::Error)]
enum ReplayDigestError {
    /// The store's current state cannot be serialized.
    #[error(transparent)]
    Store(Box<Halt>),
    /// The state at which the replay ended cannot be serialized.
    #[error(transparent)]
    State(PayloadError),
}

/// The reason why a replayed state cannot be shown as JSON.
#[derive(Debug, thiserror::Error)]
enum StateJsonError {
    /// The state or the room cannot be serialized.
    #[error(transparent)]
    Serialize(#[from] PayloadError),
    /// The room cannot be read from the incident.
    #[error("room {room:?} is not awake, and an incident lacks most of the rooms that sleep")]
    Asleep { room: RoomName },
    /// The room's text cannot be parsed.
    #[error(transparent)]
    Parse(#[from] serde_json::Error),
}

/// The action of a batch at which the reducer has failed.
struct FailedReduction<C: Container> {
    /// The actions of the same batch that were applied before the failing one.
    passed: Vec<Committed<C>>,
    action: Committed<C>,
    failure: Failure,
    /// The state just before the failing action, if it could be rebuilt.
    before: Option<Arc<C::State>>,
}

impl<F: Factory, W: Write> IncidentReplay<'_, F, W> {
    fn go(&mut self) -> Result<ReplayEnd<F>, Refusal> {
        let extent = if self.options.uncommitted { Extent::Logged } else { Extent::Committed };
        for step in self.incident.steps::<CheckedContainer<F>>(extent) {
            if self.interrupt.exit().is_some() {
                return Ok(self.here(Why::Interrupted));
            }
            if self.options.to.is_some_and(|to| self.store.index().0 >= to) {
                return Ok(self.here(Why::Asked));
            }
            if Some(step.id) > self.incident.applied {
                self.compare_here();
            }
            let before = self.store.index();
            if let Ok(batch) = step.batch()
                && batch.header.prev == self.store.head()
                && let Some(to) = self.options.to.filter(|to| *to < before.0.saturating_add(batch.actions()))
            {
                return self.part(step.id, batch, Index(to), step.is_committed);
            }
            let applied = step.apply(&mut self.store, self.code);
            self.note(step.id);
            match applied {
                Ok(Applied::Skipped) => self.skipped += 1,
                Ok(Applied::Changes(changes)) => self.show(&changes.iter().collect::<Vec<_>>(), step.is_committed)?,
                Err(ReplayError::Halt { halt: Halt::Reducer { failure, .. }, .. }) => {
                    return self.broken(step.id, before, &failure, step.is_committed);
                }
                Err(error) => return Ok(self.stopped(before, &error)),
            }
            self.progress.advance(self.store.index().0 - before.0, step.bytes);
        }
        Ok(self.here(Why::Through))
    }

    /// Returns the replay's result when it ends after the last applied batch.
    fn here(&self, why: Why) -> ReplayEnd<F> {
        ReplayEnd { index: self.store.index(), state: Some(self.store.state().clone()), why }
    }

    /// Returns the replay's result when a batch cannot be read or applied. The store's index may have advanced past
    /// `before`, but the state is unchanged.
    fn stopped(&self, before: Index, error: &ReplayError) -> ReplayEnd<F> {
        let why = Why::Stopped(format!("stopped after index {before}: {error}"));
        ReplayEnd { index: before, state: Some(self.store.state().clone()), why }
    }

    /// Replays a batch up to the index `to` inside it. `known` says whether the batch is known to be committed.
    fn part(
        &mut self,
        id: EntryId,
        batch: &Batch<CheckedContainer<F>>,
        to: Index,
        known: bool,
    ) -> Result<ReplayEnd<F>, Refusal> {
        let before = self.store.index();
        let header = &batch.header;
        let is_allowed = match self.code {
            Code::Same => Halt::check_code(&**self.store.container(), header.version, header.code),
            Code::Changed => {
                batch.check_patches(self.store.container()).map_err(|failure| Halt::Reducer { index: before, failure })
            }
        };
        let actions = is_allowed.and_then(|()| Ok(self.store.actions_in(batch)?));
        let actions: Vec<_> = match actions {
            Ok(actions) => actions.into_iter().take_while(|action| action.index <= to).collect(),
            Err(halt) => return Ok(self.stopped(before, &ReplayError::Halt { id, halt })),
        };
        let reduced = through(&self.store, actions);
        self.note(id);
        match reduced {
            Ok((actions, state)) => {
                self.show(&actions, known)?;
                Ok(ReplayEnd { index: to, state: Some(Arc::new(state)), why: Why::Asked })
            }
            Err(broken) => self.broken_at(id, *broken, known),
        }
    }

    /// Finds the action of a batch at which the reducer failed. The failure left the state machine mid-batch, so a new
    /// one replays the log up to that batch.
    fn broken(&mut self, id: EntryId, before: Index, failure: &Failure, known: bool) -> Result<ReplayEnd<F>, Refusal> {
        match self.again(id) {
            Some(broken) => self.broken_at(id, *broken, known),
            None if self.interrupt.exit().is_some() => {
                Ok(ReplayEnd { index: before, state: None, why: Why::Interrupted })
            }
            None => Ok(ReplayEnd {
                index: before,
                state: None,
                why: Why::Stopped(format!(
                    "stopped after index {before}: the batch in entry {id} cannot be applied: the reducer failed: \
                     {failure}. The failing action is unknown: when they were reduced again one by one, none failed"
                )),
            }),
        }
    }

    fn again(&self, at: EntryId) -> Option<Box<FailedReduction<CheckedContainer<F>>>> {
        let container = Arc::new(self.factory.make().ok()?);
        let mut store = self.incident.store_by(container, self.code).ok()?;
        for step in self.incident.steps::<CheckedContainer<F>>(Extent::Logged) {
            if step.id == at {
                return through(&store, step.actions(&store).ok()?).err();
            }
            if self.interrupt.exit().is_some() {
                return None;
            }
            step.apply(&mut store, self.code).ok()?;
        }
        None
    }

    fn broken_at(
        &mut self,
        id: EntryId,
        broken: FailedReduction<CheckedContainer<F>>,
        known: bool,
    ) -> Result<ReplayEnd<F>, Refusal> {
        self.show(&broken.passed, known)?;
        let JsonChange { index, action, origin, .. } = JsonChange::of(&broken.action);
        let action = shown(&action.to_string());
        let failure = &broken.failure;
        let why = format!(
            "stopped at index {index}: the reducer fails on {action}, performed at {origin} and in entry {id}: {failure}"
        );
        let before = Index(index.0.saturating_sub(1));
        Ok(ReplayEnd { index: before, state: broken.before, why: Why::Stopped(why) })
    }

    /// Prints actions, unless `--state` was given.
    fn show(&mut self, actions: &[Committed<CheckedContainer<F>>], is_committed: bool) -> Result<(), Refusal> {
        if self.options.state {
            return Ok(());
        }
        for action in actions.iter().filter(|action| action.index.0 > self.options.from.unwrap_or(0)) {
            let mut value = change_value(&JsonChange::of(action));
            let is_in =
                |room| value["action"]["room"] == room || conflux::parts::part_in(&value["action"], room).is_some();
            if !self.options.room.as_deref().is_none_or(is_in) {
                continue;
            }
            if !is_committed {
                value["uncommitted"] = true.into();
            }
            writeln!(self.output, "{}", conflux::text::printable(&value.to_string()))
                .map_err(|error| Refusal::of_output(&error))?;
        }
        Ok(())
    }

    /// Records an invariant violation in the starting state.
    fn note_beginning(&mut self) {
        drop(self.store.container().take_broken());
        if let Err(message) = holds(&**self.store.container(), self.store.state()) {
            self.violation_count += 1;
            self.violations.push(format!(
                "at index {}, where the replay begins, the state breaks the invariant: {}",
                self.asked,
                shown(&message)
            ));
        }
    }

    /// Records the invariant violations caused by an entry's actions.
    fn note(&mut self, id: EntryId) {
        for NewViolation { by, message } in self.store.container().take_broken() {
            let By::Action { index, action, origin } = by else { continue };
            if index <= self.asked {
                continue;
            }
            self.asked = index;
            self.violation_count += 1;
            if self.violations.len() < BROKEN_MAX {
                self.violations.push(format!(
                    "at index {index} {}, performed at {origin} and in entry {id}, broke the invariant: {}",
                    shown(&action),
                    shown(&message)
                ));
            }
        }
        self.asked = self.asked.max(self.store.index());
    }

    fn print_violations(&self) {
        for text in &self.violations {
            tell!("{text}");
        }
        match self.violation_count - self.violations.len() {
            0 => {}
            1 => tell!("the invariant broke once more"),
            more => tell!("the invariant broke {more} more times"),
        }
    }

    /// Saves the state's hash, for comparison with the hash in the incident file. Does so once, when the replay has
    /// applied everything that the node had applied.
    fn compare_here(&mut self) {
        if self.compared.is_none() && self.is_comparable() {
            let digest = self.store.digest().map_err(|halt| ReplayDigestError::Store(Box::new(halt)));
            self.compared = Some((self.store.index(), digest));
        }
    }

    fn is_comparable(&self) -> bool {
        let begin = self.incident.snapshot.as_ref().and_then(|snapshot| snapshot.last);
        // A snapshot that was being installed is newer than the recorded digest.
        self.incident.digest.is_some() && begin <= self.incident.applied
    }

    /// Prints the state if requested, and reports the result of the replay.
    fn end(mut self, end: ReplayEnd<F>) -> Result<Exit, Refusal> {
        self.output.flush().map_err(|error| Refusal::of_output(&error))?;
        self.print_violations();
        if let (Why::Interrupted, Some(exit)) = (&end.why, self.interrupt.exit()) {
            tell!("interrupted at index {}, before the replay was complete", end.index);
            return Ok(exit);
        }
        if let Why::Through = end.why {
            self.compare_here();
            if let Some(to) = self.options.to.filter(|to| *to > end.index.0) {
                return Err(self.not_reached(to, end.index));
            }
        }
        if let Some(from) = self.options.from.filter(|from| *from >= end.index.0) {
            tell!("--from {from} leaves nothing to print: the replay ends at index {}", end.index);
        }
        let digest = end.state.as_deref().map(|state| state.digest().map_err(ReplayDigestError::State));
        if let (Why::Asked, true, Some(digest)) = (&end.why, self.is_comparable(), &digest)
            && end.index == self.incident.index
        {
            self.compared.get_or_insert((end.index, digest.clone()));
        }
        if self.options.state {
            match end.state.as_deref().map(|state| self.state_value(state)) {
                Some(Ok(state)) => say!("{}", state_text(end.index, &state))?,
                Some(Err(error)) => tell!("the state at index {} cannot be shown as JSON: {error}", end.index),
                None => tell!("there is no state to show"),
            }
        }
        if let (true, None, count @ 1..) = (self.options.state, &self.options.room, self.store.sleeping().count()) {
            tell!("{count} rooms sleep, and are missing from this state");
        }
        let agrees = self.print_comparison();
        if self.compared.as_ref().is_none_or(|(index, _)| *index != end.index) {
            self.print_position(&end, digest);
        }
        match self.skipped {
            0 => {}
            1 => tell!(
                "1 batch was skipped, as on every node: the leader computed it from a state that was never committed"
            ),
            skipped => tell!(
                "{skipped} batches were skipped, as on every node: the leader computed them from states that were \
                 never committed"
            ),
        }
        if let Why::Stopped(why) = &end.why {
            tell!("{why}{}", if self.options.state { "" } else { ". --state shows the state before it" });
        }
        let left = self.incident.uncommitted_count();
        if left > 0 && !self.options.uncommitted && matches!(end.why, Why::Through) {
            let follow =
                if left == 1 { "1 batch follows that was" } else { &format!("{left} batches follow that were") };
            tell!(
                "{follow} not known to be committed, and may have been discarded; --uncommitted includes such batches"
            );
        }
        Ok(match (agrees, end.why) {
            (Some(false), _) => Exit::Diverged,
            (_, Why::Stopped(_)) => Exit::BadLines,
            _ if self.violation_count > 0 => Exit::BadLines,
            _ => Exit::Good,
        })
    }

    /// Converts a state to JSON: all of it, or the room that `--room` names.
    fn state_value(&self, state: &State<F>) -> Result<Value, StateJsonError> {
        let Some((rooms, room)) = self.store.container().rooms().zip(self.options.room.as_ref()) else {
            return Ok(state.to_json()?);
        };
        let mut text = Vec::new();
        let mut asleep = None;
        if !rooms.contains(state, room) && self.store.sleeping().count() > 0 {
            let all = AllRooms { state: Arc::new(state.clone()), ..self.store.all_rooms() };
            let unknown = |_| StateJsonError::Asleep { room: room.clone() };
            asleep = Some(all.state_with(Some(room)).map_err(unknown)?);
        }
        rooms.write_room(asleep.as_deref().unwrap_or(state), room, &mut text)?;
        Ok(conflux::plain_json::from_slice(&text)?)
    }

    fn not_reached(&self, to: u64, reached: Index) -> Refusal {
        let hint = if self.options.uncommitted {
            ""
        } else {
            "; --uncommitted includes entries that were not known to be committed"
        };
        Refusal::new(format!("--to {to} is not in the incident: it ends at index {reached}{hint}"))
    }

    /// Prints and returns whether the state matches the recorded digest. Returns `None` if it was not compared.
    fn print_comparison(&self) -> Option<bool> {
        let (index, digest) = self.compared.as_ref()?;
        let recorded = self.incident.digest?;
        let of = &self.incident;
        let place = self.incident.index;
        let digest = match digest {
            Ok(digest) if (*index, *digest) == (place, recorded) => {
                tell!("at index {index} the state has digest {digest}, which is what the incident recorded");
                return Some(true);
            }
            Ok(digest) => format!("has digest {digest}"),
            Err(error) => format!("has no digest ({error})"),
        };
        let why = match self.code {
            Code::Changed => "the replay used different code",
            Code::Same => "the container is not deterministic, or what the node held in memory was damaged",
        };
        tell!("at index {index} the state {digest}, and {} recorded {recorded} at index {place}: {why}", &*of.node);
        Some(false)
    }

    /// Prints the final index and state hash, and why that hash was not compared with the recorded one.
    fn print_position(&self, end: &ReplayEnd<F>, digest: Option<Result<Digest, ReplayDigestError>>) {
        let digest = match digest {
            Some(Ok(digest)) => format!("the state has digest {digest}"),
            Some(Err(error)) => format!("the state has no digest ({error})"),
            None => "there is no state".to_owned(),
        };
        let why = match (self.compared.is_some(), self.is_comparable()) {
            (true, _) => "the node had not reached that index".to_owned(),
            (false, true) => format!("the incident recorded the digest of index {} only", self.incident.index),
            (false, false) => "the incident recorded none to compare it with".to_owned(),
        };
        tell!("at index {} {digest}; {why}", end.index);
    }
}

/// Applies the actions one by one to a copy of the state. Returns them with the resulting state, or the first failure.
#[expect(clippy::type_complexity, reason = "each input has a result")]
fn through<C: Container>(
    store: &Store<C>,
    mut actions: Vec<Committed<C>>,
) -> Result<(Vec<Committed<C>>, C::State), Box<FailedReduction<C>>> {
    let reduce = |state: &mut C::State, actions: &[Committed<C>]| {
        let failed =
            |(nth, action): (usize, &Committed<C>)| Some((nth, action.reduce(store.container(), state).err()?));
        actions.iter().enumerate().find_map(failed)
    };
    let mut state = (**store.state()).clone();
    let Some((nth, failure)) = reduce(&mut state, &actions) else { return Ok((actions, state)) };
    // The failed action may have left the state half-modified.
    let mut before = (**store.state()).clone();
    let is_before = reduce(&mut before, &actions[..nth]).is_none();
    actions.truncate(nth + 1);
    let action = actions.pop().expect("this is the action that failed");
    Err(Box::new(FailedReduction { passed: actions, action, failure, before: is_before.then(|| Arc::new(before)) }))
}

/// Shortens external text and replaces its control characters, so that it fits on one line.
fn shown(text: &str) -> String {
    shortened(&text.replace(|c: char| c.is_control(), " "), SHOWN_CHARS)
}

/// Formats milliseconds since the Unix epoch as a UTC date and time.
fn utc(time_ms: u64) -> String {
    match i64::try_from(time_ms).map(Timestamp::from_millisecond) {
        Ok(Ok(time)) => time.strftime("%Y-%m-%d %H:%M:%S UTC").to_string(),
        // The file may contain any value, including one after the year 9999.
        _ => format!("{time_ms} ms after 1970"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_formatted_as_dates() {
        assert_eq!(utc(951_782_399_999), "2000-02-28 23:59:59 UTC");
        assert_eq!(utc(u64::MAX), format!("{} ms after 1970", u64::MAX));
    }

    #[test]
    fn text_from_a_file_prints_on_one_line() {
        assert_eq!(shown("no\u{1b}[2J\nbar"), "no [2J bar");
        assert_eq!(shown(&"x".repeat(1_000)).chars().count(), SHOWN_CHARS + 1);
    }
}
