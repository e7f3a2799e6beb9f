//! The text that describes a leak.

use conflux::difference::{Difference, paths_in_texts, paths_that_differ};
use conflux::{Caller, Failure, Payload};

use crate::base::display;
use crate::leaks::history::RandomHistory;
use crate::leaks::probe::{Probe, ProbeAnswer};
use crate::subject::erased::AnyState;

/// The maximum number of differing paths that are listed.
const PATHS_MAX: usize = 5;

/// A view or call that answered differently on the real state and on a copy with the user's hidden data altered.
pub(super) struct Leak<'a> {
    pub(super) history: &'a RandomHistory<'a>,
    pub(super) disguised: &'a AnyState,
    pub(super) user: &'a Caller,
    pub(super) probe: &'a Probe,
    /// The answers on the real and on the disguised state.
    pub(super) answers: [&'a ProbeAnswer; 2],
    /// Whether the view or call gave the same answer when it ran on the real state again.
    pub(super) is_repeatable: bool,
}

impl Leak<'_> {
    pub(super) fn report(&self, users: &[Caller]) -> String {
        let id = self.user.id();
        let [real, disguised] = self.answers;
        let (subject, fix) = match self.probe {
            Probe::View { name, .. } => (format!("the view {name:?}"), "Change the view"),
            Probe::Signal { name, .. } => (format!("the signal {name:?}"), "Change the signal or the audience"),
            Probe::Call { .. } => ("the outcome of a call".to_owned(), "Change its code, or list it as `revealing`"),
        };
        let mut text = format!("{subject} depends on something that {id} must not know");
        let container = self.history.container;
        let select = self.history.line_to_select(self.probe.room(container).as_ref());
        text += &input(self.history, select.into_iter().chain([self.probe.line(container, self.user)]), users);
        text += &format!("\n\nThe last line gives:\n  on the real state:      {real}");
        text += &format!("\n  on the disguised state: {disguised}");
        if let [ProbeAnswer::Value(a), ProbeAnswer::Value(b)] | [ProbeAnswer::Rejected(a), ProbeAnswer::Rejected(b)] =
            self.answers
        {
            text += &paths("result", &paths_in_texts(a, b));
        }
        if let (Ok(a), Ok(b)) = (self.history.state.to_json(), self.disguised.to_json()) {
            text += &paths("state", &paths_that_differ(&a, &b));
        }
        if self.is_repeatable {
            text += &format!("\n{fix}. If {id} may know this, let `disguise` leave it unchanged.");
        } else {
            text += "\nThe result also varies on the same state: remove what is not deterministic, such as hash order.";
        }
        text
    }
}

/// Describes a failure of `disguise` on the state of a history.
pub(super) fn failed_disguise(
    history: &RandomHistory<'_>,
    user: &Caller,
    failure: &Failure,
    users: &[Caller],
) -> String {
    let mut text = format!("it cannot be checked, because `disguise` failed for {}: {failure}", user.id());
    if !history.lines.is_empty() {
        text += &input(history, None, users);
    }
    format!("{text}\n\nThe state: {}", display::state(&history.state))
}

fn input(history: &RandomHistory<'_>, last: impl IntoIterator<Item = String>, users: &[Caller]) -> String {
    let claims = users.iter().filter(|user| !user.claims().is_empty());
    let claims = claims.map(|user| format!("# {} has the claims {}", user.id(), user.claims_json()));
    let lines: Vec<String> = claims.chain(history.lines.iter().cloned()).chain(last).collect();
    format!("\n\nThe shortest history found, as input for `dev`:\n  {}", lines.join("\n  "))
}

fn paths(root: &str, differences: &[Difference]) -> String {
    let mut text = format!("\nThe {root}s differ (real | disguised):");
    for difference in differences.iter().take(PATHS_MAX) {
        let [real, disguised] = difference.shown();
        text += &format!("\n  {root}{}: {real} | {disguised}", difference.path);
    }
    if differences.len() > PATHS_MAX {
        text += "\n  and more";
    }
    text
}
