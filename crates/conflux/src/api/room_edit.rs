//! Edits the state of a room for an operator.

use std::str::FromStr;

use conflux_core::mutation::EDIT;
use conflux_core::{Container, RoomName};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::api::node::Node;
use crate::api::pending::refused;
use crate::base::process;
use crate::calls::outcome::CallAnswer;
use crate::node::leader_requests::MemberError;
use crate::replica::rooms::edit_method;
use crate::timeline::{DryRun, DryRunQuery, Moment};

/// The length limit of a reason. It leaves room for the undo in an edit's result.
const REASON_CHARS_MAX: usize = 1000;

/// An operator's change of one room's state.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
pub struct RoomEdit {
    /// The room, unless the container has none.
    #[serde(default)]
    pub room: Option<RoomName>,
    /// The operations of a JSON patch.
    pub patch: Vec<Value>,
    /// The reason, which the log keeps.
    pub reason: EditReason,
    /// Whether to commit nothing, and only return what the edit would do.
    #[serde(default)]
    pub dry_run: bool,
    /// A repeated request with the same id takes effect only once.
    #[serde(default)]
    pub request_id: Option<String>,
}

/// The reason for an edit. It is neither blank nor longer than 1,000 characters.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct EditReason(String);

/// The error for a text that cannot be an [`EditReason`].
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum InvalidReason {
    /// The text has only white space.
    #[error("the reason is empty: say why the state is edited, as in \"ticket 17\"")]
    Blank,
    /// The text has this many characters.
    #[error("the reason has {0} characters: shorten it to {REASON_CHARS_MAX}")]
    TooLong(usize),
}

impl TryFrom<String> for EditReason {
    type Error = InvalidReason;

    fn try_from(text: String) -> Result<EditReason, InvalidReason> {
        match text.chars().count() {
            _ if text.trim().is_empty() => Err(InvalidReason::Blank),
            count if count > REASON_CHARS_MAX => Err(InvalidReason::TooLong(count)),
            _ => Ok(EditReason(text)),
        }
    }
}

impl FromStr for EditReason {
    type Err = InvalidReason;

    fn from_str(text: &str) -> Result<EditReason, InvalidReason> {
        EditReason::try_from(text.to_owned())
    }
}

impl<C: Container> Node<C> {
    /// Performs an edit, regardless of its `dry_run`.
    pub(super) async fn edit_room(&self, edit: RoomEdit) -> Result<CallAnswer<C>, MemberError> {
        self.await_edits().await?;
        let RoomEdit { room, patch, reason, request_id, .. } = edit;
        let method = edit_method(&*self.container(), room.as_ref(), arguments(patch, reason)).map_err(refused)?;
        let mut perform = self.perform(method);
        if let Some(id) = request_id {
            perform = perform.request_id(id);
        }
        Ok(perform.start().into_answer().await)
    }

    /// Runs an edit on a copy of the present state.
    pub(super) async fn try_edit(&self, edit: RoomEdit) -> Result<DryRun, MemberError> {
        self.await_edits().await?;
        let query = DryRunQuery {
            at: Moment::new(None, edit.room.as_deref()),
            method: EDIT.into(),
            args: arguments(edit.patch, edit.reason),
            is_edit: true,
            ..DryRunQuery::default()
        };
        let mut timeline = self.timeline();
        process::off_task(move || timeline.dry_run(&query)).await.map_err(refused)?.map_err(refused)
    }

    /// Catches up, and refuses while a node that knows no edits may lead.
    async fn await_edits(&self) -> Result<(), MemberError> {
        self.await_latest().await?;
        self.require_format_level("an edit")
    }
}

fn arguments(patch: Vec<Value>, reason: EditReason) -> Vec<Value> {
    vec![patch.into(), reason.0.into()]
}
