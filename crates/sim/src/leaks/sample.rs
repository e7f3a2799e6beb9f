//! A generated call that can be generated again from another state.
//!
//! A script's `sample` sees the whole state, so it can put a secret into a call, such as the code of an invitation. No user could
//! make that call. The check recognizes it because `sample` generates another call from the disguised state.

use conflux::container::SampleScene;
use conflux::{Caller, Container, Payload, Random, RoomName};

use crate::subject::erased::{AnyMethod, AnyState, Erased};
use crate::subject::{Subject, has_same_kind};

/// Everything but the state from which a call is generated.
#[derive(Clone)]
pub(super) struct SampleInputs {
    pub(super) user: Option<Caller>,
    pub(super) room: Option<RoomName>,
    pub(super) seed: u64,
}

impl SampleInputs {
    /// Generates the call from `state`. Returns `None` if there is none, or if `sample` fails.
    pub(super) fn call(&self, subject: &Subject, container: &Erased, state: &AnyState) -> Option<AnyMethod> {
        let mut choose_room = |drawn: &RoomName, _: &mut Random| match self.room.as_ref().zip(container.rooms()) {
            Some((room, rooms)) if has_same_kind(rooms.kinds(), room, drawn) => room.clone(),
            _ => drawn.clone(),
        };
        let scene = SampleScene { state, caller: self.user.as_ref(), choose_room: &mut choose_room };
        subject.call(container, scene, &mut Random::new(self.seed)).ok()?
    }

    /// Returns whether the call depends on a difference between two states.
    pub(super) fn tells_apart(&self, subject: &Subject, container: &Erased, real: &AnyState, other: &AnyState) -> bool {
        let digest = |state: &AnyState| self.call(subject, container, state)?.digest().ok();
        let first = digest(real);
        // A `sample` that counts its calls differs each time, whatever the state is.
        first != digest(other) && first == digest(real)
    }
}
