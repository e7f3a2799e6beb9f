//! The message in which a node sends another its subscriptions and its signals.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::RoomName;
use conflux_core::codec::{CodecError, Reader, Writer};
use smol_str::SmolStr;

use crate::message::Message;
use crate::signals::values::{ITEM_BYTES_MAX, Room, SIGNAL_LIFE_MAX};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SignalMessage {
    /// Identifies this run of the sender.
    pub(super) start: u64,
    /// Counts the messages of this run to this receiver, from 1.
    pub(super) number: u64,
    /// The `start` and `number` of the latest message from the receiver.
    pub(super) received: (u64, u64),
    /// Whether the receiver should answer, so that the sender learns `received`.
    pub(super) wants_answer: bool,
    /// Whether the sender has missed a message, and needs all rooms that the receiver watches.
    pub(super) wants_rooms: bool,
    /// Whether the rooms that the sender watched before this message no longer count.
    pub(super) resets_rooms: bool,
    pub(super) changes: Vec<SignalChange>,
}

/// One item of a [`SignalMessage`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SignalChange {
    /// The sender has a subscriber in this room, and needs all of its values.
    Watch(Room),
    Unwatch(Room),
    /// The sender's earlier values in this room no longer count.
    Clear(Room),
    /// An empty item withdraws the value.
    Value {
        room: Room,
        name: SmolStr,
        sender: u64,
        life: Duration,
        item: Arc<str>,
    },
}

impl SignalChange {
    /// Returns about the encoded size.
    pub(super) fn bytes(&self) -> usize {
        let (SignalChange::Watch(room)
        | SignalChange::Unwatch(room)
        | SignalChange::Clear(room)
        | SignalChange::Value { room, .. }) = self;
        let value = if let SignalChange::Value { name, item, .. } = self { name.len() + item.len() + 8 } else { 0 };
        2 + room.as_deref().map_or(0, str::len) + value
    }
}

impl Message for SignalMessage {
    fn write(&self, bytes: &mut Vec<u8>) {
        for (start, number) in [(self.start, self.number), self.received] {
            bytes.put_u64(start);
            bytes.put_varint(number);
        }
        bytes.extend([self.wants_answer, self.wants_rooms, self.resets_rooms].map(u8::from));
        bytes.put_varint(self.changes.len() as u64);
        for change in &self.changes {
            let (tag, room) = match change {
                SignalChange::Watch(room) => (0, room),
                SignalChange::Unwatch(room) => (1, room),
                SignalChange::Clear(room) => (2, room),
                SignalChange::Value { room, .. } => (3, room),
            };
            bytes.put_u8(tag);
            bytes.put_bytes(room.as_deref().unwrap_or_default().as_bytes());
            if let SignalChange::Value { name, sender, life, item, .. } = change {
                bytes.put_bytes(name.as_bytes());
                bytes.put_varint(*sender);
                bytes.put_varint(life.as_millis() as u64);
                bytes.put_bytes(item.as_bytes());
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let mut place = || Ok::<_, CodecError>((reader.u64("a node's start")?, reader.tally("a message's number")?));
        let (start, number) = place()?;
        let received = place()?;
        let mut flag = || reader.flag("a flag of signals");
        let wants_answer = flag()?;
        let wants_rooms = flag()?;
        let resets_rooms = flag()?;
        let changes = (0..reader.count("signals", 2)?).map(|_| read_change(reader)).collect::<Result<_, _>>()?;
        Ok(SignalMessage { start, number, received, wants_answer, wants_rooms, resets_rooms, changes })
    }
}

fn read_change(reader: &mut Reader<'_>) -> Result<SignalChange, CodecError> {
    let tag = reader.u8("a change of signals")?;
    let room = Some(reader.text("a room", 256)?).filter(|name| !name.is_empty()).map(RoomName::new);
    let room = room.transpose().map_err(|error| CodecError::invalid("a room", error))?;
    Ok(match tag {
        0 => SignalChange::Watch(room),
        1 => SignalChange::Unwatch(room),
        2 => SignalChange::Clear(room),
        3 => SignalChange::Value {
            room,
            name: reader.text("a signal's name", 256)?.into(),
            sender: reader.varint("a signal's sender")?,
            life: Duration::from_millis(reader.varint("a signal's life")?).min(SIGNAL_LIFE_MAX),
            item: reader.text("a signal", ITEM_BYTES_MAX)?.into(),
        },
        other => return Err(CodecError::invalid("a change of signals", other)),
    })
}

/// Fuzzing hook: parses a message with signals, and checks that it is written back to an equal one.
pub fn fuzz_signals(bytes: &[u8]) {
    if let Ok(message) = SignalMessage::decode(bytes) {
        assert_eq!(SignalMessage::decode(&message.encode()), Ok(message));
    }
}
