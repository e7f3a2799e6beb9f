//! Slow tests, which `cargo xtask check` runs.

mod hostile;
mod model;
