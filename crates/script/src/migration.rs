//! Converts the state of an earlier script for a new one.

use conflux_core::addressing::check_kinds;
use conflux_core::bugs::{self, Bug};
use conflux_core::room_access::ROOMS_CHANGED;
use conflux_core::{Failure, RoomKind};

use crate::runtime::exports::{Script, ScriptKind, placed};
use crate::runtime::heap::Conversion;
use crate::runtime::rooms::key;
use crate::runtime::shared_heap::SharedHeap;
use crate::tree::Tree;

/// The script that produced a state.
#[derive(Clone, Copy)]
pub(crate) enum Earlier<'a> {
    Known(&'a Script),
    /// Only its version is known.
    Version(u32),
}

fn refusal(message: String) -> Failure {
    Failure { message, at: None }
}

/// Sorts the rooms into kinds if they had none, and runs `migrate`. Then adds the top-level keys that are new in the initial
/// state, because methods rely on them. A missing key that the earlier initial state also had was deleted, and is not added again.
pub(crate) fn convert(
    engine: &SharedHeap,
    earlier: Earlier<'_>,
    state: &Tree,
    is_limited: bool,
) -> Result<Tree, Failure> {
    let script = &engine.script;
    let (before, from_version) = match earlier {
        Earlier::Known(before) => (Some(before), before.version),
        Earlier::Version(version) => (None, version),
    };
    if before.is_some_and(|before| before.has_rooms != script.has_rooms) {
        return Err(refusal(ROOMS_CHANGED.into()));
    }
    let rooms = |state| script.parts(state).into_iter().filter_map(|(room, _)| room);
    let is_sorting = script.has_kinds()
        && match before {
            Some(before) => !before.has_kinds(),
            None => script.has_sorter && check_kinds(&script.named_kinds, rooms(state), false).is_err(),
        };
    if script.has_kinds() && before.is_none() && !is_sorting && script.kinds.iter().any(|kind| kind.has_migrator) {
        return Err(refusal(format!(
            "the data of version {from_version} lack their script, so the versions of its kinds are unknown: open them with that script, and upgrade"
        )));
    }
    // Code without mutations must not see timers and effects, and its own key of that name must not pass for them.
    let keeps_schedule = before.is_none_or(|before| before.has_mutations == script.has_mutations);
    let mut sorted = match keeps_schedule && !bugs::is(Bug::MigrateDropsSchedule) {
        true => state.clone(),
        false => script.try_map(state, |_, own| Ok(own.without_schedule()))?,
    };
    if is_sorting && script.has_sorter {
        engine.convert(&mut sorted, Conversion::Sort, is_limited)?;
    }
    if script.has_kinds() {
        check_kinds(&script.named_kinds, rooms(&sorted), is_sorting).map_err(refusal)?;
    }
    let version_before = |kind: &ScriptKind| match kind.nth.map(|nth| &script.named_kinds[nth]) {
        Some(RoomKind { name, .. }) => {
            Some(before.map_or(from_version, |before| before.kind_named(Some(name)).version))
                .filter(|version| *version != kind.version)
        }
        None => Some(from_version),
    };
    let versions = Vec::from_iter(script.kinds.iter().map(|kind| version_before(kind).filter(|_| kind.has_migrator)));
    migrate(engine, &sorted, &versions, before, is_limited)
}

/// Converts a state that has only `room`, which another script has exported with this `version`.
pub(crate) fn convert_room(engine: &SharedHeap, state: &Tree, room: &str, version: u32) -> Result<Tree, Failure> {
    let script = &engine.script;
    let own = script.kind_named(Some(room));
    // As in an upgrade, a script without kinds also migrates a state of its own version.
    let migrates = own.has_migrator && (version != own.version || own.nth.is_none());
    let versions = Vec::from_iter(script.kinds.iter().map(|kind| (migrates && kind.nth == own.nth).then_some(version)));
    migrate(engine, state, &versions, None, true)
}

/// Runs the `migrate` of a kind, or of a script without kinds, with any version. Returns `None` if there is none.
pub(crate) fn probe(
    engine: &SharedHeap,
    state: &Tree,
    kind: Option<&str>,
    version: u32,
) -> Option<Result<Tree, Failure>> {
    let script = &engine.script;
    let own = script.kind_named(kind);
    if !own.has_migrator {
        return None;
    }
    let versions = Vec::from_iter(script.kinds.iter().map(|kind| (kind.nth == own.nth).then_some(version)));
    let mut migrated = state.clone();
    Some(engine.convert(&mut migrated, Conversion::Migrate(&versions), true).map(|()| migrated))
}

/// Runs `migrate` for each kind that has an earlier version in `versions`, and adds the new keys of the initial state.
fn migrate(
    engine: &SharedHeap,
    sorted: &Tree,
    versions: &[Option<u32>],
    before: Option<&Script>,
    is_limited: bool,
) -> Result<Tree, Failure> {
    let script = &engine.script;
    let mut migrated = sorted.clone();
    if versions.iter().any(Option::is_some) {
        engine.convert(&mut migrated, Conversion::Migrate(versions), is_limited)?;
    }
    // An upgrade that is in the log already is never refused.
    let may_refuse = is_limited || before.is_none();
    let is_null = |tree: &Tree| matches!(tree, Tree::Null);
    script.try_map(&migrated, |room, next| {
        let kind = script.kind_named(room);
        let earlier = room.and_then(|room| sorted.get(key(room))).unwrap_or(sorted);
        if may_refuse && is_null(next) && !is_null(earlier) && !is_null(&kind.initial) {
            return Err(placed(engine.failure("migrate", "deletesState"), &kind.migrator_place));
        }
        let mut next = next.clone();
        next.complete(&kind.initial, before.map(|before| &before.kind_named(room).initial));
        Ok(next)
    })
}
