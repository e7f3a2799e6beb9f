//! Feeds a text to the parser of tables and selects. The same JSON chooses among the statements of each select, and has the
//! conditions and the options of a lookup in each table.
#![no_main]

use conflux_core::Lookup;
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
    let conditions = &params["where"];
    for table in &declared.tables {
        let Ok(lookup) = Lookup::parse(&table.name, conditions.clone(), &params["options"]) else { continue };
        if let Ok(scan) = lookup.scan_of_job(&declared.tables, None) {
            let scanned = Vec::from_iter(table.order_of(scan.index).take(scan.equal.len()).map(|(column, _)| column));
            let columns = conditions.as_object().expect("the parser accepts only an object").keys();
            assert!(columns.map(String::as_str).all(|column| scanned.contains(&column)), "a condition is lost");
        }
    }
});
