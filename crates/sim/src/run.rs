//! Runs one schedule and checks the result.

use std::cell::RefCell;
use std::panic::{self, AssertUnwindSafe, PanicHookInfo};
use std::sync::{Arc, Once};
use std::time::Duration;

use conflux::channel::Fate;
use conflux::{Container, Node, Role};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::actors::callers;
use crate::actors::nemesis;
use crate::actors::operator;
use crate::actors::pages;
use crate::actors::receivers;
use crate::actors::restorer;
use crate::actors::subscribers;
use crate::actors::{purger, repairer};
use crate::base::display;
use crate::base::error::SeedError;
use crate::base::names::{name, number};
use crate::base::random::chance;
use crate::base::violation::{Checked, Promise, Wrong, hold};
use crate::check::{
    BACK_WITHIN, Stand, WITHIN, all_answered, all_received, denied_and_done, has_its_part, is_compacted, is_on_time,
    is_one, kept_pace, no_panic, out_of_order, stuck,
};
use crate::cluster::World;
use crate::cluster::history::Failures;
use crate::cluster::network::distance;
use crate::plan::schedule::{Schedule, TAGS_AT_THE_END};
use crate::record::observations::Claim;
use crate::subject::observed::Observed;
use crate::subject::{Subject, all_rooms};
use crate::trace::Trace;
use crate::trace::counters::Tally;
use crate::trace::lane::TraceLane;

/// The time that the slowest subscriber needs to receive an action once the faults have ended.
const RECEIVED_WITHIN: Duration = Duration::from_secs(6);

/// The time for pages, effects and presence to settle after the faults. An effect's retry may be a minute away.
const SETTLED_WITHIN: Duration = Duration::from_secs(90);

/// A backlog of jobs may outlast that time, if one of them takes a room at least this often.
const JOB_PAUSE_MAX: Duration = Duration::from_secs(10);

/// The outboxes of a run share one bucket, and there are more of them than this.
const RECEIPTS_IN_BUCKET: usize = 2;

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Run {
    /// A hash of all events. The same schedule gives the same hash.
    pub hash: u64,
    /// Event counts.
    pub tally: Tally,
    /// The first violation of a checked property, if any.
    pub wrong: Option<Wrong>,
    /// The last lines of the trace.
    pub tail: Vec<String>,
    /// How many actions were committed.
    pub actions: u64,
    /// The calls that failed.
    pub failures: Failures,
    /// The full trace in the Trace Event Format, if requested.
    pub view: Option<String>,
    /// How much simulated time passed.
    pub simulated: Duration,
}

/// Options for what a run records in its trace, and whether it prints the trace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Looked {
    /// Whether to trace messages between nodes too.
    pub messages: bool,
    /// Whether to keep the full trace: see [`Run::view`]. A long run needs gigabytes.
    pub view: bool,
    /// Whether to print events as they happen.
    pub print: bool,
}

thread_local! {
    /// Panics of tasks on this thread, which tokio would swallow. `None` outside a simulation.
    static PANICS: RefCell<Option<Panics>> = const { RefCell::new(None) };
}

#[derive(Default)]
struct Panics {
    all: Vec<String>,
    /// Notified on the first panic.
    alarm: Option<Arc<Notify>>,
}

fn catch_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |info: &PanicHookInfo<'_>| {
            let simulated = PANICS.with(|panics| {
                let mut panics = panics.borrow_mut();
                if let Some(panics) = panics.as_mut()
                    // A method or reducer that panics fails its call.
                    && !conflux::panics::note(info)
                {
                    let whose = if conflux::process::is_within() {
                        "a task of a node panicked"
                    } else {
                        "the simulation, or node code that it called, panicked"
                    };
                    panics.all.push(format!("{whose}: {info}"));
                    if let Some(alarm) = &panics.alarm {
                        alarm.notify_one();
                    }
                }
                panics.is_some()
            });
            if !simulated {
                before(info);
            }
        }));
    });
}

/// Runs `work` without printing panics, which `work` must [catch](conflux::panics::caught).
pub(crate) fn without_panic_output<R>(work: impl FnOnce() -> R) -> R {
    catch_panics();
    PANICS.set(Some(Panics::default()));
    let result = work();
    PANICS.set(None);
    result
}

/// Runs a schedule on its own runtime, whose clock only advances when all tasks are idle.
pub(crate) fn run(schedule: &Schedule, subject: &Subject, looked: Looked) -> Result<Run, SeedError> {
    run_and_inspect(schedule, subject, looked, |_| ()).map(|(run, ())| run)
}

/// Like `run`, but also calls `inspect` with the simulated cluster at the end and returns its result.
pub(crate) fn run_and_inspect<R>(
    schedule: &Schedule,
    subject: &Subject,
    looked: Looked,
    inspect: impl FnOnce(&World) -> R,
) -> Result<(Run, R), SeedError> {
    catch_panics();
    PANICS.set(Some(Panics::default()));
    conflux::seed_thread(schedule.seed);
    conflux::bugs::set_bucket_size(RECEIPTS_IN_BUCKET);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.map_err(SeedError::Runtime)?;
    let whole_run = async {
        let begun = Instant::now();
        let trace = Arc::new(Trace::new(looked.view, looked.print));
        trace.listen();
        let world = World::new(schedule.clone(), subject.clone(), trace, receivers::deliver)?;
        PANICS.with_borrow_mut(|panics| {
            if let Some(panics) = panics {
                panics.alarm = Some(world.alarm.clone());
            }
        });
        let whole = schedule.settings.length + Duration::from_secs(600);
        // Treat a run that does not end as a hang.
        match timeout(whole, live(&world, looked, subject.has_purges)).await {
            Ok(Ok(())) => {}
            Ok(Err(wrong)) => world.note(wrong),
            Err(_) => world.note(Wrong::new(Promise::Liveness, "the run does not end")),
        }
        let panics = PANICS.with_borrow(|panics| panics.as_ref().map(|panics| panics.all.clone())).unwrap_or_default();
        world.check(no_panic(&panics));
        for node in 0..=schedule.settings.nodes {
            world.count_losses(node);
        }
        let wrong = world.known().wrong.clone();
        let (tally, actions, failures) = {
            let known = world.known();
            let mut tally = known.tally.clone();
            tally.add_times("batch applied", known.history.applied);
            tally.add_times("batch skipped", known.history.skipped);
            tally.add_times("woken", known.history.woken);
            tally.add_times("room loaded", known.history.loads);
            tally.add_times("job finished", known.history.lookups.jobs.finished);
            tally.add_times("job: room retried", known.history.lookups.jobs.retried);
            (tally, known.history.index(), known.history.failures.clone())
        };
        let run = Run {
            hash: world.trace.hash(),
            tally,
            wrong,
            tail: world.trace.tail(),
            actions,
            failures,
            view: world.trace.view(&format!("seed {}", schedule.seed)),
            simulated: begun.elapsed(),
        };
        Ok::<_, SeedError>((run, inspect(&world)))
    };
    let report = panic::catch_unwind(AssertUnwindSafe(|| runtime.block_on(whole_run)));
    drop(runtime);
    // Dropping the runtime drops its tasks, which may panic too.
    let panics = PANICS.take().unwrap_or_default();
    let (mut run, seen) = report.unwrap_or_else(|_| {
        let message = panics.all.last().cloned().unwrap_or_default();
        Err(SeedError::RunPanicked { seed: schedule.seed, message })
    })?;
    if let Err(wrong) = no_panic(&panics.all) {
        run.wrong.get_or_insert(wrong);
    }
    // A failure to generate calls says nothing about conflux, so it is an error, not a violation.
    if let Some(Wrong { promise: Promise::Samples, what }) = &run.wrong {
        return Err(SeedError::Sampling { seed: schedule.seed, message: what.clone() });
    }
    Ok((run, seen))
}

async fn live(world: &Arc<World>, looked: Looked, has_purges: bool) -> Result<(), Wrong> {
    let settings = &world.schedule.settings;
    let mut random = world.random(7000);
    world.log_line(TraceLane::World, format_args!("seed {}: {settings}", world.schedule.seed));
    let distance = distance(world.schedule.seed);
    if !distance.is_zero() {
        world.log_line(TraceLane::World, format_args!("nodes are {distance:?} from each other"));
    }
    let tapped = Arc::downgrade(world);
    world.channel.tap(move |from, to, frame, fate| {
        let Some(world) = tapped.upgrade() else { return };
        if looked.messages
            && let Some(what) = conflux::observe::message(frame)
        {
            world.trace.message(number(from), number(to), frame, &what, fate);
        }
        if world.has_views && matches!(fate, Fate::Delivered | Fate::Arrived) {
            world.known().slots[number(to)].last_contact = Instant::now();
        }
        // Check on sending: the sender may have a different incarnation by the time the message arrives.
        if fate.is_sending()
            && let Some(vote) = conflux::observe::cast_vote(frame)
        {
            let checked = world.known().cast(from, &vote);
            world.check(checked);
        }
    });
    tokio::spawn(world.clone().watch());
    for node in 0..settings.nodes {
        let after = Duration::from_millis(if chance(&mut random, 50) { random.below(800) } else { 0 });
        let founding = world.clone();
        tokio::spawn(async move {
            sleep(after).await;
            founding.open(node).await;
        });
        tokio::spawn(subscribers::listen(world.clone(), node, false, chance(&mut random, 30)));
    }
    tokio::spawn(subscribers::listen(world.clone(), 0, true, chance(&mut random, 50)));
    pages::open_all(world);
    let callers = tokio::spawn(callers::call_all(world.clone()));
    tokio::spawn(nemesis::break_all(world.clone()));
    tokio::spawn(operator::raise_level(world.clone()));
    let purger = tokio::spawn(purger::purge_all(world.clone(), has_purges));
    let operator = tokio::spawn(operator::operate(world.clone()));
    let repairer = tokio::spawn(repairer::repair_all(world.clone()));
    tokio::select! {
        biased;
        () = world.alarm.notified() => return Ok(()),
        () = sleep(settings.length) => {}
    }
    tokio::select! {
        biased;
        () = world.alarm.notified() => Ok(()),
        recovered = recover(world, callers, operator, repairer, purger) => recovered,
    }
}

/// Ends all faults and checks that all nodes come back, serve calls and agree.
async fn recover(
    world: &Arc<World>,
    callers: JoinHandle<()>,
    operator: JoinHandle<()>,
    repairer: JoinHandle<()>,
    purger: JoinHandle<Option<conflux::BatchId>>,
) -> Result<(), Wrong> {
    world.log_line(TraceLane::World, format_args!("the faults end"));
    world.known().going = false;
    if let Some(bucket) = &world.bucket {
        bucket.contents().is_faulty = false;
    }
    world.known().weather.clear();
    if timeout(BACK_WITHIN, operator).await.is_err() {
        return Err(stuck("a deploy does not take effect", BACK_WITHIN, &how_they_are(world)));
    }
    let busy = |world: &World| {
        let known = world.known();
        let founders = &known.slots[..world.schedule.settings.nodes];
        known.members_change
            || known.slots.iter().any(|slot| slot.busy)
            || founders.iter().any(|slot| slot.node.is_none())
    };
    let patience = Instant::now() + BACK_WITHIN;
    while busy(world) {
        if Instant::now() > patience {
            return Err(stuck(
                "a node does not come back, or does not become a voter again",
                BACK_WITHIN,
                &how_they_are(world),
            ));
        }
        sleep(Duration::from_millis(50)).await;
    }
    // Callers that found no open node send their requests now.
    let _ = callers.await;
    world.known().weather.clear();
    for node in world.open_nodes() {
        if timeout(WITHIN, nemesis::reseat(world, node)).await.is_err() {
            let what = format!("{} does not become a voter again", name(node));
            return Err(stuck(&what, WITHIN, &how_they_are(world)));
        }
    }
    // An operator's request may wait for a minute.
    if timeout(BACK_WITHIN + Duration::from_secs(60), repairer).await.is_err() {
        return Err(stuck("a hold cannot be released", BACK_WITHIN, &how_they_are(world)));
    }
    let lively = Instant::now();
    for node in world.open_nodes() {
        serve(world, node, 0, lively + WITHIN).await?;
    }
    world.log_line(TraceLane::World, format_args!("all serve after {:?}", lively.elapsed()));
    while world.known().waiting > 0 {
        if lively.elapsed() > Duration::from_secs(60) {
            let waiting = world.known().waiting;
            return all_answered(waiting);
        }
        sleep(Duration::from_millis(50)).await;
    }
    // Let outcome queries finish and slow subscribers catch up. Only pages and the leader can still extend the history.
    let mut answered = world.known().history.index();
    sleep(RECEIVED_WITHIN).await;
    let woken = world.known().history.index();
    if woken > answered {
        answered = woken;
        sleep(RECEIVED_WITHIN).await;
    }
    {
        let known = world.known();
        let tries = &known.tries;
        let once = &known.history.once;
        if let Some(wrong) = denied_and_done(tries, once).into_iter().chain(out_of_order(tries, once)).next() {
            return Err(wrong);
        }
        all_received(&known.listeners, answered..=known.history.index())?;
    }
    finish_jobs(world).await?;
    settle(world).await?;
    receivers::check_all(world)?;
    if let Ok(Some(erased)) = purger.await {
        purger::check_all(world, erased).await?;
    }
    if chance(&mut world.random(7001), 30) {
        hand_over_quietly(world).await?;
    }
    one_state(world).await?;
    restorer::check_all(world).await
}

/// Waits until the jobs that are open now have ended.
async fn finish_jobs(world: &World) -> Checked {
    let healed = world.known().history.index();
    let were_clocks_correct = world.known().clocks.were_all_correct();
    let by = Instant::now() + SETTLED_WITHIN;
    let mut advanced = (Vec::new(), Instant::now());
    loop {
        let (done, progress) = {
            let known = world.known();
            let jobs = &known.history.lookups.jobs;
            (jobs.are_done(healed, were_clocks_correct), jobs.progress(healed))
        };
        if progress != advanced.0 {
            advanced = (progress, Instant::now());
        }
        if done.is_ok() || Instant::now() > by {
            return if advanced.1.elapsed() < JOB_PAUSE_MAX { Ok(()) } else { done };
        }
        sleep(Duration::from_millis(200)).await;
    }
}

/// Waits until the pages have caught up, and the leader has done what the state asks for.
async fn settle(world: &World) -> Checked {
    let healed = world.known().history.index();
    let by = Instant::now() + SETTLED_WITHIN;
    while let Err(Wrong { promise, what }) = is_settled(world, healed) {
        if Instant::now() > by {
            let how = how_they_are(world);
            return Err(Wrong::new(promise, format!("{what}, {SETTLED_WITHIN:?} after the faults: {how}")));
        }
        sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

/// Checks that no work is left from the actions up to the index `healed`. Timers may cause new work forever.
fn is_settled(world: &World, healed: u64) -> Checked {
    let has_rooms = {
        let known = world.known();
        let pages = &known.unsettled_pages;
        hold!(Liveness, pages.is_empty(), "some pages lack answers or current views: {pages:?}")?;
        known.history.agendas.are_done(healed)?;
        hold!(Liveness, known.deliveries.in_flight == 0, "the effects never pause")?;
        known.history.store().container().rooms().is_some()
    };
    match world.leader().filter(|_| has_rooms).and_then(|at| world.node(at)) {
        Some((leader, _)) => timers_are_on_time(world, &leader, Duration::ZERO),
        None => Ok(()),
    }
}

/// Checks that no room's timer is overdue, unless the leader reports a problem. Lateness counts from the elapsed time
/// `since` at the earliest.
fn timers_are_on_time(world: &World, leader: &Node<Observed>, since: Duration) -> Checked {
    if leader.status().notice.is_some() {
        return Ok(());
    }
    let (store, whole) = {
        let known = world.known();
        (known.history.store().clone(), known.history.whole().clone())
    };
    let container = &*store.container().inner;
    let state = &whole.state;
    let rooms = all_rooms(container, state);
    let agendas = conflux::agendas(container, state, (&rooms, false), store.stamps().elapsed);
    for (room, agenda) in rooms.iter().zip(agendas) {
        if let Ok(Some(wake)) = agenda.wake
            && wake.time_ms().is_none()
        {
            let late = leader.elapsed().saturating_sub(wake.at.max(since));
            is_on_time(late)
                .map_err(|wrong| Wrong::new(wrong.promise, wrong.what + &display::in_room(room.as_ref())))?;
        }
    }
    Ok(())
}

/// Lets the cluster idle, transfers leadership, and checks that the cluster's clock keeps pace and its timers fire on
/// time.
async fn hand_over_quietly(world: &Arc<World>) -> Result<(), Wrong> {
    const IDLE: Duration = Duration::from_secs(4);
    let logged = || world.known().history.store().stamps().elapsed;
    let Some((at, (node, _))) = world.leader().and_then(|at| Some((at, world.node(at)?))) else { return Ok(()) };
    let before = logged();
    let term = node.status().term;
    sleep(IDLE).await;
    if node.status().term != term {
        return Ok(());
    }
    timers_are_on_time(world, &node, before)?;
    if node.transfer_leadership(None).await.is_ok() {
        serve(world, at, 5_000, Instant::now() + WITHIN).await?;
        world.count("quiet hand-over");
        kept_pace(IDLE, logged().saturating_sub(before))?;
    }
    Ok(())
}

fn how_they_are(world: &World) -> String {
    let nodes: Vec<_> = {
        let known = world.known();
        known.slots.iter().map(|slot| (slot.node.clone(), slot.busy, slot.excuses.clone())).collect()
    };
    let how = nodes.iter().enumerate().map(|(at, (node, busy, excuses))| match node {
        None => format!("{} is down (busy {busy}, {excuses:?})", name(at)),
        Some(node) => {
            let status = node.status();
            let mut notice = status.notice.unwrap_or_default();
            if status.role == Role::Leader {
                notice += &format!("{:?}", node.members());
            }
            format!(
                "{} is {} in term {} with voters {:?} (busy {busy}) {notice}",
                name(at),
                status.role,
                status.term,
                status.voters
            )
        }
    });
    how.collect::<Vec<_>>().join("; ")
}

/// Checks that all nodes end up healthy and show the committed state.
async fn one_state(world: &Arc<World>) -> Result<(), Wrong> {
    for at in world.open_nodes() {
        let Some((node, _)) = world.node(at) else { continue };
        let before = world.known().stand();
        let state = node.linearizable_state().await;
        let state = state.map_err(|error| {
            let what = format!("{} does not read: {error}", name(at));
            stuck(&what, WITHIN, &how_they_are(world))
        })?;
        let mut shown = Stand { index: state.index().0, trail: state.trail, digest: node.digest_at(state.index()) };
        let mut committed = world.known().stand();
        if (before.index..committed.index).contains(&shown.index) {
            // The leader's own calls extended the history during the read. Only the trails of earlier states are kept.
            let trail = world.known().history.trails[shown.index as usize];
            committed = Stand { index: shown.index, trail, digest: None };
            shown.digest = None;
        }
        is_one(name(at), shown, committed).map_err(|mut wrong| {
            let known = world.known();
            let differs = display::difference(&state.state, &known.history.store().state().state);
            if let Some(differs) = differs {
                wrong.what = format!("{}\n  its state | what is committed: {differs}", wrong.what);
            }
            wrong
        })?;
        has_its_part(name(at), node.status().role)?;
        world.check_all_rooms(at, &node).await?;
        world.check_tables(at, &node).await?;
        let metrics = node.metrics();
        for (limit, _) in metrics.delayed_calls.iter().filter(|(_, count)| *count > 0) {
            world.count(if matches!(*limit, "turn" | "address") { "waited for a turn" } else { "waited for a room" });
        }
        let (batches_max, bytes_max) = world.schedule.settings.compaction;
        is_compacted(name(at), metrics.log.entries, metrics.snapshot_bytes, batches_max, bytes_max)?;
    }
    world.log_line(TraceLane::World, format_args!("the end, at {}", world.known().history.index()));
    Ok(())
}

/// Makes calls on node `at` until one is decided, and fails after the time `by`. `nth` offsets the calls' ids, to keep
/// them unique.
async fn serve(world: &Arc<World>, at: usize, mut nth: u64, by: Instant) -> Result<(), Wrong> {
    loop {
        let served = match world.node(at) {
            Some((node, _)) => node.linearizable_index().await.is_ok() && serves(world, at, nth, &node).await,
            None => false,
        };
        if served {
            return Ok(());
        }
        if Instant::now() > by {
            let what = format!("{} is a voter, but does not serve calls", name(at));
            return Err(stuck(&what, WITHIN, &how_they_are(world)));
        }
        // The node may be overloaded.
        sleep(Duration::from_millis(20)).await;
        nth += 1;
    }
}

async fn serves(world: &Arc<World>, at: usize, nth: u64, node: &Node<Observed>) -> bool {
    // The call must not depend on the preceding schedule, or each shrinking step would end with a different call.
    let number = 10_000 * at as u64 + nth;
    let tag = TAGS_AT_THE_END + 2 * number;
    let Some(method) = callers::generate_alone(world, tag, &mut world.random(9_000_000 + number)) else { return true };
    let opening = world.known().slots[at].opening;
    let number = world.began(&method, at, opening, None);
    let answer = world.perform(node, method).timeout(Duration::from_secs(2)).await;
    let claim = Claim::of(&answer);
    let decided = matches!(claim, Claim::Decided { .. });
    world.record_answer(number, tag, claim);
    world.stopped_waiting();
    decided
}
