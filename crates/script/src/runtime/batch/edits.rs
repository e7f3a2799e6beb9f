//! Runs an operator's edit, which is a built-in mutation. Its result has the reason, and the patch that undoes it.

use conflux_core::json_patch::Diff;
use conflux_core::mutation::EDIT;
use conflux_core::room_kind::{self, RoomKind};
use conflux_core::text::shortened;
use conflux_core::{Decision, Reject, RoomName};

use super::change::Mutated;
use super::mutations::decided;
use super::{BatchRunner, ScriptDecision};
use crate::base::call::Method;
use crate::base::rules::MESSAGE_MAX;
use crate::runtime::exports::function;
use crate::tree::operator_patch::PatchRefusal;
use crate::tree::undo::{UNDO_BYTES_MAX, undo_patch};
use crate::tree::{self, Edit, ObjectBuilder, Tree};

/// The key under which `yjs-kind.js` stores its document, and a mutation by which that kind is recognized.
const TEXT_KEY: &str = "yjs";
const TEXT_MUTATION: &str = "yjsDue";

/// The reason why an edit is rejected.
#[derive(Debug, thiserror::Error)]
enum EditRefusal {
    #[error("an edit needs a patch and a reason")]
    Arguments,
    #[error("this room has no mutations, so only its reducer may change it: call a method, or import the room")]
    NoMutations,
    #[error(
        "this room has accounts, which an edit cannot change: use the API of the sign-in library in a server function"
    )]
    Accounts,
    #[error("the room does not exist, and an edit creates none: `conflux rooms` lists the names")]
    NoRoom,
    #[error(transparent)]
    Patch(#[from] PatchRefusal),
    #[error(
        "the patch changes /{TEXT_KEY}, which has the updates of a shared text: change the text in its editor, or restore a version"
    )]
    SharedText,
    #[error(
        "the edit is too large to be undone, because its old or its new values need more than {} KiB: divide it into several \
         edits, or write a mutation",
        UNDO_BYTES_MAX >> 10
    )]
    TooLarge,
    #[error("the edited state would violate the invariant: {0}")]
    Invariant(String),
    #[error("the edited room would have ended, and its removal cannot be undone: call a mutation that ends it")]
    Ended,
}

/// An edit that fits the state.
struct PlannedEdit {
    /// The state after the edit, without its schedule.
    after: Tree,
    /// The JSON of `{reason, undo}`.
    result: String,
}

impl BatchRunner<'_, '_> {
    /// Runs a call for which [`Method::is_edit`] holds.
    pub(super) fn run_edit(&self, called: &Method, length_max: usize) -> rquickjs::Result<(ScriptDecision, usize)> {
        let PlannedEdit { after, result } = match self.plan_edit(called) {
            Ok(Some(planned)) => planned,
            Ok(None) => return Ok((Decision::Nothing, 0)),
            Err(refusal) => return Ok(rejected(&refusal)),
        };
        if let Some(refusal) = self.objection_to(&after)? {
            return Ok(rejected(&refusal));
        }
        self.begin_requests(None, None)?;
        let own = self.script.state_of(&self.state, called.room());
        let mutated = Mutated { edit: Edit::Whole(after), result };
        Ok(decided(self.action_of(called, EDIT, own, &mutated, length_max)?))
    }

    /// Applies the patch to a copy of the state. Returns `None` if it changes nothing.
    fn plan_edit(&self, called: &Method) -> Result<Option<PlannedEdit>, EditRefusal> {
        let arguments = tree::read(called.arguments()).map_err(|_| EditRefusal::Arguments)?;
        let (patch, reason) = arguments.item(0).zip(arguments.item(1)).ok_or(EditRefusal::Arguments)?;
        let before = self.editable_state(called.room())?;
        let version = self.kind.version;
        let after = before.edited(patch, version)?;
        if after.has_same_json(&before) {
            return Ok(None);
        }
        if self.kind.has_mutation(TEXT_MUTATION) && !has_same_field(&before, &after, TEXT_KEY) {
            return Err(EditRefusal::SharedText);
        }
        let undo = undo_patch(&before, &after, version).ok_or(EditRefusal::TooLarge)?;
        // The undo will be an edit, whose own undo must fit, too.
        if undo_patch(&after, &before, version).is_none() {
            return Err(EditRefusal::TooLarge);
        }

        let mut result = ObjectBuilder::with_capacity(2);
        result.add(b"reason", reason.clone());
        result.add(b"undo", undo);
        let result = String::from_utf8_lossy(&result.build().to_json()).into_owned();
        Ok(Some(PlannedEdit { after, result }))
    }

    /// Returns a room's state without its schedule.
    fn editable_state(&self, room: Option<&RoomName>) -> Result<Tree, EditRefusal> {
        if room_kind::find(&self.script.named_kinds, room).is_some_and(RoomKind::has_accounts) {
            return Err(EditRefusal::Accounts);
        }
        if !self.kind.is_mutation.contains(&true) {
            return Err(EditRefusal::NoMutations);
        }
        self.script.existing(&self.state, room).map(Tree::without_schedule).ok_or(EditRefusal::NoRoom)
    }

    /// Asks the script's `invariant` and `ended` about an edited state. Unlike a mutation, an edit has passed no other check of
    /// the application, so the invariant runs in production, too.
    fn objection_to(&self, after: &Tree) -> rquickjs::Result<Option<EditRefusal>> {
        self.forget_refusal()?;
        if self.kind.has_invariant {
            let violation: String = function(&self.ctx, "holds")?.call((self.drafts.lend(&self.ctx, after)?,))?;
            if !violation.is_empty() {
                return Ok(Some(EditRefusal::Invariant(shortened(&violation, MESSAGE_MAX))));
            }
        }
        Ok(self.has_ended(after)?.then_some(EditRefusal::Ended))
    }
}

fn has_same_field(one: &Tree, other: &Tree, key: &str) -> bool {
    match (one.field(key), other.field(key)) {
        (Some(one), Some(other)) => one.has_same_json(other),
        (one, other) => one.is_none() && other.is_none(),
    }
}

fn rejected(refusal: &EditRefusal) -> (ScriptDecision, usize) {
    let message = refusal.to_string();
    let length = message.len();
    (Decision::Rejected(Reject::new(message)), length)
}
