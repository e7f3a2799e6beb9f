//! Lists and filters the retained calls.

use std::fmt;
use std::time::Duration;

use conflux_core::audit::{AuditRecord, AuditedMethod};
use conflux_core::mutation::EDIT;
use conflux_core::{Container, DecidedCall, Failure, Header, Index, Payload, RoomName, Verdict, parts};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::base::failures::FailureId;
use crate::base::function_runs::FunctionName;
use crate::base::json::json;
use crate::calls::failure_id::{failure_id, is_reported};
use crate::disk::history::segment::{BatchKey, HistoryPoint};
use crate::node::handle::OWN_SESSION;
use crate::replica::rooms::{changes_room, is_transition};
use crate::timeline::answer::{CallOutcome, CallResult, CallSource, LogPage, LoggedCall, TimelineError};
use crate::timeline::outline::escaped;
use crate::timeline::past::{Past, key_of};
use crate::timeline::query::{LogQuery, check_limit, check_room, invalid};

/// One page ends after this time or size, so that a rare filter or large actions cannot occupy the node.
const TIME_MAX: Duration = Duration::from_millis(250);
const BYTES_MAX: usize = 8 << 20;

/// The position of a call in the log: its batch, and the position of its record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct CallId(BatchKey, u64);

impl CallId {
    /// Returns the id that follows all calls of a batch.
    fn after(batch: BatchKey) -> CallId {
        CallId(batch, u32::MAX.into())
    }

    fn parse(name: &str, text: Option<&String>) -> Result<Option<CallId>, TimelineError> {
        let Some(text) = text else { return Ok(None) };
        match text.splitn(4, '-').map(|part| u64::from_str_radix(part, 16).ok()).collect::<Option<Vec<_>>>().as_deref()
        {
            Some(&[elapsed_ns, term, counter, position]) => {
                Ok(Some(CallId(BatchKey { elapsed_ns, term, counter }, position)))
            }
            _ => Err(TimelineError::Invalid(format!(
                "{name} is {text:.80}, which is not the id of a call: pass `id`, `next` or `end` from an earlier answer"
            ))),
        }
    }
}

impl fmt::Display for CallId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CallId(BatchKey { elapsed_ns, term, counter }, position) = self;
        write!(f, "{elapsed_ns:x}-{term:x}-{counter:x}-{position:x}")
    }
}

impl CallResult {
    pub(super) fn new(outcome: CallOutcome, reason: Option<String>) -> CallResult {
        CallResult { outcome, action: None, reason, rejection: None }
    }

    pub(super) fn failed(failure: &Failure) -> CallResult {
        CallResult::new(CallOutcome::Failed, Some(conflux_core::reason::shown(failure).to_string()))
    }

    pub(super) fn rejected(rejection: &(impl Payload + fmt::Display)) -> CallResult {
        CallResult {
            rejection: Some(json(rejection)),
            ..CallResult::new(CallOutcome::Rejected, Some(rejection.to_string()))
        }
    }

    pub(super) fn of_action<C: Container>(container: &C, action: &C::Action) -> CallResult {
        CallResult::of_json(json(action), container.rooms().is_some())
    }

    fn of_json(mut action: Value, has_room: bool) -> CallResult {
        if has_room {
            if let Some(inner) = action.get_mut("action") {
                action = inner.take();
            } else if let Some(parts) = action.get_mut("parts") {
                action = json!({"parts": parts.take()});
            } else if let Some(key) =
                ["removed", "replaced", "asleep", "loaded"].into_iter().find(|key| action.get(key).is_some())
            {
                action = json!({key: true});
            }
        }
        CallResult { action: Some(action), ..CallResult::new(CallOutcome::Action, None) }
    }
}

/// Creates an entry without the parts that only an audit record has.
pub(super) fn entry(header: &Header, position: usize, index: Index, node: &str, result: CallResult) -> LoggedCall {
    LoggedCall {
        id: CallId(HistoryPoint::new(header.id, header.stamps, index).key, position as u64).to_string(),
        index,
        time_ms: header.stamps.time_ms,
        node: node.into(),
        room: None,
        from: None,
        parts: None,
        source: None,
        method: None,
        args: None,
        caller: None,
        claims: None,
        duration_us: None,
        console: Vec::new(),
        failure_id: None,
        function: None,
        result,
    }
}

/// Returns the room of a method or an action. The encoding shows it, so the code of that time is not needed.
fn room_in(payload: &impl Payload) -> Option<RoomName> {
    let mut bytes = Vec::new();
    payload.encode(&mut bytes).ok()?;
    RoomName::of_encoded(&bytes)
}

/// Returns the id that a failure of the call has. A backup does not name the sessions, so only a request id gives one there.
fn failure_id_of<C: Container>(call: &DecidedCall<'_, C>) -> Option<FailureId> {
    let is_known = call.request_id.is_some() || !call.session.node.is_empty();
    is_known.then(|| failure_id(call.session, call.number, call.request_id))
}

fn is_of_leader<C: Container>(call: &DecidedCall<'_, C>) -> bool {
    call.session.number & OWN_SESSION != 0
}

/// Describes a call. Returns `None` for a retry.
pub(super) fn describe<C: Container>(header: &Header, call: &DecidedCall<'_, C>) -> Option<LoggedCall> {
    let mut room = None;
    let mut parts = None;
    let result = match call.verdict {
        Verdict::Repeated => return None,
        Verdict::Action(action) => {
            room = room_in(&**action);
            let action = json(&**action);
            parts = room.as_ref().and(action.get("parts")).cloned();
            CallResult::of_json(action, room.is_some())
        }
        Verdict::Nothing => CallResult::new(CallOutcome::Nothing, None),
        Verdict::Rejected(rejection) => CallResult::rejected(&**rejection),
        Verdict::Failed(failure) => CallResult::failed(failure),
        Verdict::Conflict => {
            CallResult::new(CallOutcome::Failed, Some("the request id was already used for a different call".into()))
        }
    };
    let mut logged = LoggedCall { parts, ..entry(header, call.position, call.index, &call.session.node, result) };
    // Only an operator makes edits, and only the action of a mutation has a name.
    if matches!(call.verdict, Verdict::Action(action) if action.call_name().as_deref() == Some(EDIT)) {
        logged.source = Some(CallSource::Operator);
        logged.method = Some(EDIT.into());
    }
    // A record with a method that this program no longer has counts as missing.
    if let Some(AuditRecord { requester, method }) = call.audit.and_then(|bytes| AuditRecord::decode(bytes).ok()) {
        let user = requester.caller();
        logged.source = Some(if user.is_some() { CallSource::User } else { CallSource::Operator });
        logged.caller = user.map(|user| user.id().into());
        match method {
            AuditedMethod::Whole(method) => {
                room = room_in(&method);
                (logged.method, logged.args) = C::Method::to_call(&method).ok().unzip();
                logged.claims = user.map(|user| Value::Object(user.claims().clone()));
            }
            AuditedMethod::Named(name, its_room) => {
                logged.method = Some(name);
                room = its_room;
            }
        }
    }
    if is_of_leader(call) {
        logged.source = Some(CallSource::Leader);
    }
    if let Verdict::Failed(failure) = call.verdict
        && (is_of_leader(call) || is_reported(failure))
    {
        logged.failure_id = failure_id_of(call);
    }
    Some(LoggedCall { room: room.map(|room| room.to_string()), ..logged })
}

/// Returns the name that the report of a failed call has.
fn failed_function<C: Container>(container: &C, call: &LoggedCall) -> Option<String> {
    let method = call.failure_id.and(call.method.as_deref())?;
    let room = call.room.as_deref().and_then(|room| RoomName::new(room).ok());
    Some(FunctionName::in_room(container, room.as_ref(), method).to_string())
}

/// Presents a call as the log of `room` shows it, if one part of its action is in that room.
pub(super) fn narrow(room: &str, mut call: LoggedCall) -> LoggedCall {
    let whole = call.result.action.as_ref().filter(|_| call.parts.is_some());
    if let Some(part) = whole.and_then(|whole| parts::part_in(whole, room)).cloned() {
        call.result.action = Some(part);
        call.from = call.room.replace(room.into()).filter(|from| from != room);
    }
    call
}

/// Returns the actions of a call that name a mutation: its own, or those of its parts.
fn mutations_of(call: &LoggedCall) -> Vec<&Value> {
    let actions = match call.parts.as_ref().and_then(Value::as_array) {
        Some(parts) => Vec::from_iter(parts.iter().map(|part| &part["action"])),
        None => Vec::from_iter(&call.result.action),
    };
    actions.into_iter().filter(|action| action["type"].is_string() && action["patch"].is_array()).collect()
}

/// Returns the id of a call's user, or else the name of its source.
fn shown_caller(call: &LoggedCall) -> Option<&str> {
    match call.source? {
        CallSource::User => call.caller.as_deref(),
        CallSource::Operator => Some("operator"),
        CallSource::Leader => Some("leader"),
    }
}

/// The calls that a query has selected so far.
pub(super) struct Selection<'a> {
    query: &'a LogQuery,
    /// The searched text in lower case, as it is and as JSON escapes it.
    search: Option<[String; 2]>,
    pub(super) calls: Vec<LoggedCall>,
    bytes: usize,
    pub(super) unrecorded: u64,
}

impl<'a> Selection<'a> {
    pub(super) fn new(query: &'a LogQuery) -> Self {
        let search = query.search.as_deref().map(str::to_lowercase).map(|text| [escaped(&text), text]);
        Selection { query, search, calls: Vec::new(), bytes: 0, unrecorded: 0 }
    }

    pub(super) fn offer(&mut self, mut call: LoggedCall) {
        let LogQuery { method, caller, caller_prefix, room, hides_arguments, .. } = self.query;
        if *hides_arguments {
            call.args = None;
            call.claims = None;
            call.console = Vec::new();
        }
        let is_recorded = call.method.is_some() || call.result.outcome == CallOutcome::Upgrade;
        let mut is_unknown = false;
        // The action of a mutation has its name, also if a timer has run it or the leader had no audit.
        let mutations = mutations_of(&call);
        let is_named = mutations.iter().any(|action| action["type"].as_str() == method.as_deref());
        if method.is_some() && !is_named && !is_recorded && !mutations.is_empty() {
            return;
        }
        let name = if is_named { method } else { &call.method };
        for (wanted, value) in [(method, name), (caller, &call.caller), (room, &call.room)] {
            match value {
                _ if wanted.is_none() || wanted == value => {}
                None if !is_recorded => is_unknown = true,
                _ => return,
            }
        }
        if let Some(prefix) = caller_prefix {
            match shown_caller(&call) {
                Some(shown) if shown.starts_with(prefix.as_str()) => {}
                None if !is_recorded => is_unknown = true,
                _ => return,
            }
        }
        if is_unknown {
            self.unrecorded += 1;
            return;
        }
        let values = [call.result.action.as_ref(), call.result.rejection.as_ref(), call.claims.as_ref()];
        let values = values.into_iter().flatten().chain(call.args.iter().flatten()).map(Value::to_string);
        let texts = [&call.method, &call.caller, &call.room, &call.result.reason].into_iter().flatten().cloned();
        let texts = texts.chain(call.failure_id.map(|id| id.to_string()));
        let text = values.chain(texts).fold(call.node.clone(), |all, part| all + "\n" + &part);
        if self.search.as_ref().is_none_or(|forms| {
            let text = text.to_lowercase();
            forms.iter().any(|form| text.contains(form))
        }) {
            self.bytes += text.len();
            self.calls.push(call);
        }
    }
}

impl<C: Container> Past<C> {
    pub(super) fn log(&mut self, query: &LogQuery) -> Result<LogPage, TimelineError> {
        let container = self.local.container();
        let limit = check_limit(query.limit, 10_000)?;
        if limit == 0 {
            return Err(invalid("limit is 0: ask for at least one call"));
        }
        check_room(&*container, query.room.as_deref())?;
        let after = CallId::parse("after", query.after.as_ref())?;
        let before = CallId::parse("before", query.before.as_ref())?;
        let end = CallId::after(self.local.recent_calls().end.key);
        // The selected calls are those after `low` and before `high`.
        let mut low = after.unwrap_or_default();
        let mut high = before.map_or(end, |before| before.min(end));
        let segments = self.segments();
        let index_max = query.index.unwrap_or(Index(u64::MAX));
        let begun = Instant::now();
        let mut selection = Selection::new(query);
        let sought: Option<FailureId> = query.search.as_deref().and_then(|text| text.parse().ok());
        let whole = (low, high);
        let mut more = false;
        let mut key = if query.oldest { low.0 } else { high.0 };
        'batches: loop {
            let changes = match query.oldest {
                true => self.batch_from(&segments, key)?.filter(|it| it.batch().header.base <= index_max),
                false => self.batch_up_to(&segments, key, index_max)?,
            };
            let Some(changes) = changes.filter(|it| (low.0..=high.0).contains(&key_of(it))) else { break };
            key = key_of(&changes);
            // `None` stands for an upgrade.
            let mut calls: Vec<_> = changes.calls().map(Some).chain(changes.is_upgrade().then_some(None)).collect();
            if !query.oldest {
                calls.reverse();
            }
            for call in calls {
                let (position, index) = call.as_ref().map_or((0, changes.last()), |call| (call.position, call.index));
                let id = CallId(key, position as u64);
                if id <= low || id >= high || index > index_max {
                    continue;
                }
                let is_late = (low, high) != whole && begun.elapsed() > TIME_MAX;
                if selection.calls.len() >= limit || selection.bytes > BYTES_MAX || is_late {
                    more = true;
                    break 'batches;
                }
                *if query.oldest { &mut low } else { &mut high } = id;
                let logged = match (&call, changes.batch().upgrade()) {
                    (Some(call), _) if is_candidate(&*container, query, call.verdict) => {
                        let notes =
                            self.core.node.activity.notes(changes.batch().header.id, position).unwrap_or_default();
                        let duration_us = notes.took.map(|took| took.as_micros() as u64);
                        let logged = describe(&changes.batch().header, call);
                        let mut logged = logged.map(|it| LoggedCall { duration_us, console: notes.lines, ..it });
                        // The log has a failed timer or step as the action that postpones it. Only its id shows the failure.
                        if let Some(logged) = &mut logged
                            && sought.is_some()
                            && is_of_leader(call)
                            && failure_id_of(call) == sought
                        {
                            logged.failure_id = sought;
                        }
                        if let Some(logged) = &mut logged {
                            logged.function = failed_function(&*container, logged);
                        }
                        match &query.room {
                            Some(room) => logged.map(|it| narrow(room, it)),
                            None => logged,
                        }
                    }
                    (None, Some(upgrade)) if !query.rejected => {
                        let result = CallResult::new(CallOutcome::Upgrade, Some(upgrade.note().to_string()));
                        Some(entry(&changes.batch().header, 0, index, upgrade.by(), result))
                    }
                    _ => None,
                };
                if let Some(logged) = logged {
                    selection.offer(logged);
                }
            }
            let Some(next) = key.step(query.oldest) else { break };
            key = next;
        }
        let Selection { mut calls, unrecorded, .. } = selection;
        let (next, searched) = match (query.oldest, more) {
            (true, true) => (Some(low), (whole.0, low)),
            (true, false) if before.is_none() && query.index.is_none() => (Some(low.max(end)), whole),
            (true, false) => (Some(low), whole),
            (false, true) => (Some(high), (high, whole.1)),
            (false, false) => (None, whole),
        };
        if !query.oldest {
            calls.reverse();
        }
        let in_memory = self.local.recent_calls().places();
        let held = segments.iter().map(|segment| (segment.head.start, segment.end)).chain([in_memory]).collect();
        let (low, high) = searched;
        let missed = has_hole(held, low, high, after.is_some(), index_max);
        let next = next.map(|id| id.to_string());
        let end = end.max(whole.0).to_string();
        Ok(LogPage { calls, more, next, end, missed, unrecorded, history: self.reach() })
    }
}

/// Applies the conditions that need no JSON.
fn is_candidate<C: Container>(container: &C, query: &LogQuery, verdict: &Verdict<C>) -> bool {
    match verdict {
        Verdict::Action(_) | Verdict::Nothing if query.rejected => false,
        Verdict::Action(action) => container.rooms().zip(query.room.as_deref()).is_none_or(|(rooms, wanted)| {
            let is_called = rooms.room_of_action(action).is_some_and(|room| **room == *wanted);
            (is_called && !is_transition(container, action)) || changes_room(container, action, wanted)
        }),
        _ => true,
    }
}

/// Returns whether calls between `low` and `high`, up to `index_max`, may be outside all `held` ranges. Without
/// `has_start`, the search begins where the oldest range does.
fn has_hole(
    mut held: Vec<(HistoryPoint, HistoryPoint)>,
    mut low: CallId,
    high: CallId,
    has_start: bool,
    index_max: Index,
) -> bool {
    held.sort_unstable_by_key(|(start, _)| start.key);
    if !has_start {
        low = low.max(CallId::after(held[0].0.key));
    }
    for (start, end) in held {
        if CallId::after(start.key) <= low {
            if end.index > index_max {
                return false;
            }
            low = low.max(CallId::after(end.key));
        }
    }
    low < high
}
