//! Decoders for a node's disk data and messages. Simulation checkers use them, because they observe a node only through
//! its disk and its messages.

use bytes::Bytes;
use conflux_core::Incarnation;

use crate::disk;
use crate::identity::Identity;
use crate::raft;
pub use crate::raft::{MemberId, Vote, is_batch, snapshot_voters, vote, voters};
use crate::wire::{Frame, Limits, Role, kind};

/// Decodes the incarnation, the random id of a node's data, from the content of
/// [`Change::Identity`](crate::disk::Change::Identity).
#[must_use]
pub fn incarnation(bytes: &Bytes) -> Option<Incarnation> {
    Identity::decode(bytes).ok().map(|identity| identity.incarnation)
}

/// Returns the vote that a channel frame represents, if any: a candidate's own vote in a request, or a granted vote in
/// a response.
#[must_use]
pub fn cast_vote(frame: &Bytes) -> Option<Vote> {
    let Frame { head, role, payload: bytes, count: 1, .. } = Frame::decode(frame.clone(), &Limits::default()).ok()?
    else {
        return None;
    };
    match role {
        Role::Request if head.kind == kind::VOTE => raft::vote_asked_for(&bytes),
        Role::Response if head.kind == kind::VOTE => raft::vote_given(&bytes),
        _ => None,
    }
}

/// Returns how many leading bytes of a log file are known to be durable, because a later record marks them as synced.
/// Damage in these bytes cannot be a torn write. Returns 0 if the bytes are not a log file.
#[must_use]
pub fn proven(log_file: &[u8]) -> usize {
    disk::proven(log_file)
}

/// Returns a short description of a channel frame, or `None` if the bytes are not a frame.
#[must_use]
pub fn message(frame: &Bytes) -> Option<String> {
    let Frame { head, role, index, count, total, .. } = Frame::decode(frame.clone(), &Limits::default()).ok()?;
    let what = kind::name(head.kind);
    let what = match role {
        Role::Post | Role::Request => what.to_owned(),
        Role::Response => format!("{what} answered"),
        Role::Refusal => format!("{what} refused"),
    };
    let piece = if count > 1 { format!(", piece {} of {count}", index + 1) } else { String::new() };
    Some(format!("{what}, {total} bytes{piece}"))
}
