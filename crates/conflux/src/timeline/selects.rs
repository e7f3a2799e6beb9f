//! Runs the SQL of a select on the present tables, or on those of a past state.

use conflux_core::{Container, Index, ViewError};

use crate::tables::{Payer, Scratch, SelectLife, SelectRequest};
use crate::timeline::answer::TimelineError;
use crate::timeline::past::{Past, Point};
use crate::timeline::query::{ViewQuery, invalid};

impl<C: Container> Past<C> {
    /// Returns the JSON of a select's rows at `point`, and the index of those rows. For the present, that may be a later one.
    pub(super) fn rows(
        &self,
        query: &ViewQuery,
        point: &Point<C>,
        request: SelectRequest<'_>,
    ) -> Result<(Index, Result<String, ViewError>), TimelineError> {
        if self.is_present(&query.at, point) {
            let reading = self.core.node.tables.read_current_blocking();
            let mut reading = reading.map_err(|error| TimelineError::Failed(error.to_string()))?;
            let (_, (index, _)) = reading.state();
            if query.at.index.is_none_or(|asked| asked == index) {
                let json = reading.select(request, SelectLife::Once, Payer::OPERATOR_SOURCE).json;
                return Ok((index, json.map_err(|fault| ViewError::failed(fault.to_string()))));
            }
        }
        if self.local.store().sleeping().may_have_slept(point.index) {
            return Err(invalid(format!(
                "the rows of the tables at index {} are not known, because rooms may have slept then: run the select on \
                 the present state",
                point.index
            )));
        }
        let mut scratch = Scratch::new(&*point.container).map_err(TimelineError::Failed)?;
        let users = point.container.users();
        let source = (&*point.container, &users, &*point.state);
        Ok((point.index, scratch.select(source, (request.room, request.name), request.caller, &query.args)))
    }
}
