//! Reports of the development check (`Options::check`), which looks for nondeterminism and violated invariants.

use std::fmt;

use conflux_core::difference::Difference;

/// A problem that the development check (`Options::check`) found: a nondeterministic result or a violated invariant.
#[derive(Clone, Debug, PartialEq)]
pub struct Report {
    /// The script's entry file.
    pub file: String,
    /// The `file:line` of the method or reducer whose results differed, or of the invariant, if known.
    pub at: Option<String>,
    /// A description of what was run: the call, or the action and its index.
    pub what: String,
    /// The problem.
    pub finding: Finding,
}

/// The kind of problem in a `Report`.
#[derive(Clone, Debug, PartialEq)]
pub enum Finding {
    /// Two runs from the same state had different results. `left` is from the node's JavaScript heap, and `right` from
    /// a second heap that had run other calls before. Each path starts with `state`, `action` or `outcome`.
    Differs(Vec<Difference>),
    /// The resulting state violates the invariant. Contains the invariant's message.
    Broken(String),
}

const SHOWN_MAX: usize = 3;

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { file, what, .. } = self;
        let place = self.at.as_ref().unwrap_or(file);
        let differences = match &self.finding {
            Finding::Broken(message) => return write!(f, "{what} broke the invariant ({place}): {message}"),
            Finding::Differs(differences) => differences,
        };
        write!(
            f,
            "{what} had another result in a second heap, from the same state, but after other calls ({place}): "
        )?;
        for (nth, difference) in differences.iter().take(SHOWN_MAX).enumerate() {
            let [running, second] = difference.shown();
            let separator = if nth > 0 { "; " } else { "" };
            write!(f, "{separator}{}: the running heap has {running}, the second heap has {second}", difference.path)?;
        }
        if differences.len() > SHOWN_MAX {
            write!(f, "; and {} more", differences.len() - SHOWN_MAX)?;
        }
        f.write_str(
            ". Is there state outside the state: a variable of the module, an object that is shared and changed?",
        )
    }
}
