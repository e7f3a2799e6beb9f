//! Feeds bytes to the readers of the continuous backup's names, keys and objects, and of a bucket's answers. Nothing may panic, and no forged object may open.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    conflux::keep::fuzz_objects(bytes);
    conflux_http::bucket::fuzz_answer(bytes);
});
