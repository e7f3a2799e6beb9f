//! Feeds text to the parser of the users' socket, which must never panic.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    if conflux_http::users::fuzz_message(text) {
        assert!(serde_json::from_str::<serde_json::Value>(text).is_ok(), "a valid message is JSON");
    }
});
