//! Finds a `migrate` that would be skipped, or would convert a state twice.
//!
//! The checks give `migrate` a state together with another version than an upgrade would. For the state's own version, a `migrate` that
//! checks its argument returns the state unchanged.

use conflux_core::addressing::kinds;
use conflux_core::conversion::Conversion;
use conflux_core::difference::{Difference, paths_in_texts};
use conflux_core::{Container, Failure, RoomKind, hints};

use crate::fit::change::{Change, RoomTexts, changed_rooms, text_in, version_of};
use crate::fit::finding::{Finding, Place};

/// Returns the rooms that a container's `migrate` changes if it gets `version`.
fn probe<C: Container>(
    container: &C,
    state: &C::State,
    kind: Option<&RoomKind>,
    version: u32,
) -> Result<Vec<RoomTexts>, Failure> {
    let migrated = container.probe_migration(state, kind.map(|kind| kind.name.as_str()), version).transpose()?;
    Ok(migrated.map(|migrated| changed_rooms((container, state), (container, &migrated)).collect()).unwrap_or_default())
}

fn differences(texts: &RoomTexts) -> Vec<Difference> {
    paths_in_texts(&texts.before, &texts.after)
}

/// Returns the first path at which one of the rooms changes. The order of keys is no change.
fn first_place(rooms: &[RoomTexts]) -> Option<Place> {
    rooms
        .iter()
        .find_map(|texts| Some(Place { room: texts.room.clone(), path: differences(texts).into_iter().next()?.path }))
}

/// Returns what the earlier code's `migrate` would change in the rooms of a kind, if it got their own version. A kind's `migrate` need
/// not check its argument.
fn unguarded_changes<C: Container>(before: &C, state: &C::State, kind: &RoomKind) -> Vec<RoomTexts> {
    let earlier = kinds(before).iter().find(|earlier| earlier.name == kind.name);
    earlier.and_then(|earlier| probe(before, state, Some(earlier), earlier.version).ok()).unwrap_or_default()
}

pub(super) fn check_skipped<C: Container>(
    conversion: Conversion<'_, C>,
    knows_earlier: bool,
    change: &Change<'_, C>,
) -> Result<(), Finding> {
    if kinds(conversion.next).is_empty() {
        return check_first_guard(conversion, change, None);
    }
    for kind in kinds(conversion.next) {
        check_first_guard(conversion, change, Some(kind))?;
        check_skipped_in_kind(conversion, knows_earlier, change, kind)?;
    }
    Ok(())
}

/// Finds a first `migrate` that waits for version 0, although code without a `version` has version 1.
fn check_first_guard<C: Container>(
    conversion: Conversion<'_, C>,
    change: &Change<'_, C>,
    kind: Option<&RoomKind>,
) -> Result<(), Finding> {
    let next = conversion.next;
    let example = kind.map(|kind| kind.room("any"));
    let leaves_first_version =
        change.version_before(conversion, example.as_ref()) == 1 && version_of(next, example.as_ref()) > 1;
    if !leaves_first_version || !hints::extends(next, change.state, change.converted) {
        return Ok(());
    }
    let changed = |version| first_place(&probe(next, change.converted, kind, version).unwrap_or_default());
    match changed(0) {
        Some(place) if changed(1).is_none() => Err(Finding::MigrationAwaitsZero { place }),
        _ => Ok(()),
    }
}

/// A kind's `migrate` runs only for a new version. That of a container without kinds runs at every upgrade.
fn check_skipped_in_kind<C: Container>(
    conversion: Conversion<'_, C>,
    knows_earlier: bool,
    change: &Change<'_, C>,
    kind: &RoomKind,
) -> Result<(), Finding> {
    let Conversion { before, next, .. } = conversion;
    // A `migrate` that throws for its own version converts nothing.
    let changed = probe(next, change.converted, Some(kind), kind.version).unwrap_or_default();
    let Some(place) = first_place(&changed) else { return Ok(()) };
    let is_skipped = if change.version_before(conversion, place.room.as_ref()) == kind.version {
        // Only the earlier code can show whether this is still the `migrate` that has led to this version.
        let is_as_before = || {
            unguarded_changes(before, change.converted, kind)
                .iter()
                .map(differences)
                .eq(changed.iter().map(differences))
        };
        knows_earlier && !is_as_before()
    } else {
        // `migrate` has run without any effect, because it waits for the new version instead of the old one.
        changed.iter().all(|texts| text_in(before, change.state, texts.room.as_ref()) == texts.before)
    };
    if is_skipped { Err(Finding::SkippedMigration { place, version: kind.version }) } else { Ok(()) }
}

pub(super) fn check_repeated<C: Container>(
    conversion: Conversion<'_, C>,
    knows_earlier: bool,
    change: &Change<'_, C>,
) -> Result<(), Finding> {
    let next = conversion.next;
    if !kinds(next).is_empty() {
        if !knows_earlier {
            return Ok(());
        }
        return kinds(next).iter().try_for_each(|kind| check_repeated_in_kind(conversion, change, kind));
    }
    let version = next.version();
    let Some(again) = next.probe_migration(change.converted, None, version) else { return Ok(()) };
    if change.version_before(conversion, None) == version && !hints::extends(next, change.state, change.converted) {
        return Err(Finding::MigrationWithoutVersion { version });
    }
    let again = again.map_err(|failure| Finding::MigrationFailsAgain { version, failure })?;
    let changed = Vec::from_iter(changed_rooms((next, change.converted), (next, &again)));
    first_place(&changed).map_or(Ok(()), |place| Err(Finding::RepeatedMigration { place, version }))
}

/// Finds a new version's `migrate` that still makes the change of the last version's, because that did not check its argument.
fn check_repeated_in_kind<C: Container>(
    conversion: Conversion<'_, C>,
    change: &Change<'_, C>,
    kind: &RoomKind,
) -> Result<(), Finding> {
    let Conversion { before, next, .. } = conversion;
    let version = version_of(before, Some(&kind.room("any")));
    if version == kind.version {
        return Ok(());
    }
    for earlier in unguarded_changes(before, change.state, kind) {
        let made = paths_in_texts(&earlier.before, &text_in(next, change.converted, earlier.room.as_ref()));
        if let Some(Difference { path, .. }) = differences(&earlier).into_iter().find(|it| made.contains(it)) {
            return Err(Finding::RepeatedMigration { place: Place { room: earlier.room, path }, version });
        }
    }
    Ok(())
}
