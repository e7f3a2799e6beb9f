//! The `Container` implementation, which runs each function as a job on the JavaScript thread.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use conflux::laps::Lap;
use conflux::lookups::AwakeRooms;
use conflux::reach::{self, MethodSeed};
use conflux::runtime::{Derived, Judgement, Reader, Runtime, RuntimeRef, Submission, ViewValue};
use conflux::sleep::{PutState, Saved, Transition};
use conflux::tables::Replacements;
use conflux::{
    Agenda, Agendas, BatchContext, Bookmark, Call, CallError, Caller, Container, Context, Decided, Decision, Digest,
    Failure, Index, Origin, Payload, PayloadError, Random, RandomKey, Reduction, Reject, Requester, RoomAccess,
    RoomKind, RoomName, Shape, Table, Users, ViewError, Viewer, Wake, long, on_copy, room_kind,
};
use conflux_script::{Action, Method};
use imbl::OrdSet;
use serde_json::Value;

use crate::answers::{agenda, decision, failure, note_failure, record_laps};
use crate::barrier;
use crate::job_queue::Ended;
use crate::program::{JsEdition, JsProgram, Rules};
use crate::state::{JsState, room_json};

/// One version of a container whose methods and reducer are JavaScript closures of the application.
#[derive(Clone)]
pub(crate) struct JsContainer {
    program: Arc<JsProgram>,
    /// The position of this code version in `JsProgram::editions`.
    edition: usize,
}

/// The length of the hash that `changes.js` appends to an action's JSON, with one space or tab for each bit. It is a
/// hash of the state change that the action made on the leader.
const CHANGE_HASH_BITS: usize = 16;

/// Encodes a string as JSON.
pub(crate) fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("a string can be written to memory")
}

impl JsContainer {
    /// Creates the container for the application's current code, as opposed to its earlier versions.
    pub(crate) fn new(program: Arc<JsProgram>) -> JsContainer {
        JsContainer { program, edition: 0 }
    }

    pub(crate) fn program(&self) -> &JsProgram {
        &self.program
    }

    /// Returns the position of this code version in `JsProgram::editions`.
    pub(crate) fn position(&self) -> usize {
        self.edition
    }

    fn about(&self) -> &JsEdition {
        &self.program.editions[self.edition]
    }

    fn find(&self, is_it: impl Fn(&JsEdition) -> bool) -> Option<JsContainer> {
        Some(JsContainer { program: self.program.clone(), edition: self.program.editions.iter().position(is_it)? })
    }

    /// Runs the named job on the JavaScript thread with this code version, and waits for its answer. `arguments` are
    /// items of a JSON array.
    fn ask(&self, job: &str, arguments: std::fmt::Arguments<'_>) -> Result<String, Ended> {
        self.program.queue.ask(|jobs, ticket| {
            let _ = write!(jobs, "[\"{job}\",{},{},{ticket},{arguments}]", self.program.node, self.edition);
        })
    }

    /// Like [`ask`](Self::ask), for a job whose answer is empty on success and an error message otherwise.
    fn attempt(&self, job: &str, arguments: std::fmt::Arguments<'_>) -> Result<(), Failure> {
        let message = self.ask(job, arguments).unwrap_or_else(|Ended| "the thread of JavaScript has ended".into());
        if message.is_empty() { Ok(()) } else { Err(Failure { message, at: None }) }
    }

    /// Migrates a state of another version. `from` is the position of that version in `JsProgram::editions`, or -1 if the
    /// program lacks it.
    fn convert(&self, from: isize, version: u32, state: &mut JsState, is_trial: bool) -> Result<(), Failure> {
        let mut next = state.successor();
        self.attempt("migrate", format_args!("{},{},{from},{version},{is_trial}", state.number(), next.number()))?;
        if !self.about().kinds.is_empty() {
            // `sortRoom` may have renamed rooms.
            next.read_rooms().map_err(|error| Failure { message: error.to_string(), at: None })?;
        }
        *state = next;
        Ok(())
    }

    /// Returns the rules for users of the `nth` kind, or of a container without kinds.
    fn users_of(&self, nth: usize) -> Users<JsState, Method> {
        // JavaScript fails a method that this edition lacks, and says which version has it.
        let container = self.clone();
        let mut users = Users::new(move |method: &Method| {
            !method.is_removal() && container.about().rules[nth].internal.iter().all(|name| name != method.name())
        });
        let Rules { views, signals, audience, declared, .. } = &self.about().rules[nth];
        let selects = || declared.iter().flat_map(|it| &it.selects);
        let readers = views
            .iter()
            .map(|name| (Reader::View, &**name))
            .chain(signals.iter().map(|name| (Reader::Signal, &**name)))
            .chain(selects().map(|(name, _)| (Reader::Select, &**name)));
        for (reader, name) in readers.chain(audience.then_some((Reader::Audience, ""))) {
            let container = self.clone();
            let own = name.to_owned();
            users = users.reader(reader, name, move |state, viewer, arguments| {
                container.view(reader, &own, state, viewer, arguments).map(ViewValue::Text)
            });
        }
        selects().fold(users, |users, (name, select)| users.with_sql(name, select.clone()))
    }

    /// Runs a view, a signal or the audience. The answer has the microseconds that it ran and a space, then 1 or 0 for whether it read the user,
    /// one letter for the kind, and JSON. The other rooms that it has read follow, each on a line of its own.
    fn view(
        &self,
        reader: Reader,
        name: &str,
        state: &JsState,
        viewer: &Viewer<'_>,
        arguments: &[Value],
    ) -> Result<String, ViewError> {
        barrier::trigger("viewing");
        let name = format!("{reader} {name}");
        let call = Method::from_call(name.trim_end(), arguments.to_vec())
            .map_err(|error| ViewError::failed(error.to_string()))?;
        let room = room_json(viewer.room_or_stand_in());
        let name = quoted(name.trim_end());
        let user = user_json(viewer.peek());
        let begun = Instant::now();
        let answer = self.ask("view", format_args!("{},{room},{name},{},{user}", state.number(), call.arguments()));
        let answer = answer.map_err(|Ended| ViewError::failed("the JavaScript thread has ended"))?;
        let (micros, answer) = answer.split_once(' ').unwrap_or_default();
        if let Ok(micros) = micros.parse() {
            conflux::long::waited(begun.elapsed().saturating_sub(Duration::from_micros(micros)));
        }
        let mut lines = answer.split('\n');
        let answer = lines.next().unwrap_or_default();
        viewer.record_rooms(lines.filter_map(|room| RoomName::new(room).ok()).collect());
        if !answer.starts_with('0') {
            let _ = viewer.caller();
        }
        match answer.get(1..).and_then(|rest| rest.split_at_checked(1)) {
            Some(("V", json)) => Ok(json.to_owned()),
            Some(("R", json)) => Err(match serde_json::from_str(json) {
                Ok(rejection) => ViewError::Rejected(rejection),
                Err(error) => {
                    ViewError::failed(format!("the rejection cannot be read back as it was written: {error}"))
                }
            }),
            Some((_, json)) => {
                viewer.record_reason(conflux::reason::Reason::in_json(json));
                note_failure(0, None, json);
                Err(ViewError::Failed(failure(json)))
            }
            None => Err(ViewError::failed("the reducer failed here")),
        }
    }
}

/// Encodes a user as a JSON object with `caller` and `claims`.
fn user_json(caller: &Caller) -> String {
    format!(r#"{{"caller":{},"claims":{}}}"#, quoted(caller.id()), caller.claims_json())
}

/// Encodes the party that requested a call: `null` for an operator, a user, or the id of the effect that it completes.
fn requester_json(requester: &Requester) -> String {
    match requester {
        Requester::Operator => "null".to_owned(),
        Requester::User(caller) => user_json(caller),
        Requester::Effect(id) => quoted(id),
    }
}

/// Returns four JSON array items for each call: the calling node, the room, the method's name (`null` for the removal of
/// the room), and the arguments.
fn calls_json(calls: &[Submission<Method>]) -> String {
    let mut json = String::new();
    for Submission { method, origin, .. } in calls {
        let comma = if json.is_empty() { "" } else { "," };
        let _ = write!(json, "{comma}{},{},", quoted(origin.node()), room_json(method.room()));
        if method.is_removal() {
            json.push_str("null,[]");
        } else {
            let _ = write!(json, "{},{}", quoted(method.name()), method.arguments());
        }
    }
    json
}

/// Returns the JSON of an action without its room, or `null` for a removal, a sleep or a load.
pub(crate) fn action_json(action: &Action) -> &str {
    if action.json().is_empty() { "null" } else { action.json() }
}

/// Like [`action_json`], but returns the parts of an action that has some: an array with the change hash, the room and the
/// action of each.
pub(crate) fn event_json(action: &Action) -> Cow<'_, str> {
    let part = |part: &Action| {
        let (json, change_hash) = split_hash(part);
        format!("[{change_hash},{},{json}]", room_json(part.room()))
    };
    match action.parts() {
        [] => split_hash(action).0.into(),
        parts => format!("[{}]", Vec::from_iter(parts.iter().map(part)).join(",")).into(),
    }
}

/// Returns the number that stands in place of a change hash for an action without one, as `replica.js` reads it.
pub(crate) fn kind_number(action: &Action) -> i32 {
    match action.transition() {
        Some(Transition::Put { state: PutState::Removed, .. }) => -1,
        Some(Transition::Put { .. }) => -6,
        Some(Transition::Load { .. }) => -3,
        Some(Transition::Sleep(_)) => -2,
        None if action.is_mutation() => -5,
        None if action.parts().is_empty() => -1,
        None => -4,
    }
}

/// Returns an action's JSON, and the hash of its state change on the leader or else its [`kind_number`].
fn split_hash(action: &Action) -> (&str, i32) {
    let json = action_json(action).trim_end();
    let bits = &action_json(action).as_bytes()[json.len()..];
    match bits.len() {
        CHANGE_HASH_BITS if action.parts().is_empty() => {
            (json, bits.iter().fold(0, |change_hash, bit| change_hash << 1 | i32::from(*bit == b'\t')))
        }
        _ => (json, kind_number(action)),
    }
}

/// Formats a source of randomness as a JSON string: a seed in decimal, or a key as 64 hex digits.
fn seed_json(seed: u64, key: Option<RandomKey>) -> String {
    let Some(RandomKey(key)) = key else { return format!("\"{seed}\"") };
    let [first, second] = [&key[..16], &key[16..]].map(|half| u128::from_be_bytes(half.try_into().expect("16 bytes")));
    format!("\"{first:032x}{second:032x}\"")
}

/// Formats a batch's timestamps, followed by its source of randomness.
fn clocks(batch: &BatchContext) -> String {
    let time = batch.stamps.time_ms;
    let elapsed = batch.stamps.elapsed.as_millis();
    format!("{time},{elapsed},{}", seed_json(batch.seed, RandomKey::in_scope(batch.seed)))
}

/// Returns the entries of a JSON object with the seed and the position of each call that keeps those of an earlier run.
fn kept_seeds_json() -> String {
    let entry = |(at, MethodSeed { seed, key, nth })| format!("\"{at}\":[{},{nth}]", seed_json(seed, key));
    Vec::from_iter(reach::kept_seeds().into_iter().map(entry)).join(",")
}

/// Appends six JSON array items for each action: its index, its position in the batch, the calling node, the hash of
/// its state change on the leader (or its [`kind_number`]), its room, and its [`event_json`]. For a load, that is
/// the text of the room's state.
fn write_actions(jobs: &mut String, actions: &[Reduction<'_, Action>]) {
    for (place, Reduction { action, index, nth, session, .. }) in actions.iter().enumerate() {
        let loaded =
            action.transition().and_then(Transition::loaded).map(|bytes| quoted(&String::from_utf8_lossy(bytes)));
        let json = loaded.map_or_else(|| event_json(action), Cow::Owned);
        let change_hash = split_hash(action).1;
        let comma = if place == 0 { "" } else { "," };
        let origin = quoted(&session.node);
        let room = room_json(action.room());
        let _ = write!(jobs, "{comma}{index},{nth},{origin},{change_hash},{room},{json}");
    }
}

/// How long the leader pauses between attempts to run a batch once the JavaScript thread has ended. It retries until
/// the node is closed.
const PAUSE: Duration = Duration::from_millis(10);

/// A thread that rebuilds a past state waits for JavaScript after this many actions. Jobs run in order, so a long replay
/// would otherwise delay the node's own calls until its end.
const REPLAYED_MAX: usize = 64;

/// Only writing and reading rooms waits for the JavaScript thread.
impl RoomAccess<JsState, Method, Action> for JsContainer {
    fn kinds(&self) -> &[RoomKind] {
        &self.about().kinds
    }

    fn method_of_kind(&self, room: &RoomName, name: &str, arguments: Vec<Value>) -> Result<Method, CallError> {
        room_kind::position_of_call(self.kinds(), room, name)?;
        Ok(Method::from_call(name, arguments)?.in_room(room))
    }

    fn room_of_method<'a>(&self, method: &'a Method) -> Option<&'a RoomName> {
        method.room()
    }

    fn room_of_action<'a>(&self, action: &'a Action) -> Option<&'a RoomName> {
        action.room()
    }

    fn rooms_of_parts<'a>(&self, action: &'a Action) -> Vec<&'a RoomName> {
        action.rooms_of_parts()
    }

    fn is_only_result(&self, action: &Action) -> bool {
        action.is_only_result()
    }

    fn in_room(&self, room: &RoomName, method: Method) -> Method {
        method.in_room(room)
    }

    fn removal(&self, room: &RoomName) -> Method {
        Method::removal(room)
    }

    fn count(&self, state: &JsState) -> usize {
        state.rooms().map_or(0, |rooms| rooms.len())
    }

    fn contains(&self, state: &JsState, room: &RoomName) -> bool {
        state.rooms().is_some_and(|rooms| rooms.contains(room))
    }

    fn names(&self, state: &JsState) -> Vec<RoomName> {
        state.rooms().into_iter().flatten().cloned().collect()
    }

    fn invariant_in(&self, _: &JsState, _: &RoomName) -> Option<Result<(), String>> {
        None
    }

    fn invariant_of_all(&self, state: &JsState) -> Result<(), String> {
        self.attempt("invariantOfAll", format_args!("{}", state.number())).map_err(|failure| failure.message)
    }

    fn levels_in(&self, _: &JsState, _: &RoomName, _: usize) -> Option<usize> {
        None
    }

    fn write_room(&self, state: &JsState, room: &RoomName, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        conflux::addressing::check_room(self, Some(room)).map_err(PayloadError::new)?;
        text.extend_from_slice(state.text(true, Some(room))?.as_bytes());
        Ok(())
    }

    fn save_room(&self, state: &JsState, room: &RoomName) -> Result<Vec<u8>, PayloadError> {
        conflux::addressing::check_room(self, Some(room)).map_err(PayloadError::new)?;
        Ok(state.text(false, Some(room))?.into_bytes())
    }

    fn state_of(&self, _: &JsState, rooms: &Saved) -> Result<JsState, PayloadError> {
        let entries = rooms.iter().map(|(room, bytes)| format!("{}:{}", quoted(room), String::from_utf8_lossy(bytes)));
        let mut bytes = Vec::new();
        conflux::room_access::mark_saved(&mut bytes, true)?;
        bytes.extend(format!("{{{}}}", Vec::from_iter(entries).join(",")).into_bytes());
        self.restore(&mut &*bytes)
    }

    fn export_room(&self, state: &JsState, room: &RoomName, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        text.extend(self.save_room(state, room)?);
        Ok(())
    }

    fn convert_export(&self, state: &JsState, room: &RoomName, version: u32) -> Option<Result<JsState, Failure>> {
        let has_version = |edition: &JsEdition| match room_kind::find(&edition.kinds, Some(room)) {
            Some(kind) => kind.version == version,
            None => edition.kinds.is_empty() && edition.version == version,
        };
        // A program has several editions of each version, so `other_version` may be one of the running version.
        let earlier = self.find(has_version).filter(|_| !has_version(self.about()))?;
        let read =
            self.save_room(state, room).and_then(|saved| earlier.state_of(state, &[(room.clone(), saved.into())]));
        let read = read.map_err(|error| Failure { message: error.to_string(), at: None });
        Some(read.and_then(|mut state| self.take_over(&earlier, &mut state, true).map(|()| state)))
    }

    fn merged(&self, state: &JsState, more: &JsState) -> JsState {
        state.merged(more)
    }

    fn transition(&self, room: &RoomName, transition: Transition) -> Action {
        Action::of_transition(room, transition)
    }

    fn transition_of<'a>(&self, action: &'a Action) -> Option<&'a Transition> {
        action.transition()
    }
}

impl Agendas<JsState, Method> for JsContainer {
    fn agendas(
        &self,
        state: &JsState,
        rooms: &[Option<RoomName>],
        is_whole: bool,
        _: &[Option<Bookmark>],
    ) -> Vec<Agenda<Method>> {
        let has_hooks = if is_whole { self.about().has_agenda } else { self.about().has_wake };
        let mut answer = String::new();
        if has_hooks {
            let names = rooms.iter().map(|room| room_json(room.as_ref())).collect::<Vec<_>>().join(",");
            answer = self.ask("agendas", format_args!("{},[{names}],{is_whole}", state.number())).unwrap_or_default();
        }
        let mut lines = answer.split('\n');
        rooms
            .iter()
            .map(|room| agenda(&mut lines, room.as_ref(), &self.about().rules_in(room.as_ref()).internal))
            .collect()
    }

    fn is_effect_open(&self, state: &JsState, method: &Method, id: &Arc<str>) -> bool {
        let agendas = self.agendas(state, &[method.room().cloned()], true, &[]);
        agendas.into_iter().flat_map(|agenda| agenda.effects).flatten().any(|effect| effect.id == *id)
    }
}

impl Runtime<Self> for JsContainer {
    fn decide_calls(&self, state: &mut JsState, batch: &BatchContext, calls: Vec<Submission<Method>>) -> Decided<Self> {
        let mut next = state.successor();
        let from = state.number();
        let to = next.number();
        let base = batch.base.0;
        let requesters = calls.iter().map(|call| requester_json(&call.requester)).collect::<Vec<_>>().join(",");
        let clocks = clocks(batch);
        let written = calls_json(&calls);
        let is_copy = on_copy::is_active();
        let kept = kept_seeds_json();
        let arguments = format_args!("{from},{to},{base},{clocks},{{{kept}}},[{written}],[{requesters}],{is_copy}");
        let reply = self.ask("decide", arguments);
        let Ok(reply) = reply else {
            // Decide nothing: any decision would be committed as if the application's functions had made it.
            long::goes_on();
            std::thread::sleep(PAUSE);
            return Decided { decisions: Vec::new(), damaged: true };
        };
        barrier::trigger("deciding");
        let mut decided = Decided::with_capacity(calls.len());
        let mut lines = reply.lines();
        // The first line is `whole`, followed by the time of each call. After one tab each, it has the lines that they have
        // logged, the rooms that they have reached, and their failures.
        let times = lines.next().and_then(|line| line.strip_prefix("whole"));
        decided.damaged = times.is_none();
        let (times, logged) = times.and_then(|rest| rest.split_once('\t')).unwrap_or_default();
        let (logged, reached) = logged.split_once('\t').unwrap_or_default();
        let (reached, failures) = reached.split_once('\t').unwrap_or_default();
        record_laps((0..).map(Lap::Call), times);
        for (nth, function, line) in
            serde_json::from_str::<Vec<(usize, Option<String>, String)>>(failures).unwrap_or_default()
        {
            match line.strip_prefix('F') {
                Some(json) => note_failure(nth, function, json),
                None => conflux::failure_notes::add_rejection(nth, function.unwrap_or_default()),
            }
        }
        for (nth, room) in serde_json::from_str::<Vec<(usize, String)>>(reached).unwrap_or_default() {
            if let Ok(room) = &RoomName::new(&room) {
                reach::note(nth, room);
            }
        }
        for (nth, line) in serde_json::from_str::<Vec<(usize, String)>>(logged).unwrap_or_default() {
            conflux::laps::log(Some(nth), &line);
        }
        for (line, Submission { method, .. }) in lines.zip(&calls) {
            let decision = decision(line, method.room());
            if let Decision::Action(action) = &decision {
                next.note(action);
            }
            decided.decisions.push(decision);
        }
        *state = next;
        decided
    }

    fn for_history(&self, version: u32, code: Digest) -> Option<JsContainer> {
        self.find(|edition| (edition.version, edition.code) == (version, code)).filter(|it| it.edition != self.edition)
    }

    fn judge(&self, state: &JsState, method: Method, context: &Context<'_>) -> Judgement<Self> {
        Derived(self).judge(state, method, context)
    }

    fn fingerprint(&self, method: &Method) -> Result<Digest, PayloadError> {
        method.digest()
    }

    fn shape(&self) -> Shape {
        Shape::of::<Self>()
    }

    fn ignored_version(&self) -> Option<u32> {
        None
    }

    fn has_mutations(&self) -> bool {
        self.about().has_mutations
    }

    fn rows(
        &self,
        earlier: Option<&JsState>,
        state: &JsState,
        rooms: &[Option<RoomName>],
        tables: &[&Table],
    ) -> Replacements {
        let fields = |table: &Table| Value::from_iter(table.fields.iter().map(|(name, _)| &**name));
        let tables = Value::from_iter(tables.iter().map(|table| serde_json::json!([table.path, fields(table)])));
        let rooms = Vec::from_iter(rooms.iter().map(|room| room_json(room.as_ref()))).join(",");
        let states = Value::from_iter([state].into_iter().chain(earlier).map(JsState::number));
        let answer = self.ask("rows", format_args!("{states},[{rooms}],{tables}"));
        let answer = answer.unwrap_or_else(|Ended| "the JavaScript thread has ended".into());
        // Any other answer says why the state cannot be read.
        conflux::plain_json::from_str(&answer).map_err(|error| Failure {
            message: match answer.as_bytes() {
                [] => "the reducer failed here".into(),
                [b'[', ..] => error.to_string(),
                _ => answer.clone(),
            },
            at: None,
        })
    }

    fn awake_rooms(&self, _: &JsState) -> Option<Arc<dyn AwakeRooms>> {
        None
    }
}

impl Container for JsContainer {
    type State = JsState;
    type Method = Method;
    type Action = Action;
    type Rejection = Reject;

    fn initial(&self) -> JsState {
        let JsProgram { queue, node, .. } = &*self.program;
        let edition = self.edition;
        let state = JsState::to_come(queue, self.program.has_rooms.then(OrdSet::new));
        queue.post(|jobs| jobs.push_str(&format!("[\"initial\",{node},{edition},{}]", state.number())));
        state
    }

    /// # Panics
    /// Panics if the method fails. [`decide_batch`](Container::decide_batch) returns a failure instead.
    fn decide(&self, state: &JsState, method: Method, context: &Context<'_>) -> Result<Option<Action>, Reject> {
        // The call runs as a batch of one with a fixed seed, so it does not draw from the randomness of `context`.
        let batch = BatchContext {
            base: Index(context.index().0 - 1),
            stamps: conflux::Stamps { time_ms: context.time_ms(), elapsed: context.elapsed() },
            seed: 0,
        };
        let call = Submission { method, origin: context.origin(), requester: context.caller().cloned().into() };
        let decided = self.decide_calls(&mut state.clone(), &batch, vec![call]);
        match decided.decisions.into_iter().next() {
            Some(Decision::Action(action)) => Ok(Some(action)),
            Some(Decision::Nothing) => Ok(None),
            Some(Decision::Rejected(rejection)) => Err(rejection),
            Some(Decision::Failed(failure)) => panic!("{failure}"),
            None => panic!("the call was not decided"),
        }
    }

    fn reduce(&self, state: &mut JsState, action: &Action, context: &Context<'_>) {
        let batch = BatchContext {
            base: Index(context.index().0 - 1),
            stamps: conflux::Stamps { time_ms: context.time_ms(), elapsed: context.elapsed() },
            seed: 0,
        };
        let Origin { session, number } = context.origin();
        let reduction = Reduction { action, index: context.index(), nth: 0, session: &session, number };
        self.reduce_batch(state, &batch, &[reduction]).unwrap_or_else(|failure| panic!("{failure}"));
    }

    fn version(&self) -> u32 {
        self.about().version
    }

    fn code(&self) -> Digest {
        self.about().code
    }

    fn edition(&self) -> Option<Arc<[u8]>> {
        (!self.about().is_legacy).then(|| self.about().name().into())
    }

    fn of_edition(&self, name: &[u8]) -> Result<JsContainer, String> {
        self.find(|edition| edition.name() == name).ok_or_else(|| {
            let name = String::from_utf8_lossy(&name[..name.len().min(80)]);
            format!("this program lacks the code {name:?}: start it with the same source")
        })
    }

    fn other_version(&self) -> Option<JsContainer> {
        self.find(|edition| edition.code != self.code())
    }

    /// # Panics
    /// Panics if the application's `migrate` fails.
    fn migrate(&self, from_version: u32, state: &mut JsState) {
        self.convert(-1, from_version, state, true).unwrap_or_else(|failure| std::panic::panic_any(failure));
    }

    fn take_over(&self, before: &JsContainer, state: &mut JsState, is_trial: bool) -> Result<(), Failure> {
        self.convert(before.edition.cast_signed(), before.version(), state, is_trial)
    }

    /// # Panics
    /// Panics if the application's `wake` fails.
    fn wake(&self, state: &JsState) -> Option<Wake<Method>> {
        if self.program.has_rooms {
            return None;
        }
        self.agendas(state, &[None], false, &[]).pop()?.wake.unwrap_or_else(|failure| std::panic::panic_any(failure))
    }

    fn rooms(&self) -> Option<&dyn RoomAccess<JsState, Method, Action>> {
        if self.program.has_rooms { Some(self) } else { None }
    }

    fn runtime(&self) -> RuntimeRef<'_, Self> {
        RuntimeRef::Own(self)
    }

    fn tables(&self) -> Vec<Table> {
        let JsEdition { rules, kinds, .. } = self.about();
        let tables = rules.iter().enumerate().flat_map(|(nth, rules)| {
            let tables = rules.declared.iter().flat_map(|it| it.tables.clone());
            tables.map(move |table| table.of_kind(kinds.get(nth).map(|kind| kind.name.as_str())))
        });
        tables.collect()
    }

    fn users(&self) -> Users<JsState, Method> {
        match self.kinds() {
            [] => self.users_of(0),
            kinds => Users::of_kinds(kinds, (0..kinds.len()).map(|nth| self.users_of(nth)).collect(), Method::room),
        }
    }

    fn invariant(&self, state: &JsState) -> Result<(), String> {
        self.attempt("invariant", format_args!("{}", state.number())).map_err(|failure| failure.message)
    }

    fn may_take_long(&self) -> bool {
        true
    }

    fn tells_when_long(&self) -> bool {
        true
    }

    fn copies_at_once(&self) -> bool {
        true
    }

    fn methods(&self) -> Vec<String> {
        self.program.methods.clone()
    }

    fn method(&self, name: &str, arguments: Vec<Value>) -> Result<Method, CallError> {
        if self.program.methods.iter().any(|method| method == name) {
            return Method::from_call(name, arguments);
        }
        Err(CallError::unknown_method(name, self.methods()))
    }

    fn sample(&self, _: &mut Random) -> Result<Option<Method>, String> {
        Err("random calls cannot be generated for a container that runs inside Node".into())
    }

    fn restore(&self, input: &mut dyn Read) -> Result<JsState, PayloadError> {
        let mut bytes = Vec::new();
        input.read_to_end(&mut bytes).map_err(PayloadError::new)?;
        let (state, json) = JsState::to_restore(&self.program.queue, &bytes, self.program.has_rooms)?;
        let restored = self.attempt("restore", format_args!("{},{}", state.number(), quoted(json)));
        restored.map(|()| state).map_err(PayloadError::new)
    }

    fn decide_batch(&self, state: &mut JsState, batch: &BatchContext, calls: Vec<Call<Method>>) -> Decided<Self> {
        self.decide_calls(state, batch, calls.into_iter().map(Submission::from).collect())
    }

    /// Queues a job without waiting for it, which is safe because only the JavaScript thread reads states. A failure
    /// on a copy does not affect the node, and is returned when the copy is read.
    fn reduce_batch(
        &self,
        state: &mut JsState,
        batch: &BatchContext,
        actions: &[Reduction<'_, Action>],
    ) -> Result<(), Failure> {
        barrier::trigger("applying");
        if let Some(failure) = self.program.failed.get() {
            return Err(failure);
        }
        let mut next = state.successor();
        for reduction in actions.iter() {
            next.note(reduction.action);
        }
        let is_copy = on_copy::is_active();
        self.program.queue.post_for_later(|jobs| {
            let job = if is_copy { "replay" } else { "reduce" };
            let node = self.program.node;
            let from = state.number();
            let to = next.number();
            let _ = write!(jobs, "[\"{job}\",{node},{},{from},{to},{},[", self.edition, clocks(batch));
            write_actions(jobs, actions);
            jobs.push_str("]]");
        });
        let count = actions.len();
        if is_copy && self.program.replayed.fetch_add(count, Ordering::Relaxed) % REPLAYED_MAX + count >= REPLAYED_MAX {
            let _ = self.program.queue.ask(|jobs, ticket| jobs.push_str(&format!("[\"flush\",{ticket}]")));
        }
        *state = next;
        Ok(())
    }

    fn try_reduce(
        &self,
        state: &mut JsState,
        batch: &BatchContext,
        action: &Reduction<'_, Action>,
    ) -> Result<(), Failure> {
        let mut next = state.successor();
        let mut written = String::new();
        next.note(action.action);
        write_actions(&mut written, std::slice::from_ref(action));
        self.attempt("try", format_args!("{},{},{},[{written}]", state.number(), next.number(), clocks(batch)))?;
        *state = next;
        Ok(())
    }
}
