//! The users on whose behalf a simulation makes calls.

use conflux::runtime::Reader;
use conflux::{Caller, Random, RoomName, Users};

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

    /// Draws the caller of a method. `None` is an operator, who makes all the calls that users may not make.
    pub(crate) fn draw<S: 'static, M: 'static>(
        &self,
        rules: &Users<S, M>,
        method: &M,
        random: &mut Random,
    ) -> Option<Caller> {
        (rules.allows(method).is_ok() && !chance(random, OPERATOR_PERCENT)).then(|| pick(random, &self.0))
    }
}
