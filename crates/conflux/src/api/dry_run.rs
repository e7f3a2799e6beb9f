//! The dry run of an upgrade, which tries new code on a copy of this node's state.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::addressing::methods_beyond;
use conflux_core::conversion::{Conversion, has_mutations};
use conflux_core::difference::Difference;
use conflux_core::{Container, Digest, Store, on_copy};
use futures_util::FutureExt;
use tokio::time::Instant;

use crate::api::node::Node;
use crate::api::upgrade::{NewEdition, load, refused};
use crate::base::process;
use crate::fit::state_changes::StateChange;
use crate::fit::{self, Change, Finding, Judge, Misfit, Report, Route, Topic, Verdict, actions};
use crate::message::Source;
use crate::node::open_views::OpenViewSample;
use crate::node::upgrade::UpgradeError;
use crate::timeline::rehearsal;

/// A dry run tries sleeping rooms for this long. The check of a deploy by restarts tries them all.
const DRY_RUN_TIME: Duration = Duration::from_secs(5);

/// A report of what an upgrade would change, from [`Node::try_upgrade`].
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct UpgradeTrial {
    /// The digest of the new code.
    pub code: Digest,
    /// The version that the new code declares.
    pub version: u32,
    /// An estimate of the longest time that the upgrade delays a call, while first the leader and then the caller's
    /// node convert the state.
    pub took: Duration,
    /// The methods that would be added.
    pub new_methods: Vec<String>,
    /// The methods that would be removed.
    pub gone_methods: Vec<String>,
    /// The first hundred paths at which the state would change.
    pub differences: Vec<Difference>,
    /// All changes to the state and to the sleeping rooms that were tried, grouped by their paths. It is empty if the upgrade sorts
    /// rooms into kinds.
    pub changes: Vec<StateChange>,
    /// Descriptions of what the trial has left out, besides the sleeping rooms and actions that other fields count.
    pub skipped: Vec<String>,
    /// The number of recent actions that were replayed with the new code, counting only those that have an effect under
    /// the current code. A node holds no actions from before the last upgrade, or from before the snapshot that it
    /// started from.
    pub tried: u64,
    /// The number of recent [audited](crate::NodeBuilder::audit) calls whose methods were run with the new code. They
    /// reach back at most to the last upgrade, or to the last gap in the node's history.
    pub calls_tried: u64,
    /// The types and counts of recent actions that have an effect under the current code, but none under the new code.
    pub ignored: Vec<(String, u64)>,
    /// The types and counts of recent actions that could not be tried at all, because time ran out or `migrate` fails
    /// on the state before them.
    pub untried: Vec<(String, u64)>,
    /// The number of sleeping rooms.
    pub rooms_asleep: u64,
    /// The number of those that were tried. A dry run stops after five seconds.
    pub sleeping_tried: u64,
    /// Whether the upgrade migrates the sleeping rooms. It then tries them all before it begins.
    pub migrates_sleeping: bool,
    /// Why the new code's invariant does not hold on the state, if so.
    pub broken: Option<String>,
    /// Why the new code fails to list the timers, effects or present users of the state, if so.
    pub wake_failure: Option<String>,
    /// Why the members could not upgrade now, if so: for example, one of them is down.
    pub obstacle: Option<String>,
    /// The other findings for which `conflux upgrade` needs `--force`. The manual's page on upgrades lists them.
    pub warnings: Vec<String>,
    /// The findings that stop no upgrade.
    pub notes: Vec<String>,
    /// All findings that the route does not ignore.
    #[doc(hidden)]
    pub findings: Vec<Finding>,
    /// Whether the new code has run before, and so gets the state unchanged.
    pub is_rollback: bool,
}

impl UpgradeTrial {
    /// Adds a report, and sorts its findings into the public fields.
    fn add(&mut self, route: Route, report: Report) {
        for finding in &report.findings {
            match finding.cause() {
                Finding::IgnoredActions { kind, count } => self.ignored.push((kind.clone(), *count)),
                Finding::UntriedActions { kind, count } => self.untried.push((kind.clone(), *count)),
                Finding::BrokenInvariant(why) => self.broken = Some(why.clone()),
                Finding::FailingAgenda(failure) => self.wake_failure = Some(failure.to_string()),
                _ if route.verdict(finding.topic()) == Verdict::Print => self.notes.push(finding.to_string()),
                _ => self.warnings.push(finding.to_string()),
            }
        }
        self.findings = report.findings;
        self.skipped.extend(report.skipped);
    }
}

/// The inputs of a dry run.
struct DryRun {
    route: Route,
    code: Arc<[u8]>,
    /// The contracts of the running and of the new code, if the scripts do not carry them.
    contracts: Option<[Option<String>; 2]>,
}

impl<C: Container> Node<C> {
    /// Reports what an upgrade would change, by trying it on a copy of this node's state.
    ///
    /// # Errors
    /// Fails if the code does not load, it cannot convert the state, or no leader answers in time.
    pub async fn try_upgrade(&self, edition: NewEdition) -> Result<UpgradeTrial, UpgradeError> {
        self.catch_up().await?;
        let code = self.code_of(&edition)?;
        let route = if edition.edit.is_some() { Route::Edit } else { Route::Command };
        let tried = self.dry_run(DryRun { route, code, contracts: edition.edit }).await;
        match tried.ok_or(UpgradeError::Closed)? {
            Ok(trial) => {
                let to = Source { version: trial.version, code: trial.code };
                let obstacle = self.core().upgrades.upgrade_obstacle(to, &edition.without).await;
                Ok(UpgradeTrial { obstacle, ..trial })
            }
            // Development answers some refusals by a restart.
            Err(finding) if route == Route::Edit => {
                Ok(UpgradeTrial { findings: vec![finding], ..UpgradeTrial::default() })
            }
            Err(finding) => Err(refused(finding)),
        }
    }

    /// Makes deploys by restarts depend on a dry run.
    pub(super) fn examine_deploys(&self) {
        let node = self.downgrade();
        self.core().upgrades.examine_by(Arc::new(move |code| {
            let node = node();
            let examine = async move {
                let tried = node?.dry_run(DryRun { route: Route::Restart, code, contracts: None }).await?;
                Some(tried.map_err(Misfit::from).and_then(|trial| Misfit::check(Route::Restart, trial.findings)))
            };
            examine.boxed()
        }));
    }

    /// Returns the finding that makes the upgrade impossible as an error, and `None` if the node is closing.
    async fn dry_run(&self, run: DryRun) -> Option<Result<UpgradeTrial, Finding>> {
        let has_views = self.container().users().views().next().is_some();
        let open = if has_views { Some(self.core().open_views.gather().await) } else { None };
        let node = self.clone();
        process::off_task(move || node.judge(&run, open.as_ref())).await.ok()
    }

    /// Blocks.
    fn judge(&self, run: &DryRun, open: Option<&OpenViewSample>) -> Result<UpgradeTrial, Finding> {
        let _shown_in_status = self.core().upgrades.trials.begin();
        let store = self.local().store().clone();
        let running = &**store.container();
        let begun = Instant::now();
        let new = Finding::timed(|| load(running, &run.code))?;
        let loading = begun.elapsed();
        crate::tables::check(&new).map_err(Finding::Invalid)?;
        crate::tables::check_format_level(&new, self.format_level())
            .map_err(|why| Finding::Invalid(why.to_string()))?;
        if run.route == Route::Edit {
            // A restart would return to earlier code across a conversion, but not to a lower version.
            Conversion::between(running, &new).check_direction()?;
        }
        let conversion = store.conversion_to(&new);
        let converted = Finding::timed(|| Ok(on_copy::run(|| store.converted(conversion, true))?))?;
        let converting = begun.elapsed().saturating_sub(loading);
        let awake = Change { state: &**store.state(), converted: &*converted, version: None };
        let mut trial = UpgradeTrial {
            code: new.code(),
            version: new.version(),
            // The leader loads the code in advance, then converts the state. Followers then do both, and their callers wait for
            // that too.
            took: if self.members().len() > 1 { loading + 2 * converting } else { converting },
            new_methods: methods_beyond(&new, running),
            gone_methods: methods_beyond(running, &new),
            differences: fit::differences(conversion, &awake),
            rooms_asleep: store.sleeping().count(),
            migrates_sleeping: store.sleeping().count() > 0 && !conversion.is_rollback && conversion.changes_rooms(),
            is_rollback: conversion.is_rollback,
            ..UpgradeTrial::default()
        };

        let judge = Judge::new(run.route, conversion, store.stamps().elapsed);
        let mut judge = match &run.contracts {
            Some([running, new @ Some(_)]) => judge.with_contracts(running.as_deref(), new.as_deref()),
            _ if self.core().node.program.replicates_code => judge.with_own_contracts(),
            _ => judge.without_contracts(),
        };
        let all = store.all_rooms();
        let time_max = if run.route == Route::Restart { Duration::MAX } else { DRY_RUN_TIME };
        let examined = fit::examine(&mut judge, (&all, &converted), fit::sleeping_rows(&all), time_max)?;
        trial.sleeping_tried = examined.sleeping_tried;
        trial.changes = examined.changes.summary();
        if let count @ 1.. = examined.changes.uncompared {
            trial.skipped.push(format!("how the state changes in {count} sleeping rooms, because of their size"));
        }
        if let Some(open) = open {
            let tried = judge.add_open_views(&all, &converted, &open.uses);
            trial.skipped.extend(untried_views(open, tried));
        }
        self.rehearse(&mut judge, &store, &new, &mut trial);
        trial.add(run.route, judge.finish());
        Ok(trial)
    }

    /// Repeats the recent calls and actions with the `new` code.
    fn rehearse(&self, judge: &mut Judge<'_, C>, store: &Store<C>, new: &C, trial: &mut UpgradeTrial) {
        if judge.wants(Topic::RejectedCalls) {
            let calls = on_copy::run(|| rehearsal::try_calls(self.core().clone(), self.local().clone(), store, new));
            trial.calls_tried = calls.tried;
            trial.skipped.extend(calls.skipped);
            calls.findings.into_iter().for_each(|finding| judge.note(finding));
        }
        if judge.wants(Topic::IgnoredActions) {
            let ignored = actions::ignored(self.local(), store.conversion_to(new));
            trial.tried = ignored.tried;
            if ignored.tried == 0 && !has_mutations(new) {
                let why = "no action was found since the node's start or the last upgrade";
                trial.skipped.push(format!("the reducer, because {why}"));
            }
            for (kind, count) in ignored.kinds {
                judge.note(Finding::IgnoredActions { kind, count });
            }
            for (kind, count) in ignored.untried {
                judge.note(Finding::UntriedActions { kind, count });
            }
        }
    }
}

/// Describes the open views that were left out.
fn untried_views(open: &OpenViewSample, tried: usize) -> Vec<String> {
    let mut skipped = Vec::new();
    if tried < open.total {
        skipped.push(format!("{} of the {} views that pages have open", open.total - tried, open.total));
    }
    if !open.silent.is_empty() {
        skipped.push(format!("the views that pages have open at {}, which did not list them", open.silent.join(", ")));
    }
    skipped
}
