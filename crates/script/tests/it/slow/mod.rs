//! Slow tests, which `cargo xtask check` runs.

mod drafts_more;
mod limits;
