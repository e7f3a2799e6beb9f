//! Warns of mutations whose patches approach the size limit, before their calls begin to fail.

use std::sync::{Mutex, MutexGuard, PoisonError};

use conflux_core::mutation::PATCH_LENGTH_MAX;
use conflux_core::{Batch, CallName, Container, Payload, Record, Verdict};

/// A longer patch is reported.
const LARGE_LENGTH: usize = PATCH_LENGTH_MAX / 4;

/// The last mutation with a large patch. It is reported until it makes a small one, because such calls are often rare.
#[derive(Default)]
pub(crate) struct PatchSizes(Mutex<Option<LargePatch>>);

struct LargePatch {
    mutation: Option<CallName>,
    length: usize,
}

impl PatchSizes {
    fn last(&self) -> MutexGuard<'_, Option<LargePatch>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Looks at the patches of a batch that the leader has built.
    pub(super) fn record<C: Container>(&self, batch: &Batch<C>) {
        let mut last = self.last();
        for record in batch.records.iter() {
            let Record::Call { verdict: Verdict::Action(action), .. } = record else { continue };
            match action.patch_length() {
                Some(length) if length > LARGE_LENGTH => {
                    *last = Some(LargePatch { mutation: action.call_name(), length })
                }
                Some(_) if last.as_ref().is_some_and(|last| last.mutation == action.call_name()) => *last = None,
                _ => {}
            }
        }
    }

    /// Returns the warning for the node's status.
    pub(crate) fn notice(&self) -> Option<String> {
        let last = self.last();
        let LargePatch { mutation, length } = last.as_ref()?;
        Some(format!(
            "the mutation {} has made a patch of {length} characters, and fails beyond {PATCH_LENGTH_MAX}: change fewer items in \
             each call",
            mutation.as_deref().unwrap_or("of a call"),
        ))
    }
}
