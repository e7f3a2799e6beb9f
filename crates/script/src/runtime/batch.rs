//! Runs a batch in the JavaScript heap, one call or action at a time.
//!
//! The loop is in Rust because QuickJS would take several times as long to interpret it. All script functions are
//! called from here at the same stack depth. This crate's own JavaScript (`batch.js`) handles rare cases, such as
//! errors and values that are not plain.

mod change;
mod edits;
mod guard;
mod jobs;
mod mutations;
mod parts;
mod unique;

use std::sync::Arc;

use conflux_core::bugs::{self, Bug};
use conflux_core::laps::{self, Lap};
use conflux_core::mutation::NO_REDUCER;
use conflux_core::{BatchContext, Call, Decision, Failure, Index, NodeName, Reduction, Reject, Requester, RoomName};
use rquickjs::function::{Args, IntoArgs};
use rquickjs::{Array, Atom, Ctx, Function, Object, Value};

use self::change::RoomChange;
use crate::base::call::{Action, Method};
use crate::base::failure_log;
use crate::base::rules::{Growth, text_bytes_max};
use crate::draft::ValueRefusal;
use crate::draft::types::Drafts;
use crate::runtime::exports::{Hook, Script, ScriptKind, failure, function, message, placed, thrown, world};
use crate::runtime::host::{HeapParts, PartPosition, Randomness};
use crate::runtime::jobs::is_job_call;
use crate::runtime::lookups::may_have_bounds;
use crate::runtime::reach::{Reacher, Reaching};
use crate::runtime::rooms::{key, named, read_room};
use crate::runtime::schedule;
use crate::tree::{ObjectBuilder, Tree};
use crate::world::watchdog::{ScriptWatchdog, Turn};

/// The result of running one method: an action, nothing to do, a rejection or a failure.
pub(crate) type ScriptDecision = Decision<Action, Reject>;

/// The results of the methods of a sequence of calls.
#[derive(Default)]
pub(crate) struct Outcomes {
    pub(crate) decisions: Vec<ScriptDecision>,
    /// Total length of the results as text, in bytes. Used to cap the size of a batch.
    pub(crate) written: usize,
}

/// The position in a batch at which a sequence of calls starts.
#[derive(Clone, Copy)]
pub(crate) struct BatchPosition {
    /// The index of the state before the first call.
    pub(crate) base: Index,
    /// The position of the first call in its batch.
    pub(crate) first: usize,
}

/// The context for running one batch of calls or actions inside the JavaScript heap.
pub(crate) struct BatchRunner<'js, 'a> {
    ctx: Ctx<'js>,
    world: Object<'js>,
    script: &'a Script,
    /// The kind of the room in which a function runs.
    kind: &'a ScriptKind,
    randomness: &'a Randomness,
    reaching: &'a Reaching,
    watch: &'a ScriptWatchdog,
    /// Whether the leader is to learn of the rooms that calls reach.
    reports_rooms: bool,
    /// Set while the running call repeats work from before an import.
    repeat: Option<schedule::Repeat>,
    /// The changes that the running call's mutations have made so far, in the rooms in which a further one may follow.
    changes: Vec<RoomChange<'js>>,
    /// Set while the running call is the step of a job: its starting room, and the schedule in which the job has advanced.
    advanced: Option<(RoomName, Tree)>,
    seal_text: Function<'js>,
    /// The state after the calls and actions so far. While a reducer or `migrate` runs in a room, it is that room's.
    pub(crate) state: Tree,
    drafts: &'a Arc<Drafts>,
    is_limited: bool,
    /// Whether a change may be refused, as for its growth. A committed action or upgrade must not fail.
    pub(crate) may_refuse: bool,
    /// Whether each patch is compared with the draft from which it was computed.
    pub(crate) verifies_patches: bool,
    /// The method functions of `kind`, cached on first call.
    methods: Vec<Option<Function<'js>>>,
    reduce: Function<'js>,
    /// Holds the reason why the running function is refused, whatever it catches or returns. See `failure.js`.
    refusals: Array<'js>,
    lent: MethodContext<'js>,
    /// The value of `this` if the script has the older CommonJS form, whose methods receive only their arguments and no
    /// context. Otherwise `None`.
    plain_this: Option<Object<'js>>,
    /// The last calling node and its name as a JavaScript string. Consecutive calls usually come from one node.
    origin: Option<(&'a NodeName, Value<'js>)>,
}

impl<'js, 'a> BatchRunner<'js, 'a> {
    pub(crate) fn new(
        ctx: &Ctx<'js>,
        script: &'a Script,
        parts: HeapParts<'a>,
        reports_rooms: bool,
        is_limited: bool,
        batch: &BatchContext,
    ) -> rquickjs::Result<Self> {
        let world = world(ctx)?;
        let time_ms = number(batch.stamps.time_ms);
        let elapsed_ms = milliseconds(batch);
        function(ctx, "clock")?.call::<_, ()>((time_ms, elapsed_ms))?;
        let kind = &script.kinds[0];
        kind.select(ctx)?;
        Ok(BatchRunner {
            ctx: ctx.clone(),
            script,
            kind,
            randomness: parts.randomness,
            reaching: parts.reaching,
            watch: parts.watch,
            reports_rooms,
            repeat: None,
            changes: Vec::new(),
            advanced: None,
            drafts: parts.drafts,
            is_limited,
            may_refuse: is_limited,
            verifies_patches: false,
            seal_text: world.get("sealText")?,
            state: Tree::Null,
            methods: vec![None; kind.methods.len()],
            reduce: world.get("reduce")?,
            refusals: world.get("refusals")?,
            lent: MethodContext::new(world.get("methodContext")?, time_ms, elapsed_ms)?,
            plain_this: if world.get("plain")? { Some(world.get("plainThis")?) } else { None },
            origin: None,
            world,
        })
    }

    /// Runs the methods of `calls` in order and appends the results to `outcomes`. If `reduces` is set, also applies
    /// each action. Otherwise the state must be discarded afterwards. An error means that the current call was aborted, as by a
    /// limit; earlier results stay valid.
    pub(crate) fn decide(
        &mut self,
        calls: &'a [Call<Method>],
        start: BatchPosition,
        reduces: bool,
        length_max: usize,
        is_over: impl Fn() -> bool,
        outcomes: &mut Outcomes,
    ) -> rquickjs::Result<()> {
        let mut place = start.base.next();
        for (nth, call) in (start.first..).zip(calls) {
            let (mut decision, mut written) = self.judge(call, nth, place, length_max)?;
            if let Decision::Action(action) = &decision
                && (reduces || self.changes_unique_tables(action))
            {
                let weights = self.weights_before_step(&call.method, action);
                match self.reduce_checked(action, nth, place, call.origin.node())? {
                    Ok(()) => {
                        self.note_shrunk_rooms(nth, weights);
                        place = place.next();
                    }
                    Err(refusal) => (decision, written) = refusal.into_decision(),
                }
            }
            if matches!(decision, Decision::Failed(_)) {
                failure_log::assign_stack(nth);
            }
            // The caller runs the replacement, because it must also do so after a limit has stopped a call.
            let is_replaced = schedule::replacement(&call.method, &decision).is_some();
            outcomes.decisions.push(decision);
            outcomes.written += written;
            laps::end(Lap::Call(nth));
            // Keep the batch quick and small enough for the log. The remaining calls go into the next batch.
            if is_replaced || outcomes.written > 2 * length_max || is_over() {
                break;
            }
        }
        Ok(())
    }

    /// Applies actions, stopping at the first failure.
    pub(crate) fn apply(&mut self, actions: &[Reduction<'a, Action>]) -> rquickjs::Result<Result<(), Failure>> {
        for Reduction { action, index, nth, session, .. } in actions {
            if let Err(failure) = self.reduce(action, *nth, *index, &session.node)? {
                return Ok(Err(failure));
            }
        }
        Ok(Ok(()))
    }

    fn select(&mut self, kind: &'a ScriptKind) -> rquickjs::Result<()> {
        if kind.nth != self.kind.nth {
            kind.select(&self.ctx)?;
            self.kind = kind;
            self.methods = vec![None; kind.methods.len()];
        }
        Ok(())
    }

    /// Runs the methods of a call. Returns the decision and the length of its text.
    fn judge(
        &mut self,
        call: &'a Call<Method>,
        nth: usize,
        place: Index,
        length_max: usize,
    ) -> rquickjs::Result<(ScriptDecision, usize)> {
        let room = call.method.room();
        self.select(self.script.kind(room))?;
        if let Some(decision) = self.screen(&call.method)? {
            return Ok((decision, 0));
        }
        let repeated;
        (repeated, self.repeat) = schedule::repeated_call(&call.method).unzip();
        let called = repeated.as_ref().unwrap_or(&call.method);
        let is_scheduled = self.script.has_mutations && schedule::is_scheduled(&call.method);
        let is_mutation = is_scheduled || self.kind.has_mutation(called.name());
        self.reaching.begin(Reacher::Call { nth, is_reported: self.reports_rooms, is_mutation }, &self.state, room);
        let position = PartPosition { nth, part: 0 };
        let mut decided = match is_scheduled {
            true if is_job_call(&call.method) => self.run_job_call(call, position, place, length_max)?,
            true => self.run_scheduled(call, position, place, length_max)?,
            false if call.method.is_edit() => self.run_edit(&call.method, length_max)?,
            false => self.run_method(call, called, position, place, length_max)?,
        };
        if self.reaching.queued() > 0 {
            let parts = self.run_queued(call, decided, nth, place, length_max)?;
            decided = self.join(called, parts, length_max)?;
        }
        // The changes share parts with the state, which could then not be changed in place.
        self.changes.clear();
        self.advanced = None;
        self.reaching.end(&self.ctx, self.drafts)?;
        Ok(decided)
    }

    /// Runs one of the methods of a call, in the selected kind.
    fn run_method(
        &mut self,
        call: &'a Call<Method>,
        called: &Method,
        position: PartPosition,
        place: Index,
        length_max: usize,
    ) -> rquickjs::Result<(ScriptDecision, usize)> {
        let name = called.name();
        let room = called.room();
        let Some(method) = self.kind.methods.iter().position(|known| known == name) else {
            let known = self.kind.methods.join(", ");
            let message = message(&self.ctx, "noMethod", (name, known))?;
            return Ok((Decision::Failed(Failure { message, at: None }), 0));
        };
        if self.plain_this.is_none() {
            self.fill_context(call, room, place)?;
        }
        let is_guarded = self.kind.has_guard && method < self.kind.public_count;
        if is_guarded
            && call.method.requester().caller().is_some()
            && let Some(refusal) = self.run_guard(called, position)?
        {
            return Ok(refusal);
        }
        if self.kind.is_mutation[method] {
            return self.run_called_mutation(called, method, position, length_max);
        }
        self.randomness.begin_part(Turn::Method, position);
        let arguments = self.read_arguments(called.arguments())?;
        let lent = &self.lent;
        lent.object.set(lent.state.clone(), self.drafts.lend(&self.ctx, self.script.state_of(&self.state, room))?)?;
        let mut args = Args::new(self.ctx.clone(), arguments.len() + 1);
        match &self.plain_this {
            Some(this) => args.this(this.clone())?,
            None => {
                // A memoized selector would take the shared object for an unchanged argument, and keep its first caller
                // or room.
                let has_effects = self.kind.has_hooks[Hook::Effects as usize];
                match self.kind.views.is_empty() && !self.script.has_rooms && !has_effects {
                    true => args.push_arg(lent.object.clone())?,
                    false => args.push_arg(self.world.get::<_, Function>("copyContext")?.call::<_, Value>(())?)?,
                }
            }
        }
        args.push_args(arguments)?;
        let returned = self.call_method(method, args);
        // Release the view, so that the state is unshared and can be changed in place.
        self.lent.object.set(self.lent.state.clone(), ())?;
        let returned = match returned {
            Ok(action) if action.is_undefined() || action.is_null() => return Ok((Decision::Nothing, 0)),
            Ok(action) => match self.drafts.json(&action, text_bytes_max(length_max)) {
                Ok(json) => return self.of_length(method, &json, room, length_max),
                Err(ValueRefusal::TooLarge) => return self.fail(method, "endlessReturn", (length_max,)),
                Err(ValueRefusal::Thrown) => Err(rquickjs::Error::Exception),
                Err(_) => Ok(action),
            },
            Err(error) => Err(error),
        };
        let line: String = match returned {
            Ok(action) => function(&self.ctx, "returned")?.call((name, action))?,
            Err(error) => function(&self.ctx, "threw")?.call((name, thrown(&self.ctx, error)?))?,
        };
        Ok(self.refusal(method, &line))
    }

    /// Sets all fields of the methods' context but its state.
    fn fill_context(&mut self, call: &'a Call<Method>, room: Option<&RoomName>, place: Index) -> rquickjs::Result<()> {
        let origin = self.name_of(call.origin.node())?;
        let (caller, claims) = match call.method.requester().caller() {
            Some(caller) => {
                let id = rquickjs::String::from_str(self.ctx.clone(), caller.id())?;
                (id.into_value(), self.read_sealed(caller.claims_json())?)
            }
            None => (Value::new_null(self.ctx.clone()), Value::new_null(self.ctx.clone())),
        };
        self.lent.fill(place, origin, caller, claims, room)
    }

    /// Calls a method or a mutation of the selected kind.
    fn call_method(&mut self, method: usize, args: Args<'js>) -> rquickjs::Result<Value<'js>> {
        self.forget_refusal()?;
        let known = match &mut self.methods[method] {
            Some(known) => known,
            unknown => unknown.insert(self.world.get::<_, Array>("methods")?.get(method)?),
        };
        let returned = known.call_arg(args)?;
        self.unless_refused(returned)
    }

    /// Forgets the refusal of an earlier function, which a limit may have stopped.
    fn forget_refusal(&self) -> rquickjs::Result<()> {
        if self.refusals.is_empty() { Ok(()) } else { self.refusals.as_object().set("length", 0) }
    }

    /// Returns the result of a function. If the function was refused and has continued, throws the reason instead.
    fn unless_refused(&self, returned: Value<'js>) -> rquickjs::Result<Value<'js>> {
        if self.refusals.is_empty() { Ok(returned) } else { Err(self.ctx.throw(self.refusals.get(0)?)) }
    }

    /// Parses the rejection or failure of a method, as this crate's JavaScript has written it. Also returns its length.
    fn refusal(&self, method: usize, line: &str) -> (ScriptDecision, usize) {
        placed_decision(line, &self.kind.places[method])
    }

    /// Returns the decision for a call whose method must not run: it has the wrong kind of room, removes a room, or
    /// records the outcome of an effect that is no longer open.
    fn screen(&self, method: &Method) -> rquickjs::Result<Option<ScriptDecision>> {
        let room = method.room();
        if let Err(failure) = self.script.check_room(room) {
            return Ok(Some(Decision::Failed(failure)));
        }
        if method.is_removal() {
            let removal = self.script.existing(&self.state, room).and(room).map(Action::removal);
            return Ok(Some(removal.map_or(Decision::Nothing, Decision::Action)));
        }
        let Requester::Effect(id) = method.requester() else { return Ok(None) };
        // A scheduled call looks for its effect by itself.
        if schedule::is_scheduled(method) || bugs::is(Bug::ClosedEffectRecorded) {
            return Ok(None);
        }
        let hook = Hook::Effects as usize;
        let Some(state) = self.script.existing(&self.state, room).filter(|_| self.kind.has_hooks[hook]) else {
            return Ok(Some(Decision::Nothing));
        };
        let returned: String =
            function(&self.ctx, "consult")?.call((hook, self.drafts.lend(&self.ctx, state)?, &**id))?;
        Ok(match returned.as_str() {
            "S" => None,
            "" => Some(Decision::Nothing),
            line => Some(Decision::Failed(placed(failure(line), &self.kind.hook_places[hook]))),
        })
    }

    fn read_arguments(&self, text: &str) -> rquickjs::Result<Vec<Value<'js>>> {
        let arguments: Vec<Value<'js>> = match self.drafts.arguments(&self.ctx, text) {
            Some(arguments) => arguments,
            None => {
                self.forget_why()?;
                self.ctx.json_parse(text)?.get::<Array>()?.iter().collect::<rquickjs::Result<_>>()?
            }
        };
        self.note_bounds(text, &arguments)?;
        Ok(arguments)
    }

    /// Parses a caller's data, and freezes it.
    fn read_sealed(&self, text: &str) -> rquickjs::Result<Value<'js>> {
        let value = self.read_action(text)?;
        self.note_bounds(text, std::slice::from_ref(&value))?;
        Ok(value)
    }

    /// Keeps lookups from taking the objects in `values`, which were parsed from `text`, for bounds.
    fn note_bounds(&self, text: &str, values: &[Value<'js>]) -> rquickjs::Result<()> {
        if self.script.tables.is_empty() || !values.iter().any(Value::is_object) || !may_have_bounds(text) {
            return Ok(());
        }
        function(&self.ctx, "noteBounds")?.call((values.to_vec(),))
    }

    fn read_action(&self, text: &str) -> rquickjs::Result<Value<'js>> {
        match self.drafts.action(&self.ctx, text) {
            Some(action) => Ok(action),
            None => {
                self.forget_why()?;
                self.seal_text.call((text,))
            }
        }
    }

    /// Discards the pending exception before falling back to the engine's parser, which handles very deep nesting
    /// and duplicate keys (the last one wins). Rethrows if the engine was interrupted.
    fn forget_why(&self) -> rquickjs::Result<()> {
        let why = self.ctx.catch();
        if why.is_uncatchable_error() { Err(self.ctx.throw(why)) } else { Ok(()) }
    }

    /// Turns a method's action JSON into a decision, which is a failure if the JSON exceeds `length_max` UTF-16 code
    /// units. Also returns the length in bytes of the JSON or the failure message.
    fn of_length(
        &self,
        method: usize,
        json: &str,
        room: Option<&RoomName>,
        length_max: usize,
    ) -> rquickjs::Result<(ScriptDecision, usize)> {
        let length = || json.encode_utf16().count();
        if json.len() <= length_max || length() <= length_max {
            return Ok((Decision::Action(Action::of_trusted(json, room)), json.len()));
        }
        self.fail(method, "longAction", (length(), length_max))
    }

    /// Returns a failure whose text is `subject`, followed by the [`message`] of this name.
    fn failure(&self, subject: &str, name: &str, args: impl IntoArgs<'js>) -> rquickjs::Result<Failure> {
        Ok(Failure { message: format!("{subject} {}", message(&self.ctx, name, args)?), at: None })
    }

    /// Returns the decision that a method has failed with the [`message`] of this name, and the length of its text.
    fn fail(&self, method: usize, name: &str, args: impl IntoArgs<'js>) -> rquickjs::Result<(ScriptDecision, usize)> {
        let failure = placed(self.failure(&self.kind.methods[method], name, args)?, &self.kind.places[method]);
        let length = failure.message.len();
        Ok((Decision::Failed(failure), length))
    }

    /// Applies an action. If it has parts and one of them fails or is stopped, none is applied.
    fn reduce(
        &mut self,
        action: &Action,
        nth: usize,
        place: Index,
        node: &'a NodeName,
    ) -> rquickjs::Result<Result<(), Failure>> {
        let parts = action.in_each_room();
        let mut before = Vec::new();
        for (position, part) in parts.iter().enumerate() {
            // The last part undoes itself, so its room can be changed in place.
            let room = part.room().filter(|_| position + 1 < parts.len() && !bugs::is(Bug::FirstPartStays));
            before.extend(room.map(|room| (room, self.state.get(key(room)).cloned())));
            let done = self.reduce_part(part, PartPosition { nth, part: position }, place, node);
            if matches!(done, Ok(Ok(()))) {
                continue;
            }
            for (room, own) in before {
                match own {
                    Some(own) => self.state.put(key(room), own),
                    None => self.state.remove(key(room)),
                }
            }
            let room = part.room().filter(|room| Some(*room) != action.room());
            return done.map(|done| done.map_err(|failure| named(room.map(|room| &**room), failure)));
        }
        Ok(Ok(()))
    }

    /// Applies an action without parts to the state, or to its room's.
    fn reduce_part(
        &mut self,
        action: &Action,
        position: PartPosition,
        place: Index,
        node: &'a NodeName,
    ) -> rquickjs::Result<Result<(), Failure>> {
        if let Err(failure) = self.script.check_room(action.room()) {
            return Ok(Err(failure));
        }
        if action.is_mutation() {
            return self.apply_patch(action);
        }
        if bugs::is(Bug::MethodForgesPatch)
            && let Ok(forged) = Action::of_mutation(action.json().as_bytes())
        {
            return self.apply_patch(&forged);
        }
        let Some(room) = action.room() else { return self.run_reducer(action, position, place, node) };
        self.select(self.script.kind(Some(room)))?;
        let room = key(room);
        if let Some(transition) = action.transition()
            && let Some(bytes) = transition.loaded()
        {
            let own = transition.large_room().map_or_else(|| read_room(bytes), |large| large.parsed(read_room));
            let put = |own| self.state.put(room, own);
            return Ok(own.map(put).map_err(|error| Failure { message: error.to_string(), at: None }));
        }
        if action.json().is_empty() {
            self.state.remove(room);
            return Ok(Ok(()));
        }
        // Move the room's state out, so that it stays unshared and can be changed in place.
        let own = self.state.change(room, std::mem::take);
        let exists = own.is_some();
        let own = own.unwrap_or_else(|| self.kind.initial.clone());
        let rooms = std::mem::replace(&mut self.state, own);
        let done = self.run_reducer(action, position, place, node);
        let own = std::mem::replace(&mut self.state, rooms);
        if exists || matches!(done, Ok(Ok(()))) {
            self.state.put(room, own);
        }
        done
    }

    /// Calls the reducer. It sees the action parsed from its JSON, on the leader too.
    fn run_reducer(
        &mut self,
        action: &Action,
        position: PartPosition,
        place: Index,
        node: &'a NodeName,
    ) -> rquickjs::Result<Result<(), Failure>> {
        if !self.kind.has_reducer {
            return Ok(Err(Failure { message: NO_REDUCER.into(), at: None }));
        }
        let origin = self.name_of(node)?;
        self.randomness.begin_part(Turn::Reducer, position);
        let growth = if self.script.has_rooms { Growth::RoomAction(action.json().len()) } else { Growth::Call };
        let action = self.read_action(action.json())?;
        // The closure owns the action, so that its parts do not seem to outlive the call.
        let reduce = move |it: &Self, draft| it.reduce.call((draft, action.clone(), number(place.0), origin.clone()));
        self.change_state("reduce", position, growth, reduce)
    }

    /// Calls the script's function `name` with a draft, and stores the state that it makes.
    fn change_state(
        &mut self,
        name: &str,
        position: PartPosition,
        growth: Growth,
        call: impl Fn(&Self, Value<'js>) -> rquickjs::Result<Value<'js>>,
    ) -> rquickjs::Result<Result<(), Failure>> {
        let before = self.state.weight();
        let growth_max = if self.may_refuse { growth.max(before) } else { u64::MAX };
        let change = |runner: &mut Self| {
            if runner.may_refuse {
                runner.forget_refusal()?;
            }
            let (draft, mut returned) = runner.on_draft(position, call)?;
            if runner.may_refuse {
                returned = returned.and_then(|returned| runner.unless_refused(returned));
            }
            let returned = returned.and_then(|returned| runner.drafts.check_stored(&runner.ctx).map(|()| returned));
            let next = returned.map(|returned| {
                let has_forgotten_state = name == "migrate" && returned.is_undefined() && !runner.drafts.are_changed();
                match has_forgotten_state {
                    true => Err((ValueRefusal::NotJson, returned)),
                    false => {
                        runner.drafts.finish(&draft, returned, runner.is_limited, before.saturating_add(growth_max))
                    }
                }
            });
            runner.settle(name, &draft, next, growth_max)
        };
        let ctx = self.ctx.clone();
        let drafts = self.drafts;
        let changed = drafts.undoing_stored(&ctx, self.may_refuse, || self.without_schedule(name, change))?.result;
        Ok(changed)
    }

    /// Runs `migrate` on a state of an earlier version, or on each of its rooms. `versions` has the earlier version of each kind
    /// that is to be migrated. After an error, the caller must restore the state.
    pub(crate) fn migrate(&mut self, versions: &[Option<u32>]) -> rquickjs::Result<Result<(), Failure>> {
        if !self.script.has_rooms {
            return self.run_migrate(versions);
        }
        let rooms = std::mem::take(&mut self.state);
        let mut migrated = ObjectBuilder::with_capacity(rooms.len());
        for (room, own) in self.script.parts(&rooms) {
            self.state = own.clone();
            self.select(self.script.kind_named(room))?;
            if let Err(failure) = self.run_migrate(versions)? {
                return Ok(Err(named(room, failure)));
            }
            migrated.add(room.unwrap_or_default().as_bytes(), std::mem::take(&mut self.state));
        }
        self.state = migrated.build();
        Ok(Ok(()))
    }

    /// Gives each room the name that the script's `sortRoom` returns. After an error, the caller must restore the state.
    pub(crate) fn sort(&mut self) -> rquickjs::Result<Result<(), Failure>> {
        let rooms = std::mem::take(&mut self.state);
        let sort = function(&self.ctx, "sortRoom")?;
        self.state = ObjectBuilder::default().build();
        for (room, own) in self.script.parts(&rooms) {
            let line: String = sort.call((room, self.drafts.lend(&self.ctx, own)?))?;
            let refusal = match line.strip_prefix('S').map(RoomName::new) {
                Some(Ok(name)) if self.state.get(key(&name)).is_none() => {
                    self.state.put(key(&name), own.clone());
                    continue;
                }
                Some(Ok(name)) => Failure { message: format!("sortRoom returned {name:?} for two rooms"), at: None },
                Some(Err(error)) => Failure { message: format!("sortRoom: {error}"), at: None },
                None if line.is_empty() => continue,
                None => failure(&line),
            };
            return Ok(Err(named(room, placed(refusal, &self.script.sorter_place))));
        }
        Ok(Ok(()))
    }

    fn run_migrate(&mut self, versions: &[Option<u32>]) -> rquickjs::Result<Result<(), Failure>> {
        let Some(version) = versions[self.kind.nth.unwrap_or(0)] else { return Ok(Ok(())) };
        let Some(migrate) = self.world.get::<_, Option<Function>>("migrate")? else { return Ok(Ok(())) };
        self.randomness.begin(Turn::Reducer, 0);
        let position = PartPosition { nth: 0, part: 0 };
        self.change_state("migrate", position, Growth::Migration, |_, draft| migrate.call((draft, version)))
    }

    /// Calls a function with the state as a writable JavaScript value (a draft), and again if it turns out to mutate
    /// the state through Immer. Returns the draft and the result.
    fn on_draft(
        &mut self,
        position: PartPosition,
        call: impl Fn(&Self, Value<'js>) -> rquickjs::Result<Value<'js>>,
    ) -> rquickjs::Result<(Value<'js>, rquickjs::Result<Value<'js>>)> {
        let immer = &self.drafts.immer;
        immer.start(false);
        let draft = self.drafts.draft(&self.ctx, &mut self.state)?;
        let returned = call(self, draft.clone());
        if !immer.allows_second_run() || returned.as_ref().is_ok_and(|returned| !returned.is_undefined()) {
            return Ok((draft, returned));
        }
        if let Err(stopped) = returned.or_else(|error| thrown(&self.ctx, error)) {
            return Ok((draft, Err(stopped)));
        }
        self.drafts.take_back(&self.ctx, &draft, &mut self.state);
        self.drafts.over();
        self.randomness.begin_part(Turn::Reducer, position);
        let draft = self.drafts.draft(&self.ctx, &mut self.state)?;
        immer.start(true);
        let returned = call(self, draft.clone());
        immer.start(false);
        Ok((draft, returned))
    }

    /// Stores the state that the script's function `name` produced. If the function failed, restores the previous
    /// state.
    fn settle(
        &mut self,
        name: &str,
        draft: &Value<'js>,
        next: rquickjs::Result<Result<Tree, (ValueRefusal, Value<'js>)>>,
        growth_max: u64,
    ) -> rquickjs::Result<Result<(), Failure>> {
        let failed = match next {
            Ok(Ok(next)) => {
                self.state = next;
                self.drafts.over();
                return Ok(Ok(()));
            }
            Ok(Err((ValueRefusal::NotJson, returned))) => {
                let state = if returned.is_undefined() && self.drafts.are_changed() { draft.clone() } else { returned };
                function(&self.ctx, "unsettled").and_then(|unsettled| unsettled.call((name, state)))
            }
            Ok(Err((ValueRefusal::ChangeIsLost, _))) => {
                function(&self.ctx, "changeIsLost").and_then(|lost| lost.call((name,)))
            }
            Ok(Err((ValueRefusal::TooLarge, _))) => self.grown_line(name, growth_max),
            Ok(Err((ValueRefusal::Thrown, _))) => self.broke(name, rquickjs::Error::Exception),
            Err(error) => self.broke(name, error),
        };
        self.drafts.take_back(&self.ctx, draft, &mut self.state);
        self.drafts.over();
        let place = if name == "migrate" { &self.kind.migrator_place } else { &self.kind.reducer_place };
        Ok(Err(placed(failure(&failed?), place)))
    }

    /// Says that the script's function `name` has added too much to the state, in the encoding that `failure` parses.
    fn grown_line(&self, name: &str, growth_max: u64) -> rquickjs::Result<String> {
        function(&self.ctx, "failed")?.call((self.failure(name, "grown", (number(growth_max),))?.message,))
    }

    /// Describes the exception that the script's function `name` threw, in the encoding that `failure` parses.
    fn broke(&self, name: &str, error: rquickjs::Error) -> rquickjs::Result<String> {
        let error = thrown(&self.ctx, error)?;
        function(&self.ctx, "broke")?.call((name, error))
    }

    fn name_of(&mut self, node: &'a NodeName) -> rquickjs::Result<Value<'js>> {
        if let Some((last, name)) = &self.origin
            && *last == node
        {
            return Ok(name.clone());
        }
        let name = rquickjs::String::from_str(self.ctx.clone(), node)?.into_value();
        self.origin = Some((node, name.clone()));
        Ok(name)
    }
}

/// The context argument of methods: one object that is refilled for each call.
struct MethodContext<'js> {
    object: Object<'js>,
    state: Atom<'js>,
    index: Atom<'js>,
    time: Atom<'js>,
    elapsed: Atom<'js>,
    origin: Atom<'js>,
    caller: Atom<'js>,
    claims: Atom<'js>,
    room: Atom<'js>,
    /// The batch's wall-clock time.
    time_ms: f64,
    /// The cluster's elapsed time.
    elapsed_ms: f64,
}

impl<'js> MethodContext<'js> {
    fn new(object: Object<'js>, time_ms: f64, elapsed_ms: f64) -> rquickjs::Result<Self> {
        let name = |name| Atom::from_str(object.ctx().clone(), name);
        let state = name("state")?;
        let index = name("index")?;
        let origin = name("origin")?;
        let time = name("time")?;
        let elapsed = name("elapsed")?;
        let caller = name("caller")?;
        let claims = name("claims")?;
        let room = name("room")?;
        Ok(MethodContext { object, state, index, time, elapsed, origin, caller, claims, room, time_ms, elapsed_ms })
    }

    fn fill(
        &self,
        place: Index,
        origin: Value<'js>,
        caller: Value<'js>,
        claims: Value<'js>,
        room: Option<&RoomName>,
    ) -> rquickjs::Result<()> {
        match room {
            Some(room) => self.object.set(self.room.clone(), &**room)?,
            None => self.object.set(self.room.clone(), rquickjs::Null)?,
        }
        self.object.set(self.caller.clone(), caller)?;
        self.object.set(self.claims.clone(), claims)?;
        self.object.set(self.index.clone(), number(place.0))?;
        self.object.set(self.time.clone(), self.time_ms)?;
        self.object.set(self.elapsed.clone(), self.elapsed_ms)?;
        self.object.set(self.origin.clone(), origin)
    }
}

/// Converts to a double, JavaScript's only number type. Values beyond 2^53 are rounded.
#[expect(clippy::cast_precision_loss, reason = "as the comment says")]
fn number(count: u64) -> f64 {
    count as f64
}

fn milliseconds(batch: &BatchContext) -> f64 {
    number(u64::try_from(batch.stamps.elapsed.as_millis()).unwrap_or(u64::MAX))
}

/// Parses a rejection or failure from this crate's JavaScript: the letter `R` or `F`, followed by JSON. A failure without a location
/// gets `place`. Also returns the length of the text.
fn placed_decision(line: &str, place: &Option<String>) -> (ScriptDecision, usize) {
    let failure = match line.strip_prefix('R').map(conflux_core::plain_json::from_str) {
        Some(Ok(rejection)) => return (Decision::Rejected(rejection), line.len()),
        Some(Err(error)) => Failure { message: format!("a rejection cannot be read: {error}"), at: None },
        None => failure(line),
    };
    (Decision::Failed(placed(failure, place)), line.len())
}
