//! The `conflux` program, and the same command line for your own Rust container.
//!
//! ```no_run
//! use conflux_core::{Container, Context, Never};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Clone, Serialize, Deserialize)]
//! #[serde(rename_all = "snake_case")]
//! enum Method { Add(u64) }
//! #[derive(Debug, Serialize, Deserialize)]
//! enum Action { Added(u64) }
//! struct Counter;
//!
//! impl Container for Counter {
//!     type State = u64;
//!     type Method = Method;
//!     type Action = Action;
//!     type Rejection = Never;
//!     fn initial(&self) -> u64 { 0 }
//!     fn decide(&self, _: &u64, Method::Add(n): Method, _: &Context<'_>) -> Result<Option<Action>, Never> {
//!         Ok(Some(Action::Added(n)))
//!     }
//!     fn reduce(&self, count: &mut u64, Action::Added(n): &Action, _: &Context<'_>) { *count += n }
//! }
//!
//! fn main() -> std::process::ExitCode { conflux_cli::main(Counter) }
//! ```
//!
//! With this, `counter dev` opens a prompt on a three-node cluster, `counter check lines.txt` looks for nondeterminism,
//! and `counter bench --call 'add 1'` measures performance. `counter node` runs one node of a cluster, and commands
//! such as `counter perform add 1` and `counter state` send requests to it.
//!
//! The crate `conflux-commands` has the same `main`, and builds faster because it leaves out scripts and Redis.

use std::process::ExitCode;

use conflux_core::Container;

/// Runs the `conflux` program, for containers written in JavaScript.
pub fn program() -> ExitCode {
    conflux_commands::program()
}

/// Runs the program for one Rust container. It has the commands of `conflux` except `init`, `tls` and `relay`, and they
/// take no script file.
pub fn main<C: Container>(container: C) -> ExitCode {
    conflux_commands::main(container)
}

#[doc(hidden)]
pub use conflux_commands::{read_config, read_import};

/// The exit status of the program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// Every line was answered. A rejection counts as an answer.
    Good = 0,
    /// A line was invalid, a call failed, the development check found a problem, an invariant was violated, a replay
    /// stopped, or the output could not be written.
    BadLines = 1,
    /// The command line, a file or an option was invalid. Nothing ran.
    Usage = 2,
    /// The single requested call was rejected.
    Rejected = 3,
    /// The outcome of a call is unknown.
    Unknown = 4,
    /// No node could be reached.
    Unreachable = 5,
    /// Nodes have different states at the same index or belong to different clusters, or a replay reached a different
    /// state than the node.
    Diverged = 6,
    /// Ended by SIGHUP: the terminal closed.
    HungUp = 129,
    /// Ended by SIGINT (Ctrl-C).
    Interrupted = 130,
    /// The reader closed the output before all answers were written.
    Unread = 141,
    /// Ended by SIGTERM.
    Terminated = 143,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit as u8)
    }
}
