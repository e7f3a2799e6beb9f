//! A script as a container.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use conflux_core::edition::EDITION_BYTES_MAX;
use conflux_core::{
    BatchContext, Call, CallError, Container, Context, Decided, Decision, Digest, Failure, Origin, Payload,
    PayloadError, Random, Reduction, Reject, Wake,
};
use serde_json::Value;

use crate::call::{Action, Method};
use crate::check::Check;
use crate::engine::{Broken, Engine, Pace};
use crate::error::ScriptError;
use crate::host::{Purpose, Streams};
use crate::options::Options;
use crate::report::Report;
use crate::rules::RULES;
use crate::script::placed;
use crate::sources::{Sources, supported};
use crate::state::ScriptState;
use crate::tree::{self, Tree};

/// A container whose methods and reducer are in a JavaScript file.
///
/// It owns one JavaScript heap, to which states are lent. Give every node its own ([`load`](Self::load) again, or
/// [`another`](Self::another)): nodes that share one wait for each other.
pub struct ScriptContainer {
    engine: Engine,
    sources: Arc<Sources>,
    options: Options,
    initial: ScriptState,
    code: Digest,
    earlier_codes: Vec<Digest>,
    /// The directory that names of files are shown in.
    shown: PathBuf,
    check: Option<Check>,
    /// The files as the history carries them; `None` where it does not.
    edition: Option<Arc<[u8]>>,
}

impl ScriptContainer {
    /// Loads a file, and what it imports, with the usual limits.
    ///
    /// # Errors
    /// When the file is not there, does not load, or is no container; the message names file and line.
    pub fn load(path: impl AsRef<Path>) -> Result<ScriptContainer, ScriptError> {
        Self::load_with(path, Options::default())
    }

    /// Loads a file with the limits one chooses.
    ///
    /// # Errors
    /// As [`load`](Self::load).
    pub fn load_with(path: impl AsRef<Path>, options: Options) -> Result<ScriptContainer, ScriptError> {
        let path = path.as_ref();
        let unreadable = |message| ScriptError::Unreadable { path: path.into(), message };
        let sources = Sources::on_disk(path).map_err(unreadable)?;
        if let Err(why) = supported(sources.entry()) {
            let message = format!("{why}: {}", sources.bundling(sources.entry()));
            return Err(ScriptError::Unsupported { at: path.display().to_string(), message });
        }
        Self::of_files(sources, path, options)
    }

    /// Loads the bundle that the npm package made of the file at `path`.
    ///
    /// # Errors
    /// As [`load`](Self::load).
    #[doc(hidden)]
    pub fn of_bundle(path: &Path, name: &str, text: &str, options: Options) -> Result<ScriptContainer, ScriptError> {
        Self::of_files(Sources::in_memory(name, [(name.to_owned(), Arc::from(text))]), path, options)
    }

    fn of_files(sources: Sources, path: &Path, options: Options) -> Result<ScriptContainer, ScriptError> {
        let script = Self::new(Arc::new(sources), options, path.parent().unwrap_or(Path::new("")).into())?;
        if let Some(place) = script.sources.power_of_a_fraction() {
            tracing::warn!(
                "{}: the last digit of `**` with fractions differs between machines; in a reducer, write Math.pow(a, b)",
                script.shown.join(place).display()
            );
        }
        Ok(script)
    }

    /// Makes a container of a text; `name` is what errors call it.
    ///
    /// # Errors
    /// As [`load`](Self::load).
    pub fn from_source(name: &str, text: &str) -> Result<ScriptContainer, ScriptError> {
        Self::from_sources(name, [(name, text)], Options::default())
    }

    /// Makes a container of several texts, of which `entry` is the first file.
    ///
    /// # Errors
    /// As [`load`](Self::load).
    pub fn from_sources<'a>(
        entry: &str,
        texts: impl IntoIterator<Item = (&'a str, &'a str)>,
        options: Options,
    ) -> Result<ScriptContainer, ScriptError> {
        let texts = texts.into_iter().map(|(name, text)| (name.to_owned(), Arc::from(text)));
        Self::new(Arc::new(Sources::in_memory(entry, texts)), options, PathBuf::new())
    }

    /// The same script, as it was read, in a heap of its own: for the next node of this process.
    ///
    /// # Errors
    /// As [`load`](Self::load); it loaded before, so only for want of time or memory.
    pub fn another(&self) -> Result<ScriptContainer, ScriptError> {
        let again = Self::new(Arc::new(self.sources.copy()), self.options.clone(), self.shown.clone())?;
        Ok(ScriptContainer { edition: self.edition.clone(), ..again })
    }

    /// After `migrate`, if there is one, the state gets the top-level keys that are new in the initial state: methods count on them. `before` is the
    /// script that ran, where it is known; a key that it had, too, was deleted since.
    fn migrate_within(
        &self,
        from_version: u32,
        before: Option<&ScriptContainer>,
        state: &mut ScriptState,
        is_limited: bool,
    ) -> Result<(), Failure> {
        state.change(|state| {
            if self.engine.script.has_migrator {
                let mut next = state.clone();
                self.engine.migrate(&mut next, from_version, is_limited)?;
                // An upgrade that is in the log already is never refused.
                let may_refuse = is_limited || before.is_none();
                if may_refuse
                    && [&next, &*state, self.initial.tree()].map(|tree| matches!(tree, Tree::Null))
                        == [true, false, false]
                {
                    let message = "migrate returned null, which would delete everything: return the state".into();
                    return Err(placed(Failure { message, at: None }, &self.engine.script.migrator_place));
                }
                *state = next;
            }
            state.complete(self.initial.tree(), before.map(|before| before.initial.tree()));
            Ok(())
        })
    }

    fn new(sources: Arc<Sources>, options: Options, shown: PathBuf) -> Result<ScriptContainer, ScriptError> {
        let show = |name: &str| shown.join(name).display().to_string();
        let (engine, initial) = Engine::load(&sources, &options, &show, Purpose::Node)?;
        let check = options.check.then(|| Check::new(sources.clone(), &options));
        if let Some(check) = &check {
            engine.watch_copies();
            check.check_initial(&engine, &initial);
        }
        let initial = ScriptState::new(initial);
        let (code, earlier_codes) = (sources.digest(), sources.earlier_digests());
        Ok(ScriptContainer { engine, sources, options, initial, code, earlier_codes, shown, check, edition: None })
    }

    /// The same container for a history that carries its files: the cluster can go on with other ones while it serves, and a node
    /// runs what the cluster runs, whatever file it was started with.
    ///
    /// # Errors
    /// When the files are too large for that.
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

    /// The container whose files a history carries: an [edition](Container::edition).
    ///
    /// # Errors
    /// As [`load`](Self::load), or when the bytes are no edition.
    pub fn of_history(edition: &[u8], options: Options) -> Result<ScriptContainer, ScriptError> {
        let sources = Sources::of_edition(edition)
            .map_err(|message| ScriptError::Unreadable { path: "the edition".into(), message })?;
        let mut script = Self::new(Arc::new(sources), options, PathBuf::new())?;
        script.edition = Some(edition.into());
        Ok(script)
    }

    /// The names of the files that were loaded, relative to the directory of the first.
    #[must_use]
    pub fn files(&self) -> Vec<String> {
        self.sources.names()
    }

    /// The limits it was loaded with.
    #[must_use]
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// From now on it is noticed where the reducer copies a large part of the state to change a little of it, and where it changes a
    /// copy and returns nothing. The development check does so by itself. It costs time.
    pub fn watch_copies(&self) {
        self.engine.watch_copies();
    }

    /// What was noticed so, each thing once, with the line of the script and what to write instead.
    #[must_use]
    pub fn advice(&self) -> Vec<String> {
        self.engine.advice()
    }

    /// What the development check has found since this was last asked.
    #[must_use]
    pub fn reports(&self) -> Vec<Report> {
        self.check.as_ref().map(Check::reports).unwrap_or_default()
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
    /// When the method breaks; [`decide_batch`](Container::decide_batch) tells it as a failure.
    fn decide(&self, state: &ScriptState, method: Method, context: &Context<'_>) -> Result<Option<Action>, Reject> {
        let call = Call { method, origin: context.origin() };
        match self.engine.judge(state.tree(), &batch_of(context), context.random(), context.index(), &call) {
            Decision::Action(action) => Ok(Some(action)),
            Decision::Nothing => Ok(None),
            Decision::Rejected(rejection) => Err(rejection),
            Decision::Failed(failure) => panic!("{failure}"),
        }
    }

    /// # Panics
    /// When the reducer breaks; [`reduce_batch`](Container::reduce_batch) tells it as a failure.
    fn reduce(&self, state: &mut ScriptState, action: &Action, context: &Context<'_>) {
        let Origin { session, number } = &context.origin();
        let action = Reduction { action, index: context.index(), nth: 0, session, number: *number };
        let streams = Streams::One(context.random());
        let done = state.change(|state| self.engine.reduce(state, &batch_of(context), streams, &[action]));
        done.unwrap_or_else(|failure| panic!("{failure}"));
    }

    /// What the script exports as `version`, where it exports `migrate`, too.
    fn version(&self) -> u32 {
        self.engine.script.version
    }

    /// Asks the script's `migrate(state, version)`. Without one, the state gets the top-level keys that are new in the initial
    /// state: methods count on them.
    ///
    /// # Panics
    /// When it throws.
    fn migrate(&self, from_version: u32, state: &mut ScriptState) {
        self.migrate_within(from_version, None, state, false).unwrap_or_else(|failure| std::panic::panic_any(failure));
    }

    fn take_over(&self, before: &ScriptContainer, state: &mut ScriptState, is_trial: bool) -> Result<(), Failure> {
        self.migrate_within(before.version(), Some(before), state, is_trial)
    }

    fn ignored_version(&self) -> Option<u32> {
        self.engine.script.ignored_version
    }

    fn migrates(&self) -> bool {
        self.engine.script.has_migrator
    }

    fn extends(&self, earlier: &ScriptState, state: &ScriptState) -> bool {
        state.tree().extends(earlier.tree())
    }

    fn edition(&self) -> Option<Arc<[u8]>> {
        self.edition.clone()
    }

    fn of_edition(&self, edition: &[u8]) -> Result<ScriptContainer, String> {
        if self.edition.is_none() {
            return Err("this program runs its own files only".into());
        }
        Self::of_history(edition, self.options.clone()).map_err(|error| error.to_string())
    }

    fn code(&self) -> Digest {
        self.code
    }

    fn earlier_codes(&self) -> Vec<Digest> {
        self.earlier_codes.clone()
    }

    fn for_history(&self, version: u32, code: Digest) -> Option<ScriptContainer> {
        if version != self.version() || !self.earlier_codes.contains(&code) || self.sources.rules() == RULES {
            return None;
        }
        let earlier = Self::new(Arc::new(self.sources.with_earlier_rules()), self.options.clone(), self.shown.clone());
        // Falling back to `self` would reduce the log by other rules. The files have loaded before, so this needs a lack of memory.
        let earlier = earlier.unwrap_or_else(|error| panic!("the script cannot be loaded a second time: {error}"));
        let edition = self.edition.as_ref().map(|_| earlier.sources.to_edition().into());
        Some(ScriptContainer { edition, ..earlier })
    }

    fn may_take_long(&self) -> bool {
        true
    }

    fn tells_when_long(&self) -> bool {
        true
    }

    fn copies_at_once(&self) -> bool {
        // The check looks at committed actions, too.
        self.check.is_none()
    }

    /// Asks the script's `wake(state)`, if it exports one.
    ///
    /// # Panics
    /// When it breaks, or returns something else than `{ at, method, args }` or null.
    fn wake(&self, state: &ScriptState) -> Option<Wake<Method>> {
        self.engine.next_wake(state.tree()).unwrap_or_else(|failure| std::panic::panic_any(failure))
    }

    fn methods(&self) -> Vec<String> {
        self.engine.script.methods.clone()
    }

    fn method(&self, name: &str, arguments: Vec<Value>) -> Result<Method, CallError> {
        if !self.engine.script.methods.iter().any(|method| method == name) {
            return Err(CallError::unknown_method(name, self.methods()));
        }
        Method::from_call(name, arguments)
    }

    /// Asks the script's `sample({ random })`, if it exports one, within the limits of a method. Else it is any of the
    /// methods, with as many arguments as its function names.
    fn sample(&self, random: &mut Random) -> Result<Option<Method>, String> {
        self.engine.sample(random).map_err(|failure| failure.to_string())
    }

    /// Asks the script's `invariant(state)`, if it exports one.
    fn invariant(&self, state: &ScriptState) -> Result<(), String> {
        let holds = self.engine.holds(state.tree());
        holds.map_err(|Broken { failure, .. }| placed(failure, &self.engine.script.invariant_place).to_string())
    }

    fn restore(&self, input: &mut dyn Read) -> Result<ScriptState, PayloadError> {
        let mut bytes = Vec::new();
        input.read_to_end(&mut bytes).map_err(PayloadError::new)?;
        let text = std::str::from_utf8(&bytes).map_err(PayloadError::new)?;
        tree::read(text).map(ScriptState::new).map_err(PayloadError::new)
    }

    fn decide_batch(&self, state: &mut ScriptState, batch: &BatchContext, calls: Vec<Call<Method>>) -> Decided<Self> {
        if calls.is_empty() {
            return Decided::with_capacity(0);
        }
        let decisions = state.change(|state| match &self.check {
            Some(check) => check.decide(&self.engine, state, batch, &calls),
            None => self.engine.decide(state, batch, (batch.base, 0), &calls, Pace::of(&self.options)).decisions,
        });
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
        let (checked, rest) = actions.split_at(self.check.as_ref().map_or(0, |check| check.part(actions.len())));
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

/// A batch with the clocks of one call's context. Its seed is not used: the context brings its own stream.
fn batch_of(context: &Context<'_>) -> BatchContext {
    let stamps = conflux_core::Stamps { time_ms: context.time_ms(), elapsed: context.elapsed() };
    BatchContext { base: context.index(), stamps, seed: 0 }
}
