//! Feeds bytes to the parser of the signals that nodes exchange.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| conflux::fuzz_signals(bytes));
