//! Rooms, on the users' port and on the operators' routes.

use std::time::{Duration, Instant};

use conflux::{InRoom, Index, JsonEvent, NewEdition, RoomName, Rooms};
use conflux_http::client::{Client, PerformOptions};
use conflux_http::users::UserOptions;
use serde_json::json;

use super::limited;
use super::support::{Cluster, Method, Notes, Page, SECRET, edition};
use crate::world::{Server, aside, open_options};

async fn open(options: UserOptions) -> Cluster<Rooms<Notes>> {
    Cluster::of(|| Rooms::new(Notes(1)), 1, options).await
}

async fn note(cluster: &Cluster<Rooms<Notes>>, room: &str, text: &str) {
    let method = Method::NoteForHunter2("anna".into(), text.into());
    cluster.nodes[0].perform(InRoom::new(&RoomName::new(room).unwrap(), method)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_receives_nothing_of_another_room() {
    let cluster = open(limited(|limits| limits.user_rate = 10_000)).await;
    let mut anna = Page::of(cluster.ports[0], "anna").await;
    note(&cluster, "vault", SECRET).await;
    assert_eq!(
        anna.view(1, "mine", json!([])).await["error"],
        json!({"code": "failed", "reason": "room_required"}),
        "it names no room"
    );
    anna.room = Some("r1");
    assert_eq!(anna.view(2, "mine", json!([])).await["value"], json!([]));
    note(&cluster, "vault", SECRET).await;
    cluster.nodes[0].upgrade(NewEdition::new(edition(2))).await.unwrap();
    anna.call((1, 1), "note", json!(["one"])).await;
    assert_eq!(anna.next().await["views"], json!([{"id": 2, "value": ["one"]}]), "nothing came before");
    anna.room = Some("");
    anna.call((2, 2), "note", json!(["two"])).await;
    assert_eq!(anna.error().await, "bad_message");
    let all = anna.received.concat();
    assert!([SECRET, "vault", "index"].iter().all(|word| !all.contains(word)), "{all}");
}

#[tokio::test(flavor = "multi_thread")]
async fn creating_a_room_costs_twenty_more_messages() {
    let cluster = open(limited(|limits| limits.user_rate = 9)).await;
    let mut anna = Page::of(cluster.ports[0], "anna").await;
    let begun = Instant::now();
    anna.room = Some("r1");
    assert_eq!(anna.perform((1, 1), "note", json!(["one"])).await["outcome"], "done");
    assert!(begun.elapsed() >= Duration::from_millis(300), "21 messages, less a burst of 18");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_performs_reads_and_subscribes_in_a_room() {
    let cluster = open(UserOptions::default()).await;
    let server = Server::start(cluster.nodes[0].clone(), open_options()).await;
    let client = Client::new([server.url()]).unwrap();
    aside(move || {
        let [one, two, other] = ["a&1", "a&2", "b"].map(|name| client.in_room(&RoomName::new(name).unwrap()));
        let perform = |client: &Client, text: &str| {
            client.perform("note_for_hunter2", vec![json!("anna"), json!(text)], &PerformOptions::default())
        };
        assert_eq!(perform(&client, "nowhere").unwrap_err().code(), Some("bad_room"));
        for (client, text) in [(&two, "x"), (&one, "y"), (&other, "x"), (&one, "z")] {
            perform(client, text).unwrap();
        }
        assert_eq!(client.state(false).unwrap().state["b"]["anna"], json!(["x"]));
        assert_eq!(one.state(true).unwrap().state["anna"], json!(["y", "z"]));
        assert_eq!(two.provisional().unwrap().state["anna"], json!(["x"]));
        let indexes = one.subscribe(Some(Index(0))).unwrap().take(2).map(|event| match event.unwrap() {
            JsonEvent::Change(change) => change.index.0,
            other => panic!("{other:?}"),
        });
        assert_eq!(indexes.collect::<Vec<_>>(), [2, 4]);
        let reset = two.subscribe(Some(Index(99))).unwrap().next().unwrap().unwrap();
        assert!(matches!(&reset, JsonEvent::Reset { state, .. } if state["anna"] == json!(["x"])), "{reset:?}");

        let first = client.rooms("a", None, 1).unwrap();
        let rest = client.rooms("a", Some("a&1"), 1).unwrap();
        assert_eq!((first.count, first.rooms, first.more), (2, vec!["a&1".to_owned()], true));
        assert_eq!((rest.count, rest.rooms, rest.more), (2, vec!["a&2".to_owned()], false));
        assert_eq!(client.report().unwrap().rooms, Some(3));
    })
    .await;
    assert!(server.get("/metrics").await.body.contains("conflux_rooms{node=\"a\"} 3"));
    server.get("/follow?room=b").await.error(422, "bad_query");
}
