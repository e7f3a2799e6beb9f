//! Feeds bytes to the readers of `conflux import`. Nothing may panic, the calls must be in the order of their lines, and a
//! text must give the same result in UTF-16.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    for method in [None, Some("add".to_owned())] {
        let read = conflux_cli::read_import(bytes, method.clone());
        match &read {
            Ok(lines) => assert!(lines.is_sorted_by(|one, next| one < next)),
            Err(why) => assert!(!why.is_empty()),
        }
        if let Ok(text) = str::from_utf8(bytes)
            && !text.is_empty()
        {
            let utf_16 = Vec::from_iter(format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes));
            assert_eq!(conflux_cli::read_import(&utf_16, method), read);
        }
    }
});
