//! The changes that a mutation has made to a tree. Unlike the changed tree, they need no copy of the objects that contain them.

use conflux_core::json_patch::{Diff, Patch, TooLarge};

use super::{Name, Tree};

/// The change of one value.
pub(crate) enum Edit {
    /// The new value. It shares its unchanged parts with the old one.
    Whole(Tree),
    /// The changes of some properties of an object that keeps all its keys, in any order.
    Properties(Vec<(String, Edit)>),
}

const KEPT: &str = "an edit of properties names only keys that exist";

impl Edit {
    /// Adds the operations that make this change to `before`.
    pub(crate) fn diff(&self, before: &Tree, patch: &mut Patch) -> Result<(), TooLarge> {
        match self {
            Edit::Whole(after) => before.diff(after, patch),
            Edit::Properties(edits) if patch.may_replace() => patch.shorter_of(
                |patch| Edit::diff_properties(edits, before, patch),
                |patch| patch.replace_by(&self.applied_to(before.clone())),
            ),
            Edit::Properties(edits) => Edit::diff_properties(edits, before, patch),
        }
    }

    fn diff_properties(edits: &[(String, Edit)], before: &Tree, patch: &mut Patch) -> Result<(), TooLarge> {
        // The operations get the order that a comparison of the two objects would give them.
        let mut ordered = Vec::with_capacity(edits.len());
        if matches!(before, Tree::Map(..)) {
            ordered.extend(edits);
            ordered.sort_unstable_by_key(|(name, _)| name);
        } else {
            before.each_property(|name, _| ordered.extend(edits.iter().find(|it| it.0.as_bytes() == name.text())));
        }
        for (name, edit) in ordered {
            patch.at(name, |patch| edit.diff(before.field(name).expect(KEPT), patch))?;
        }
        Ok(())
    }

    /// Returns the weight of `before` after this change.
    pub(crate) fn weight_after(&self, before: &Tree) -> u64 {
        match self {
            Edit::Whole(after) => after.weight(),
            Edit::Properties(edits) => edits.iter().fold(before.weight(), |weight, (name, edit)| {
                let value = before.field(name).expect(KEPT);
                weight.wrapping_sub(value.weight()).wrapping_add(edit.weight_after(value))
            }),
        }
    }

    /// Makes this change to a tree.
    pub(crate) fn applied_to(&self, mut tree: Tree) -> Tree {
        let edits = match self {
            Edit::Whole(after) => return after.clone(),
            Edit::Properties(edits) => edits,
        };
        for (name, edit) in edits {
            let change = |value: &mut Tree| *value = edit.applied_to(std::mem::take(value));
            tree.change(Name::new(name.as_bytes()), change).expect(KEPT);
        }
        tree
    }
}
