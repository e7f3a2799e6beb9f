//! Computes the length of a tree's JSON from that of an earlier tree, without visiting the parts that they share.

use super::{Name, Tree, push_number, push_quoted};

/// The tree is too long or nests too deeply, or has a key that is not UTF-8.
struct Exceeded;

/// The bytes that differ between two trees.
struct Measure {
    added: usize,
    removed: usize,
    /// The limit for `added`. A tree can have one part many times, so its JSON can be far larger than its memory.
    bytes_max: usize,
    scratch: Vec<u8>,
}

impl Tree {
    /// Returns the length of the JSON, or `None` if the tree exceeds a limit. `earlier` is a tree within the same limits, with
    /// its length.
    pub(crate) fn json_length(
        &self,
        earlier: Option<(&Tree, usize)>,
        bytes_max: usize,
        levels_max: usize,
    ) -> Option<usize> {
        let mut measure = Measure { added: 0, removed: 0, bytes_max, scratch: Vec::new() };
        measure.change(earlier.map(|(tree, _)| tree), Some(self), levels_max).ok()?;
        Some(earlier.map_or(0, |(_, bytes)| bytes) + measure.added - measure.removed)
            .filter(|bytes| *bytes <= bytes_max)
    }

    /// Returns the length of the brackets and commas of an object or list, or the length of another value.
    fn own_length(&self, scratch: &mut Vec<u8>) -> usize {
        scratch.clear();
        match self {
            Tree::Null | Tree::Bool(true) => return 4,
            Tree::Bool(false) => return 5,
            Tree::Number(number) => push_number(scratch, *number),
            Tree::Short(..) | Tree::Text(_) => push_quoted(scratch, self.as_text().unwrap_or_default()),
            _ => return self.len().max(1) + 1,
        }
        scratch.len()
    }
}

impl Measure {
    /// Counts the replacement of `old` by `new`, which may nest `levels` deep.
    fn change(&mut self, old: Option<&Tree>, new: Option<&Tree>, levels: usize) -> Result<(), Exceeded> {
        if let (Some(old), Some(new)) = (old, new) {
            if old.is_same(new) {
                return Ok(());
            }
            if (old.is_list(), old.is_object()) != (new.is_list(), new.is_object()) {
                return self.change(Some(old), None, levels).and_then(|()| self.change(None, Some(new), levels));
            }
        }
        self.removed += old.map_or(0, |old| old.own_length(&mut self.scratch));
        self.added += new.map_or(0, |new| new.own_length(&mut self.scratch));
        if self.added > self.bytes_max {
            return Err(Exceeded);
        }
        let Some(any) = old.or(new).filter(|any| any.is_list() || any.is_object()) else { return Ok(()) };
        let levels = levels.checked_sub(1).ok_or(Exceeded)?;
        let old = old.unwrap_or(&Tree::Null);
        let new = new.unwrap_or(&Tree::Null);
        if any.is_list() { self.items(old, new, levels) } else { self.properties(old, new, levels) }
    }

    fn items(&mut self, old: &Tree, new: &Tree, levels: usize) -> Result<(), Exceeded> {
        old.unshared_runs(new).into_iter().try_for_each(|run| {
            self.run(&Vec::from_iter(old.items_in(run.old)), &Vec::from_iter(new.items_in(run.new)), levels)
        })
    }

    fn run(&mut self, old: &[&Tree], new: &[&Tree], levels: usize) -> Result<(), Exceeded> {
        // An insertion or a removal moves the later items, so those are paired from the end.
        let tail = old.iter().rev().zip(new.iter().rev()).take_while(|(old, new)| old.is_same(new)).count();
        let old = &old[..old.len() - tail];
        let new = &new[..new.len() - tail];
        (0..old.len().max(new.len()))
            .try_for_each(|nth| self.change(old.get(nth).copied(), new.get(nth).copied(), levels))
    }

    fn properties(&mut self, old: &Tree, new: &Tree, levels: usize) -> Result<(), Exceeded> {
        let mut done = Ok(());
        let mut see = |name: Name<'_>, old: Option<&Tree>, new: Option<&Tree>| {
            if done.is_ok() {
                done = self.property(name, old, new, levels);
            }
        };
        if let (Tree::Map(old, _), Tree::Map(new, _)) = (old, new) {
            old.each_unshared(new, |name, old, new| see(name, old.map(|it| it.1), new.map(|it| it.1)));
        } else {
            old.each_property(|name, value| see(name, Some(value), new.get(name)));
            new.each_property(|name, value| {
                if old.get(name).is_none() {
                    see(name, None, Some(value));
                }
            });
        }
        done
    }

    fn property(
        &mut self,
        name: Name<'_>,
        old: Option<&Tree>,
        new: Option<&Tree>,
        levels: usize,
    ) -> Result<(), Exceeded> {
        if old.is_none() || new.is_none() {
            std::str::from_utf8(name.text()).map_err(|_| Exceeded)?;
            self.scratch.clear();
            push_quoted(&mut self.scratch, name.text());
            *(if new.is_some() { &mut self.added } else { &mut self.removed }) += self.scratch.len() + ":".len();
        }
        self.change(old, new, levels)
    }
}
