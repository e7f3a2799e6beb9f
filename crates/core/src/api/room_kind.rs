//! Kinds of room. The part of a room's name before the first `/` selects its state, methods and views.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::base::random::Random;
use crate::base::room::RoomName;
pub use crate::base::room::{NO_KIND, UnknownKind, kind_name};
use crate::reflect::call::CallError;

/// The methods by which the kind of `authKind()` is recognized, under any name.
const ACCOUNT_METHODS: [&str; 3] = ["apply", "expire", "write"];

/// The description of one kind of room.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RoomKind {
    /// The kind's name.
    pub name: String,
    /// The version of the kind's container.
    pub version: u32,
    /// The names of the methods, including the internal ones.
    pub methods: Vec<String>,
    /// The names of the views.
    pub views: Vec<String>,
}

impl RoomKind {
    /// Describes a kind.
    #[must_use]
    pub fn new(name: String, version: u32, methods: Vec<String>, views: Vec<String>) -> RoomKind {
        RoomKind { name, version, methods, views }
    }

    /// Returns whether a kind may have this name: 1 to 64 ASCII letters, digits, `_` and `-`. `exports.js` has the same rule.
    #[must_use]
    pub fn is_valid_name(name: &str) -> bool {
        (1..=64).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
    }

    /// Returns the name of this kind's room `id`.
    ///
    /// # Panics
    /// Panics if the result is not a valid name.
    #[must_use]
    pub fn room(&self, id: &str) -> RoomName {
        RoomName::new(&format!("{}/{id}", self.name)).expect("the kind and the id are valid")
    }

    /// Returns whether this is the kind that keeps the users' accounts.
    #[doc(hidden)]
    #[must_use]
    pub fn has_accounts(&self) -> bool {
        BTreeSet::from_iter(self.methods.iter().map(String::as_str)) == BTreeSet::from(ACCOUNT_METHODS)
    }

    /// Checks that this kind has a method.
    ///
    /// # Errors
    /// The error lists the kind's methods.
    pub fn check_method(&self, name: &str) -> Result<(), CallError> {
        // A Rust method that is not an enum has no names.
        let is_known = self.methods.is_empty() || self.methods.iter().any(|method| method == name);
        if is_known { Ok(()) } else { Err(CallError::unknown_method(name, self.methods.clone())) }
    }
}

/// Returns the position of a room's kind.
///
/// # Errors
/// Returns a message that lists the kinds.
pub fn position(kinds: &[RoomKind], room: &str) -> Result<usize, String> {
    locate(kinds, room).map_err(|error| error.to_string())
}

/// Like [`position`], with a typed error.
pub(crate) fn locate(kinds: &[RoomKind], room: &str) -> Result<usize, UnknownKind> {
    let name = kind_name(room);
    let unknown = || UnknownKind { name: name.to_owned(), kinds: kinds.iter().map(|kind| kind.name.clone()).collect() };
    kinds.iter().position(|kind| kind.name == name).ok_or_else(unknown)
}

/// Returns whether there are kinds, and `room` has none of them.
#[must_use]
pub fn is_unknown(kinds: &[RoomKind], room: Option<&RoomName>) -> bool {
    room.is_some() && !kinds.is_empty() && find(kinds, room).is_none()
}

/// Returns the kind of a room, if there is a room and it has one.
#[must_use]
pub fn find<'a>(kinds: &'a [RoomKind], room: Option<&RoomName>) -> Option<&'a RoomKind> {
    room.and_then(|room| kinds.iter().find(|kind| kind.name == room.kind()))
}

/// Returns the position of the kind in which the method `name` is to be called.
///
/// # Errors
/// Fails if the room has no kind, or the kind has no such method.
pub fn position_of_call(kinds: &[RoomKind], room: &RoomName, name: &str) -> Result<usize, CallError> {
    let nth = position(kinds, room).map_err(|message| CallError::Arguments { name: name.into(), message })?;
    kinds[nth].check_method(name).map(|()| nth)
}

/// Draws one of the rooms that simulations use: three of each kind, or three if there are no kinds.
pub fn sample_room(kinds: &[RoomKind], random: &mut Random) -> RoomName {
    if kinds.is_empty() {
        return RoomName::sample(random);
    }
    let kind = &kinds[random.below(kinds.len() as u64) as usize];
    match random.below(3) {
        0 => RoomName::new(&kind.name).expect("the name of a kind is valid"),
        nth => kind.room(&format!("r{nth}")),
    }
}

/// Returns whether [`sample_room`] can draw this room.
#[must_use]
pub fn is_sample_room(kinds: &[RoomKind], room: &RoomName) -> bool {
    match find(kinds, Some(room)) {
        Some(kind) => **room == *kind.name || ["r1", "r2"].iter().any(|id| kind.room(id) == *room),
        None => ["r1", "r2", "r3"].contains(&&**room),
    }
}

/// Generates a call in a random room. If its kind generates none, other rooms are tried, so that it does not lower the rate of calls.
///
/// # Errors
/// Returns the error of `sample`.
pub fn sample_call<M, E>(
    kinds: &[RoomKind],
    random: &mut Random,
    mut sample: impl FnMut(&RoomName, &mut Random) -> Result<Option<M>, E>,
) -> Result<Option<M>, E> {
    let mut tries = (0..=2 * kinds.len()).map(|_| sample(&sample_room(kinds, random), random));
    tries.find(|call| !matches!(call, Ok(None))).unwrap_or(Ok(None))
}

/// Like [`sample_room`], among the kinds that have the method `name`, if any has.
pub fn sample_room_for(kinds: &[RoomKind], name: &str, random: &mut Random) -> RoomName {
    let fitting = Vec::from_iter(kinds.iter().filter(|kind| kind.check_method(name).is_ok()).cloned());
    sample_room(if fitting.is_empty() { kinds } else { &fitting }, random)
}

/// Returns the room `id` of each kind, or that room alone if there are no kinds.
///
/// # Panics
/// Panics if `id` is not valid in a name.
#[must_use]
pub fn one_of_each(kinds: &[RoomKind], id: &str) -> Vec<RoomName> {
    match kinds {
        [] => vec![RoomName::new(id).expect("the id is valid")],
        kinds => kinds.iter().map(|kind| kind.room(id)).collect(),
    }
}

/// Returns each name of several lists once, in order.
pub fn union<'a>(lists: impl IntoIterator<Item = &'a Vec<String>>) -> Vec<String> {
    let mut all = Vec::new();
    for name in lists.into_iter().flatten() {
        if !all.contains(name) {
            all.push(name.clone());
        }
    }
    all
}
