//! What Rust lends to the world inside: randomness, files, mathematics, the log.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conflux_core::{BatchContext, CallNumber, Incarnation, Index, Origin, Random, SessionId};
use rquickjs::context::EvalOptions;
use rquickjs::function::{Opt, Rest};
use rquickjs::{Ctx, Exception, Function, Object, Result, Value};

use crate::draft::parts::Drafts;
use crate::explain::{self};
use crate::json;
use crate::math;
use crate::place;
use crate::sources::Sources;
use crate::spread;
use crate::watch::{Turn, Watch};

/// Where the random streams of the calls in hand come from.
#[derive(Clone, Debug)]
pub(crate) enum Streams {
    /// One for each call of a batch.
    Batch(BatchContext),
    /// One stream, already begun.
    One(Random),
}

/// Whose turn it is, and what it draws its random numbers from.
#[derive(Debug)]
pub(crate) struct Chance(Mutex<Drawing>);

#[derive(Debug)]
struct Drawing {
    streams: Streams,
    turn: Turn,
    /// The place in its batch of the call or action in hand.
    nth: usize,
    /// Seeded only when a call asks: most never do.
    stream: Option<Random>,
}

impl Default for Chance {
    fn default() -> Self {
        // While loading, every node draws the same names for Redux's private action types.
        let streams = Streams::One(Random::new(0));
        Chance(Mutex::new(Drawing { streams, turn: Turn::Unknown, nth: 0, stream: None }))
    }
}

impl Chance {
    pub(crate) fn set(&self, streams: Streams) {
        self.drawing().streams = streams;
    }

    /// A method or a reducer runs next, for the `nth` call or action; or neither.
    pub(crate) fn begin(&self, turn: Turn, nth: usize) {
        let mut drawing = self.drawing();
        (drawing.turn, drawing.nth, drawing.stream) = (turn, nth, None);
    }

    pub(crate) fn turn(&self) -> Turn {
        self.drawing().turn
    }

    fn draw<T>(&self, value: fn(&mut Random) -> T) -> T {
        let Drawing { streams, turn, nth, stream } = &mut *self.drawing();
        value(stream.get_or_insert_with(|| streams.seed(*turn, *nth)))
    }

    fn drawing(&self) -> MutexGuard<'_, Drawing> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Streams {
    /// The stream of a call: its method's, or its reducer's.
    fn seed(&self, turn: Turn, nth: usize) -> Random {
        // A stream depends on the batch and the call only, not on who asks or at which place.
        let nobody = Origin {
            session: SessionId { node: "".into(), incarnation: Incarnation(0), number: 0 },
            number: CallNumber::FIRST,
        };
        match (self, turn) {
            (Streams::One(random), _) => random.clone(),
            (Streams::Batch(batch), Turn::Reducer) => batch.reducing(nth, Index(0), &nobody).random(),
            (Streams::Batch(batch), _) => batch.deciding(nth, Index(0), &nobody).random(),
        }
    }
}

/// The object `host` that the world inside is given.
pub(crate) fn object<'js>(
    ctx: &Ctx<'js>,
    sources: &Arc<Sources>,
    (chance, watch, drafts): (&Arc<Chance>, &Arc<Watch>, &Arc<Drafts>),
    (purpose, length_max): (Purpose, usize),
) -> Result<Object<'js>> {
    let host = Object::new(ctx.clone())?;
    host.set("absent", explain::absent().collect::<Vec<_>>())?;
    host.set("math", math::object(ctx)?)?;
    host.set("lengthMax", length_max)?;
    let known = drafts.clone();
    let is_array = move |value: Opt<Value<'js>>| value.0.is_some_and(|value| known.is_array(&value));
    host.set("isArray", Function::new(ctx.clone(), is_array)?.with_name("isArray")?.with_length(1)?)?;
    for (name, is_list) in [("copy", false), ("copyList", true)] {
        let known = drafts.clone();
        host.set(name, Function::new(ctx.clone(), move |value: Value<'js>| known.copy(&value, is_list))?)?;
    }
    let known = drafts.clone();
    host.set("initial", Function::new(ctx.clone(), move |value: Value<'js>| known.initial(&value))?)?;
    let known = drafts.clone();
    host.set("text", Function::new(ctx.clone(), move |value: Value<'js>| known.text(&value))?)?;
    host.set("placeOf", Function::new(ctx.clone(), |stack: String| place::of_stack(&stack))?)?;
    let known = drafts.clone();
    host.set("lookClosely", Function::new(ctx.clone(), move || known.look_closely())?)?;
    let known = drafts.clone();
    host.set("slice", Function::new(ctx.clone(), move |list: Value<'js>, from, to| known.slice(&list, from, to))?)?;
    let known = drafts.clone();
    let append = move |copy: Value<'js>, other: Value<'js>| known.append(&copy, &other);
    host.set("append", Function::new(ctx.clone(), append)?)?;
    let known = drafts.clone();
    let replace = move |list: Value<'js>, at: usize, removed: usize, items: Rest<Value<'js>>| {
        known.replace(&list, at, removed, &items)
    };
    host.set("replace", Function::new(ctx.clone(), replace)?)?;
    let known = drafts.clone();
    host.set("original", Function::new(ctx.clone(), move |value: Value<'js>| known.original(value))?)?;
    let known = drafts.clone();
    host.set("isFrozen", Function::new(ctx.clone(), move |value: Value<'js>| known.is_frozen(&value))?)?;
    let known = drafts.clone();
    host.set("freeze", Function::new(ctx.clone(), move |value: Value<'js>| known.freeze(&value))?)?;
    let begun = chance.clone();
    host.set("begin", Function::new(ctx.clone(), move |turn: u8| begun.begin(Turn::of(turn), 0))?)?;
    let running = chance.clone();
    host.set("turn", Function::new(ctx.clone(), move || running.turn() as u8)?)?;
    let drawn = chance.clone();
    host.set("random", Function::new(ctx.clone(), move || drawn.draw(Random::unit))?)?;
    let drawn = chance.clone();
    host.set("uuid", Function::new(ctx.clone(), move || drawn.draw(Random::uuid))?)?;
    let (watching, running, files) = (watch.clone(), chance.clone(), sources.clone());
    let prepare = move |ctx: Ctx<'js>, error: Value<'js>, sites: Value<'js>| {
        let stack = prepare_stack(&ctx, &error, sites, (&watching, running.turn()))?;
        match stack.as_string().and_then(|stack| files.unbundled(&stack.to_string().ok()?)) {
            Some(stack) => rquickjs::String::from_str(ctx, &stack).map(rquickjs::String::into_value),
            None => Ok(stack),
        }
    };
    host.set("prepareStack", Function::new(ctx.clone(), prepare)?)?;
    let silent = purpose == Purpose::Comparison;
    let log = move |level, text, stack| {
        if !silent {
            log(level, text, stack)
        }
    };
    host.set("log", Function::new(ctx.clone(), log)?)?;

    let resolving = sources.clone();
    let resolve = move |ctx: Ctx<'js>, base: String, specifier: String| {
        resolving.resolve(&base, &specifier).map_err(|why| Exception::throw_message(&ctx, &why))
    };
    host.set("resolve", Function::new(ctx.clone(), resolve)?)?;
    let reading = sources.clone();
    let parsed = move |ctx: Ctx<'js>, name: String| json(&ctx, &reading, &name);
    host.set("json", Function::new(ctx.clone(), parsed)?)?;
    let compiling = sources.clone();
    let compile = move |ctx: Ctx<'js>, name: String| {
        let text = read(&ctx, &compiling, &name)?;
        let compiled = compiling.rewritten.hand_over(&ctx, (&name, &text), |text| compile(&ctx, &name, text));
        compiled.map_err(|error| {
            if name == compiling.entry() || !looks_like_module(&name, &text) {
                return error;
            }
            // In place of what the engine says.
            drop(ctx.catch());
            let message = format!(
                "cannot import {name} by require: it is an ES module; import it from ES modules, or make one file of all with: {}",
                compiling.bundling(compiling.entry())
            );
            Exception::throw_message(&ctx, &message)
        })
    };
    let written = sources.clone();
    host.set("written", Function::new(ctx.clone(), move |text: String| written.rewritten.written(&text))?)?;
    host.set("spread", spread::GLOBAL)?;
    host.set("compile", Function::new(ctx.clone(), compile)?)?;
    Ok(host)
}

/// Called for every error that the engine gives a stack, wherever it is created or thrown; writes that stack.
///
/// This is how a stack that was used up is noticed even when the script catches the error. The engine calls a Rust
/// function without looking at what is left of the stack, so this also runs at its end; the JavaScript that writes the
/// stack does not, and then there is none: a script that looked at it would see that.
fn prepare_stack<'js>(
    ctx: &Ctx<'js>,
    error: &Value<'js>,
    sites: Value<'js>,
    (watch, turn): (&Watch, Turn),
) -> Result<Value<'js>> {
    let Some(world) = ctx.userdata::<Object>() else { return Ok(Value::new_null(ctx.clone())) };
    // Asked by getters, never called: see `trace` in the world inside.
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
    if message.as_deref().is_ok_and(tells_of_the_stack) {
        watch.stack_was_hit(turn);
    }
    if (message.is_err() || written.is_err()) && watch.hit().is_none() {
        watch.stack_was_hit(turn);
    }
    written
}

/// Whether this is the message of what the engine throws when the stack is used up; the last is of regular expressions.
fn tells_of_the_stack(message: &str) -> bool {
    matches!(message, "Maximum call stack size exceeded" | "stack overflow" | "out of memory in regexp execution")
}

/// The text of a file that a script imports.
pub(crate) fn read(ctx: &Ctx<'_>, sources: &Sources, name: &str) -> Result<Arc<str>> {
    sources.read(name).map_err(|why| Exception::throw_message(ctx, &format!("cannot import {name}: {why}")))
}

/// The value that a JSON file holds.
pub(crate) fn json<'js>(ctx: &Ctx<'js>, sources: &Sources, name: &str) -> Result<Value<'js>> {
    let text = read(ctx, sources, name)?;
    let refused = |why: String| Exception::throw_message(ctx, &format!("cannot import {name}: {why}"));
    let value = ctx.json_parse(&*text).map_err(|error| {
        let said = ctx.catch();
        // The engine does not say where.
        match (json::fault_in_file(&text), said.is_uncatchable_error()) {
            (_, true) => ctx.throw(said),
            (Some(why), _) => refused(why),
            (None, _) => refused(format!("it is not JSON: {error}")),
        }
    })?;
    // Not refused: a script that ran with such a file has to run on, and the file is a part of its digest.
    if let Some(why) = json::long_number_in_file(&text) {
        tracing::warn!("{name}: {why}");
    }
    Ok(value)
}

/// Whether a file that is no CommonJS is an ES module. A comment may have such a line, too, so ask only of one that failed.
fn looks_like_module(name: &str, text: &str) -> bool {
    let begins = |line: &str| {
        let word = ["export", "import"].iter().find_map(|word| line.trim_start().strip_prefix(word));
        word.is_some_and(|rest| rest.starts_with([' ', '{', '*', '\t']))
    };
    name.ends_with(".mjs") || text.lines().any(begins)
}

/// Makes a CommonJS file into the function that Node.js would make of it; strict always.
pub(crate) fn compile<'js>(ctx: &Ctx<'js>, name: &str, text: &str) -> Result<Value<'js>> {
    let mut options = EvalOptions::default();
    options.filename = Some(name.into());
    // On one line with the text, so that lines keep their numbers; the line break ends a comment on the last one.
    let body = text.strip_prefix("#!").map_or_else(|| text.to_owned(), |rest| format!("//{rest}"));
    ctx.eval_with_options(format!("(function (exports, require, module, __filename, __dirname) {{{body}\n}})"), options)
}

#[expect(clippy::needless_pass_by_value, reason = "what the engine hands over is owned")]
fn log(level: u8, text: String, stack: String) {
    // Of conflux itself, and not of the script: each instance says the same.
    if stack.is_empty() {
        return tracing::warn!("{text}");
    }
    let at = place::of_stack(&stack).unwrap_or_default();
    match level {
        0 => tracing::error!(target: "conflux_script::console", at, "{text}"),
        1 => tracing::warn!(target: "conflux_script::console", at, "{text}"),
        2 => tracing::info!(target: "conflux_script::console", at, "{text}"),
        _ => tracing::debug!(target: "conflux_script::console", at, "{text}"),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A node's own: what happens in it counts.
    Node,
    /// The development check's. It looks at values closely, is bound by limits whatever it does, for it also runs what
    /// no node would, and says nothing to the log.
    Comparison,
}
