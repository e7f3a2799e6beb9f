//! The encoding of an action that changes several rooms. It has one *part* for each, which is an ordinary action.

use serde_json::{Value, json};

use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::payload_error::PayloadError;
use crate::base::reach::ROOMS_MAX;
use crate::base::room::RoomName;
use crate::base::transition::{MARK, PARTS};

/// Appends an action of a call in `room`. `encode` appends a part, which begins with the prefix of its room.
///
/// # Errors
/// Returns the error of `encode`.
pub fn encode<A>(
    (room, parts): (&RoomName, &[A]),
    encode: impl Fn(&A, &mut Vec<u8>) -> Result<(), PayloadError>,
    bytes: &mut Vec<u8>,
) -> Result<(), PayloadError> {
    bytes.put(&MARK);
    bytes.put_bytes(room.as_bytes());
    bytes.put_u8(PARTS);
    let mut encoded = Vec::new();
    parts.iter().try_for_each(|part| {
        encoded.clear();
        encode(part, &mut encoded).map(|()| bytes.put_bytes(&encoded))
    })
}

/// Returns the room of the call and the parts, or `None` if the action is of another kind.
///
/// # Errors
/// Fails unless there are 1 to 16 parts, each an ordinary action in a room of its own.
#[inline]
pub fn decode<A>(
    bytes: &[u8],
    decode: fn(&[u8]) -> Result<A, PayloadError>,
) -> Result<Option<(RoomName, Vec<A>)>, PayloadError> {
    bytes.strip_prefix(&MARK).map_or(Ok(None), |bytes| read(&mut Reader::new(bytes), decode))
}

fn read<A>(
    reader: &mut Reader<'_>,
    decode: fn(&[u8]) -> Result<A, PayloadError>,
) -> Result<Option<(RoomName, Vec<A>)>, PayloadError> {
    let room = RoomName::read(reader).map_err(PayloadError::new)?;
    if reader.u8("the kind of an action").map_err(PayloadError::new)? != PARTS {
        return Ok(None);
    }
    let mut rooms = Vec::new();
    let mut parts = Vec::new();
    while parts.is_empty() || reader.left() > 0 {
        let bytes = reader.bytes("a part of an action").map_err(PayloadError::new)?;
        match RoomName::decode_prefix(bytes)? {
            (Some(room), [_, ..]) if rooms.len() < ROOMS_MAX && !rooms.contains(&room) => rooms.push(room),
            (room, _) => {
                return Err(PayloadError::new(CodecError::invalid("a part of an action", format!("{room:?}"))));
            }
        }
        parts.push(decode(bytes)?);
    }
    Ok(Some((room, parts)))
}

/// Returns the JSON of an action from that of its parts.
#[must_use]
pub fn to_json(room: Option<&RoomName>, parts: Vec<Value>) -> Value {
    json!({"room": room.map(|room| &**room), "parts": parts})
}

/// Returns the JSON of the part that changes `room`, without its room, from the JSON of the whole action.
#[must_use]
pub fn part_in<'a>(action: &'a Value, room: &str) -> Option<&'a Value> {
    action.get("parts")?.as_array()?.iter().find(|part| part["room"] == room)?.get("action")
}

/// Returns each of `parts` with its new JSON from `edited`, which is a whole action.
///
/// # Errors
/// Fails if a part is missing or was added.
pub fn edits<'a, A>(
    parts: &'a [A],
    room_of: fn(&A) -> Option<&RoomName>,
    edited: &Value,
) -> Result<Vec<(&'a A, Value)>, PayloadError> {
    let edit = |part| Some((part, part_in(edited, room_of(part)?)?.clone()));
    let is_whole = edited["parts"].as_array().is_some_and(|edited| edited.len() == parts.len());
    parts.iter().map(edit).collect::<Option<_>>().filter(|_| is_whole).ok_or_else(|| {
        let rooms = Vec::from_iter(parts.iter().filter_map(room_of));
        PayloadError::new(format!(
            "it is edited only as a whole: give {{\"parts\": [{{\"room\", \"action\"}}]}} with the rooms {rooms:?}"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(room: &str, action: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        RoomName::new(room).unwrap().encode_prefix(&mut bytes);
        [&bytes, action].concat()
    }

    fn whole(parts: &[Vec<u8>]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let append = |part: &Vec<u8>, bytes: &mut Vec<u8>| {
            bytes.extend(part);
            Ok(())
        };
        encode((&RoomName::new("own").unwrap(), parts), append, &mut bytes).unwrap();
        bytes
    }

    #[test]
    fn only_ordinary_actions_in_different_rooms_are_parts() {
        let read = |bytes: &[u8]| decode(bytes, |part| Ok(part.to_vec())).map(|it| it.map(|(_, parts)| parts));
        let many = Vec::from_iter((0..=ROOMS_MAX).map(|nth| part(&nth.to_string(), b"1")));
        assert_eq!(read(&whole(&many[1..])).unwrap().unwrap(), many[1..]);
        assert_eq!(read(&many[0]).unwrap(), None);
        let nested = whole(&many[..1]);
        for wrong in [&many[..], &[], &[part("a", b"1"), part("a", b"2")], &[part("a", b"")], &[b"1".into()], &[nested]]
        {
            assert!(read(&whole(wrong)).is_err(), "{wrong:?}");
        }
        let bytes = whole(&many[..2]);
        assert!(read(&bytes[..bytes.len() - 1]).is_err());
    }
}
