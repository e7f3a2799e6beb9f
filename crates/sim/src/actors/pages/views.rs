//! A page's copies of its views, checked against the committed history after each update.
//!
//! Updates have no index. So each view is opened together with the hidden view that reports the state's trail, in the
//! same room: the node runs both on the same states. The view has an even id, and its companion the next one.

use std::collections::{BTreeMap, BTreeSet};

use conflux::pages::Page;
use conflux::{Caller, RoomName, ViewError};
use serde_json::{Map, Value, json};

use crate::base::display::{cut, in_room};
use crate::base::patch;
use crate::base::violation::{Checked, Promise, Wrong, hold};
use crate::check::shown;
use crate::cluster::history::CommittedHistory;
use crate::subject::erased::AnyState;
use crate::subject::observed::POSITION_VIEW;
use crate::subject::tagged::Trail;

/// The maximum number of characters shown of a view.
const VIEW_CHARS: usize = 200;

/// A view that a page has open, and the value that the page holds for it.
struct PageView {
    room: Option<RoomName>,
    name: String,
    arguments: Vec<Value>,
    /// The value or the error, once the present connection has sent one.
    held: Option<Result<Value, Value>>,
    /// The index of the state on which the view ran last.
    index: u64,
    /// The other rooms that it has read then.
    reads: Vec<Option<RoomName>>,
    /// Whether it has failed only because a room could not be read.
    is_unreadable: bool,
    /// Whether it is a select that has failed because the tables are behind.
    awaits_tables: bool,
}

impl PageView {
    fn open(&self, id: u32, page: &mut Page) {
        let followed = [self.name.as_str().into()].into_iter().chain(self.arguments.iter().cloned()).collect();
        let is_new = page.open_view(id, self.room.clone(), self.name.clone(), self.arguments.clone())
            && page.open_view(id + 1, self.room.clone(), POSITION_VIEW.into(), followed);
        assert!(is_new, "a page never reuses the id of a view");
    }

    fn update(&mut self, item: &Value) -> Option<()> {
        self.awaits_tables = item["error"]["reason"] == "behind";
        match (item.get("value"), item.get("error")) {
            (Some(value), _) => self.held = Some(Ok(value.clone())),
            (_, Some(error)) if error["code"] == "failed" => self.held = Some(Err(json!({"code": "failed"}))),
            (_, Some(error)) => self.held = Some(Err(error.clone())),
            _ => patch::apply(self.held.as_mut()?.as_mut().ok()?, item.get("patch")?)?,
        }
        Some(())
    }

    /// Returns whether a room that the view depends on has changed since its last run, up to `index`.
    fn is_behind(&self, index: u64, history: &CommittedHistory) -> bool {
        self.reads.iter().chain([&self.room]).any(|room| history.has_changed(room, self.index, index))
    }

    /// A view that has failed for damage has none, and must run again after the repair. So must a select that is behind.
    fn has_result(&self) -> bool {
        !self.awaits_tables && self.held.as_ref().is_some_and(|held| held.is_ok() || !self.is_unreadable)
    }

    /// Returns the value or the error that the view has on `state`.
    fn expected(&self, state: &AnyState, user: &Caller, history: &CommittedHistory) -> Result<Value, Value> {
        as_sent(history.fresh_run(state, self.room.as_ref(), &self.name, user, &self.arguments))
    }

    fn describe(&self) -> String {
        format!("the view {:?}{}", self.name, in_room(self.room.as_ref()))
    }
}

#[derive(Default)]
pub(super) struct Views {
    open: BTreeMap<u32, PageView>,
    next_id: u32,
    /// The highest index that the page has seen, on any node.
    seen: u64,
    /// The claims with which the views ran last.
    claims: Map<String, Value>,
}

impl Views {
    pub(super) fn ids(&self) -> Vec<u32> {
        self.open.keys().copied().collect()
    }

    /// Returns the id of a view that was rejected or failed.
    pub(super) fn refused(&self) -> Option<u32> {
        self.open.iter().find(|(_, view)| matches!(view.held, Some(Err(_)))).map(|(id, _)| *id)
    }

    pub(super) fn granted_rooms(&self) -> BTreeSet<Option<RoomName>> {
        self.open.values().filter(|view| matches!(view.held, Some(Ok(_)))).map(|view| view.room.clone()).collect()
    }

    pub(super) fn open(&mut self, page: &mut Page, room: Option<RoomName>, name: String, arguments: Vec<Value>) {
        let view = PageView {
            room,
            name,
            arguments,
            held: None,
            index: 0,
            reads: Vec::new(),
            is_unreadable: false,
            awaits_tables: false,
        };
        view.open(self.next_id, page);
        self.open.insert(self.next_id, view);
        self.next_id += 2;
    }

    pub(super) fn close(&mut self, page: &mut Page, id: u32) {
        self.open.remove(&id);
        page.close_view(id);
        page.close_view(id + 1);
    }

    /// Opens all views on a new connection.
    pub(super) fn reopen(&mut self, page: &mut Page) {
        for (id, view) in &mut self.open {
            view.held = None;
            view.open(*id, page);
        }
    }

    /// Applies the items of one update, and checks that all views then show one committed state, and no older one.
    pub(super) fn update(&mut self, items: &[Value], user: &Caller, history: &CommittedHistory) -> Checked {
        let mut indexes = BTreeSet::new();
        for item in items {
            let id = item["id"].as_u64().unwrap_or_default() as u32;
            if id.is_multiple_of(2) {
                if let Some(view) = self.open.get_mut(&id) {
                    hold!(Views, view.update(item).is_some(), "{} cannot be updated by {item}", view.describe())?;
                }
                continue;
            }
            let data = &item["error"]["data"];
            // The companion fails with the other views if they exceed a page's limits, or if a room cannot be read.
            let (Some(length), Some(hash)) = (data["length"].as_u64(), data["hash"].as_u64()) else {
                self.open.entry(id - 1).and_modify(|view| view.is_unreadable = history.had_damage);
                continue;
            };
            let index = history.index_of(Trail { length, hash });
            shown("a page", index, Trail { length, hash }, &history.trails)?;
            indexes.insert(index);
            self.claims = data["claims"].as_object().cloned().unwrap_or_default();
            let reads = data["reads"].as_array().into_iter().flatten().map(|room| room.as_str()?.parse().ok());
            self.open.entry(id - 1).and_modify(|view| (view.index, view.reads) = (index, reads.collect()));
        }
        hold!(Views, indexes.len() <= 1, "one update has views of the states {indexes:?}")?;
        let Some(index) = indexes.pop_first() else { return Ok(()) };
        let before = std::mem::replace(&mut self.seen, index);
        hold!(Views, before <= index, "the views showed the state at {before}, and then that at {index}")?;
        let (Some(state), Ok(user)) = (history.state_at(index), user.clone().with_claims(&self.claims)) else {
            return Ok(());
        };
        for view in self.open.values_mut() {
            let Some(held) = view.held.as_ref().filter(|_| !view.awaits_tables) else { continue };
            let expected = view.expected(state, &user, history);
            let has_failed = held.as_ref().is_err_and(|error| error["code"] == "failed");
            view.is_unreadable = history.had_damage && has_failed && *held != expected;
            if *held != expected && !view.is_unreadable {
                let [held, expected] =
                    [held, &expected].map(|(Ok(json) | Err(json))| cut(&json.to_string(), VIEW_CHARS));
                let what = format!("{} is {held}, but on the state at {index} it is {expected}", view.describe());
                return Err(Wrong::new(Promise::Views, what));
            }
        }
        Ok(())
    }

    /// Checks that the views include all actions up to `index`, at which the page's call `number` was decided.
    pub(super) fn include(&self, number: u64, index: u64, history: &CommittedHistory) -> Checked {
        self.open.values().filter(|view| view.has_result()).try_for_each(|view| {
            hold!(
                ViewsBeforeAnswers,
                !view.is_behind(index, history),
                "call {number} is reported as decided at {index}, but {} is still at {}",
                view.describe(),
                view.index
            )
        })
    }

    /// Returns whether all views have run with the user's present claims, and include all actions up to `index`.
    pub(super) fn are_current(&self, user: &Caller, index: u64, history: &CommittedHistory) -> bool {
        // A select over all rooms can change while its companion does not.
        let has_rows = |view: &PageView| {
            !history.rules.has_select(view.room.as_ref(), &view.name)
                || history.states_from(index).any(|state| view.held == Some(view.expected(state, user, history)))
        };
        self.open.values().all(|view| {
            view.has_result() && self.claims == *user.claims() && !view.is_behind(index, history) && has_rows(view)
        })
    }
}

/// Returns the value or error that a page must hold for a view's result.
fn as_sent(result: Result<String, ViewError>) -> Result<Value, Value> {
    match result {
        Ok(json) => Ok(conflux::plain_json::from_str(&json).unwrap_or_default()),
        Err(ViewError::Rejected(rejection)) => {
            let mut error = json!({"code": "rejected", "message": rejection.message});
            if let Some(data) = rejection.data {
                error["data"] = data;
            }
            Err(error)
        }
        Err(_) => Err(json!({"code": "failed"})),
    }
}
