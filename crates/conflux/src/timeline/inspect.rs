//! The public interface to a node's past, independent of the container type.

use std::fmt;
use std::sync::Arc;

use conflux_core::difference::LISTED_MAX;
use conflux_core::{Container, Index, on_copy, plain_json};

use crate::node::core::Core;
use crate::replica::local::Local;
use crate::timeline::answer::{
    Agendas, DryRun, FailedAction, LogPage, Matches, PastState, Reach, Signatures, StateDiff, TimelineError, Tree,
    Viewed, Watched,
};
use crate::timeline::outline::{CHILD_CHARS, Document, VALUE_CHARS, differences};
use crate::timeline::past::Past;
use crate::timeline::query::{
    AgendaQuery, DiffQuery, DryRunQuery, LogQuery, Moment, SearchQuery, TreeQuery, ViewQuery, WatchQuery, check_limit,
    invalid,
};
use crate::timeline::states::Resolved;

/// The number of states whose JSON is cached: those before and after an action.
const CACHED_MAX: usize = 2;

/// The start of the names of the rooms in which `conflux/better-auth` keeps the accounts.
const ACCOUNT_ROOMS: &str = "auth/";

const NEEDS_ROOM: &str = "some rooms sleep, so this state is incomplete: name a room";

/// The JSON of a state.
struct StateDocument {
    /// The state, with its index filled in.
    at: Moment,
    index: Index,
    epoch: u64,
    document: Document,
    failed: Vec<FailedAction>,
    /// Whether this is the state of all rooms, and may lack some that slept.
    is_partial: bool,
}

/// A [`Past`] without its container type.
trait AnyPast: Send {
    fn reach(&self) -> Reach;
    fn signatures(&self) -> Signatures;
    /// Returns the index of the committed state, and the value of [`Past::epoch`].
    fn version(&self) -> (Index, u64);
    fn write(&mut self, at: &Moment) -> Result<StateDocument, TimelineError>;
    fn log(&mut self, query: &LogQuery) -> Result<LogPage, TimelineError>;
    fn watch(&mut self, query: &WatchQuery) -> Result<Watched, TimelineError>;
    fn view(&mut self, query: &ViewQuery) -> Result<Viewed, TimelineError>;
    fn agendas(&mut self, query: &AgendaQuery) -> Result<Agendas, TimelineError>;
    fn dry_run(&mut self, query: &DryRunQuery) -> Result<DryRun, TimelineError>;
}

impl<C: Container> AnyPast for Past<C> {
    fn reach(&self) -> Reach {
        Past::reach(self)
    }

    fn signatures(&self) -> Signatures {
        let container = self.local.container();
        let contract = container.users().contract().and_then(|json| plain_json::from_str(json).ok());
        let parameters = on_copy::run(|| container.parameters());
        let schemas = on_copy::run(|| container.argument_schemas());
        Signatures { contract, parameters, schemas }
    }

    fn version(&self) -> (Index, u64) {
        (self.local.published.index(), self.epoch())
    }

    fn write(&mut self, at: &Moment) -> Result<StateDocument, TimelineError> {
        let epoch = self.epoch();
        let Resolved { point, room, failed } = on_copy::run(|| self.resolve(at))?;
        let document = Document::new(self.text(&point, room.as_ref())?);
        Ok(StateDocument {
            at: Moment { index: Some(point.index), ..at.clone() },
            index: point.index,
            epoch,
            document,
            failed,
            is_partial: room.is_none() && self.local.store().sleeping().may_have_slept(point.index),
        })
    }

    fn log(&mut self, query: &LogQuery) -> Result<LogPage, TimelineError> {
        Past::log(self, query)
    }

    fn watch(&mut self, query: &WatchQuery) -> Result<Watched, TimelineError> {
        on_copy::run(|| Past::watch(self, query))
    }

    fn view(&mut self, query: &ViewQuery) -> Result<Viewed, TimelineError> {
        on_copy::run(|| Past::view(self, query))
    }

    fn agendas(&mut self, query: &AgendaQuery) -> Result<Agendas, TimelineError> {
        on_copy::run(|| Past::agendas(self, query))
    }

    fn dry_run(&mut self, query: &DryRunQuery) -> Result<DryRun, TimelineError> {
        on_copy::run(|| Past::dry_run(self, query))
    }
}

/// Answers questions about a node's past, in JSON. Created by [`Node::timeline`](crate::Node::timeline).
///
/// Past states are rebuilt by reducing the retained actions again, always on a copy. The methods block, so call them
/// outside async tasks, for example in `spawn_blocking`. A timeline caches the last states that it has rebuilt: reuse it
/// for related questions, and drop it to free their memory.
///
/// # Errors
/// Each method fails if its query is invalid, if a state that it needs is not retained, or if the history on disk is
/// damaged. A rejection or failure of a view or method is an answer, not an error.
pub struct Timeline {
    past: Box<dyn AnyPast>,
    /// The cached states, with the last used one last.
    written: Vec<StateDocument>,
}

impl fmt::Debug for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Timeline").finish_non_exhaustive()
    }
}

#[allow(clippy::missing_errors_doc, reason = "the type's documentation lists them")]
impl Timeline {
    pub(crate) fn new<C: Container>(core: Arc<Core>, local: Arc<Local<C>>) -> Timeline {
        Timeline { past: Box::new(Past::new(core, local)), written: Vec::new() }
    }

    fn written(&mut self, at: &Moment) -> Result<&mut StateDocument, TimelineError> {
        let (last, epoch) = self.past.version();
        let wanted = Moment { index: at.index.or(Some(last)), ..at.clone() };
        let written = match self.written.iter().position(|it| it.at == wanted && it.epoch == epoch) {
            Some(nth) => self.written.remove(nth),
            None => {
                self.written.drain(..(self.written.len() + 1).saturating_sub(CACHED_MAX));
                self.past.write(at)?
            }
        };
        self.written.push(written);
        Ok(self.written.last_mut().expect("it was just added"))
    }

    /// Returns how far back the history reaches.
    #[must_use]
    pub fn reach(&self) -> Reach {
        self.past.reach()
    }

    /// Lists decided calls, including those that were rejected or failed.
    pub fn log(&mut self, query: &LogQuery) -> Result<LogPage, TimelineError> {
        self.past.log(query)
    }

    /// Returns a whole state. If rooms may have slept at its index, it must name a room.
    pub fn state(&mut self, at: &Moment) -> Result<PastState, TimelineError> {
        let StateDocument { index, document, is_partial, .. } = self.written(at)?;
        if *is_partial {
            return Err(invalid(NEEDS_ROOM));
        }
        Ok(PastState { index: *index, json: document.text.clone(), history: self.reach() })
    }

    /// Returns one value of a state with an outline of its children, for browsing a large state.
    pub fn tree(&mut self, query: &TreeQuery) -> Result<Tree, TimelineError> {
        let limit = check_limit(query.limit, 1000)?;
        let StateDocument { index, document, failed, .. } = self.written(&query.at)?;
        let found = document.find(&query.path);
        let all = found.clone().map(|value| document.children(value)).unwrap_or_default();
        // The accounts can have hundreds of rooms, which would hide those of the application.
        let is_all_rooms = query.path.is_empty() && query.at.room.is_none();
        let is_late = |nth: &usize| is_all_rooms && all.key(*nth).starts_with(ACCOUNT_ROOMS);
        let positions = 0..all.values.len();
        let ordered = positions.clone().filter(|nth| !is_late(nth)).chain(positions.filter(is_late));
        let outline = |nth| document.outline(all.key(nth), all.values[nth].clone(), CHILD_CHARS);
        let children = ordered.skip(query.offset).take(limit).map(outline).collect();
        let value = found.map(|it| document.outline(query.path.last().cloned().unwrap_or_default(), it, VALUE_CHARS));
        Ok(Tree {
            index: *index,
            value,
            count: all.values.len(),
            children,
            failed: failed.clone(),
            history: self.reach(),
        })
    }

    /// Finds a text in the keys and values of a state.
    pub fn search(&mut self, query: &SearchQuery) -> Result<Matches, TimelineError> {
        if query.text.is_empty() {
            return Err(invalid("text is empty: pass the text to search for"));
        }
        let StateDocument { index, document, .. } = self.written(&query.at)?;
        let (matches, more) = document.search(&query.text);
        Ok(Matches { index: *index, matches, more, history: self.reach() })
    }

    /// Lists the paths at which two states differ.
    pub fn diff(&mut self, query: &DiffQuery) -> Result<StateDiff, TimelineError> {
        let (from, before, is_partial) =
            self.written(&query.from).map(|it| (it.index, it.document.text.clone(), it.is_partial))?;
        // If both name the committed state, they mean the same one.
        let index = query.to.index.or(query.from.index.is_none().then_some(from));
        let StateDocument { index: to, document, failed, is_partial: is_cut, .. } =
            self.written(&Moment { index, ..query.to.clone() })?;
        // Over several actions, a room that went to sleep would appear as removed.
        if (is_partial || *is_cut) && from.0.abs_diff(to.0) > 1 {
            return Err(invalid(NEEDS_ROOM));
        }
        let differences = differences(&before, &document.text);
        let to = *to;
        let more = differences.len() >= LISTED_MAX;
        let failed = failed.clone();
        Ok(StateDiff { from, to, differences, more, failed, history: self.reach() })
    }

    /// Lists the actions that changed the value at a path.
    pub fn watch(&mut self, query: &WatchQuery) -> Result<Watched, TimelineError> {
        self.past.watch(query)
    }

    /// Runs a view for any user on any retained state.
    pub fn view(&mut self, query: &ViewQuery) -> Result<Viewed, TimelineError> {
        self.past.view(query)
    }

    /// Describes the arguments of the running code's functions.
    #[must_use]
    pub fn signatures(&self) -> Signatures {
        self.past.signatures()
    }

    /// Lists the timers, open effects and present users of a state, by room.
    pub fn agendas(&mut self, query: &AgendaQuery) -> Result<Agendas, TimelineError> {
        self.past.agendas(query)
    }

    /// Runs a method and its action on a copy of a state, and returns the result.
    pub fn dry_run(&mut self, query: &DryRunQuery) -> Result<DryRun, TimelineError> {
        self.past.dry_run(query)
    }
}
