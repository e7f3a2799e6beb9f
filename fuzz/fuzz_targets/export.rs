//! Feeds bytes to the reader of an export of rooms.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| conflux::repair::fuzz_export(bytes));
