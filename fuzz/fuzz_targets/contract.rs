//! Feeds two texts to the comparison of contracts.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    let (running, new) = text.split_once('\n').unwrap_or((text, text));
    conflux::fuzz_contracts(running, new);
});
