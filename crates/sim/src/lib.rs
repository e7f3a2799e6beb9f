//! Deterministic simulation for conflux: runs a container on a cluster under faults, reproducibly from one seed.
//!
//! [`check`] runs your container on several nodes with many callers. It uses the real library: only the channel, the
//! disks, time and randomness are simulated. Nodes are killed at any point and lose their power, disks and votes.
//! Messages are lost, duplicated, delayed and corrupted. Disks fail, fill up and flip bits. The schedule is drawn from
//! the seed before the run begins, so a seed gives the same run every time and on every machine.
//!
//! Everything that callers, readers and subscribers observe is checked against the committed history, promise by
//! promise. Raft's safety properties are checked against the disks, and [`Container::invariant`] on every state.
//!
//! ```
//! use conflux::{Container, Context, Reject};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Clone, Debug, Serialize, Deserialize)]
//! enum Method { Take, Give }
//!
//! struct Seats;
//!
//! impl Container for Seats {
//!     type State = u32;
//!     type Method = Method;
//!     type Action = Method;
//!     type Rejection = Reject;
//!
//!     fn initial(&self) -> u32 { 3 }
//!
//!     fn decide(&self, free: &u32, method: Method, _: &Context<'_>) -> Result<Option<Method>, Reject> {
//!         match method {
//!             Method::Take if *free == 0 => Err("all are taken".into()),
//!             Method::Give if *free == 3 => Ok(None),
//!             method => Ok(Some(method)),
//!         }
//!     }
//!
//!     fn reduce(&self, free: &mut u32, action: &Method, _: &Context<'_>) {
//!         match action {
//!             Method::Take => *free -= 1,
//!             Method::Give => *free += 1,
//!         }
//!     }
//!
//!     fn invariant(&self, free: &u32) -> Result<(), String> {
//!         if *free <= 3 { Ok(()) } else { Err(format!("{free} of 3 seats are free")) }
//!     }
//! }
//!
//! # use conflux_sim::FaultKind;
//! # let some = [FaultKind::Kill, FaultKind::Partition, FaultKind::Loss];
//! # let length = std::time::Duration::from_secs(3);
//! let passed = conflux_sim::check(Seats).seeds(0..20)
//! #   .faults(some).length(length)
//!     .run();
//! assert_eq!(passed.seeds, 20);
//! ```
//!
//! # Users
//! If the container has [views](Container::users), most calls of its public methods come from the users `u1`, `u2` and
//! `u3`, and from those that [`Simulation::user`] adds. If it also has a [`disguise`](conflux::Users::disguise), each
//! seed starts with the leak check: no view and no outcome of a call may let a user tell a state from its disguise.
//! These users also open pages, which move between nodes, sleep and renew their claims.
//!
//! # Effects
//! The delivery of each [effect](Container::effects) may be delayed, repeated or fail, before or after its receiver got
//! it. [`Simulation::effect`] models a receiver, to test a rule such as "no customer is charged twice".
//!
//! # When it fails
//! A failure reports the seed, the broken promise, the shortest schedule that still breaks it, the last events, and a
//! command to reproduce it: `CONFLUX_SIM='17;nodes=3' cargo test name_of_the_test`. The same seed on the same code
//! breaks the same promise. [`Simulation::run_one`] reproduces a run from code and can record a full trace for a
//! viewer.
//!
//! # What is simulated
//! A run uses one thread and a clock that only advances when all tasks are idle. A node is a
//! [`Process`](conflux::process::Process): when it is killed, its tasks end at their current await. Its disk is a
//! [`FileDisk`](conflux::FileDisk) on [`SimulatedFiles`](conflux::disk::SimulatedFiles), and its channel is a
//! [`MemoryChannel`](conflux::MemoryChannel). No compiler flag is needed.

mod actors;
mod base;
mod check;
mod cluster;
#[cfg(test)]
mod external_checkers;
mod leaks;
mod plan;
mod record;
mod run;
mod shrink;
mod simulation;
mod subject;
#[cfg(test)]
mod tests;
mod trace;

use std::sync::Arc;

use conflux::Container;

pub use base::names::NODES_MAX;
pub use base::violation::{Promise, Wrong};
pub use cluster::history::Failures;
pub use plan::fault::{Fault, FaultKind};
pub use plan::schedule::{Ask, Deed, Kept, Numbers, Schedule, Settings, Timed, Wanted};
pub use run::{Looked, Run};
pub use simulation::{AGAIN, Broken, Failed, Passed, Progress, Simulation};
pub use trace::counters::Tally;
pub use trace::log;

use subject::Subject;

/// Simulates a container.
pub fn check<C: Container>(container: C) -> Simulation<C> {
    let container = Arc::new(container);
    Simulation::new(Subject::new(move || Ok(container.clone())))
}

/// Simulates a container that nodes cannot share, such as one with a script heap. `make` is called for each node.
pub fn check_each<C: Container>(make: impl Fn() -> Result<C, String> + Send + Sync + 'static) -> Simulation<C> {
    Simulation::new(Subject::new(move || make().map(Arc::new)))
}
