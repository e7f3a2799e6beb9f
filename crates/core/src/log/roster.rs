//! The roster: the replicated set of intended voters, towards which the leader moves the Raft membership.
//!
//! The Raft engine knows only the actual voters. The intent is committed first, so that the next leader can finish a
//! change that its predecessor started. A node that is intended to vote is said to have a *seat*.

use std::collections::BTreeSet;
use std::fmt;

use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::ids::{Incarnation, NodeName};
use crate::log::edition::Upgrade;
use crate::log::level::Addendum;

/// The maximum number of intended voters.
pub const SEATS_MAX: usize = 64;
/// The maximum number of removed node identities that are barred from rejoining. The oldest are forgotten first.
pub const TOMBSTONES_MAX: usize = 4096;

/// The target membership: the names of the nodes that should vote, and the removed nodes that may never rejoin.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    /// The names of the nodes that should vote. `None` until the first change; until then the founding members vote.
    seats: Option<BTreeSet<NodeName>>,
    /// The name of each removed node and the id of its data, oldest first.
    tombstones: Vec<(NodeName, Incarnation)>,
    /// A code upgrade or extra batch metadata that a `Record::Roster` transports instead of a membership; the other
    /// fields are then unused. New `Record` variants for them would break programs that match on it.
    carried: Option<Box<Carried>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Carried {
    Upgrade(Upgrade),
    Addendum(Addendum),
}

/// A change to the intended voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RosterChange {
    /// Makes the named node a voter once it has joined and caught up.
    Seat(NodeName),
    /// Removes the named node from the voters. It may continue as a learner.
    Unseat(NodeName),
    /// Removes the named node from the voters, and bars it from rejoining with its current data.
    Remove {
        /// The node's name.
        name: NodeName,
        /// The ids of the node's data that the leader knows. A node with one of them may never rejoin.
        incarnations: BTreeSet<Incarnation>,
    },
}

/// The reason a change to the set of voters is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RosterError {
    /// The change would remove the last voter.
    #[error("{0} is the only voter: make another node a voter first")]
    LastSeat(NodeName),
    /// The change would exceed `SEATS_MAX` voters.
    #[error("there are already {SEATS_MAX} voters, which is the maximum: remove or demote one first")]
    Full,
}

impl RosterChange {
    /// Returns the name of the affected node.
    #[must_use]
    pub fn name(&self) -> &NodeName {
        match self {
            RosterChange::Seat(name) | RosterChange::Unseat(name) | RosterChange::Remove { name, .. } => name,
        }
    }

    /// Encodes the change for sending to the leader.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.put_u8(match self {
            RosterChange::Seat(_) => 0,
            RosterChange::Unseat(_) => 1,
            RosterChange::Remove { .. } => 2,
        });
        bytes.put_bytes(self.name().as_bytes());
        if let RosterChange::Remove { incarnations, .. } = self {
            bytes.put_varint(incarnations.len() as u64);
            for incarnation in incarnations {
                bytes.put_u64(incarnation.0);
            }
        }
        bytes
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// Fails if the bytes are not a valid change.
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut reader = Reader::new(bytes);
        let tag = reader.u8("a change of the roster")?;
        let name = reader.node_name()?;
        let change = match tag {
            0 => RosterChange::Seat(name),
            1 => RosterChange::Unseat(name),
            2 => {
                let count = reader.count("the removed incarnations", 8)?;
                let read = |_| Ok(Incarnation(reader.u64("an incarnation")?));
                RosterChange::Remove { name, incarnations: (0..count).map(read).collect::<Result<_, CodecError>>()? }
            }
            other => return Err(CodecError::invalid("a change of the roster", other)),
        };
        reader.end()?;
        Ok(change)
    }
}

impl fmt::Display for RosterChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RosterChange::Seat(name) => write!(f, "{name} is to vote"),
            RosterChange::Unseat(name) => write!(f, "{name} is not to vote"),
            RosterChange::Remove { name, .. } => write!(f, "{name} is to leave"),
        }
    }
}

impl Roster {
    pub(crate) fn of_upgrade(upgrade: Upgrade) -> Roster {
        Roster { carried: Some(Box::new(Carried::Upgrade(upgrade))), ..Roster::default() }
    }

    pub(crate) fn of_addendum(addendum: Addendum) -> Roster {
        Roster { carried: Some(Box::new(Carried::Addendum(addendum))), ..Roster::default() }
    }

    pub(crate) fn upgrade(&self) -> Option<&Upgrade> {
        if let Some(Carried::Upgrade(upgrade)) = self.carried.as_deref() { Some(upgrade) } else { None }
    }

    /// Returns the batch's extra metadata, if this value only transports that in a `Record::Roster`.
    #[must_use]
    pub fn addendum(&self) -> Option<&Addendum> {
        if let Some(Carried::Addendum(addendum)) = self.carried.as_deref() { Some(addendum) } else { None }
    }

    /// Returns the intended voters, or `None` if they were never changed and the founding members vote.
    #[must_use]
    pub fn seats(&self) -> Option<&BTreeSet<NodeName>> {
        self.seats.as_ref()
    }

    /// Returns whether the node with this name and `incarnation` (the id of its data) was permanently removed from the
    /// cluster.
    #[must_use]
    pub fn is_removed(&self, name: &NodeName, incarnation: Incarnation) -> bool {
        self.tombstones.iter().any(|(removed, of)| *of == incarnation && removed == name)
    }

    /// Returns whether a node with this name was ever permanently removed, whatever data it had.
    #[must_use]
    pub fn has_removed(&self, name: &NodeName) -> bool {
        self.tombstones.iter().any(|(removed, _)| removed == name)
    }

    /// Returns the target membership after `change`, which may have no effect. `voters` are the current Raft voters;
    /// the first change starts from them.
    ///
    /// # Errors
    /// Fails if there would be no voters or too many.
    pub fn after(&self, change: &RosterChange, voters: &BTreeSet<NodeName>) -> Result<Roster, RosterError> {
        let mut next = self.clone();
        let seats = next.seats.get_or_insert_with(|| voters.clone());
        match change {
            RosterChange::Seat(name) => {
                if seats.insert(name.clone()) && seats.len() > SEATS_MAX {
                    return Err(RosterError::Full);
                }
            }
            RosterChange::Unseat(name) => {
                seats.remove(name);
            }
            RosterChange::Remove { name, incarnations } => {
                seats.remove(name);
                for incarnation in incarnations {
                    if !next.tombstones.iter().any(|(removed, of)| of == incarnation && removed == name) {
                        next.tombstones.push((name.clone(), *incarnation));
                    }
                }
                let forgotten = next.tombstones.len().saturating_sub(TOMBSTONES_MAX);
                next.tombstones.drain(..forgotten);
            }
        }
        if seats.is_empty() {
            return Err(RosterError::LastSeat(change.name().clone()));
        }
        Ok(next)
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_u8(u8::from(self.seats.is_some()));
        if let Some(seats) = &self.seats {
            bytes.put_varint(seats.len() as u64);
            for name in seats {
                bytes.put_bytes(name.as_bytes());
            }
        }
        bytes.put_varint(self.tombstones.len() as u64);
        for (name, incarnation) in &self.tombstones {
            bytes.put_bytes(name.as_bytes());
            bytes.put_u64(incarnation.0);
        }
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let seats = if reader.flag("the seats")? {
            let count = reader.count("the seats", 2)?;
            let seats = (0..count).map(|_| reader.node_name()).collect::<Result<BTreeSet<_>, _>>()?;
            if seats.is_empty() || seats.len() > SEATS_MAX {
                return Err(CodecError::invalid("the seats", seats.len()));
            }
            Some(seats)
        } else {
            None
        };
        let count = reader.count("the removed nodes", 10)?;
        if count > TOMBSTONES_MAX {
            return Err(CodecError::invalid("the removed nodes", count));
        }
        let tombstone = |_| Ok((reader.node_name()?, Incarnation(reader.u64("an incarnation")?)));
        Ok(Roster { seats, carried: None, tombstones: (0..count).map(tombstone).collect::<Result<_, CodecError>>()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(names: &[&str]) -> BTreeSet<NodeName> {
        names.iter().map(|name| (*name).into()).collect()
    }

    #[test]
    fn changes_start_from_the_voters_and_keep_at_least_one() {
        let founders = names(&["a", "b"]);
        let roster = Roster::default().after(&RosterChange::Seat("c".into()), &founders).expect("there is room");
        assert_eq!(roster.seats(), Some(&names(&["a", "b", "c"])));
        let remove = RosterChange::Remove { name: "a".into(), incarnations: [Incarnation(1), Incarnation(2)].into() };
        // Once the roster has seats, the current voters are ignored.
        let roster = roster.after(&remove, &names(&["x"])).expect("others are left");
        assert_eq!(roster.seats(), Some(&names(&["b", "c"])));
        assert!(roster.is_removed(&"a".into(), Incarnation(2)));
        assert!(!roster.is_removed(&"b".into(), Incarnation(2)) && !roster.is_removed(&"a".into(), Incarnation(3)));
        assert!(roster.has_removed(&"a".into()) && !roster.has_removed(&"b".into()));
        assert_eq!(roster.after(&remove, &founders).as_ref(), Ok(&roster), "removed twice is removed once");
        let roster = roster.after(&RosterChange::Unseat("b".into()), &founders).expect("one is left");
        let last = roster.after(&RosterChange::Unseat("c".into()), &founders);
        assert_eq!(last, Err(RosterError::LastSeat("c".into())));
    }

    #[test]
    fn seats_and_tombstones_are_bounded() {
        let many: BTreeSet<NodeName> = (0..SEATS_MAX).map(|n| format!("n{n}").into()).collect();
        assert_eq!(Roster::default().after(&RosterChange::Seat("more".into()), &many), Err(RosterError::Full));
        let fewer = many.iter().skip(1).cloned().collect();
        let full = Roster::default().after(&RosterChange::Seat("more".into()), &fewer).expect("there is room for one");
        assert_eq!(full.seats().map(BTreeSet::len), Some(SEATS_MAX));
        let incarnations = (0..TOMBSTONES_MAX as u64 + 1).map(Incarnation).collect();
        let remove = RosterChange::Remove { name: "z".into(), incarnations };
        let roster = Roster::default().after(&remove, &many).expect("others are left");
        assert!(!roster.is_removed(&"z".into(), Incarnation(0)) && roster.is_removed(&"z".into(), Incarnation(1)));
    }

    #[test]
    fn a_roster_round_trips() {
        let remove = RosterChange::Remove { name: "a".into(), incarnations: [Incarnation(7)].into() };
        for change in [RosterChange::Seat("c".into()), RosterChange::Unseat("b".into()), remove.clone()] {
            assert_eq!(RosterChange::decode(&change.encode()), Ok(change));
        }
        for roster in [Roster::default(), Roster::default().after(&remove, &names(&["a", "b"])).expect("one is left")] {
            let mut bytes = Vec::new();
            roster.encode(&mut bytes);
            let mut reader = Reader::new(&bytes);
            assert_eq!(Roster::decode(&mut reader), Ok(roster));
            assert_eq!(reader.end(), Ok(()));
        }
        let more = [remove.encode(), vec![0]].concat();
        assert_eq!(RosterChange::decode(&more), Err(CodecError::Trailing(1)));
    }

    #[test]
    fn an_impossible_roster_fails_to_decode() {
        let read = |seats: Option<usize>, removed: usize| {
            let named = |count| (0..count).map(|n| NodeName::from(format!("n{n}")));
            let tombstones = named(removed).map(|name| (name, Incarnation(1))).collect();
            let mut bytes = Vec::new();
            Roster { seats: seats.map(|count| named(count).collect()), tombstones, carried: None }.encode(&mut bytes);
            Roster::decode(&mut Reader::new(&bytes)).is_ok()
        };
        assert!(read(None, 0) && read(Some(1), TOMBSTONES_MAX) && read(Some(SEATS_MAX), 1));
        assert!(!read(Some(0), 0) && !read(Some(SEATS_MAX + 1), 0) && !read(Some(1), TOMBSTONES_MAX + 1));
    }

    #[test]
    fn a_change_displays_its_intent() {
        let remove = RosterChange::Remove { name: "a".into(), incarnations: BTreeSet::new() };
        let texts = [RosterChange::Seat("a".into()), RosterChange::Unseat("a".into()), remove].map(|it| it.to_string());
        assert_eq!(texts, ["a is to vote", "a is not to vote", "a is to leave"]);
    }
}
