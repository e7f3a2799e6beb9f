//! The simulation on the library's own container, with and without planted bugs.
//!
//! Unit tests, and not in `tests/`: a simulated container takes long to compile, and there it would be compiled again.

mod bugs;
pub(crate) mod ledger;
mod metronome;
mod seeds;
