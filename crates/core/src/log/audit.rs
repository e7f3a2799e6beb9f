//! The audit record of a call: its method, arguments and caller. It is stored in the log, and never affects the state.

use crate::api::container::Container;
use crate::base::caller::{Requester, decode_caller};
use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::panics;
use crate::base::room::RoomName;
use crate::base::text::shortened;
use crate::log::batch::{Audit, BatchError};
use crate::value::payload::{Payload, decode_foreign, encode_foreign};

/// The maximum size of the arguments and claims in one record. The size limit of a batch counts only actions, and a full
/// batch of such records is as large as that limit.
const WHOLE_BYTES_MAX: usize = 4096;

/// The maximum number of characters that are recorded of the name of a method without its arguments.
const NAME_CHARS_MAX: usize = 80;

const NO_CLAIMS: &str = "{}";

const OPERATOR: u8 = 0;
const USER: u8 = 1;
const EFFECT: u8 = 2;

/// A decoded audit record.
pub struct AuditRecord<M> {
    /// The party that requested the call. A user has claims only if `method` is whole.
    pub requester: Requester,
    /// The method.
    pub method: AuditedMethod<M>,
}

/// The method in an [`AuditRecord`].
pub enum AuditedMethod<M> {
    /// The method with its arguments.
    Whole(M),
    /// The name and room of a call that was rejected or has failed without the audit option, or whose arguments and claims
    /// were too large to record.
    Named(String, Option<RoomName>),
}

/// Encodes the audit record of a call, with its arguments and claims unless they are too large.
#[must_use]
pub fn record<C: Container>(container: &C, method: &C::Method, requester: &Requester) -> Audit {
    let claims = requester.caller().map_or(NO_CLAIMS, |caller| caller.claims_json());
    let mut whole = Vec::new();
    if encode_foreign(method, &mut whole).is_err() || whole.len() + claims.len() > WHOLE_BYTES_MAX {
        let name = panics::caught("writing it", || method.to_call()).ok().and_then(Result::ok).unwrap_or_default().0;
        return named(&name, container.rooms().and_then(|rooms| rooms.room_of_method(method)), requester);
    }
    let mut bytes = Vec::with_capacity(whole.len() + claims.len() + 64);
    put_requester(&mut bytes, requester, claims);
    bytes.put_u8(u8::from(true));
    bytes.put(&whole);
    bytes.into()
}

/// Encodes the audit record of a call without its arguments and claims.
#[must_use]
pub fn named(name: &str, room: Option<&RoomName>, requester: &Requester) -> Audit {
    let mut bytes = Vec::with_capacity(128);
    put_requester(&mut bytes, requester, NO_CLAIMS);
    bytes.put_u8(u8::from(false));
    bytes.put_bytes(shortened(name, NAME_CHARS_MAX).as_bytes());
    if let Some(room) = room {
        room.encode_prefix(&mut bytes);
    }
    bytes.into()
}

fn put_requester(bytes: &mut Vec<u8>, requester: &Requester, claims: &str) {
    match requester {
        Requester::Operator => bytes.put_u8(OPERATOR),
        Requester::User(caller) => {
            bytes.put_u8(USER);
            bytes.put_bytes(caller.id().as_bytes());
            bytes.put_bytes(claims.as_bytes());
        }
        Requester::Effect(id) => {
            bytes.put_u8(EFFECT);
            bytes.put_bytes(id.as_bytes());
        }
    }
}

impl<M: Payload> AuditRecord<M> {
    /// Decodes the output of [`record`] or [`named`].
    ///
    /// # Errors
    /// Fails if the bytes are not an audit record, or hold a method that `M` no longer has.
    pub fn decode(bytes: &[u8]) -> Result<Self, BatchError> {
        let mut reader = Reader::new(bytes);
        let requester = match reader.u8("the requester of a call")? {
            OPERATOR => Requester::Operator,
            USER => Requester::User(decode_caller(&mut reader)?),
            EFFECT => Requester::Effect(reader.text("the id of an effect", WHOLE_BYTES_MAX)?.into()),
            other => return Err(CodecError::invalid("the requester of a call", other).into()),
        };
        let unreadable = |error| BatchError::Payload { what: "a method", error };
        let method = if reader.flag("whether a call was recorded whole")? {
            AuditedMethod::Whole(decode_foreign(&bytes[bytes.len() - reader.left()..]).map_err(unreadable)?)
        } else {
            let name = reader.text("a method's name", WHOLE_BYTES_MAX)?.to_owned();
            let (room, _) = RoomName::decode_prefix(&bytes[bytes.len() - reader.left()..]).map_err(unreadable)?;
            AuditedMethod::Named(name, room)
        };
        Ok(AuditRecord { requester, method })
    }
}
