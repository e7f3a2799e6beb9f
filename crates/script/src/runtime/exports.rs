//! Metadata of a loaded script, and the messages for its failures.

use std::time::Duration;

use conflux_core::lookups::UniqueRule;
use conflux_core::mutation::EDIT;
use conflux_core::reason::{Reason, STOPPED};
use conflux_core::runtime::Reader;
use conflux_core::tables::Declared;
use conflux_core::{Failure, RoomKind, Table, overrun};
use rquickjs::function::IntoArgs;
use rquickjs::{Ctx, Exception, Function, Object, Value};

use crate::base::error_hints::explain;
use crate::base::options::Options;
use crate::tree::Tree;
use crate::world::watchdog::{ResourceLimit, Turn};

/// The metadata that Rust needs about a script.
#[derive(Clone)]
pub(crate) struct Script {
    pub(crate) has_rooms: bool,
    /// Whether any kind has mutations. The states of all kinds then reserve a key for timers and effects.
    pub(crate) has_mutations: bool,
    /// One container for each kind of room, or the script's only one.
    pub(crate) kinds: Vec<ScriptKind>,
    /// The descriptions of `kinds`. Empty unless the script exports kinds of room.
    pub(crate) named_kinds: Vec<RoomKind>,
    /// The tables of all kinds, each with its kind.
    pub(crate) tables: Vec<Table>,
    /// The `unique` declarations of `tables`.
    pub(crate) unique_rules: Vec<UniqueRule>,
    /// The exported version. With kinds, the default is the highest of theirs.
    pub(crate) version: u32,
    /// Whether the script exports `sortRoom`.
    pub(crate) has_sorter: bool,
    pub(crate) sorter_place: Option<String>,
    /// Whether the script exports `invariantOfAll`.
    pub(crate) has_invariant_of_all: bool,
    /// The mistakes in the exports that no call would reveal.
    pub(crate) mistakes: Vec<String>,
}

/// The metadata of one kind of room, or of a script without kinds.
#[derive(Clone)]
pub(crate) struct ScriptKind {
    /// The position in [`Script::named_kinds`], if there are any.
    pub(crate) nth: Option<usize>,
    /// The exported initial state. With rooms, it is that of each room.
    pub(crate) initial: Tree,
    /// The names of the methods, in the order of the file.
    pub(crate) methods: Vec<String>,
    /// The `file:line` at which each method begins, in the order of `methods`.
    pub(crate) places: Vec<Option<String>>,
    /// The number of arguments that each method declares.
    pub(crate) lengths: Vec<u32>,
    /// Whether each of `methods` is a mutation.
    pub(crate) is_mutation: Vec<bool>,
    pub(crate) has_reducer: bool,
    pub(crate) reducer_place: Option<String>,
    pub(crate) invariant_place: Option<String>,
    /// The version that the script declares.
    pub(crate) version: u32,
    /// The exported `version`, if it is ignored because the script does not export `migrate`.
    pub(crate) ignored_version: Option<u32>,
    pub(crate) has_invariant: bool,
    pub(crate) migrator_place: Option<String>,
    pub(crate) has_migrator: bool,
    /// Whether the script has each [`Hook`].
    pub(crate) has_hooks: Vec<bool>,
    pub(crate) hook_places: Vec<Option<String>>,
    pub(crate) sampler_place: Option<String>,
    /// Whether the script exports `sample`.
    pub(crate) has_sampler: bool,
    /// Whether the script exports `beforeMutation`.
    pub(crate) has_guard: bool,
    pub(crate) guard_place: Option<String>,
    /// How many of `methods` are public. The internal ones follow them.
    pub(crate) public_count: usize,
    /// The names of the script's views and selects.
    pub(crate) views: Vec<String>,
    /// The tables, and the SQL of the selects.
    pub(crate) declared: Declared,
    /// The views, then the signals, the selects and the audience.
    pub(crate) readers: Vec<(Reader, String)>,
    /// The number of arguments that each of `readers` declares.
    pub(crate) view_lengths: Vec<u32>,
    pub(crate) view_places: Vec<Option<String>>,
    /// Whether the script exports `disguise`, which alters the parts of a state that a user must not see, to test for
    /// leaks.
    pub(crate) has_disguise: bool,
    /// The methods that may reveal secrets on purpose, and that the simulation therefore does not test for leaks.
    pub(crate) revealing: Vec<String>,
}

/// An export through which a state asks the leader for work. `hooks.js` uses the same numbers.
#[derive(Clone, Copy)]
pub(crate) enum Hook {
    Wake,
    Effects,
    Present,
    Ended,
}

impl Hook {
    pub(crate) fn name(self) -> &'static str {
        ["wake", "effects", "present", "ended"][self as usize]
    }
}

impl ScriptKind {
    /// Makes the prelude call this kind's functions.
    pub(crate) fn select(&self, ctx: &Ctx<'_>) -> rquickjs::Result<()> {
        self.nth.map_or(Ok(()), |nth| function(ctx, "select")?.call((nth,)))
    }

    /// Builds the failure for a call of `method` that was stopped. `turn` says whether the method or the reducer was
    /// running.
    pub(crate) fn failure_of(&self, cut: Cut, method: &str, turn: Turn, options: &Options) -> Failure {
        let who = match turn {
            _ if method == EDIT => "the check of the edited state".to_owned(),
            Turn::Method => method.to_owned(),
            Turn::Reducer => format!("reduce, for the action of {method},"),
            Turn::Invariant | Turn::Unknown if self.has_mutation(method) => method.to_owned(),
            Turn::Invariant | Turn::Unknown => format!("{method}, or reduce for its action,"),
        };
        let place = if turn == Turn::Reducer { &self.reducer_place } else { self.place_of(method) };
        placed(cut.into_failure(&who, options), place)
    }

    /// Returns whether `name` is one of this kind's mutations.
    pub(crate) fn has_mutation(&self, name: &str) -> bool {
        self.methods.iter().zip(&self.is_mutation).any(|(method, is_mutation)| *is_mutation && method == name)
    }

    /// Returns whether `name` is one of this kind's methods, whose actions go to its reducer.
    pub(crate) fn has_method(&self, name: &str) -> bool {
        self.methods.iter().zip(&self.is_mutation).any(|(method, is_mutation)| !*is_mutation && method == name)
    }

    pub(crate) fn place_of(&self, method: &str) -> &Option<String> {
        let nth = self.methods.iter().position(|name| name == method);
        nth.map_or(&None, |nth| &self.places[nth])
    }
}

/// Describes the limit that was exceeded, and notes an [`overrun`] if that is the time limit.
///
/// The watchdog does not note it, because a call that was stopped after others runs again alone, and may then succeed.
pub(crate) fn over(limit: ResourceLimit, options: &Options, time: Duration) -> String {
    match limit {
        ResourceLimit::Time => {
            overrun::note();
            format!("ran longer than {time:?} {STOPPED}")
        }
        ResourceLimit::Memory => format!("needed more than {} MiB of memory {STOPPED}", options.memory_bytes >> 20),
        ResourceLimit::Stack => format!(
            "recursed deeper than its {} KiB of stack; how deep it gets differs between machines, so catching the \
             error does not help",
            options.stack_bytes >> 10
        ),
    }
}

/// Parses a failure from this crate's JavaScript: the letter `F`, followed by JSON.
pub(crate) fn failure(line: &str) -> Failure {
    #[derive(serde::Deserialize)]
    struct Written {
        message: String,
        at: Option<String>,
    }
    match conflux_core::plain_json::from_str::<Written>(line.trim_start_matches('F')) {
        Ok(Written { message, at }) => Failure { message: explain(&message), at },
        Err(_) => Failure { message: line.to_owned(), at: None },
    }
}

/// Sets the failure's location to `place`, unless it already has one.
pub(crate) fn placed(failure: Failure, place: &Option<String>) -> Failure {
    Failure { at: failure.at.or_else(|| place.clone()), ..failure }
}

pub(crate) fn name(exception: &Exception<'_>) -> String {
    exception.as_object().get("name").unwrap_or_else(|_| "Error".into())
}

/// Takes the value that the script threw. Propagates uncatchable errors, which mean that it was interrupted.
pub(crate) fn thrown<'js>(ctx: &Ctx<'js>, error: rquickjs::Error) -> rquickjs::Result<Value<'js>> {
    if !error.is_exception() {
        return Err(error);
    }
    let thrown = ctx.catch();
    if thrown.is_uncatchable_error() { Err(ctx.throw(thrown)) } else { Ok(thrown) }
}

/// Returns the object that the prelude, this crate's own JavaScript, exports to Rust.
pub(crate) fn world<'js>(ctx: &Ctx<'js>) -> rquickjs::Result<Object<'js>> {
    ctx.userdata::<Object>().map(|world| world.clone()).ok_or(rquickjs::Error::Unknown)
}

/// Looks up a function of the prelude, this crate's own JavaScript.
pub(crate) fn function<'js>(ctx: &Ctx<'js>, name: &str) -> rquickjs::Result<Function<'js>> {
    world(ctx)?.get(name)
}

/// Returns the text of this name in `MESSAGES` of `call-rules.js`.
pub(crate) fn message<'js>(ctx: &Ctx<'js>, name: &str, args: impl IntoArgs<'js>) -> rquickjs::Result<String> {
    world(ctx)?.get::<_, Object<'js>>("MESSAGES")?.get::<_, Function<'js>>(name)?.call(args)
}

/// The reason why code was stopped.
#[derive(Debug)]
pub(crate) enum Cut {
    /// The code hit a limit, at this location if known.
    Limit(ResourceLimit, Option<String>),
    /// Another error escaped, which indicates a bug in this crate or the engine.
    Other(Failure),
}

impl Cut {
    pub(crate) fn into_place(self) -> Option<String> {
        match self {
            Cut::Limit(_, at) | Cut::Other(Failure { at, .. }) => at,
        }
    }

    /// Returns the reason that a user learns. Too deep a recursion is a bug in the script, whatever the limit is.
    pub(crate) fn reason(&self) -> Option<Reason> {
        matches!(self, Cut::Limit(ResourceLimit::Time | ResourceLimit::Memory, _)).then_some(Reason::Limit)
    }

    /// Converts to a failure. `who` names the code that was stopped.
    pub(crate) fn into_failure(self, who: &str, options: &Options) -> Failure {
        match self {
            Cut::Limit(limit, at) => {
                Failure { message: format!("{who} {}", over(limit, options, options.method_time)), at }
            }
            Cut::Other(failure) => failure,
        }
    }
}
