//! The `Container` implementation for scripts.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use conflux_core::container::SampleScene;
use conflux_core::edition::EDITION_BYTES_MAX;
use conflux_core::lookups::AwakeRooms;
use conflux_core::room_access::{ROOMS_CHANGED, changed_rooms, mark_saved, without_mark};
use conflux_core::runtime::{Derived, Judgement, Runtime, RuntimeRef, Submission};
use conflux_core::tables::{Replacements, replacements};
use conflux_core::{
    Agenda, Agendas, BatchContext, Bookmark, Call, CallError, Container, Context, Decided, Decision, Digest, Effects,
    Failure, Origin, Payload, PayloadError, Presence, Random, Reduction, Reject, RoomAccess, RoomName, Shape, Table,
    Users, Wake, panics, room_kind,
};
use serde_json::Value;

use crate::base::call::{Action, Method};
use crate::base::error::ScriptError;
use crate::base::failure_log;
use crate::base::finding::Report;
use crate::base::options::Options;
use crate::check::DevelopmentCheck;
use crate::migration::{self, Earlier};
use crate::runtime::batch::BatchPosition;
use crate::runtime::exports::ScriptKind;
use crate::runtime::exports::placed;
use crate::runtime::host::{HeapPurpose, Streams};
use crate::runtime::rooms::{key, named};
use crate::runtime::shared_heap::{CallTimeLimits, InvariantViolation, SharedHeap};
use crate::source::mistake_lint::Mistake;
use crate::source::semantics_version::RULES;
use crate::source::{Sources, supported};
use crate::state::ScriptState;
use crate::tree::{self, ObjectBuilder};
use crate::users;

/// A container whose methods and reducer are in a JavaScript file.
///
/// It owns one JavaScript heap, which runs one call at a time. Give each node its own container, from
/// [`load`](Self::load) or [`another`](Self::another): nodes that share one block each other.
pub struct ScriptContainer {
    engine: SharedHeap,
    sources: Arc<Sources>,
    options: Options,
    initial: ScriptState,
    earlier_codes: Vec<Digest>,
    /// The other scripts that earlier releases made of the same source files.
    formers: Vec<Arc<Sources>>,
    /// The directory prefixed to file names in messages.
    shown: PathBuf,
    check: Option<DevelopmentCheck>,
    /// The script's files, serialized for the cluster's log and snapshots. `None` unless upgrades are enabled.
    edition: Option<Arc<[u8]>>,
    /// The script's views and access rules for end users. Unwind-safe because its closures only lock a JavaScript heap,
    /// which stays usable after a panic.
    users: AssertUnwindSafe<Users<ScriptState, Method>>,
}

/// Returns a file of the script, which may be followed by its line, as seen from the working directory.
///
/// A bundle names the files of packages as if they lay beside the entry file, so that its digest is the same on every machine.
fn shown_path(directory: &Path, name: &str) -> String {
    let package = name.strip_prefix("node_modules/").and_then(|rest| rest.split('/').next());
    let holder = package.and_then(|package| {
        let holds_package = |holder: &&Path| holder.join("node_modules").join(package).exists();
        let absolute = std::path::absolute(directory.join(".")).ok()?;
        directory.ancestors().chain(absolute.ancestors()).find(holds_package).map(Path::to_path_buf)
    });
    holder.as_deref().unwrap_or(directory).join(name).display().to_string()
}

/// Returns the path from the working directory to the directory of a file, or `None` if the file is outside.
fn folder_of(file: &Path) -> Option<String> {
    let working = Path::new(".").canonicalize().ok()?;
    let file = file.canonicalize().ok()?;
    let folder = file.parent()?.strip_prefix(working).ok()?;
    Some(folder.to_str()?.replace(std::path::MAIN_SEPARATOR, "/"))
}

impl ScriptContainer {
    /// Loads a file and its imports with the default limits.
    ///
    /// # Errors
    /// Fails if the file is missing, does not load, or does not define a container. The message names the file and
    /// line.
    pub fn load(path: impl AsRef<Path>) -> Result<ScriptContainer, ScriptError> {
        Self::load_with(path, Options::default())
    }

    /// Loads a file with the given options.
    ///
    /// # Errors
    /// Same as [`load`](Self::load).
    pub fn load_with(path: impl AsRef<Path>, options: Options) -> Result<ScriptContainer, ScriptError> {
        let script = Self::load_quietly(path.as_ref(), options)?;
        script.warn();
        if let Err(mistake) = script.check_new_code() {
            tracing::warn!("{mistake}");
        }
        Ok(script)
    }

    /// Like [`load_with`](Self::load_with), but leaves the warnings to [`warn`](Self::warn).
    #[doc(hidden)]
    pub fn load_quietly(path: &Path, options: Options) -> Result<ScriptContainer, ScriptError> {
        let sources = Sources::on_disk(path)
            .map_err(|error| ScriptError::Unreadable { path: path.into(), message: error.to_string() })?;
        if let Err(why) = supported(sources.entry()) {
            let message = format!("{why}: {}", sources.bundling(sources.entry()));
            return Err(ScriptError::Unsupported { at: path.display().to_string(), message });
        }
        Self::of_files(sources, path, options)
    }

    /// Loads the bundle that the npm package built from the file at `path`.
    ///
    /// # Errors
    /// Same as [`load`](Self::load).
    #[doc(hidden)]
    pub fn of_bundle(path: &Path, name: &str, text: &str, options: Options) -> Result<ScriptContainer, ScriptError> {
        Self::of_files(Sources::in_memory(name, [(name.to_owned(), Arc::from(text))]), path, options)
    }

    fn of_files(mut sources: Sources, path: &Path, options: Options) -> Result<ScriptContainer, ScriptError> {
        sources.folder = folder_of(path).unwrap_or_default();
        Self::new(Arc::new(sources), options, path.parent().unwrap_or(Path::new("")).into())
    }

    /// Fails for a mistake that no call would reveal, such as a hook that can never run. Only new code is refused for that,
    /// because the script of existing data must load.
    #[doc(hidden)]
    pub fn check_new_code(&self) -> Result<(), ScriptError> {
        match self.engine.script.mistakes.as_slice() {
            [] => Ok(()),
            mistakes => {
                let file = shown_path(&self.shown, self.sources.entry());
                Err(ScriptError::Shape { file, message: mistakes.join("; ") })
            }
        }
    }

    /// Returns such a mistake, unless the script `before` has it, too.
    fn mistake_beyond(&self, before: &ScriptContainer) -> Option<&String> {
        self.engine.script.mistakes.iter().find(|mistake| !before.engine.script.mistakes.contains(mistake))
    }

    /// Returns the places in the script's own source that probably make a call fail, or end otherwise than their author expects.
    #[doc(hidden)]
    #[must_use]
    pub fn likely_mistakes(&self) -> Vec<(String, Mistake)> {
        let kinds = &self.engine.script.kinds;
        let is_only_public = |name: &str| {
            let is_public =
                |kind: &ScriptKind| Some(kind.methods.iter().position(|it| it == name)? < kind.public_count);
            kinds.iter().filter_map(is_public).reduce(|all, one| all && one).unwrap_or(false)
        };
        let mut mistakes = self.sources.likely_mistakes(&is_only_public);
        // An operator may get the state, so only a call can show whether the mutation loses a change.
        if kinds.iter().all(|kind| kind.views.is_empty()) {
            mistakes.retain(|(_, mistake)| *mistake != Mistake::ReturnedState);
        }
        let mistakes = mistakes.into_iter();
        mistakes.map(|(place, mistake)| (shown_path(&self.shown, &place), mistake)).collect()
    }

    /// Logs the uses of what a script lacks, or computes differently on different machines.
    #[doc(hidden)]
    pub fn warn(&self) {
        for (place, missing) in self.sources.missing_features() {
            tracing::warn!("{}: in a script, {}", shown_path(&self.shown, &place), missing.advice());
        }
        if let Some(place) = self.sources.power_of_a_fraction() {
            tracing::warn!(
                "{}: with fractional operands, the result of `**` can differ between machines in the last digit; in a \
                 reducer, write Math.pow(a, b)",
                shown_path(&self.shown, &place)
            );
        }
    }

    /// Returns whether the script uses a standard feature that only the npm package's bundler adds.
    #[doc(hidden)]
    #[must_use]
    pub fn needs_bundle(&self) -> bool {
        self.sources.missing_features().iter().any(|(_, missing)| missing.is_in_bundles())
    }

    /// Declares that an earlier release ran the same source files as the script `former`. Data from that script still
    /// opens, and is reduced by it until the next upgrade.
    #[doc(hidden)]
    #[must_use]
    pub fn formerly(self, former: &ScriptContainer) -> ScriptContainer {
        self.with_former(former.sources.clone())
    }

    /// Like [`formerly`](Self::formerly), for the text of an earlier bundle.
    #[doc(hidden)]
    #[must_use]
    pub fn formerly_bundled_as(self, text: &str) -> ScriptContainer {
        let name = self.sources.entry();
        let mut former = Sources::in_memory(name, [(name.to_owned(), Arc::from(text))]);
        former.folder.clone_from(&self.sources.folder);
        let script = &self.engine.script;
        former.set_has_rooms(script.has_rooms);
        former.set_has_mutations(script.has_mutations);
        former.set_has_guard(script.kinds.iter().any(|kind| kind.has_guard));
        self.with_former(Arc::new(former))
    }

    fn with_former(mut self, former: Arc<Sources>) -> ScriptContainer {
        self.earlier_codes.extend(former.earlier_digests());
        self.earlier_codes.push(former.digest());
        self.formers.push(former);
        self
    }

    /// Loads sources for the data of an earlier release.
    fn earlier(&self, sources: Sources) -> ScriptContainer {
        let earlier = Self::new(Arc::new(sources), self.options.clone(), self.shown.clone());
        // Falling back to `self` would reduce the log by other rules. The files have loaded before, so this needs a lack of memory.
        let earlier = earlier.unwrap_or_else(|error| panic!("the script cannot be loaded a second time: {error}"));
        let edition = self.edition.as_ref().map(|_| earlier.sources.to_edition().into());
        ScriptContainer { edition, ..earlier }
    }

    /// Creates a container from source text. `name` is the file name used in errors.
    ///
    /// # Errors
    /// Same as [`load`](Self::load).
    pub fn from_source(name: &str, text: &str) -> Result<ScriptContainer, ScriptError> {
        Self::from_sources(name, [(name, text)], Options::default())
    }

    /// Creates a container from named source texts, with `entry` as the entry file.
    ///
    /// # Errors
    /// Same as [`load`](Self::load).
    pub fn from_sources<'a>(
        entry: &str,
        texts: impl IntoIterator<Item = (&'a str, &'a str)>,
        options: Options,
    ) -> Result<ScriptContainer, ScriptError> {
        let texts = texts.into_iter().map(|(name, text)| (name.to_owned(), Arc::from(text)));
        Self::new(Arc::new(Sources::in_memory(entry, texts)), options, PathBuf::new())
    }

    /// Loads the same sources into a new heap, for another node in this process. The files are not read again.
    ///
    /// # Errors
    /// Same as [`load`](Self::load), but the script has loaded before, so only a lack of time or memory can cause
    /// them.
    pub fn another(&self) -> Result<ScriptContainer, ScriptError> {
        let again = Self::new(Arc::new(self.sources.copy()), self.options.clone(), self.shown.clone())?;
        let earlier_codes = self.earlier_codes.clone();
        let formers = self.formers.clone();
        Ok(ScriptContainer { edition: self.edition.clone(), earlier_codes, formers, ..again })
    }

    fn new(sources: Arc<Sources>, options: Options, shown: PathBuf) -> Result<ScriptContainer, ScriptError> {
        let show = |name: &str| shown_path(&shown, name);
        let engine = SharedHeap::load(&sources, &options, &show, HeapPurpose::Node)?;
        let check = options.check.then(|| DevelopmentCheck::new(sources.clone(), &options));
        if let Some(check) = &check {
            engine.watch_copies();
            check.check_initial(&engine);
        }
        let initial = if engine.script.has_rooms {
            ObjectBuilder::default().build()
        } else {
            engine.script.kinds[0].initial.clone()
        };
        let initial = ScriptState::new(initial);
        let earlier_codes = sources.earlier_digests();
        let users = AssertUnwindSafe(users::of_script(&engine.script, &sources, &options));
        Ok(ScriptContainer {
            engine,
            sources,
            options,
            initial,
            earlier_codes,
            formers: Vec::new(),
            shown,
            check,
            edition: None,
            users,
        })
    }

    /// Enables storing the script's files in the cluster's replicated history. The cluster can then upgrade to other
    /// files while it serves, and a node runs the cluster's script regardless of the file it was started with.
    ///
    /// # Errors
    /// Fails if the files are too large to be stored.
    pub fn with_editions(mut self) -> Result<ScriptContainer, ScriptError> {
        let edition = self.sources.to_edition();
        if edition.len() > EDITION_BYTES_MAX {
            let message = format!(
                "its files have {} bytes; a cluster can upgrade to files of {EDITION_BYTES_MAX} bytes at most",
                edition.len()
            );
            return Err(ScriptError::Limit {
                at: self.shown.join(self.sources.entry()).display().to_string(),
                message,
            });
        }
        self.edition = Some(edition.into());
        Ok(self)
    }

    /// Loads the container from script files that a cluster has stored, in the format of
    /// [`edition`](Container::edition).
    ///
    /// # Errors
    /// Same as [`load`](Self::load). Also fails if the bytes are not in that format.
    pub fn of_history(edition: &[u8], options: Options) -> Result<ScriptContainer, ScriptError> {
        Self::of_history_in("", edition, options)
    }

    fn of_history_in(folder: &str, edition: &[u8], options: Options) -> Result<ScriptContainer, ScriptError> {
        let mut sources = Sources::of_edition(edition)
            .map_err(|error| ScriptError::Unreadable { path: "the edition".into(), message: error.to_string() })?;
        sources.folder = folder.into();
        let mut script = Self::new(Arc::new(sources), options, PathBuf::new())?;
        if script.sources.is_new_edition {
            return script.with_editions();
        }
        script.edition = Some(edition.into());
        Ok(script)
    }

    /// The names of the loaded files, relative to the directory of the entry file.
    #[must_use]
    pub fn files(&self) -> Vec<String> {
        self.sources.names()
    }

    /// The options that the script was loaded with.
    #[must_use]
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Starts detecting reducers that copy a large part of the state to change little of it, or that change a copy
    /// and return nothing. Detection costs time. The development check enables it automatically.
    pub fn watch_copies(&self) {
        self.engine.watch_copies();
    }

    /// Returns the warnings that `watch_copies` has produced so far, without duplicates. Each has the script's line and
    /// a suggested replacement.
    #[must_use]
    pub fn advice(&self) -> Vec<String> {
        self.engine.advice()
    }

    /// Returns the development check, unless the work is on a copy of the state.
    fn live_check(&self) -> Option<&DevelopmentCheck> {
        self.check.as_ref().filter(|_| !conflux_core::on_copy::is_active())
    }

    /// Takes the problems that the development check (`Options::check`) has found since the last call.
    #[must_use]
    pub fn reports(&self) -> Vec<Report> {
        self.check.as_ref().map(DevelopmentCheck::reports).unwrap_or_default()
    }
}

impl Agendas<ScriptState, Method> for ScriptContainer {
    fn agendas(
        &self,
        state: &ScriptState,
        rooms: &[Option<RoomName>],
        is_whole: bool,
        since: &[Option<Bookmark>],
    ) -> Vec<Agenda<Method>> {
        self.engine.agendas(state, rooms, is_whole, since)
    }

    fn is_effect_open(&self, state: &ScriptState, method: &Method, id: &Arc<str>) -> bool {
        self.engine.is_effect_open(state, method, id)
    }
}

impl Runtime<Self> for ScriptContainer {
    fn decide_calls(
        &self,
        state: &mut ScriptState,
        batch: &BatchContext,
        calls: Vec<Submission<Method>>,
    ) -> Decided<Self> {
        let call = |Submission { method, origin, requester }: Submission<Method>| Call {
            method: method.with_requester(requester),
            origin,
        };
        self.decide_batch(state, batch, calls.into_iter().map(call).collect())
    }

    fn judge(&self, state: &ScriptState, method: Method, context: &Context<'_>) -> Judgement<Self> {
        Derived(self).judge(state, method, context)
    }

    fn fingerprint(&self, method: &Method) -> Result<Digest, PayloadError> {
        method.digest()
    }

    fn shape(&self) -> Shape {
        Shape::of::<Self>()
    }

    fn for_history(&self, version: u32, code: Digest) -> Option<ScriptContainer> {
        if version != self.version() || !self.earlier_codes.contains(&code) {
            return None;
        }
        let has_code = |former: &&Arc<Sources>| former.digest() == code || former.earlier_digests().contains(&code);
        let is_own = self.sources.earlier_digests().contains(&code);
        let former = if is_own { None } else { self.formers.iter().find(has_code) };
        match former {
            Some(former) if former.digest() == code => Some(self.earlier(former.copy())),
            Some(former) => Some(self.earlier(former.with_earlier_rules(code))),
            None => (self.sources.rules() != RULES).then(|| self.earlier(self.sources.with_earlier_rules(code))),
        }
    }

    fn ignored_version(&self) -> Option<u32> {
        self.engine.script.kinds[0].ignored_version
    }

    fn has_mutations(&self) -> bool {
        self.engine.script.has_mutations
    }

    fn rows(
        &self,
        earlier: Option<&ScriptState>,
        state: &ScriptState,
        rooms: &[Option<RoomName>],
        tables: &[&Table],
    ) -> Replacements {
        let script = &self.engine.script;
        let of_room = |room: &Option<RoomName>| {
            let earlier = earlier.and_then(|it| script.existing(it.tree(), room.as_ref())).map(|it| script.visible(it));
            let own = script.visible(script.state_of(state.tree(), room.as_ref()));
            tables.iter().map(move |table| replacements(table, earlier.as_ref(), &own))
        };
        Ok(rooms.iter().flat_map(of_room).collect())
    }

    fn awake_rooms(&self, state: &ScriptState) -> Option<Arc<dyn AwakeRooms>> {
        let script = &self.engine.script;
        script.has_rooms.then(|| script.awake_rooms(state.tree()))
    }
}

impl Container for ScriptContainer {
    type State = ScriptState;
    type Method = Method;
    type Action = Action;
    type Rejection = Reject;

    fn initial(&self) -> ScriptState {
        self.initial.clone()
    }

    /// # Panics
    /// Panics if the method fails. [`decide_batch`](Container::decide_batch) returns a failure instead.
    fn decide(&self, state: &ScriptState, method: Method, context: &Context<'_>) -> Result<Option<Action>, Reject> {
        let call = Call { method: method.with_requester(context.caller().cloned().into()), origin: context.origin() };
        match self.engine.judge(state.tree(), &batch_of(context), context.random(), context.index(), &call) {
            Decision::Action(action) => Ok(Some(action)),
            Decision::Nothing => Ok(None),
            Decision::Rejected(rejection) => Err(rejection),
            Decision::Failed(failure) => panic!("{failure}"),
        }
    }

    /// # Panics
    /// Panics if the reducer fails. [`reduce_batch`](Container::reduce_batch) returns a failure instead.
    fn reduce(&self, state: &mut ScriptState, action: &Action, context: &Context<'_>) {
        let Origin { session, number } = &context.origin();
        let action = Reduction { action, index: context.index(), nth: 0, session, number: *number };
        let streams = Streams::One(context.random());
        let done = state.change(|state| self.engine.reduce(state, &batch_of(context), streams, &[action]));
        done.unwrap_or_else(|failure| panic!("{failure}"));
    }

    /// The script's `version` export, which counts only if the script also exports `migrate`.
    fn version(&self) -> u32 {
        self.engine.script.version
    }

    /// Calls the script's `migrate(state, version)`, if it exports one. Then adds the top-level keys that are new
    /// in the initial state, because methods rely on them.
    ///
    /// # Panics
    /// Panics if `migrate` fails.
    fn migrate(&self, from_version: u32, state: &mut ScriptState) {
        *state = ScriptState::new(panics::resumed(migration::convert(
            &self.engine,
            Earlier::Version(from_version),
            state.tree(),
            false,
        )));
    }

    fn take_over(&self, before: &ScriptContainer, state: &mut ScriptState, is_trial: bool) -> Result<(), Failure> {
        // Every route to new code has a trial, also a restart, whose node must load whichever script it gets.
        if is_trial && let Some(mistake) = self.mistake_beyond(before) {
            return Err(Failure { message: mistake.clone(), at: None });
        }
        *state = ScriptState::new(migration::convert(
            &self.engine,
            Earlier::Known(&before.engine.script),
            state.tree(),
            is_trial,
        )?);
        Ok(())
    }

    fn probe_migration(
        &self,
        state: &ScriptState,
        kind: Option<&str>,
        version: u32,
    ) -> Option<Result<ScriptState, Failure>> {
        Some(migration::probe(&self.engine, state.tree(), kind, version)?.map(ScriptState::new))
    }

    fn can_reduce(&self, action: &Action) -> bool {
        let script = &self.engine.script;
        let has_reducer = |room| script.kind(room).has_reducer;
        match self.rooms() {
            _ if action.transition().is_some() => true,
            Some(rooms) => changed_rooms(rooms, action).all(|room| has_reducer(Some(room))),
            None => has_reducer(None),
        }
    }

    fn migrates(&self) -> bool {
        self.engine.script.kinds.iter().any(|kind| kind.has_migrator)
    }

    fn extends(&self, earlier: &ScriptState, state: &ScriptState) -> bool {
        self.engine.script.parts(earlier.tree()).into_iter().all(|(room, earlier)| {
            let own = room.map_or(Some(state.tree()), |room| state.tree().get(key(room)));
            // Code without mutations drops their timers and effects, which the trial of an upgrade reports by itself.
            let earlier = if self.engine.script.has_mutations { earlier.clone() } else { earlier.without_schedule() };
            own.is_some_and(|own| own.extends(&earlier))
        })
    }

    fn edition(&self) -> Option<Arc<[u8]>> {
        self.edition.clone()
    }

    fn of_edition(&self, edition: &[u8]) -> Result<ScriptContainer, String> {
        if self.edition.is_none() {
            return Err("this program can only run the files that it was started with".into());
        }
        let new = Self::of_history_in(&self.sources.folder, edition, self.options.clone())
            .map_err(|error| error.to_string())?;
        // The leader's trial uses the stored rules, under which a guard that cannot run is only a helper.
        if new.sources.is_new_edition
            && let Some(mistake) = new.mistake_beyond(self)
        {
            return Err(mistake.clone());
        }
        Ok(new)
    }

    fn code(&self) -> Digest {
        self.engine.code
    }

    fn earlier_codes(&self) -> Vec<Digest> {
        self.earlier_codes.clone()
    }

    fn may_take_long(&self) -> bool {
        true
    }

    fn tells_when_long(&self) -> bool {
        true
    }

    fn copies_at_once(&self) -> bool {
        // The check also inspects committed actions.
        self.check.is_none()
    }

    /// Calls the script's `wake(state)`, if it exports one. A script with rooms has timers only in its rooms.
    ///
    /// # Panics
    /// Panics if `wake` fails, or returns anything other than `{ at, method, args }` or null.
    fn wake(&self, state: &ScriptState) -> Option<Wake<Method>> {
        if self.engine.script.has_rooms {
            return None;
        }
        self.engine.next_wake(state.tree(), None).unwrap_or_else(|failure| std::panic::panic_any(failure))
    }

    fn rooms(&self) -> Option<&dyn RoomAccess<ScriptState, Method, Action>> {
        if self.engine.script.has_rooms { Some(&self.engine) } else { None }
    }

    fn effects(&self, state: &ScriptState, effects: &mut Effects<Method>) {
        self.engine.sole_agenda(state).add_effects_to(effects);
    }

    fn presence(&self, state: &ScriptState) -> Option<Presence<Method>> {
        panics::resumed(self.engine.sole_agenda(state).presence)
    }

    fn runtime(&self) -> RuntimeRef<'_, Self> {
        RuntimeRef::Own(self)
    }

    fn tables(&self) -> Vec<Table> {
        self.engine.script.tables.clone()
    }

    fn users(&self) -> Users<ScriptState, Method> {
        self.users.0.clone()
    }

    fn methods(&self) -> Vec<String> {
        room_kind::union(self.engine.script.kinds.iter().map(|kind| &kind.methods))
    }

    fn parameters(&self) -> BTreeMap<String, Vec<Option<String>>> {
        self.engine.parameters()
    }

    fn argument_schemas(&self) -> BTreeMap<String, Value> {
        self.engine.argument_schemas()
    }

    fn method(&self, name: &str, arguments: Vec<Value>) -> Result<Method, CallError> {
        if !self.engine.script.kinds.iter().flat_map(|kind| &kind.methods).any(|method| method == name) {
            return Err(CallError::unknown_method(name, self.methods()));
        }
        Method::from_call(name, arguments)
    }

    /// Generates an operator's call from the initial state.
    fn sample(&self, random: &mut Random) -> Result<Option<Method>, String> {
        let mut choose_room = |drawn: &RoomName, _: &mut Random| drawn.clone();
        self.sample_in(SampleScene { state: &self.initial, caller: None, choose_room: &mut choose_room }, random)
    }

    /// Calls the script's `sample` within the limits of a method. Without that export, picks a random method and generates as
    /// many arguments as its function declares.
    fn sample_in(&self, scene: SampleScene<'_, ScriptState>, random: &mut Random) -> Result<Option<Method>, String> {
        let SampleScene { state, caller, choose_room } = scene;
        let script = &self.engine.script;
        let mut sample = |drawn: Option<&RoomName>, random: &mut Random| {
            let room = drawn.map(|drawn| choose_room(drawn, random));
            // An internal method may then be half of a change.
            let uses_also = room.is_some() && self.sources.call_also();
            let method = self.engine.sample(state.tree(), room.as_ref(), caller, !uses_also, random);
            method.map(|method| Some(method?.with_room(room.as_ref()))).map_err(|failure| failure.to_string())
        };
        match script.has_rooms {
            true => room_kind::sample_call(&script.named_kinds, random, |room, random| sample(Some(room), random)),
            false => sample(None, random),
        }
    }

    /// Calls the script's `invariant(state)`, if it exports one, on the state or on each of its rooms.
    fn invariant(&self, state: &ScriptState) -> Result<(), String> {
        let script = &self.engine.script;
        if !script.kinds.iter().any(|kind| kind.has_invariant) {
            return Ok(());
        }
        script.parts(state.tree()).into_iter().try_for_each(|(room, own)| {
            let kind = script.kind_named(room);
            let holds = self.engine.holds(kind, own);
            holds.map_err(|InvariantViolation { failure, .. }| {
                named(room, placed(failure, &kind.invariant_place)).to_string()
            })
        })
    }

    fn save(&self, state: &ScriptState, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        mark_saved(output, self.engine.script.has_rooms)?;
        state.write(output)
    }

    fn restore(&self, input: &mut dyn Read) -> Result<ScriptState, PayloadError> {
        let mut bytes = Vec::new();
        input.read_to_end(&mut bytes).map_err(PayloadError::new)?;
        let text =
            std::str::from_utf8(without_mark(&bytes, self.engine.script.has_rooms)?).map_err(PayloadError::new)?;
        let state = tree::read(text).map_err(PayloadError::new)?;
        if self.engine.script.has_rooms {
            if !state.is_object() {
                return Err(PayloadError::new(format!("the state is not an object of rooms; {ROOMS_CHANGED}")));
            }
            for (room, _) in self.engine.script.parts(&state) {
                RoomName::new(room.unwrap_or_default()).map_err(PayloadError::new)?;
            }
        }
        Ok(ScriptState::new(state))
    }

    fn decide_batch(&self, state: &mut ScriptState, batch: &BatchContext, calls: Vec<Call<Method>>) -> Decided<Self> {
        if calls.is_empty() {
            return Decided::with_capacity(0);
        }
        failure_log::begin();
        let decisions = state.change(|state| match self.live_check() {
            Some(check) => check.decide(&self.engine, state, batch, &calls),
            None => {
                let start = BatchPosition { base: batch.base, first: 0 };
                self.engine.decide(state, batch, start, &calls, CallTimeLimits::of(&self.options)).decisions
            }
        });
        for (nth, (decision, call)) in decisions.iter().zip(&calls).enumerate() {
            if let Decision::Failed(failure) = decision {
                let function = self.engine.script.name_of_call(state.tree(), &call.method);
                failure_log::report_call(nth, failure.clone(), function, None, self.engine.reporter());
            }
        }
        Decided { decisions, damaged: false }
    }

    fn reduce_batch(
        &self,
        state: &mut ScriptState,
        batch: &BatchContext,
        actions: &[Reduction<'_, Action>],
    ) -> Result<(), Failure> {
        if actions.is_empty() {
            return Ok(());
        }
        let streams = Streams::Batch(*batch);
        let (checked, rest) = actions.split_at(self.live_check().map_or(0, |check| check.part(actions.len())));
        state.change(|state| {
            if let Some(check) = self.check.as_ref().filter(|_| !checked.is_empty()) {
                let before = state.clone();
                self.engine.reduce(state, batch, streams.clone(), checked)?;
                check.reduce(&self.engine, &before, state, batch, checked);
            }
            if rest.is_empty() { Ok(()) } else { self.engine.reduce(state, batch, streams, rest) }
        })
    }

    fn try_reduce(
        &self,
        state: &mut ScriptState,
        batch: &BatchContext,
        action: &Reduction<'_, Action>,
    ) -> Result<(), Failure> {
        let tried = state.change(|state| self.engine.reduce_or_cut(state, batch, std::slice::from_ref(action)));
        tried.map_err(|cut| cut.into_failure("reduce", &self.options))
    }
}

/// Creates a batch context with the clocks of one call. The seed is unused: `context` has its own random stream.
fn batch_of(context: &Context<'_>) -> BatchContext {
    let stamps = conflux_core::Stamps { time_ms: context.time_ms(), elapsed: context.elapsed() };
    BatchContext { base: context.index(), stamps, seed: 0 }
}
