//! Feeds bytes to the readers of a history file, of its batches and of audit records, which must never panic.
#![no_main]

use conflux::audit::AuditRecord;
use conflux::disk::fuzz_history;
use conflux::{Changes, Container, Context, Reject};
use libfuzzer_sys::fuzz_target;

struct Words;

impl Container for Words {
    type State = Vec<String>;
    type Method = String;
    type Action = String;
    type Rejection = Reject;

    fn initial(&self) -> Vec<String> {
        Vec::new()
    }

    fn decide(&self, _: &Vec<String>, word: String, _: &Context<'_>) -> Result<Option<String>, Reject> {
        Ok(Some(word))
    }

    fn reduce(&self, words: &mut Vec<String>, word: &String, _: &Context<'_>) {
        words.push(word.clone());
    }
}

fuzz_target!(|bytes: &[u8]| {
    let _ = AuditRecord::<String>::decode(bytes);
    // The fuzzer rarely finds valid checksums, so the input is also read as a batch without its frame.
    for batch in fuzz_history(bytes).iter().map(Vec::as_slice).chain([bytes]) {
        let Ok(changes) = Changes::<Words>::decode(batch) else { continue };
        assert!(changes.iter().count() <= changes.len());
        for audit in changes.calls().filter_map(|call| call.audit) {
            drop(AuditRecord::<String>::decode(audit));
        }
    }
});
