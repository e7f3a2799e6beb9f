//! The message in which a node reports its users to the leader.

use std::sync::Arc;

use conflux_core::RoomName;
use conflux_core::codec::{CodecError, Reader, Writer};

use crate::message::Message;

/// A room, and the id of a user in it.
pub(crate) type Visit = (Option<RoomName>, Arc<str>);

/// Reports to the leader which users are present at the sender.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PresenceReport {
    /// A random number that identifies this run of the sender.
    pub(crate) start: u64,
    /// Counts the reports of this run.
    pub(crate) number: u64,
    /// Whether `present` is the whole list, instead of the changes since the previous report.
    pub(crate) is_whole: bool,
    pub(crate) present: Vec<Visit>,
    pub(crate) absent: Vec<Visit>,
}

impl Message for PresenceReport {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.start);
        bytes.put_varint(self.number);
        bytes.put_u8(u8::from(self.is_whole));
        for visits in [&self.present, &self.absent] {
            bytes.put_varint(visits.len() as u64);
            for (room, user) in visits {
                bytes.put_bytes(room.as_deref().unwrap_or_default().as_bytes());
                bytes.put_bytes(user.as_bytes());
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let start = reader.u64("a node's start")?;
        let number = reader.tally("a report's number")?;
        let is_whole = reader.flag("whether a report is whole")?;
        let visit = |reader: &mut Reader<'_>| {
            let room = Some(reader.text("a room", 256)?).filter(|name| !name.is_empty()).map(RoomName::new);
            Ok((
                room.transpose().map_err(|error| CodecError::invalid("a room", error))?,
                reader.text("a user", 512)?.into(),
            ))
        };
        let mut visits = || (0..reader.count("users", 2)?).map(|_| visit(reader)).collect::<Result<_, CodecError>>();
        Ok(PresenceReport { start, number, is_whole, present: visits()?, absent: visits()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_round_trips_and_truncation_fails() {
        let present = vec![(RoomName::new("r1").ok(), "anna".into())];
        let absent = vec![(None, "bob".into())];
        let report = PresenceReport { start: 7, number: 300, is_whole: false, present, absent };
        let bytes = report.encode();
        assert_eq!(PresenceReport::decode(&bytes), Ok(report));
        assert!((0..bytes.len()).all(|end| PresenceReport::decode(&bytes[..end]).is_err()));
    }
}
