//! Tracks where the parts of a copy come from, so that an item of `[...list, x]` is identical to the item of
//! `list`.

use crate::draft::access::Lent;
use crate::draft::ffi::OwnedValue;

/// Records which parts of the state a shallow copy was made from: at most one source for an object, or one per range of
/// items for a list.
#[derive(Clone, Default)]
pub(super) struct CopyOrigins(Vec<Piece>);

#[derive(Clone)]
struct Piece {
    /// Index of the first item. The piece ends where the next one starts.
    start: usize,
    /// The source of these items, or `None` for items that were added to the copy itself.
    origin: Option<CopyOrigin>,
}

/// The view, and the position in it, from which a part of a shallow copy was taken.
#[derive(Clone)]
pub(super) struct CopyOrigin {
    pub(super) view: OwnedValue,
    /// The access mode for the objects and lists nested in the source view.
    pub(super) lent: Lent,
    /// The item's index in the source view.
    pub(super) nth: usize,
    /// Number of splices of the source view before the copy was made.
    pub(super) version: usize,
}

/// A splice of a list.
pub(super) struct ListSplice {
    pub(super) at: usize,
    pub(super) removed: usize,
    pub(super) added: usize,
}

/// Follows the list item that had index `nth` after the first `version` splices in `edits`. Yields the splice count and
/// the item's index at that point and after each later splice, until the item is removed.
pub(super) fn places(edits: &[ListSplice], version: usize, nth: usize) -> impl Iterator<Item = (usize, usize)> {
    std::iter::successors(Some((version, nth)), |(version, nth)| {
        let edit = edits.get(*version)?;
        let next = match *nth {
            nth if nth < edit.at => nth,
            nth if nth < edit.at + edit.removed => return None,
            nth => nth - edit.removed + edit.added,
        };
        Some((version + 1, next))
    })
}

/// Returns an item's index before `edits`, or `None` if one of them added it.
pub(super) fn before(edits: &[ListSplice], nth: usize) -> Option<usize> {
    edits.iter().rev().try_fold(nth, |nth, edit| match nth {
        _ if nth < edit.at => Some(nth),
        _ if nth < edit.at + edit.added => None,
        _ => Some(nth - edit.added + edit.removed),
    })
}

impl CopyOrigins {
    pub(super) fn new(view: OwnedValue, lent: Lent, version: usize) -> CopyOrigins {
        CopyOrigins(vec![Piece { start: 0, origin: Some(CopyOrigin { view, lent, nth: 0, version }) }])
    }

    /// Returns where item `nth` was copied from, or `None` if it was not copied. All properties of an object share one
    /// source.
    pub(super) fn find(&self, nth: usize) -> Option<CopyOrigin> {
        let piece = &self.0[self.0.partition_point(|piece| piece.start <= nth).checked_sub(1)?];
        piece.origin.clone().map(|origin| CopyOrigin { nth: origin.nth + nth - piece.start, ..origin })
    }

    /// Returns the start, exclusive end and source of each copied range, for a list of `length` items.
    pub(super) fn pieces(&self, length: usize) -> Vec<(usize, usize, CopyOrigin)> {
        let ends = self.0.iter().skip(1).map(|piece| piece.start).chain([length]);
        let pieces = self.0.iter().zip(ends);
        pieces.filter_map(|(piece, end)| Some((piece.start, end, piece.origin.clone()?))).collect()
    }

    pub(super) fn each_held(&self, mut see: impl FnMut(&OwnedValue)) {
        for origin in self.0.iter().filter_map(|piece| piece.origin.as_ref()) {
            see(&origin.view);
        }
    }

    /// Returns the sources of the items `from..to`, renumbered from 0.
    pub(super) fn part(&self, from: usize, to: usize) -> CopyOrigins {
        let first = Piece { start: 0, origin: self.find(from) };
        let rest = self.0.iter().filter(|piece| (from + 1..to).contains(&piece.start));
        CopyOrigins(
            std::iter::once(first)
                .chain(rest.map(|piece| Piece { start: piece.start - from, ..piece.clone() }))
                .collect(),
        )
    }

    /// Records that `removed` items at `at` were replaced by `added` items whose sources are `origins`. The list had
    /// `length` items before.
    pub(super) fn splice(&mut self, length: usize, at: usize, removed: usize, added: usize, origins: &CopyOrigins) {
        if self.0.is_empty() && origins.0.is_empty() {
            return;
        }
        let own = |origins: &CopyOrigins| {
            if origins.0.is_empty() { CopyOrigins(vec![Piece { start: 0, origin: None }]) } else { origins.clone() }
        };
        let before = own(self);
        let parts = [
            (0, before.part(0, at), at),
            (at, own(origins), added),
            (at + added, before.part(at + removed, length), length - at - removed),
        ];
        let pieces = parts.into_iter().filter(|(_, _, items)| *items > 0);
        self.0 = pieces
            .flat_map(|(start, part, _)| {
                part.0.into_iter().map(move |piece| Piece { start: piece.start + start, ..piece })
            })
            .collect();
    }
}
