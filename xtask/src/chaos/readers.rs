//! Clients that read and subscribe, and record what they see.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::client::{Event, Events, Reply};
use super::random::Random;
use super::record::{Entry, Read, ReadKind, Received, State};
use super::world::{Slot, World};

/// The timeout for reads. A linearizable read waits while there is no leader.
const READ_PATIENCE: Duration = Duration::from_secs(4);

/// How long a subscriber waits for data before it switches nodes.
const SILENCE: Duration = Duration::from_secs(2);

/// How long a subscriber may take to receive the last action after all faults are healed.
const LAST_PATIENCE: Duration = Duration::from_secs(30);

/// Reads from random nodes until the run is over. Also returns descriptions of malformed answers.
pub(super) fn read(world: &Arc<World>, number: usize) -> (Vec<Read>, Vec<String>) {
    let mut random = Random::new(world.seed, 200 + number as u64);
    let mut reads = Vec::new();
    let mut odd = Vec::new();
    while !world.is_over() {
        let kind = *random.pick(&[
            ReadKind::Committed,
            ReadKind::Committed,
            ReadKind::Committed,
            ReadKind::Linearizable,
            ReadKind::Linearizable,
            ReadKind::Provisional,
        ]);
        match read_once(world, world.any(&mut random), kind) {
            Ok(read) => reads.extend(read),
            Err(why) => odd.push(why),
        }
        world.sleep(Duration::from_millis(random.below(100)));
    }
    (reads, odd)
}

fn read_once(world: &World, slot: &Slot, kind: ReadKind) -> Result<Option<Read>, String> {
    let path = match kind {
        ReadKind::Committed => "/state?linearizable=false",
        ReadKind::Linearizable => "/state?linearizable=true",
        ReadKind::Provisional => "/provisional",
    };
    let life = slot.life();
    let reported_by_node = slot.floor(life);
    let reported_by_any = world.reported();
    let Ok(Reply { status, body }) = slot.client.get(path, READ_PATIENCE) else { return Ok(None) };
    match status {
        200 => {}
        // The node found no leader in time, or is overloaded.
        503 => return Ok(None),
        _ => return Err(format!("{}: GET {path} answered {status}: {body}", slot.name)),
    }
    let state = State::parse(&body).map_err(|why| format!("{}: GET {path}: {why}", slot.name))?;
    let by = slot.same(life);
    if kind != ReadKind::Provisional {
        if by.is_some() {
            slot.raise(life, state.index);
        }
        world.record_reported(state.index);
    }
    let sum = state.sum();
    let committed = if kind == ReadKind::Provisional { state.sum_to(reported_by_node) } else { None };
    let node = slot.name.clone();
    let index = state.index;
    Ok(Some(Read { life: by, node, kind, index, sum, committed, reported_by_node, reported_by_any }))
}

/// Follows the log to its end on random nodes. Occasionally replaces the subscriber with one that starts at an earlier
/// index.
pub(super) fn listen(world: &Arc<World>, number: usize) -> Vec<Vec<Received>> {
    let mut listener = Listener { last: 0, id: "0".to_owned(), received: Vec::new() };
    let mut earlier = Vec::new();
    let mut random = Random::new(world.seed, 300 + number as u64);
    let mut patience: Option<Instant> = None;
    while !listener.is_done(world) {
        if world.end().is_some() && Instant::now() > *patience.get_or_insert_with(|| Instant::now() + LAST_PATIENCE) {
            break;
        }
        let slot = world.any(&mut random);
        let Ok(mut events) = slot.client.subscribe(&listener.id, SILENCE) else {
            world.sleep(Duration::from_millis(50));
            continue;
        };
        listener.received.push(Received::Began { node: slot.name.clone(), after: listener.last });
        // Switch nodes eventually, even without faults.
        let until = Instant::now() + Duration::from_millis(random.within(500..15_000));
        while !listener.is_done(world) && Instant::now() < until && listener.receive(&mut events) {}
        // The history's name is only known after the first event.
        let history = listener.id.rsplit_once('-').map(|(history, _)| history.to_owned());
        if let Some(history) = history.filter(|_| world.end().is_none() && random.chance(10)) {
            listener.received.push(Received::Left);
            earlier.push(listener.received);
            let last = random.below(world.reported().max(1));
            listener = Listener { last, id: format!("{history}-{last}"), received: Vec::new() };
        }
    }
    earlier.push(listener.received);
    earlier
}

struct Listener {
    last: u64,
    /// The id of the last event.
    id: String,
    received: Vec<Received>,
}

impl Listener {
    fn is_done(&self, world: &World) -> bool {
        world.is_interrupted() || world.end().is_some_and(|end| self.last >= end)
    }

    /// Receives one event. Returns `false` if the connection has ended or the event is invalid.
    fn receive(&mut self, events: &mut Events) -> bool {
        let Some(event) = events.next() else { return false };
        let received = parse(&event);
        if let Received::Change { index, .. } | Received::Reset { index, .. } = &received {
            self.last = *index;
            self.id = event.id;
        }
        let should_continue = !matches!(received, Received::Odd(_));
        self.received.push(received);
        should_continue
    }
}

fn parse(event: &Event) -> Received {
    let odd = |why: &str| Received::Odd(format!("{why}: {event:?}"));
    let Ok(data) = serde_json::from_str::<Value>(&event.data) else { return odd("invalid JSON") };
    let Some(index) = data["index"].as_u64() else { return odd("no index") };
    // A run never restores a backup, so the generation is always 0.
    let of_this = event
        .id
        .rsplit_once('-')
        .is_some_and(|(history, place)| history.ends_with(".0") && *place == index.to_string());
    if !of_this {
        return odd("the id does not match the index");
    }
    match &*event.kind {
        "change" => Entry::of_action(&data["action"])
            .map_or_else(|| odd("not an action of ledger.js"), |entry| Received::Change { index, entry }),
        "reset" => {
            State::parse(&data).map_or_else(|why| odd(&why), |state| Received::Reset { index, sum: state.sum() })
        }
        _ => odd("an unknown kind"),
    }
}

/// Data collected from the nodes' status reports.
#[derive(Default)]
pub(super) struct Watched {
    pub(super) leaders: BTreeSet<(u64, String)>,
    pub(super) divergences: BTreeMap<String, u64>,
    pub(super) agreed: u64,
}

/// Polls the status of each member until the run is over.
pub(super) fn watch_statuses(world: &World) -> Watched {
    let mut watched = Watched::default();
    while !world.is_over() {
        for at in world.members() {
            let Some(status) = world.slots[at].client.status() else { continue };
            if let (Some(term), Some(leader)) = (status["term"].as_u64(), status["leader"].as_str()) {
                watched.leaders.insert((term, leader.to_owned()));
            }
            let divergences = watched.divergences.entry(world.slots[at].name.clone()).or_default();
            *divergences = status["parted"].as_u64().unwrap_or(0).max(*divergences);
            watched.agreed = status["agreed"].as_u64().unwrap_or(0).max(watched.agreed);
        }
        world.sleep(Duration::from_millis(200));
    }
    watched
}
