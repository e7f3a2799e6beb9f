//! A container for one room, with a view, a timer, effects and presence.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux::{
    Container, Context, EffectOutcome, Effects, InRoom, MemoryChannel, Node, NodeBuilder, PerformError, Presence,
    Reject, RoomName, RoomStates, Rooms, Users, Wake,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{open_each, serving};

pub(crate) struct Table;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) words: Vec<String>,
    pub(crate) alarm: Option<(Duration, String)>,
    pub(crate) outbox: BTreeMap<String, (String, Value, Option<Duration>)>,
    pub(crate) outcomes: Vec<EffectOutcome>,
    pub(crate) here: BTreeSet<String>,
    pub(crate) departures: usize,
    pub(crate) is_closed: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Method {
    Say(String),
    /// Says a word at an elapsed time.
    Alarm(Duration, String),
    Ring,
    /// Opens an effect of a kind, with arguments and perhaps a deadline.
    Send(String, Value, Option<Duration>),
    Sent(String, EffectOutcome),
    Moved(Vec<String>, Vec<String>),
    Close,
}

impl Container for Table {
    type State = State;
    type Method = Method;
    type Action = Method;
    type Rejection = Reject;

    fn initial(&self) -> State {
        State::default()
    }

    fn decide(&self, state: &State, method: Method, context: &Context<'_>) -> Result<Option<Method>, Reject> {
        let is_stubborn = state.words.last().is_some_and(|word| word == "stubborn");
        match method {
            Method::Say(word) if word.is_empty() => Err(format!("silence in {}", context.room().unwrap()).into()),
            Method::Ring | Method::Sent(..) if is_stubborn => Err("not now".into()),
            method => Ok(Some(method)),
        }
    }

    fn reduce(&self, state: &mut State, action: &Method, context: &Context<'_>) {
        match action.clone() {
            Method::Say(word) => state.words.push(word),
            Method::Alarm(at, word) => state.alarm = Some((at, word)),
            Method::Ring => state.words.extend(state.alarm.take().map(|(_, word)| word)),
            Method::Send(kind, arguments, until) => drop(state.outbox.insert(context.uuid(), (kind, arguments, until))),
            Method::Sent(id, outcome) => {
                // The first answer of a race cancels the others.
                if state.outbox.remove(&id).is_some_and(|(kind, ..)| kind == "race") {
                    state.outbox.clear();
                }
                state.outcomes.push(outcome);
            }
            Method::Moved(arrived, left) => {
                state.here.extend(arrived);
                state.departures += left.iter().filter(|user| state.here.remove(*user)).count();
            }
            Method::Close => state.is_closed = true,
        }
    }

    fn wake(&self, state: &State) -> Option<Wake<Method>> {
        state.alarm.as_ref().map(|(at, _)| Wake { at: *at, method: Method::Ring })
    }

    fn effects(&self, state: &State, effects: &mut Effects<Method>) {
        for (id, (kind, arguments, until)) in &state.outbox {
            match until {
                Some(until) => effects.add_until(id, kind, arguments, Method::Sent, *until),
                None => effects.add(id, kind, arguments, Method::Sent),
            }
        }
    }

    fn presence(&self, state: &State) -> Option<Presence<Method>> {
        Some(Presence::new(&state.here, Method::Moved))
    }

    fn ended(&self, state: &State) -> bool {
        // After "result", the room ends only once it is empty.
        state.is_closed || (state.words == ["result"] && state.here.is_empty())
    }

    fn users(&self) -> Users<State, Method> {
        // Only the initial state is shown to the stranger.
        Users::new(|method| matches!(method, Method::Say(_))).view("words", |state: &State, viewer, ()| {
            if viewer.caller().id() == "stranger" && !state.words.is_empty() {
                Err("keep out".into())
            } else {
                Ok(state.words.clone())
            }
        })
    }
}

pub(crate) type Tables = Node<Rooms<Table>>;

pub(crate) fn room(name: &str) -> RoomName {
    RoomName::new(name).expect("the name is valid")
}

pub(crate) fn say(word: &str) -> Method {
    Method::Say(word.into())
}

pub(crate) async fn perform(node: &Tables, name: &str, method: Method) -> Result<(), PerformError<Reject>> {
    node.perform(InRoom::new(&room(name), method)).await.map(drop)
}

pub(crate) async fn three(
    channel: &MemoryChannel,
    configure: impl Fn(NodeBuilder<Rooms<Table>>) -> NodeBuilder<Rooms<Table>>,
) -> Vec<Tables> {
    let builder =
        |name: &str| configure(Node::builder(Rooms::new(Table), name).cluster_size(3).channel(channel.clone()));
    let nodes = open_each(&["a", "b", "c"], builder).await;
    serving(&nodes).await;
    nodes
}

/// Waits up to two minutes for a condition on a node's state.
pub(crate) async fn until(node: &Tables, holds: impl Fn(&RoomStates<State>) -> bool) {
    let mut states = node.watch_state();
    let wait = async { while !holds(&states.next().await.expect("the node is open")) {} };
    assert!(tokio::time::timeout(Duration::from_secs(120), wait).await.is_ok(), "{:?}", *node.state());
}
