//! Counts the comparisons of the leak check, so that a check that could not have found a leak does not pass silently.

use std::collections::BTreeMap;

use crate::base::display::counted;

/// The best answer that a view has given, from the worst to the best. An error comes with an example.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ViewCoverage {
    Failed(String),
    Rejected(String),
    Empty,
    /// The view has shown something.
    Tested,
}

/// Statistics, over one or more seeds, of the check that views and calls do not leak hidden data to users.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LeakCoverage {
    /// Whether the check ran.
    pub(crate) has_run: bool,
    /// Whether the check did not run because the container has views, but no `disguise`.
    pub(crate) lacks_disguise: bool,
    /// The number of disguised states that differed from the real state.
    pub(crate) states: usize,
    /// The number of view results that were compared, excluding views that failed.
    pub(crate) views: usize,
    /// The number of call outcomes that were compared, excluding calls that failed.
    pub(crate) calls: usize,
    /// How far the check has come with each view.
    pub(crate) reached: BTreeMap<String, ViewCoverage>,
    /// Without a `disguise`: the views that show something to a stranger, each with an example.
    pub(crate) open_views: BTreeMap<String, String>,
    /// For each method that users may call or the histories have called, whether it has accepted a call.
    pub(crate) accepted: BTreeMap<String, bool>,
    /// Why the check stopped before the end of its sequence of calls, or `None` if it never did.
    pub(crate) ended_early: Option<String>,
}

impl LeakCoverage {
    pub(crate) fn add(&mut self, other: &LeakCoverage) {
        self.has_run |= other.has_run;
        self.lacks_disguise |= other.lacks_disguise;
        self.states += other.states;
        self.views += other.views;
        self.calls += other.calls;
        for (view, reached) in &other.reached {
            self.add_view(view.clone(), reached.clone());
        }
        for (view, example) in &other.open_views {
            self.open_views.entry(view.clone()).or_insert_with(|| example.clone());
        }
        for (method, is_accepted) in &other.accepted {
            *self.accepted.entry(method.clone()).or_default() |= is_accepted;
        }
        if self.ended_early.is_none() {
            self.ended_early.clone_from(&other.ended_early);
        }
    }

    pub(crate) fn add_view(&mut self, view: String, reached: ViewCoverage) {
        let best = self.reached.entry(view).or_insert_with(|| reached.clone());
        if reached > *best {
            *best = reached;
        }
    }

    fn refused_methods(&self) -> impl Iterator<Item = &str> {
        let refused = self.accepted.iter().filter(|(method, is_accepted)| !**is_accepted && !method.is_empty());
        refused.map(|(method, _)| &**method)
    }

    /// Returns a sentence that names what the check has not tested, if there is anything.
    pub(crate) fn untested(&self) -> Option<String> {
        if self.lacks_disguise {
            return Some("Leaks were not tested, because the container has no `disguise`.".into());
        }
        let views = self.reached.iter().filter(|(_, reached)| **reached != ViewCoverage::Tested);
        let methods = self.refused_methods().map(|method| format!("{method}()"));
        let names = Vec::from_iter(views.map(|(view, _)| view.clone()).chain(methods));
        (!names.is_empty()).then(|| format!("Not tested for leaks: {}.", names.join(", ")))
    }

    /// Returns why the leak check proves nothing, or `None` if it was conclusive or did not run.
    pub(crate) fn why_inconclusive(&self) -> Option<String> {
        if let Some(why) = &self.ended_early {
            Some(format!("the leak check ended early: {why}"))
        } else if self.has_run && self.states == 0 {
            let why = "`disguise` never changed the state, so the leak check compared nothing: let it change what the \
                user must not know, and generate calls that create such secrets";
            Some(why.into())
        } else if self.has_run && self.views + self.calls == 0 {
            Some("no view and no call ran without failing, so the leak check compared nothing".into())
        } else {
            None
        }
    }

    /// Returns one warning line for each thing that the leak check could not test.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut lines: Vec<_> = self.why_inconclusive().into_iter().map(|why| format!("WARNING: {why}")).collect();
        for (view, reached) in &self.reached {
            let why = match reached {
                ViewCoverage::Tested => continue,
                ViewCoverage::Empty => "was always empty in the leak check, so it was not tested. Generate calls that \
                    fill it, or test it with the access table of conflux/testing"
                    .to_owned(),
                ViewCoverage::Rejected(example) => format!(
                    "never returned a value in the leak check; if it needs claims, pass --claims. One result: {example}"
                ),
                ViewCoverage::Failed(example) => format!(
                    "never returned a value in the leak check, which may have found no arguments that fit it; test it \
                     with the access table of conflux/testing. One result: {example}"
                ),
            };
            lines.push(format!("WARNING: the view {view:?} {why}"));
        }
        let refused = Vec::from_iter(self.refused_methods()).join(", ");
        if !refused.is_empty() {
            lines.push(format!(
                "WARNING: these functions accepted no call in the leak check, so the secrets that they create were not tested: \
                 {refused}. Raise --seconds or --seeds, or generate calls that they accept"
            ));
        }
        if self.lacks_disguise {
            lines.push("The container has views, but no `disguise`: add one to check that they leak no secrets".into());
        }
        lines
    }

    /// Returns the lines for the summary of a simulation.
    pub(crate) fn summary(&self) -> Vec<String> {
        let mut lines = self.warnings();
        if !self.open_views.is_empty() {
            lines.push("A user who has never made a call can read these views:".into());
            lines.extend(self.open_views.iter().map(|(view, example)| format!("  {view}{example}")));
        }
        if self.views + self.calls > 0 {
            let views = counted(self.views, "view");
            let calls = counted(self.calls, "call");
            let states = counted(self.states, "disguised state");
            lines.insert(0, format!("The leak check compared {views} and {calls} on {states}"));
        }
        lines
    }
}
