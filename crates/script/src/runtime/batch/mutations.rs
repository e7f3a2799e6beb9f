//! Runs mutations, and applies their patches.
//!
//! A mutation changes a draft of a copy of its room's state. Its action is the difference between the two. The draft is always
//! discarded, and the leader applies the patch as every other node does. A rejected call or a discarded run therefore leaves no
//! trace, and a bug in the difference cannot separate the leader from its followers.

use conflux_core::bugs::{self, Bug};
use conflux_core::json_patch::{Diff, Patch, TooLarge};
use conflux_core::mutation::SCHEDULE;
use conflux_core::reason::ACTION_TOO_LARGE;
use conflux_core::{Call, Decision, Failure, Index, RoomName};
use rquickjs::function::Args;
use rquickjs::{Array, Object, Value};

use super::{BatchRunner, ScriptDecision};
use crate::base::call::{Action, Method};
use crate::base::json::quoted;
use crate::base::mutation::{MutationJson, RESULT_BYTES_MAX, largest_path};
use crate::draft::ValueRefusal;
use crate::runtime::exports::{function, placed, thrown};
use crate::runtime::host::PartPosition;
use crate::runtime::rooms::key;
use crate::runtime::schedule::ScheduledCall;
use crate::tree::{Edit, ObjectBuilder, Tree};
use crate::world::watchdog::Turn;

/// One run of a mutation.
struct MutationRun<'a> {
    called: &'a Method,
    /// The position of the mutation among the methods of its kind.
    method: usize,
    /// Whether a caller gets the result. Queued and scheduled mutations have no caller.
    keeps_result: bool,
    /// The JSON of a change to the schedule that precedes the mutation's own.
    request: Option<&'a str>,
    length_max: usize,
}

/// The values that a mutation has left.
struct Mutated {
    /// The change of the state, without its schedule.
    edit: Edit,
    /// The JSON of the result, or an empty text.
    result: String,
}

fn failed(message: String) -> Failure {
    Failure { message, at: None }
}

impl<'js, 'a> BatchRunner<'js, 'a> {
    /// Runs the mutation of a timer or an effect, if it has one, and removes the timer or the effect in the same action.
    pub(super) fn run_scheduled(
        &mut self,
        call: &'a Call<Method>,
        position: PartPosition,
        place: Index,
        length_max: usize,
    ) -> rquickjs::Result<(ScriptDecision, usize)> {
        let room = call.method.room();
        let own = self.script.state_of(&self.state, room).clone();
        let Some(ScheduledCall { mutation, request }) = self.script.scheduled_call(&own, &call.method) else {
            return Ok((Decision::Nothing, 0));
        };
        let Some(called) = mutation else {
            self.begin_requests(Some(&request))?;
            let unchanged = Mutated { edit: Edit::Properties(Vec::new()), result: String::new() };
            let action = self.action_of(&call.method, &own, &unchanged, length_max)?;
            return Ok(decided(action));
        };
        let method = self.kind.methods.iter().position(|name| name == called.name());
        let Some(method) = method.filter(|method| self.kind.is_mutation[*method]) else {
            let message = format!(
                "there is no mutation {}: keep it until its timers and effects are over",
                quoted(called.name())
            );
            return Ok((Decision::Failed(failed(message)), 0));
        };
        self.randomness.begin_part(Turn::Method, position);
        let arguments = self.read_arguments(called.arguments())?;
        self.fill_context(call, room, place)?;
        let request = Some(&*request).filter(|_| !bugs::is(Bug::TimerOutlivesItsCall));
        self.run_mutation(&MutationRun { called: &called, method, keeps_result: false, request, length_max }, arguments)
    }

    /// Runs the mutation that a call names or has queued. `method` is its position among the methods of its kind.
    pub(super) fn run_called_mutation(
        &mut self,
        called: &Method,
        method: usize,
        position: PartPosition,
        length_max: usize,
        arguments: Vec<Value<'js>>,
    ) -> rquickjs::Result<(ScriptDecision, usize)> {
        let run = MutationRun { called, method, keeps_result: position.part == 0, request: None, length_max };
        self.run_mutation(&run, arguments)
    }

    /// Runs a mutation, whose context is filled. Returns its decision, and the length of that decision's text.
    fn run_mutation(
        &mut self,
        run: &MutationRun<'_>,
        arguments: Vec<Value<'js>>,
    ) -> rquickjs::Result<(ScriptDecision, usize)> {
        let name = run.called.name();
        let own = self.script.state_of(&self.state, run.called.room()).clone();
        let place = &self.kind.places[run.method];
        if !own.is_object() {
            let message = format!("{name} is a mutation, which needs a state that is an object");
            return Ok((Decision::Failed(placed(failed(message), place)), 0));
        }
        self.begin_requests(run.request)?;
        self.drafts.immer.start(false);
        let draft = self.drafts.draft(&self.ctx, &mut own.without_schedule())?;
        let mutated = self.mutate(run, &draft, arguments);
        if bugs::is(Bug::DraftSurvivesRejection)
            && matches!(mutated, Ok(Err(_)))
            && let Ok(changed) = self.drafts.tree(&draft)
        {
            self.state = changed;
        }
        self.drafts.over();
        let mutated = match mutated? {
            Ok(mutated) => mutated,
            Err(line) => return Ok(self.refusal(run.method, &line)),
        };
        let action = self.action_of(run.called, &own, &mutated, run.length_max)?;
        Ok(decided(action.map_err(|failure| placed(failure, place))))
    }

    /// Calls a mutation with a draft. The inner error is a rejection or a failure, as this crate's JavaScript writes it.
    fn mutate(
        &mut self,
        run: &MutationRun<'_>,
        draft: &Value<'js>,
        arguments: Vec<Value<'js>>,
    ) -> rquickjs::Result<Result<Mutated, String>> {
        let ctx = self.ctx.clone();
        let name = run.called.name();
        let threw = |error| function(&ctx, "threw")?.call((name, thrown(&ctx, error)?)).map(Err);
        let context: Object<'js> = function(&ctx, "mutationContext")?.call((draft.clone(),))?;
        let mut args = Args::new(ctx.clone(), arguments.len() + 1);
        args.push_arg(context.clone())?;
        args.push_args(arguments)?;
        let returned = match self.call_method(run.method, args) {
            Ok(returned) => returned,
            Err(error) => return threw(error),
        };
        if context.get::<_, Value<'js>>(self.lent.state.clone())? != *draft {
            return function(&ctx, "replacedState")?.call((name,)).map(Err);
        }

        // The result may hold parts of the draft, so it is read first.
        let result = match (!returned.is_undefined()).then(|| self.drafts.json(&returned)) {
            Some(Ok(result)) if run.keeps_result => result,
            Some(Ok(_)) | None => String::new(),
            Some(Err(ValueRefusal::Thrown)) => return threw(rquickjs::Error::Exception),
            Some(Err(_)) => return function(&ctx, "mutationReturned")?.call((name, returned)).map(Err),
        };
        match self.drafts.edit(draft) {
            Ok(edit) => Ok(Ok(Mutated { edit, result })),
            Err(ValueRefusal::Thrown) => threw(rquickjs::Error::Exception),
            Err(_) => function(&ctx, "mutationLeft")?.call((name, draft.clone())).map(Err),
        }
    }

    /// Empties the list into which `schedule`, `cancel` and `run` put their requests. It then begins with `first`, if that is given.
    fn begin_requests(&self, first: Option<&str>) -> rquickjs::Result<()> {
        let requests: Array<'js> = self.world.get("requests")?;
        if !requests.is_empty() {
            requests.as_object().set("length", 0)?;
        }
        first.map_or(Ok(()), |first| requests.set(0, self.ctx.json_parse(first)?))
    }

    /// Returns the schedule after the requests of a mutation. It is `None` if no timer and no effect is left.
    fn next_schedule(&self, before: Option<&Tree>) -> rquickjs::Result<Result<Option<Tree>, ValueRefusal>> {
        if self.world.get::<_, Array<'js>>("requests")?.is_empty() {
            return Ok(Ok(before.cloned()));
        }
        let mut schedule = before.cloned().unwrap_or_else(|| ObjectBuilder::default().build());
        let draft = self.drafts.draft(&self.ctx, &mut schedule)?;
        let is_left: rquickjs::Result<bool> = function(&self.ctx, "updateSchedule")?.call((draft.clone(),));
        let finish = || self.drafts.finish(&draft, Value::new_undefined(self.ctx.clone()), true);
        let after = is_left.map(|is_left| is_left.then(finish).transpose().map_err(|(refusal, _)| refusal));
        self.drafts.over();
        match after? {
            Err(ValueRefusal::Thrown) => Err(rquickjs::Error::Exception),
            after => Ok(after),
        }
    }

    /// Returns the action that turns a room's state `own` into what a mutation has left, or `None` if there is nothing to do.
    fn action_of(
        &self,
        called: &Method,
        own: &Tree,
        mutated: &Mutated,
        length_max: usize,
    ) -> rquickjs::Result<Result<Option<Action>, Failure>> {
        let name = called.name();
        let Mutated { edit, result } = mutated;
        let refuse = |why: String| Ok(Err(failed(format!("{name} {why}"))));
        if result.len() > RESULT_BYTES_MAX {
            return refuse(format!("returned {} bytes of JSON; at most {RESULT_BYTES_MAX} are allowed", result.len()));
        }
        if let Edit::Whole(state) = edit
            && let Err(error) = state.clone().restore_schedule(None)
        {
            return refuse(error.to_string());
        }
        let Ok(schedule) = self.next_schedule(own.schedule())? else {
            return refuse("passed arguments to `schedule` or `run` that nest too deeply".into());
        };

        let head = MutationJson::head(&quoted(name), result) + r#","patch":"#;
        let start = head.len();
        // The limit counts UTF-16 code units, and each of them needs at most three bytes in UTF-8.
        let mut patch = Patch::of_mutation(head.into(), length_max.saturating_mul(3));
        let is_whole = compare(own, edit, schedule.as_ref(), &mut patch).is_ok();
        if is_whole && patch.is_empty() && result.is_empty() {
            return Ok(Ok(None));
        }
        let mut json = patch.into_json();
        json.push(b'}');
        let Ok(json) = String::from_utf8(json) else {
            return refuse("changed a part of the state that has a lone surrogate".into());
        };
        let patch = &json[start..json.len() - 1];
        if !is_whole || (json.len() > length_max && json.encode_utf16().count() > length_max) {
            return refuse(format!(
                "made a patch of at least {} {ACTION_TOO_LARGE} {length_max} are allowed. Most of it changes state{}: \
                 change fewer items in each call, or use a method and a reducer",
                json.encode_utf16().count(),
                largest_path(patch)
            ));
        }
        if self.verifies_patches && !leads_to(own, patch, edit) {
            return refuse(
                "made a patch that does not lead to the state that it left; this is a bug in conflux".into(),
            );
        }
        Ok(Ok(Some(Action::of_trusted_mutation(&json, called.room()))))
    }

    /// Applies the action of a mutation, without entering JavaScript. An empty patch creates no room.
    pub(super) fn apply_patch(&mut self, action: &Action) -> Result<(), Failure> {
        if action.is_only_result() {
            return Ok(());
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
        applied.map_err(|error| failed(format!("the mutation {name} cannot be applied: {error}")))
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
        let done = work(self).map(|done| {
            done?;
            self.state.restore_schedule(schedule).map_err(|error| failed(format!("{name} {error}")))
        });
        if !matches!(done, Ok(Ok(()))) {
            self.state = before;
        }
        done
    }
}

/// Adds the operations that make `edit` to a room's state `own`, and give it `schedule`.
fn compare(own: &Tree, edit: &Edit, schedule: Option<&Tree>, patch: &mut Patch) -> Result<(), TooLarge> {
    edit.diff(&own.without_schedule(), patch)?;
    match (own.schedule(), schedule) {
        (Some(before), Some(after)) => patch.at(SCHEDULE, |patch| before.diff(after, patch)),
        (Some(_), None) => patch.remove(SCHEDULE),
        (None, Some(after)) => patch.add(SCHEDULE, after),
        (None, None) => Ok(()),
    }
}

/// Returns whether a patch changes a room's state `own` as `edit` does, including the order of keys.
fn leads_to(own: &Tree, patch: &str, edit: &Edit) -> bool {
    let mut state = own.without_schedule();
    edit.apply(&mut state);
    let mut patched = own.clone();
    patched.apply_patch(patch).is_ok() && patched.without_schedule().has_same_json(&state)
}

fn decided(action: Result<Option<Action>, Failure>) -> (ScriptDecision, usize) {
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
