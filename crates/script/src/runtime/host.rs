//! The functions that Rust provides to the prelude, this crate's own JavaScript: randomness, files, math and logging.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conflux_core::{BatchContext, CallNumber, Incarnation, Index, Origin, Random, SessionId};
use rquickjs::context::EvalOptions;
use rquickjs::function::{Opt, Rest};
use rquickjs::{Array, Ctx, Exception, Object, Result, Value};

use crate::base::barrier;
use crate::base::error_hints::{self};
use crate::base::failure_log;
use crate::base::json;
use crate::base::rules::text_bytes_max;
use crate::draft::ValueRefusal;
use crate::draft::types::Drafts;
use crate::runtime::console::Console;
use crate::runtime::exports::message;
use crate::runtime::jobs;
use crate::runtime::lookups::Lookups;
use crate::runtime::reach::Reaching;
use crate::source::Sources;
use crate::source::spread;
use crate::world::math;
use crate::world::watchdog::{ScriptWatchdog, Turn};

/// The source of the random numbers that the script's methods and reducer draw.
#[derive(Clone, Debug)]
pub(crate) enum Streams {
    /// A separate generator for each call, seeded from the batch.
    Batch(BatchContext),
    /// One existing generator, from whose current position each function starts.
    One(Random),
}

/// The position in a batch of one of a call's methods, or of one of an action's parts. It selects the random numbers.
#[derive(Clone, Copy)]
pub(crate) struct PartPosition {
    /// The position of the call or action in its batch.
    pub(crate) nth: usize,
    /// The position of the method in that call, or of the part in that action.
    pub(crate) part: usize,
}

/// Tracks which script function is running, and supplies its deterministic random numbers.
#[derive(Debug)]
pub(crate) struct Randomness(Mutex<Drawing>);

#[derive(Debug)]
struct Drawing {
    streams: Streams,
    turn: Turn,
    /// Position of the current call or action in its batch, and that of the running method or the part in it.
    nth: usize,
    part: usize,
    /// The running function's generator. It is seeded on first use, because most calls never need it.
    stream: Option<Random>,
}

impl Default for Randomness {
    fn default() -> Self {
        // While loading, every node draws the same names for Redux's private action types.
        let streams = Streams::One(Random::new(0));
        Randomness(Mutex::new(Drawing { streams, turn: Turn::Unknown, nth: 0, part: 0, stream: None }))
    }
}

impl Randomness {
    pub(crate) fn set(&self, streams: Streams) {
        self.drawing().streams = streams;
    }

    /// Records which kind of function runs next, for the `nth` call or action, and resets the random number generator.
    pub(crate) fn begin(&self, turn: Turn, nth: usize) {
        self.begin_part(turn, PartPosition { nth, part: 0 });
    }

    /// Like [`begin`](Self::begin), for one of the methods of a call, or one of the parts of an action.
    pub(crate) fn begin_part(&self, turn: Turn, position: PartPosition) {
        let mut drawing = self.drawing();
        drawing.turn = turn;
        drawing.nth = position.nth;
        drawing.part = position.part;
        drawing.stream = None;
    }

    pub(crate) fn turn(&self) -> Turn {
        self.drawing().turn
    }

    fn draw<T>(&self, value: fn(&mut Random) -> T) -> T {
        let Drawing { streams, turn, nth, part, stream } = &mut *self.drawing();
        value(stream.get_or_insert_with(|| streams.seed(*turn, *nth).of_part(*part)))
    }

    fn drawing(&self) -> MutexGuard<'_, Drawing> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Streams {
    /// Returns the random number generator for the method or reducer of the batch's `nth` call.
    fn seed(&self, turn: Turn, nth: usize) -> Random {
        // A stream depends only on the batch and the call's position in it, not on the origin or the index.
        let no_origin = Origin {
            session: SessionId { node: "".into(), incarnation: Incarnation(0), number: 0 },
            number: CallNumber::FIRST,
        };
        match (self, turn) {
            (Streams::One(random), _) => random.clone(),
            (Streams::Batch(batch), Turn::Reducer) => batch.reducing(nth, Index(0), &no_origin).random(),
            (Streams::Batch(batch), _) => batch.deciding(nth, Index(0), &no_origin).random(),
        }
    }
}

/// The parts of a heap that a batch shares with the functions of the `host` object.
#[derive(Clone, Copy)]
pub(crate) struct HeapParts<'a> {
    pub(crate) randomness: &'a Arc<Randomness>,
    pub(crate) watch: &'a Arc<ScriptWatchdog>,
    pub(crate) drafts: &'a Arc<Drafts>,
    pub(crate) reaching: &'a Arc<Reaching>,
}

/// Creates the `host` object, through which this crate's JavaScript calls Rust.
pub(crate) fn object<'js>(
    ctx: &Ctx<'js>,
    sources: &Arc<Sources>,
    parts: HeapParts<'_>,
    purpose: HeapPurpose,
    length_max: usize,
) -> Result<Object<'js>> {
    let HeapParts { randomness, watch, drafts, reaching } = parts;
    let host = Object::new(ctx.clone())?;
    host.set("absent", error_hints::absent().collect::<Vec<_>>())?;
    host.set("math", math::object(ctx)?)?;
    host.set("lengthMax", length_max)?;
    let known = drafts.clone();
    let is_array = move |value: Opt<Value<'js>>| value.0.is_some_and(|value| known.is_array(&value));
    host.set("isArray", barrier::function(ctx, is_array)?.with_name("isArray")?.with_length(1)?)?;
    for (name, is_list) in [("copy", false), ("copyList", true)] {
        let known = drafts.clone();
        host.set(name, barrier::function(ctx, move |value: Value<'js>| known.copy(&value, is_list))?)?;
    }
    let known = drafts.clone();
    host.set("initial", barrier::function(ctx, move |value: Value<'js>| known.initial(&value))?)?;
    let known = drafts.clone();
    let text = move |value: Value<'js>, what: Opt<String>| text_of(&known, &value, what.0, length_max);
    host.set("text", barrier::function(ctx, text)?)?;
    host.set("placeOf", barrier::function(ctx, |stack: String| failure_log::place_of(&stack))?)?;
    let known = drafts.clone();
    host.set("lookClosely", barrier::function(ctx, move || known.enable_property_checks())?)?;
    let known = drafts.clone();
    host.set("slice", barrier::function(ctx, move |list: Value<'js>, from, to| known.slice(&list, from, to))?)?;
    let known = drafts.clone();
    let append = move |copy: Value<'js>, other: Value<'js>| known.append(&copy, &other);
    host.set("append", barrier::function(ctx, append)?)?;
    let known = drafts.clone();
    let replace = move |list: Value<'js>, at: usize, removed: usize, items: Rest<Value<'js>>| {
        known.replace(&list, at, removed, &items)
    };
    host.set("replace", barrier::function(ctx, replace)?)?;
    let known = drafts.clone();
    host.set("original", barrier::function(ctx, move |value: Value<'js>| known.original(value))?)?;
    let known = drafts.clone();
    host.set("isFrozen", barrier::function(ctx, move |value: Value<'js>| known.is_frozen(&value))?)?;
    let known = drafts.clone();
    host.set("freeze", barrier::function(ctx, move |value: Value<'js>| known.freeze(&value))?)?;
    let known = drafts.clone();
    let rooms = reaching.clone();
    host.set("read", barrier::function(ctx, move |room: String, lent: Array<'js>| rooms.read(&known, &room, &lent))?)?;
    let rooms = reaching.clone();
    let also = move |ctx: Ctx<'js>, room: String, name: String, text: String| rooms.also(&ctx, &room, &name, &text);
    host.set("also", barrier::function(ctx, also)?)?;
    Lookups { reaching: reaching.clone(), watch: watch.clone(), drafts: drafts.clone() }.add_to(&host)?;
    let known = drafts.clone();
    host.set("isOfState", barrier::function(ctx, move |value: Value<'js>| known.is_of_state(&value))?)?;
    let rooms = reaching.clone();
    let job_problem = move |table: String, conditions: String, mutation: String| {
        jobs::check_start(rooms.script(), &table, &conditions, &mutation).err().map(|misfit| misfit.to_string())
    };
    host.set("jobProblem", barrier::function(ctx, job_problem)?)?;
    let begun = randomness.clone();
    host.set("begin", barrier::function(ctx, move |turn: u8| begun.begin(Turn::of(turn), 0))?)?;
    let running = randomness.clone();
    host.set("turn", barrier::function(ctx, move || running.turn() as u8)?)?;
    let drawn = randomness.clone();
    host.set("random", barrier::function(ctx, move || drawn.draw(Random::unit))?)?;
    let drawn = randomness.clone();
    host.set("uuid", barrier::function(ctx, move || drawn.draw(Random::uuid))?)?;
    let watching = watch.clone();
    let running = randomness.clone();
    let files = sources.clone();
    let prepare = move |ctx: Ctx<'js>, error: Value<'js>, sites: Value<'js>| {
        let stack = prepare_stack(&ctx, &error, sites, &watching, running.turn())?;
        match stack.as_string().and_then(|stack| files.unbundled(&stack.to_string().ok()?)) {
            Some(stack) => rquickjs::String::from_str(ctx, &stack).map(rquickjs::String::into_value),
            None => Ok(stack),
        }
    };
    host.set("prepareStack", barrier::function(ctx, prepare)?)?;
    add_console(ctx, &host, purpose)?;

    let resolving = sources.clone();
    let resolve = move |ctx: Ctx<'js>, base: String, specifier: String| {
        resolving.resolve(&base, &specifier).map_err(|error| Exception::throw_message(&ctx, &error.to_string()))
    };
    host.set("resolve", barrier::function(ctx, resolve)?)?;
    let reading = sources.clone();
    let parsed = move |ctx: Ctx<'js>, name: String| json(&ctx, &reading, &name);
    host.set("json", barrier::function(ctx, parsed)?)?;
    let compiling = sources.clone();
    let compile = move |ctx: Ctx<'js>, name: String| {
        let text = read(&ctx, &compiling, &name)?;
        let compiled = compiling.rewritten.hand_over(&ctx, &name, &text, |text| compile(&ctx, &name, text));
        compiled.map_err(|error| {
            if name == compiling.entry() || !looks_like_module(&name, &text) {
                return error;
            }
            // Replace the engine's error.
            drop(ctx.catch());
            let message = format!(
                "cannot import {name} by require: it is an ES module; import it from ES modules, or make one file of all with: {}",
                compiling.bundling(compiling.entry())
            );
            Exception::throw_message(&ctx, &message)
        })
    };
    let written = sources.clone();
    host.set("written", barrier::function(ctx, move |text: String| written.rewritten.written(&text))?)?;
    host.set("spread", spread::GLOBAL)?;
    host.set("compile", barrier::function(ctx, compile)?)?;
    Ok(host)
}

/// Adds the functions behind the script's `console` to `host`.
fn add_console<'js>(ctx: &Ctx<'js>, host: &Object<'js>, purpose: HeapPurpose) -> Result<()> {
    let console = (purpose == HeapPurpose::Node).then(|| Arc::new(Mutex::new(Console::default())));
    let output = console.clone();
    let log = move |level: u8, text: String, stack: String| {
        if let Some(console) = &output {
            console.lock().unwrap_or_else(PoisonError::into_inner).log(level, &text, &stack);
        }
    };
    host.set("log", barrier::function(ctx, log)?)?;
    let call = move |name: String, label: String, text: String, stack: String| {
        if let Some(console) = &console {
            console.lock().unwrap_or_else(PoisonError::into_inner).call(&name, &label, &text, &stack);
        }
    };
    host.set("console", barrier::function(ctx, call)?)
}

/// Serializes `value`, or returns `None` if JSON cannot represent it. If the value is named by `what`, it must not be far longer
/// than an action, or a `RangeError` is thrown.
fn text_of(drafts: &Drafts, value: &Value<'_>, what: Option<String>, length_max: usize) -> Result<Option<String>> {
    let ctx = value.ctx();
    match drafts.json(value, if what.is_some() { text_bytes_max(length_max) } else { usize::MAX }) {
        Ok(text) => Ok(Some(text)),
        Err(ValueRefusal::NotJson | ValueRefusal::ChangeIsLost) => Ok(None),
        Err(ValueRefusal::Thrown) => Err(rquickjs::Error::Exception),
        Err(ValueRefusal::TooLarge) => {
            Err(Exception::throw_range(ctx, &message(ctx, "endlessValue", (what, length_max))?))
        }
    }
}

/// Formats a stack trace. The engine calls this for every error that it gives one, wherever that is created or
/// thrown.
///
/// This hook detects a stack overflow even if the script catches the error. The engine calls Rust functions without
/// checking the remaining stack, so the hook also runs when the stack is exhausted. The JavaScript formatter then
/// fails, and a script could observe the missing trace.
fn prepare_stack<'js>(
    ctx: &Ctx<'js>,
    error: &Value<'js>,
    sites: Value<'js>,
    watch: &ScriptWatchdog,
    turn: Turn,
) -> Result<Value<'js>> {
    let Some(world) = ctx.userdata::<Object>() else { return Ok(Value::new_null(ctx.clone())) };
    // Uses getters instead of function calls: see `trace` in the prelude.
    let trace: Object = world.get("trace")?;
    trace.set("error", error.clone())?;
    trace.set("sites", sites)?;
    let message = match error.is_error() {
        true => trace.get::<_, String>("message"),
        false => Ok(String::new()),
    };
    let written = trace.get("text");
    trace.set("error", ())?;
    trace.set("sites", ())?;
    if message.as_deref().is_ok_and(is_stack_overflow) {
        watch.stack_was_hit(turn);
    }
    if (message.is_err() || written.is_err()) && watch.hit().is_none() {
        watch.stack_was_hit(turn);
    }
    written
}

/// Returns whether `message` is one of the engine's stack overflow errors. The last one comes from regular
/// expressions.
fn is_stack_overflow(message: &str) -> bool {
    matches!(message, "Maximum call stack size exceeded" | "stack overflow" | "out of memory in regexp execution")
}

/// The text of a file that a script imports.
pub(crate) fn read(ctx: &Ctx<'_>, sources: &Sources, name: &str) -> Result<Arc<str>> {
    sources.read(name).map_err(|why| Exception::throw_message(ctx, &format!("cannot import {name}: {why}")))
}

/// Parses an imported JSON file.
pub(crate) fn json<'js>(ctx: &Ctx<'js>, sources: &Sources, name: &str) -> Result<Value<'js>> {
    let text = read(ctx, sources, name)?;
    let refused = |why: String| Exception::throw_message(ctx, &format!("cannot import {name}: {why}"));
    let value = ctx.json_parse(&*text).map_err(|error| {
        let thrown = ctx.catch();
        // The engine's error has no location.
        match (json::fault_in_file(&text), thrown.is_uncatchable_error()) {
            (_, true) => ctx.throw(thrown),
            (Some(why), _) => refused(why),
            (None, _) => refused(format!("it is not JSON: {error}")),
        }
    })?;
    // Only a warning: a script that already ran with this file must keep running, and the file is part of its
    // digest.
    if let Some(why) = json::long_number_in_file(&text) {
        tracing::warn!("{name}: {why}");
    }
    Ok(value)
}

/// Guesses whether a file is an ES module. A comment can cause a false positive, so use this only after the file
/// failed to compile as CommonJS.
fn looks_like_module(name: &str, text: &str) -> bool {
    let begins = |line: &str| {
        let word = ["export", "import"].iter().find_map(|word| line.trim_start().strip_prefix(word));
        word.is_some_and(|rest| rest.starts_with([' ', '{', '*', '\t']))
    };
    name.ends_with(".mjs") || text.lines().any(begins)
}

/// Compiles a CommonJS file into a wrapper function, as Node.js does, but always in strict mode.
pub(crate) fn compile<'js>(ctx: &Ctx<'js>, name: &str, text: &str) -> Result<Value<'js>> {
    let mut options = EvalOptions::default();
    options.filename = Some(name.into());
    // The wrapper starts on the first line to preserve line numbers. The final newline ends a trailing comment.
    let body = text.strip_prefix("#!").map_or_else(|| text.to_owned(), |rest| format!("//{rest}"));
    ctx.eval_with_options(format!("(function (exports, require, module, __filename, __dirname) {{{body}\n}})"), options)
}

/// The use of a heap, which decides whether it logs and when limits apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeapPurpose {
    /// The heap is a node's own, and its results take effect.
    Node,
    /// The heap reruns code for the determinism check, and does not log. Limits always apply, because it also runs code
    /// that no node would.
    Comparison,
}
