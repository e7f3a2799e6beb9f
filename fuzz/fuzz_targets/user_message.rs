//! Feeds text to the parsers of the users' socket, requests and headers, which must never panic.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    conflux_http::users::fuzz_headers(text);
    if conflux_http::users::fuzz_message(text) | conflux_http::users::fuzz_request(text.as_bytes()) {
        // `Value` would be stricter than JSON: it refuses half a surrogate pair, even in a field that the parsers ignore.
        assert!(serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok(), "a valid message is JSON");
    }
});
