//! Feeds bytes to the readers of `conflux import`. Nothing may panic, and the calls must be in the order of their lines.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    for method in [None, Some("add".to_owned())] {
        match conflux_cli::read_import(bytes, method) {
            Ok(lines) => assert!(lines.is_sorted_by(|one, next| one < next)),
            Err(why) => assert!(!why.is_empty()),
        }
    }
});
