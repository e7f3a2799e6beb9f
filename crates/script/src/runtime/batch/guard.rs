//! Runs a kind's guard, `beforeMutation`, which may reject a user's call of one of its public functions.

use super::{BatchRunner, ScriptDecision, placed_decision};
use crate::base::call::Method;
use crate::runtime::exports::{function, thrown};
use crate::runtime::host::PartPosition;
use crate::world::watchdog::Turn;

/// A guard draws the random numbers of the part that is this far behind its function's. No call has that many parts.
const PART_OFFSET: usize = 1 << 10;

impl BatchRunner<'_, '_> {
    /// Runs the selected kind's guard before the function `called`, whose context is filled. Returns the guard's rejection or failure
    /// with the length of its text, or `None` if the guard admits the call.
    pub(super) fn run_guard(
        &self,
        called: &Method,
        position: PartPosition,
    ) -> rquickjs::Result<Option<(ScriptDecision, usize)>> {
        self.randomness.begin_part(Turn::Method, PartPosition { part: PART_OFFSET + position.part, ..position });
        self.forget_refusal()?;
        let state = self.drafts.lend(&self.ctx, &self.current_state(called.room()))?;
        let arguments = self.read_sealed(called.arguments())?;
        let line: String = match function(&self.ctx, "runGuard")?.call((state, called.name(), arguments)) {
            Ok(None) => return Ok(None),
            Ok(Some(failure)) => failure,
            Err(error) => function(&self.ctx, "threw")?.call(("beforeMutation", thrown(&self.ctx, error)?))?,
        };
        Ok(Some(placed_decision(&line, &self.kind.guard_place)))
    }
}
