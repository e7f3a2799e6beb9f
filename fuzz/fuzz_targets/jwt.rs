//! Feeds text to the parsers of tokens and of issuers' key files, which must never panic.
#![no_main]

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use conflux_http::users::fuzz_jwt;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let text = String::from_utf8_lossy(bytes);
    fuzz_jwt(&text, &text);
    // The fuzzer rarely finds valid base64, so the input is also encoded: whole as a key, and by lines as a token.
    let encoded = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
    let token = bytes.splitn(3, |byte| *byte == b'\n').map(encoded).collect::<Vec<_>>().join(".");
    fuzz_jwt(&format!("-----BEGIN PUBLIC KEY-----\n{}\n-----END PUBLIC KEY-----", encoded(bytes)), "");
    fuzz_jwt("a shared secret of at least 32 bytes", &token);
});
