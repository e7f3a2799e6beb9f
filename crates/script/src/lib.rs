//! Containers written in JavaScript.
//!
//! A script exports an initial state, methods and a reducer. [`ScriptContainer`] turns it into a
//! [`Container`](conflux_core::Container). The script runs on QuickJS inside the node, in its own heap. States are
//! persistent trees in Rust, which the script sees as JavaScript values.
//!
//! ```
//! use conflux_core::Container;
//! use conflux_script::ScriptContainer;
//!
//! let words = ScriptContainer::from_source("words.js", r#"
//!     export const initialState = []
//!     export const methods = {
//!       append({ state, reject }, word) { if (word.length > 80) reject('too long'); return { type: 'APPEND', word } },
//!     }
//!     export function reduce(state, action) { return action.type === 'APPEND' ? [...state, action.word] : state }
//! "#)?;
//! assert_eq!(words.methods(), ["append"]);
//! assert_eq!(&*words.initial().json()?, "[]");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Two more exports are for development. `invariant(state)` checks what must always hold. `sample(context)`
//! generates a call for a simulation, as `[name, ...arguments]` or `null`. Its context has `state`, `room`, `caller`,
//! `claims`, `read` and `random`. Without `sample`, random methods are called with random arguments.
//!
//! With `export const rooms = true`, the state is an object of rooms by name. Each call names its room, and the
//! script sees only that room's state. With `export const rooms = { lobby, table }`, each kind of room has its own container.
//!
//! # Costs
//! A batch takes one lock and enters the heap once. After an action, only the values that it created are traversed.
//! A reducer that copies a list of *n* items one by one costs O(*n*), as in any language. A state is serialized to
//! JSON only on demand. A node's heap runs one thing at a time, so a slow method blocks the node from applying
//! actions for as long as it runs.
//!
//! # Panics
//! A panic in this crate fails the call, view or hook that was running, even if the script catches errors. The script is
//! then loaded into a new heap. This needs `panic = "unwind"`, the default of every Cargo profile.
//!
//! # Determinism
//! Scripts have no access to the machine's clock, randomness or time zone. Dates are in UTC, and a date string is
//! parsed only if it is ISO 8601 or names its time zone.
//!
//! `Math` uses the same library on every platform. The one exception is the `**` operator, which the engine
//! computes with the platform's `pow`. It is exact for integers whose result fits a double; for fractions, use
//! `Math.pow`.
//!
//! The available recursion depth and memory differ between machines, so a call that reaches either limit fails even
//! if it catches the error. Pending jobs never run, so nothing happens after a method or reducer has returned.

mod base;
mod check;
mod container;
mod draft;
mod migration;
#[cfg(test)]
mod panic_tests;
mod room_access;
mod runtime;
mod source;
mod state;
mod tree;
mod users;
#[cfg(test)]
mod view_tests;
mod world;

#[doc(hidden)]
pub use base::agenda;
pub use base::call::{Action, Method};
pub use base::error::ScriptError;
pub use base::finding::{Finding, Report};
pub use base::options::Options;
pub use conflux_core::difference::{Difference, paths_that_differ};
pub use container::ScriptContainer;
#[doc(hidden)]
pub use source::mistake_lint::Mistake;
pub use state::ScriptState;
