//! Proposes the batch of an upgrade, and the mark that ends its sweep.

use conflux_core::Container;
use conflux_core::conversion::Conversion;
use futures_util::FutureExt;
use tokio::time::Instant;

use crate::base::process;
use crate::fit::{Change, Judge, Misfit, Route, Topic, UniqueValues};
use crate::message::Source;
use crate::node::mailbox::{ReadyUpgrade, UpgradeAnswer};
use crate::node::propose::scans::AdmittedUpgrade;
use crate::node::propose::serving::Serving;
use crate::node::propose::term::Term;
use crate::node::scheduler::Receipt;
use crate::raft::Proposed;
use crate::stop::Stop;

/// The state has changed since the dry run of a deploy by restarts. Calls wait during the last check, so it has only these topics.
const LAST_TOPICS: &[Topic] = &[Topic::Irreversible, Topic::BrokenInvariant];

impl<C: Container> Serving<'_, C> {
    /// Advances the passes over the sleeping rooms. Returns an upgrade that needs no more of them.
    pub(super) async fn next_upgrade(&mut self) -> Result<Option<AdmittedUpgrade>, Stop> {
        let proposer = self.proposer;
        let store = self.leadership.store();
        let Term { sleep, scheduler, .. } = &mut *self.term;
        // The `select!` of a busy leader may always have another event first.
        if let Some(step) = sleep.step.as_mut().and_then(FutureExt::now_or_never) {
            sleep.end_step(step, scheduler.rooms_mut(), proposer.node.now());
        }
        if let Some(ready) = proposer.mailbox.take_upgrade()
            && let Some(admitted) =
                proposer.deciding.run_long(|| sleep.admit_upgrade(ready, store)).pay(|_, _| Receipt::of_operator())
        {
            return Ok(Some(admitted));
        }
        // Only one step runs at a time. A trial goes before a sweep, because an operator waits for it.
        if sleep.step.is_none() {
            if let Some(tried) = sleep.continue_trial(store, scheduler.rooms(), proposer.node.now()) {
                return Ok(Some(tried));
            }
            if sleep.step.is_none()
                && let Some(mark) = sleep.continue_sweep(&proposer.node, store, scheduler.rooms())
            {
                self.leadership.mark(mark, None).await?;
            }
        }
        Ok(None)
    }

    /// Builds and proposes the batch of an upgrade. Returns whether it has proposed one.
    pub(super) async fn propose_upgrade(&mut self, admitted: AdmittedUpgrade) -> Result<bool, Stop> {
        let AdmittedUpgrade { ready, mut values } = admitted;
        if !self.is_current(&ready) {
            // Dropping the sender of the answer makes the requester check the running edition again.
            return Ok(false);
        }
        let ReadyUpgrade { upgrade, route, mark, answer, .. } = ready;
        let proposer = self.proposer;
        let stamps = self.leadership.stamps();
        let (counter, seed) = proposer.node.next_batch();
        self.leadership.attach(mark);

        let container = self.leadership.store().container().clone();
        let all = self.leadership.store().all_rooms();
        let fork = &mut self.leadership.fork;
        let begun = Instant::now();
        let accept = |conversion: Conversion<'_, C>, [state, converted]: [&C::State; 2]| -> Result<(), Misfit> {
            let check = values.get_or_insert_with(|| UniqueValues::of_upgrade(conversion, &all));
            check.follow_awake(conversion, state, converted)?;
            check.verdict()?;
            let Some(route @ Route::Restart) = route else { return Ok(()) };
            let mut judge = Judge::new(route, conversion, stamps.elapsed).only(LAST_TOPICS);
            judge.add(&Change { state, converted, version: None });
            Misfit::check(route, judge.finish().findings)
        };
        let build = || Misfit::timed(|| fork.upgrade_if(counter, stamps, seed, upgrade, accept));
        let built = proposer.deciding.run(&container, build);
        drop(all);
        if let Some(values) = values.filter(UniqueValues::has_rules) {
            // Freeing a million values would delay the calls.
            drop(process::spawn(process::off_task(move || drop(values))));
        }
        let batch = match built.pay(|_, _| Receipt::of_operator()) {
            Ok(batch) => batch,
            Err(misfit) => {
                let _ = answer.send(UpgradeAnswer::Refused(misfit));
                return Ok(false);
            }
        };
        tracing::info!(
            "{} is upgrading the cluster to another version of the code; loading the state took {:?}",
            proposer.node.me().name,
            begun.elapsed()
        );

        // The new code may have fixed the calls that failed.
        self.term.planner.forget_backoffs(proposer.node.now());
        self.term.scheduler.forget_own_pauses();
        proposer.unheard.clear();
        proposer.waking_notice.set(None);
        // Each node converts the state by itself, so the results are compared at once.
        proposer.divergence.comparison.want();
        let notify = move |proposed| {
            if proposed == Proposed::Applied {
                let _ = answer.send(UpgradeAnswer::Applied);
            }
        };
        self.leadership.hand_in(batch, 0, notify).await?;
        Ok(true)
    }

    /// Returns whether the checks of an upgrade still apply, and its requester still waits.
    fn is_current(&self, ready: &ReadyUpgrade) -> bool {
        let store = self.leadership.store();
        let running = Source { version: store.container().version(), code: store.code() };
        // An upgrade and its rollback would have left the same code.
        let has_upgraded_since = store.editions().last().is_some_and(|edition| edition.index > ready.since);
        running == ready.from && !has_upgraded_since && ready.term == self.term.number && !ready.answer.is_closed()
    }
}
