//! The rules of conflux, a replicated state container: what a batch is, when it may take effect, and what callers and
//! subscribers are guaranteed. This crate is pure: it has no clock, I/O, tasks or Raft engine, and receives all inputs
//! as arguments.
//!
//! Users implement [`Container`]. The leader makes a [`Fork`] of its [`Store`] and turns requests into batches. Each
//! [`Batch`] names its predecessor, and a store applies it only directly after that predecessor. An action is therefore
//! never applied to a state that its method did not see, even if the Raft engine loses or reorders batches.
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
pub mod batch;
// Public only for the other conflux crates.
#[doc(hidden)]
pub mod bugs;
pub mod call;
mod chosen;
pub mod codec;
pub mod container;
pub mod context;
pub mod difference;
pub mod digest;
pub mod digits;
pub mod edition;
mod failure;
pub mod fork;

/// Compatibility module for the former name of `SharedAction`.
pub mod held {
    /// Deprecated alias of `SharedAction`.
    #[deprecated(note = "it is called `SharedAction`")]
    pub type Held<A> = crate::shared_action::SharedAction<A>;
}

mod hashing;
pub mod history;
pub mod ids;
#[doc(hidden)]
pub mod json_patch;
pub mod level;
mod levels;
pub mod long;
mod look_ahead;
mod message_pack;
mod nesting;
mod nil;
pub mod outcome;
pub mod panics;
pub mod payload;
mod payload_error;
mod random;
pub mod reject;
pub mod roster;
mod sample;
pub mod session;
pub mod shape;
pub mod shared;
pub mod shared_action;
pub mod snapshot;
mod stack;
pub mod store;
pub mod text;
mod upgrade;
pub mod wake;
mod walker;

pub use after::After;
pub use batch::{Batch, BatchError, ChosenId, Header, Record, Verdict};
pub use call::CallError;
pub use container::{BatchContext, Call, Container, Decided, Decision, Failure, Reduction};
pub use context::{Context, Origin, Random, Stamps};
pub use digest::Digest;
pub use edition::{Edition, Upgrade};
pub use fork::{FirstTries, Fork, Request, Retention};
#[allow(deprecated)]
pub use held::Held;
pub use history::{History, Owed};
pub use ids::{BatchId, CallNumber, Incarnation, Index, NodeName, RequestId, SessionId, SessionKey};
pub use level::{Addendum, FORMAT_LEVEL};
pub use look_ahead::next_wake;
pub use outcome::Outcome;
pub use payload::{Payload, PayloadError};
pub use random::RandomKey;
pub use reject::{Never, Reject};
pub use roster::{Roster, RosterChange, RosterError};
pub use session::{Corrupt, Found, Session, Sessions};
pub use shape::Shape;
pub use shared_action::SharedAction;
pub use snapshot::{Origins, RestoreError};
pub use store::{Applied, Changes, Code, Committed, Halt, Store};
pub use wake::Wake;
