//! End-to-end tests of the leak check in `conflux sim`.

use crate::common::{Ran, TestDir, conflux};

/// Each user hides a number. Only an administrator sees the others' numbers, and `guess` reveals one on purpose.
const HONEST: &str = "
export const initialState = { numbers: {} }
export const methods = {
  hide: ({ caller, reject }, number) => caller === null ? reject('sign in first') : { caller, number },
  guess({ state, reject }, number) {
    if (!Object.values(state.numbers).includes(number)) reject('nobody has it')
  },
}
export const reduce = (state, { caller, number }) => ({ numbers: { ...state.numbers, [caller]: number } })
export const sample = ({ random }) => [random() < 0.5 ? 'hide' : 'guess', Math.floor(random() * 3)]
export const views = {
  table: ({ state, caller, claims }) => claims.admin ? state.numbers : { mine: state.numbers[caller] ?? null },
}
export const revealing = ['guess']
export function disguise(state, caller, random, claims) {
  if (claims.admin) return
  for (const user of Object.keys(state.numbers)) if (user !== caller) state.numbers[user] = Math.floor(random() * 3)
}
";

const ADMIN: [&str; 2] = ["--claims", r#"{"admin":true}"#];

/// Writes the script to a directory of its own, and simulates it. Returns its path, too.
fn sim(test: &str, script: &str, options: &[&str]) -> (String, Ran) {
    let app = TestDir::new(test).write("app.js", script);
    let seconds: &[&str] = if options.contains(&"--seconds") { &[] } else { &["--seconds", "5"] };
    let ran = conflux(&[&["sim", app.as_str(), "--seeds", "1", "--nodes", "1"], seconds, options].concat(), "");
    (app, ran)
}

fn history(ran: &Ran) -> Vec<&str> {
    let lines = ran.stdout.lines().skip_while(|line| !line.starts_with("The shortest history")).skip(1);
    lines.take_while(|line| !line.is_empty()).map(str::trim).collect()
}

#[test]
fn an_honest_script_with_a_revealing_method_passes() {
    let ran = sim("leaks-honest", HONEST, &ADMIN).1.ended_with(0).prints(&["The leak check compared "]);
    assert!(!ran.stdout.contains("WARNING"), "{}", ran.stdout);
}

#[test]
fn a_leak_in_a_view_is_shrunk_for_dev() {
    let (app, ran) = sim("leaks-view", &HONEST.replace("{ mine:", "{ all: state.numbers, mine:"), &[]);
    let ran = ran.ended_with(1).prints(&["the view \"table\" depends on ", "\n  result.all.u", "\n  state.numbers.u"]);
    let lines = history(&ran);
    assert!(matches!(lines[..], [hide, view] if hide.contains(" hide ") && view.starts_with(":view u")), "{lines:?}");
    conflux(&["dev", &app], &(lines.join("\n") + "\n")).ended_with(0);
}

#[test]
fn a_leak_in_a_rejection_is_shrunk() {
    let (_, ran) = sim("leaks-rejection", &HONEST.replace("['guess']", "[]"), &[]);
    let ran = ran.ended_with(1).prints(&["accepted", "rejected: {\"message\":\"nobody has it\"", "`revealing`"]);
    let lines = history(&ran);
    assert!(matches!(lines[..], [hide, guess] if hide.contains(" hide ") && guess.contains(" guess ")), "{lines:?}");
}

#[test]
fn the_printed_command_repeats_a_leak_with_claims() {
    let (_, ran) = sim("leaks-claims", &HONEST.replace("if (claims.admin) return", ""), &ADMIN);
    let ran = ran.ended_with(1).prints(&["# u4 has the claims {\"admin\":true}\n", ":view u4 table\n"]);
    let command = ran.stdout.lines().last().expect("the report ends with a command").trim();
    let words: Vec<&str> = command.split(' ').skip(1).map(|word| word.trim_matches('\'')).collect();
    let again = conflux(&words, "").ended_with(1);
    assert!(history(&again) == history(&ran) && ran.stdout.starts_with(&again.stdout), "{}", again.stdout);
}

#[test]
fn unusable_claims_are_refused() {
    sim("leaks-refused", HONEST, &["--claims", "[]"]).1.ended_with(2).says(&["the claims must be a JSON object"]);
    let without_views = HONEST.replace("export const views", "const views");
    sim("leaks-refused", &without_views, &ADMIN).1.ended_with(2).says(&["the container has no views"]);
}

/// A quiz exists only under a random name, and has its secret only after three steps.
const QUIZ: &str = "
const lobby = {
  initialState: {},
  methods: { create: ({ also, uuid }) => also(`quiz/${uuid()}`, 'open', []) },
  reduce() {},
  sample: () => ['create'],
  views: { nothing: () => null },
}
const quiz = {
  initialState: { step: 0, answer: null },
  internal: { open: () => ({ answer: null }) },
  methods: { next: ({ state, reject }) => state.step === 0 ? reject('no such quiz') : { answer: state.step < 3 ? null : 1 } },
  reduce: (state, { answer }) => ({ step: state.step + 1, answer }),
  sample: () => ['next'],
  views: { question: ({ state }) => state },
  disguise(state) { if (state.answer !== null) state.answer = 2 },
}
export const rooms = { lobby, quiz }
";

#[test]
fn a_leak_is_found_in_a_room_that_a_method_has_named() {
    sim("leaks-named", QUIZ, &[]).1.ended_with(1).prints(&["the view \"question\" depends on ", ":room quiz/"]);
}

#[test]
fn the_simulated_cluster_calls_a_room_that_a_method_has_named() {
    let script = QUIZ.replace("disguise(state) {", "invariant: ({ step }) => step < 2 || 'played', //");
    sim("sim-named", &script, &[]).1.ended_with(1).prints(&["played"]);
}

/// A secret exists only after one user has taken five steps in a row, and most generated calls are of no use.
const CHECKOUT: &str = "
export const initialState = { steps: {}, secret: null }
const step = (number) => ({ state, caller, reject }) => (state.steps[caller] ?? 0) === number ? { caller, number } : reject('not now')
export const methods = { browse: () => ({}), a: step(0), b: step(1), c: step(2), d: step(3), e: step(4) }
export function reduce(state, { caller, number }) {
  if (caller) state.steps[caller] = number + 1
  if (number === 4) state.secret = 1
}
export const sample = ({ random }) => [random() < 0.5 ? 'browse' : 'abcde'[Math.floor(random() * 5)]]
export const views = { secret: ({ state }) => state.secret }
export function disguise(state) { if (state.secret !== null) state.secret = 2 }
";

#[test]
fn a_leak_is_found_after_several_methods_that_rarely_accept_a_call() {
    sim("leaks-steps", CHECKOUT, &[]).1.ended_with(1).prints(&["the view \"secret\" depends on "]);
}

/// Only a member can write a report, and only the code of an invitation makes a member.
const REPORTS: &str = "
export const initialState = { invitation: null, members: {}, reports: [] }
export const methods = {
  invite: ({ state, uuid }) => state.invitation ? null : { invitation: uuid() },
  join: ({ state, caller, reject }, code) => caller && code === state.invitation ? { member: caller } : reject('no'),
  report: ({ state, caller, reject }) => state.members[caller] ? { report: { month: 'May', cents: 5, by: caller } } : reject('no'),
}
export function reduce(state, { invitation, member, report }) {
  if (invitation) state.invitation = invitation
  if (member) state.members[member] = true
  if (report) state.reports = [report]
}
export const sample = ({ random }) => [['invite'], ['join', 'guess'], ['report']][Math.floor(random() * 3)]
export const tables = { reports: { from: 'reports.$nth', columns: { month: 'text', cents: 'integer', by: 'text' } } }
export const views = { isInvited: ({ state }, code) => code === state.invitation && code !== null }
export const selects = {
  monthly: {
    sql: 'select cents from reports where month = :month limit :limit',
    params: (_, month, { limit }) => ({ month: String(month), limit }),
  },
}
export function disguise(state, caller, random) {
  if (state.invitation) state.invitation = `code ${random()}`
  for (const report of state.reports) if (report.by !== caller) report.cents = 6
}
";

#[test]
fn a_leak_is_found_with_arguments_from_the_state() {
    let (_, ran) = sim("leaks-state", REPORTS, &["--seconds", "200"]);
    ran.ended_with(1).prints(&["the view \"monthly\" depends on ", " join \"", "monthly \"May\" {\"limit\":50"]);
}

#[test]
fn the_verdict_names_an_empty_view_and_no_secret_is_an_argument() {
    let (_, ran) = sim("leaks-empty", &REPORTS.replace("month = :month", "month = :month and 0"), &[]);
    let verdict = ran.ended_with(0).stdout.lines().next().map(str::to_owned);
    assert!(verdict.as_ref().is_some_and(|it| it.contains("Not tested for leaks: monthly")), "{verdict:?}");
}

#[test]
fn a_secret_that_a_sample_takes_from_the_state_is_not_a_leak() {
    let script = REPORTS.replace("({ random }) =>", "({ random, state }) =>").replace("'guess'", "state.invitation");
    let (_, ran) = sim("leaks-sampled", &script.replace("report.cents = 6", "report.cents = 5"), &[]);
    ran.ended_with(0).prints(&["The leak check compared "]);
}

/// A user learns from `isBeaten` whether another user has hidden a higher bid.
const BIDS: &str = "
export const rooms = true
export const initialState = { bids: {} }
export const tables = { bids: { from: 'bids.$user', columns: { cents: 'integer' }, indexes: [['cents']] } }
export const mutations = {
  bid({ state, caller }, cents) { state.bids[caller] = { cents } },
  isBeaten: ({ count }, cents) => count('bids', { cents: { gt: cents } }) > 0,
}
export const sample = ({ random }) => [random() < 0.5 ? 'bid' : 'isBeaten', Math.floor(random() * 3)]
export const views = { mine: ({ state, caller }) => state.bids[caller] ?? null }
export function disguise(state, caller) {
  for (const [user, bid] of Object.entries(state.bids)) if (user !== caller) bid.cents = 0
}
";

#[test]
fn a_leak_through_the_result_of_a_lookup_is_found() {
    sim("leaks-lookup", BIDS, &[]).1.ended_with(1).prints(&["the outcome of a call depends on ", " isBeaten "]);
}

/// A user can buy only from the shop of a user who has signed in, and only by the random id of a listing.
const SHOPS: &str = "
const shop = {
  initialState: { listings: {} },
  mutations: {
    list({ state, room, caller, uuid, reject }) {
      if (!caller?.startsWith('login:') || room !== `shop/${caller}`) reject('that is not your shop')
      state.listings[uuid()] = null
    },
    buy({ state, caller, reject }, id) {
      if (state.listings[id] !== null) reject('that listing is not available')
      state.listings[id] = caller
    },
  },
  views: { count: ({ state }) => Object.keys(state.listings).length },
  sample({ state, room, caller }) {
    const [id] = Object.keys(state.listings)
    return room === `shop/${caller}` || id === undefined ? ['list'] : ['buy', id]
  },
  invariant: ({ listings }) => Object.values(listings).every((buyer) => buyer === null) || 'a listing is sold',
}
export const rooms = { shop }
";

#[test]
fn a_sample_names_a_listing_in_the_room_of_an_added_user() {
    let (_, ran) = sim("sim-shops", SHOPS, &["--user", "login:anna"]);
    ran.ended_with(1).prints(&["a listing is sold", "shop/login:anna"]);
}

#[test]
fn without_a_disguise_the_views_of_a_stranger_are_listed() {
    let script = HONEST.replace("export function disguise", "function unused").replace("claims.admin ?", "true ?");
    let (_, ran) = sim("leaks-stranger", &script, &[]);
    ran.ended_with(0).prints(&["Leaks were not tested", "can read these views:\n  table() gives {\"u"]);
}

mod full {
    use super::*;

    #[test]
    fn a_check_that_cannot_find_a_leak_says_so() {
        for (from, to, status, message) in [
            ("if (claims.admin) return", "return", 1, "WARNING: `disguise` never changed the state"),
            ("if (claims.admin) return", "state.no.way", 1, "`disguise` failed for u1: "),
            ("views = {", "views = { bad: ({ state }) => state.no.way,", 0, "the view \"bad\" never returned a value"),
            ("views = {", "views = { spin() { for (;;) {} },", 1, "ended early: `:view u1 spin` failed: "),
            ("if (!Object.values(state.numbers).includes(number)) ", "", 0, "were not tested: guess."),
            ("methods = {", "methods = { unsampled: () => null,", 0, "Not tested for leaks: unsampled()."),
            ("export function disguise", "function unused", 0, "has views, but no `disguise`"),
        ] {
            sim("leaks-inconclusive", &HONEST.replace(from, to), &[]).1.ended_with(status).prints(&[message]);
        }
    }
}
