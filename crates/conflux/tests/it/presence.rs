//! Tests presence, and the updates of pages in rooms.

use std::sync::Arc;
use std::time::Duration;

use conflux::pages::{Page, Pages, Watch};
use conflux::{MemoryChannel, MemoryDisk, Node, Rooms};
use futures_util::FutureExt;
use tokio::time::{Instant, sleep};

use crate::common::pages::open_page;
use crate::common::table::{Table, Tables, perform, room, say, three, until};
use crate::common::{close, leading, open_each, serving};

pub(crate) async fn visit(node: &Tables, user: &str, name: &str) -> Page {
    let mut page = open_page(&Pages::new(Arc::new(node.clone())), Some(user), 1, 1).await;
    assert!(page.open_view(1, Some(room(name)), "words".into(), Vec::new()));
    page.next().await.unwrap();
    // Only a page that asks for its next update gets one.
    assert!(page.next().now_or_never().is_none());
    page
}

async fn present(node: &Tables, users: &[&str]) {
    until(node, |rooms| rooms.get("a").is_some_and(|table| table.here.iter().eq(users))).await;
}

#[tokio::test(start_paused = true)]
async fn granted_users_are_present_across_elections_and_leave_after_ten_seconds() {
    let nodes = three(&MemoryChannel::new(), |builder| builder).await;
    let anna = visit(&nodes[0], "anna", "a").await;
    let _stranger = visit(&nodes[1], "stranger", "a").await;
    let _bob = visit(&nodes[2], "bob", "a").await;
    let mut elsewhere = visit(&nodes[2], "carl", "b").await;
    sleep(Duration::from_secs(2)).await;
    assert!(nodes[0].state().is_empty(), "looking creates no room");
    perform(&nodes[0], "a", say("hello")).await.unwrap();
    present(&nodes[0], &["anna", "bob"]).await;
    assert!(elsewhere.next().now_or_never().is_none(), "another room's page hears nothing");

    let index = nodes[0].state().index();
    nodes[leading(&nodes)].transfer_leadership(None).await.unwrap();
    sleep(Duration::from_secs(15)).await;
    assert_eq!(nodes[0].state().index(), index, "neither the election nor the reports add an action");

    drop(anna);
    let closed = Instant::now();
    present(&nodes[0], &["bob"]).await;
    assert!((10..12).contains(&closed.elapsed().as_secs()));
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn queries_and_views_without_presence_make_no_user_present() {
    let nodes = three(&MemoryChannel::new(), |builder| builder).await;
    perform(&nodes[0], "a", say("hello")).await.unwrap();
    let mut page = open_page(&Pages::new(Arc::new(nodes[0].clone())), Some("anna"), 1, 1).await;
    for (id, watch) in [(1, Watch::Once), (2, Watch::Absent)] {
        assert!(page.watch_view(id, Some(room("a")), "words".into(), Vec::new(), watch));
        assert!(page.next().await.unwrap().contains(&format!(r#"{{"id":{id},"value":["hello"]}}"#)));
    }
    perform(&nodes[0], "a", say("again")).await.unwrap();
    let update = page.next().await.unwrap();
    assert!(update.contains(r#"{"id":2,"#) && !update.contains(r#"{"id":1,"#), "{update}");
    let _bob = visit(&nodes[1], "bob", "a").await;
    sleep(Duration::from_secs(5)).await;
    present(&nodes[0], &["bob"]).await;
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn the_users_of_a_dead_leader_leave() {
    let mut nodes = three(&MemoryChannel::new(), |builder| builder).await;
    perform(&nodes[0], "a", say("hello")).await.unwrap();
    let leader = nodes.remove(leading(&nodes));
    let mut anna = visit(&leader, "anna", "a").await;
    let _bob = visit(&nodes[0], "bob", "a").await;
    present(&nodes[0], &["anna", "bob"]).await;
    leader.close().await;
    assert!(anna.next().await.is_err());
    present(&nodes[0], &["bob"]).await;
    assert_eq!(nodes[0].state().get("a").unwrap().departures, 1);
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn users_stay_while_their_pages_move_off_a_silent_node() {
    for was_leader in [false, true] {
        let channel = MemoryChannel::new();
        let nodes = three(&channel, |builder| builder).await;
        perform(&nodes[0], "a", say("hello")).await.unwrap();
        let lost = (leading(&nodes) + usize::from(!was_leader)) % 3;
        let other = &nodes[(lost + 1) % 3];
        let _pages = [visit(&nodes[lost], "anna", "a").await, visit(&nodes[lost], "bob", "a").await];
        present(other, &["anna", "bob"]).await;
        let [cut, one, two] = [0, 1, 2].map(|nth| ["a", "b", "c"][(lost + nth) % 3]);
        channel.partition(&[&[cut], &[one, two]]);
        // A page notices after 15 s, and may first try the same machine again.
        sleep(Duration::from_secs(25)).await;
        assert_eq!(other.state().get("a").unwrap().departures, 0, "{was_leader}");
        let _moved = visit(other, "anna", "a").await;
        present(other, &["anna"]).await;
        assert_eq!(other.state().get("a").unwrap().departures, 1, "only bob left");
        close(&nodes).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_that_its_first_action_ends_stays_for_its_viewer() {
    for is_early in [true, false] {
        let nodes = three(&MemoryChannel::new(), |builder| builder).await;
        let follower = &nodes[(leading(&nodes) + 1) % 3];
        let early = if is_early { Some(visit(follower, "anna", "a").await) } else { None };
        sleep(Duration::from_secs(2)).await;
        perform(follower, "a", say("result")).await.unwrap();
        // A page may send its first call together with its view, and the call may be faster.
        let page = match early {
            Some(page) => page,
            None => visit(follower, "anna", "a").await,
        };
        sleep(Duration::from_secs(15)).await;
        assert!(follower.state().get("a").is_some_and(|table| table.here.contains("anna")), "{is_early}");
        drop(page);
        until(follower, |rooms| rooms.is_empty()).await;
        // Without a viewer, the room ends by itself.
        perform(follower, "b", say("result")).await.unwrap();
        until(follower, |rooms| rooms.is_empty()).await;
        close(&nodes).await;
    }
}

async fn open_on(disks: &[MemoryDisk; 3]) -> Vec<Tables> {
    let channel = MemoryChannel::new();
    let builder = |name: &str| {
        let disk = disks[usize::from(name.as_bytes()[0] - b'a')].clone();
        Node::builder(Rooms::new(Table), name).cluster_size(3).channel(channel.clone()).disk(disk)
    };
    let nodes = open_each(&["a", "b", "c"], builder).await;
    serving(&nodes).await;
    nodes
}

#[tokio::test(start_paused = true)]
async fn only_users_who_return_stay_after_a_restart_of_all_nodes() {
    let disks = [(); 3].map(|()| MemoryDisk::new());
    let nodes = open_on(&disks).await;
    perform(&nodes[0], "a", say("hello")).await.unwrap();
    perform(&nodes[0], "b", say("hello")).await.unwrap();
    let pages =
        [visit(&nodes[0], "anna", "a").await, visit(&nodes[0], "bob", "a").await, visit(&nodes[0], "carl", "b").await];
    present(&nodes[0], &["anna", "bob"]).await;
    until(&nodes[0], |rooms| rooms.get("b").is_some_and(|table| table.here.contains("carl"))).await;
    close(nodes).await;
    drop(pages);

    let nodes = open_on(&disks).await;
    sleep(Duration::from_secs(5)).await;
    assert!(nodes[0].state().get("a").unwrap().here.iter().eq(["anna", "bob"]), "users have time to return");
    let _bob = visit(&nodes[1], "bob", "a").await;
    present(&nodes[0], &["bob"]).await;
    // Nobody returns to this room, so no report names it.
    until(&nodes[0], |rooms| rooms.get("b").is_some_and(|table| table.here.is_empty())).await;
    sleep(Duration::from_secs(15)).await;
    assert_eq!(nodes[0].state().get("a").unwrap().departures, 1, "bob never left");
    close(&nodes).await;
}
