//! Tests full and rolling restarts with a program that changed without changing its `version()`.

use std::time::Duration;

use conflux::{Container, MemoryChannel, MemoryDisk, Node, OpenError, Recovery, Status};
use serde::{Deserialize, Serialize};

use crate::common::{Program, close, serving};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// A program with these variants, and these fields behind the list of what was done.
macro_rules! program {
    ($module:ident { $($variant:ident),+ } $field:ident, $more:expr) => {
        mod $module {
            use super::*;

            #[derive(Clone, Copy, Debug, Serialize, Deserialize)]
            pub(crate) enum Act {
                $($variant),+
            }

            #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
            pub(crate) struct State {
                pub(crate) done: Vec<String>,
                #[serde(default)]
                pub(crate) $field: u64,
            }

            pub(crate) fn program() -> Program<State, Act> {
                Program::new(State::default(), |state, act| {
                    state.done.push(format!("{act:?}"));
                    state.$field += $more;
                })
            }
        }
    };
}

program!(old { Add, Take } unused, 0);
program!(counts { Add, Take } count, 1);
program!(clears { Add, Take, Clear } unused, 0);
program!(adds { Add } unused, 0);

struct Machines {
    channel: MemoryChannel,
    disks: [MemoryDisk; 3],
}

impl Machines {
    fn new() -> Machines {
        Machines { channel: MemoryChannel::new(), disks: [(); 3].map(|()| MemoryDisk::new()) }
    }

    async fn start<C: Container>(&self, program: C, at: usize) -> Result<Node<C>, OpenError> {
        let builder = Node::builder(program, NAMES[at]).founders(NAMES).channel(self.channel.clone());
        builder.disk(self.disks[at].clone()).default_deadline(Duration::from_secs(30)).open().await
    }

    async fn start_all<C: Container>(&self, program: impl Fn() -> C) -> Vec<Node<C>> {
        let mut nodes = Vec::new();
        for at in 0..NAMES.len() {
            nodes.push(self.start(program(), at).await.expect("it goes on from its disk"));
        }
        nodes
    }
}

async fn until<C: Container>(node: &Node<C>, what: &str, is: impl Fn(&Status) -> bool) {
    let mut watch = node.watch_status();
    let found = tokio::time::timeout(Duration::from_secs(60), watch.find(|status| is(status).then_some(()))).await;
    found.unwrap_or_else(|_| panic!("{} until {what}: {:?}", node.id(), node.status())).expect("it is open");
}

fn mentions(status: &Status, what: &[&str]) -> bool {
    status.notice.as_ref().is_some_and(|notice| what.iter().all(|what| notice.contains(what)))
}

/// Each node's snapshot is of another place, so the new reducer counts another part of the past on each.
#[tokio::test(start_paused = true)]
async fn nodes_restarted_with_a_new_field_agree() {
    let machines = Machines::new();
    let nodes = machines.start_all(old::program).await;
    for (nth, node) in nodes.iter().enumerate() {
        for _ in 0..=nth {
            node.perform(old::Act::Add).await.expect("they serve");
        }
        node.compact().await.expect("it is written");
    }
    nodes[0].perform(old::Act::Take).await.expect("they serve");
    close(nodes).await;

    let nodes = machines.start_all(counts::program).await;
    for node in &nodes {
        // Nobody calls: they compare by themselves.
        until(node, "they agree", |status| status.agreed.is_some() && !status.is_mending).await;
    }
    nodes[1].perform(counts::Act::Add).await.expect("they serve");
    let first = nodes[0].linearizable_state().await.expect("they serve");
    assert_eq!(first.done, ["Add", "Add", "Add", "Add", "Add", "Add", "Take", "Add"]);
    for node in &nodes {
        assert_eq!(*node.linearizable_state().await.expect("they serve"), *first, "{}", node.id());
        assert_eq!((node.status().stopped, node.status().parted), (None, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_is_refused_until_most_run_the_new_program() {
    let machines = Machines::new();
    let mut nodes = machines.start_all(old::program).await;
    nodes[0].perform(old::Act::Add).await.expect("they serve");
    nodes[0].compact().await.expect("it is written");

    // The first one is refused: both sides say what differs, and the others serve.
    nodes.pop().expect("there are three").close().await;
    let c = machines.start(counts::program(), 2).await.expect("it opens, and waits");
    until(&c, "it says why", |status| mentions(status, &["c has the state field `count`", "restart"])).await;
    until(&nodes[0], "it says why", |status| mentions(status, &["refused c", "`count`"])).await;
    nodes[1].perform(old::Act::Add).await.expect("the former program serves");
    // The new reducer will count another part of the past on each node.
    nodes[1].compact().await.expect("it is written");
    let early = c.perform(counts::Act::Add).timeout(Duration::from_secs(2)).await.expect_err("it is refused");
    assert!(early.to_string().contains("`count`"), "{early}");
    assert_eq!(c.status().stopped, None);

    // The way back: the former program goes on there.
    c.close().await;
    nodes.push(machines.start(old::program(), 2).await.expect("its data were kept"));
    nodes[2].perform(old::Act::Add).await.expect("all three serve");
    nodes.pop().expect("there are three").close().await;

    // The way on: the second one makes the new program that of most, and it goes on with all that was done.
    let c = machines.start(counts::program(), 2).await.expect("it opens, and waits");
    nodes.pop().expect("there are two").close().await;
    let b = machines.start(counts::program(), 1).await.expect("it opens");
    c.perform(counts::Act::Take).await.expect("the new program serves");
    assert_eq!(b.linearizable_state().await.expect("it serves").done, ["Add", "Add", "Add", "Take"]);
    let a = nodes.pop().expect("there is one");
    until(&a, "it says why", |status| mentions(status, &["refused", "`count`"])).await;
    a.close().await;
    let a = machines.start(counts::program(), 0).await.expect("it opens");
    a.perform(counts::Act::Add).await.expect("all three serve");
    for node in [&a, &b, &c] {
        until(node, "they agree", |status| status.agreed.is_some() && !status.is_mending && status.notice.is_none())
            .await;
    }
    let state = a.linearizable_state().await.expect("it serves");
    assert_eq!(state.done, ["Add", "Add", "Add", "Take", "Add"]);
    for node in [&b, &c] {
        assert_eq!(*node.linearizable_state().await.expect("they serve"), *state, "{}", node.id());
        assert_eq!(node.status().stopped, None);
    }
}

/// Its leader is the one it could not work with a moment ago, and nothing else tells it that this is over.
#[tokio::test(start_paused = true)]
async fn the_first_updated_node_serves_without_earlier_calls() {
    for _ in 0..6 {
        let machines = Machines::new();
        let mut nodes = machines.start_all(old::program).await;
        nodes[0].perform(old::Act::Add).await.expect("they serve");
        nodes.pop().expect("there are three").close().await;
        let c = machines.start(counts::program(), 2).await.expect("it opens, and waits");
        until(&c, "it says why", |status| mentions(status, &["`count`"])).await;
        nodes.pop().expect("there are two").close().await;
        let b = machines.start(counts::program(), 1).await.expect("it opens");
        b.perform(counts::Act::Add).await.expect("the new program serves");
        nodes.pop().expect("there is one").close().await;
        let a = machines.start(counts::program(), 0).await.expect("it opens");
        for node in [&a, &b, &c] {
            until(node, "all is well", |status| status.leader.is_some() && status.notice.is_none()).await;
        }
        c.perform(counts::Act::Add).timeout(Duration::from_secs(3)).await.expect("it serves");
    }
}

/// The issue that this is for: the new program led, and committed what both others could not read, for good.
#[tokio::test(start_paused = true)]
async fn a_new_variant_never_reaches_older_nodes() {
    let machines = Machines::new();
    let mut nodes = machines.start_all(old::program).await;
    nodes[0].perform(old::Act::Add).await.expect("they serve");
    nodes.pop().expect("there are three").close().await;
    let c = machines.start(clears::program(), 2).await.expect("it opens, and waits");
    until(&c, "it says why", |status| mentions(status, &["c has the action variant `Clear`, which "])).await;
    nodes[0].transfer_leadership(Some("c")).await.expect_err("it cannot lead");
    c.perform(clears::Act::Clear).timeout(Duration::from_secs(2)).await.expect_err("it is refused");
    nodes[1].perform(old::Act::Take).await.expect("the others serve");
    for node in &nodes {
        assert_eq!(node.linearizable_state().await.expect("they serve").done, ["Add", "Take"]);
        assert_eq!(node.status().stopped, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_program_that_cannot_read_the_log_fails_to_open() {
    let machines = Machines::new();
    let nodes = machines.start_all(old::program).await;
    nodes[0].perform(old::Act::Take).await.expect("they serve");
    serving(&nodes).await;
    close(nodes).await;
    for at in 0..NAMES.len() {
        match machines.start(adds::program(), at).await {
            Err(error) => assert!(error.to_string().contains("`Take`"), "{error}"),
            Ok(node) => panic!("{:?}", node.status()),
        }
    }
    let nodes = machines.start_all(old::program).await;
    nodes[0].perform(old::Act::Add).await.expect("nothing was lost");
}

/// Version 2, whose new field follows from what was done.
fn sums() -> Program<counts::State, counts::Act> {
    let migrate = |from_version: u32, state: &mut counts::State| {
        assert_eq!((from_version, state.count), (1, 0));
        state.count = state.done.len() as u64;
    };
    Program { version: 2, migrate, ..counts::program() }
}

/// The issue that this is for: what was done before the last snapshot was missing in the count.
#[tokio::test(start_paused = true)]
async fn a_new_version_fills_its_new_field_once() {
    let machines = Machines::new();
    let nodes = machines.start_all(old::program).await;
    for _ in 0..3 {
        nodes[0].perform(old::Act::Add).await.expect("they serve");
    }
    nodes[0].compact().await.expect("it is written");
    let backup = nodes[0].backup().await.expect("they serve");
    nodes[0].perform(old::Act::Take).await.expect("they serve");
    close(nodes).await;
    let recovery = Recovery::new(sums(), "a").changed(true);
    let disk = &machines.disks[0];
    let preview = recovery.preview(disk).expect("it can go on");
    assert_eq!((preview.state().count, preview.ignored()), (4, &[][..]));
    recovery.recover(disk).expect("it can go on");
    let a = Node::builder(sums(), "a").cluster_size(1).channel(MemoryChannel::new()).disk(disk.clone());
    let a = a.open().await.expect("it opens");
    a.perform(counts::Act::Add).await.expect("it serves alone");
    assert_eq!((a.state().done.len(), a.state().count), (5, 5));

    let disk = MemoryDisk::new();
    recovery.restore(&disk, &backup).expect("it can go on");
    let again = Recovery::new(sums(), "a").changed(true).preview(&disk).expect("it is its own");
    assert_eq!(again.state().count, 3);
}
