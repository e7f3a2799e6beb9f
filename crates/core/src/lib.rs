//! The rules of conflux, a replicated state container: what a batch is, when it may take effect, and what callers and
//! subscribers are guaranteed. This crate is pure: it has no clock, I/O, tasks or Raft engine, and receives all inputs
//! as arguments.
//!
//! Users implement [`Container`]. The leader makes a [`Fork`], a working copy of its committed [`Store`], and runs
//! calls on it to build batches, which become Raft log entries. Each [`Batch`] names its predecessor, and a store
//! applies it only directly after that predecessor. An action is therefore never applied to a state that its method did
//! not see, even if the Raft engine loses or reorders batches.
//!
//! ```
//! use std::sync::Arc;
//! use conflux_core::*;
//! # #[derive(Clone, serde::Serialize, serde::Deserialize)]
//! # enum Method { Add(u64) }
//! # struct Counter;
//! # impl Container for Counter {
//! #     type State = u64; type Method = Method; type Action = u64; type Rejection = Never;
//! #     fn initial(&self) -> u64 { 0 }
//! #     fn decide(&self, _: &u64, Method::Add(n): Method, _: &Context<'_>) -> Result<Option<u64>, Never> { Ok(Some(n)) }
//! #     fn reduce(&self, state: &mut u64, action: &u64, _: &Context<'_>) { *state += action }
//! # }
//! let mut store = Store::new(Arc::new(Counter));
//! let mut fork = Fork::new(store.clone(), 1, Incarnation(7), Retention::default());
//! let session = SessionId { node: "a".into(), incarnation: Incarnation(7), number: 1 };
//! let open = Request::Open { id: session.clone(), as_of: Default::default() };
//! let opened = fork.batch(1, Stamps::default(), 0, vec![open], false)?.expect("there is something to log");
//! let key = fork.store().sessions().key(&session).expect("it is open");
//! let call = Request::Call {
//!     session: key, number: CallNumber(1), floor: CallNumber(1), chosen: None, audit: None, method: Method::Add(5),
//! };
//! let added = fork.batch(2, Stamps::default(), 0, vec![call], false)?.expect("there is something to log");
//!
//! assert!(matches!(store.apply(&added, |_, _, _| {})?, Applied::Skipped), "its predecessor is missing");
//! store.apply(&opened, |_, _, _| {})?;
//! store.apply(&added, |_, _, _| {})?;
//! assert_eq!((**store.state(), store.index()), (5, Index(1)));
//! # Ok::<(), Halt>(())
//! ```

pub mod after;
mod api;
mod base;
mod leader;
mod log;
mod reflect;
mod rooms;
mod state;
mod value;

pub use api::container;
#[doc(hidden)]
pub use api::hints;
#[doc(hidden)]
pub use api::reason;
pub use api::reject;
#[doc(hidden)]
pub use api::room_access;
pub use api::shared;
pub use api::wake;
#[doc(hidden)]
pub use api::{addressing, conversion, room_kind, runtime, wrapper};
#[doc(hidden)]
pub use base::bugs;
pub use base::codec;
pub use base::context;
pub use base::digest;
pub use base::digits;
pub use base::ids;
pub use base::long;
#[doc(hidden)]
pub use base::on_copy;
#[doc(hidden)]
pub use base::overrun;
pub use base::panics;
pub use base::plain_json;
pub use base::text;
#[doc(hidden)]
pub use base::{failure_notes, mutation, parts, reach};
pub use leader::fork;
#[doc(hidden)]
pub use log::audit;
pub use log::batch;
pub use log::edition;
#[doc(hidden)]
pub use log::holds;
#[doc(hidden)]
pub use log::kept_tables;
pub use log::level;
pub use log::roster;
pub use log::shared_action;
pub use reflect::call;
pub use reflect::shape;
pub use state::history;
pub use state::outcome;
pub use state::session;
pub use state::snapshot;
pub use state::store;
#[doc(hidden)]
pub use state::time_jumps;
#[doc(hidden)]
pub use value::change_groups;
pub use value::difference;
#[doc(hidden)]
pub use value::json_patch;
pub use value::payload;

/// The parts of sleeping rooms that nodes and runtimes share.
#[doc(hidden)]
pub mod sleep {
    pub use crate::api::conversion::has_mutations;
    pub use crate::base::digest::Digester;
    pub use crate::base::pieces::{LargeRoom, PIECE_BYTES, Piece, PutState};
    pub use crate::base::transition::{Alarms, Clock, Due, Row, Transition};
    pub use crate::leader::trial::{BatchAttempt, Ran, Resize, TrialState, Tried};
    pub use crate::state::all_rooms::{
        AllRooms, COUNTED_MAX, Part, STEP, Saved, Sweep, converted, json_length, save_room, state_of, unreadable,
    };
    pub use crate::state::damage::{Gap, Patch};
    pub use crate::state::row_runs::InNameOrder;
    pub use crate::state::rows::{ColdRows, ROW_BYTES_MAX, RowChange, RowRuns, Stream, Totals, after, entries};
    pub use crate::state::sleeping::Sleeping;
    pub use crate::state::snapshot_rows::RowsHead;
}

/// The parts of tables that nodes and runtimes share.
#[doc(hidden)]
pub mod tables {
    pub use crate::api::sql_parts::{Switches, UnknownChoice};
    pub use crate::api::table_rows::{Entries, Replacement, Replacements, Row, replacements, set_room_ids};
    pub use crate::api::tables::{Column, Declared, UniqueColumns};
}

/// The parts of lookups that nodes and runtimes share.
#[doc(hidden)]
pub mod lookups {
    pub use crate::api::lookup::{COUNT_ROWS_MAX, FIND_BYTES_MAX, FIND_ROWS_MAX, IndexScan, LookupMistake, ValueRange};
    pub use crate::api::table_reader::{AwakeRooms, FoundRow, LookupError, Seeker, TableReader, with_reader};
    pub use crate::api::unique::{UniqueRule, broken_rule};
}

pub use after::After;
pub use api::agenda::Presence;
#[doc(hidden)]
pub use api::agenda::{Agenda, Agendas};
pub use api::container::{BatchContext, Call, Container, Decided, Decision, Failure, Reduction};
#[doc(hidden)]
pub use api::effects::{AttemptCount, Bookmark, Effect, InvalidEffect, Listing};
pub use api::effects::{EffectOutcome, Effects};
#[doc(hidden)]
pub use api::job::{Job, JobCalls, JobProgress, StepRefusal};
pub use api::lookup::Lookup;
pub use api::reject::{Never, Reject};
pub use api::room_access::RoomAccess;
pub use api::room_kind::RoomKind;
pub use api::sql_parts::{SqlPart, SqlPartsError};
pub use api::tables::{ColumnType, Select, Table};
#[doc(hidden)]
pub use api::users::ViewUse;
pub use api::users::{Users, VIEW_BYTES_MAX, ViewError, ViewRun};
pub use api::viewer::Viewer;
pub use api::wake::Wake;
#[doc(hidden)]
pub use base::caller::{CallSource, Refusal, Requester, UserCall};
pub use base::caller::{Caller, CallerError};
pub use base::context::{Context, Origin, Random, Stamps};
pub use base::digest::Digest;
pub use base::ids::{BatchId, CallNumber, Incarnation, Index, NodeName, RequestId, SessionId, SessionKey};
#[doc(hidden)]
pub use base::laps;
pub use base::random::RandomKey;
pub use base::room::{RoomName, RoomNameError};
pub use base::scope::RoomScope;
pub use leader::fork::{FirstTries, Fork, Request, Retention};
pub use leader::next_wake::next_wake;
#[doc(hidden)]
pub use leader::next_wake::{agendas, agendas_since, all_agendas, check_agendas};
pub use log::batch::{Batch, BatchError, ChosenId, Header, Record, Verdict};
pub use log::edition::{Edition, Upgrade};
pub use log::level::{Addendum, FORMAT_LEVEL};
pub use log::roster::{Roster, RosterChange, RosterError};
pub use log::shared_action::SharedAction;
pub use reflect::call::CallError;
pub use reflect::shape::Shape;
pub use rooms::{Encoded, InRoom, KindSet, KindState, Kinds, KindsError, RoomStates, Rooms};
pub use state::all_rooms::RoomPage;
#[doc(hidden)]
pub use state::changes::DecidedCall;
pub use state::history::{History, Owed};
pub use state::outcome::Outcome;
#[doc(hidden)]
pub use state::request_ids::stored_request_id;
pub use state::rows::RoomError;
pub use state::session::{Corrupt, Found, Session, Sessions};
pub use state::snapshot::{Origins, RestoreError};
pub use state::store::{Applied, Changes, Code, Committed, Halt, Store};
#[doc(hidden)]
pub use value::payload::CallName;
pub use value::payload::{Payload, PayloadError};
