//! Finds a `migrate` that would be skipped, or would convert a state twice.
//!
//! Both checks give `migrate` a state together with its own version. A `migrate` that checks its argument returns that unchanged.

use conflux_core::addressing::kinds;
use conflux_core::conversion::Conversion;
use conflux_core::difference::{Difference, paths_in_texts};
use conflux_core::{Container, RoomName, hints};

use crate::fit::change::{Change, RoomTexts, changed_rooms, text_in, version_of};
use crate::fit::finding::{Finding, Place};

/// Returns the rooms that a container's `migrate` changes although they have its version already.
fn changed_again<C: Container>(container: &C, state: &C::State, kind: Option<&str>) -> Vec<RoomTexts> {
    match container.migrate_again(state, kind) {
        Some(Ok(again)) => changed_rooms((container, state), (container, &again)).collect(),
        // A `migrate` that throws for its own version converts nothing.
        Some(Err(_)) | None => Vec::new(),
    }
}

fn differences(texts: &RoomTexts) -> Vec<Difference> {
    paths_in_texts(&texts.before, &texts.after)
}

/// Returns the first path at which a room changes. The order of keys is no change.
fn first_place(texts: &RoomTexts) -> Option<Place> {
    let path = differences(texts).into_iter().next()?.path;
    Some(Place { room: texts.room.clone(), path })
}

/// Returns what the earlier code's `migrate` would change in the rooms of a kind, although they have its version.
fn unguarded_changes<C: Container>(conversion: Conversion<'_, C>, state: &C::State, kind: &str) -> Vec<RoomTexts> {
    let had_kind = kinds(conversion.before).iter().any(|earlier| earlier.name == kind);
    if had_kind { changed_again(conversion.before, state, Some(kind)) } else { Vec::new() }
}

/// A kind's `migrate` runs only for a new version. That of a container without kinds runs at every upgrade.
pub(super) fn check_skipped<C: Container>(
    conversion: Conversion<'_, C>,
    knows_earlier: bool,
    change: &Change<'_, C>,
) -> Result<(), Finding> {
    let Conversion { before, next, .. } = conversion;
    for kind in kinds(next) {
        let changed = changed_again(next, change.converted, Some(&kind.name));
        let Some(first) = changed.first() else { continue };
        let room = first.room.as_ref();
        let is_skipped = if change.version_before(conversion, room) == kind.version {
            // A kind's `migrate` need not check its argument, so the one from its last version may always have had this result.
            let earlier =
                if knows_earlier { unguarded_changes(conversion, change.state, &kind.name) } else { Vec::new() };
            !earlier.iter().map(differences).eq(changed.iter().map(differences))
        } else {
            // `migrate` has run without any effect, because it waits for the new version instead of the old one.
            text_in(before, change.state, room) == first.before
        };
        if is_skipped && let Some(place) = changed.iter().find_map(first_place) {
            return Err(Finding::SkippedMigration { place, version: kind.version });
        }
    }
    Ok(())
}

pub(super) fn check_repeated<C: Container>(
    conversion: Conversion<'_, C>,
    knows_earlier: bool,
    change: &Change<'_, C>,
) -> Result<(), Finding> {
    let next = conversion.next;
    if !kinds(next).is_empty() {
        return if knows_earlier { check_repeated_in_kinds(conversion, change) } else { Ok(()) };
    }
    if !hints::migrates(next) {
        return Ok(());
    }
    let version = next.version();
    let keeps_version = change.version_before(conversion, None) == version;
    if keeps_version
        && next.migrate_again(change.converted, None).is_some()
        && !hints::extends(next, change.state, change.converted)
    {
        return Err(Finding::MigrationWithoutVersion { version });
    }
    match changed_again(next, change.converted, None).iter().find_map(first_place) {
        Some(place) => Err(Finding::RepeatedMigration { place, version }),
        None => Ok(()),
    }
}

/// Finds a new version's `migrate` that still makes the change of the last version's, because that did not check its argument.
fn check_repeated_in_kinds<C: Container>(conversion: Conversion<'_, C>, change: &Change<'_, C>) -> Result<(), Finding> {
    let Conversion { before, next, .. } = conversion;
    for kind in kinds(next) {
        let example: RoomName = kind.room("any");
        let version = version_of(before, Some(&example));
        if version == kind.version {
            continue;
        }
        for earlier in unguarded_changes(conversion, change.state, &kind.name) {
            let made = paths_in_texts(&earlier.before, &text_in(next, change.converted, earlier.room.as_ref()));
            if let Some(Difference { path, .. }) = differences(&earlier).into_iter().find(|it| made.contains(it)) {
                return Err(Finding::RepeatedMigration { place: Place { room: earlier.room, path }, version });
            }
        }
    }
    Ok(())
}
