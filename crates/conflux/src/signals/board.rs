//! The current signals on one node.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use conflux_core::runtime::ViewValue;
use conflux_core::{NodeName, RoomName};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::signals::message::{SignalChange, SignalMessage};
use crate::signals::pace::SignalRate;
use crate::signals::peer::{SignalPeer, UnsentChange};
use crate::signals::values::{Room, SenderId, SignalKey, Values};

/// The maximum size of the values of this node's senders: in total, from one network address, and of one signal in one room.
const NODE_BYTES_MAX: usize = 64 << 20;
const ADDRESS_BYTES_MAX: usize = 2 << 20;
const SIGNAL_BYTES_MAX: usize = 256 << 10;

/// A value counts as this many bytes more, for its key.
const OVERHEAD_BYTES: usize = 128;

/// Values and silent nodes are checked for their end this often.
const SWEEP_PAUSE: Duration = Duration::from_millis(250);

/// Returns whether the container declares a signal for a room.
pub(crate) type HasSignal = Box<dyn Fn(Option<&RoomName>, &str) -> bool + Send + Sync>;

/// The current signals on one node.
pub struct Board {
    /// Identifies this run of the node.
    start: u64,
    last_sender: AtomicU64,
    pub(super) has_signal: HasSignal,
    state: Mutex<BoardState>,
    /// Notified when [`flush`](Self::flush) has work.
    pub(crate) changed: Notify,
    /// Notified when a value for another node should not wait for the end of a pause.
    pub(crate) hurry: Notify,
}

struct Held {
    /// The JSON of the sender's id, the caller and the value.
    item: Arc<str>,
    expires: Instant,
    /// The hash of the network address that pays for the value on this node, or 0.
    source: u64,
}

/// The values of all signals, and the exchange of them with other nodes.
#[derive(Default)]
struct BoardState {
    values: BTreeMap<SignalKey, Held>,
    /// The number and the cost of the values of this node's senders.
    own_count: usize,
    own_bytes: usize,
    bytes_by_source: BTreeMap<u64, usize>,
    /// The number of subscriptions in each room.
    watched: BTreeMap<Room, usize>,
    /// The crowded, watched rooms whose values have changed since the last flush.
    changed: BTreeSet<Room>,
    pace: SignalRate,
    /// Set by a change that another node should get at once.
    is_urgent: bool,
    listeners: Vec<Weak<Listener>>,
    peers: BTreeMap<NodeName, SignalPeer>,
    swept_at: Option<Instant>,
}

/// Collects the rooms whose signals have changed.
#[derive(Default)]
pub(crate) struct Listener {
    rooms: Mutex<BTreeSet<Room>>,
    changed: Notify,
}

impl Listener {
    /// Waits for changes, and returns their rooms. Safe to cancel.
    pub(crate) async fn changed(&self) -> BTreeSet<Room> {
        self.changed.notified().await;
        std::mem::take(&mut *lock(&self.rooms))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn cost(item: &str) -> usize {
    item.len() + OVERHEAD_BYTES
}

impl BoardState {
    fn in_room<'a>(&'a self, room: &'a Room) -> impl Iterator<Item = (&'a SignalKey, &'a Held)> {
        self.values.range(SignalKey::first(room, "")..).take_while(move |(key, _)| key.room == *room)
    }

    fn of_signal<'a>(&'a self, room: &'a Room, name: &'a str) -> impl Iterator<Item = (&'a SignalKey, &'a Held)> {
        self.values
            .range(SignalKey::first(room, name)..)
            .take_while(move |(key, _)| key.room == *room && key.name == name)
    }

    /// Sets or removes a value. `own` identifies this node's run.
    fn put(&mut self, key: SignalKey, held: Option<Held>, own: u64) {
        let size = |held: Option<&Held>| held.map_or((0, 0), |held| (1, cost(&held.item)));
        let added = size(held.as_ref());
        if let Some(held) = held.as_ref().filter(|held| held.source != 0) {
            *self.bytes_by_source.entry(held.source).or_default() += added.1;
        }
        let before = match held {
            Some(held) => self.values.insert(key.clone(), held),
            None => self.values.remove(&key),
        };
        if added.0 == 0 && before.is_none() {
            return;
        }
        if let Some(before) = &before
            && let Entry::Occupied(mut bytes) = self.bytes_by_source.entry(before.source)
        {
            *bytes.get_mut() -= cost(&before.item);
            if *bytes.get() == 0 {
                bytes.remove();
            }
        }
        let is_crowded = self.pace.is_crowded(&key.room, Instant::now());
        if key.sender.start == own {
            let removed = size(before.as_ref());
            self.own_count = self.own_count + added.0 - removed.0;
            self.own_bytes = self.own_bytes + added.1 - removed.1;
            for peer in self.peers.values_mut().filter(|peer| peer.watches(&key.room)) {
                peer.push(UnsentChange::Value(key.clone()));
                self.is_urgent |= !is_crowded;
            }
        }
        match self.watched.contains_key(&key.room) {
            true if is_crowded => drop(self.changed.insert(key.room)),
            true => self.notify(&[key.room]),
            false => {}
        }
    }

    fn notify(&self, rooms: &[Room]) {
        for listener in self.listeners.iter().filter(|_| !rooms.is_empty()).filter_map(Weak::upgrade) {
            lock(&listener.rooms).extend(rooms.iter().cloned());
            listener.changed.notify_one();
        }
    }

    /// Removes the values in `room` whose sender's run `is_removed` selects.
    fn clear(&mut self, room: &Room, is_removed: impl Fn(u64) -> bool, own: u64) {
        let keys = self.in_room(room).filter(|(key, _)| is_removed(key.sender.start)).map(|(key, _)| key.clone());
        for key in Vec::from_iter(keys) {
            self.put(key, None, own);
        }
    }

    /// Removes the values whose time is over, and those of nodes that are silent or no longer `members`.
    fn sweep(&mut self, members: &[NodeName], own: u64, now: Instant) {
        let runs = self.peers.iter_mut().flat_map(|(name, peer)| peer.end_runs(now, !members.contains(name)));
        let ended = Vec::from_iter(runs);
        self.peers.retain(|name, _| members.contains(name));
        let over = self.values.iter().filter(|(key, held)| held.expires <= now || ended.contains(&key.sender.start));
        for key in Vec::from_iter(over.map(|(key, _)| key.clone())) {
            self.put(key, None, own);
        }
    }

    /// Returns the next message for a peer, if one is needed.
    fn message_for(&self, peer: &mut SignalPeer, own: u64, now: Instant) -> Option<SignalMessage> {
        let mut message = peer.begin(own, self.watched.keys(), self.own_count, now);
        let mut bytes = 0;
        while let Some(unsent) = peer.pop(bytes) {
            let change = match unsent {
                UnsentChange::Subscription(room) if self.watched.contains_key(&room) => SignalChange::Watch(room),
                UnsentChange::Subscription(room) => SignalChange::Unwatch(room),
                UnsentChange::Values(room) | UnsentChange::Value(SignalKey { room, .. }) if !peer.watches(&room) => {
                    continue;
                }
                UnsentChange::Values(room) => {
                    let keys = self.in_room(&room).filter(|(key, _)| key.sender.start == own);
                    for (key, _) in keys {
                        peer.push(UnsentChange::Value(key.clone()));
                    }
                    SignalChange::Clear(room)
                }
                UnsentChange::Value(key) => {
                    let held = self.values.get(&key);
                    let (life, item) = held.map(|held| (held.expires - now, held.item.clone())).unwrap_or_default();
                    SignalChange::Value { room: key.room, name: key.name, sender: key.sender.number, life, item }
                }
            };
            bytes += change.bytes();
            message.changes.push(change);
        }
        peer.finish(&mut message, bytes, self.is_active(), now).then_some(message)
    }

    fn is_active(&self) -> bool {
        self.own_count > 0 || !self.watched.is_empty()
    }
}

impl Board {
    pub(crate) fn new(start: u64, has_signal: HasSignal) -> Board {
        let changed = Notify::new();
        let hurry = Notify::new();
        Board { start, last_sender: AtomicU64::new(0), has_signal, state: Mutex::default(), changed, hurry }
    }

    fn change<R>(&self, change: impl FnOnce(&mut BoardState) -> R) -> R {
        let mut state = lock(&self.state);
        let result = change(&mut state);
        let is_urgent = std::mem::take(&mut state.is_urgent);
        drop(state);
        self.changed.notify_one();
        if is_urgent {
            self.hurry.notify_one();
        }
        result
    }

    /// Counts a signal of one of this node's senders, before its check. Returns whether its room is crowded.
    pub(crate) fn count(&self, room: &Room) -> bool {
        let pace = &mut lock(&self.state).pace;
        let now = Instant::now();
        pace.count(room, now);
        pace.is_crowded(room, now)
    }

    pub(super) fn new_sender(&self) -> SenderId {
        SenderId { start: self.start, number: self.last_sender.fetch_add(1, Ordering::Relaxed) + 1 }
    }

    /// Sets the value of one of this node's senders. Returns `false`, and withdraws the value, if it does not fit.
    pub(super) fn set(&self, key: SignalKey, item: Arc<str>, source: u64, expires: Instant) -> bool {
        self.change(|state| {
            let before = state.values.get(&key).map_or(0, |held| cost(&held.item));
            let fits = cost(&item) <= before || {
                let own = state.of_signal(&key.room, &key.name).filter(|(key, _)| key.sender.start == self.start);
                let of_signal = own.map(|(_, held)| cost(&held.item)).sum::<usize>();
                let added = cost(&item) - before;
                let of_source = state.bytes_by_source.get(&source).copied().unwrap_or(0);
                of_signal + added <= SIGNAL_BYTES_MAX
                    && of_source + added <= ADDRESS_BYTES_MAX
                    && state.own_bytes + added <= NODE_BYTES_MAX
            };
            state.put(key, fits.then_some(Held { item, expires, source }), self.start);
            fits
        })
    }

    /// Withdraws a value, at once or after at most `delay`.
    pub(super) fn withdraw(&self, key: SignalKey, delay: Duration) {
        self.change(|state| {
            let held = state.values.get(&key).filter(|_| !delay.is_zero());
            let held =
                held.map(|it| Held { item: it.item.clone(), expires: it.expires.min(Instant::now() + delay), ..*it });
            state.put(key, held, self.start);
        });
    }

    pub(super) fn contains(&self, key: &SignalKey) -> bool {
        lock(&self.state).values.contains_key(key)
    }

    /// Returns a listener for the changes in all watched rooms.
    pub(crate) fn listen(&self) -> Arc<Listener> {
        let listener = Arc::<Listener>::default();
        let listeners = &mut lock(&self.state).listeners;
        listeners.retain(|known| known.strong_count() > 0);
        listeners.push(Arc::downgrade(&listener));
        listener
    }

    /// Counts a subscription in a room that has begun or ended.
    pub(crate) fn watch(&self, room: Room, has_begun: bool) {
        self.change(|state| {
            match (state.watched.entry(room.clone()), has_begun) {
                (Entry::Occupied(mut count), true) => return *count.get_mut() += 1,
                (Entry::Occupied(mut count), false) if *count.get() > 1 => return *count.get_mut() -= 1,
                (Entry::Occupied(count), false) => {
                    count.remove();
                    state.clear(&room, |start| start != self.start, self.start);
                }
                (Entry::Vacant(count), _) => drop(count.insert(1)),
            }
            for peer in state.peers.values_mut() {
                peer.push(UnsentChange::Subscription(room.clone()));
            }
        });
    }

    /// Returns the current values of a signal.
    pub(crate) fn values(&self, room: &Room, name: &str) -> ViewValue {
        let state = lock(&self.state);
        let items = state.of_signal(room, name).map(|(key, held)| (key.sender, held.item.clone()));
        ViewValue::Shared(Arc::new(Values(items.collect())))
    }

    /// Returns the room, the name and the JSON item of the first `most` values that were sent at this node.
    #[must_use]
    pub fn own_values(&self, most: usize) -> Vec<(Room, String, Arc<str>)> {
        let state = lock(&self.state);
        let own = state.values.iter().filter(|(key, _)| key.sender.start == self.start).take(most);
        own.map(|(key, held)| (key.room.clone(), key.name.to_string(), held.item.clone())).collect()
    }

    pub(crate) fn receive(&self, from: &NodeName, message: SignalMessage) {
        let now = Instant::now();
        let own = self.start;
        let start = message.start;
        self.change(|state| {
            let mut peer = state.peers.remove(from).unwrap_or_else(|| SignalPeer::new(now));
            let is_new = start != own && peer.accept(&message, own, now);
            for change in message.changes.into_iter().filter(|_| is_new) {
                match change {
                    SignalChange::Watch(room) => peer.set_watched(room, true),
                    SignalChange::Unwatch(room) => peer.set_watched(room, false),
                    SignalChange::Clear(room) => state.clear(&room, |its| its == start, own),
                    SignalChange::Value { room, name, sender, life, item } if state.watched.contains_key(&room) => {
                        state.pace.count(&room, now);
                        let held = (!item.is_empty()).then(|| Held { item, expires: now + life, source: 0 });
                        state.put(SignalKey { room, name, sender: SenderId { start, number: sender } }, held, own);
                    }
                    SignalChange::Value { .. } => {}
                }
            }
            state.peers.insert(from.clone(), peer);
        });
    }

    /// Sends the waiting values to the other nodes, without waiting for the end of a pause.
    pub(crate) fn send_now(&self) {
        self.hurry.notify_one();
    }

    /// Notifies the listeners of the changes in crowded rooms.
    pub(crate) fn notify_crowded(&self) {
        let mut state = lock(&self.state);
        let changed = Vec::from_iter(std::mem::take(&mut state.changed));
        state.notify(&changed);
    }

    /// Passes the messages for the other `members` to `send`. Returns when this must be called again, unless
    /// [`changed`](Self::changed) is notified earlier.
    pub(crate) fn flush(
        &self,
        members: &[NodeName],
        mut send: impl FnMut(&NodeName, SignalMessage),
    ) -> Option<Instant> {
        let now = Instant::now();
        let mut messages = Vec::new();
        let mut state = lock(&self.state);
        if state.swept_at.is_none_or(|at| now - at >= SWEEP_PAUSE) {
            state.swept_at = Some(now);
            state.sweep(members, self.start, now);
        }
        for name in members {
            let mut peer = state.peers.remove(name).unwrap_or_else(|| SignalPeer::new(now));
            messages.extend(state.message_for(&mut peer, self.start, now).map(|message| (name, message)));
            state.peers.insert(name.clone(), peer);
        }
        state.is_urgent = false;
        let is_waiting =
            state.is_active() || !state.values.is_empty() || state.peers.values().any(SignalPeer::is_waiting);
        let again = state.swept_at.filter(|_| is_waiting).map(|at| at + SWEEP_PAUSE);
        drop(state);
        for (name, message) in messages {
            send(name, message);
        }
        again
    }
}
