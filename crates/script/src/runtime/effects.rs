//! Lists a script's open effects.
//!
//! If `effects` returns a large object of the state, only its changes are listed, a bounded number at a time. Finding
//! them skips the parts that two trees share, so the cost does not depend on the size of a backlog.

use std::sync::Arc;

use conflux_core::{Agenda, Bookmark, Listing, RoomName};
use imbl::Vector;

use crate::base::agenda::EffectReader;
use crate::base::call::Method;
use crate::runtime::exports::{Hook, failure, placed};
use crate::runtime::heap::ReturnedEffects;
use crate::runtime::shared_heap::SharedHeap;
use crate::tree::{Name, Tree};

/// An object with at most this many effects is always listed whole.
const SHORT_LIST: usize = 16;

/// One listing of changes has at most this many newly changed effects, and at most as many from the backlog.
const PART_MAX: usize = 512;

/// How far an object of effects has been listed.
struct ListingProgress {
    seen: Tree,
    /// The ids that have changed up to `seen`, and that were not listed yet.
    unlisted: Vector<Arc<str>>,
}

impl SharedHeap {
    /// Returns an agenda with only the effects of one room's state. `since` is as in [`conflux_core::Agendas::agendas`].
    pub(super) fn effects(
        &self,
        state: &Tree,
        room: Option<&RoomName>,
        since: Option<&Option<Bookmark>>,
    ) -> Agenda<Method> {
        let kind = self.script.kind(room);
        let found = match (kind.has_hooks[Hook::Effects as usize], self.script.scheduled(state, "effects")) {
            (true, _) => self.enter().effects(kind, state).map_err(|cut| self.hook_failure(Hook::Effects, cut)),
            (false, Some(effects)) => Ok(ReturnedEffects::Stored(effects.clone())),
            (false, None) => return Agenda::default(),
        };
        let mut reader = EffectReader::new(&kind.methods[kind.public_count..], room);
        let listing = found.and_then(|found| match (found, since) {
            (ReturnedEffects::Stored(all), Some(since)) if all.len() > SHORT_LIST => {
                Ok(list_changes(all, since.as_ref().and_then(|it| it.downcast_ref()), &mut reader))
            }
            (ReturnedEffects::Stored(all), _) => {
                all.each_property(|id, effect| read(&mut reader, &String::from_utf8_lossy(id.text()), effect));
                Ok(Listing::default())
            }
            (ReturnedEffects::Computed(line), _) => match line.strip_prefix('S') {
                Some(json) => reader.read_list(json).map(|()| Listing::default()),
                None if line.is_empty() => Ok(Listing::default()),
                None => Err(failure(&line)),
            },
        });
        let place = &kind.hook_places[Hook::Effects as usize];
        reader.into_agenda(listing.map_err(|failure| placed(failure, place)))
    }
}

fn read(reader: &mut EffectReader<'_>, id: &str, effect: &Tree) {
    reader.read(id, &String::from_utf8_lossy(&effect.to_json()));
}

/// Lists the next part of the effects that were added, changed or removed after `since`, or of all effects without `since`.
/// `reader` receives the open effects. The result names the closed ones, and its bookmark holds the remaining ids.
fn list_changes(all: Tree, since: Option<&ListingProgress>, reader: &mut EffectReader<'_>) -> Listing {
    let mut changed = Vector::new();
    all.each_change(since.map_or(&Tree::Null, |it| &it.seen), |id| {
        changed.push_back(String::from_utf8_lossy(id.text()).into());
    });
    // A few changes go first, so that a new effect does not wait for a backlog.
    let mut unlisted = since.map(|it| it.unlisted.clone()).unwrap_or_default();
    let is_few = changed.len() <= PART_MAX;
    let mut part: Vec<Arc<str>> = Vec::new();
    match is_few {
        true => part.extend(changed),
        false => unlisted.append(changed),
    }
    let backlog = std::iter::from_fn(|| unlisted.pop_front()).take(PART_MAX);
    part.extend(backlog);
    let mut closed = Vec::new();
    for id in part {
        match all.get(Name::new(id.as_bytes())) {
            Some(effect) => read(reader, &id, effect),
            None => closed.push(id),
        }
    }
    let is_changes = since.is_some();
    let has_more = !unlisted.is_empty();
    let bookmark = Some(Arc::new(ListingProgress { seen: all, unlisted }) as Bookmark);
    Listing { invalid: Vec::new(), closed, is_changes, has_more, bookmark, failed_timer: None }
}
