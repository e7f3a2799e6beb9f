//! Feeds a text to the parser of tables and selects, and lets the same JSON choose among the statements of each select.
#![no_main]

use conflux_core::tables::Declared;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    let Ok(declared) = Declared::parse(text) else { return };
    let Ok(params) = conflux_core::plain_json::from_str::<serde_json::Value>(text) else { return };
    for (_, select) in &declared.selects {
        if let Some(Ok(number)) = select.switches.as_ref().map(|switches| switches.choose(&params)) {
            assert!(number < select.statements.len());
        }
    }
});
