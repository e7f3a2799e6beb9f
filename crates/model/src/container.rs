//! The model's container. Its state is the sequence of calls that took effect, so different histories have
//! different states.

use std::fmt;

use crate::batch::Verdict;

/// A call, identified by its caller and sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Call {
    /// The caller, counted from 0.
    pub origin: u8,
    /// The sequence number, counted from 1.
    pub nth: u8,
}

/// The `Call::origin` reserved for upgrades, so that the state can record a migration like an action.
const OPERATOR: u8 = 3;

impl Call {
    /// Returns the pseudo-call for the upgrade to code version `edition`, counted from 1.
    pub(crate) fn upgrade(edition: u8) -> Call {
        Call { origin: OPERATOR, nth: edition }
    }

    /// Returns the code version that this pseudo-call upgrades to, or `None` for an ordinary call.
    pub(crate) fn edition(self) -> Option<u8> {
        (self.origin == OPERATOR).then_some(self.nth)
    }

    /// Runs the call's method on `state` with code version `edition`. A caller's calls alternate between two kinds: one
    /// always returns an action, and the other rejects a state of odd length, so outcomes depend on the state seen. Odd
    /// code versions swap the two kinds.
    pub(crate) fn judge(self, state: History, edition: u8) -> Verdict {
        let refuses_odd = self.origin != OPERATOR && (self.origin + self.nth + edition).is_multiple_of(2);
        if refuses_odd && state.len() % 2 == 1 { Verdict::Rejected } else { Verdict::Action }
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", char::from(b'A' + self.origin), self.nth)
    }
}

/// A state: the calls that took effect, in order. Packed as a leading 1 bit and four bits per call, to be small and
/// fast to hash.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct History(u64);

impl History {
    /// The initial state.
    pub(crate) const EMPTY: History = History(1);

    /// Returns the number of actions that produced this state.
    pub(crate) fn len(self) -> u64 {
        u64::from((63 - self.0.leading_zeros()) / 4)
    }

    /// The reducer: returns this state with `call` appended.
    pub(crate) fn then(self, call: Call) -> History {
        assert!(self.len() < 15 && call.origin < 4 && call.nth < 4, "the bounds of the model are small");
        History(self.0 << 4 | u64::from(call.origin << 2 | call.nth))
    }

    /// Returns the state after the first `place` actions, or `None` if there are fewer.
    pub(crate) fn at(self, place: u64) -> Option<History> {
        Some(History(self.0 >> (4 * self.len().checked_sub(place)?)))
    }

    /// Returns the call that produced action number `place`, counted from 1.
    pub(crate) fn call(self, place: u64) -> Option<Call> {
        if place == 0 {
            return None;
        }
        let bits = (self.at(place)?.0 & 15) as u8;
        Some(Call { origin: bits >> 2, nth: bits & 3 })
    }

    /// The calls, in order.
    pub(crate) fn calls(self) -> impl Iterator<Item = Call> {
        (1..=self.len()).filter_map(move |place| self.call(place))
    }

    /// Returns the code version of the latest upgrade in this state, or 0 if there was none.
    pub(crate) fn edition(self) -> u8 {
        self.calls().filter_map(Call::edition).last().unwrap_or(0)
    }

    /// Returns whether `other` equals or extends this history.
    pub(crate) fn is_prefix_of(self, other: History) -> bool {
        other.at(self.len()) == Some(self)
    }
}

impl fmt::Debug for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[")?;
        for (at, call) in self.calls().enumerate() {
            write!(f, "{}{call}", if at == 0 { "" } else { " " })?;
        }
        f.write_str("]")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_exposes_its_calls_and_prefixes() {
        let a1 = Call { origin: 0, nth: 1 };
        let b2 = Call { origin: 1, nth: 2 };
        let history = History::EMPTY.then(a1).then(b2);
        assert_eq!(history.calls().collect::<Vec<_>>(), [a1, b2]);
        assert_eq!(history.at(1), Some(History::EMPTY.then(a1)));
        assert_eq!((history.call(0), history.call(2), history.call(3)), (None, Some(b2), None));
        assert!(History::EMPTY.is_prefix_of(history) && !history.is_prefix_of(History::EMPTY));
        assert_eq!(format!("{history:?}"), "[A1 B2]");
    }
}
