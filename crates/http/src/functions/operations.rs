//! The operations that server functions ask of their node: calls, queries, states, lists of rooms, SQL, signals and reports.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use conflux::activity::EventKind;
use conflux::failures::FailureId;
use conflux::pages::{Account, PageQueryError, Pages, Query, QueryRun, Unlimited};
use conflux::reason::Reason;
use conflux::room_access::{HAS_NO_ROOMS, NEEDS_ROOM};
use conflux::room_kind;
use conflux::runtime::Reader;
use conflux::tables::SqlLane;
use conflux::{
    CallError, Caller, EffectCall, EffectError, JsonNode, JsonOutcome, JsonPerform, Publisher, RoomName, SIGNAL_LIFE,
    SqlError, ViewError,
};
use futures_core::future::BoxFuture;
use futures_util::FutureExt;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use crate::functions::failure_hook::FailureHook;
use crate::functions::first_rooms::{self, FirstRoom};
use crate::functions::thrown::Thrown;
use crate::functions::trials;

/// The number of names that one operation lists.
const ROOMS_PER_PAGE: usize = 1000;

/// The largest result of a statement. The answer must fit into one frame.
const ROWS_BYTES_MAX: usize = 4 << 20;

/// An operation, as `server-context.js` writes it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Operation {
    verb: Verb,
    room: Option<String>,
    #[serde(default)]
    name: String,
    #[serde(default)]
    args: Vec<Value>,
    /// `None` is the operator.
    user: Option<User>,
    request_id: Option<String>,
    /// The timeout of a call, the life of a signal, or the move of a clock, in milliseconds.
    ms: Option<u64>,
    /// The attempt that sends a signal or parts.
    attempt: Option<u64>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Verb {
    Perform,
    Query,
    /// Like `Query`, for the function of a signal and for its audience. Only tests ask for these.
    Signal,
    Audience,
    /// Like `Perform` for a user, but as a dry run. Only tests ask for it, and for the `Names` of all methods and views.
    Try,
    Names,
    State,
    /// Lists the rooms with the prefix `name` that follow the name in `args`.
    Rooms,
    /// Runs the statement `name`, with the parameters in the object that `args` has.
    Sql,
    /// Like `Sql`, for the adapter of the accounts.
    AccountsSql,
    Publish,
    /// Commits the parts in `args` for an attempt.
    Progress,
    /// Moves the clock of a test.
    Advance,
    /// Creates the rooms in `args`, with which a test begins.
    FirstRooms,
    /// Starts the job that `args` has. Only tests ask for it.
    Each,
    /// Waits for a while until `onFailure` has a report to take.
    AwaitReport,
    /// Returns the next report for `onFailure`, or `null`.
    TakeReport,
    /// A call of `onFailure` has ended.
    EndReport,
    /// The process is about to exit because of the error in `args`.
    Crash,
    /// Performs the edit that `args` has. Only the node of a test allows it.
    Edit,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct User {
    caller: String,
    claims: Map<String, Value>,
    /// The address of the request that the user has made. It pays for the operation.
    address: Option<IpAddr>,
}

/// The result of one attempt, as `effects.js` writes it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum Attempted {
    Result(Value),
    /// The message for the container, and the error for the report.
    Permanent(String, Option<Thrown>),
    /// The same, and the requested pause in milliseconds.
    Retry(String, Option<Thrown>, Option<u64>),
}

/// Parses the JSON with which JavaScript ends an attempt.
///
/// # Errors
/// Returns the error that the function has thrown.
pub fn result_of_attempt(json: &str) -> Result<Value, EffectError> {
    let (error, thrown) = match conflux::plain_json::from_str(json) {
        Ok(Attempted::Result(value)) => return Ok(value),
        Ok(Attempted::Permanent(why, thrown)) => (EffectError::permanent(why), thrown),
        Ok(Attempted::Retry(why, thrown, None)) => (EffectError::retry(why), thrown),
        Ok(Attempted::Retry(why, thrown, Some(ms))) => {
            (EffectError::retry_after(why, Duration::from_millis(ms)), thrown)
        }
        Err(error) => (EffectError::permanent(format!("the result of the function cannot be read: {error}")), None),
    };
    Err(match thrown {
        Some(Thrown { message, stack }) => error.thrown_as(message, stack),
        None => error,
    })
}

/// The users' port, whose addresses pay for the operations that their requests cause.
pub(crate) trait Payers: Send + Sync {
    /// Returns the pages with which queries take turns.
    fn pages(&self) -> &Arc<Pages>;

    /// Returns the hash by which the leader knows an address.
    fn source(&self, address: IpAddr) -> u64;

    /// Returns the account of a user's query. Without an address, the user pays.
    fn account(self: Arc<Self>, address: Option<IpAddr>, user: Caller) -> Arc<dyn Account>;
}

/// Runs the operations of one node's functions.
#[derive(Default)]
pub struct Operations {
    attempts: Mutex<HashMap<u64, EffectCall>>,
    publisher: OnceLock<Publisher>,
    payers: Mutex<Option<Weak<dyn Payers>>>,
    /// The pages of the running queries, if the node has no users' port.
    own_pages: Mutex<Weak<Pages>>,
    advance: OnceLock<Advance>,
    /// The progress of `onFailure`.
    pub failure_hook: Arc<FailureHook>,
}

/// Moves the clock of a test by a number of milliseconds. Resolves with a report, or with why the node has stopped.
type Advance = Box<dyn Fn(u64) -> BoxFuture<'static, Result<Value, String>> + Send + Sync>;

/// An attempt whose function may publish signals. Dropping it records the attempt for the devtools.
pub struct Attempt<'a> {
    operations: &'a Operations,
    node: Option<Arc<dyn JsonNode>>,
    /// Identifies the attempt in this process.
    pub number: u64,
    call: EffectCall,
    begun: Instant,
    error: Option<String>,
}

impl Attempt<'_> {
    /// Returns the JSON array of the attempt's number, kind, arguments and context.
    #[must_use]
    pub fn description(&self) -> String {
        let Attempt { number, call, .. } = self;
        let context = json!({"id": call.id(), "key": call.key(), "room": call.room().map(|room| &**room), "attempt": call.attempt(), "takesParts": call.takes_parts()});
        format!("[{number},{},{},{context}]", json!(call.kind()), call.arguments_json())
    }

    /// Ends the attempt with its result.
    ///
    /// # Errors
    /// Returns the error of `result`.
    pub fn end(mut self, result: Result<Value, EffectError>) -> Result<Value, EffectError> {
        self.error = result.as_ref().err().map(ToString::to_string);
        result
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        self.operations.attempts().remove(&self.number);
        let call = &self.call;
        let error = self.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
        let room = call.room().map(|room| format!(" in {room}")).unwrap_or_default();
        let text = format!("{}{room}, attempt {}{error}", call.kind(), call.attempt());
        if let Some(users) = self.node.as_ref().and_then(|node| node.users()) {
            users.activity().record(EventKind::Effect, text, Some(self.begun.elapsed()), self.error.is_some());
        }
    }
}

/// Returns the JSON of an operation's error.
pub(super) fn failure(code: &str, message: &str) -> String {
    json!({"code": code, "message": message}).to_string()
}

fn invalid(error: impl ToString) -> String {
    failure("invalid", &error.to_string())
}

/// `has_no_kind` says whether the room of the call has an unknown kind.
fn invalid_call(error: &CallError, has_no_kind: bool) -> String {
    match error {
        CallError::UnknownMethod { .. } => failure("unknown_method", &error.to_string()),
        _ if has_no_kind => {
            json!({"code": "invalid", "message": error.to_string(), "reason": Reason::UnknownKind}).to_string()
        }
        _ => invalid(error),
    }
}

fn value(json: &str) -> String {
    format!(r#"{{"value":{json}}}"#)
}

impl Operations {
    fn attempts(&self) -> MutexGuard<'_, HashMap<u64, EffectCall>> {
        self.attempts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_payers(&self, payers: &Arc<impl Payers + 'static>) {
        *self.payers.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::downgrade(payers) as Weak<dyn Payers>);
    }

    /// Sets the function that moves the clock of a test. Later calls have no effect.
    pub fn set_test_clock(&self, advance: Advance) {
        self.advance.get_or_init(|| advance);
    }

    /// Returns the pages of `node`: those of the users' port, if it has one.
    fn pages(&self, node: &Arc<dyn JsonNode>, payers: Option<&dyn Payers>) -> Arc<Pages> {
        let mut own = self.own_pages.lock().unwrap_or_else(PoisonError::into_inner);
        let mut known = payers.map(|payers| payers.pages().clone()).into_iter().chain(own.upgrade());
        known.find(|pages| pages.node_id() == node.id()).unwrap_or_else(|| {
            let pages = Arc::new(Pages::new(node.clone()));
            *own = Arc::downgrade(&pages);
            pages
        })
    }

    /// Registers an attempt. `node` gets its record for the devtools.
    pub fn begin(&self, call: EffectCall, node: Option<Arc<dyn JsonNode>>) -> Attempt<'_> {
        static ATTEMPTS: AtomicU64 = AtomicU64::new(0);
        let number = ATTEMPTS.fetch_add(1, Ordering::Relaxed);
        self.attempts().insert(number, call.clone());
        let error = Some("it ran out of time, or the node stopped leading".into());
        Attempt { operations: self, node, number, call, begun: Instant::now(), error }
    }

    /// Starts an operation. The answer is the JSON of `{value}`, or of `{code, message}` and further fields.
    pub fn run(&self, node: &Arc<dyn JsonNode>, operation: &[u8]) -> BoxFuture<'static, String> {
        self.start(node, operation).unwrap_or_else(|answer| std::future::ready(answer).boxed())
    }

    /// Returns the answer as the error if it is known at once.
    fn start(&self, node: &Arc<dyn JsonNode>, operation: &[u8]) -> Result<BoxFuture<'static, String>, String> {
        let Operation { verb, room, name, args, user, request_id, ms, attempt } =
            conflux::plain_json::from_slice(operation).map_err(invalid)?;
        let users = node.users().ok_or_else(|| invalid("this node has no server functions"))?;
        let room = room.as_deref().map(RoomName::new).transpose().map_err(invalid)?;
        let time = ms.map(Duration::from_millis);
        let payers = self.payers.lock().unwrap_or_else(PoisonError::into_inner).as_ref().and_then(Weak::upgrade);
        let address = user.as_ref().and_then(|user| user.address);
        let caller =
            user.map(|user| Caller::new(&user.caller)?.with_claims(&user.claims)).transpose().map_err(invalid)?;
        let needs_room = || match verb {
            Verb::Advance
            | Verb::FirstRooms
            | Verb::Rooms
            | Verb::Sql
            | Verb::AccountsSql
            | Verb::Names
            | Verb::Progress
            | Verb::AwaitReport
            | Verb::TakeReport
            | Verb::EndReport
            | Verb::Crash => false,
            Verb::Query => users.needs_room(&name),
            _ => users.has_rooms(),
        };
        let scoped = match &room {
            Some(room) => node.in_room(room).ok_or_else(|| invalid(HAS_NO_ROOMS))?,
            None if needs_room() => return Err(invalid(NEEDS_ROOM)),
            None => node.clone(),
        };
        match verb {
            Verb::Perform => {
                let node = match &caller {
                    Some(caller) => scoped.as_caller(caller).ok_or_else(|| invalid("this node has no users"))?,
                    None => scoped,
                };
                let options = JsonPerform { timeout: time, request_id };
                let source = payers.zip(address).map(|(payers, address)| payers.source(address));
                let node = node.unordered(source).unwrap_or(node);
                let outcome = node.perform(&name, args, options);
                let has_no_kind = || room_kind::is_unknown(&node.kinds(), room.as_ref());
                Ok(outcome.map_err(|error| invalid_call(&error, has_no_kind()))?.map(answer_of).boxed())
            }
            Verb::Query | Verb::Signal | Verb::Audience => {
                let reader = match verb {
                    Verb::Signal => Reader::Signal,
                    Verb::Audience => Reader::Audience,
                    _ => Reader::View,
                };
                let caller = caller.ok_or_else(|| invalid("a query needs a user"))?;
                let account = payers.clone().map(|payers| payers.account(address, caller.clone()));
                let pages = self.pages(node, payers.as_deref());
                let account = account.unwrap_or(Arc::new(Unlimited));
                let unavailable = |error: PageQueryError| failure("unavailable", &error.to_string());
                let result = async move { pages.query(Query { room, reader, name, caller, args }, account).await };
                Ok(result.map(move |result| result.map_or_else(unavailable, answer_of_query)).boxed())
            }
            Verb::Try => {
                let caller = caller.ok_or_else(|| invalid("a trial needs a user"))?;
                Ok(read(node.clone(), move |node| {
                    value(&json!(trials::try_call(node, room.as_ref(), &caller, name, args)).to_string())
                }))
            }
            Verb::Names => Err(value(&trials::names(&**node).to_string())),
            Verb::State => Ok(read(scoped, |node| {
                if let Err(why) = node.check_state() {
                    return failure("unavailable", &why);
                }
                let mut json = Vec::new();
                node.writable_state(false).1.write(&mut json);
                value(&String::from_utf8_lossy(&json))
            })),
            Verb::Rooms => Ok(read(scoped, move |node| {
                match node.list_rooms(&name, args.first().and_then(Value::as_str).unwrap_or_default(), ROOMS_PER_PAGE) {
                    Ok(Some(page)) => {
                        let rooms = Vec::from_iter(page.rooms.iter().map(|room| &**room));
                        value(&json!({"rooms": rooms, "more": page.more}).to_string())
                    }
                    Ok(None) => invalid(HAS_NO_ROOMS),
                    Err(error) => failure("unavailable", &error.to_string()),
                }
            })),
            Verb::Sql | Verb::AccountsSql => {
                let lane = if matches!(verb, Verb::Sql) { SqlLane::Reports } else { SqlLane::Accounts };
                let node = node.clone();
                let tables = users.tables().clone();
                let params = args.first().and_then(Value::as_object).cloned().unwrap_or_default();
                let rows = async move {
                    node.linearizable_index().await.map_err(|error| SqlError::Unavailable(error.to_string()))?;
                    tables.sql_in(lane, name, params).await
                };
                let answer = rows.map(|rows| match rows {
                    Ok(rows) => match json!(rows).to_string() {
                        json if json.len() <= ROWS_BYTES_MAX => value(&json),
                        _ => invalid(format!("the result exceeds {} MiB: add a limit", ROWS_BYTES_MAX >> 20)),
                    },
                    Err(SqlError::Unavailable(why)) => failure("unavailable", &why),
                    Err(error) => invalid(error),
                });
                Ok(answer.boxed())
            }
            Verb::Advance => {
                let advance = self.advance.get().ok_or_else(|| invalid("this node has the real clock"))?;
                let report = advance(ms.unwrap_or_default());
                Ok(report.map(|it| it.map_or_else(|why| failure("closed", &why), |it| value(&it.to_string()))).boxed())
            }
            Verb::FirstRooms | Verb::Each if !users.has_rooms() => Err(invalid(HAS_NO_ROOMS)),
            Verb::FirstRooms => {
                let rooms: Vec<FirstRoom> = conflux::plain_json::from_value(Value::Array(args)).map_err(invalid)?;
                let findings = async move { first_rooms::create(&*scoped, &rooms).await };
                Ok(findings.map(|it| it.map_or_else(invalid, |it| value(&json!(it).to_string()))).boxed())
            }
            Verb::Each => {
                let job =
                    conflux::plain_json::from_value(args.into_iter().next().unwrap_or_default()).map_err(invalid)?;
                let started = node.repairs().ok_or_else(|| invalid("this node has no jobs"))?.start_job(job);
                Ok(started.map(|it| it.map_or_else(invalid, |id| value(&json!(id).to_string()))).boxed())
            }
            Verb::AwaitReport => Ok(await_report(scoped, self.failure_hook.clone()).boxed()),
            Verb::TakeReport => Err(value(&json!(self.failure_hook.take(&users.activity().failures)).to_string())),
            Verb::EndReport => {
                self.failure_hook.end_call();
                Err(value("null"))
            }
            Verb::Crash => {
                let error = conflux::plain_json::from_value(args.into_iter().next().unwrap_or_default());
                self.failure_hook.set_fatal_error(error.map_err(invalid)?);
                Err(value("null"))
            }
            Verb::Edit if self.advance.get().is_none() => {
                Err(invalid("`edit` works only in the test of a script: pass `start` the name of a file"))
            }
            Verb::Edit => {
                let edit =
                    conflux::plain_json::from_value(args.into_iter().next().unwrap_or_default()).map_err(invalid)?;
                let outcome = node.repairs().ok_or_else(|| invalid("this node has no edits"))?.edit(edit);
                Ok(outcome.map(|it| it.map_or_else(invalid, answer_of)).boxed())
            }
            Verb::Progress => {
                let call = attempt.and_then(|attempt| self.attempts().get(&attempt).cloned());
                let call = call.ok_or_else(|| failure("failed", "the attempt has ended"))?;
                let answer = async move {
                    match call.progress(args).await {
                        Ok(()) => value("null"),
                        Err(error) if error.is_permanent() => failure("rejected", &error.to_string()),
                        Err(error) => failure("failed", &error.to_string()),
                    }
                };
                Ok(answer.boxed())
            }
            Verb::Publish => {
                let signal = args.first().unwrap_or(&Value::Null);
                let published = match attempt.map(|attempt| self.attempts().get(&attempt).cloned()) {
                    Some(Some(call)) => call.publish(&name, signal),
                    // The attempt has ended, and its signals with it.
                    Some(None) => Ok(()),
                    None => {
                        let publisher = self.publisher.get_or_init(|| Publisher::new(users.signals().clone(), None));
                        publisher.publish(room.as_ref(), &name, signal, time.unwrap_or(SIGNAL_LIFE))
                    }
                };
                Err(published.map_or_else(invalid, |()| value("null")))
            }
        }
    }
}

async fn await_report(node: Arc<dyn JsonNode>, hook: Arc<FailureHook>) -> String {
    let Some(activity) = node.users().map(|users| users.activity()) else {
        return invalid("this node has no server functions");
    };
    hook.wait_for_report(&activity.failures).await;
    value("null")
}

/// Reads a state that includes every call that has ended at any node.
fn read(
    node: Arc<dyn JsonNode>,
    read: impl FnOnce(&dyn JsonNode) -> String + Send + 'static,
) -> BoxFuture<'static, String> {
    let answer = async move {
        node.linearizable_index().await.map_err(|error| error.to_string())?;
        tokio::task::spawn_blocking(move || read(&*node)).await.map_err(|error| error.to_string())
    };
    answer.map(|answer| answer.unwrap_or_else(|why| failure("unavailable", &why))).boxed()
}

fn answer_of_query(run: QueryRun) -> String {
    match run.value {
        Ok(result) => value(&result.json()),
        Err(ViewError::Rejected(rejection)) => rejected(&rejection.message, rejection.data.as_ref()),
        Err(ViewError::Failed(error)) => failed(&error, run.reason, run.failure_id),
        Err(error) => failure("failed", &error.to_string()),
    }
}

fn failed(error: &conflux::Failure, reason: Option<Reason>, id: Option<FailureId>) -> String {
    let mut answer = json!({"code": "failed", "message": error.to_string()});
    if let Some(reason) = reason {
        answer["reason"] = json!(reason);
    }
    if let Some(id) = id {
        answer["id"] = json!(id);
    }
    answer.to_string()
}

fn rejected(message: &str, data: Option<&Value>) -> String {
    data.map_or_else(
        || failure("rejected", message),
        |data| json!({"code": "rejected", "message": message, "data": data}).to_string(),
    )
}

fn answer_of(mut outcome: JsonOutcome) -> String {
    let result = outcome.take_result().and_then(|result| result.value);
    match outcome {
        // An answer without a value resolves with `undefined`.
        JsonOutcome::Committed { .. } => result.map_or_else(|| "{}".into(), |result| value(&result.to_string())),
        JsonOutcome::Rejected { message, rejection, .. } => rejected(&message, rejection.get("data")),
        JsonOutcome::Failed(error, id) => failed(&error, Reason::of_logged(&error.message), id),
        JsonOutcome::NeverProposed(why) => {
            let mut answer = why.fields();
            answer["code"] = "never_proposed".into();
            answer["message"] = format!("the call was not performed: {why}").into();
            answer.to_string()
        }
        JsonOutcome::Conflict { .. } => failure("conflict", "the request id was already used for a different call"),
        JsonOutcome::Forgotten => {
            failure("forgotten", "this request id was used before, and its outcome is no longer known")
        }
        JsonOutcome::Unknown { .. }
        | JsonOutcome::NotVisible { .. }
        | JsonOutcome::Undecided { .. }
        | JsonOutcome::Closed { .. } => {
            failure("unknown", "the call has no answer, and may still take effect: repeat it with the same requestId")
        }
    }
}
