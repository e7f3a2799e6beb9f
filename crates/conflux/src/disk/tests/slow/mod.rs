//! Slow tests, which `cargo xtask check` runs.

mod damage;
mod hostile;
mod torture;
