//! The users on whose behalf a simulation makes calls.

use conflux::runtime::Reader;
use conflux::{Caller, Random, RoomKind, RoomName, Users};

use crate::base::random::{chance, pick};
use crate::subject::erased::{AnyMethod, AnyState};

/// A container's access rules for end users: the methods they may call and the views they may read.
pub(crate) type UserRules = Users<AnyState, AnyMethod>;

/// Returns whether a name that a page opens is that of a view or of a select.
pub(crate) fn reader_of<S: 'static, M: 'static>(rules: &Users<S, M>, room: Option<&RoomName>, name: &str) -> Reader {
    if rules.has_select(room, name) { Reader::Select } else { Reader::View }
}

/// The percentage of calls to public methods that are made by an operator instead of an end user.
const OPERATOR_PERCENT: u64 = 10;

/// The percentage of generated calls that go to a room which is named after a user, if the container has kinds.
const USER_ROOM_PERCENT: u64 = 45;

/// The percentage of those calls whose room is named after their caller. The others get any user's room.
const OWN_ROOM_PERCENT: u64 = 50;

/// The users of a simulation. By default they are `u1`, `u2` and `u3`, without claims.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct SimulatedUsers(Vec<Caller>);

impl Default for SimulatedUsers {
    fn default() -> Self {
        SimulatedUsers(["u1", "u2", "u3"].map(|id| Caller::new(id).expect("the id is valid")).into())
    }
}

impl SimulatedUsers {
    /// Adds a user, replacing any user with the same id.
    pub(crate) fn add(&mut self, user: Caller) {
        self.0.retain(|known| known.id() != user.id());
        self.0.push(user);
    }

    /// Returns all users. There is at least one.
    pub(crate) fn all(&self) -> &[Caller] {
        &self.0
    }

    /// Draws the user who makes a call if its method is public. `None` is an operator, who also makes all other calls.
    pub(crate) fn draw(&self, rules: &UserRules, random: &mut Random) -> Option<Caller> {
        let admits_users = rules.views_and_selects().next().is_some();
        (admits_users && !chance(random, OPERATOR_PERCENT)).then(|| pick(random, &self.0))
    }

    /// Returns, for some calls, a room of the kind of `drawn` that is named after a user, such as `account/login:anna`.
    pub(crate) fn draw_room(
        &self,
        kinds: &[RoomKind],
        drawn: &RoomName,
        caller: Option<&Caller>,
        random: &mut Random,
    ) -> Option<RoomName> {
        if kinds.is_empty() || !chance(random, USER_ROOM_PERCENT) {
            return None;
        }
        let owner = match caller {
            Some(caller) if chance(random, OWN_ROOM_PERCENT) => caller.clone(),
            _ => pick(random, &self.0),
        };
        RoomName::new(&format!("{}/{}", drawn.kind(), owner.id())).ok()
    }
}

/// Returns the caller of a method that was generated for `user`: an operator unless users may call the method.
pub(crate) fn caller_for(rules: &UserRules, method: &AnyMethod, user: Option<Caller>) -> Option<Caller> {
    rules.allows(method).ok().and(user)
}
