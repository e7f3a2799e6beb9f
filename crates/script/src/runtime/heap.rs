//! One JavaScript heap with a script loaded into it.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::runtime::Liveness;
use conflux_core::{BatchContext, Call, Caller, Decision, Failure, Index, Reduction, RoomName, Stamps, Viewer, laps};
use rquickjs::{CatchResultExt, CaughtError, Coerced, Context, Ctx, Function, Object, Runtime, Value};

use crate::base::barrier::{self, Callback, Panic};
use crate::base::call::{Action, Method};
use crate::base::error::ScriptError;
use crate::base::error_hints::explain;
use crate::base::failure_log;
use crate::base::options::{MIGRATION_TIME, Options};
use crate::draft::types::Drafts;
use crate::runtime::batch::{BatchPosition, BatchRunner, Outcomes};
use crate::runtime::exports::{Cut, Hook, Script, ScriptKind, function, message, name, world};
use crate::runtime::host::{HeapParts, HeapPurpose, Randomness};
use crate::runtime::load::{ModuleLoader, caught_limit_message, load_script};
use crate::runtime::reach::{Reacher, Reaching};
use crate::runtime::view::{self, Viewed};
use crate::source::Sources;
use crate::tree::Tree;
use crate::world::memory::{Counting, Memory};
use crate::world::watchdog::{Hit, ScriptWatchdog, Turn};

/// The texts of one kind's functions.
pub(crate) struct FunctionTexts {
    /// The texts of [`ScriptKind::methods`].
    pub(crate) methods: Vec<String>,
    /// The texts of [`ScriptKind::readers`].
    pub(crate) readers: Vec<String>,
    /// Whether the first parameter of a method is the context. In CommonJS it may be an argument.
    pub(crate) methods_get_context: bool,
}

/// A QuickJS runtime and its single context, with a script loaded. States are stored outside the heap, and no pointer
/// into it ever escapes.
pub(crate) struct Heap {
    quickjs: QuickJs,
    options: Options,
    watch: Arc<ScriptWatchdog>,
    pub(crate) memory: Arc<Memory>,
    pub(crate) randomness: Arc<Randomness>,
    pub(crate) drafts: Arc<Drafts>,
    reaching: Arc<Reaching>,
    purpose: HeapPurpose,
    pub(crate) script: Script,
    is_limited: bool,
    /// Duration of the last `decide`, estimated from the number of interpreter steps instead of the clock.
    pub(crate) counted: Duration,
}

/// The handles of QuickJS, which are only used behind the barrier against panics.
struct QuickJs {
    /// `None` after a panic, which may have left the heap's objects half changed and its lock poisoned.
    context: Option<Context>,
}

impl QuickJs {
    fn with<T>(&mut self, work: impl FnOnce(&Context) -> T) -> Result<T, Failure> {
        let Some(context) = &self.context else {
            let message = "the script could not be loaded again after an internal error; see the node's log".into();
            return Err(Failure { message, at: None });
        };
        barrier::enter(|| work(context)).map_err(|Panic { failure, callback }| {
            // The garbage collector may have missed references, and QuickJS aborts if it cannot free every object.
            if callback == Some(Callback::Mark) {
                std::mem::forget(self.context.take());
            }
            self.free();
            failure
        })
    }

    fn free(&mut self) {
        // Finalizers run here. Their panic is logged, and no call is left to fail.
        let _ = barrier::enter(|| drop(self.context.take()));
    }
}

impl Drop for QuickJs {
    fn drop(&mut self) {
        self.free();
    }
}

/// How a batch ended.
pub(crate) enum Ended {
    /// All calls were decided, or as many as fit into a batch.
    Whole(Outcomes),
    /// A call was stopped. The state is as the earlier calls left it.
    Short { outcomes: Outcomes, cut: Cut, turn: Turn },
    /// One of the calls hit a resource limit but kept running, or panicked, and it is not known which. No result can be trusted, so
    /// the state was reset to before the calls. Never returned for a single call.
    Unsure,
}

/// A step in converting the state of an earlier script.
#[derive(Clone, Copy)]
pub(crate) enum Conversion<'a> {
    /// Runs `sortRoom`.
    Sort,
    /// Runs the `migrate` of each kind that has an earlier version here.
    Migrate(&'a [Option<u32>]),
}

/// The result of a script's `effects`.
pub(crate) enum ReturnedEffects {
    /// An object of the state.
    Stored(Tree),
    /// The answer for any other value, in the encoding of [`Heap::consult`].
    Computed(String),
}

impl Heap {
    /// Creates a heap and loads the script.
    pub(crate) fn load(
        sources: &Arc<Sources>,
        options: &Options,
        shown: &dyn Fn(&str) -> String,
        purpose: HeapPurpose,
    ) -> Result<Heap, ScriptError> {
        let engine = |error: rquickjs::Error| ScriptError::Limit {
            at: shown(sources.entry()),
            message: format!("cannot create a JavaScript heap: {error}"),
        };
        let memory = Arc::<Memory>::default();
        let watch = Arc::new(ScriptWatchdog::new(memory.clone(), options.count_steps));
        let panicked =
            |failure: Failure| ScriptError::Threw { at: shown(sources.entry()), message: failure.to_string() };
        let context = barrier::enter(|| {
            let runtime = Runtime::new_with_alloc(Counting(memory.clone()))?;
            runtime.set_max_stack_size(options.stack_bytes);
            runtime.set_loader(ModuleLoader(sources.clone()), ModuleLoader(sources.clone()));
            let watch = watch.clone();
            let stops = move || barrier::contain(Callback::Interrupt, || watch.stops()).unwrap_or(true);
            runtime.set_interrupt_handler(Some(Box::new(stops)));
            Context::full(&runtime)
        });
        let context = context.map_err(|panic| panicked(panic.failure))?.map_err(engine)?;
        let mut quickjs = QuickJs { context: Some(context) };
        let randomness = Arc::<Randomness>::default();
        let reaching = Arc::<Reaching>::default();

        // The file is untrusted from its first line on.
        memory.allow(options.memory_bytes);
        watch.start(Some(options.load_time));
        let loaded = quickjs.with(|context| {
            context.with(|ctx| {
                let drafts = Drafts::install(&ctx, &memory, &watch).map_err(engine)?;
                let parts = HeapParts { randomness: &randomness, watch: &watch, drafts: &drafts, reaching: &reaching };
                let script = load_script(&ctx, options, sources, parts, shown, purpose)?;
                Ok((drafts, script))
            })
        });
        let hit = watch.hit();
        watch.start(None);
        memory.allow(usize::MAX);
        let (drafts, script) = loaded.map_err(panicked)??;
        // The script caught the limit's exception, so it could behave differently on another machine.
        if let Some(hit) = hit {
            return Err(ScriptError::Limit {
                at: shown(sources.entry()),
                message: caught_limit_message(hit.limit, options),
            });
        }
        quickjs.with(|context| context.runtime().set_max_stack_size(options.stack_bytes * 2)).map_err(panicked)?;
        let options = options.clone();
        let is_limited = false;
        let counted = Duration::ZERO;
        Ok(Heap { quickjs, options, watch, memory, randomness, drafts, reaching, purpose, script, is_limited, counted })
    }

    /// Returns whether a panic has ended this heap. All work in it then fails.
    pub(crate) fn is_broken(&self) -> bool {
        self.quickjs.context.is_none()
    }

    /// Decides calls in order, each on the state that the previous one left, and stops after `time`. If `reduces` is set,
    /// also applies each action.
    pub(crate) fn decide(
        &mut self,
        state: &mut Tree,
        batch: &BatchContext,
        start: BatchPosition,
        calls: &[Call<Method>],
        reduces: bool,
        time: Duration,
    ) -> Ended {
        self.enter(Some(time));
        let length_max = self.options.action_length_max;
        let mut outcomes = Outcomes::default();
        let before = state.clone();
        let watch = self.watch.clone();
        let takes_turns = self.takes_turns();
        let is_over = || watch.is_over() || barrier::has_panicked() || (takes_turns && laps::is_over());
        let (done, hit, turn) = self.run(state, batch, true, |running| {
            running.decide(calls, start, reduces, length_max, is_over, &mut outcomes)
        });
        self.counted = self.watch.counted();
        if done.is_err() {
            self.swept();
        }
        let is_one = calls.len() == 1;
        match (done, hit) {
            (Err(cut), _) if self.is_broken() => {
                *state = before;
                if is_one { Ended::Short { outcomes: Outcomes::default(), cut, turn } } else { Ended::Unsure }
            }
            (Ok(()), None) => Ended::Whole(outcomes),
            // The call failed because of the limit, and its failure has the location.
            (Ok(()), Some(_)) if is_one && matches!(outcomes.decisions[..], [Decision::Failed(_)]) => {
                Ended::Whole(outcomes)
            }
            (Err(cut), None) => Ended::Short { outcomes, cut, turn },
            (Err(cut), Some(hit)) if hit.is_last || outcomes.decisions.is_empty() => {
                Ended::Short { outcomes, cut: Cut::Limit(hit.limit, cut.into_place()), turn }
            }
            // A call hit a limit and continued, so its effects cannot be trusted.
            (_, Some(hit)) => {
                *state = before;
                let cut = Cut::Limit(hit.limit, None);
                match is_one {
                    true => Ended::Short { outcomes: Outcomes::default(), cut, turn: hit.turn },
                    false => Ended::Unsure,
                }
            }
        }
    }

    /// Returns whether the leader may end a batch early. The development check must run the same calls twice.
    pub(crate) fn takes_turns(&self) -> bool {
        !self.options.check
    }

    /// Applies actions. Committed actions run without limits, because nodes behave differently near a limit. If an
    /// action fails, the state is as the earlier actions left it. After a panic with committed actions, it must be
    /// discarded.
    pub(crate) fn reduce(
        &mut self,
        state: &mut Tree,
        batch: &BatchContext,
        actions: &[Reduction<'_, Action>],
        is_limited: bool,
    ) -> Result<(), Cut> {
        self.enter(is_limited.then_some(self.options.method_time));
        let before = is_limited.then(|| state.clone());
        let (returned, hit, _) = self.run(state, batch, is_limited, |running| running.apply(actions));
        if let Some(before) = before.filter(|_| self.is_broken()) {
            *state = before;
        }
        // Memory and stack can run out even without limits.
        unless_hit(returned, hit)?.map_err(Cut::Other)
    }

    /// Runs calls or actions on a state. Also returns the limit that was hit and the kind of function that ran
    /// last.
    fn run<'a, T>(
        &'a mut self,
        state: &mut Tree,
        batch: &BatchContext,
        is_limited: bool,
        run: impl for<'js> FnOnce(&mut BatchRunner<'js, 'a>) -> rquickjs::Result<T>,
    ) -> (Result<T, Cut>, Option<Hit>, Turn) {
        let Heap { quickjs, options, watch, randomness, drafts, reaching, purpose, script, .. } = self;
        let parts: HeapParts<'a> = HeapParts { randomness, watch, drafts, reaching };
        let reports_rooms = *purpose == HeapPurpose::Node;
        let script: &'a Script = script;
        let (done, hit) = watched(quickjs, parts.watch, |ctx| {
            let mut running = BatchRunner::new(ctx, script, parts, reports_rooms, is_limited, batch)?;
            running.verifies_patches = options.check;
            running.state = std::mem::take(state);
            let done = run(&mut running);
            *state = running.state;
            done
        });
        parts.reaching.cancel();
        let turn = parts.randomness.turn();
        parts.randomness.begin(Turn::Unknown, 0);
        (done, hit, turn)
    }

    /// Calls the script's invariant. Returns its violation message, or an empty string if it holds.
    pub(crate) fn holds(&mut self, kind: &ScriptKind, state: &Tree) -> Result<String, Cut> {
        let drafts = self.drafts.clone();
        self.ask(kind, |ctx| function(ctx, "holds")?.call((drafts.lend(ctx, state)?,)))
    }

    /// Like [`holds`](Self::holds), for the invariant of all rooms.
    pub(crate) fn holds_for_all(&mut self, kind: &ScriptKind, rooms: &Tree) -> Result<String, Cut> {
        let drafts = self.drafts.clone();
        let rooms = match self.script.has_mutations {
            true => self.script.try_map(rooms, |_, own| Ok(own.without_schedule())).map_err(Cut::Other)?,
            false => rooms.clone(),
        };
        self.ask(kind, |ctx| function(ctx, "holdsForAll")?.call((drafts.lend_value(ctx, rooms)?,)))
    }

    /// Runs one step of a conversion. A time limit, one for all rooms, applies only while a caller waits
    /// and nothing is decided yet: on a leader, and with the development check.
    pub(crate) fn convert(&mut self, state: &mut Tree, step: Conversion<'_>, is_limited: bool) -> Result<(), Cut> {
        self.enter(None);
        if is_limited || self.options.check {
            self.watch.start(Some(MIGRATION_TIME));
        }
        let batch = BatchContext { base: Index(0), stamps: Stamps::default(), seed: 0 };
        let before = state.clone();
        let (returned, hit, _) = self.run(state, &batch, false, |running| {
            running.may_refuse = is_limited;
            match step {
                Conversion::Sort => running.sort(),
                Conversion::Migrate(versions) => running.migrate(versions),
            }
        });
        // A script that catches a limit's error may compute a different result on each node.
        let done = unless_hit(returned, hit).and_then(|returned| returned.map_err(Cut::Other));
        if done.is_err() {
            *state = before;
        }
        done
    }

    /// Calls a hook. Returns `S` plus its answer as JSON, `F` plus a failure as JSON, or an empty string if it asks for
    /// nothing. With `id`, the answer only says that this effect is open.
    pub(crate) fn consult(
        &mut self,
        kind: &ScriptKind,
        hook: Hook,
        state: &Tree,
        id: Option<&str>,
    ) -> Result<String, Cut> {
        let drafts = self.drafts.clone();
        self.ask(kind, |ctx| function(ctx, "consult")?.call((hook as u8, drafts.lend(ctx, state)?, id)))
    }

    /// Calls the script's `effects`.
    pub(crate) fn effects(&mut self, kind: &ScriptKind, state: &Tree) -> Result<ReturnedEffects, Cut> {
        let drafts = self.drafts.clone();
        self.ask(kind, |ctx| {
            let all: Value<'_> = function(ctx, "consult")?.call((Hook::Effects as u8, drafts.lend(ctx, state)?))?;
            if let Some(line) = all.as_string() {
                return line.to_string().map(ReturnedEffects::Computed);
            }
            match drafts.stored(&all) {
                Some(all) => Ok(ReturnedEffects::Stored(all)),
                None => function(ctx, "listEffects")?.call((all,)).map(ReturnedEffects::Computed),
            }
        })
    }

    /// Calls the script's `sample`. Returns `S` plus the call as JSON, `F` plus a failure as JSON, or an empty string
    /// for no call. `state` is that of all rooms.
    pub(crate) fn invent(
        &mut self,
        kind: &ScriptKind,
        room: Option<&RoomName>,
        state: &Tree,
        caller: Option<&Caller>,
    ) -> Result<String, Cut> {
        let drafts = self.drafts.clone();
        let reaching = self.reaching.clone();
        let own = self.script.state_of(state, room).clone();
        reaching.begin(Reacher::View { is_live: false }, state, room);
        let invented = self.ask(kind, |ctx| {
            let own = drafts.lend(ctx, &own)?;
            let arguments = (own, room.map(|room| &**room), caller.map(Caller::id), caller.map(Caller::claims_json));
            let invented: String = function(ctx, "invent")?.call(arguments)?;
            reaching.end(ctx, &drafts)?;
            Ok(invented)
        });
        reaching.cancel();
        invented
    }

    /// Calls the script's `nth` view. `state` is that of all rooms. `arguments` is a JSON array, or `None` if there are none.
    pub(crate) fn view(
        &mut self,
        kind: &ScriptKind,
        nth: usize,
        state: &Tree,
        viewer: &Viewer<'_>,
        arguments: Option<&str>,
    ) -> Result<Viewed, Cut> {
        let drafts = self.drafts.clone();
        let reaching = self.reaching.clone();
        let room = viewer.room_or_stand_in();
        let own = self.script.state_of(state, room).clone();
        self.randomness.begin(Turn::Invariant, 0);
        reaching.begin(Reacher::View { is_live: matches!(viewer.liveness(), Liveness::Live(_)) }, state, room);
        let viewed = self.ask(kind, |ctx| view::run(ctx, &drafts, &reaching, nth, &own, viewer, arguments));
        // A view that was stopped depends on its rooms, too.
        if let rooms @ [_, ..] = &*reaching.cancel() {
            viewer.record_rooms(rooms.into());
        }
        viewed
    }

    /// Calls the script's `disguise`, which alters the parts of a state that `caller` must not see. Returns `S` plus
    /// the new state as JSON, or `F` plus a failure as JSON. It can read the `real` state of all rooms.
    pub(crate) fn disguise(
        &mut self,
        kind: &ScriptKind,
        room: Option<&RoomName>,
        state: &str,
        real: &Tree,
        caller: &Caller,
    ) -> Result<String, Cut> {
        self.reaching.begin(Reacher::View { is_live: false }, real, room);
        let arguments = (state, caller.id(), caller.claims_json(), room.map(|room| &**room));
        let disguised = self.ask(kind, |ctx| function(ctx, "runDisguise")?.call(arguments));
        self.reaching.cancel();
        disguised
    }

    /// Runs script code that is not part of a call, such as the invariant, within the resource limits of a call. They stay
    /// set until the next run enters the heap.
    fn ask<T>(&mut self, kind: &ScriptKind, run: impl FnOnce(&Ctx<'_>) -> rquickjs::Result<T>) -> Result<T, Cut> {
        self.enter(Some(self.options.method_time));
        let (returned, hit) = watched(&mut self.quickjs, &self.watch, |ctx| kind.select(ctx).and_then(|()| run(ctx)));
        unless_hit(returned, hit)
    }

    /// Converts a kind's functions to strings. This uses their own `toString`, by which a wrapper can show its inner function.
    pub(crate) fn function_texts(&mut self, kind: &ScriptKind) -> Result<FunctionTexts, Cut> {
        self.ask(kind, |ctx| {
            let prelude = world(ctx)?;
            let texts_of = |list: &str| -> rquickjs::Result<Vec<String>> {
                let texts: Vec<Coerced<String>> = prelude.get(list)?;
                Ok(texts.into_iter().map(|text| text.0).collect())
            };
            let is_plain: bool = prelude.get("plain")?;
            Ok(FunctionTexts {
                methods: texts_of("methods")?,
                readers: texts_of("viewFunctions")?,
                methods_get_context: !is_plain,
            })
        })
    }

    /// Returns the JSON by which a wrapper from `conflux/checked` describes the arguments of a kind's `nth` method.
    pub(crate) fn argument_schemas(&mut self, kind: &ScriptKind, nth: usize) -> Result<Option<String>, Cut> {
        self.ask(kind, |ctx| {
            let methods: Vec<Object<'_>> = world(ctx)?.get("methods")?;
            let Some(method) = methods.get(nth) else { return Ok(None) };
            let describe: Option<Function<'_>> = method.get("argumentSchemas")?;
            let Some(describe) = describe else { return Ok(None) };
            describe.call::<_, Option<String>>(())
        })
    }

    /// Returns the text of this name in `MESSAGES` of `call-rules.js`.
    pub(crate) fn message(&mut self, name: &str) -> Result<String, Cut> {
        self.enter(None);
        watched(&mut self.quickjs, &self.watch, |ctx| message(ctx, name, ())).0
    }

    /// Collects garbage and returns the number of bytes in use.
    pub(crate) fn swept(&mut self) -> usize {
        self.enter(None);
        // A panic here breaks the heap, but is not the fault of a call.
        let _ = self.quickjs.with(|context| context.runtime().run_gc());
        self.memory.used()
    }

    /// Sets the time, memory and stack limits for the next run and starts its timer. With `time` of `None`, no limits
    /// apply, because every node must reach the same result.
    fn enter(&mut self, time: Option<Duration>) {
        self.memory.allow(if time.is_some() { self.options.memory_bytes } else { usize::MAX });
        self.watch.start(time);
        if self.is_limited != time.is_some() {
            self.is_limited = time.is_some();
            let bytes = self.options.stack_bytes * if self.is_limited { 1 } else { 2 };
            // The run itself reports a broken heap.
            let _ = self.quickjs.with(|context| context.runtime().set_max_stack_size(bytes));
        }
    }
}

/// Runs `work` in a heap. Also returns the limit that it hit, unless a panic stopped it.
fn watched<T>(
    quickjs: &mut QuickJs,
    watch: &ScriptWatchdog,
    work: impl FnOnce(&Ctx<'_>) -> rquickjs::Result<T>,
) -> (Result<T, Cut>, Option<Hit>) {
    match quickjs.with(|context| context.with(|ctx| work(&ctx).catch(&ctx).map_err(|error| cut(&error)))) {
        Ok(done) => (done, watch.hit()),
        Err(failure) => (Err(Cut::Other(failure)), None),
    }
}

/// Discards the result if a limit was hit, even if the script caught the error.
fn unless_hit<T>(returned: Result<T, Cut>, hit: Option<Hit>) -> Result<T, Cut> {
    match hit {
        Some(hit) => Err(Cut::Limit(hit.limit, returned.err().and_then(Cut::into_place))),
        None => returned,
    }
}

/// Converts an error that this crate's JavaScript did not catch. The caller checks separately whether a limit caused
/// it.
fn cut(error: &CaughtError<'_>) -> Cut {
    let CaughtError::Exception(exception) = error else {
        return Cut::Other(Failure { message: error.to_string(), at: None });
    };
    let message = format!("{}: {}", name(exception), exception.message().as_deref().unwrap_or("no message"));
    Cut::Other(Failure { message: explain(&message), at: exception.stack().as_deref().and_then(failure_log::place_of) })
}
