//! Gives the lookups of a dry run or a rehearsal their rows.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use conflux_core::lookups::{FoundRow, IndexScan, LookupError, Seeker, TableReader, with_reader};
use conflux_core::sleep::AllRooms;
use conflux_core::{Container, RoomName};

use crate::tables::{CopyReader, ScratchReader};
use crate::timeline::answer::TimelineError;
use crate::timeline::past::{Past, Point};
use crate::timeline::query::{Moment, invalid};

/// Refuses each lookup, and records that there was one.
#[derive(Default)]
struct Refuser {
    has_refused: AtomicBool,
}

impl Refuser {
    fn refuse(&self, scan: &IndexScan<'_>) -> LookupError {
        self.has_refused.store(true, Ordering::Relaxed);
        LookupError::NotReady { table: scan.table.name.clone() }
    }
}

impl TableReader for Refuser {
    fn find(&self, _: &Seeker, scan: &IndexScan<'_>) -> Result<Vec<FoundRow>, LookupError> {
        Err(self.refuse(scan))
    }

    fn count(&self, _: &Seeker, scan: &IndexScan<'_>) -> Result<usize, LookupError> {
        Err(self.refuse(scan))
    }
}

/// Runs calls without tables. Returns `None` if one of them has made a lookup.
pub(super) fn without_lookups<T>(work: impl FnOnce() -> T) -> Option<T> {
    let refuser = Arc::new(Refuser::default());
    let done = with_reader(refuser.clone(), work);
    (!refuser.has_refused.load(Ordering::Relaxed)).then_some(done)
}

impl<C: Container> Past<C> {
    /// Returns whether `point`, which `at` names, is the committed state.
    pub(super) fn is_present(&self, at: &Moment, point: &Point<C>) -> bool {
        let is_edited = at.what_if.iter().any(|edit| edit.index <= point.index);
        !is_edited && at.index.is_none_or(|index| index == self.local.published.index())
    }

    /// Returns a reader for calls on `point`, which `at` names, and the state on which they must run. For the present, that is the
    /// state of the tables, which may be a later one.
    pub(super) fn tables_at(
        &mut self,
        at: &Moment,
        point: Point<C>,
        room: Option<&RoomName>,
    ) -> Result<(Arc<dyn TableReader>, Point<C>), TimelineError> {
        if self.is_present(at, &point) {
            let pinned = CopyReader::pin(&self.core.node.tables);
            let (reader, source) = pinned.map_err(|error| TimelineError::Failed(error.to_string()))?;
            let all = (&*source as &dyn Any).downcast_ref::<AllRooms<C>>().expect("the tables follow this node");
            if at.index.is_none_or(|index| index == all.index) {
                let container = all.container.clone();
                let state = all.state.clone();
                let present = Point { index: all.index, container, state, stamps: point.stamps };
                let reader: Arc<dyn TableReader> = Arc::new(reader);
                return Ok((reader, self.with_room(present, room)?));
            }
        }
        if self.local.store().sleeping().may_have_slept(point.index) {
            return Err(invalid(format!(
                "the call searches a table, whose rows at index {} are not known, because rooms may have slept then: run \
                 it on the present state",
                point.index
            )));
        }
        let reader: Arc<dyn TableReader> = ScratchReader::new(&*point.container);
        Ok((reader, point))
    }
}
