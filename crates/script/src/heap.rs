//! One JavaScript heap with a script loaded into it.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::{BatchContext, Call, Decision, Failure, Index, Reduction, Stamps};
use rquickjs::{CatchResultExt, CaughtError, Context, Ctx, Runtime};

use crate::batch::{Outcomes, Running};
use crate::call::{Action, Method};
use crate::draft::parts::Drafts;
use crate::error::ScriptError;
use crate::explain::explain;
use crate::host::{Chance, Purpose};
use crate::load::{Files, load_script, went_on};
use crate::memory::{Counting, Memory};
use crate::options::{MIGRATION_TIME, Options};
use crate::place;
use crate::script::{Cut, Script, function, name};
use crate::sources::Sources;
use crate::tree::Tree;
use crate::watch::{Hit, Turn, Watch};

/// The heap, and the one context in it. States are lent to it: no pointer into the heap ever leaves it.
pub(crate) struct Heap {
    context: Context,
    runtime: Runtime,
    options: Options,
    watch: Arc<Watch>,
    pub(crate) memory: Arc<Memory>,
    pub(crate) chance: Arc<Chance>,
    pub(crate) drafts: Arc<Drafts>,
    pub(crate) script: Script,
    is_limited: bool,
    /// How long the calls that were decided last took by their steps.
    pub(crate) counted: Duration,
}

/// How a batch ended.
pub(crate) enum Ended {
    /// All were decided, or as many as fit into a batch.
    Whole(Outcomes),
    /// A call was cut short. The state is as the calls before it left it.
    Short { outcomes: Outcomes, cut: Cut, turn: Turn },
    /// A limit was hit, and the call that hit it went on: which one that was is not known, and nothing that any of them
    /// came to is to be believed: the state is as before them. Never said of one call.
    Unsure,
}

impl Heap {
    /// Makes a heap and loads the script; also gives its initial state.
    pub(crate) fn load(
        sources: &Arc<Sources>,
        options: &Options,
        shown: &dyn Fn(&str) -> String,
        purpose: Purpose,
    ) -> Result<(Heap, Tree), ScriptError> {
        let engine = |error: rquickjs::Error| ScriptError::Limit {
            at: shown(sources.entry()),
            message: format!("no JavaScript heap could be made: {error}"),
        };
        let memory = Arc::<Memory>::default();
        let runtime = Runtime::new_with_alloc(Counting(memory.clone())).map_err(engine)?;
        runtime.set_max_stack_size(options.stack_bytes);
        runtime.set_loader(Files(sources.clone()), Files(sources.clone()));
        let watch = Arc::new(Watch::new(memory.clone(), options.count_steps));
        let watching = watch.clone();
        runtime.set_interrupt_handler(Some(Box::new(move || watching.stops())));
        let context = Context::full(&runtime).map_err(engine)?;
        let chance = Arc::<Chance>::default();

        // The file is untrusted from its first line on.
        memory.allow(options.memory_bytes);
        watch.start(Some(options.load_time));
        let loaded = context.with(|ctx| {
            let drafts = Drafts::install(&ctx, (&memory, &watch)).map_err(engine)?;
            let (script, initial) = load_script(&ctx, options, sources, (&chance, &watch, &drafts), (shown, purpose))?;
            Ok((drafts, script, initial))
        });
        let hit = watch.hit();
        watch.start(None);
        memory.allow(usize::MAX);
        let (drafts, script, initial) = loaded?;
        // It caught the exception. Another machine would have gone another way.
        if let Some(hit) = hit {
            return Err(ScriptError::Limit { at: shown(sources.entry()), message: went_on(hit.limit, options) });
        }
        runtime.set_max_stack_size(options.stack_bytes * 2);
        let options = options.clone();
        let (is_limited, counted) = (false, Duration::ZERO);
        let heap = Heap { context, runtime, options, watch, memory, chance, drafts, script, is_limited, counted };
        Ok((heap, initial))
    }

    /// Decides calls, each on the state that those before it left; `first` is the place of the first in its batch.
    /// `reduces` as well as judging. Is stopped after `time`.
    pub(crate) fn decide(
        &mut self,
        state: &mut Tree,
        batch: &BatchContext,
        (base, first): (Index, usize),
        calls: &[Call<Method>],
        reduces: bool,
        time: Duration,
    ) -> Ended {
        self.enter(Some(time));
        let limits = (reduces, self.options.action_length_max);
        let mut outcomes = Outcomes::default();
        let before = state.clone();
        let (done, hit, turn) = self.run(state, batch, true, |running| {
            running.decide(calls, (base, first), limits, || self.watch.is_over(), &mut outcomes)
        });
        self.counted = self.watch.counted();
        if done.is_err() {
            self.swept();
        }
        let is_one = calls.len() == 1;
        match (done, hit) {
            (Ok(()), None) => Ended::Whole(outcomes),
            // It broke because of the limit, and says where.
            (Ok(()), Some(_)) if is_one && matches!(outcomes.decisions[..], [Decision::Failed(_)]) => {
                Ended::Whole(outcomes)
            }
            (Err(cut), None) => Ended::Short { outcomes, cut, turn },
            (Err(cut), Some(hit)) if hit.is_last || outcomes.decisions.is_empty() => {
                Ended::Short { outcomes, cut: Cut::Limit(hit.limit, cut.into_place()), turn }
            }
            // One of them hit a limit and went on: nobody knows what it did.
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

    /// Applies actions. Committed ones have no limits: near a limit nodes differ. Of a batch that fails, the state is where the
    /// actions before the one that failed left it.
    pub(crate) fn reduce(
        &mut self,
        state: &mut Tree,
        batch: &BatchContext,
        actions: &[Reduction<'_, Action>],
        is_limited: bool,
    ) -> Result<(), Cut> {
        self.enter(is_limited.then_some(self.options.method_time));
        let (said, hit, _) = self.run(state, batch, is_limited, |running| running.apply(actions));
        // Also where nothing binds there is an end to memory and stack.
        unless_hit(said, hit)?.map_err(Cut::Other)
    }

    /// Runs calls or actions on a state. Also tells which limit was hit, and who ran last.
    fn run<'a, T>(
        &'a self,
        state: &mut Tree,
        batch: &BatchContext,
        is_limited: bool,
        run: impl for<'js> FnOnce(&mut Running<'js, 'a>) -> rquickjs::Result<T>,
    ) -> (Result<T, Cut>, Option<Hit>, Turn) {
        let done = self.context.with(|ctx| {
            let run = || {
                let lent = (&*self.chance, &self.drafts);
                let mut running = Running::new(&ctx, &self.script, lent, is_limited, batch)?;
                running.state = std::mem::take(state);
                let done = run(&mut running);
                *state = running.state;
                done
            };
            run().catch(&ctx).map_err(|error| cut(&error))
        });
        let turn = self.chance.turn();
        self.chance.begin(Turn::Unknown, 0);
        (done, self.watch.hit(), turn)
    }

    /// Asks the script's invariant; an empty string where it holds.
    pub(crate) fn holds(&mut self, state: &Tree) -> Result<String, Cut> {
        let drafts = self.drafts.clone();
        self.ask(|ctx| function(ctx, "holds")?.call((drafts.lend(ctx, state)?,)))
    }

    /// Has the script bring the state of an earlier version into the shape of its own, if it has something for that. That has a
    /// limit of time only where somebody waits and nothing is decided yet: on a leader, and with the development check.
    pub(crate) fn migrate(&mut self, state: &mut Tree, version: u32, is_limited: bool) -> Result<(), Cut> {
        self.enter(None);
        if is_limited || self.options.check {
            self.watch.start(Some(MIGRATION_TIME));
        }
        let batch = BatchContext { base: Index(0), stamps: Stamps::default(), seed: 0 };
        let before = state.clone();
        let (said, hit, _) = self.run(state, &batch, false, |running| running.migrate(version));
        // A script that catches a limit goes on with what differs from node to node.
        let done = unless_hit(said, hit).and_then(|said| said.map_err(Cut::Other));
        if done.is_err() {
            *state = before;
        }
        done
    }

    /// Has the script say when it wants to be woken: a letter for what came of it, and JSON; an empty string for never.
    pub(crate) fn next_wake(&mut self, state: &Tree) -> Result<String, Cut> {
        let drafts = self.drafts.clone();
        self.ask(|ctx| function(ctx, "nextWake")?.call((drafts.lend(ctx, state)?,)))
    }

    /// Has the script make a call up: a letter for what came of it, and JSON; an empty string where there is none this time.
    pub(crate) fn invent(&mut self) -> Result<String, Cut> {
        self.ask(|ctx| function(ctx, "invent")?.call(()))
    }

    /// Runs what belongs to no call, within the limits of one.
    fn ask<T>(&mut self, run: impl FnOnce(&Ctx<'_>) -> rquickjs::Result<T>) -> Result<T, Cut> {
        self.enter(Some(self.options.method_time));
        let said = self.context.with(|ctx| run(&ctx).catch(&ctx).map_err(|error| cut(&error)));
        let hit = self.watch.hit();
        self.enter(None);
        unless_hit(said, hit)
    }

    /// How many bytes are in use, after a sweep of what no one can reach.
    pub(crate) fn swept(&mut self) -> usize {
        self.enter(None);
        self.runtime.run_gc();
        self.memory.used()
    }

    /// Sets the limits for what runs next, and starts the watch. Without a time there is no limit: every node must come to the same
    /// end.
    fn enter(&mut self, time: Option<Duration>) {
        self.memory.allow(if time.is_some() { self.options.memory_bytes } else { usize::MAX });
        self.watch.start(time);
        if self.is_limited != time.is_some() {
            self.is_limited = time.is_some();
            self.runtime.set_max_stack_size(self.options.stack_bytes * if self.is_limited { 1 } else { 2 });
        }
    }
}

/// What came of reaching a limit is worth nothing, whatever the script made of it.
fn unless_hit<T>(said: Result<T, Cut>, hit: Option<Hit>) -> Result<T, Cut> {
    match hit {
        Some(hit) => Err(Cut::Limit(hit.limit, said.err().and_then(Cut::into_place))),
        None => said,
    }
}

/// Tells what escaped from the world inside, if it was no limit.
fn cut(error: &CaughtError<'_>) -> Cut {
    let CaughtError::Exception(exception) = error else {
        return Cut::Other(Failure { message: error.to_string(), at: None });
    };
    let message = format!("{}: {}", name(exception), exception.message().as_deref().unwrap_or("no message"));
    Cut::Other(Failure { message: explain(&message), at: exception.stack().as_deref().and_then(place::of_stack) })
}
