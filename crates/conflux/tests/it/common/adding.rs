//! A test container that stores its code in its history, as a script container does.

use std::sync::Arc;

use conflux::{Container, Context, Digest, Never, NewEdition};
use conflux_core::runtime::{Derived, Judgement, Runtime, RuntimeRef, Submission};
use conflux_core::{Agenda, Agendas, BatchContext, Bookmark, Decided, PayloadError, RoomName, Shape};

/// Adds each number, times its factor. The factor is its code: 0 does not load.
#[derive(Clone, Copy)]
pub(crate) struct Adding(pub(crate) u8);

impl Agendas<(u64, Vec<u32>), u64> for Adding {
    fn agendas(
        &self,
        state: &(u64, Vec<u32>),
        rooms: &[Option<RoomName>],
        is_whole: bool,
        since: &[Option<Bookmark>],
    ) -> Vec<Agenda<u64>> {
        Derived(self).agendas(state, rooms, is_whole, since)
    }

    fn is_effect_open(&self, state: &(u64, Vec<u32>), method: &u64, id: &Arc<str>) -> bool {
        Derived(self).is_effect_open(state, method, id)
    }
}

impl Runtime<Self> for Adding {
    fn decide_calls(
        &self,
        state: &mut (u64, Vec<u32>),
        batch: &BatchContext,
        calls: Vec<Submission<u64>>,
    ) -> Decided<Self> {
        Derived(self).decide_calls(state, batch, calls)
    }

    fn judge(&self, state: &(u64, Vec<u32>), method: u64, context: &Context<'_>) -> Judgement<Self> {
        Derived(self).judge(state, method, context)
    }

    fn fingerprint(&self, method: &u64) -> Result<Digest, PayloadError> {
        Derived(self).fingerprint(method)
    }

    fn shape(&self) -> Shape {
        Derived(self).shape()
    }

    fn for_history(&self, version: u32, code: Digest) -> Option<Self> {
        Derived(self).for_history(version, code)
    }

    fn ignored_version(&self) -> Option<u32> {
        None
    }

    fn has_mutations(&self) -> bool {
        false
    }

    fn rows(
        &self,
        earlier: Option<&(u64, Vec<u32>)>,
        state: &(u64, Vec<u32>),
        rooms: &[Option<conflux::RoomName>],
        tables: &[&conflux::Table],
    ) -> conflux::tables::Replacements {
        Derived(self).rows(earlier, state, rooms, tables)
    }

    fn awake_rooms(&self, _: &(u64, Vec<u32>)) -> Option<std::sync::Arc<dyn conflux_core::lookups::AwakeRooms>> {
        None
    }
}

impl Container for Adding {
    type State = (u64, Vec<u32>);
    type Method = u64;
    type Action = u64;
    type Rejection = Never;

    fn initial(&self) -> (u64, Vec<u32>) {
        (0, vec![])
    }

    fn decide(&self, _: &(u64, Vec<u32>), n: u64, _: &Context<'_>) -> Result<Option<u64>, Never> {
        Ok(Some(n))
    }

    fn reduce(&self, state: &mut (u64, Vec<u32>), n: &u64, _: &Context<'_>) {
        state.0 += n * u64::from(self.version());
    }

    fn version(&self) -> u32 {
        if self.0 == RELEASED { 1 } else { self.0.into() }
    }

    fn code(&self) -> Digest {
        Digest(self.0.into())
    }

    /// By them, nodes with other files know that they are of one application.
    fn methods(&self) -> Vec<String> {
        match self.0 {
            OTHER_APPLICATION => vec!["sell".into()],
            FEWER_METHODS => vec!["add".into()],
            _ => vec!["add".into(), "plus".into()],
        }
    }

    fn earlier_codes(&self) -> Vec<Digest> {
        if self.0 == 1 { vec![Adding(RELEASED).code()] } else { vec![] }
    }

    fn invariant(&self, _: &(u64, Vec<u32>)) -> Result<(), String> {
        if self.0 == STRICT { Err("planned".into()) } else { Ok(()) }
    }

    fn migrate(&self, from_version: u32, state: &mut (u64, Vec<u32>)) {
        state.1.push(from_version);
        if self.0 == LOSES {
            state.0 = 0;
        }
        if self.0 == SLOW_MIGRATION {
            #[expect(clippy::disallowed_methods, reason = "a migration blocks its thread")]
            std::thread::sleep(std::time::Duration::from_secs(7));
        }
    }

    fn runtime(&self) -> RuntimeRef<'_, Self> {
        RuntimeRef::Own(self)
    }

    fn migrates(&self) -> bool {
        self.0 == LOSES
    }

    fn extends(&self, earlier: &(u64, Vec<u32>), state: &(u64, Vec<u32>)) -> bool {
        earlier.0 == state.0
    }

    fn edition(&self) -> Option<Arc<[u8]>> {
        (self.0 != RELEASED).then(|| [self.0].into())
    }

    fn of_edition(&self, edition: &[u8]) -> Result<Adding, String> {
        match edition {
            [factor] if *factor > 0 && self.0 != RELEASED => Ok(Adding(*factor)),
            _ => Err("it does not load".into()),
        }
    }
}

/// The edition that begins to count anew.
pub(crate) const LOSES: u8 = 99;

/// The one that has no method of the others.
pub(crate) const OTHER_APPLICATION: u8 = 100;

/// The one that has lost a method.
pub(crate) const FEWER_METHODS: u8 = 101;

/// The one whose invariant no state keeps.
pub(crate) const STRICT: u8 = 102;

/// Edition 1 on a release of conflux that knows no editions.
pub(crate) const RELEASED: u8 = 103;

/// The edition whose `migrate` takes longer than a node serves pages without a leader.
pub(crate) const SLOW_MIGRATION: u8 = 105;

pub(crate) fn to(factor: u8) -> NewEdition {
    NewEdition::new([factor].into())
}
