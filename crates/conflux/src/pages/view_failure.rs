//! Reports the failures of views, selects and the functions of signals, for pages and for queries.

use conflux_core::failure_notes::FailureNote;
use conflux_core::reason::Reason;
use conflux_core::runtime::{LiveRun, Reader};
use conflux_core::{Caller, Digest, Failure, RoomName, ViewError};

use crate::api::json::JsonViews;
use crate::base::failures::{FailureId, NewFailure};
use crate::pages::host::PageHost;

/// The report that an error has made.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ReportedError {
    pub(super) id: FailureId,
    /// The digest of the error's message and location.
    pub(super) error: u64,
}

/// A view, a select or a function of a signal that has just run.
pub(super) struct FinishedView<'a> {
    pub(super) room: Option<&'a RoomName>,
    pub(super) reader: Reader,
    pub(super) name: &'a str,
    /// The user for whom it has run. Other users may share the result, and its id.
    pub(super) caller: &'a Caller,
    /// The notes that the container has added during the run.
    pub(super) notes: Vec<FailureNote>,
}

impl FinishedView<'_> {
    /// Reports the run if it has failed, unless `earlier` is a report of the same error.
    ///
    /// Returns `None` if the failure is routine, such as an unknown name or tables that are behind. The page learns those reasons.
    pub(super) fn report(
        self,
        run: &LiveRun,
        earlier: Option<ReportedError>,
        state: &dyn JsonViews,
        host: &dyn PageHost,
    ) -> Option<ReportedError> {
        let Err(ViewError::Failed(failure)) = &run.value else { return None };
        if run.is_trial || !matches!(run.reason, None | Some(Reason::Limit)) {
            return None;
        }
        let error = digest_of(failure);
        if earlier.is_some_and(|earlier| earlier.error == error) {
            return earlier;
        }

        let (function_type, function) = state.declared_function(self.room, self.reader, self.name)?;
        // A view that has missed a sleeping room runs again, so only the last note can belong to the result.
        let note = self.notes.into_iter().next_back().filter(|note| note.failure.at == failure.at);
        let id = host.report_failure(NewFailure {
            id: None,
            function_type,
            function,
            room: self.room.map(ToString::to_string),
            caller: Some(self.caller.id().to_owned()),
            message: failure.message.clone(),
            stack: note.and_then(|note| note.stack).or_else(|| failure.at.clone()),
        });
        Some(ReportedError { id, error })
    }
}

fn digest_of(failure: &Failure) -> u64 {
    Digest::of_pieces([failure.message.as_bytes(), failure.at.as_deref().unwrap_or_default().as_bytes()]).0 as u64
}
