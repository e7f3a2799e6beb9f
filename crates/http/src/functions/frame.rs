//! The frames between a node and its server functions.
//!
//! ```text
//! length u32  kind u8  id u32  payload of `length` bytes         numbers are little-endian
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};

const HEAD_BYTES: usize = 9;

/// The maximum size of a payload from JavaScript.
const PAYLOAD_BYTES_MAX: usize = 8 << 20;

/// The kind of a frame. `server-link.js` has the same numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FunctionsFrameKind {
    /// From JavaScript: the JSON of its exports.
    Ready,
    /// JavaScript returns it.
    Ping,
    /// The JSON of the head of a request, or from JavaScript, of its response.
    Head,
    /// A part of a body, and its end.
    Data,
    End,
    /// Abandons a request, a response or an attempt.
    Cancel,
    /// Permits as many more bytes of a body as its `u32` says. With 0, JavaScript declines the rest of the body.
    Credit,
    /// The JSON of an attempt, or from JavaScript, of its result.
    Effect,
    /// From JavaScript: the JSON of an operation, under an id of its own. The node returns the answer.
    Operation,
    /// The JSON of the milliseconds that JavaScript must add to the machine's clock to get the agreed time.
    Clock,
    /// From JavaScript: the JSON of the error with which a request has failed. The head or the cancellation of its response follows.
    Failure,
}

const KINDS: [FunctionsFrameKind; 11] = [
    FunctionsFrameKind::Ready,
    FunctionsFrameKind::Ping,
    FunctionsFrameKind::Head,
    FunctionsFrameKind::Data,
    FunctionsFrameKind::End,
    FunctionsFrameKind::Cancel,
    FunctionsFrameKind::Credit,
    FunctionsFrameKind::Effect,
    FunctionsFrameKind::Operation,
    FunctionsFrameKind::Clock,
    FunctionsFrameKind::Failure,
];

/// One message between a node and its server functions. `id` names the request, attempt or operation.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FunctionsFrame {
    pub(super) kind: FunctionsFrameKind,
    pub(super) id: u32,
    pub(super) payload: Bytes,
}

/// The reason why the head of a frame from JavaScript is invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum FrameHeadError {
    #[error("it sent a frame of the unknown kind {kind}")]
    UnknownKind { kind: u8 },
    #[error("it sent a frame of {length} bytes; at most {PAYLOAD_BYTES_MAX} are allowed")]
    TooLong { length: usize },
}

impl FunctionsFrame {
    pub(super) fn write(&self, bytes: &mut BytesMut) {
        bytes.put_u32_le(self.payload.len() as u32);
        bytes.put_u8(self.kind as u8);
        bytes.put_u32_le(self.id);
        bytes.put_slice(&self.payload);
    }

    /// Takes the first frame from `bytes`, or returns `None` if it is incomplete.
    pub(super) fn take(bytes: &mut BytesMut) -> Result<Option<FunctionsFrame>, FrameHeadError> {
        let Some(mut head) = bytes.get(..HEAD_BYTES) else { return Ok(None) };
        let length = head.get_u32_le() as usize;
        let kind = head.get_u8();
        let id = head.get_u32_le();
        let kind = *KINDS.get(usize::from(kind)).ok_or(FrameHeadError::UnknownKind { kind })?;
        if length > PAYLOAD_BYTES_MAX {
            return Err(FrameHeadError::TooLong { length });
        }
        if bytes.len() < HEAD_BYTES + length {
            return Ok(None);
        }
        bytes.advance(HEAD_BYTES);
        Ok(Some(FunctionsFrame { kind, id, payload: bytes.split_to(length).freeze() }))
    }
}

/// Fuzzing hook: parses frames, and checks that they are written back to the same bytes.
pub fn fuzz_frames(bytes: &[u8]) {
    let mut input = BytesMut::from(bytes);
    let mut output = BytesMut::new();
    while let Ok(Some(frame)) = FunctionsFrame::take(&mut input) {
        frame.write(&mut output);
    }
    assert_eq!(output, bytes[..bytes.len() - input.len()]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_taken_only_when_complete_and_valid() {
        let frame = FunctionsFrame { kind: FunctionsFrameKind::Operation, id: 7, payload: "abc".into() };
        let mut bytes = BytesMut::new();
        frame.write(&mut bytes);
        assert!((0..bytes.len()).all(|end| FunctionsFrame::take(&mut bytes[..end].into()) == Ok(None)));
        assert_eq!(FunctionsFrame::take(&mut bytes), Ok(Some(frame)));
        assert!(
            FunctionsFrame::take(&mut [0, 0, 0, 0, 99, 0, 0, 0, 0][..].into())
                .unwrap_err()
                .to_string()
                .contains("unknown kind")
        );
        assert!(
            FunctionsFrame::take(&mut [0, 0, 0, 1, 3, 0, 0, 0, 0][..].into())
                .unwrap_err()
                .to_string()
                .contains("at most")
        );
    }
}
