//! Feeds text to the parsers of the users' socket, requests and headers, which must never panic.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    conflux_http::users::fuzz_headers(text);
    if conflux_http::users::fuzz_message(text) | conflux_http::users::fuzz_request(text.as_bytes()) {
        assert!(serde_json::from_str::<serde_json::Value>(text).is_ok(), "a valid message is JSON");
    }
});
