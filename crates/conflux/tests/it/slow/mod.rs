//! Slow tests, which `cargo xtask check` runs.

mod comparison;
