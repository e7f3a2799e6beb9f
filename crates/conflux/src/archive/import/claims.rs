//! Checks that the unique values of an import occur neither twice in its file, nor in a room outside its scope.
//!
//! The result stays true under the import's hold, because no call can add a value to the tables of its kinds meanwhile.

use std::collections::BTreeSet;
use std::sync::Arc;

use conflux_core::{Container, RoomScope};

use super::importer::Importer;
use super::lines::ImportError;
use crate::fit::Finding;
use crate::tables::{Claim, Tables};

impl<C: Container> Importer<C> {
    pub(crate) fn has_unique(&self) -> bool {
        self.values.has_rules()
    }

    /// Returns the values that the rooms since the last call gain. Fails if two of all rooms so far share a value.
    pub(crate) fn take_claims(&mut self) -> Result<Vec<Claim>, ImportError> {
        self.values.verdict().map_err(|finding| ImportError::Refused(finding.to_string()))?;
        let claims = self.values.take_claims();
        self.check_earlier_imports(&claims)?;
        Ok(claims)
    }

    /// Two imports could both find a value free, and then put it. The one whose hold is older therefore goes first.
    fn check_earlier_imports(&self, claims: &[Claim]) -> Result<(), ImportError> {
        let kinds = BTreeSet::from_iter(claims.iter().map(|claim| claim.rule.table.kind.as_deref()));
        let imports = self.target.holds.all().iter().filter(|hold| hold.import.is_some());
        let mut earlier = imports.take_while(|hold| hold.scope != self.options.source.scope);
        match earlier.find(|hold| kinds.iter().any(|kind| kind.is_none_or(|kind| hold.scope.includes_kind(kind)))) {
            Some(hold) => Err(ImportError::Refused(format!(
                "the unfinished import of the rooms {} (hold {}) may put the same unique values: finish that import first",
                hold.scope,
                hold.id()
            ))),
            None => Ok(()),
        }
    }
}

/// Fails if a room outside `scope` has one of the values. The rows are at least as new as this node's state.
pub(crate) async fn check_claims(
    tables: &Arc<Tables>,
    claims: Vec<Claim>,
    scope: &RoomScope,
) -> Result<(), ImportError> {
    match tables.taken_claim(claims, scope).await {
        Ok(None) => Ok(()),
        Ok(Some((claim, duplicate))) => {
            Err(ImportError::Refused(Finding::of_duplicate(duplicate, &claim.value).to_string()))
        }
        Err(error) => {
            Err(ImportError::Refused(format!("the unique values cannot be checked now: {error}. Try again later")))
        }
    }
}
