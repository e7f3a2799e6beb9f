//! A script in a heap: its functions, and what their failures say.

use std::time::Duration;

use conflux_core::Failure;
use rquickjs::{Ctx, Exception, Function, Object};

use crate::explain::explain;
use crate::options::Options;
use crate::watch::{Limit, Turn};

/// What a script is, as far as Rust has to know.
#[derive(Clone, Debug)]
pub(crate) struct Script {
    /// The names of the methods, in the order of the file.
    pub(crate) methods: Vec<String>,
    /// Where each of them begins, as `file:line`.
    pub(crate) places: Vec<Option<String>>,
    /// How many arguments each of them takes, as it says itself.
    pub(crate) lengths: Vec<u32>,
    pub(crate) reducer_place: Option<String>,
    pub(crate) invariant_place: Option<String>,
    /// What the script says its version is.
    pub(crate) version: u32,
    /// An exported `version` without `migrate`.
    pub(crate) ignored_version: Option<u32>,
    pub(crate) has_invariant: bool,
    pub(crate) migrator_place: Option<String>,
    pub(crate) has_migrator: bool,
    pub(crate) waker_place: Option<String>,
    /// Whether it says when it wants to be woken.
    pub(crate) has_waker: bool,
    pub(crate) sampler_place: Option<String>,
    /// Whether it makes calls up by itself.
    pub(crate) has_sampler: bool,
}

impl Script {
    /// What the caller of a method is told.
    pub(crate) fn failure_of(&self, cut: Cut, method: &str, turn: Turn, options: &Options) -> Failure {
        let who = match turn {
            Turn::Method => method.to_owned(),
            Turn::Reducer => format!("reduce, for the action of {method},"),
            Turn::Invariant | Turn::Unknown => format!("{method}, or reduce for its action,"),
        };
        let place = if turn == Turn::Reducer { &self.reducer_place } else { self.place_of(method) };
        placed(cut.into_failure(&who, options), place)
    }

    pub(crate) fn place_of(&self, method: &str) -> &Option<String> {
        let nth = self.methods.iter().position(|name| name == method);
        nth.map_or(&None, |nth| &self.places[nth])
    }
}

/// What is told of code that was stopped by its limit of time, or of memory.
const RAN_LONGER: &str = "ran longer than";

const NEEDED_MORE: &str = "needed more than";

/// What code did that hit a limit.
pub(crate) fn over(limit: Limit, options: &Options, time: Duration) -> String {
    match limit {
        Limit::Time => format!("{RAN_LONGER} {time:?} and was stopped"),
        Limit::Memory => format!("{NEEDED_MORE} {} MiB of memory and was stopped", options.memory_bytes >> 20),
        Limit::Stack => format!(
            "recursed deeper than its {} KiB of stack; how deep it gets differs between machines, so catching the \
             error does not help",
            options.stack_bytes >> 10
        ),
    }
}

/// The failure that the world inside wrote: a letter, and JSON.
pub(crate) fn failure(line: &str) -> Failure {
    #[derive(serde::Deserialize)]
    struct Written {
        message: String,
        at: Option<String>,
    }
    match serde_json::from_str::<Written>(line.trim_start_matches('F')) {
        Ok(Written { message, at }) => Failure { message: explain(&message), at },
        Err(_) => Failure { message: line.to_owned(), at: None },
    }
}

/// The failure with this place, if it has none of its own.
pub(crate) fn placed(failure: Failure, place: &Option<String>) -> Failure {
    Failure { at: failure.at.or_else(|| place.clone()), ..failure }
}

pub(crate) fn name(exception: &Exception<'_>) -> String {
    exception.as_object().get("name").unwrap_or_else(|_| "Error".into())
}

/// What the world inside gave Rust.
pub(crate) fn world<'js>(ctx: &Ctx<'js>) -> rquickjs::Result<Object<'js>> {
    ctx.userdata::<Object>().map(|world| world.clone()).ok_or(rquickjs::Error::Unknown)
}

/// A function of the world inside.
pub(crate) fn function<'js>(ctx: &Ctx<'js>, name: &str) -> rquickjs::Result<Function<'js>> {
    world(ctx)?.get(name)
}

/// Whether a call failed because it came to no end in its time, or in its memory, which takes as long.
#[must_use]
pub fn went_over_a_limit(failure: &Failure) -> bool {
    let is_limit = [RAN_LONGER, NEEDED_MORE].iter().any(|said| failure.message.contains(said));
    is_limit && failure.message.ends_with("and was stopped")
}

/// Why code was cut short.
#[derive(Debug)]
pub(crate) enum Cut {
    /// It hit a limit.
    Limit(Limit, Option<String>),
    /// Something else escaped: a bug of this crate or of the engine.
    Other(Failure),
}

impl Cut {
    pub(crate) fn into_place(self) -> Option<String> {
        match self {
            Cut::Limit(_, at) | Cut::Other(Failure { at, .. }) => at,
        }
    }

    /// What is told of code that belongs to no call.
    pub(crate) fn into_failure(self, who: &str, options: &Options) -> Failure {
        match self {
            Cut::Limit(limit, at) => {
                Failure { message: format!("{who} {}", over(limit, options, options.method_time)), at }
            }
            Cut::Other(failure) => failure,
        }
    }
}
