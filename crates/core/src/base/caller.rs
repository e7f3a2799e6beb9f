//! The user on whose behalf a method or a view runs.

use std::fmt;
use std::sync::{Arc, OnceLock};

use serde_json::{Map, Value};

use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::failure::Failure;
use crate::base::reach::Trial;

/// The maximum length of a caller's id, in bytes.
const ID_BYTES_MAX: usize = 512;

/// The maximum JSON size of a user's claims (facts from the login, such as a role). They travel to the leader with
/// every call.
const CLAIMS_BYTES_MAX: usize = 16 << 10;

/// An authenticated user. A call without one comes from an operator or from the application itself.
///
/// Reducers do not see the caller, and the log has it only with the audit option, or for a call that was rejected or has failed.
/// A method copies into its action what the reducer needs.
#[derive(Clone)]
pub struct Caller(Arc<CallerIdentity>);

/// The id and the claims that the clones of a [`Caller`] share.
struct CallerIdentity {
    id: Box<str>,
    claims_json: Box<str>,
    /// The parsed `claims_json`, computed on first use because script containers need only the text.
    claims: OnceLock<Map<String, Value>>,
}

/// The error for a user id or claims that are invalid, for example too long.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CallerError(String);

impl Caller {
    /// Creates a caller without claims.
    ///
    /// # Errors
    /// Fails if the id is empty or longer than 512 bytes.
    pub fn new(id: &str) -> Result<Caller, CallerError> {
        if !(1..=ID_BYTES_MAX).contains(&id.len()) {
            return Err(CallerError(format!("a caller's id must have 1 to {ID_BYTES_MAX} bytes, got {}", id.len())));
        }
        Ok(Caller::of(id, "{}"))
    }

    /// Returns this caller with claims: facts that the login vouches for, such as a role.
    ///
    /// # Errors
    /// Fails if the claims are larger than 16 KiB as JSON.
    pub fn with_claims(self, claims: &Map<String, Value>) -> Result<Caller, CallerError> {
        let json = serde_json::to_string(claims).map_err(|error| CallerError(error.to_string()))?;
        if json.len() > CLAIMS_BYTES_MAX {
            let bytes = json.len();
            return Err(CallerError(format!("the claims have {bytes} bytes; at most {CLAIMS_BYTES_MAX} are allowed")));
        }
        // Check what the leader will check, because it drops a whole message that it cannot decode.
        crate::base::plain_json::from_str::<Map<String, Value>>(&json)
            .map_err(|error| CallerError(format!("the claims cannot be read back: {error}")))?;
        Ok(Caller::of(self.id(), &json))
    }

    fn of(id: &str, claims_json: &str) -> Caller {
        Caller(Arc::new(CallerIdentity { id: id.into(), claims_json: claims_json.into(), claims: OnceLock::new() }))
    }

    /// Returns the user's id.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.0.id
    }

    /// Returns the user's claims. For a JSON Web Token, they are its payload.
    #[must_use]
    pub fn claims(&self) -> &Map<String, Value> {
        self.0.claims.get_or_init(|| crate::base::plain_json::from_str(&self.0.claims_json).unwrap_or_default())
    }

    /// Returns the claims as the text of a JSON object.
    #[doc(hidden)]
    #[must_use]
    pub fn claims_json(&self) -> &str {
        &self.0.claims_json
    }
}

impl PartialEq for Caller {
    fn eq(&self, other: &Caller) -> bool {
        self.id() == other.id() && self.claims_json() == other.claims_json()
    }
}

impl Eq for Caller {}

/// Shows only the id, because claims can hold personal data.
impl fmt::Debug for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Caller").field(&self.id()).finish()
    }
}

/// The party that requested a call, as the leader passes it to the container.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Requester {
    /// An operator, the application, or the leader itself.
    #[default]
    Operator,
    /// An end user.
    User(Caller),
    /// The leader, with the outcome of the effect that has this id. If the state no longer lists that effect, the method
    /// does not run and the call has nothing to do.
    Effect(Arc<str>),
}

impl Requester {
    /// Returns the end user, if there is one.
    #[must_use]
    pub fn caller(&self) -> Option<&Caller> {
        if let Requester::User(caller) = self { Some(caller) } else { None }
    }
}

impl From<Option<Caller>> for Requester {
    fn from(caller: Option<Caller>) -> Requester {
        caller.map_or(Requester::Operator, Requester::User)
    }
}

/// The leader's reason not to run a user's call.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The call is logged as `Void`, and its node or its browser tab repeats it.
    Later,
    /// The call fails.
    Failed(Failure),
}

/// The way by which a call has reached its node.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CallSource {
    /// The application, or an operator's browser tab.
    #[default]
    Node,
    /// A request from an unknown address. The call is ordered with no other.
    Request,
    /// A `room` effect.
    RoomEffect,
    /// A user's browser tab or request, with a hash of its network address. That address pays for the call.
    Address(u64),
}

impl CallSource {
    /// Returns the source for the hash of an address, which is 0 for an operator.
    #[must_use]
    pub fn of_hash(hash: u64) -> CallSource {
        if hash == 0 { CallSource::Node } else { CallSource::Address(hash) }
    }
}

/// The data about a call's requester that the leader needs, and that is not written to the log.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserCall {
    /// The requester. Only an end user is encoded; any other is decoded as an operator.
    pub requester: Requester,
    /// The lowest call number for which the browser tab still awaits an answer. `None` unless the request id is a
    /// [`PageCall`](crate::ids::PageCall).
    pub oldest_open: Option<u64>,
    /// The way by which the call has arrived.
    pub source: CallSource,
    /// Set by the leader, and never encoded.
    pub refusal: Option<Refusal>,
    /// Set by the leader if it has discarded a run of the call, and never encoded.
    pub trial: Option<Box<Trial>>,
    /// Set by the leader if the call's room is full, and never encoded. The room is then measured before and after the call.
    pub is_measured: bool,
}

impl UserCall {
    /// The prefix of the request id of the call that a `room` effect makes.
    pub const ROOM_EFFECT_ID: &str = "effect:";

    /// Returns whether later calls of the same node may take effect before this one.
    #[must_use]
    pub fn may_wait(&self) -> bool {
        self.oldest_open.is_some() || self.source != CallSource::Node
    }

    /// Appends the encoding to `bytes`.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_u8(u8::from(self.requester.caller().is_some()));
        if let Some(caller) = self.requester.caller() {
            bytes.put_bytes(caller.id().as_bytes());
            bytes.put_bytes(caller.claims_json().as_bytes());
        }
        // Pages count from 1.
        bytes.put_varint(self.oldest_open.unwrap_or(0));
        bytes.put_varint(match self.source {
            CallSource::Node => 0,
            CallSource::Request => 1,
            CallSource::RoomEffect => 2,
            CallSource::Address(hash) => hash.max(if self.oldest_open.is_some() { 1 } else { 3 }),
        });
    }

    /// Reads what [`encode`](Self::encode) wrote.
    ///
    /// # Errors
    /// Fails if the bytes are truncated or do not describe a caller.
    pub fn decode(reader: &mut Reader<'_>) -> Result<UserCall, CodecError> {
        let caller = reader.flag("whether a call has a caller")?.then(|| decode_caller(reader)).transpose()?;
        let oldest_open = Some(reader.varint("a page's oldest call")?).filter(|number| *number > 0);
        let source = match (reader.varint("a call's source")?, oldest_open) {
            (1, None) => CallSource::Request,
            (2, None) => CallSource::RoomEffect,
            (hash, _) => CallSource::of_hash(hash),
        };
        Ok(UserCall { requester: caller.into(), oldest_open, source, ..UserCall::default() })
    }
}

pub(crate) fn decode_caller(reader: &mut Reader<'_>) -> Result<Caller, CodecError> {
    let id = reader.text("a caller", ID_BYTES_MAX)?;
    let claims = reader.text("a caller's claims", CLAIMS_BYTES_MAX)?;
    if id.is_empty()
        || !claims.starts_with('{')
        || crate::base::plain_json::from_str::<serde::de::IgnoredAny>(claims).is_err()
    {
        return Err(CodecError::invalid("a caller", "an empty id, or claims that are not a JSON object"));
    }
    Ok(Caller::of(id, claims))
}
