//! Reads the hints that a container gives to the runtime. They are documented on the [`Container`] methods of the same
//! names.

#![allow(missing_docs)]

use crate::api::container::Container;

pub fn may_take_long(container: &impl Container) -> bool {
    container.may_take_long()
}

pub fn tells_when_long(container: &impl Container) -> bool {
    container.tells_when_long()
}

pub fn copies_at_once(container: &impl Container) -> bool {
    container.copies_at_once()
}

pub fn migrates(container: &impl Container) -> bool {
    container.migrates()
}

pub fn extends<C: Container>(container: &C, earlier: &C::State, state: &C::State) -> bool {
    container.extends(earlier, state)
}
