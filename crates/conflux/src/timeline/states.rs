//! Runs the container's code on copies of past states: edits, watched paths, views and dry runs.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::level::at_level;
use conflux_core::lookups::with_reader;
use conflux_core::reach;
use conflux_core::room_access::changed_rooms;
use conflux_core::runtime::{LiveRun, Liveness, Reader, Submission, ViewValue};
use conflux_core::{
    BatchContext, BatchId, Call, CallNumber, Caller, Committed, Container, Decision, FORMAT_LEVEL, Index, Origin,
    Payload, Requester, RoomName, SessionId, SharedAction, ViewError, panics,
};
use serde_json::Value;
use tokio::time::Instant;

use crate::replica::rooms::{self, edit_method, is_transition, method_in, room_too_large, state_text, too_many_rooms};
use crate::tables::SelectRequest;
use crate::timeline::answer::{
    CallOutcome, CallResult, DryRun, FailedAction, TimelineError, Viewed, Watched, WatchedChange,
};
use crate::timeline::lookups::without_lookups;
use crate::timeline::outline::{Document, differences, shown};
use crate::timeline::past::{Past, Point, advance};
use crate::timeline::query::{DryRunQuery, Edit, Moment, ViewQuery, WatchQuery, check_caller, check_room, invalid};

/// The time limit for replaying the actions after an edit.
const WHAT_IF_TIME_MAX: Duration = Duration::from_secs(10);
const SLOW_FAILURE: Duration = Duration::from_millis(400);
const FAILED_MAX: usize = 100;

/// The search for changes to a watched value returns after this time, or this many changes.
const WATCH_TIME_MAX: Duration = Duration::from_millis(250);
const WATCH_CHANGES_MAX: usize = 1000;

/// The state that a [`Moment`] names.
pub(super) struct Resolved<C: Container> {
    pub(super) point: Point<C>,
    pub(super) room: Option<RoomName>,
    pub(super) failed: Vec<FailedAction>,
}

/// Returns the rooms that an action changes. A container without rooms has the only room `None`.
fn rooms_changed_by<C: Container>(container: &C, action: &Committed<C>) -> Vec<Option<RoomName>> {
    container.rooms().map_or(vec![None], |rooms| changed_rooms(rooms, &action.action).cloned().map(Some).collect())
}

/// Returns the JSON text of a state, or of one room.
fn text_of<C: Container>(container: &C, state: &C::State, room: Option<&RoomName>) -> Result<String, TimelineError> {
    state_text(container, state, room)
        .map_err(|error| TimelineError::Failed(format!("the state cannot be written as JSON: {error}")))
}

/// The result of a call and, if it has an action, the state after it and the rooms of its parts.
type DecisionOnCopy<S> = (CallResult, Option<(S, Vec<RoomName>)>);

/// Runs a method on a copy of `state`, as the leader would. Also returns the other rooms that it has reached.
pub(super) fn decide<C: Container>(
    container: &C,
    state: &C::State,
    context: &BatchContext,
    Call { method, origin }: Call<C::Method>,
    requester: Requester,
) -> (DecisionOnCopy<C::State>, Vec<RoomName>) {
    if let Some(Err(failure)) = requester.caller().map(|_| container.users().allows(&method)) {
        return ((CallResult::failed(&failure), None), Vec::new());
    }
    let mut state = state.clone();
    let calls = vec![Submission { method, origin, requester }];
    let (decided, reached) = reach::collect(|| container.runtime().decide_calls(&mut state, context, calls));
    let mut after = None;
    let result = match decided.decisions.first() {
        Some(Decision::Action(action)) => {
            let parts = container.rooms().into_iter().flat_map(|rooms| rooms.rooms_of_parts(action));
            after = Some((state, parts.cloned().collect()));
            CallResult::of_action(container, action)
        }
        Some(Decision::Nothing) => CallResult::new(CallOutcome::Nothing, None),
        Some(Decision::Rejected(rejection)) => CallResult::rejected(rejection),
        Some(Decision::Failed(failure)) => CallResult::failed(failure),
        None => CallResult::new(CallOutcome::Failed, Some("the container has stopped".into())),
    };
    ((result, after), reached.into_iter().map(|(_, room)| room).collect())
}

impl<C: Container> Past<C> {
    pub(super) fn resolve(&mut self, at: &Moment) -> Result<Resolved<C>, TimelineError> {
        let room = check_room(&*self.local.container(), at.room.as_deref())?;
        let index = at.index.unwrap_or_else(|| self.local.published.index());
        // An edit of a later action does not affect this state.
        let mut edits: Vec<&Edit> = at.what_if.iter().filter(|edit| edit.index <= index).collect();
        edits.sort_by_key(|edit| edit.index);
        if let Some([edit, _]) = edits.windows(2).find(|pair| pair[0].index == pair[1].index) {
            return Err(invalid(format!("the action at {} is edited twice", edit.index)));
        }
        let (point, failed) = if edits.is_empty() {
            let point = if at.index.is_none() { self.present() } else { self.point(index)? };
            (self.with_room(point, room.as_ref())?, Vec::new())
        } else {
            self.edited(&edits, index, room.as_ref())?
        };
        Ok(Resolved { point, room, failed })
    }

    pub(super) fn text(&mut self, point: &Point<C>, room: Option<&RoomName>) -> Result<String, TimelineError> {
        // Inside Node, a failed replay shows only when its result is read.
        text_of(&*point.container, &point.state, room).inspect_err(|_| self.forget())
    }

    /// Replays the actions from the first edit up to `to`. No room goes to sleep, because its load would undo the edits.
    fn edited(
        &mut self,
        edits: &[&Edit],
        to: Index,
        room: Option<&RoomName>,
    ) -> Result<(Point<C>, Vec<FailedAction>), TimelineError> {
        let start = edits[0].index.0.checked_sub(1).ok_or_else(|| invalid("there is no action at index 0"))?;
        if to > self.local.published.index() {
            return Err(self.not_held(to));
        }
        let mut point = self.point(Index(start))?;
        let mut failed = Vec::new();
        let begun = Instant::now();
        let mut is_touched = false;
        let mut edited_rooms: Vec<Option<RoomName>> = Vec::new();
        while point.index < to {
            let actions = self.actions(point.index, to)?;
            if actions.is_empty() {
                let next = self.point(point.index.next())?.index;
                return Err(invalid(format!(
                    "an edit cannot be carried across the upgrade or gap at index {next}: look at an earlier state, or edit a later action"
                )));
            }
            for mut action in actions {
                point.index = action.index;
                point.stamps = action.stamps();
                is_touched |= !is_elsewhere(&*point.container, &action, room.map(|room| &**room));
                let transition = point.container.rooms().and_then(|rooms| {
                    let is_awake = rooms.contains(&point.state, rooms.room_of_action(&action.action)?);
                    let transition = rooms.transition_of(&action.action).filter(|transition| !transition.is_put())?;
                    Some(transition.loaded().is_some() && !is_awake)
                });
                let edit = edits.binary_search_by_key(&action.index, |edit| edit.index).map(|nth| &edits[nth].action);
                let changed = rooms_changed_by(&*point.container, &action);
                if edit.is_ok() {
                    edited_rooms.extend(changed);
                } else if action.action.patch_length().is_some() && changed.iter().any(|it| edited_rooms.contains(it)) {
                    return Err(invalid(format!(
                        "an edit cannot be carried across the mutation at index {}, because its patch was computed for the \
                         state without the edit: look at an earlier state, or edit a later action",
                        action.index
                    )));
                }
                match edit {
                    Ok(_) if transition.is_some() => {
                        return Err(invalid(format!(
                            "the action at {} only puts a room to sleep or loads it",
                            action.index
                        )));
                    }
                    Err(_) if transition == Some(false) => continue,
                    Ok(None) => continue,
                    Ok(Some(json)) => {
                        let edited = panics::caught("reading it", || action.action.with_json(json.clone()));
                        let unusable =
                            |why: String| invalid(format!("the action for index {} is invalid: {why}", point.index));
                        let edited =
                            edited.map_err(|it| unusable(it.to_string()))?.map_err(|it| unusable(it.to_string()))?;
                        action.action = SharedAction::new(edited);
                    }
                    Err(_) => {}
                }
                // A reducer that fails may leave its copy half changed.
                let mut next = C::State::clone(&point.state);
                let started = Instant::now();
                match action.try_reduce(&point.container, &mut next) {
                    Ok(()) => point.state = Arc::new(next),
                    // The reducer has hit its time limit, and real calls have waited for it.
                    Err(failure) if started.elapsed() > SLOW_FAILURE => {
                        return Err(invalid(format!(
                            "after the edit, the action at {} fails: {failure}",
                            action.index
                        )));
                    }
                    Err(failure) if failed.len() < FAILED_MAX => {
                        failed.push(FailedAction { index: action.index, reason: failure.to_string() });
                    }
                    Err(_) => {}
                }
                if begun.elapsed() > WHAT_IF_TIME_MAX {
                    let reached = point.index;
                    return Err(invalid(format!(
                        "replaying after the edit reached only index {reached} in {WHAT_IF_TIME_MAX:?}: look at an earlier state"
                    )));
                }
            }
        }
        Ok((self.with_room(point, room.filter(|_| !is_touched))?, failed))
    }

    pub(super) fn watch(&mut self, query: &WatchQuery) -> Result<Watched, TimelineError> {
        let room = check_room(&*self.local.container(), query.room.as_deref())?;
        let last = self.local.published.index();
        let to = query.to.unwrap_or(last);
        if to > last || query.from > to {
            let reversed = || invalid(format!("from is {}, which is after to, {to}", query.from));
            return Err(if to.max(query.from) > last { self.not_held(to.max(query.from)) } else { reversed() });
        }
        let full_path: Vec<String> = room.iter().map(ToString::to_string).chain(query.path.iter().cloned()).collect();
        // Only actions in this room can change the value.
        let scope = full_path.first().map(String::as_str);
        let value_of = |Point { container, state, .. }: &Point<C>| {
            let exists = container.rooms().zip(room.as_ref()).is_none_or(|(rooms, room)| rooms.contains(state, room));
            if let Some(value) = state.json_at(&full_path).filter(|_| exists) {
                return Ok(value.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()));
            }
            let mut document = Document::new(text_of(&**container, state, room.as_ref())?);
            Ok(document.find(&query.path).map(|range| document.text[range].to_owned()))
        };
        let mut point = self.point(query.from)?;
        let scope_room = scope.and_then(|name| RoomName::new(name).ok());
        let first = self.with_room(point.clone(), scope_room.as_ref())?;
        let mut value = value_of(&first)?;
        let mut changes = Vec::new();
        let begun = Instant::now();
        drop(first);
        let mut actions = Vec::new().into_iter();
        while point.index < to
            && changes.len() < WATCH_CHANGES_MAX
            && (point.index == query.from || begun.elapsed() < WATCH_TIME_MAX)
        {
            if actions.as_slice().is_empty() {
                actions = self.actions(point.index, to)?.into_iter();
            }
            let after = match actions.next() {
                Some(action) => {
                    advance(&mut point, std::slice::from_ref(&action))?;
                    if is_elsewhere(&*point.container, &action, scope)
                        || (scope.is_some() && is_transition(&*point.container, &action.action))
                    {
                        continue;
                    }
                    value_of(&point)?
                }
                None => match self.point(point.index.next()) {
                    Ok(upgraded) => {
                        point = upgraded;
                        value_of(&self.with_room(point.clone(), scope_room.as_ref())?)?
                    }
                    // The next question starts at the gap, and gets the error.
                    Err(_) if point.index > query.from => break,
                    Err(error) => return Err(error),
                },
            };
            if after != value {
                let [before, now] = shown(value.as_deref(), after.as_deref());
                changes.push(WatchedChange { index: point.index, before, after: now });
                value = after;
            }
        }
        let until = point.index;
        self.keep(point);
        Ok(Watched { changes, until, history: self.reach() })
    }

    pub(super) fn view(&mut self, query: &ViewQuery) -> Result<Viewed, TimelineError> {
        let caller = check_caller(&query.caller, &query.claims)?;
        let Resolved { mut point, room, .. } = self.resolve(&query.at)?;
        let users = point.container.users();
        let is_select = users.has_select(room.as_ref(), &query.view);
        let needs_stand_in = is_select && room.is_none() && point.container.rooms().is_some();
        let stand_in = if needs_stand_in { users.stand_in(&query.view) } else { None };
        if stand_in.is_none() {
            rooms::check_room(&*point.container, room.as_ref()).map_err(invalid)?;
        }
        let room = room.or(stand_in);
        let reader = (if is_select { Reader::Select } else { Reader::View }, &*query.view);
        let value = self.reaching(&mut point, |point| {
            let LiveRun { value, rooms, .. } =
                users.run_live(room.as_ref(), reader, &point.state, &caller, &query.args, Liveness::Once);
            (value.map(ViewValue::into_json), rooms)
        })?;
        let (index, json) = match value {
            // The function of a select returns the parameters of its SQL.
            Ok(params) if is_select => {
                let request =
                    SelectRequest { room: room.as_ref(), name: &query.view, caller: &caller, params: &params };
                self.rows(query, &point, request)?
            }
            json => (point.index, json),
        };
        let (outcome, value, reason) = match json
            .and_then(|it| conflux_core::plain_json::from_str(&it).map_err(|it| ViewError::failed(it.to_string())))
        {
            Ok(value) => ("value", value, None),
            Err(ViewError::Rejected(rejection)) => ("rejected", Value::Null, Some(rejection.to_string())),
            Err(error) => ("failed", Value::Null, Some(error.to_string())),
        };
        Ok(Viewed { index, outcome: outcome.into(), value, reason, history: self.reach() })
    }

    pub(super) fn dry_run(&mut self, query: &DryRunQuery) -> Result<DryRun, TimelineError> {
        let caller = query.caller.as_ref().map(|id| check_caller(id, &query.claims)).transpose()?;
        if caller.is_none() && !query.claims.is_empty() {
            return Err(invalid("claims belong to a user: also name the caller"));
        }
        let Resolved { point, room, .. } = self.resolve(&query.at)?;
        // Most calls make no lookup, and must not wait for the tables.
        if let Some(done) = without_lookups(|| self.dry_run_on(point.clone(), room.clone(), caller.clone(), query)) {
            return done;
        }
        let (reader, point) = self.tables_at(&query.at, point, room.as_ref())?;
        with_reader(reader, || self.dry_run_on(point, room, caller, query))
    }

    fn dry_run_on(
        &mut self,
        mut point: Point<C>,
        room: Option<RoomName>,
        caller: Option<Caller>,
        query: &DryRunQuery,
    ) -> Result<DryRun, TimelineError> {
        let index = point.index;
        let container = point.container.clone();
        // A cluster without a batch has no level yet.
        let is_new_cluster = self.local.store().head() == BatchId::ROOT;
        let level = if is_new_cluster { FORMAT_LEVEL } else { self.local.store().level() };
        // A test moves its clock without making a call.
        let test_clock = self.core.node.options.test_clock.as_ref().filter(|_| query.at.index.is_none());
        let stamps = test_clock.map_or(point.stamps, |clock| clock.stamps());
        let method = match query.is_edit {
            true => edit_method(&*container, room.as_ref(), query.args.clone()).map_err(invalid)?,
            false => method_in(&*container, room.as_ref(), &query.method, query.args.clone()).map_err(invalid)?,
        };
        let node = self.core.node.clone();
        let session = SessionId { node: node.me().name.clone(), incarnation: node.me().incarnation, number: 0 };
        let call = Call { method, origin: Origin { session, number: CallNumber(1) } };
        let context = BatchContext { base: index, stamps, seed: stamps.elapsed.as_nanos() as u64 };
        let awake = container.rooms().map_or(0, |rooms| rooms.count(&point.state));
        let (mut result, after) = self.reaching(&mut point, |point| {
            at_level(level, || decide(&*container, &point.state, &context, call.clone(), caller.clone().into()))
        })?;
        let parts = after.as_ref().map_or(&[][..], |(_, parts)| parts);
        let rooms_max = node.options.settings.rooms_max();
        let bytes_max = node.options.settings.room_bytes_max();
        let mut count = awake.saturating_add(node.published.news_now().rooms_asleep.try_into().unwrap_or(usize::MAX));
        let limited = room.iter().chain(parts.iter().filter(|it| Some(*it) != room.as_ref()));
        for room in limited.filter(|_| caller.is_some()) {
            let refusal = if container.rooms().is_some_and(|rooms| rooms.contains(&point.state, room)) {
                (text_of(&*container, &point.state, Some(room))?.len() > bytes_max)
                    .then(|| room_too_large(room, bytes_max))
            } else {
                count += 1;
                (count > rooms_max).then(|| too_many_rooms(rooms_max))
            };
            if refusal.is_some() {
                result = CallResult::new(CallOutcome::Failed, refusal);
                break;
            }
        }
        let text = |state: &C::State| {
            let entry =
                |room: &RoomName| Ok(format!("{}:{}", Value::from(&**room), text_of(&*container, state, Some(room))?));
            match parts {
                [] => text_of(&*container, state, room.as_ref()),
                _ => Ok(format!("{{{}}}", parts.iter().map(entry).collect::<Result<Vec<_>, _>>()?.join(","))),
            }
        };
        let differences = match &after {
            Some((after, _)) if result.outcome == CallOutcome::Action => {
                differences(&text(&point.state)?, &text(after)?)
            }
            _ => Vec::new(),
        };
        let changed_rooms = parts.iter().filter(|_| result.action.is_some()).map(ToString::to_string).collect();
        Ok(DryRun { index, result, differences, changed_rooms, history: self.reach() })
    }
}

/// Returns whether an action concerns only other rooms than `room`.
fn is_elsewhere<C: Container>(container: &C, action: &Committed<C>, room: Option<&str>) -> bool {
    container
        .rooms()
        .zip(room)
        .is_some_and(|(rooms, room)| changed_rooms(rooms, &action.action).all(|it| **it != *room))
}
