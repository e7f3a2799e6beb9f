//! The Rust server of `cargo xtask bench users` and `cargo xtask bench cards`. The variable `BENCH_CONTAINER` selects
//! the container. Each container has a counterpart in JavaScript under `bench/`.

use std::array;
use std::process::ExitCode;

use conflux_core::{Caller, Container, Context, EffectOutcome, Effects, Presence, Reject, Rooms, Users, Wake};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[cfg(all(feature = "mimalloc", target_os = "linux"))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    match std::env::var("BENCH_CONTAINER").unwrap_or_default().as_str() {
        "bank" => conflux_cli::main(Bank(100_000)),
        "table" => conflux_cli::main(Rooms::new(Table)),
        // Only the conformance suite uses this.
        #[cfg(debug_assertions)]
        "kinds" => {
            let kinds = conflux_core::Kinds::new().kind("table", Table).kind("bank", Bank(0));
            conflux_cli::main(kinds.build().expect("the kinds are valid"))
        }
        other => {
            eprintln!("BENCH_CONTAINER is {other:?}; set it to bank or table");
            conflux_cli::Exit::Usage.into()
        }
    }
}

/// The counterpart of `bench/src/users/bank.js`, with this many accounts.
struct Bank(usize);

#[derive(Clone, Serialize, Deserialize)]
struct BankState {
    balances: imbl::Vector<i64>,
    notice: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum BankCall {
    Transfer(usize, usize, i64),
    Announce(u64),
    /// Announces a number, and in another bank the sum of that bank's notice and this one's. Only the conformance suite does that.
    Relay(u64, String),
}

impl Container for Bank {
    type State = BankState;
    type Method = BankCall;
    type Action = BankCall;
    type Rejection = Reject;

    fn initial(&self) -> BankState {
        BankState { balances: (0..self.0).map(|_| 1_000_000).collect(), notice: 0 }
    }

    fn decide(&self, state: &BankState, call: BankCall, context: &Context<'_>) -> Result<Option<BankCall>, Reject> {
        match call {
            BankCall::Transfer(from, _, amount) if state.balances[from] < amount => Err("the balance is short".into()),
            BankCall::Announce(13) => Err("an unlucky number".into()),
            BankCall::Relay(notice, ref room) => {
                context.also(room, &BankCall::Announce(state.notice + context.read::<BankState>(room).notice));
                Ok(Some(BankCall::Announce(notice)))
            }
            call => Ok(Some(call)),
        }
    }

    fn reduce(&self, state: &mut BankState, action: &BankCall, _: &Context<'_>) {
        match *action {
            BankCall::Transfer(from, to, amount) => {
                state.balances[from] -= amount;
                state.balances[to] += amount;
            }
            BankCall::Announce(notice) | BankCall::Relay(notice, _) => state.notice = notice,
        }
    }

    fn users(&self) -> Users<BankState, BankCall> {
        Users::<BankState, BankCall>::new(|_| true)
            .view("notice", |state, _, (): ()| Ok(state.notice))
            .view("other", |_, viewer, (room,): (String,)| Ok(viewer.read::<BankState>(&room).notice))
    }
}

/// The counterpart of both scripts in `bench/cards/containers/`. Each container compiles the whole program again, so
/// one serves for both.
struct Table;

#[derive(Clone, Default, Serialize, Deserialize)]
struct TableState {
    counter: usize,
    top: u8,
    seats: [Option<String>; 4],
    hands: [[u8; 13]; 4],
    chat: Vec<Line>,
    due: Option<u64>,
    outbox: Vec<String>,
    /// The present users, once `Track` has been called. Only the conformance suite does that.
    here: Option<Vec<String>>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Line {
    seat: u8,
    text: String,
}

#[derive(Serialize)]
struct TableView {
    counter: usize,
    top: u8,
    hand: [u8; 13],
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Method {
    Sit(usize),
    Move(usize, u8),
    Fill(u64),
    Count,
    Arm(u64),
    Ring,
    Send,
    Sent(String, EffectOutcome),
    Track(Vec<String>, Vec<String>),
}

#[derive(Debug, Serialize, Deserialize)]
enum Action {
    Sat(usize, String),
    Moved(usize, u8),
    Filled(u64),
    Counted,
    Armed(u64),
    Rang,
    Queued(String),
    Sent(String),
    Tracked(Vec<String>, Vec<String>),
}

impl Container for Table {
    type State = TableState;
    type Method = Method;
    type Action = Action;
    type Rejection = Reject;

    fn initial(&self) -> TableState {
        let hands = array::from_fn(|seat| array::from_fn(|slot| (seat * 13 + slot) as u8));
        TableState { hands, ..TableState::default() }
    }

    fn decide(&self, state: &TableState, method: Method, context: &Context<'_>) -> Result<Option<Action>, Reject> {
        let caller = context.caller().map(Caller::id);
        Ok(Some(match method {
            Method::Sit(seat) if state.seats[seat].is_some() => return Err("the seat is taken".into()),
            Method::Sit(seat) => Action::Sat(seat, caller.ok_or("only users can sit")?.to_owned()),
            Method::Move(slot, card) if state.seats[state.counter % 4].as_deref() == caller => {
                Action::Moved(slot, card)
            }
            Method::Move(..) => return Err("it is not your turn".into()),
            Method::Fill(seed) => Action::Filled(seed),
            Method::Count => Action::Counted,
            Method::Arm(time) => Action::Armed(time),
            Method::Ring => Action::Rang,
            Method::Send => Action::Queued(context.uuid()),
            Method::Sent(id, _) => Action::Sent(id),
            Method::Track(arrived, left) => Action::Tracked(arrived, left),
        }))
    }

    fn reduce(&self, state: &mut TableState, action: &Action, _: &Context<'_>) {
        match action {
            Action::Sat(seat, player) => state.seats[*seat] = Some(player.clone()),
            Action::Moved(slot, card) => {
                state.top = std::mem::replace(&mut state.hands[state.counter % 4][*slot], *card);
            }
            Action::Filled(seed) => {
                let line = |nth: u8| Line { seat: nth % 4, text: format!("{:.<40}", format!("{seed} {nth}")) };
                state.chat = (0..30).map(line).collect();
            }
            Action::Counted => {}
            Action::Armed(time) => state.due = Some(*time),
            Action::Rang => state.due = None,
            Action::Queued(id) => state.outbox.push(id.clone()),
            Action::Sent(id) => state.outbox.retain(|open| open != id),
            Action::Tracked(arrived, left) => {
                let here = state.here.get_or_insert_default();
                here.retain(|user| !left.contains(user));
                here.extend_from_slice(arrived);
            }
        }
        state.counter +=
            usize::from(matches!(action, Action::Moved(..) | Action::Counted | Action::Rang | Action::Sent(_)));
    }

    fn wake(&self, state: &TableState) -> Option<Wake<Method>> {
        state.due.map(|time| Wake::at_time(time, Method::Ring))
    }

    fn effects(&self, state: &TableState, effects: &mut Effects<Method>) {
        for id in &state.outbox {
            effects.add(id, "hook", &json!({ "winner": 0 }), Method::Sent);
        }
    }

    fn presence(&self, state: &TableState) -> Option<Presence<Method>> {
        state.here.as_ref().map(|here| Presence::new(here, Method::Track))
    }

    fn users(&self) -> Users<TableState, Method> {
        let users = Users::<TableState, Method>::new(|method| {
            !matches!(method, Method::Ring | Method::Sent(..) | Method::Track(..))
        });
        users.view("table", |state, viewer, (): ()| {
            let caller = Some(viewer.caller().id());
            let seat = state.seats.iter().position(|player| player.as_deref() == caller).ok_or("you have no seat")?;
            Ok(TableView { counter: state.counter, top: state.top, hand: state.hands[seat] })
        })
    }
}
