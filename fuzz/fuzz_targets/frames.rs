//! Feeds bytes to the parser of the connection between a node and its server functions.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| conflux_http::functions::fuzz_frames(bytes));
