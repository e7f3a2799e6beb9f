//! Tests rooms that sleep. The simulation tests them under faults.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use conflux::disk::{Files, SimulatedFiles};
use conflux::timeline::{AgendaQuery, DiffQuery, Edit, Moment};
use conflux::{
    After, BackupFile, Caller, Container, Context, FileDisk, InRoom, Index, JsonNode, MemoryChannel, Never, Node,
    NodeBuilder, Recovery, Rooms,
};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::common::containers::Program;
use crate::common::table::{Method, Table, Tables, perform, room, say, three, until};
use crate::common::{close, leading, runs, serving, wait_for_notice};
use crate::presence::visit;

const NAMES: [&str; 3] = ["a", "b", "c"];
const FILE: &str = "/data/rooms";

/// Three nodes' disks, and their channel.
struct Place {
    channel: MemoryChannel,
    files: [SimulatedFiles; 3],
}

fn disk(files: &SimulatedFiles) -> FileDisk {
    FileDisk::simulated(files.clone(), "/data", Duration::from_millis(1))
}

impl Place {
    fn new() -> Place {
        Place { channel: MemoryChannel::new(), files: [1, 2, 3].map(SimulatedFiles::new) }
    }

    fn builder<C: Container>(&self, container: C, at: usize) -> NodeBuilder<C> {
        let builder = Node::builder(container, NAMES[at]).founders(NAMES).channel(self.channel.clone());
        builder.disk(disk(&self.files[at])).default_deadline(Duration::from_secs(60))
    }

    async fn open(&self, at: usize) -> Tables {
        self.builder(Rooms::new(Table), at).rooms_awake(2).open().await.unwrap()
    }

    /// Starts the cluster, and says a room's name in each of `count` rooms.
    async fn filled(&self, count: usize) -> Vec<Tables> {
        let nodes = vec![self.open(0).await, self.open(1).await, self.open(2).await];
        fill(&nodes[0], count).await;
        serving(&nodes).await;
        compact(&nodes).await;
        nodes
    }
}

async fn eventually(what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !holds() {
        assert!(Instant::now() < deadline, "never: {what}");
        sleep(Duration::from_millis(50)).await;
    }
}

async fn fill(node: &Tables, count: usize) {
    let call = |nth| node.perform(InRoom::new(&room(&format!("r{nth}")), say(&format!("r{nth}")))).start();
    for started in Vec::from_iter((0..count).map(call)) {
        started.await.unwrap();
    }
    eventually("the rooms sleep", || node.state().len() <= 2).await;
}

async fn compact<C: Container>(nodes: &[Node<C>]) {
    for node in nodes {
        node.compact().await.unwrap();
    }
}

fn words(node: &Tables, name: &str) -> Vec<String> {
    node.state_with(&room(name)).unwrap().get(name).map(|table| table.words.clone()).unwrap_or_default()
}

#[track_caller]
fn assert_filled(node: &Tables, count: usize) {
    assert_eq!(node.list_rooms("r", "", 0).unwrap().unwrap().count, count);
    for name in (0..count).map(|nth| format!("r{nth}")) {
        assert_eq!(words(node, &name)[0], name);
    }
}

/// Uses other rooms until the named one sleeps.
async fn put_to_sleep(node: &Tables, name: &str) {
    for other in ["x", "y"] {
        perform(node, other, say("noise")).await.unwrap();
    }
    until(node, |rooms| rooms.get(name).is_none()).await;
}

#[tokio::test(start_paused = true)]
async fn sleep_is_turned_on_and_off_by_rolling_restarts() {
    let place = Place::new();
    let plain = async |at| place.builder(Rooms::new(Table), at).open().await.unwrap();
    let mut nodes = vec![plain(0).await, plain(1).await, plain(2).await];
    for nth in 0..30 {
        perform(&nodes[0], &format!("r{nth}"), say(&format!("r{nth}"))).await.unwrap();
    }
    for at in 0..3 {
        nodes[at].close().await;
        nodes[at] = place.open(at).await;
        serving(&nodes).await;
    }
    until(&nodes[0], |rooms| rooms.len() == 2).await;
    assert_eq!((nodes[0].metrics().rooms, nodes[0].metrics().rooms_asleep), (Some(30), 28));
    serving(&nodes).await;
    compact(&nodes).await;

    let index = nodes[0].state().index();
    let name = (0..).map(|nth| format!("r{nth}")).find(|it| nodes[0].state().get(it).is_none()).unwrap();
    let view = nodes[1].view_in(Some(&room(&name)), "words", &Caller::new("anna").unwrap(), &[]).unwrap();
    assert_eq!((view, nodes[1].state().index()), (json!([name]), index), "a view loads no room");
    assert!(nodes[0].check_state().unwrap_err().contains("28 rooms sleep"));
    let page = nodes[2].list_rooms("r1", "r10", 3).unwrap().unwrap();
    assert_eq!((page.rooms, page.count, page.more), (["r11", "r12", "r13"].map(room).to_vec(), 11, true));
    perform(&nodes[1], &name, say("again")).await.unwrap();
    assert_eq!(words(&nodes[1], &name), [&name, "again"]);
    assert_eq!(nodes[1].in_room(&room(&name)).unwrap().log(99).len(), 2, "a room's log has no sleeps and loads");

    for at in 0..3 {
        nodes[at].close().await;
        nodes[at] = plain(at).await;
        serving(&nodes).await;
    }
    until(&nodes[0], |rooms| rooms.len() == 30).await;
    assert_filled(&nodes[0], 30);
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_loads_rooms_for_their_timers_and_their_visitors() {
    let place = Place::new();
    let nodes = place.filled(5).await;
    let due = nodes[0].elapsed() + Duration::from_secs(100);
    perform(&nodes[0], "r0", Method::Alarm(due, "ring".into())).await.unwrap();
    put_to_sleep(&nodes[0], "r0").await;
    serving(&nodes).await;
    compact(&nodes).await;
    nodes[0].transfer_leadership(None).await.unwrap();

    let page = visit(&nodes[1], "anna", "r1").await;
    until(&nodes[0], |rooms| rooms.get("r1").is_some_and(|table| table.here.contains("anna"))).await;
    put_to_sleep(&nodes[0], "x").await;
    assert!(nodes[0].state().get("r1").is_some(), "a present user keeps a room awake");
    drop(page);

    eventually("the timer fires", || words(&nodes[0], "r0") == ["r0", "ring"]).await;
    assert!(nodes[0].elapsed() < due + Duration::from_secs(1));
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_rejected_call_leaves_its_room_asleep() {
    let place = Place::new();
    let nodes = place.filled(5).await;
    put_to_sleep(&nodes[0], "r4").await;
    let index = nodes[0].state().index();
    let call = |name, word| nodes[0].perform(InRoom::new(&room(name), say(word))).start();
    for started in [call("r0", ""), call("y", "beside"), call("r1", ""), call("none", "")] {
        let outcome = started.await.map(|done| done.index).map_err(|error| error.to_string());
        assert!(
            outcome.as_ref().map_or_else(|why| why.contains("silence in"), |at| *at == index.next()),
            "{outcome:?}"
        );
    }
    assert_eq!(nodes[0].state().index(), index.next());
    assert_eq!(words(&nodes[0], "y"), ["noise", "beside"]);

    let rejected = call("r0", "");
    let accepted = call("r1", "again");
    assert!(rejected.await.is_err() && accepted.await.is_ok());
    assert!(nodes[0].state().get("r0").is_none() && words(&nodes[0], "r1") == ["r1", "again"]);
    close(&nodes).await;
}

/// Counts the throws of a coin that show heads. Tails changes nothing.
struct Coin;

impl Container for Coin {
    type State = u64;
    type Method = ();
    type Action = ();
    type Rejection = Never;

    fn initial(&self) -> u64 {
        0
    }

    fn decide(&self, heads: &u64, (): (), context: &Context<'_>) -> Result<Option<()>, Never> {
        Ok((*heads == 0 || context.random().below(2) == 0).then_some(()))
    }

    fn reduce(&self, heads: &mut u64, (): &(), _: &Context<'_>) {
        *heads += 1;
    }
}

#[tokio::test(start_paused = true)]
async fn a_trial_does_not_change_the_odds_of_a_random_method() {
    let builder = Node::builder(Rooms::new(Coin), "a").cluster_size(1).channel(MemoryChannel::new());
    let node = builder.seed(1).rooms_awake(1).open().await.unwrap();
    let mut heads = 0;
    for nth in 0..420 {
        let done = node.perform(InRoom::new(&room(&format!("r{}", nth % 20)), ())).await.unwrap();
        heads += usize::from(nth >= 20 && done.action.is_some());
    }
    assert!((160..240).contains(&heads), "{heads} of 400");
    node.close().await;
}

/// Flips a bit in each place of a node's file that has the name of a room.
fn damage(files: &SimulatedFiles, name: &str) {
    let mut content = files.content(Path::new(FILE)).unwrap();
    let text = format!("<{name}>");
    let places = Vec::from_iter((0..content.len()).filter(|at| content[*at..].starts_with(text.as_bytes())));
    assert!(!places.is_empty(), "{name} is not in the file");
    for at in places {
        content[at] ^= 1;
    }
    files.set_content(Path::new(FILE), content);
}

/// Fills 40 rooms, of which two fit on a page, and writes them to the files of `nodes`.
async fn fill_pages(nodes: &[Tables]) {
    for name in (10..50).map(|nth| format!("r{nth}")) {
        perform(&nodes[0], &name, say(&format!("<{name}>{}", "x".repeat(1500)))).await.unwrap();
    }
    for _ in 0..2 {
        put_to_sleep(&nodes[0], "r49").await;
        serving(nodes).await;
        compact(nodes).await;
    }
}

#[tokio::test(start_paused = true)]
async fn files_that_are_damaged_in_different_rooms_repair_each_other() {
    // With two damaged files, both take a whole copy. With three, each takes the rows that it lacks.
    for damaged in [&["r15", "r35"][..], &["r15", "r35", "r45"]] {
        let place = Place::new();
        let nodes = [place.open(0).await, place.open(1).await, place.open(2).await];
        fill_pages(&nodes).await;
        close(&nodes).await;
        for (files, name) in place.files.iter().zip(damaged) {
            damage(files, name);
        }
        let mut nodes = vec![place.open(0).await, place.open(1).await];
        sleep(Duration::from_secs(5)).await;
        nodes.push(place.open(2).await);
        for name in ["y", "r15", "r35", "r45"] {
            perform(&nodes[2], name, say("again")).await.unwrap();
        }
        let is_whole = |node: &Tables| !node.metrics().are_rooms_damaged && node.list_rooms("", "", 99).is_ok();
        eventually("all files are whole", || nodes.iter().all(is_whole)).await;
        serving(&nodes).await;
        for (node, name) in nodes.iter().flat_map(|node| (10..50).map(move |nth| (node, format!("r{nth}")))) {
            assert!(words(node, &name)[0].starts_with(&format!("<{name}>")));
        }
        assert!(nodes[0].status().term < 20);
        close(&nodes).await;
    }
}

#[tokio::test(start_paused = true)]
async fn damaged_nodes_do_not_wait_for_a_whole_one_that_cannot_catch_up() {
    let place = Place::new();
    let nodes = [place.open(0).await, place.open(1).await, place.open(2).await];
    fill_pages(&nodes).await;
    nodes[2].close().await;
    perform(&nodes[0], "y", say("later")).await.unwrap();
    // This empties the logs, so the third node needs a snapshot.
    nodes[0].purge().await.unwrap();
    close(&nodes[..2]).await;
    for (files, name) in place.files.iter().zip(["r15", "r35"]) {
        damage(files, name);
    }
    let nodes = [place.open(0).await, place.open(1).await, place.open(2).await];
    let is_whole = |node: &Tables| !node.metrics().are_rooms_damaged && node.list_rooms("", "", 99).is_ok();
    eventually("all files are whole", || nodes.iter().all(is_whole)).await;
    serving(&nodes).await;
    assert!(nodes.iter().all(|node| words(node, "y").contains(&"later".into())));
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn rooms_that_no_node_can_read_fail_alone_and_can_be_left_behind() {
    let place = Place::new();
    let nodes = [place.open(0).await, place.open(1).await, place.open(2).await];
    fill_pages(&nodes).await;
    close(&nodes).await;
    for files in &place.files {
        damage(files, "r25");
    }
    let nodes = [place.open(0).await, place.open(1).await, place.open(2).await];
    for node in &nodes {
        wait_for_notice(node, "Their names sort between \"r2").await;
        assert!(node.metrics().are_rooms_damaged);
    }
    assert!(perform(&nodes[0], "r25", say("again")).await.unwrap_err().to_string().contains("cannot be read"));
    for name in ["y", "r10", "r49", "new"] {
        perform(&nodes[0], name, say("again")).await.unwrap();
    }
    let refused = nodes[0].backup().await.unwrap_err().to_string();
    assert!(refused.contains("Their names sort between") && refused.contains("--skip-damaged"), "{refused}");
    let mut bytes = Vec::new();
    std::io::copy(&mut nodes[0].backup_of_undamaged().await.unwrap(), &mut bytes).unwrap();
    close(&nodes).await;

    let recovery = Recovery::new(Rooms::new(Table), "a");
    let fresh = SimulatedFiles::new(4);
    recovery.restore(&disk(&fresh), &conflux::Backup::decode(&bytes).unwrap()).unwrap();
    assert!(recovery.plan(&disk(&place.files[0])).unwrap_err().to_string().contains("Their names sort between"));
    recovery.skip_damaged(true).recover(&disk(&place.files[0])).unwrap();
    for files in [&fresh, &place.files[0]] {
        let builder = Node::builder(Rooms::new(Table), "a").cluster_size(1).channel(MemoryChannel::new());
        let node = builder.rooms_awake(2).disk(disk(files)).open().await.unwrap();
        let kept = node.list_rooms("r", "", 99).unwrap().unwrap().rooms;
        assert!((37..40).contains(&kept.len()) && !kept.contains(&room("r25")), "{kept:?}");
        assert_eq!(words(&node, "r10")[1], "again");
        perform(&node, "r25", say("new")).await.unwrap();
        assert!(node.backup().await.is_ok() && !node.metrics().are_rooms_damaged);
        node.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_that_sleeps_before_it_is_measured_keeps_its_limit() {
    let nodes = three(&MemoryChannel::new(), |builder| builder.rooms_awake(2).room_bytes_max(1000)).await;
    fill(&nodes[0], 5).await;
    perform(&nodes[0], "full", say(&"x".repeat(2000))).await.unwrap();
    put_to_sleep(&nodes[0], "full").await;
    sleep(Duration::from_secs(1)).await;
    let as_user = nodes[0].perform(InRoom::new(&room("full"), say("more"))).caller(Caller::new("anna").unwrap());
    let refused = as_user.await.unwrap_err().to_string();
    assert!(refused.contains("has more than 1000"), "{refused}");
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_missing_or_damaged_file_is_repaired_from_a_peer() {
    let place = Place::new();
    let mut nodes = place.filled(40).await;
    for is_missing in [true, false] {
        // The last snapshot must not have the room.
        perform(&nodes[0], "x", say("later")).await.unwrap();
        serving(&nodes).await;
        compact(&nodes).await;
        nodes[2].close().await;
        let mut content = place.files[2].content(Path::new(FILE)).unwrap();
        for at in Vec::from_iter((0..content.len()).filter(|at| content[*at..].starts_with(b"r17"))) {
            content[at] ^= 1;
        }
        place.files[2].set_content(Path::new(FILE), content);
        if is_missing {
            place.files[2].remove(Path::new(FILE)).unwrap();
        }
        place.builder(Rooms::new(Table), 2).check().expect("a peer can repair it");
        nodes[2] = place.open(2).await;
        assert!(nodes[2].state_with(&room("r17")).is_err(), "{is_missing}");
        // Even as the leader, it must not create the room again.
        let _ = nodes[0].transfer_leadership(Some("c")).await;
        perform(&nodes[0], "r17", say("again")).await.unwrap();
        put_to_sleep(&nodes[0], "r17").await;
        eventually("c is repaired", || nodes[2].state_with(&room("r18")).is_ok() && nodes[2].status().notice.is_none())
            .await;
        serving(&nodes).await;
        compact(&nodes).await;
        assert_filled(&nodes[2], 40);
    }
    assert_eq!(words(&nodes[2], "r17"), ["r17", "again", "again"]);
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_lone_node_without_its_file_fails_calls_and_creates_no_room_again() {
    let files = SimulatedFiles::new(1);
    let builder = || Node::builder(Rooms::new(Table), "a").cluster_size(1).channel(MemoryChannel::new()).rooms_awake(2);
    let node = builder().disk(disk(&files)).open().await.unwrap();
    fill(&node, 10).await;
    node.compact().await.unwrap();
    put_to_sleep(&node, "r9").await;
    node.compact().await.unwrap();
    node.close().await;
    let content = files.content(Path::new(FILE)).unwrap();
    files.remove(Path::new(FILE)).unwrap();

    let node = builder().disk(disk(&files)).open().await.unwrap();
    wait_for_notice(&node, "restore a backup").await;
    assert!(perform(&node, "r5", say("again")).await.unwrap_err().to_string().contains("cannot be read"));
    assert!(node.backup().await.is_err());
    node.close().await;
    assert!(Recovery::new(Rooms::new(Table), "a").recover(&disk(&files)).is_err());
    files.set_content(Path::new(FILE), content);
    let node = builder().disk(disk(&files)).open().await.unwrap();
    assert_filled(&node, 10);
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_was_away_receives_only_the_changes() {
    let place = Place::new();
    let mut nodes = place.filled(5).await;
    for nth in 0..100 {
        perform(&nodes[0], &format!("large{nth}"), say(&"x".repeat(10_000))).await.unwrap();
    }
    put_to_sleep(&nodes[0], "large99").await;
    serving(&nodes).await;
    compact(&nodes).await;
    nodes[2].close().await;
    let reopen =
        async |at| place.builder(Rooms::new(Table), at).rooms_awake(2).compaction(16, 1 << 20).open().await.unwrap();
    for (at, node) in nodes[..2].iter_mut().enumerate() {
        node.close().await;
        *node = reopen(at).await;
    }
    perform(&nodes[0], "r0", Method::Close).await.unwrap();
    for nth in 0..200 {
        perform(&nodes[0], &format!("r{}", 1 + nth % 4), say("again")).await.unwrap();
    }
    sleep(Duration::from_secs(30)).await;
    compact(&nodes[..2]).await;

    let received = Arc::new(AtomicUsize::new(0));
    let counter = received.clone();
    place.channel.tap(move |_, to, frame, fate| {
        counter.fetch_add(if &**to == "c" && fate.is_sending() { frame.len() } else { 0 }, Ordering::Relaxed);
    });
    nodes[2] = place.open(2).await;
    nodes[2].linearizable_index().await.unwrap();
    assert_eq!(nodes[2].metrics().snapshot_install_us.count(), 1);
    assert!(received.load(Ordering::Relaxed) < 100_000, "{received:?}");
    assert_eq!(
        [words(&nodes[2], "r0").len(), words(&nodes[2], "r1").len(), words(&nodes[2], "large7").len()],
        [0, 51, 1]
    );
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_purge_erases_a_room_that_has_slept() {
    let place = Place::new();
    let nodes = place.filled(10).await;
    perform(&nodes[0], "gone", say("a secret")).await.unwrap();
    put_to_sleep(&nodes[0], "gone").await;
    serving(&nodes).await;
    compact(&nodes).await;
    let has_secret = |files: &SimulatedFiles| {
        let contents = files
            .list(Path::new("/data"))
            .unwrap()
            .into_iter()
            .filter_map(|name| files.content(&Path::new("/data").join(name)));
        Vec::from_iter(contents).concat().windows(8).any(|window| window == b"a secret")
    };
    assert!(place.files.iter().all(has_secret));
    perform(&nodes[0], "gone", Method::Close).await.unwrap();
    until(&nodes[0], |rooms| rooms.get("gone").is_none()).await;
    assert!(nodes[0].purge().await.unwrap().members.iter().all(|member| member.pending.is_none()));
    assert!(!place.files.iter().any(has_secret));
    for node in nodes.iter() {
        assert_filled(node, 10);
    }
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn backups_and_recoveries_keep_the_rooms_that_sleep() {
    let place = Place::new();
    let nodes = place.filled(30).await;
    perform(&nodes[0], "r3", say("unflushed")).await.unwrap();
    put_to_sleep(&nodes[0], "r3").await;
    let backup = nodes[0].backup().await.unwrap();
    let mut file = tempfile::NamedTempFile::new().unwrap();
    std::io::copy(&mut nodes[0].backup_reader().await.unwrap(), &mut file).unwrap();
    assert_eq!(conflux::Backup::decode(&std::fs::read(file.path()).unwrap()).unwrap().index, backup.index);
    close(&nodes).await;

    let recovery = Recovery::new(Rooms::new(Table), "a");
    let fresh = [4, 5, 6].map(SimulatedFiles::new);
    recovery.restore(&disk(&fresh[0]), &backup).unwrap();
    recovery.restore_file(&disk(&fresh[1]), &BackupFile::open(file.path()).unwrap().unwrap()).unwrap();
    recovery.recover_onto(&disk(&place.files[0]), &disk(&fresh[2])).unwrap();
    recovery.recover(&disk(&place.files[0])).unwrap();
    for files in fresh.iter().chain([&place.files[0]]) {
        let builder = Node::builder(Rooms::new(Table), "a").cluster_size(1).channel(MemoryChannel::new());
        let node = builder.rooms_awake(2).disk(disk(files)).open().await.unwrap();
        perform(&node, "r3", say("restored")).await.unwrap();
        assert_eq!(words(&node, "r3"), ["r3", "unflushed", "restored"]);
        assert_filled(&node, 30);
        node.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_timeline_shows_a_room_at_every_index() {
    let place = Place::new();
    let nodes = place.filled(3).await;
    let node = &nodes[0];
    let mut said = Vec::new();
    let start = node.state().index().0;
    for word in ["one", "two", "three"] {
        perform(node, "a", say(word)).await.unwrap();
        said.push((node.in_room(&room("a")).unwrap().log(1)[0].index, word));
        put_to_sleep(node, "a").await;
        node.compact().await.unwrap();
    }
    let mut timeline = node.timeline();
    let mut words_at =
        |moment: &Moment| serde_json::from_str::<Value>(&timeline.state(moment).unwrap().json).unwrap()["words"].take();
    for index in (start..=node.state().index().0).map(Index) {
        let expected = Vec::from_iter(said.iter().filter(|(at, _)| *at <= index).map(|(_, word)| *word));
        assert_eq!(words_at(&Moment::new(Some(index), Some("a"))), json!(expected), "at {index}");
    }
    let mut edited = Moment::new(None, Some("a"));
    edited.what_if.push(Edit { index: said[1].0, action: None });
    assert_eq!(words_at(&edited), json!(["one", "three"]));
    assert!(timeline.state(&Moment::new(None, None)).unwrap_err().to_string().contains("name a room"));
    let mut whole = DiffQuery::default();
    whole.from.index = Some(Index(start));
    assert!(timeline.diff(&whole).is_err());
    let listed = timeline.agendas(&AgendaQuery::default()).unwrap().agendas;
    assert_eq!(Vec::from_iter(listed.iter().map(|it| it.asleep)), [true, true, true, true, false, false]);
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn sleeping_and_awake_rooms_are_found_by_timer_and_name() {
    let place = Place::new();
    let nodes = place.filled(3).await;
    let node = &nodes[0];
    let set_alarm = async |name: &str, days: u64| {
        perform(node, name, Method::Alarm(Duration::from_secs(days * 86_400), "up".into())).await.unwrap();
    };
    for (name, days) in [("shop-Anna", 4), ("shop-bo", 1), ("team-joanna", 3)] {
        set_alarm(name, days).await;
        put_to_sleep(node, name).await;
    }
    node.compact().await.unwrap();
    set_alarm("team-cy", 2).await;

    let mut timeline = node.timeline();
    let mut list = |query: Value| {
        let found = timeline.agendas(&serde_json::from_value(query).unwrap()).unwrap();
        json!([Vec::from_iter(found.agendas.into_iter().map(|agenda| agenda.room)), found.more, found.next])
    };
    assert_eq!(
        list(json!({"by_timer": true})),
        json!([["shop-bo", "team-cy", "team-joanna", "shop-Anna"], false, null])
    );
    assert_eq!(list(json!({"by_timer": true, "limit": 2})), json!([["shop-bo", "team-cy"], true, null]));
    assert_eq!(list(json!({"by_timer": true, "search": "anna"})), json!([["team-joanna", "shop-Anna"], false, null]));
    assert_eq!(list(json!({"search": "ANNA", "limit": 1})), json!([["shop-Anna"], true, "shop-Anna"]));
    assert_eq!(list(json!({"search": "ANNA", "after": "shop-Anna"})), json!([["team-joanna"], false, null]));
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_is_tried_on_all_sleeping_rooms_and_converts_each_once() {
    const ROOMS: u64 = 600;
    let program = |version| Program { version, ..Program::new(0, |sum: &mut u64, add: &u64| *sum += add) };
    let convert = |sum: u64| sum.checked_mul(10).filter(|_| sum != 555).expect("555 is refused");
    let place = Place::new();
    let open = async |at| place.builder(Rooms::new(program(1)), at).rooms_awake(2).open().await.unwrap();
    let old = [open(0).await, open(1).await, open(2).await];
    let name = |nth: u64| room(&format!("r{nth}"));
    for started in Vec::from_iter((0..ROOMS).map(|nth| old[0].perform(InRoom::new(&name(nth), nth)).start())) {
        started.await.unwrap();
    }
    eventually("the rooms sleep", || old[0].state().len() == 2).await;
    serving(&old).await;
    compact(&old).await;
    close(&old).await;

    let both = || Rooms::new(After::new(program(1), program(2), convert).unwrap());
    let open = async |at| place.builder(both(), at).rooms_awake(2).open().await.unwrap();
    let nodes = [open(0).await, open(1).await, open(2).await];
    serving(&nodes).await;
    wait_for_notice(&nodes[leading(&nodes)], "555 is refused").await;
    assert_eq!(nodes[0].container().version(), 1);
    nodes[0].perform(InRoom::new(&name(555), 1)).await.unwrap();
    nodes[0].upgrade(conflux::NewEdition::started_with()).await.unwrap();
    runs(&nodes[1], 2).await;
    nodes[1].perform(InRoom::new(&name(7), 1)).await.unwrap();
    nodes[0].transfer_leadership(None).await.unwrap();
    eventually("the sweep ends", || nodes.iter().all(|node| node.all_rooms().sweep.is_none())).await;
    sleep(Duration::from_secs(1)).await;
    close(&nodes).await;

    // The next release needs no earlier version.
    let node = place.builder(Rooms::new(program(2)), 0).rooms_awake(2).open().await.unwrap();
    for nth in 0..ROOMS {
        let expected = match nth {
            7 => 71,
            555 => 5560,
            nth => 10 * nth,
        };
        assert_eq!(node.state_with(&name(nth)).unwrap().get(&name(nth)), Some(&expected));
    }
    node.close().await;
}

mod full {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_backlog_of_effects_stops_only_the_timers_that_add_to_it() {
        let nodes = three(&MemoryChannel::new(), |builder| builder.rooms_awake(2)).await;
        fill(&nodes[0], 5).await;
        wait_for_notice(&nodes[0], "no data directory").await;
        let due = nodes[0].elapsed() + Duration::from_secs(65);
        perform(&nodes[0], "r2", Method::Alarm(due, "ring".into())).await.unwrap();
        put_to_sleep(&nodes[0], "r2").await;
        let until = due + Duration::from_secs(5);
        for nth in 0..140 {
            perform(&nodes[0], &format!("m{nth}"), Method::Send("mail".into(), json!(nth), Some(until))).await.unwrap();
        }
        let as_user =
            |name| nodes[0].perform(InRoom::new(&room(name), say("hello"))).caller(Caller::new("anna").unwrap());
        for name in ["m0", "r1", "new"] {
            as_user(name).timeout(Duration::from_secs(1)).await.unwrap();
        }
        eventually("a sleeping room's timer fires", || words(&nodes[0], "r2") == ["r2", "ring"]).await;
        assert!(nodes[0].elapsed() < until);
        eventually("the effects are given up", || nodes[0].state().len() == 2).await;

        // A room whose timer is rejected cannot sleep either.
        let due = nodes[0].elapsed() + Duration::from_secs(90);
        for name in (0..140).map(|nth| format!("t{nth}")) {
            perform(&nodes[0], &name, say("stubborn")).await.unwrap();
            perform(&nodes[0], &name, Method::Alarm(due, "ring".into())).await.unwrap();
        }
        sleep(Duration::from_secs(90)).await;
        wait_for_notice(&nodes[leading(&nodes)], "the timers of sleeping rooms must wait").await;
        assert!((128..=130).contains(&nodes[0].state().len()), "{}", nodes[0].state().len());
        as_user("r3").timeout(Duration::from_secs(1)).await.unwrap();
        assert_eq!(words(&nodes[0], "r3"), ["r3", "hello"]);
        close(&nodes).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_repair_under_load_bounds_the_log_and_copies_the_rooms_once() {
        const ROOMS_BYTES: usize = 6_000_000;
        for has_quorum_without_it in [true, false] {
            let place = Place::new();
            let open = async |at| {
                let batches_max = if at == 2 { 4 } else { 64 };
                place
                    .builder(Rooms::new(Table), at)
                    .rooms_awake(2)
                    .compaction(batches_max, 8 << 20)
                    .open()
                    .await
                    .unwrap()
            };
            let mut nodes = vec![open(0).await, open(1).await, open(2).await];
            for nth in 0..30 {
                perform(&nodes[0], &format!("large{nth}"), say(&"x".repeat(ROOMS_BYTES / 30))).await.unwrap();
            }
            fill(&nodes[0], 5).await;
            for _ in 0..2 {
                put_to_sleep(&nodes[0], "r4").await;
                serving(&nodes).await;
                compact(&nodes).await;
            }
            if leading(&nodes) == 2 {
                nodes[2].transfer_leadership(None).await.unwrap();
            }
            serving(&nodes).await;
            nodes[2].close().await;
            place.files[2].remove(Path::new(FILE)).unwrap();
            let copied = Arc::new(AtomicUsize::new(0));
            let counter = copied.clone();
            place.channel.tap(move |_, to, frame, fate| {
                let is_copy = &**to == "c" && fate.is_sending() && frame[frame.len() / 2..].starts_with(b"xxxxxxxx");
                counter.fetch_add(if is_copy { frame.len() } else { 0 }, Ordering::Relaxed);
            });
            for from in ["a", "b"] {
                place.channel.slow(from, "c", Duration::from_millis(200));
            }
            nodes[2] = open(2).await;
            let leader = leading(&nodes[..2]);
            // Otherwise the calls could leave it behind before its log is full.
            perform(&nodes[leader], "x", say("again")).await.unwrap();
            eventually("c accepts entries", || nodes[2].metrics().log.last == nodes[leader].metrics().log.last).await;

            let mut calls = 1;
            let mut longest_log = 0;
            while nodes[2].state_with(&room("large7")).is_err() {
                if longest_log >= 8 * 4 && !has_quorum_without_it {
                    nodes[1 - leader].close().await;
                }
                perform(&nodes[leader], "x", say("again")).await.unwrap();
                calls += 1;
                longest_log = longest_log.max(nodes[2].metrics().log.entries);
                assert!(calls < 1000, "the repair never ends");
                sleep(Duration::from_millis(20)).await;
            }
            assert!((8 * 4..64).contains(&longest_log), "{longest_log} entries after {calls} calls");
            assert_eq!(calls > 100, has_quorum_without_it, "{calls}");
            nodes[2].linearizable_index().await.unwrap();
            assert_eq!(words(&nodes[2], "x").len(), 2 + calls);
            assert_filled(&nodes[2], 5);
            assert!(
                (ROOMS_BYTES * 9 / 10..ROOMS_BYTES * 11 / 10).contains(&copied.load(Ordering::Relaxed)),
                "{copied:?}"
            );
            close(&nodes).await;
        }
    }
}
