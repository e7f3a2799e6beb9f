//! A JavaScript heap that is shared between threads and runs one batch at a time.

#![expect(clippy::disallowed_methods, reason = "a batch has a limit of real time")]

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::{Duration, Instant};

use conflux_core::container::ACTION_BYTES_MAX;
use conflux_core::mutation::STEP;
use conflux_core::runtime::Reader;
use conflux_core::{
    BatchContext, Call, Caller, Decision, Digest, Failure, Index, Payload, Random, Reduction, RoomName, failure_notes,
    laps, long,
};
use serde_json::Value;

use crate::base::argument;
use crate::base::call::{Action, Method};
use crate::base::error::ScriptError;
use crate::base::failure_log;
use crate::base::options::{MIGRATION_TIME, Options};
use crate::runtime::batch::{BatchPosition, ScriptDecision};
use crate::runtime::exports::{Cut, Script, ScriptKind, failure, over, placed};
use crate::runtime::heap::{Conversion, Ended, Heap};
use crate::runtime::host::{HeapPurpose, Streams};
use crate::runtime::schedule;
use crate::source::{Sources, parameters};
use crate::tree::Tree;
use crate::world::watchdog::{ResourceLimit, Turn};

/// The results of the methods of a sequence of calls.
pub(crate) struct JudgedCalls {
    pub(crate) decisions: Vec<ScriptDecision>,
    /// Whether a resource limit stopped one of the calls.
    pub(crate) cut: bool,
}

/// Time limits for calls.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallTimeLimits {
    /// The limit for all calls together.
    pub(crate) together: Duration,
    /// The limit for a call that runs by itself: either it is the only call, or it is being retried after the shared
    /// limit stopped it.
    pub(crate) alone: Duration,
}

impl CallTimeLimits {
    /// Returns the limits for a batch, which takes at most slightly longer than one call may. The node does nothing
    /// else meanwhile, and undecided calls go into the next batch.
    pub(crate) fn of(options: &Options) -> CallTimeLimits {
        CallTimeLimits { together: options.method_time / 4, alone: options.method_time }
    }
}

/// A loaded script that threads can share: its JavaScript heap behind a lock, and its metadata.
pub(crate) struct SharedHeap {
    heap: Mutex<Heap>,
    sources: Arc<Sources>,
    pub(super) options: Options,
    pub(crate) script: Script,
    /// The digest of `sources`.
    pub(crate) code: Digest,
    purpose: HeapPurpose,
    /// How often the limit of time or memory has stopped a hook.
    pub(super) hook_stops: AtomicUsize,
}

impl SharedHeap {
    pub(crate) fn load(
        sources: &Arc<Sources>,
        options: &Options,
        shown: &dyn Fn(&str) -> String,
        purpose: HeapPurpose,
    ) -> Result<SharedHeap, ScriptError> {
        let heap = Heap::load(sources, options, shown, purpose)?;
        let script = heap.script.clone();
        Ok(SharedHeap {
            heap: Mutex::new(heap),
            sources: sources.clone(),
            options: options.clone(),
            script,
            code: sources.digest(),
            purpose,
            hook_stops: AtomicUsize::new(0),
        })
    }

    pub(crate) fn reporter(&self) -> failure_log::Reporter<'_> {
        failure_log::Reporter { code: self.code, folder: &self.sources.folder }
    }

    /// Runs the methods of at least one call, in order, and applies their actions. Stops early when the time is used up
    /// or the batch's size limit is reached. A heap with `HeapPurpose::Comparison` also stops at the first limit that
    /// is hit.
    pub(crate) fn decide(
        &self,
        state: &mut Tree,
        batch: &BatchContext,
        start: BatchPosition,
        calls: &[Call<Method>],
        pace: CallTimeLimits,
    ) -> JudgedCalls {
        let started = Instant::now();
        let mut counted = Duration::ZERO;
        let mut heap = self.enter();
        let mut decisions: Vec<ScriptDecision> = Vec::with_capacity(calls.len());
        let mut place = start.base;
        let mut late = false;
        let mut was_cut = false;
        let mut written = 0;
        // Calls run one at a time if the current one was stopped after others (`is_retried`), or if an unknown one
        // hit a limit and continued, or panicked (`singly`).
        let mut is_retried = false;
        let mut singly = false;
        let mut is_swept = false;
        while decisions.len() < calls.len() && !late {
            let done = decisions.len();
            let spent = if self.options.count_steps { counted } else { started.elapsed() };
            let left = pace.together.saturating_sub(spent);
            if done > 0 && (left.is_zero() || (heap.takes_turns() && laps::is_over())) && !is_retried {
                break;
            }
            let alone = is_retried || singly || calls.len() - done == 1;
            let taken = if alone { &calls[done..=done] } else { &calls[done..] };
            self.replace_broken(&mut heap);
            heap.randomness.set(Streams::Batch(*batch));
            let used = heap.memory.used();
            let time = if alone { pace.alone } else { left };
            let at = BatchPosition { base: place, first: start.first + done };
            let ended = heap.decide(state, batch, at, taken, true, time);
            counted += heap.counted;
            let (outcomes, cut) = match ended {
                Ended::Whole(outcomes) => (outcomes, None),
                Ended::Short { outcomes, cut, turn } => (outcomes, Some((cut, turn))),
                Ended::Unsure => {
                    if self.purpose == HeapPurpose::Comparison {
                        return JudgedCalls { decisions, cut: true };
                    }
                    singly = true;
                    continue;
                }
            };
            written += outcomes.written;
            late |= written > ACTION_BYTES_MAX;
            let actions = outcomes.decisions.iter().filter(|decision| matches!(decision, Decision::Action(_)));
            place = place.plus(actions.count() as u64);
            decisions.extend(outcomes.decisions);
            is_retried = false;
            let Some((cut, turn)) = cut else {
                place = self.replace_last(
                    &mut heap,
                    state,
                    batch,
                    BatchPosition { base: place, ..start },
                    calls,
                    &mut decisions,
                );
                is_swept = false;
                continue;
            };
            if self.purpose == HeapPurpose::Comparison {
                return JudgedCalls { decisions, cut: true };
            }
            // Limits apply per call, so a call that was stopped after others is retried alone.
            if !alone {
                is_retried = true;
                continue;
            }
            // Garbage from earlier calls must not count against this call.
            if matches!(cut, Cut::Limit(ResourceLimit::Memory, _)) && !std::mem::replace(&mut is_swept, true) {
                is_retried = heap.swept().saturating_add(self.options.memory_bytes / 16) < used;
                if is_retried {
                    continue;
                }
            }
            is_swept = false;
            late |= matches!(cut, Cut::Limit(ResourceLimit::Time, _));
            was_cut = true;
            failure_log::assign_stack(start.first + done);
            let method = &calls[done].method;
            let options = &self.options;
            decisions.push(Decision::Failed(self.script.kind(method.room()).failure_of(
                cut,
                &self.script.name_of_call(state, method),
                turn,
                options,
            )));
            place = self.replace_last(
                &mut heap,
                state,
                batch,
                BatchPosition { base: place, ..start },
                calls,
                &mut decisions,
            );
        }
        JudgedCalls { decisions, cut: was_cut }
    }

    /// If the last of the `decisions` is that of a scheduled call without an effect, runs its [replacement](schedule::replacement).
    /// `at` has the index of `state`, and the position of the first call. Returns the index of the state afterwards.
    fn replace_last(
        &self,
        heap: &mut Heap,
        state: &mut Tree,
        batch: &BatchContext,
        at: BatchPosition,
        calls: &[Call<Method>],
        decisions: &mut [ScriptDecision],
    ) -> Index {
        let Some((last, earlier)) = decisions.split_last_mut() else { return at.base };
        let call = &calls[earlier.len()];
        let Some(method) = schedule::replacement(&call.method, last) else { return at.base };
        // The replacement changes the schedule, from which the name of the mutation is read.
        let function = self.script.name_of_call(state, &call.method);
        let visited = if call.method.name() == STEP { failure_log::replace_visited(None) } else { None };
        self.replace_broken(heap);
        let calls = [Call { method, origin: call.origin.clone() }];
        let at = BatchPosition { first: at.first + earlier.len(), ..at };
        let Ended::Whole(mut outcomes) = heap.decide(state, batch, at, &calls, true, self.options.method_time) else {
            return at.base;
        };
        match outcomes.decisions.pop() {
            Some(action @ Decision::Action(_)) => {
                // The failure or the rejection of a timer appears in no decision.
                match std::mem::replace(last, action) {
                    _ if self.purpose == HeapPurpose::Comparison => {}
                    Decision::Failed(failure) => {
                        failure_log::report_call(at.first, failure, function, visited, self.reporter())
                    }
                    _ => failure_notes::add_rejection(at.first, function),
                }
            }
            _ => return at.base,
        }
        at.base.next()
    }

    /// Runs the method of one call, without applying its action.
    pub(crate) fn judge(
        &self,
        state: &Tree,
        batch: &BatchContext,
        random: Random,
        index: Index,
        call: &Call<Method>,
    ) -> ScriptDecision {
        let decision = self.judge_once(state, batch, random.clone(), index, call);
        let Some(method) = schedule::replacement(&call.method, &decision) else { return decision };
        self.judge_once(state, batch, random, index, &Call { method, origin: call.origin.clone() })
    }

    fn judge_once(
        &self,
        state: &Tree,
        batch: &BatchContext,
        random: Random,
        index: Index,
        call: &Call<Method>,
    ) -> ScriptDecision {
        let mut heap = self.enter();
        heap.randomness.set(Streams::One(random));
        // `index` is that of the next action.
        let start = BatchPosition { base: Index(index.0.saturating_sub(1)), first: 0 };
        let calls = std::slice::from_ref(call);
        match heap.decide(&mut state.clone(), batch, start, calls, false, self.options.method_time) {
            Ended::Whole(mut outcomes) => outcomes.decisions.pop().expect("a call that was not cut short is decided"),
            Ended::Short { cut, .. } => Decision::Failed(self.script.kind(call.method.room()).failure_of(
                cut,
                &self.script.name_of_call(state, &call.method),
                Turn::Method,
                &self.options,
            )),
            Ended::Unsure => unreachable!("of one call it is sure"),
        }
    }

    pub(crate) fn reduce(
        &self,
        state: &mut Tree,
        batch: &BatchContext,
        streams: Streams,
        actions: &[Reduction<'_, Action>],
    ) -> Result<(), Failure> {
        let mut heap = self.enter();
        heap.randomness.set(streams);
        // With kinds, it is not known here whose reducer was stopped.
        let place = &self.script.kinds[0].reducer_place.clone().filter(|_| !self.script.has_kinds());
        heap.reduce(state, batch, actions, false).map_err(|cut| match cut {
            Cut::Limit(limit, at) => placed(Failure { message: exhausted(limit, &self.options), at }, place),
            Cut::Other(failure) => placed(failure, place),
        })
    }

    /// Like `reduce`, but within the limits of a method, for trial runs. The error says why the run stopped.
    pub(crate) fn reduce_or_cut(
        &self,
        state: &mut Tree,
        batch: &BatchContext,
        actions: &[Reduction<'_, Action>],
    ) -> Result<(), Cut> {
        let mut heap = self.enter();
        heap.randomness.set(Streams::Batch(*batch));
        heap.reduce(state, batch, actions, true)
    }

    /// Checks the script's invariant on one room's state. Succeeds if the script has none.
    pub(crate) fn holds(&self, kind: &ScriptKind, state: &Tree) -> Result<(), InvariantViolation> {
        if !kind.has_invariant {
            return Ok(());
        }
        match self.enter().holds(kind, state) {
            Ok(returned) if returned.is_empty() => Ok(()),
            Ok(message) => Err(InvariantViolation { failure: Failure { message, at: None }, is_cut: false }),
            Err(cut) => {
                let is_cut = matches!(cut, Cut::Limit(..));
                Err(InvariantViolation { failure: cut.into_failure("invariant", &self.options), is_cut })
            }
        }
    }

    /// Checks the script's invariant of all rooms. Succeeds if the script has none.
    pub(crate) fn holds_for_all(&self, rooms: &Tree) -> Result<(), String> {
        if !self.script.has_invariant_of_all {
            return Ok(());
        }
        match self.enter().holds_for_all(&self.script.kinds[0], rooms) {
            Ok(message) if message.is_empty() => Ok(()),
            Ok(message) => Err(format!("all rooms together: {message}")),
            Err(cut) => Err(cut.into_failure("invariantOfAll", &self.options).to_string()),
        }
    }

    pub(crate) fn convert(&self, state: &mut Tree, step: Conversion<'_>, is_limited: bool) -> Result<(), Failure> {
        let name = if matches!(step, Conversion::Sort) { "sortRoom" } else { "migrate" };
        self.enter().convert(state, step, is_limited).map_err(|cut| match cut {
            Cut::Limit(ResourceLimit::Time, at) => {
                let message = over(ResourceLimit::Time, &self.options, MIGRATION_TIME);
                let advice = match self.script.has_rooms {
                    true => {
                        " The limit is for all rooms that are awake together. If there are many, let them sleep with \
                        `--rooms-awake`"
                    }
                    false => "",
                };
                Failure { message: format!("{name} {message}: an endless loop?{advice}"), at }
            }
            cut => cut.into_failure(name, &self.options),
        })
    }

    /// Returns a failure whose text is `subject`, followed by the message of this name in `call-rules.js`.
    pub(crate) fn failure(&self, subject: &str, name: &str) -> Failure {
        match self.enter().message(name) {
            Ok(message) => Failure { message: format!("{subject} {message}"), at: None },
            Err(cut) => cut.into_failure(subject, &self.options),
        }
    }

    /// See [`Container::parameters`](conflux_core::Container::parameters).
    pub(crate) fn parameters(&self) -> BTreeMap<String, Vec<Option<String>>> {
        let mut all = BTreeMap::new();
        for kind in &self.script.kinds {
            let Ok(texts) = self.enter().function_texts(kind) else { continue };
            let prefix = self.prefix_of(kind);
            let mut add = |noun: &str, name: &str, text: &str, gets_context: bool| {
                if let Some(names) = parameters::names_in(text) {
                    let after_context = Vec::from_iter(names.into_iter().skip(usize::from(gets_context)));
                    all.insert(format!("{noun} {prefix}{name}"), after_context);
                }
            };
            for (name, text) in kind.methods.iter().zip(&texts.methods) {
                let noun = if kind.has_mutation(name) { "mutation" } else { "method" };
                add(noun, name, text, texts.methods_get_context);
            }
            for ((reader, name), text) in kind.readers.iter().zip(&texts.readers) {
                match reader {
                    Reader::View => add("view", name, text, true),
                    Reader::Signal => add("signal", name, text, true),
                    _ => {}
                }
            }
        }
        all
    }

    /// See [`Container::argument_schemas`](conflux_core::Container::argument_schemas).
    pub(crate) fn argument_schemas(&self) -> BTreeMap<String, Value> {
        let mut all = BTreeMap::new();
        for kind in &self.script.kinds {
            for (nth, name) in kind.methods.iter().enumerate() {
                // The heap is free between two methods, so a batch waits for at most one conversion.
                let Ok(Some(json)) = self.enter().argument_schemas(kind, nth) else { continue };
                if let Ok(schemas) = conflux_core::plain_json::from_str::<Value>(&json) {
                    all.insert(format!("{}{name}", self.prefix_of(kind)), schemas);
                }
            }
        }
        all
    }

    /// Returns the start of the names of a kind's rooms, such as `shop/`. It is empty for a script without kinds.
    fn prefix_of(&self, kind: &ScriptKind) -> String {
        kind.nth.map(|nth| format!("{}/", self.script.named_kinds[nth].name)).unwrap_or_default()
    }

    pub(crate) fn watch_copies(&self) {
        self.enter().drafts.watch_copies();
    }

    pub(crate) fn advice(&self) -> Vec<String> {
        self.enter().drafts.advice()
    }

    /// Generates a call with the script's `sample`, or else of a random method. Returns `None` if `sample` yields
    /// no call.
    pub(crate) fn sample(
        &self,
        state: &Tree,
        room: Option<&RoomName>,
        caller: Option<&Caller>,
        with_internal: bool,
        random: &mut Random,
    ) -> Result<Option<Method>, Failure> {
        let kind = self.script.kind(room);
        if kind.has_sampler {
            return self.invented(state, room, caller, Random::new(random.next_u64()));
        }
        let count = if with_internal { kind.methods.len() } else { kind.public_count };
        if count == 0 {
            return Ok(None);
        }
        let nth = random.below(count as u64) as usize;
        let arguments = (0..kind.lengths.get(nth).copied().unwrap_or(0)).map(|_| Value::sample(random));
        let arguments = arguments.collect::<Result<Vec<_>, _>>();
        let mut arguments = arguments.map_err(|error| Failure { message: error.to_string(), at: None })?;
        arguments.iter_mut().for_each(argument::shorten);
        Ok(Some(Method::new(&kind.methods[nth], arguments)))
    }

    fn invented(
        &self,
        state: &Tree,
        room: Option<&RoomName>,
        caller: Option<&Caller>,
        random: Random,
    ) -> Result<Option<Method>, Failure> {
        let kind = self.script.kind(room);
        let mut heap = self.enter();
        heap.randomness.set(Streams::One(random));
        let returned = heap.invent(kind, room, state, caller).map_err(|cut| cut.into_failure("sample", &self.options));
        let created = returned.and_then(|returned| match returned.strip_prefix('S') {
            _ if returned.is_empty() => Ok(None),
            Some(json) => Method::decode(json.as_bytes())
                .map(Some)
                .map_err(|error| Failure { message: format!("sample returned {error}"), at: None }),
            None => Err(failure(&returned)),
        });
        created.map_err(|failure| placed(failure, &kind.sampler_place))
    }

    pub(crate) fn enter(&self) -> MutexGuard<'_, Heap> {
        // Poisoning does no harm: a panic inside the heap marks it as broken, and any other leaves it consistent.
        let mut heap = match self.heap.try_lock() {
            Ok(heap) => heap,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => {
                // The thread that holds the lock may take long.
                long::goes_on();
                self.heap.lock().unwrap_or_else(PoisonError::into_inner)
            }
        };
        self.replace_broken(&mut heap);
        heap
    }

    /// Loads the script again if a panic has ended its heap. If that fails, the next run fails and loads it again.
    fn replace_broken(&self, heap: &mut Heap) {
        if !heap.is_broken() {
            return;
        }
        long::goes_on();
        // The script has loaded before, and a committed action must not fail because of a time limit.
        let options = Options { load_time: Duration::MAX, ..self.options.clone() };
        match Heap::load(&Arc::new(self.sources.copy()), &options, &str::to_owned, self.purpose) {
            Ok(fresh) => {
                if heap.drafts.watches_copies() {
                    fresh.drafts.watch_copies();
                }
                *heap = fresh;
            }
            Err(error) => tracing::error!("the script cannot be loaded again after an internal error: {error}"),
        }
    }
}

/// A violation of the invariant.
pub(crate) struct InvariantViolation {
    /// The invariant's message and, if it was stopped, the location.
    pub(crate) failure: Failure,
    pub(crate) is_cut: bool,
}

/// Returns the message for a reducer that ran out of resources while no limits applied.
fn exhausted(limit: ResourceLimit, options: &Options) -> String {
    match limit {
        ResourceLimit::Memory => "there is no memory left for reduce".into(),
        ResourceLimit::Stack => format!(
            "reduce recursed deeper than {} KiB of stack, twice of what it has where actions are proposed",
            options.stack_bytes >> 9
        ),
        ResourceLimit::Time => "reduce was stopped".into(),
    }
}
