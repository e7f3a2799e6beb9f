//! Runs all checks on the rooms that a route shows to it.

use std::time::Duration;

use conflux_core::container::holds;
use conflux_core::conversion::Conversion;
use conflux_core::{Container, check_agendas};

use crate::fit::change::Change;
use crate::fit::contract::{self, ContractFindings};
use crate::fit::finding::Finding;
use crate::fit::losses::Losses;
use crate::fit::route::{Route, Topic, Verdict};
use crate::fit::shapes::Shapes;
use crate::fit::tables::TableValues;
use crate::fit::views::Views;
use crate::fit::work::LostWork;
use crate::fit::{declarations, migrations};

/// The findings that a route does not ignore, in the order of their topics, and descriptions of what was left out.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub(crate) findings: Vec<Finding>,
    pub(crate) skipped: Vec<String>,
}

/// Collects the findings about one conversion. The methods run the container's code, and block.
pub(crate) struct Judge<'a, C: Container> {
    route: Route,
    pub(super) conversion: Conversion<'a, C>,
    /// Whether `conversion.before` has really written the state. Otherwise it is the new code, which can read any such state.
    knows_earlier: bool,
    elapsed: Duration,
    /// The only topics to look for, if there is no time for all.
    only: Option<&'static [Topic]>,
    found: Vec<Finding>,
    contracts: ContractFindings,
    losses: Losses,
    shapes: Shapes,
    tables: TableValues,
    work: LostWork,
    pub(super) views: Views,
}

impl<'a, C: Container> Judge<'a, C> {
    /// `elapsed` is the time of the states.
    pub(crate) fn new(route: Route, conversion: Conversion<'a, C>, elapsed: Duration) -> Self {
        Judge {
            route,
            conversion,
            knows_earlier: true,
            elapsed,
            only: None,
            found: Vec::new(),
            contracts: ContractFindings::default(),
            losses: Losses::default(),
            shapes: Shapes::default(),
            tables: TableValues::default(),
            work: LostWork::default(),
            views: Views::default(),
        }
    }

    /// Returns a judge of states whose code is unknown. Each [`Change`] must have a version.
    pub(crate) fn without_earlier_code(route: Route, next: &'a C, elapsed: Duration) -> Self {
        let mut judge = Judge::new(route, Conversion::between(next, next), elapsed);
        judge.knows_earlier = false;
        judge.shapes.set_types(contract::state_types(None, next.users().contract()));
        judge
    }

    /// Looks only for these topics.
    pub(crate) fn only(self, topics: &'static [Topic]) -> Self {
        Judge { only: Some(topics), ..self }
    }

    /// Compares the contracts that the two containers carry.
    pub(crate) fn with_own_contracts(self) -> Self {
        let [before, next] = [self.conversion.before, self.conversion.next].map(C::users);
        self.with_contracts(before.contract(), next.contract())
    }

    /// Notes that the containers cannot have contracts.
    pub(crate) fn without_contracts(mut self) -> Self {
        if self.has_pages() {
            self.contracts = ContractFindings::skipping("only a script can have a contract");
        }
        self
    }

    fn has_pages(&self) -> bool {
        self.conversion.before.users().views_and_selects().next().is_some()
    }

    /// Compares two contracts, which are JSON.
    pub(crate) fn with_contracts(mut self, before: Option<&str>, next: Option<&str>) -> Self {
        self.shapes.set_types(contract::state_types(before, next));
        if self.has_pages() {
            self.contracts = contract::compare(before, next);
            self.views.typed = std::mem::take(&mut self.contracts.typed_views);
        }
        self
    }

    pub(crate) fn wants(&self, topic: Topic) -> bool {
        self.route.verdict(topic) != Verdict::Ignore && self.only.is_none_or(|topics| topics.contains(&topic))
    }

    /// Adds a finding that the route has made by itself.
    pub(crate) fn note(&mut self, finding: Finding) {
        self.found.push(finding);
    }

    /// Runs a check, unless its topic is unwanted or has a finding already.
    fn check_once(&mut self, topic: Topic, check: impl FnOnce() -> Result<(), Finding>) {
        if self.wants(topic) && self.found.iter().all(|finding| finding.topic() != topic) {
            self.found.extend(Finding::timed(check).err());
        }
    }

    /// Checks some rooms.
    pub(crate) fn add(&mut self, change: &Change<'_, C>) {
        let Judge { conversion, knows_earlier, elapsed, .. } = *self;
        let next = conversion.next;
        self.check_once(Topic::Irreversible, || {
            if conversion.is_irreversible(change.state, change.converted) { Err(Finding::Irreversible) } else { Ok(()) }
        });
        self.check_once(Topic::BrokenInvariant, || holds(next, change.converted).map_err(Finding::BrokenInvariant));
        self.check_once(Topic::FailingAgenda, || {
            check_agendas(next, change.converted, elapsed).map_err(Finding::FailingAgenda)
        });
        if !conversion.is_rollback {
            self.check_once(Topic::SkippedMigration, || migrations::check_skipped(conversion, knows_earlier, change));
            self.check_once(Topic::RepeatedMigration, || migrations::check_repeated(conversion, knows_earlier, change));
        }
        if self.wants(Topic::LostValues) {
            self.losses.add(conversion, change);
        }
        if self.wants(Topic::MissingField) {
            self.shapes.add(conversion, knows_earlier, change);
        }
        if self.wants(Topic::EmptiedTable) {
            self.tables.add(conversion, change);
        }
        if self.wants(Topic::LostWork) {
            self.work.add(conversion, change, elapsed);
        }
        if self.wants(Topic::FailingView) && knows_earlier {
            self.views.add(conversion, change);
        }
    }

    pub(crate) fn finish(mut self) -> Report {
        let conversion = self.conversion;
        let mut findings = std::mem::take(&mut self.found);
        if self.knows_earlier {
            findings.extend(declarations::removed_functions(conversion));
            findings.extend(declarations::ignored_version(conversion));
        }
        if self.knows_earlier && self.wants(Topic::MovedParameter) {
            findings.extend(declarations::moved_parameters(conversion));
        }
        findings.extend(self.contracts.breaks.drain(..).map(Finding::BrokenContract));
        findings.extend(self.losses.findings());
        findings.extend(self.shapes.findings(conversion));
        findings.extend(self.tables.findings(conversion));
        findings.extend(self.work.findings());
        findings.append(&mut self.views.findings);
        findings.retain(|finding| self.wants(finding.topic()));
        findings.sort_by_key(Finding::topic);

        let mut skipped = Vec::new();
        if !self.knows_earlier {
            skipped.push("how the functions and `migrate` have changed, because the earlier code is unknown".into());
        }
        if conversion.sorts_rooms() {
            skipped.push("whether `migrate` removes values, because the rooms are sorted into kinds".into());
        }
        if self.wants(Topic::BrokenContract) {
            skipped.append(&mut self.contracts.skipped);
        }
        skipped.extend(self.views.skipped());
        Report { findings, skipped }
    }
}
