//! `each` in scripts. The tests make the calls that the agenda asks a leader for.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::bugs::Bug;
use conflux_core::lookups::{FoundRow, IndexScan, LookupError, Seeker, TableReader, with_reader};
use conflux_core::{
    Agendas, BatchContext, Call, Container, Decision, Job, JobProgress, Payload, RoomName, StepRefusal, level,
};
use conflux_script::{Method, Options, ScriptContainer};
use serde_json::{Value, json};

use crate::common::in_rooms::{AllRows, App, result};
use crate::common::{ScriptDecision, action, apply, assert_catches, batch, failure, origin};

const FOLLOWERS: &str = "
    export const rooms = true
    export const initialState = { following: {}, profile: null, mood: 'fine', got: [], reports: [] }
    export const tables = {
      follows: { from: 'following.$other', indexes: [['other']] },
      profiles: { from: 'profile', columns: { handle: 'text' }, unique: [{ columns: ['handle'], message: 'taken' }] },
    }
    export const mutations = {
      evaluate: (c, code) => Function('c', `return ${code}`)(c),
      follow(c, mood) { c.state.following = { shop: true, other: true }; c.state.mood = mood },
      start: (c, mutation, args = ['news']) => c.each('follows', { other: 'shop' }, mutation, args, { done: 'report' }),
    }
    function obey(c) {
      if (c.state.mood === 'rejects') c.reject('no')
      if (c.state.mood === 'throws') throw new Error('broken')
      while (c.state.mood === 'loops');
    }
    export const internalMutations = {
      notify(c, text) { obey(c); c.state.got.push(text) },
      forget(c) { delete c.state.following.shop },
      claim(c, handle) { c.state.profile = { handle } },
      relay(c) { c.also('shop', 'notify', [c.room]) },
      stop(c) { c.also('shop', 'cancelJob', []) },
      cancelJob(c) { c.cancel(c.state.job) },
      mail(c) { c.state.got.push('mail'); c.run('mail') },
      report(c, counts, ...args) { obey(c); c.state.reports.push([counts, ...args]) },
    }
";

const MINUTE_MS: u64 = 60_000;

/// Answers the lookups of jobs, which have the order of the rooms, and bounds on those.
struct ByRoom;

impl TableReader for ByRoom {
    fn find(&self, call: &Seeker, scan: &IndexScan<'_>) -> Result<Vec<FoundRow>, LookupError> {
        let mut rows = AllRows.find(call, &IndexScan { limit: usize::MAX, ..scan.clone() })?;
        rows.sort_by(|one, other| one["room"].as_str().cmp(&other["room"].as_str()));
        rows.retain(|row| match &scan.range.0 {
            Bound::Excluded(cursor) => row["room"].as_str() > cursor.as_str(),
            Bound::Included(room) => row["room"] == *room,
            Bound::Unbounded => true,
        });
        rows.truncate(scan.limit);
        Ok(rows)
    }

    fn count(&self, call: &Seeker, scan: &IndexScan<'_>) -> Result<usize, LookupError> {
        Ok(self.find(call, scan)?.len())
    }
}

/// An application whose room `shop` starts the jobs.
struct Shop {
    app: App,
    /// How far the time has advanced.
    later_ms: u64,
}

impl Shop {
    /// Takes the followers of the shop, each with its mood.
    fn with(followers: &[(&str, &str)]) -> Shop {
        let options = Options { method_time: Duration::from_millis(20), count_steps: true, ..Options::default() };
        let mut app = App { reader: Arc::new(ByRoom), ..App::with_options(FOLLOWERS, options) };
        for (room, mood) in followers {
            action(app.call(room, "follow", &json!([mood])));
        }
        Shop { app, later_ms: 0 }
    }

    fn start(&mut self, mutation: &str) -> Value {
        result(self.app.call("shop", "start", &json!([mutation])))
    }

    fn evaluate(&mut self, room: &str, code: &str) -> ScriptDecision {
        self.app.call(room, "evaluate", &json!([code]))
    }

    fn jobs(&self) -> Vec<Job<Method>> {
        let rooms = [Some(RoomName::new("shop").unwrap())];
        self.app.script.agendas(&self.app.state, &rooms, true, &[]).pop().unwrap().jobs
    }

    /// Returns the job that has work first.
    fn job(&self) -> Option<Job<Method>> {
        self.jobs().into_iter().min_by_key(|job| job.due_ms)
    }

    fn batch(&self) -> BatchContext {
        let mut batch = batch(0);
        batch.stamps.time_ms += self.later_ms;
        batch
    }

    /// Decides one batch, and checks that a follower gets the same state from its actions.
    fn decide(&mut self, methods: impl IntoIterator<Item = Method>) -> Vec<ScriptDecision> {
        let batch = self.batch();
        let App { script, state, reader } = &mut self.app;
        let mut follower = state.clone();
        let calls = Vec::from_iter(methods.into_iter().map(|method| Call { method, origin: origin() }));
        let decisions = with_reader(reader.clone(), || script.decide_batch(state, &batch, calls)).decisions;
        for decision in &decisions {
            if let Decision::Action(action) = decision {
                apply(script, &mut follower, std::slice::from_ref(action), 0).unwrap();
            }
        }
        assert_eq!(follower, *state);
        decisions
    }

    /// Runs the job for as long as it has work, but for no more than 20 batches.
    fn work(&mut self) {
        for _ in 0..20 {
            let now_ms = self.batch().stamps.time_ms;
            let Some(job) = self.job().filter(|job| job.due_ms.is_some_and(|due_ms| due_ms <= now_ms)) else { return };
            self.decide((0..job.calls_max).map(|position| (job.method)(position, None)));
        }
    }

    fn wait(&mut self, minutes: u64) {
        self.later_ms += minutes * MINUTE_MS;
        self.work();
    }

    fn got(&self, room: &str) -> Value {
        self.app.json()[room]["got"].take()
    }

    fn reports(&self) -> Value {
        self.app.json()["shop"]["reports"].take()
    }

    fn has_reported(&self, rooms: u64, rejected: u64) -> bool {
        self.reports() == json!([[{"rooms": rooms, "rejected": rejected}, "news"]])
    }
}

#[test]
fn a_job_runs_once_in_each_matching_room_and_then_reports() {
    let mut shop = Shop::with(&[("zoe", "fine"), ("anna", "fine")]);
    action(shop.evaluate("ben", "void (c.state.following.other = true)"));
    // The starting room matches only because of the call that starts the job.
    let start =
        "c.state.following.shop = true, c.each('follows', { other: 'shop' }, 'notify', ['news'], { done: 'report' })";
    let id = result(shop.evaluate("shop", start));
    assert_eq!(result(shop.evaluate("shop", &format!("c.pending({id})"))), json!({"rooms": 0, "rejected": 0}));

    shop.work();
    assert_eq!(
        json!(["anna", "ben", "shop", "zoe"].map(|room| shop.got(room))),
        json!([["news"], [], ["news"], ["news"]])
    );
    assert!(shop.has_reported(3, 0));
    assert_eq!(shop.app.json()["shop"].get("$conflux"), None);
}

#[test]
fn a_step_has_the_name_of_its_mutation_and_a_small_patch() {
    let mut shop = Shop::with(&[("anna", "fine")]);
    shop.start("notify");
    let step = (shop.job().unwrap().method)(0, None);
    let Decision::Action(step) = shop.decide([step]).remove(0) else { panic!("the step has an action") };
    assert_eq!(step.call_name().as_deref(), Some("notify"));
    assert_eq!(step.parts().len(), 2);
    assert!(step.json().len() < 300, "{step:?}");
}

#[test]
fn a_job_that_removes_its_rows_skips_no_room() {
    assert_catches(Bug::CursorIsACount, || {
        let mut shop = Shop::with(&[("anna", "fine"), ("ben", "fine"), ("cleo", "fine")]);
        shop.start("forget");
        shop.work();
        shop.has_reported(3, 0)
    });
}

#[test]
fn a_rejection_is_counted_and_the_job_continues() {
    assert_catches(Bug::RejectionBlocksJob, || {
        let mut shop = Shop::with(&[("anna", "rejects"), ("ben", "fine")]);
        shop.start("notify");
        shop.work();
        shop.has_reported(1, 1)
    });
}

#[test]
fn a_duplicate_of_a_unique_value_counts_as_a_rejection() {
    let mut shop = Shop::with(&[("anna", "fine"), ("ben", "fine")]);
    shop.start("claim");
    shop.work();
    assert!(shop.has_reported(1, 1));
    assert_eq!(shop.app.json()["ben"]["profile"], Value::Null);
}

#[test]
fn a_failing_room_is_retried_after_the_others_have_run() {
    for bug in [Bug::FailureBlocksJob, Bug::FailedRoomIsSkipped] {
        assert_catches(bug, || {
            let mut shop = Shop::with(&[("anna", "throws"), ("ben", "fine")]);
            shop.start("notify");
            shop.work();
            let has_passed = shop.got("ben") == json!(["news"]) && shop.reports() == json!([]);
            action(shop.app.call("anna", "follow", &json!(["fine"])));
            shop.wait(1);
            has_passed && shop.has_reported(2, 0)
        });
    }
}

#[test]
fn the_pause_of_a_stopped_room_doubles_until_it_no_longer_matches() {
    let mut shop = Shop::with(&[("anna", "loops")]);
    shop.start("notify");
    shop.work();
    shop.wait(1);
    let job = shop.job().unwrap();
    assert_eq!(job.due_ms, Some(shop.batch().stamps.time_ms + 2 * MINUTE_MS));
    let message = job.progress.failure.unwrap();
    assert!(message.contains(r#""anna" aside, which is tried again after 2 minutes: notify ran longer"#), "{message}");

    action(shop.app.call("anna", "forget", &json!([])));
    shop.wait(2);
    assert!(shop.has_reported(0, 0));
}

#[test]
fn a_job_pauses_while_a_hundred_rooms_are_set_aside() {
    let names = Vec::from_iter((100..202).map(|nth| format!("u{nth}")));
    let mut shop = Shop::with(&Vec::from_iter(names.iter().map(|name| (name.as_str(), "fine"))));
    shop.start("notify");
    // The leader refuses these steps, as it does for rooms that are held.
    for _ in 0..101 {
        let refused = (shop.job().unwrap().method)(0, Some(&StepRefusal::Held("it is held".into())));
        shop.decide([refused]);
    }
    let progress = shop.job().unwrap().progress;
    assert_eq!((progress.aside, progress.is_paused, progress.cursor.as_deref()), (100, true, Some("u199")));

    shop.wait(1);
    assert!(shop.has_reported(102, 0));
}

/// Returns the leader's refusal of a call that has reached this full room.
fn full(room: &str) -> StepRefusal {
    StepRefusal::Full { reason: format!("{room} is full"), reached: vec![RoomName::new(room).unwrap()] }
}

#[test]
fn any_number_of_full_rooms_is_given_up_and_reported() {
    let names = Vec::from_iter((100..202).map(|nth| format!("u{nth}")));
    let mut shop = Shop::with(&Vec::from_iter(names.iter().map(|name| (name.as_str(), "fine"))));
    shop.start("notify");
    for name in &names[..101] {
        let refused = (shop.job().unwrap().method)(0, Some(&full(name)));
        let problem = result(shop.decide([refused]).remove(0))["problem"].take();
        assert_eq!(problem, format!("the job of notify has given up the room {name:?}: {name} is full"));
    }
    let given_up = shop.job().unwrap().progress.given_up;
    assert_eq!((given_up.len(), given_up["u100"].as_str()), (JobProgress::GIVEN_UP_MAX, "u100 is full"));

    shop.work();
    assert!(shop.has_reported(1, 101));
}

#[test]
fn a_refusal_for_another_room_loses_no_room() {
    let mut shop = Shop::with(&[("anna", "fine")]);
    shop.start("notify");
    let refused = (shop.job().unwrap().method)(0, Some(&full("ben")));
    shop.decide([refused]);
    shop.wait(1);
    assert!(shop.has_reported(1, 0));
}

#[test]
fn a_done_that_would_change_a_full_room_ends_its_job() {
    let mut shop = Shop::with(&[]);
    shop.start("notify");
    let last_step = (shop.job().unwrap().method)(0, None);
    shop.decide([last_step]);
    let refused = (shop.job().unwrap().method)(0, Some(&full("anna")));
    let problem = result(shop.decide([refused]).remove(0))["problem"].take();
    assert_eq!(problem, "the job of notify has reached all rooms, but its mutation report has rejected: anna is full");
    assert!(shop.job().is_none());
}

/// Starts 128 jobs, which set `anna` aside for this reason, and pass their last room.
fn shop_with_waiting_jobs(mood: &str, refusal: &StepRefusal) -> Shop {
    let mut shop = Shop::with(&[("anna", mood)]);
    // All calls of these tests have the same seed, so the first id is left for a later job.
    let each = "c.each('follows', { other: 'shop' }, 'notify', ['old'], { done: 'report' })";
    action(shop.evaluate("shop", &format!("c.uuid(), void Array.from({{ length: 128 }}, () => {each})")));
    for job in shop.jobs() {
        shop.decide([(job.method)(0, Some(refusal)), (job.method)(1, None)]);
    }
    shop
}

#[test]
fn a_hold_makes_no_job_give_up_a_room() {
    let held = StepRefusal::Held("it is held".into());
    let failed = StepRefusal::of_failure("broken");
    for (earlier, last) in [(&failed, &held), (&held, &failed)] {
        let mut shop = shop_with_waiting_jobs("fine", earlier);
        shop.start("notify");
        let job = shop.job().unwrap();
        shop.decide([(job.method)(0, Some(last)), (job.method)(1, None)]);
        let counts = Vec::from_iter(shop.jobs().iter().map(|job| (job.progress.aside, job.progress.rejected)));
        assert_eq!(counts, [(1, 0); 129]);
    }
}

#[test]
fn a_room_that_always_fails_keeps_only_half_of_the_jobs_open() {
    let mut shop = shop_with_waiting_jobs("throws", &StepRefusal::of_failure("broken"));
    shop.start("notify");
    shop.work();
    assert!(shop.has_reported(0, 1));
    assert_eq!(shop.jobs().len(), 128);

    action(shop.app.call("anna", "follow", &json!(["fine"])));
    shop.wait(1);
    assert_eq!(shop.got("anna")[0], "old");
}

#[test]
fn a_failing_done_is_retried_and_a_rejecting_one_is_reported() {
    let mut shop = Shop::with(&[("anna", "fine")]);
    action(shop.evaluate("shop", "c.state.mood = 'throws'"));
    shop.start("notify");
    shop.work();
    let job = shop.job().unwrap();
    assert!(job.is_finishing && job.progress.failure.as_ref().is_some_and(|failure| failure.contains("broken")));

    action(shop.evaluate("shop", "c.state.mood = 'rejects'"));
    shop.later_ms += MINUTE_MS;
    let problem = result(shop.decide([(job.method)(0, None)]).remove(0))["problem"].take();
    assert_eq!(problem, "the job of notify has reached all rooms, but its mutation report has rejected: no");
    assert!(shop.job().is_none());
}

#[test]
fn retries_are_due_once_the_time_is_set_back_before_their_failures() {
    let mut shop = Shop::with(&[("anna", "throws")]);
    action(shop.evaluate("shop", "c.state.mood = 'throws'"));
    shop.start("notify");
    // The mutation fails in the first room, and `done` in the second.
    for room in ["anna", "shop"] {
        shop.wait(24 * 60);
        action(shop.evaluate(room, "c.state.mood = 'fine'"));
        let retry = shop.job().unwrap().method;
        assert!(matches!(shop.decide([retry(0, None)]).remove(0), Decision::Nothing));
        shop.later_ms = 0;
        action(shop.decide([retry(0, None)]).remove(0));
    }
    assert!(shop.has_reported(1, 0));
}

#[test]
fn a_step_may_change_the_starting_room_and_cancel_its_job() {
    let mut shop = Shop::with(&[("anna", "fine"), ("ben", "fine")]);
    shop.start("relay");
    shop.work();
    assert_eq!(shop.got("shop"), json!(["anna", "ben"]));
    assert!(shop.has_reported(2, 0));

    let id = shop.start("stop");
    action(shop.evaluate("shop", &format!("c.state.job = {id}")));
    shop.work();
    assert!(shop.job().is_none() && shop.has_reported(2, 0));
}

#[test]
fn a_job_waits_while_the_code_lacks_its_index_or_mutation() {
    let mut shop = Shop::with(&[("anna", "fine")]);
    shop.start("notify");
    for (removed, replacement, reason) in
        [("[['other']]", "[]", "has no index"), ("notify(c", "renamed(c", r#"have no mutation "notify""#)]
    {
        shop.app.script = ScriptContainer::from_source("app.js", &FOLLOWERS.replace(removed, replacement)).unwrap();
        let job = shop.job().unwrap();
        assert_eq!((job.due_ms, job.progress.is_paused), (None, true));
        assert!(job.progress.failure.unwrap().contains(reason));
    }
}

#[test]
fn a_repeated_job_stays_in_the_scope_of_its_import() {
    let mut shop = Shop::with(&[("anna", "fine"), ("ben", "fine")]);
    let mark = json!({"ms": 5000, "scope": {"rooms": ["ben", "shop"]}});
    action(shop.app.call("shop", "(repeat)", &json!([mark, "start", ["mail"]])));
    shop.work();
    assert_eq!(json!([shop.got("anna"), shop.got("ben")]), json!([[], ["mail"]]));
    let effects = shop.app.json()["ben"]["$conflux"]["effects"].take();
    assert_eq!(effects.as_object().unwrap().values().next().unwrap()["until"], 0.5);
    assert!(shop.has_reported(1, 0));
}

#[test]
fn only_an_operator_starts_advances_and_cancels_a_job_by_its_calls() {
    let mut shop = Shop::with(&[("anna", "fine")]);
    let start = json!(["follows", {}, "notify", ["news"]]);
    failure(shop.app.call_as("anna", "shop", "(each)", &start));
    assert!(failure(shop.app.call("shop", "(each)", &json!(["nothing", {}, "notify"]))).message.contains("no table"));
    let id = result(shop.app.call("shop", "(each)", &start));
    assert_eq!(id, shop.job().unwrap().progress.id);

    let cancel = json!([{"cancel": id}]);
    for (name, arguments) in [("(step)", &json!([id, 0])), ("(finish)", &json!([id, 0])), ("(reschedule)", &cancel)] {
        failure(shop.app.call_as("anna", "shop", name, arguments));
    }
    assert!(matches!(shop.app.call("shop", "(finish)", &json!([id, 0])), Decision::Nothing));
    action(shop.app.call("shop", "(reschedule)", &cancel));
    assert!(shop.job().is_none());
}

#[test]
fn each_fails_its_call_for_a_mistake() {
    let mut shop = Shop::with(&[]);
    for (arguments, reason) in [
        ("'follows', { other: undefined }, 'notify'", r#"undefined as the condition for "other""#),
        ("'follows', null, 'notify'", "takes conditions"),
        ("'follows', { other: { gt: 'a' } }, 'notify'", "only equalities"),
        ("'follows', { nobody: 1 }, 'notify'", "has no column"),
        ("'follows', {}, 'missing'", r#"have no mutation "missing""#),
        ("'follows', {}, 'notify', 'news'", "an array of arguments"),
        ("'follows', {}, 'notify', ['x'.repeat(70000)]", "takes at most 65536"),
        ("'follows', {}, 'notify', [], { done: 'follow' }", "any user could forge the job's report"),
        ("'follows', {}, 'notify', [], { until: 1 }", "takes the options { done }"),
    ] {
        let message = failure(shop.evaluate("shop", &format!("c.each({arguments})"))).message;
        assert!(message.contains(reason), "{arguments}: {message}");
    }
    let early = level::at_level(7, || shop.app.call("shop", "start", &json!(["notify"])));
    assert!(failure(early).message.contains("format level"));
}

#[test]
fn a_room_has_a_bounded_number_of_open_jobs() {
    let mut app = App::new(FOLLOWERS);
    let start =
        |count: usize| json!([format!("Array.from({{ length: {count} }}, () => c.each('follows', {{}}, 'notify'))")]);
    assert!(failure(app.call("shop", "evaluate", &start(257))).message.contains("has 256 open ones"));
    action(app.call("shop", "evaluate", &start(256)));
    assert!(failure(app.call("shop", "evaluate", &start(1))).message.contains("has 256 open ones"));
}

#[test]
fn the_example_of_the_reference_runs() {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/jobs.md")).unwrap();
    let (_, from_example) = page.split_once("```js").unwrap();
    let app = App { reader: Arc::new(ByRoom), ..App::new(from_example.split_once("```").unwrap().0) };
    let mut shop = Shop { app, later_ms: 0 };
    action(shop.app.call("anna", "follow", &json!(["shop"])));
    action(shop.app.call("shop", "post", &json!(["p1"])));
    shop.work();
    let rooms = shop.app.json();
    assert_eq!((&rooms["anna"]["feed"], &rooms["shop"]["reached"]), (&json!(["p1"]), &json!(1)));
}
