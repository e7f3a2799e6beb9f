//! Finds the retained batches and states, in memory or on disk.

use std::io;
use std::sync::Arc;

use conflux_core::{Changes, Committed, Container, Digest, Halt, History, Index, Owed, Stamps, panics};

use crate::disk::history::Segment;
use crate::disk::history::segment::{BatchKey, StoredBatch};
use crate::node::core::Core;
use crate::replica::local::Local;
use crate::replica::recent_calls::has_entries;
use crate::replica::recorder::{Recorder, place_after};
use crate::timeline::answer::{Reach, TimelineError};

/// The maximum number of actions that [`Past::actions`] returns at once.
const ACTIONS_MAX: usize = 4096;

/// A state with the container that ran at its index.
pub(super) struct Point<C: Container> {
    pub(super) index: Index,
    pub(super) container: Arc<C>,
    pub(super) state: Arc<C::State>,
    /// A time at which this was the committed state.
    pub(super) stamps: Stamps,
}

impl<C: Container> Clone for Point<C> {
    fn clone(&self) -> Self {
        Point { container: self.container.clone(), state: self.state.clone(), ..*self }
    }
}

/// A node's past. It caches what it has read and rebuilt.
pub(super) struct Past<C: Container> {
    pub(super) core: Arc<Core>,
    pub(super) local: Arc<Local<C>>,
    /// The value of [`epoch`](Self::epoch) for which the caches hold.
    cached_in: u64,
    rebuilt: Option<Point<C>>,
    /// The saved state of one segment, by its number.
    restored: Option<(u64, Point<C>)>,
    /// The batches of one segment.
    read: Option<(Segment, Arc<[StoredBatch]>)>,
    /// The container of that segment, by its version and code digest.
    container: Option<((u32, Digest), Arc<C>)>,
}

impl<C: Container> Past<C> {
    pub(super) fn new(core: Arc<Core>, local: Arc<Local<C>>) -> Self {
        Past { core, local, cached_in: 0, rebuilt: None, restored: None, read: None, container: None }
    }

    /// Returns a number that changes whenever the state at an index may have.
    pub(super) fn epoch(&self) -> u64 {
        self.local.resets() + self.core.purges.completed_before()
    }

    /// Returns the segments of the current generation, oldest first.
    pub(super) fn segments(&self) -> Vec<Segment> {
        let Some(recorder) = &self.local.recorder else { return Vec::new() };
        let lineage = recorder.lineage(self.local.published.news_now().generation);
        let list = || recorder.files.segments().into_iter().filter(|segment| segment.head.lineage == lineage);
        let in_memory = self.local.history(History::first);
        let calls = self.local.recent_calls().start.key;
        if list().next_back().is_none_or(|newest| newest.end.index < in_memory || newest.end.key < calls) {
            recorder.files.flush(false)();
        }
        list().collect()
    }

    /// Returns whether this program can rebuild the states of a segment. An unreadable file counts, so that reading a
    /// state reports it.
    fn has_code(&self, segment: &Segment) -> bool {
        let try_load = || self.load_code(segment).ok().map(|loaded| loaded.is_ok());
        self.recorder().has_code(&segment.head, try_load).unwrap_or(true)
    }

    fn load_code(&self, segment: &Segment) -> io::Result<Result<Arc<C>, String>> {
        let running = self.local.container();
        Ok(match Halt::maker(&*running, segment.head.version, segment.head.code) {
            Ok(None) => Ok(running),
            Ok(Some(other)) => Ok(Arc::new(other)),
            Err(_) => C::of_edition(&running, &self.recorder().files.read(segment)?.edition).map(Arc::new),
        })
    }

    fn recorder(&self) -> &Recorder {
        self.local.recorder.as_ref().expect("only a recorder has segments")
    }

    pub(super) fn reach(&self) -> Reach {
        let segments = self.segments();
        let (in_memory, last, generation) = {
            let store = self.local.store();
            (self.local.history(History::first), store.index(), store.generation())
        };
        let (calls, time_ms) = {
            let recent = self.local.recent_calls();
            (recent.start, recent.around(|_| false)[1].map(|oldest| oldest.batch().header.stamps.time_ms))
        };
        let (runnable, without_code): (Vec<&Segment>, Vec<_>) = segments.iter().partition(|it| self.has_code(it));
        let on_disk = runnable.iter().map(|segment| (segment.head.start.index, segment.end.index));
        let mut ranges: Vec<_> = on_disk.chain([(in_memory, last)]).collect();
        ranges.sort_unstable();
        let (first, mut end) = ranges[0];
        let mut gaps = Vec::new();
        for (from, to) in ranges {
            gaps.extend((from > end.next()).then(|| (end.next(), Index(from.0 - 1))));
            end = end.max(to);
        }
        let oldest = segments.first().map(|segment| segment.head).filter(|head| head.start.key < calls.key);
        let recorder = self.local.recorder.as_ref();
        Reach {
            generation,
            first,
            last,
            gaps,
            calls_first: oldest.map_or(calls.index, |head| head.start.index),
            first_time_ms: oldest.map(|head| head.first_time_ms).or(time_ms),
            on_disk: recorder.is_some(),
            audit: self.core.node.options.audit,
            notice: recorder.and_then(|recorder| recorder.files.problem()).or_else(|| {
                let Segment { head, end, .. } = without_code.last()?;
                Some(format!(
                    "states up to index {} need version {} of the code, which this program no longer has",
                    end.index, head.version
                ))
            }),
        }
    }

    pub(super) fn not_held(&self, index: Index) -> TimelineError {
        let history = self.reach();
        let Reach { first, last, on_disk, .. } = history;
        let why = match history.gaps.iter().find(|(from, to)| (*from..=*to).contains(&index)) {
            _ if index > last => format!("this node has only reached {last}"),
            Some((from, to)) => format!("this node's history has a gap from {from} to {to}; another node may have it"),
            None if on_disk => format!("this node's history reaches from {first} to {last}"),
            None => format!("this node's history reaches from {first} to {last}; `--history` keeps more, on disk"),
        };
        let notice = history.notice.as_ref().map(|notice| format!("; {notice}")).unwrap_or_default();
        let message = format!("the state at index {index} is not retained: {why}{notice}");
        TimelineError::NotHeld { message, history: Box::new(history) }
    }

    /// Returns the committed state.
    pub(super) fn present(&self) -> Point<C> {
        let present = self.local.present();
        let node = &self.core.node;
        let elapsed = node.published.clock().read(tokio::time::Instant::now());
        let stamps = Stamps { time_ms: node.clock.now_ms(), elapsed };
        Point { index: present.index, container: present.container, state: present.state, stamps }
    }

    /// Rebuilds the state at `index`, from the nearest earlier state that is held or cached.
    pub(super) fn point(&mut self, index: Index) -> Result<Point<C>, TimelineError> {
        let present = self.present();
        if index >= present.index {
            return if index == present.index { Ok(present) } else { Err(self.not_held(index)) };
        }
        let in_memory = {
            // An upgrade changes the container and the history together, under this lock.
            let store = self.local.store();
            if std::mem::replace(&mut self.cached_in, self.local.resets()) != self.cached_in {
                self.rebuilt = None;
                self.restored = None;
            }
            self.local.history(|history| {
                let (state, actions) = history.path_to(index)?;
                let Owed::Changes(next) = history.since(index, 1) else { return None };
                let start = Index(index.0 - actions.len() as u64);
                let stamps = next.first()?.stamps();
                Some((Point { index: start, container: store.container().clone(), state, stamps }, actions))
            })
        };
        let point = match in_memory {
            Some((start, actions)) => {
                let mut point = self.take_rebuilt(start.index, index).unwrap_or(start);
                let done = actions.partition_point(|action| action.index <= point.index);
                advance(&mut point, &actions[done..])?;
                point
            }
            None => self.point_on_disk(index)?,
        };
        self.rebuilt = Some(point.clone());
        Ok(point)
    }

    /// Caches a state that the caller has advanced, so that the next question can continue from it.
    pub(super) fn keep(&mut self, point: Point<C>) {
        self.rebuilt = (self.cached_in == self.epoch()).then_some(point);
    }

    pub(super) fn forget(&mut self) {
        self.rebuilt = None;
    }

    fn take_rebuilt(&mut self, from: Index, to: Index) -> Option<Point<C>> {
        self.rebuilt.take().filter(|point| (from..=to).contains(&point.index))
    }

    fn point_on_disk(&mut self, index: Index) -> Result<Point<C>, TimelineError> {
        let segment = self.segment_with(index).ok_or_else(|| self.not_held(index))?;
        let mut point = match self.take_rebuilt(segment.head.start.index, index) {
            Some(point) => point,
            None => self
                .restore(&segment)
                .map_err(|error| if self.is_removed(&segment) { self.not_held(index) } else { error })?,
        };
        while point.index < index {
            let actions = self.actions_in(&segment, point.index, index)?;
            if actions.is_empty() {
                return Err(self.not_held(index));
            }
            advance(&mut point, &actions)?;
        }
        Ok(point)
    }

    fn segment_with(&self, index: Index) -> Option<Segment> {
        self.segments()
            .into_iter()
            .rfind(|it| (it.head.start.index..=it.end.index).contains(&index) && self.has_code(it))
    }

    /// Returns whether a purge, or the limit of the history, has removed a segment since it was listed.
    fn is_removed(&self, segment: &Segment) -> bool {
        !self.recorder().files.segments().iter().any(|it| it.number == segment.number)
    }

    fn unreadable(&self, segment: &Segment, why: impl ToString) -> TimelineError {
        let file = self.recorder().files.path(segment);
        let from = segment.head.start.index;
        let to = segment.end.index;
        let why = why.to_string();
        TimelineError::Failed(format!("the history from {from} to {to} cannot be read from {}: {why}", file.display()))
    }

    fn restore(&mut self, segment: &Segment) -> Result<Point<C>, TimelineError> {
        self.restored.take_if(|(number, _)| *number != segment.number);
        if let Some((_, point)) = &self.restored {
            return Ok(point.clone());
        }
        let code = (segment.head.version, segment.head.code);
        let container = match self.container.take().filter(|(loaded, _)| *loaded == code) {
            Some((_, container)) => container,
            None => self
                .load_code(segment)
                .map_err(|it| it.to_string())
                .flatten()
                .map_err(|why| self.unreadable(segment, why))?,
        };
        self.container = Some((code, container.clone()));
        let saved = self.recorder().files.read(segment).and_then(|reader| reader.state());
        let saved = saved.map_err(|error| self.unreadable(segment, error))?;
        let state = panics::caught("reading the state", || container.restore(&mut &*saved));
        let state = state.map_err(|failure| self.unreadable(segment, failure))?;
        let state = Arc::new(state.map_err(|error| self.unreadable(segment, error))?);
        let point = Point { index: segment.head.start.index, container, state, stamps: segment.head.start.stamps() };
        Ok(self.restored.insert((segment.number, point)).1.clone())
    }

    /// Returns the batches of a segment, or none if it has been removed.
    fn batches(&mut self, segment: &Segment) -> Result<Arc<[StoredBatch]>, TimelineError> {
        match &self.read {
            Some((read, batches)) if (read.number, read.end) == (segment.number, segment.end) => Ok(batches.clone()),
            _ => match self.recorder().files.batches(segment) {
                Ok(batches) => Ok(self.read.insert((*segment, batches.into())).1.clone()),
                Err(_) if self.is_removed(segment) => Ok(Arc::default()),
                Err(error) => Err(self.unreadable(segment, error)),
            },
        }
    }

    fn decode(&self, segment: &Segment, batch: &StoredBatch) -> Result<Changes<C>, TimelineError> {
        let decoded = panics::caught("reading a batch", || Changes::decode(&batch.bytes));
        decoded.map_err(|failure| self.unreadable(segment, failure))?.map_err(|error| self.unreadable(segment, error))
    }

    /// Like `decode`, but returns `None` if the batch has the types of code that this program no longer has.
    fn decode_for_log(&self, segment: &Segment, batch: &StoredBatch) -> Result<Option<Changes<C>>, TimelineError> {
        self.decode(segment, batch)
            .map(Some)
            .or_else(|error| if self.has_code(segment) { Err(error) } else { Ok(None) })
    }

    /// Returns some of the actions that follow the state at `after`, up to `to`. The result is empty if an upgrade is
    /// next, or if the next action is not retained.
    pub(super) fn actions(&mut self, after: Index, to: Index) -> Result<Vec<Committed<C>>, TimelineError> {
        let count = usize::try_from(to.0 - after.0).unwrap_or(usize::MAX).min(ACTIONS_MAX);
        match self.local.history(|history| history.since(after, count)) {
            Owed::Changes(actions) => Ok(actions),
            Owed::Nothing => Ok(Vec::new()),
            Owed::Reset => self.segment_with(after).map_or(Ok(Vec::new()), |it| self.actions_in(&it, after, to)),
        }
    }

    fn actions_in(&mut self, segment: &Segment, after: Index, to: Index) -> Result<Vec<Committed<C>>, TimelineError> {
        let batches = self.batches(segment)?;
        let mut actions = Vec::new();
        for batch in &batches[batches.partition_point(|batch| batch.place.index <= after)..] {
            actions.extend(self.decode(segment, batch)?.after(after).take_while(|action| action.index <= to));
            if batch.place.index >= to || actions.len() >= ACTIONS_MAX {
                break;
            }
        }
        Ok(actions)
    }

    /// Returns the first batch with calls at or after `key`. `segments` are those on disk.
    pub(super) fn batch_from(
        &mut self,
        segments: &[Segment],
        key: BatchKey,
    ) -> Result<Option<Changes<C>>, TimelineError> {
        let (start, in_memory) = {
            let recent = self.local.recent_calls();
            (recent.start.key, recent.around(|changes| key_of(changes) < key)[1].cloned())
        };
        for segment in segments.iter().skip_while(|it| it.end.key < key).take_while(|_| key <= start) {
            let batches = self.batches(segment)?;
            for batch in &batches[batches.partition_point(|batch| batch.place.key < key)..] {
                let Some(changes) = self.decode_for_log(segment, batch)? else { break };
                if has_entries(&changes) {
                    return Ok(Some(changes));
                }
            }
        }
        Ok(in_memory)
    }

    /// Returns the last batch with calls at or before `key` that starts at or before `index`.
    pub(super) fn batch_up_to(
        &mut self,
        segments: &[Segment],
        key: BatchKey,
        index: Index,
    ) -> Result<Option<Changes<C>>, TimelineError> {
        let fits = |changes: &Changes<C>| key_of(changes) <= key && changes.batch().header.base <= index;
        if let Some(changes) = self.local.recent_calls().around(fits)[0] {
            return Ok(Some(changes.clone()));
        }
        for segment in segments.iter().rev().filter(|it| it.head.start.key < key && it.head.start.index <= index) {
            let batches = self.batches(segment)?;
            // The first batch that ends after `index` starts at or before it.
            let end = batches.partition_point(|batch| batch.place.key <= key && batch.place.index <= index);
            for batch in batches.iter().take(end + 1).rev() {
                let Some(changes) = self.decode_for_log(segment, batch)? else { break };
                if fits(&changes) && has_entries(&changes) {
                    return Ok(Some(changes));
                }
            }
        }
        Ok(None)
    }
}

pub(super) fn key_of<C: Container>(changes: &Changes<C>) -> BatchKey {
    place_after(changes).key
}

/// Applies the actions that follow `point`.
pub(super) fn advance<C: Container>(point: &mut Point<C>, actions: &[Committed<C>]) -> Result<(), TimelineError> {
    let Some(last) = actions.last() else { return Ok(()) };
    Committed::reduce_all(actions, &point.container, Arc::make_mut(&mut point.state)).map_err(|failure| {
        let after = point.index;
        TimelineError::Failed(format!(
            "the reducer failed after index {after} on committed actions, so it is not deterministic: {failure}"
        ))
    })?;
    point.index = last.index;
    point.stamps = last.stamps();
    Ok(())
}
