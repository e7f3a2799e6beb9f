//! A test container with rooms, views, timers, effects and presence.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux::{
    Caller, Container, Context, EffectOutcome, Effects, InRoom, Presence, ROOM_EFFECT, Random, Reject, RoomName, Users,
    Viewer, Wake,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// More rooms than the final calls of a run reach, so that some stay idle.
const ROOMS: u64 = 6;

/// Enough moves for a view that is sent as a patch.
const MOVES_KEPT: usize = 12;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Method {
    /// Also sets the timer.
    Play(u64),
    /// Opens an effect.
    Mail,
    /// Closes all effects without their outcomes.
    Cancel,
    /// Opens an effect that plays in the room with this number.
    Visit(u64),
    /// Ends the room, and opens an effect.
    Finish,
    /// Internal, like all that follow. Rejects the user's view `table`, or grants it again.
    Ban(String),
    Timeout,
    Sent(String, EffectOutcome),
    Presence(Vec<String>, Vec<String>),
}

impl Method {
    pub(super) fn draw(random: &mut Random) -> InRoom<Method> {
        Method::draw_among(random, ROOMS)
    }

    pub(super) fn draw_among(random: &mut Random, rooms: u64) -> InRoom<Method> {
        let method = match random.below(20) {
            0..4 => Method::Mail,
            4..6 => Method::Cancel,
            6 => Method::Visit(random.below(rooms)),
            7 => Method::Finish,
            8..10 => Method::Ban(format!("u{}", 1 + random.below(3))),
            _ => Method::Play(random.below(100)),
        };
        InRoom::new(&RoomName::new(&format!("r{}", random.below(rooms))).expect("the name is valid"), method)
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct State {
    moves: Vec<String>,
    due: Option<Duration>,
    banned: BTreeSet<String>,
    here: BTreeSet<String>,
    /// The open effects: a mail with its deadline, or a visit to a room.
    outbox: BTreeMap<String, (Duration, Option<u64>)>,
    is_over: bool,
    /// No user may learn this. It is drawn once two users are present.
    secret: Option<u64>,
}

pub(super) struct Game {
    /// Whether a view shows the secret.
    pub(super) leaks: bool,
}

impl Container for Game {
    type State = State;
    type Method = Method;
    /// The caller and the call.
    type Action = (Option<String>, Method);
    type Rejection = Reject;

    fn initial(&self) -> State {
        State::default()
    }

    fn decide(&self, state: &State, method: Method, context: &Context<'_>) -> Result<Option<Self::Action>, Reject> {
        match method {
            Method::Play(_) if state.is_over => Err("the game is over".into()),
            Method::Cancel if state.outbox.is_empty() => Ok(None),
            method => Ok(Some((context.caller().map(|caller| caller.id().to_owned()), method))),
        }
    }

    fn reduce(&self, state: &mut State, (caller, method): &Self::Action, context: &Context<'_>) {
        let now = context.elapsed();
        match method {
            Method::Play(card) => {
                state.moves.push(format!("{caller:?} has played the card with the number {card}"));
                state.moves.drain(..state.moves.len().saturating_sub(MOVES_KEPT));
                state.due = Some(now + Duration::from_millis(50 * card));
            }
            Method::Mail | Method::Finish | Method::Visit(_) => {
                let room = if let Method::Visit(room) = method { Some(*room) } else { None };
                state.outbox.insert(context.uuid(), (now + Duration::from_secs(6), room));
                state.is_over |= matches!(method, Method::Finish);
            }
            Method::Cancel => state.outbox.clear(),
            Method::Ban(user) => state.banned = &state.banned ^ &BTreeSet::from([user.clone()]),
            Method::Timeout => state.due = None,
            Method::Sent(id, _) => state.outbox.retain(|open, _| open != id),
            Method::Presence(arrived, left) => {
                state.here.extend(arrived.iter().cloned());
                state.here.retain(|user| !left.contains(user));
                state.secret = (state.here.len() > 1).then(|| context.random().below(100));
            }
        }
    }

    fn wake(&self, state: &State) -> Option<Wake<Method>> {
        Some(Wake { at: state.due?, method: Method::Timeout })
    }

    fn effects(&self, state: &State, effects: &mut Effects<Method>) {
        for (id, (until, room)) in &state.outbox {
            match room {
                Some(room) => {
                    let call = json!({"room": format!("r{room}"), "method": "play", "args": [1]});
                    effects.add(id, ROOM_EFFECT, &call, Method::Sent);
                }
                None => effects.add_until(id, "mail", &state.moves.len(), Method::Sent, *until),
            }
        }
    }

    fn presence(&self, state: &State) -> Option<Presence<Method>> {
        Some(Presence::new(state.here.iter().cloned(), Method::Presence))
    }

    fn ended(&self, state: &State) -> bool {
        state.is_over
    }

    fn users(&self) -> Users<State, Method> {
        use Method::{Cancel, Finish, Mail, Play, Visit};
        let leaks = self.leaks;
        let users = Users::new(|method: &Method| matches!(method, Play(_) | Mail | Cancel | Visit(_) | Finish))
            .view("table", |state: &State, viewer: &Viewer<'_>, (): ()| match viewer.caller() {
                caller if state.banned.contains(caller.id()) => Err(Reject::new("you are banned")),
                caller => Ok(json!({"moves": state.moves, "claims": caller.claims()})),
            })
            .view("lobby", move |state: &State, _: &Viewer<'_>, (): ()| {
                Ok((state.here.clone(), state.secret.filter(|_| leaks)))
            });
        // The leak check would take longer than the run.
        if !leaks {
            return users;
        }
        users.disguise(|state: &State, _: &Caller, random: &mut Random| State {
            secret: state.secret.map(|_| random.below(100)),
            ..state.clone()
        })
    }
}
