//! Decides whether a node's tables have a trouble.

use std::path::Path;
use std::time::Duration;

/// Tables that have been behind the committed state for this long are reported as a trouble.
const LAG_TROUBLE: Duration = Duration::from_secs(30);

/// The result of the writer's recent work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Condition {
    #[default]
    Good,
    /// The file was damaged in the given way, and its successor is not complete yet.
    Repairing(String),
    /// The scan has found the given mismatch, and the table is not complete again yet.
    Rebuilding(String),
    /// The last pass has failed with this error.
    Failing(String),
}

impl Condition {
    /// Describes what is wrong. `lag` is the time since the writer was last up to date, and `path` is the file.
    pub(super) fn problem(&self, lag: Duration, path: Option<&Path>) -> Option<String> {
        let file = path.map(|path| format!(" in {}", path.display())).unwrap_or_default();
        match self {
            Condition::Failing(why) => {
                Some(format!("the tables{file} cannot be written, and the node keeps trying: {why}"))
            }
            Condition::Repairing(why) => {
                Some(format!("the file of the tables is built again, because it is damaged: {why}"))
            }
            Condition::Rebuilding(mismatch) => Some(format!("{mismatch}, so the node builds the table again")),
            Condition::Good if lag > LAG_TROUBLE => {
                Some(format!("the tables{file} are more than {LAG_TROUBLE:?} behind the state"))
            }
            Condition::Good => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_good_tables_without_a_long_lag_have_no_problem() {
        assert_eq!(Condition::Good.problem(LAG_TROUBLE, None), None);
        assert!(Condition::Good.problem(2 * LAG_TROUBLE, None).is_some());
        assert!(Condition::Repairing("a page".into()).problem(Duration::ZERO, None).is_some());
        assert!(
            Condition::Failing("no space".into())
                .problem(Duration::ZERO, Some(Path::new("a/tables")))
                .unwrap()
                .contains("a/tables")
        );
    }
}
