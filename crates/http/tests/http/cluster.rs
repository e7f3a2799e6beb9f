//! Tests of cluster administration over HTTP.

use std::sync::Arc;

use conflux::{Backup, Incident, Node};
use conflux_http::client::{Client, MemberChange};
use serde_json::json;

use crate::world::{ADMIN, PERFORM, Server, Words, World, aside, open_options, with_tokens};

#[tokio::test]
async fn operators_change_members_and_transfer_leadership() {
    let world = World::open(3, open_options()).await;
    let client = Client::new(world.servers.iter().map(Server::url)).expect("the addresses are good");
    let asked = client.clone();
    aside(move || {
        let members = asked.members().expect("it answers");
        assert_eq!(members.iter().map(|member| &*member.name).collect::<Vec<_>>(), ["a", "b", "c"]);
        let to = if members[0].leads { "b" } else { "a" };
        assert_eq!(asked.transfer(Some(to)).expect("it is up to date"), to);
    })
    .await;

    // A fourth one: it is let in, votes, loses its vote, and goes.
    let fourth = Node::builder(Words, "d").cluster_size(3).channel(world.channel.clone()).open().await;
    let fourth = fourth.expect("the options are good");
    let seats = aside(move || {
        [MemberChange::Add, MemberChange::Demote, MemberChange::Promote, MemberChange::Remove].map(|change| {
            let members = client.change_member(change, "d").expect("a leader takes it").expect("it is done in time");
            members.iter().find(|member| member.name == "d").map(|member| member.seated)
        })
    });
    assert_eq!(seats.await, [Some(true), Some(false), Some(true), None]);
    fourth.close().await;
    world.close().await;
}

#[tokio::test]
async fn refusals_by_the_leader_are_reported() {
    let world = World::one().await;
    let refused = world.server().post("/members", &json!({"change": "remove", "name": "nobody"}).to_string()).await;
    let error = refused.error(409, "refused");
    assert!(error["message"].as_str().is_some_and(|message| message.contains("nobody")), "{error}");
    for body in [json!({}), json!({"change": "drop", "name": "a"}), json!({"change": "add"}), json!({"to": 1})] {
        world.server().post("/members", &body.to_string()).await.error(422, "bad_body");
    }
    world.server().post("/snapshot", "{\"force\": true}").await.error(422, "bad_body");
    world.close().await;
}

#[tokio::test]
async fn operator_requests_need_the_strongest_role() {
    let world = World::open(1, with_tokens()).await;
    for word in ["one", "two", "three"] {
        world.append(word).await;
    }
    let client = Client::new([world.server().url()]).expect("the address is good");
    let asked = aside(move || {
        let weak = client.clone().token(PERFORM);
        for refused in [
            weak.backup().err(),
            weak.change_member(MemberChange::Remove, "a").err(),
            weak.transfer(None).err(),
            weak.snapshot().err(),
            weak.incident().err(),
        ] {
            assert_eq!(refused.expect("it is for performing").code(), Some("forbidden"));
        }
        let strong = client.token(ADMIN);
        (strong.backup().expect("it may"), strong.snapshot().expect("it may"), strong.incident().expect("it may"))
    });
    let (backup, snapshot, incident) = asked.await;
    let backup = Backup::decode(&backup).expect("it is a backup");
    assert_eq!((backup.index.0, backup.generation), (3, 0));
    assert!(snapshot.index.0 == 3 && snapshot.bytes > 0, "{snapshot:?}");
    let incident = Incident::decode(&incident).expect("it is an incident");
    let kept = incident.snapshot.as_ref().expect("there was one before");
    assert_eq!((incident.index.0, kept.store.len() as u64), (3, snapshot.bytes));
    let replayed = incident.replay(Arc::new(Words)).expect("it can be gone through");
    assert_eq!(**replayed.state(), ["one", "two", "three"]);
    world.close().await;
}
