//! Edits to a source text, and the mapping back to the original.

use std::ops::Range;

/// A byte range and its replacement.
#[derive(Debug)]
pub(super) struct TextEdit {
    pub(super) place: Range<usize>,
    pub(super) with: String,
}

#[derive(Debug)]
pub(super) struct Edited {
    pub(super) text: String,
    written: Box<str>,
    /// The new and the original range of each edit, in order.
    changes: Vec<(Range<usize>, Range<usize>)>,
}

impl Edited {
    /// Applies `edits`, which must not overlap. Edits at the same position keep their order.
    pub(super) fn new(written: &str, mut edits: Vec<TextEdit>) -> Edited {
        edits.sort_by_key(|edit| (edit.place.start, edit.place.end));
        let mut text = String::with_capacity(written.len() + edits.len() * 24);
        let mut changes = Vec::with_capacity(edits.len());
        let mut done = 0;
        for TextEdit { place, with } in edits {
            text.push_str(&written[done..place.start]);
            let start = text.len();
            text.push_str(&with);
            done = place.end;
            changes.push((start..text.len(), place));
        }
        text.push_str(&written[done..]);
        Edited { text, written: written.into(), changes }
    }

    /// Returns the original text for `part` of the edited text.
    pub(super) fn written(&self, part: &str) -> Option<&str> {
        let start = self.text.find(part)?;
        self.written.get(self.place(start)?..self.place(start + part.len())?)
    }

    /// Maps an offset in the edited text to the original. Returns `None` inside an edit.
    fn place(&self, now: usize) -> Option<usize> {
        let before = self.changes.partition_point(|(new, _)| new.end <= now);
        if self.changes.get(before).is_some_and(|(new, _)| new.start < now) {
            return None;
        }
        Some(match before.checked_sub(1) {
            Some(last) => now - self.changes[last].0.end + self.changes[last].1.end,
            None => now,
        })
    }
}

/// The global object whose functions rewritten code calls in place of spread syntax. A file that contains this name is
/// not rewritten.
pub(crate) const GLOBAL: &str = "__conflux_spread";
