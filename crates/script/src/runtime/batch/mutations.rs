//! Runs mutations, and applies their patches.
//!
//! A mutation changes a draft of a copy of its room's state. Its action is the difference between the two. The draft is always
//! discarded, and the leader applies the patch as every other node does. A rejected call or a discarded run therefore leaves no
//! trace, and a bug in the difference cannot separate the leader from its followers.
//!
//! A further mutation of a call in the same room continues the [`RoomChange`] of the earlier ones. Its action is again the difference
//! from the state before the call, and replaces theirs.

use conflux_core::bugs::{self, Bug};
use conflux_core::json_patch::{Diff, Patch, TooLarge};
use conflux_core::mutation::SCHEDULE;
use conflux_core::{Call, Decision, Failure, Index, RoomName};
use rquickjs::function::{Args, IntoArgs};
use rquickjs::{Array, Object, Value};

use super::change::{Mutated, RoomChange};
use super::{BatchRunner, ScriptDecision, number};
use crate::base::call::{Action, Method};
use crate::base::json::quoted;
use crate::base::mutation::{MutationJson, largest_path};
use crate::base::rules::{Growth, RESULT_BYTES_MAX, text_bytes_max};
use crate::draft::{Undone, ValueRefusal};
use crate::runtime::console::muted;
use crate::runtime::exports::{Hook, function, message, placed, thrown};
use crate::runtime::host::PartPosition;
use crate::runtime::rooms::key;
use crate::runtime::schedule::{Repeat, ScheduledCall};
use crate::tree::patch::PatchError;
use crate::tree::{Edit, ObjectBuilder, Tree};
use crate::world::watchdog::Turn;

/// A heap runs each mutation a second time at most this often, to find out whether it changes a constant before it stores it.
const SECOND_RUNS_MAX: u8 = 8;

/// One run of a mutation.
struct MutationRun<'a> {
    called: &'a Method,
    /// The position of the mutation among the methods of its kind.
    method: usize,
    position: PartPosition,
    /// Whether a caller gets the result. Queued and scheduled mutations have no caller.
    keeps_result: bool,
    /// The JSON of a change to the schedule that precedes the mutation's own.
    request: Option<&'a str>,
    length_max: usize,
}

fn failed(message: String) -> Failure {
    Failure { message, at: None }
}

impl<'js, 'a> BatchRunner<'js, 'a> {
    /// Runs the mutation of a timer, an effect or the end of a job, if it has one, and updates the schedule in the same action.
    pub(super) fn run_scheduled(
        &mut self,
        call: &'a Call<Method>,
        position: PartPosition,
        place: Index,
        length_max: usize,
    ) -> rquickjs::Result<(ScriptDecision, usize)> {
        let room = call.method.room();
        let own = self.script.state_of(&self.state, room).clone();
        let is_due = |time_ms| time_ms <= self.lent.time_ms;
        let Some(ScheduledCall { mutation, request, is_follower, repeat }) =
            self.script.scheduled_call(&own, &call.method, is_due)
        else {
            return Ok((Decision::Nothing, 0));
        };
        self.repeat = repeat;
        // An earlier timer of the batch may have ended the room.
        if is_follower && self.has_ended(&own)? {
            return Ok((Decision::Nothing, 0));
        }
        let Some(called) = mutation else {
            self.begin_requests(None, Some(&request))?;
            let schedule = self.drafts.lend_value(&self.ctx, own.schedule().cloned().unwrap_or_default())?;
            let result = function(&self.ctx, "problemOf")?.call((schedule,))?;
            let unchanged = Mutated { edit: Edit::Properties(Vec::new()), result };
            return Ok(decided(self.action_of(&call.method, call.method.name(), &own, &unchanged, length_max)?));
        };
        let method = self.kind.methods.iter().position(|name| name == called.name());
        let Some(method) = method.filter(|method| self.kind.is_mutation[*method]) else {
            return Ok((Decision::Failed(failed(message(&self.ctx, "noMutation", (called.name(),))?)), 0));
        };
        self.fill_context(call, room, place)?;
        let request = (!bugs::is(Bug::TimerOutlivesItsCall)).then_some(&*request);
        self.run_mutation(&MutationRun { called: &called, method, position, keeps_result: false, request, length_max })
    }

    /// Returns a room's state as the running call's mutations have left it so far. Its schedule may be missing.
    pub(super) fn current_state(&self, room: Option<&RoomName>) -> Tree {
        let own = self.script.state_of(&self.state, room);
        match self.change_in(room) {
            Some(change) if !bugs::is(Bug::SecondAlsoSeesOldState) => {
                change.mutated.edit.applied_to(own.without_schedule())
            }
            _ => own.clone(),
        }
    }

    /// Returns the schedule to which the running call's requests in a room apply. `own` is the room's state before the call.
    fn schedule_before<'s>(&'s self, room: Option<&RoomName>, own: &'s Tree) -> Option<&'s Tree> {
        match &self.advanced {
            Some((starting_room, schedule)) if Some(starting_room) == room => Some(schedule),
            _ => own.schedule(),
        }
    }

    fn change_in(&self, room: Option<&RoomName>) -> Option<&RoomChange<'js>> {
        self.changes.iter().find(|change| change.room.as_ref() == room)
    }

    fn take_change(&mut self, room: Option<&RoomName>) -> Option<RoomChange<'js>> {
        let position = self.changes.iter().position(|change| change.room.as_ref() == room)?;
        Some(self.changes.swap_remove(position))
    }

    /// Keeps the change of a room, with the present requests, for a further mutation.
    fn keep_change(&mut self, room: Option<&RoomName>, name: &str, mutated: Mutated) -> rquickjs::Result<()> {
        let requests = self.world.get("requests")?;
        self.changes.push(RoomChange { room: room.cloned(), name: name.into(), mutated, requests });
        Ok(())
    }

    pub(super) fn has_ended(&self, own: &Tree) -> rquickjs::Result<bool> {
        let hook = Hook::Ended as usize;
        if !self.kind.has_hooks[hook] {
            return Ok(false);
        }
        let line: String = function(&self.ctx, "consult")?.call((hook, self.drafts.lend(&self.ctx, own)?))?;
        Ok(line.starts_with('S'))
    }

    /// Runs the mutation that a call names or has queued. `method` is its position among the methods of its kind.
    pub(super) fn run_called_mutation(
        &mut self,
        called: &Method,
        method: usize,
        position: PartPosition,
        length_max: usize,
    ) -> rquickjs::Result<(ScriptDecision, usize)> {
        let keeps_result = position.part == 0;
        // The requests of an earlier mutation in the room begin with the mark already.
        let request = match self.change_in(called.room()) {
            Some(_) => None,
            None => self.repeat.as_ref().map(Repeat::request),
        };
        let request = request.as_deref();
        self.run_mutation(&MutationRun { called, method, position, keeps_result, request, length_max })
    }

    /// Runs a mutation, whose context is filled. Returns the decision for its room, and the length of that decision's text.
    fn run_mutation(&mut self, run: &MutationRun<'_>) -> rquickjs::Result<(ScriptDecision, usize)> {
        let own = self.script.state_of(&self.state, run.called.room()).clone();
        if !own.is_object() {
            return self.fail(run.method, "needsObject", ());
        }
        let room = run.called.room();
        let state = self.current_state(room);
        let schedule = self.schedule_before(room, &own).cloned();
        let earlier = self.take_change(room);
        let queued = self.reaching.queued();
        let mutate = |runner: &mut Self| {
            runner.begin_requests(earlier.as_ref(), run.request)?;
            runner.mutate_draft(run, &state, schedule.as_ref())
        };
        let Undone { result: mut mutated, has_new_constant } = mutate(self)?;
        // If the mutation has changed that constant before it stored it, the second run throws.
        if has_new_constant && self.drafts.count_second_run(run.called.name()) <= SECOND_RUNS_MAX {
            self.reaching.withdraw(queued);
            mutated = muted(|| mutate(self))?.result;
        }
        let mutated = match mutated {
            Ok(mutated) => mutated,
            Err(line) => return Ok(self.refusal(run.method, &line)),
        };
        let (first_name, mutated) = match earlier {
            Some(earlier) => (Some(earlier.name), earlier.mutated.followed_by(&mutated, &state)),
            None => (None, mutated),
        };
        let name = first_name.as_deref().unwrap_or(run.called.name());
        let action = self.action_of(run.called, name, &own, &mutated, run.length_max)?;
        if self.reaching.queued() > 0 {
            self.keep_change(room, name, mutated)?;
        }
        Ok(decided(action.map_err(|failure| placed(failure, &self.kind.places[run.method]))))
    }

    /// Calls a mutation with a new draft of `state`. `schedule` is that from before the call.
    fn mutate_draft(
        &mut self,
        run: &MutationRun<'_>,
        state: &Tree,
        schedule: Option<&Tree>,
    ) -> rquickjs::Result<Undone<Mutated, String>> {
        let ctx = self.ctx.clone();
        let drafts = self.drafts;
        self.randomness.begin_part(Turn::Method, run.position);
        drafts.undoing_stored(&ctx, true, || {
            let mut visible = state.without_schedule();
            let weight = visible.weight();
            let draft = drafts.draft(&ctx, &mut visible)?;
            drafts.immer.start_mutation();
            let mutated = self.mutate(run, &draft, schedule, weight);
            drafts.immer.start(false);
            if bugs::is(Bug::DraftSurvivesRejection)
                && matches!(mutated, Ok(Err(_)))
                && let Ok(changed) = drafts.tree(&draft)
            {
                self.state = changed;
            }
            drafts.over();
            mutated
        })
    }

    /// Calls a mutation with the draft of a state of this weight. The inner error is a rejection or a failure, as this crate's
    /// JavaScript writes it.
    fn mutate(
        &mut self,
        run: &MutationRun<'_>,
        draft: &Value<'js>,
        schedule: Option<&Tree>,
        weight: u64,
    ) -> rquickjs::Result<Result<Mutated, String>> {
        let ctx = self.ctx.clone();
        let name = run.called.name();
        let threw = |error| function(&ctx, "threw")?.call((name, thrown(&ctx, error)?)).map(Err);
        let refuse = |failure: Failure| function(&ctx, "failed")?.call((failure.message,)).map(Err);
        let arguments = self.read_arguments(run.called.arguments())?;
        let schedule = schedule.map(|schedule| self.drafts.lend_value(&ctx, schedule.clone())).transpose()?;
        let context: Object<'js> = function(&ctx, "mutationContext")?.call((draft.clone(), schedule))?;
        let mut args = Args::new(ctx.clone(), arguments.len() + 1);
        args.push_arg(context.clone())?;
        args.push_args(arguments)?;
        let returned = match self.call_method(run.method, args) {
            Ok(returned) => returned,
            Err(error) => return threw(error),
        };
        if context.get::<_, Value<'js>>(self.lent.state.clone())? != *draft {
            return refuse(self.failure(name, "replacedState", ())?);
        }

        // The result may hold parts of the draft, so it is read first.
        let json = (!returned.is_undefined()).then(|| self.drafts.json(&returned, text_bytes_max(run.length_max)));
        let result = match json {
            Some(Ok(result)) if run.keeps_result => result,
            Some(Ok(_)) | None => String::new(),
            Some(Err(ValueRefusal::Thrown)) => return threw(rquickjs::Error::Exception),
            Some(Err(ValueRefusal::TooLarge)) => return refuse(self.failure(name, "endlessResult", ())?),
            Some(Err(_)) => return function(&ctx, "mutationReturned")?.call((name, returned)).map(Err),
        };
        let has_changed = self.drafts.are_changed();
        let has_listed = self.drafts.is_state_listed();
        if returned.is_object() && (!has_changed || has_listed) {
            let arguments = (name, returned, draft.clone(), has_changed, has_listed, run.keeps_result);
            match function(&ctx, "checkResult")?.call(arguments) {
                Ok(None) => {}
                Ok(Some(failure)) => return Ok(Err(failure)),
                Err(error) => return threw(error),
            }
        }
        let growth_max = Growth::Call.max(weight);
        match self.drafts.edit(draft, weight.saturating_add(growth_max)) {
            Ok(edit) => Ok(Ok(Mutated { edit, result })),
            Err(ValueRefusal::Thrown) => threw(rquickjs::Error::Exception),
            Err(ValueRefusal::TooLarge) => self.grown_line(name, growth_max).map(Err),
            Err(_) => function(&ctx, "mutationLeft")?.call((name, draft.clone())).map(Err),
        }
    }

    /// Empties the list into which `schedule`, `cancel` and `run` put their requests. It then gets those of an `earlier` change,
    /// and `next`.
    pub(super) fn begin_requests(&self, earlier: Option<&RoomChange<'js>>, next: Option<&str>) -> rquickjs::Result<()> {
        let requests: Array<'js> = self.world.get("requests")?;
        if !requests.is_empty() {
            requests.as_object().set("length", 0)?;
        }
        for (nth, request) in earlier.iter().flat_map(|earlier| &earlier.requests).enumerate() {
            requests.set(nth, request.clone())?;
        }
        next.map_or(Ok(()), |next| requests.set(requests.len(), self.ctx.json_parse(next)?))
    }

    /// Returns the schedule after the requests of a mutation. It is `None` if no timer, effect or job is left.
    fn next_schedule(&self, before: Option<&Tree>) -> rquickjs::Result<Result<Option<Tree>, ValueRefusal>> {
        if self.world.get::<_, Array<'js>>("requests")?.is_empty() {
            return Ok(Ok(before.cloned()));
        }
        let mut schedule = before.cloned().unwrap_or_else(|| ObjectBuilder::default().build());
        let weight_max = schedule.weight().saturating_add(Growth::Call.max(0));
        let draft = self.drafts.draft(&self.ctx, &mut schedule)?;
        let is_left: rquickjs::Result<bool> = function(&self.ctx, "updateSchedule")?.call((draft.clone(),));
        let finish = || self.drafts.finish(&draft, Value::new_undefined(self.ctx.clone()), true, weight_max);
        let after = is_left.map(|is_left| is_left.then(finish).transpose().map_err(|(refusal, _)| refusal));
        self.drafts.over();
        match after? {
            Err(ValueRefusal::Thrown) => Err(rquickjs::Error::Exception),
            after => Ok(after),
        }
    }

    /// Returns the action that turns a room's state `own` into what the mutation `called` has left, or `None` if there is nothing
    /// to do.
    pub(super) fn action_of(
        &self,
        called: &Method,
        action_name: &str,
        own: &Tree,
        mutated: &Mutated,
        length_max: usize,
    ) -> rquickjs::Result<Result<Option<Action>, Failure>> {
        let name = called.name();
        let Mutated { edit, result } = mutated;
        if result.len() > RESULT_BYTES_MAX {
            return self.refuse(name, "longResult", (result.len(),));
        }
        if let Edit::Whole(state) = edit
            && let Err(error) = state.clone().restore_schedule(None)
        {
            return self.refuse(name, error.message_name(), ());
        }
        let schedule = match self.next_schedule(self.schedule_before(called.room(), own))? {
            Ok(schedule) => schedule,
            Err(ValueRefusal::TooLarge) => return self.refuse(name, "grown", (number(Growth::Call.max(0)),)),
            Err(_) => return self.refuse(name, "deepArguments", ()),
        };

        let head = MutationJson::head(&quoted(action_name), result) + r#","patch":"#;
        let start = head.len();
        // The limit counts UTF-16 code units, and each of them needs at most three bytes in UTF-8.
        let mut patch = Patch::of_mutation(head.into(), length_max.saturating_mul(3));
        let is_whole = compare(own, edit, schedule.as_ref(), &mut patch).is_ok();
        if is_whole && patch.is_empty() && result.is_empty() {
            return Ok(Ok(None));
        }
        let omitted = patch.omitted_bytes();
        let mut json = patch.into_json();
        json.push(b'}');
        let Ok(json) = String::from_utf8(json) else {
            return Ok(Err(failed(format!("{name} changed a part of the state that has a lone surrogate"))));
        };
        let patch = &json[start..json.len() - 1];
        if !is_whole || (json.len() > length_max && json.encode_utf16().count() > length_max) {
            // The omitted bytes are at least a third as many characters.
            let length = (json.encode_utf16().count() + omitted / 3).max(length_max.saturating_add(1));
            return self.refuse(name, "longPatch", (length, length_max, largest_path(patch, omitted)));
        }
        if self.verifies_patches && !leads_to(own, patch, edit) {
            return self.refuse(name, "wrongPatch", ());
        }
        Ok(Ok(Some(Action::of_trusted_mutation(&json, called.room()))))
    }

    /// Like [`failure`](Self::failure), as the result of a step that the script can make fail.
    fn refuse<T>(&self, subject: &str, name: &str, args: impl IntoArgs<'js>) -> rquickjs::Result<Result<T, Failure>> {
        self.failure(subject, name, args).map(Err)
    }

    /// Applies the action of a mutation, without entering JavaScript. An empty patch creates no room.
    pub(super) fn apply_patch(&mut self, action: &Action) -> rquickjs::Result<Result<(), Failure>> {
        if action.is_only_result() {
            return Ok(Ok(()));
        }
        let MutationJson { name, patch, .. } = action.mutation().expect("only such an action has a patch");
        let apply = |own: &mut Tree| own.apply_patch(patch);
        let in_room = |rooms: &mut Tree, room: &RoomName| {
            rooms.change(key(room), apply).unwrap_or_else(|| {
                let mut own = self.script.kind(Some(room)).initial.clone();
                apply(&mut own).map(|()| rooms.put(key(room), own))
            })
        };
        let applied = match action.room() {
            Some(room) => in_room(&mut self.state, room),
            None => apply(&mut self.state),
        };
        let why = match applied {
            Ok(()) => return Ok(Ok(())),
            Err(PatchError::Unfit { path }) => message(&self.ctx, "misfit", (path,))?,
            Err(error) => error.to_string(),
        };
        Ok(Err(failed(format!("the mutation {name} cannot be applied: {why}"))))
    }

    /// Runs `work`, which calls the script's function `name` and stores its result, on the state without its timers and effects.
    pub(super) fn without_schedule(
        &mut self,
        name: &str,
        work: impl FnOnce(&mut Self) -> rquickjs::Result<Result<(), Failure>>,
    ) -> rquickjs::Result<Result<(), Failure>> {
        if !self.script.has_mutations {
            return work(self);
        }
        let before = self.state.clone();
        let schedule = self.state.take_schedule();
        let done = work(self).and_then(|done| match done.map(|()| self.state.restore_schedule(schedule)) {
            Ok(Ok(())) => Ok(Ok(())),
            Ok(Err(error)) => self.refuse(name, error.message_name(), ()),
            Err(failure) => Ok(Err(failure)),
        });
        if !matches!(done, Ok(Ok(()))) {
            self.state = before;
        }
        done
    }
}

/// Adds the operations that make `edit` to a room's state `own`, and give it `schedule`.
fn compare(own: &Tree, edit: &Edit, schedule: Option<&Tree>, patch: &mut Patch) -> Result<(), TooLarge> {
    let compare_parts = |patch: &mut Patch| {
        edit.diff(&own.without_schedule(), patch)?;
        match (own.schedule(), schedule) {
            (Some(before), Some(after)) => patch.at(SCHEDULE, |patch| before.diff(after, patch)),
            (Some(_), None) => patch.remove(SCHEDULE),
            (None, Some(after)) => patch.add(SCHEDULE, after),
            (None, None) => Ok(()),
        }
    };
    patch.shorter_of(compare_parts, |patch| {
        let mut whole = edit.applied_to(own.without_schedule());
        whole.restore_schedule(schedule.cloned()).map_err(|_| TooLarge)?;
        patch.replace_by(&whole)
    })
}

/// Returns whether a patch changes a room's state `own` as `edit` does, including the order of keys.
fn leads_to(own: &Tree, patch: &str, edit: &Edit) -> bool {
    let state = edit.applied_to(own.without_schedule());
    let mut patched = own.clone();
    patched.apply_patch(patch).is_ok() && patched.without_schedule().has_same_json(&state)
}

pub(super) fn decided(action: Result<Option<Action>, Failure>) -> (ScriptDecision, usize) {
    match action {
        Ok(Some(action)) => {
            let length = action.json().len();
            (Decision::Action(action), length)
        }
        Ok(None) => (Decision::Nothing, 0),
        Err(failure) => {
            let length = failure.message.len();
            (Decision::Failed(failure), length)
        }
    }
}
