//! Tests rooms: separate states, their timers, their limits and their end.

use std::time::Duration;

use conflux::{
    After, Caller, Container, Context, InRoom, JsonNode, MemoryChannel, Payload, PerformError, RoomAccess, Rooms,
};
use serde_json::json;

use crate::common::containers::Program;
use crate::common::table::{Method, Table, perform, room, say, three, until};
use crate::common::{close, leading, wait_for_notice};

#[tokio::test(start_paused = true)]
async fn only_an_action_creates_a_room_and_an_ended_one_is_removed() {
    let nodes = three(&MemoryChannel::new(), |builder| builder).await;
    let node = &nodes[0];
    let anna = Caller::new("anna").unwrap();
    perform(node, "b", say("two")).await.unwrap();
    perform(node, "a", say("one")).await.unwrap();
    assert!(perform(node, "c", say("")).await.unwrap_err().to_string().contains("silence in c"));
    let view = |name| node.view_in(Some(&room(name)), "words", &anna, &[]).unwrap();
    assert_eq!([view("a"), view("b"), view("c")], [json!(["one"]), json!(["two"]), json!([])]);
    assert_eq!(JsonNode::rooms(node).unwrap().1, [room("a"), room("b")]);
    assert!(node.view("words", &anna, &[]).is_err());
    assert!(JsonNode::perform(node, "say", vec![json!("where?")], Default::default()).is_err());
    assert!(node.perform(InRoom::removal(&room("a"))).caller(anna).await.is_err());

    let in_a = node.in_room(&room("a")).unwrap();
    assert_eq!(in_a.state().1["words"], json!(["one"]));
    perform(node, "a", Method::Close).await.unwrap();
    until(node, |rooms| rooms.get("a").is_none()).await;
    assert_eq!((in_a.log(9).len(), &in_a.log(1)[0].action), (3, &json!({"room": "a", "removed": true})));
    assert_eq!((node.metrics().rooms, &in_a.state().1["words"]), (Some(1), &json!([])));
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn timers_of_idle_rooms_share_batches_under_a_new_leader_and_one_failure_blocks_none() {
    let nodes = three(&MemoryChannel::new(), |builder| builder).await;
    let due = nodes[0].elapsed() + Duration::from_secs(5);
    let alarm = |name: &str| nodes[0].perform(InRoom::new(&room(name), Method::Alarm(due, "ring".into()))).start();
    perform(&nodes[0], "0", say("stubborn")).await.unwrap();
    for started in Vec::from_iter((0..=1500).map(|nth| alarm(&nth.to_string()))) {
        started.await.unwrap();
    }
    nodes[leading(&nodes)].transfer_leadership(None).await.unwrap();
    until(&nodes[0], |rooms| rooms.iter().filter(|(_, table)| table.words == ["ring"]).count() == 1500).await;
    assert!(nodes[0].elapsed() < due + Duration::from_secs(1));
    let leader = &nodes[leading(&nodes)];
    assert!(leader.metrics().batch_calls.count() < 50);
    wait_for_notice(leader, "room \"0\": the call").await;
    perform(leader, "0", say("relent")).await.unwrap();
    until(leader, |rooms| rooms.get("0").unwrap().alarm.is_none()).await;
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn users_cannot_exceed_the_limits_of_rooms_but_operators_can() {
    let nodes = three(&MemoryChannel::new(), |builder| builder.rooms_max(2).room_bytes_max(1000)).await;
    let as_user =
        |name, word| nodes[0].perform(InRoom::new(&room(name), say(word))).caller(Caller::new("anna").unwrap()).start();
    let long = "x".repeat(1000);
    let [a, b, c] = [as_user("a", &long), as_user("b", "hello"), as_user("c", "hello")];
    assert!(a.await.is_ok() && b.await.is_ok());
    assert!(matches!(c.await, Err(PerformError::Failed { failure, .. }) if failure.message.contains("--rooms-max")));
    wait_for_notice(&nodes[leading(&nodes)], "room \"a\" has more than 1000 bytes").await;
    assert!(as_user("a", "more").await.is_err() && as_user("b", "more").await.is_ok());
    perform(&nodes[0], "a", say("more")).await.unwrap();
    perform(&nodes[0], "c", say("hello")).await.unwrap();
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_nearly_full_room_causes_a_warning() {
    let nodes = three(&MemoryChannel::new(), |builder| builder.room_bytes_max(10_000)).await;
    let as_user =
        |word: String| nodes[0].perform(InRoom::new(&room("a"), say(&word))).caller(Caller::new("anna").unwrap());
    as_user("x".repeat(8500)).await.unwrap();
    wait_for_notice(&nodes[leading(&nodes)], "room \"a\" has more than 80 % of the 10000 bytes").await;
    as_user("more".into()).await.unwrap();
    close(&nodes).await;
}

/// Forwards only the documented methods.
struct Wrapper<C>(C);

impl<C: Container> Container for Wrapper<C> {
    type State = C::State;
    type Method = C::Method;
    type Action = C::Action;
    type Rejection = C::Rejection;

    fn initial(&self) -> C::State {
        self.0.initial()
    }

    fn decide(
        &self,
        state: &C::State,
        method: C::Method,
        context: &Context<'_>,
    ) -> Result<Option<C::Action>, C::Rejection> {
        self.0.decide(state, method, context)
    }

    fn reduce(&self, state: &mut C::State, action: &C::Action, context: &Context<'_>) {
        self.0.reduce(state, action, context);
    }

    fn rooms(&self) -> Option<&dyn RoomAccess<C::State, C::Method, C::Action>> {
        self.0.rooms()
    }
}

#[test]
fn a_wrapper_keeps_the_effects_and_presence_of_rooms() {
    let wrapper = Wrapper(Rooms::new(Table));
    let mut state = wrapper.initial();
    let send = Method::Send("mail".into(), json!(1), None);
    wrapper.reduce(&mut state, &InRoom::new(&room("a"), send), &Context::for_tests());
    let agenda = wrapper.runtime().agendas(&state, &[Some(room("a"))], true, &[]).remove(0);
    assert_eq!(agenda.effects.unwrap().len(), 1);
    assert!(agenda.presence.unwrap().is_some());
}

#[test]
fn rooms_are_saved_restored_and_converted_one_by_one() {
    let program = |version| Program { version, ..Program::new(0, |sum: &mut u64, add: &u64| *sum += add) };
    let new = Rooms::new(After::new(program(1), program(2), |sum| sum * 10).unwrap());
    let old = new.other_version().unwrap();
    let mut state = old.initial();
    let mut bytes = Vec::new();
    for (name, add) in [("b", 2), ("a", 1), ("b", 3)] {
        old.reduce(&mut state, &InRoom::new(&room(name), add), &Context::for_tests());
    }
    assert_eq!(old.save(&state, &mut bytes).unwrap(), state.digest().unwrap());
    let mut restored = old.restore(&mut &*bytes).unwrap();
    new.take_over(&old, &mut restored, true).unwrap();
    assert_eq!(restored.to_json().unwrap(), json!({"a": 10, "b": 50}));
    assert!((2..bytes.len()).filter(|end| old.restore(&mut &bytes[..*end]).is_ok()).count() == 1, "only after room a");
    assert_ne!(Rooms::new(Table).code(), Table.code());
}
