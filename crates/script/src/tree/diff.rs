//! Computes JSON patches between trees. Shared parts are skipped, so the cost depends on the size of the change.

use conflux_core::json_patch::{Diff, Patch, TooLarge};

use super::map::MapChange;
use super::{Name, Tree};

impl Diff for Tree {
    fn diff(&self, after: &Tree, patch: &mut Patch) -> Result<(), TooLarge> {
        if self.is_same(after) {
            return Ok(());
        }
        if self.is_list() && after.is_list() {
            let mut runs = self.unshared_runs(after).into_iter();
            return runs
                .try_for_each(|(start, [old, new])| patch.array(start, &old, &new, self.len() - start - old.len()));
        }
        if let (Tree::Map(old), Tree::Map(new)) = (self, after)
            && let Some(changes) = old.changes(new)
        {
            return changes.into_iter().try_for_each(|(name, change)| match change {
                MapChange::Kept(old, new) => patch.at(text(name)?, |patch| old.diff(new, patch)),
                MapChange::Removed => patch.remove(text(name)?),
                MapChange::Appended(value) => patch.add(text(name)?, value),
            });
        }
        if self.is_object() && after.is_object() {
            let [old, new] = [self, after].map(|tree| {
                let entries = tree.entries().into_iter().map(|(name, value)| Ok((text(name)?, value)));
                entries.collect::<Result<Vec<_>, _>>()
            });
            return patch.entries(&old?, &new?, after);
        }
        patch.replace(self, after)
    }

    fn has_same_json(&self, other: &Tree) -> bool {
        match (self, other) {
            (Tree::Null, Tree::Null) => true,
            (Tree::Bool(one), Tree::Bool(other)) => one == other,
            (Tree::Number(one), Tree::Number(other)) => one.to_bits() == other.to_bits(),
            (Tree::Short(..) | Tree::Text(_), _) => self.as_text() == other.as_text(),
            _ if self.is_same(other) => true,
            _ if self.len() != other.len() => false,
            _ if self.is_list() && other.is_list() => {
                self.items().zip(other.items()).all(|(one, other)| one.has_same_json(other))
            }
            _ if self.is_object() && other.is_object() => {
                if let (Tree::Map(one), Tree::Map(other)) = (self, other)
                    && let Some(changes) = one.changes(other)
                {
                    let values = changes.iter().map(|(_, change)| match change {
                        MapChange::Kept(one, other) => Some(one.has_same_json(other)),
                        // A key that was removed and appended may be where it was.
                        MapChange::Removed | MapChange::Appended(_) => None,
                    });
                    if let Some(are_same) = values.collect::<Option<Vec<bool>>>() {
                        return !are_same.contains(&false);
                    }
                }
                let mut pairs = self.entries().into_iter().zip(other.entries());
                pairs.all(|((name, one), (named, other))| name == named && one.has_same_json(other))
            }
            _ => false,
        }
    }

    fn append_json(&self, json: &mut Vec<u8>) {
        self.append_text(json);
    }
}

impl Tree {
    /// Visits the names of the properties that were added, changed or removed since `before`.
    /// `before` counts as empty unless it is an object.
    pub(crate) fn each_change<'a>(&'a self, before: &'a Tree, mut see: impl FnMut(Name<'a>)) {
        if self.is_same(before) {
            return;
        }
        // Maps of very different sizes share little.
        if let (Tree::Map(old), Tree::Map(new)) = (before, self)
            && old.len().abs_diff(new.len()) < old.len().min(new.len())
        {
            let mut names = Vec::new();
            old.each_unshared(new, |name, old, new| {
                if !old.zip(new).is_some_and(|((_, old), (_, new))| old.has_same_json(new)) {
                    names.push(name);
                }
            });
            names.sort_unstable_by_key(|name| name.text());
            return names.into_iter().for_each(see);
        }
        before.each_property(|name, _| {
            if self.get(name).is_none() {
                see(name);
            }
        });
        self.each_property(|name, new| {
            if !before.get(name).is_some_and(|old| old.has_same_json(new)) {
                see(name);
            }
        });
    }

    /// Skips the storage that two lists share at both ends. Returns the index of the first other item, and those items of each.
    pub(super) fn unshared_items<'a>(&'a self, after: &'a Tree) -> (usize, [Vec<&'a Tree>; 2]) {
        let old = self.chunks();
        let new = after.chunks();
        let is_shared = |(old, new): &(&&[Tree], &&[Tree])| std::ptr::eq(**old, **new);
        let head = old.iter().zip(&new).take_while(is_shared).count();
        let tail = old[head..].iter().rev().zip(new[head..].iter().rev()).take_while(is_shared).count();
        let start = old[..head].iter().map(|chunk| chunk.len()).sum();
        (start, [old, new].map(|all| Vec::from_iter(all[head..all.len() - tail].iter().copied().flatten())))
    }

    /// Like [`unshared_items`](Self::unshared_items), but also skips the storage that two lists share at equal indexes, so that
    /// distant changes do not cost the items between them. In each run but the last, both lists have equally many items.
    fn unshared_runs<'a>(&'a self, after: &'a Tree) -> Vec<(usize, [Vec<&'a Tree>; 2])> {
        let mut old = self.chunks();
        let mut new = after.chunks();
        while old.last().zip(new.last()).is_some_and(|(old, new)| std::ptr::eq(*old, *new)) {
            old.pop();
            new.pop();
        }
        let mut runs = Vec::new();
        let mut start = 0;
        let mut run: [Vec<&Tree>; 2] = Default::default();
        for position in 0..old.len().max(new.len()) {
            let [old, new] = [&old, &new].map(|chunks| chunks.get(position).copied().unwrap_or_default());
            if !std::ptr::eq(old, new) || run[0].len() != run[1].len() {
                run[0].extend(old);
                run[1].extend(new);
                continue;
            }
            let length = run[0].len();
            if length > 0 {
                runs.push((start, std::mem::take(&mut run)));
            }
            start += length + old.len();
        }
        runs.push((start, run));
        runs
    }

    /// Returns the items of a list in the slices in which they are stored.
    fn chunks(&self) -> Vec<&[Tree]> {
        match self {
            Tree::Row(row) => vec![&row.slice],
            Tree::Vector(vector) => vector.leaves().collect(),
            _ => Vec::new(),
        }
    }

    fn entries(&self) -> Vec<(Name<'_>, &Tree)> {
        let mut entries = Vec::with_capacity(self.len());
        self.each_property(|name, value| entries.push((name, value)));
        entries
    }
}

/// Fails for a key with a lone surrogate, which a log of an earlier release can leave in a state. No patch can name it.
fn text(name: Name<'_>) -> Result<&str, TooLarge> {
    std::str::from_utf8(name.text()).map_err(|_| TooLarge)
}
