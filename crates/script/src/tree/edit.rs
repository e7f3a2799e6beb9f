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
        let edits = match self {
            Edit::Whole(after) => return before.diff(after, patch),
            Edit::Properties(edits) => edits,
        };
        // The operations get the order that a comparison of the two objects would give them.
        let mut ordered = Vec::with_capacity(edits.len());
        if matches!(before, Tree::Map(_)) {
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

    /// Makes this change to a tree.
    pub(crate) fn apply(&self, tree: &mut Tree) {
        match self {
            Edit::Whole(after) => *tree = after.clone(),
            Edit::Properties(edits) => {
                for (name, edit) in edits {
                    tree.change(Name::new(name.as_bytes()), |value| edit.apply(value)).expect(KEPT);
                }
            }
        }
    }
}
