//! Computes JSON patches between trees. Shared parts are skipped, so the cost depends on the size of the change.

use conflux_core::json_patch::{Diff, FEW_OPERATIONS, Patch, TooLarge};

use super::list::UnsharedRun;
use super::map::MapChange;
use super::{Name, Tree};

impl Diff for Tree {
    fn diff(&self, after: &Tree, patch: &mut Patch) -> Result<(), TooLarge> {
        if self.is_same(after) {
            return Ok(());
        }
        let is_list = self.is_list() && after.is_list();
        if !(is_list || self.is_object() && after.is_object()) {
            return patch.replace(self, after);
        }
        let compare = |patch: &mut Patch| match is_list {
            true => self.diff_items(after, patch),
            false => self.diff_properties(after, patch),
        };
        if !patch.may_replace() {
            return compare(patch);
        }
        // If so much is removed, the rest is certain to be shorter, and the removed parts need not be visited.
        let removed = self.len().saturating_sub(after.len());
        if removed > FEW_OPERATIONS && after.weight() <= removed as u64 {
            return patch.replace_by(after);
        }
        patch.shorter_of(compare, |patch| patch.replace_by(after))
    }

    fn has_same_json(&self, other: &Tree) -> bool {
        match (self, other) {
            (Tree::Null, Tree::Null) => true,
            (Tree::Bool(one), Tree::Bool(other)) => one == other,
            (Tree::Number(one), Tree::Number(other)) => one.to_bits() == other.to_bits(),
            (Tree::Short(..) | Tree::Text(_), _) => self.as_text() == other.as_text(),
            _ if self.is_same(other) => true,
            _ if self.len() != other.len() || self.weight() != other.weight() => false,
            (Tree::Vector(_), Tree::Vector(_)) => self.aligned_runs(other).into_iter().all(|run| {
                self.items_in(run.old).zip(other.items_in(run.new)).all(|(one, other)| one.has_same_json(other))
            }),
            _ if self.is_list() && other.is_list() => {
                self.items().zip(other.items()).all(|(one, other)| one.has_same_json(other))
            }
            _ if self.is_object() && other.is_object() => {
                if let (Tree::Map(one, _), Tree::Map(other, _)) = (self, other)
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

    fn append_json_within(&self, json: &mut Vec<u8>, bytes_max: usize) -> Result<(), TooLarge> {
        self.append_text_within(json, bytes_max)
    }
}

impl Tree {
    fn diff_items(&self, after: &Tree, patch: &mut Patch) -> Result<(), TooLarge> {
        let mut runs = self.unshared_runs(after);
        // Many items may have moved from one run to another. `keep` finds them only if both runs are compared together.
        let added: usize = runs.iter().map(|run| run.new.len().saturating_sub(run.old.len())).sum();
        let removed: usize = runs.iter().map(|run| run.old.len().saturating_sub(run.new.len())).sum();
        if added.min(removed) > FEW_OPERATIONS / 2 {
            runs = self.aligned_runs(after);
        }
        runs.into_iter().try_for_each(|UnsharedRun { old, new }| {
            let start = new.start;
            let behind = self.len() - old.end;
            patch.array(start, &Vec::from_iter(self.items_in(old)), &Vec::from_iter(after.items_in(new)), behind)
        })
    }

    fn diff_properties(&self, after: &Tree, patch: &mut Patch) -> Result<(), TooLarge> {
        if let (Tree::Map(old, _), Tree::Map(new, _)) = (self, after)
            && let Some(changes) = old.changes(new)
        {
            return changes.into_iter().try_for_each(|(name, change)| match change {
                MapChange::Kept(old, new) => patch.at(text(name)?, |patch| old.diff(new, patch)),
                MapChange::Removed => patch.remove(text(name)?),
                MapChange::Appended(value) => patch.add(text(name)?, value),
            });
        }
        let [old, new] = [self, after].map(|tree| {
            let entries = tree.entries().into_iter().map(|(name, value)| Ok((text(name)?, value)));
            entries.collect::<Result<Vec<_>, _>>()
        });
        patch.entries(&old?, &new?, after)
    }

    /// Visits the names of the properties that were added, changed or removed since `before`.
    /// `before` counts as empty unless it is an object.
    pub(crate) fn each_change<'a>(&'a self, before: &'a Tree, mut see: impl FnMut(Name<'a>)) {
        if self.is_same(before) {
            return;
        }
        // Maps of very different sizes share little.
        if let (Tree::Map(old, _), Tree::Map(new, _)) = (before, self)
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
