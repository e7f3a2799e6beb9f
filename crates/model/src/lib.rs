//! A model of what Conflux adds to Raft: batches that each name their predecessor (the *chain*), a leader with several
//! batches in flight, sessions, snapshots, upgrades and leader changes. [Stateright](https://docs.rs/stateright)
//! explores every state that is reachable within small [`Bounds`], and checks that Conflux's guarantees (the
//! *promises*) hold in each.
//!
//! ```sh
//! cargo nextest run -p conflux-model --profile full                 # within the bounds of the tests
//! cargo run --release -p conflux-model -- leaders --terms 4         # further
//! cargo run --release -p conflux-model -- pipeline --mutant ChainUnchecked
//! ```
//!
//! # What is modelled
//! - `ledger` implements the rules of the chain and the session table, without using any Conflux code.
//! - `sequencer` is the only proposer of a term. It copies the state once the term's first entry is applied, and
//!   decides the calls that are next in their sessions. It hands batches to the Raft engine without waiting for
//!   earlier ones, and starts over on any answer other than success.
//! - Callers number their calls, send them to the current leader, and may give them up. They learn outcomes only
//!   from their own node's log.
//! - `container` has a state that is its own history, and methods that depend on that state.
//!
//! # Assumptions
//! Raft is assumed correct: a term's leader is elected by a quorum with no newer logs, followers receive its
//! entries in order, an entry of the leader's term is committed once a quorum has it, and data on disk is never
//! lost.
//!
//! The engine may refuse a batch and accept the next one. It may lose its answer and append that batch at any later
//! time. Uncommitted entries may be inherited or truncated. Messages from callers are never lost permanently, but
//! may be delayed, duplicated and reordered.
//!
//! # Not modelled
//! Cluster membership, user-chosen request ids, failing methods, deploys, digests, reads, subscriptions, and
//! anything beyond the bounds. There is no real time: a call can be given up, and a session can expire, at any
//! moment.
//!
//! # Mutants
//! Each [`Mutant`] omits one rule. It must break the promise that the rule protects, which shows that the model can
//! detect the violation.
//!
//! # Traces
//! [`trace`] validates a recorded run of the real implementation with the same `ledger`.

pub mod batch;
mod bounds;
mod container;
mod engine;
mod ledger;
mod model;
mod mutant;
#[cfg(test)]
mod numbered;
mod origin;
mod promises;
mod replica;
mod sequencer;
mod step;
mod store;
#[cfg(test)]
mod tests;
pub mod trace;
mod world;

pub use bounds::Bounds;
pub use model::Model;
pub use mutant::Mutant;
