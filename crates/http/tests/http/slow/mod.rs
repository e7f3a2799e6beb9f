//! Tests that need Node or Chromium, which `cargo xtask check` runs.

mod javascript;
