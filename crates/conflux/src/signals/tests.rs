use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::{NodeName, Random, RoomName};
use serde_json::Value;
use tokio::time::advance;

use super::message::SignalChange;
use super::values::Room;
use super::*;
use crate::message::Message;

const TICK: Duration = Duration::from_millis(20);

/// Three boards, and the messages between them.
struct Net {
    boards: Vec<Arc<Board>>,
    in_flight: Vec<(usize, usize, SignalMessage)>,
}

fn name(node: usize) -> NodeName {
    node.to_string().into()
}

fn room(nth: u64) -> Room {
    RoomName::new(&format!("r{nth}")).ok()
}

impl Net {
    fn new() -> Net {
        let board = |start| Arc::new(Board::new(start, Box::new(|_, name| name == "n")));
        Net { boards: (1..=3).map(board).collect(), in_flight: Vec::new() }
    }

    async fn flush(&mut self) {
        advance(TICK).await;
        for (from, board) in self.boards.iter().enumerate() {
            board.flush(&Vec::from_iter((0..3).filter(|to| *to != from).map(name)), |to, message| {
                let message = SignalMessage::decode(&message.encode()).unwrap();
                self.in_flight.push((from, to.parse().unwrap(), message));
            });
        }
    }

    async fn run(&mut self, time: Duration) {
        for _ in 0..time.as_millis() / TICK.as_millis() {
            self.flush().await;
            for (from, to, message) in self.in_flight.drain(..) {
                self.boards[to].receive(&name(from), message);
            }
        }
    }

    /// Returns the values in a room at a node, by caller.
    fn seen(&self, node: usize, room: &Room) -> BTreeMap<String, u64> {
        let items: BTreeMap<String, Value> = serde_json::from_str(&self.boards[node].values(room, "n").json()).unwrap();
        items.values().map(|item| (item["caller"].as_str().unwrap().into(), item["value"].as_u64().unwrap())).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn boards_match_a_model_after_loss_and_reordering() {
    for seed in 0..30 {
        let mut net = Net::new();
        let mut random = Random::new(seed);
        let mut pages = BTreeMap::new();
        let mut watched = [[false; 3]; 3];
        let mut model = BTreeMap::new();
        let mut highest = BTreeMap::new();
        for count in 1..600 {
            let node = random.below(3) as usize;
            let nth = random.below(3);
            let page = random.below(6);
            match random.below(10) {
                0 => {
                    watched[node][nth as usize] ^= true;
                    net.boards[node].watch(room(nth), watched[node][nth as usize]);
                }
                1 => {
                    if let Some((caller, _)) = pages.remove(&page) {
                        model.retain(|(_, its), _| *its != caller);
                    }
                }
                _ => {
                    let caller = format!("u{count}");
                    let new = || (caller.clone(), Publisher::new(net.boards[node].clone(), Some(&caller)));
                    let (caller, publisher) = pages.entry(page).or_insert_with(new);
                    publisher.send(room(nth).as_ref(), "n", &count.to_string(), SIGNAL_LIFE_MAX).unwrap();
                    model.insert((nth, caller.clone()), count);
                }
            }
            net.flush().await;
            while random.below(5) > 0 && !net.in_flight.is_empty() {
                let at = random.below(net.in_flight.len() as u64) as usize;
                let (from, to, message) =
                    if random.below(10) == 0 { net.in_flight[at].clone() } else { net.in_flight.remove(at) };
                if random.below(5) > 0 {
                    net.boards[to].receive(&name(from), message);
                }
            }
            for (caller, value) in net.seen(node, &room(nth)) {
                assert!(highest.insert((node, nth, caller), value) <= Some(value), "seed {seed}: a value went back");
            }
        }
        net.run(Duration::from_secs(5)).await;
        for (node, nth) in (0..9).map(|it| (it / 3, it % 3)).filter(|(node, nth)| watched[*node][*nth]) {
            let wanted = model.iter().filter(|((its, _), _)| *its == nth as u64);
            let wanted = BTreeMap::from_iter(wanted.map(|((_, caller), value)| (caller.clone(), *value)));
            assert_eq!(net.seen(node, &room(nth as u64)), wanted, "seed {seed}, node {node}, room {nth}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn values_cross_only_to_subscribers_and_end_with_their_node() {
    let mut net = Net::new();
    net.flush().await;
    assert_eq!(net.in_flight, [], "an idle node sends nothing");
    net.boards[1].watch(room(0), true);
    net.run(Duration::from_secs(1)).await;
    let page = Publisher::new(net.boards[0].clone(), Some("anna"));
    page.send(room(0).as_ref(), "n", "7", SIGNAL_LIFE_MAX).unwrap();
    net.flush().await;
    let has_value = |message: &SignalMessage| message.changes.iter().any(|it| matches!(it, SignalChange::Value { .. }));
    assert_eq!(Vec::from_iter(net.in_flight.iter().filter(|it| has_value(&it.2)).map(|it| it.1)), [1]);
    net.run(Duration::from_secs(10)).await;
    assert_eq!(net.seen(1, &room(0)), [("anna".into(), 7)].into());
    for _ in 0..200 {
        net.flush().await;
    }
    assert_eq!(net.seen(1, &room(0)), BTreeMap::new());
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_confirms_nothing_gets_one_window() {
    let mut net = Net::new();
    net.boards[1].watch(room(0), true);
    net.run(Duration::from_secs(1)).await;
    let publisher = Publisher::new(net.boards[0].clone(), None);
    for count in 0..100 {
        publisher.publish(room(0).as_ref(), "n", &format!("{count:10000}"), SIGNAL_LIFE).unwrap();
        net.flush().await;
    }
    let bytes: usize = net.in_flight.iter().map(|(.., message)| message.encode().len()).sum();
    assert!((30_000..45_000).contains(&bytes), "{bytes}");
    net.run(Duration::from_secs(1)).await;
    assert!(net.boards[1].values(&room(0), "n").json().contains(" 99\""));
}

#[tokio::test(start_paused = true)]
async fn limits_refuse_a_signal_and_its_time_ends_it() {
    let mut net = Net::new();
    let page = Publisher::new(net.boards[0].clone(), Some("anna"));
    let send = |nth, json: &str| page.send(room(nth).as_ref(), "n", json, SIGNAL_LIFE).map_err(|it| it.to_string());
    assert!(send(0, &"1".repeat(5000)).unwrap_err().contains("at most 4096"));
    for nth in 0..64 {
        send(nth, "1").unwrap();
    }
    assert!(send(64, "1").unwrap_err().contains("at most 64 signals"));
    assert!(page.publish(None, "other", &1, SIGNAL_LIFE).unwrap_err().to_string().contains("no signal"));
    net.run(SIGNAL_LIFE + Duration::from_millis(300)).await;
    assert_eq!(net.boards[0].own_values(10), []);
    send(64, "1").unwrap();
}

#[tokio::test(start_paused = true)]
async fn one_address_cannot_take_the_memory_for_signals() {
    let mut net = Net::new();
    let board = net.boards[0].clone();
    let page = |address| Publisher::new(board.clone(), Some("anna")).at_address(address);
    let send = |page: &Publisher, nth| page.send(room(nth).as_ref(), "n", &"1".repeat(4000), SIGNAL_LIFE).is_ok();
    let greedy = Vec::from_iter((0..1000).map(|_| page(1)));
    let sent = greedy.iter().zip(0..).filter(|(page, nth)| send(page, *nth)).count();
    assert!((450..525).contains(&sent), "{sent} values of 4 KB");
    assert!(send(&page(2), 1000));
    net.run(SIGNAL_LIFE + Duration::from_millis(300)).await;
    assert!(send(&greedy[999], 999));
}

#[tokio::test(start_paused = true)]
async fn the_value_of_a_later_leaders_attempt_comes_last() {
    for (earlier, later) in [(0, 1), (1, 0)] {
        let mut net = Net::new();
        net.boards[2].watch(room(0), true);
        let attempts = [(earlier, 7), (later, 8)].map(|(node, term)| {
            let attempt = Publisher::of_attempt(net.boards[node].clone(), term);
            attempt.send(room(0).as_ref(), "n", &term.to_string(), SIGNAL_LIFE_MAX).unwrap();
            attempt
        });
        net.run(Duration::from_secs(3)).await;
        let values = net.boards[2].values(&room(0), "n");
        let json = values.json();
        let [first, second] = [7, 8].map(|term| json.find(&format!("\"value\":{term}")).unwrap());
        assert!(first < second, "{json}");
        drop(attempts);
    }
}
