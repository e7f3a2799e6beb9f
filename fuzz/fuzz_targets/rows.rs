//! Feeds bytes to the readers of sleeping rooms and of actions in rooms. Nothing may panic, and what is read must be written and read again.
#![no_main]

use std::io::Read;

use conflux_core::sleep::{InNameOrder, RowChange, RowsHead, Sleeping, Transition};
use conflux_core::{InRoom, Index, Payload, RoomError};
use libfuzzer_sys::fuzz_target;

fn all_rows(sleeping: &Sleeping) -> Result<Vec<(conflux_core::RoomName, RowChange)>, RoomError> {
    sleeping.rows_from("", (usize::MAX, usize::MAX))
}

fuzz_target!(|bytes: &[u8]| {
    let mut merged = Vec::new();
    if InNameOrder::new(0..bytes.len() as u64, |offset, _| &bytes[offset as usize..]).read_to_end(&mut merged).is_ok() {
        assert_eq!(merged.len(), bytes.len());
    }
    let _ = RowsHead::decode(bytes, bytes.len() as u64);
    if let Ok(Some((room, transition))) = Transition::decode(bytes) {
        let mut again = Vec::new();
        transition.encode(&room, &mut again);
        assert_eq!(Transition::decode(&again).expect("it was just written"), Some((room, transition)));
    }
    if let Ok(action) = InRoom::<u64>::decode(bytes) {
        let mut again = Vec::new();
        action.encode(&mut again).expect("it was just read");
        assert_eq!(InRoom::<u64>::decode(&again).expect("it was just written").to_json().ok(), action.to_json().ok());
    }
    if let Ok(sleeping) = Sleeping::read(Index(0), Default::default(), &mut &*bytes, bytes.len() as u64) {
        let mut export = sleeping.export(Index(0)).expect("all rows are in memory").1;
        let mut again = Vec::new();
        export.reader.read_to_end(&mut again).expect("all rows are in memory");
        let copy = Sleeping::read(Index(0), Default::default(), &mut &*again, again.len() as u64);
        assert_eq!(all_rows(&copy.expect("it was just written")), all_rows(&sleeping));
    }
});
