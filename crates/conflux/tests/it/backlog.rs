//! Tests large numbers of effects, and effects that cannot run, with a container that lists only their changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use conflux::{Container, Context, EffectOutcome, Effects, MemoryChannel, Never, Node};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::sleep;

use crate::common::{close, leading, open_each, serving, wait_for_notice};

/// Counts the effects that it lists. A mail to "nobody" cannot be listed, and the outcome of one to "forever" is ignored.
#[derive(Clone, Default)]
struct Outbox(Arc<AtomicUsize>);

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Method {
    Queue(usize, String),
    QueueAs(String, String),
    Cancel(String),
    Sent(String, EffectOutcome),
}

impl Container for Outbox {
    type State = OrdMap<String, String>;
    type Method = Method;
    type Action = Method;
    type Rejection = Never;

    fn initial(&self) -> Self::State {
        OrdMap::new()
    }

    fn decide(&self, _: &Self::State, method: Method, _: &Context<'_>) -> Result<Option<Method>, Never> {
        Ok(Some(method))
    }

    fn reduce(&self, outbox: &mut Self::State, action: &Method, context: &Context<'_>) {
        match action {
            Method::Queue(count, to) => outbox.extend((0..*count).map(|_| (context.uuid(), to.clone()))),
            Method::QueueAs(id, to) => drop(outbox.insert(id.clone(), to.clone())),
            Method::Cancel(to) => {
                *outbox = outbox.iter().filter(|(_, it)| *it != to).map(|(id, to)| (id.clone(), to.clone())).collect()
            }
            Method::Sent(id, _) if outbox[id] == "forever" => {}
            Method::Sent(id, _) => drop(outbox.remove(id)),
        }
    }

    fn effects(&self, outbox: &Self::State, effects: &mut Effects<Method>) {
        if let Some(wanted) = effects.wanted() {
            let Some((id, to)) = outbox.get_key_value(wanted) else { return };
            return effects.add(id, "mail", to, Method::Sent);
        }
        let before = effects.since(outbox.clone()).unwrap_or_default();
        for change in before.diff(outbox) {
            self.0.fetch_add(1, Ordering::Relaxed);
            match change {
                DiffItem::Add(id, to) | DiffItem::Update { new: (id, to), .. } => {
                    assert_ne!(to, "nobody", "a mail has no address");
                    effects.add(id, "mail", to, Method::Sent);
                }
                DiffItem::Remove(id, _) => effects.remove(id),
            }
        }
    }
}

async fn three(outbox: &Outbox) -> Vec<Node<Outbox>> {
    let channel = MemoryChannel::new();
    let send = |_| async {
        sleep(Duration::from_millis(10)).await;
        Ok(Value::Null)
    };
    let builder =
        |name: &str| Node::builder(outbox.clone(), name).cluster_size(3).channel(channel.clone()).effect("mail", send);
    let nodes = open_each(&["a", "b", "c"], builder).await;
    serving(&nodes).await;
    nodes
}

async fn until_open(node: &Node<Outbox>, most: usize) {
    let mut states = node.watch_state();
    let wait = async { while states.next().await.unwrap().len() > most {} };
    tokio::time::timeout(Duration::from_secs(120), wait).await.expect("the backlog drains");
}

/// Returns the numbers of open and stuck effects.
fn counts(node: &Node<Outbox>) -> (usize, usize) {
    node.metrics().effects.iter().fold((0, 0), |(open, stuck), kind| (open + kind.open, stuck + kind.stuck))
}

#[tokio::test(start_paused = true)]
async fn a_backlog_drains_across_an_election_at_the_cost_of_its_changes() {
    let outbox = Outbox::default();
    let nodes = three(&outbox).await;
    for _ in 0..2 {
        outbox.0.store(0, Ordering::Relaxed);
        nodes[0].perform(Method::Queue(3000, "anna".into())).await.unwrap();
        until_open(&nodes[0], 2000).await;
        nodes[leading(&nodes)].transfer_leadership(None).await.unwrap();
        until_open(&nodes[0], 0).await;
        // Each effect is added and removed once, and the new leader lists those that are left.
        assert!(outbox.0.load(Ordering::Relaxed) <= 2 * 3000 + 2000);
        assert!(nodes.iter().all(|node| counts(node) == (0, 0)));
    }
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn an_effect_that_cannot_proceed_is_counted_and_stuck_alone() {
    let nodes = three(&Outbox::default()).await;
    let leader = &nodes[leading(&nodes)];
    for (method, to, why) in [
        (Method::QueueAs("7".into(), "ben".into()), "ben", "the id \"7\" of an effect is not a UUID"),
        (Method::Queue(1, "forever".into()), "forever", "had no effect, and is retried later"),
    ] {
        leader.perform(method).await.unwrap();
        leader.perform(Method::Queue(100, "anna".into())).await.unwrap();
        until_open(leader, 1).await;
        wait_for_notice(leader, why).await;
        assert_eq!(counts(leader), (1, 1));
        leader.perform(Method::Cancel(to.into())).await.unwrap();
        sleep(Duration::from_secs(1)).await;
        assert_eq!((counts(leader), leader.status().notice), ((0, 0), None));
    }
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_list_that_cannot_be_read_counts_as_stuck_until_it_can() {
    let nodes = three(&Outbox::default()).await;
    let leader = &nodes[leading(&nodes)];
    leader.perform(Method::Queue(1, "nobody".into())).await.unwrap();
    leader.perform(Method::Queue(5, "anna".into())).await.unwrap();
    wait_for_notice(leader, "a mail has no address").await;
    assert_eq!(counts(leader), (1, 1));
    leader.perform(Method::Cancel("nobody".into())).await.unwrap();
    until_open(leader, 0).await;
    assert_eq!(counts(leader), (0, 0));
    close(&nodes).await;
}
