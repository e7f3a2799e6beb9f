//! Finds the declarations that the previous release cannot load, or would ignore. A cluster runs them only at this release's format level.

use conflux_core::level::needs_format_level;
use conflux_core::{ColumnType, Container, FORMAT_LEVEL};

/// A declaration that needs [`FORMAT_LEVEL`].
#[derive(Debug, thiserror::Error)]
#[error("{}", needs_format_level(.subject))]
pub(crate) struct NewDeclaration {
    subject: String,
}

impl NewDeclaration {
    /// Returns the first such declaration of a container. `words_in_all` in a comment or a string of the SQL counts, too.
    pub(crate) fn of<C: Container>(container: &C) -> Option<NewDeclaration> {
        let found = |subject: String| Some(NewDeclaration { subject });
        for table in container.tables() {
            if table.fields.iter().any(|(_, column_type)| *column_type == ColumnType::RoomId) {
                return found(format!("the type `roomId` in the table {:?}", table.name));
            }
            if !table.unique.is_empty() {
                return found(format!("`unique` in the table {:?}", table.name));
            }
        }
        let users = container.users();
        if users.has_guard() {
            return found("`beforeMutation`".into());
        }
        for (_, name, select) in users.selects() {
            if select.switches.is_some() {
                return found(format!("the list of parts in the select {name:?}"));
            }
            if select.statements.iter().any(|(_, sql)| sql.to_ascii_lowercase().contains("words_in_all")) {
                return found(format!("`words_in_all` in the select {name:?}"));
            }
        }
        None
    }
}

/// Returns whether a node of the previous release may serve at a level. A new cluster has no level before its first batch.
pub(crate) fn admits_previous_release(level: Option<u8>) -> bool {
    level.is_some_and(|level| level < FORMAT_LEVEL)
}

/// Fails if a cluster at `level` must not upgrade to a container.
pub(crate) fn check_format_level<C: Container>(container: &C, level: Option<u8>) -> Result<(), NewDeclaration> {
    if admits_previous_release(level) { NewDeclaration::of(container).map_or(Ok(()), Err) } else { Ok(()) }
}
