//! The hashed files of other nodes.
//!
//! During a rolling deploy, a browser gets its HTML from one node and asks another for the page's scripts. A node that
//! lacks such a file copies it from a node that has it. A starting node copies all that it lacks, so the previous build
//! outlives its last node. Requests for names that no node has cause only a few listings a second.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use conflux::{JsonNode, NodeName, plain_json};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::www::asset::{Asset, IN_MEMORY_BYTES_MAX};
use crate::www::local::LocalFiles;
use crate::www::names::is_shared;

/// A copy is served for this long after it was taken from a node's directory.
const KEPT: Duration = Duration::from_secs(3600);
const KEPT_BYTES_MAX: usize = 64 << 20;

/// Files travel in pieces, so that they do not delay heartbeats.
const PIECE_BYTES: usize = 128 << 10;
const LISTING_PAUSE: Duration = Duration::from_millis(250);
/// The time for a listing, and for a piece, whose file the other node may have to compress first.
const ANSWER_TIMES: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(10));

/// The size of each file that a node offers, and for how many more seconds it may be served.
type Listing = BTreeMap<String, (u64, u64)>;

/// The last listing of another node.
#[derive(Default)]
struct PeerListing {
    listing: Listing,
    /// The earliest time for the next listing.
    due_at: Option<Instant>,
    /// The listing is at least as new as this.
    listed_at: Option<Instant>,
}

pub(super) struct Borrowed {
    node: Arc<dyn JsonNode>,
    local: Arc<LocalFiles>,
    /// Each copy, with the time at which it expires.
    copies: Mutex<HashMap<String, (Arc<Asset>, Instant)>>,
    /// A peer is locked during a request to it, so that a crowd of browsers causes one copy.
    peers: Mutex<BTreeMap<NodeName, Arc<tokio::sync::Mutex<PeerListing>>>>,
}

impl Borrowed {
    /// Offers this node's files to the others. Inside a runtime, it also starts to copy theirs.
    pub(super) fn start(node: Arc<dyn JsonNode>, local: Arc<LocalFiles>) -> Arc<Borrowed> {
        let borrowed = Arc::new(Borrowed { node, local, copies: Mutex::default(), peers: Mutex::default() });
        let weak = Arc::downgrade(&borrowed);
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(copy_all(weak.clone()));
        }
        if let Some(users) = borrowed.node.users() {
            users.offer_files(Arc::new(move |request| {
                let weak = weak.clone();
                spawn_blocking(move || weak.upgrade()?.answer(&request)).map(|answer| answer.ok()?).boxed()
            }));
        }
        borrowed
    }

    /// Returns a file that this node lacks, if another has it or had it recently.
    pub(super) async fn get(&self, name: &str) -> Option<Arc<Asset>> {
        if let Some(copy) = self.copy(name) {
            return Some(copy);
        }
        let wanted_at = Instant::now();
        let peers = self.peers();
        let mut attempts = FuturesUnordered::from_iter(peers.iter().map(|(member, peer)| async move {
            let mut peer = peer.lock().await;
            if !peer.listing.contains_key(name) && peer.listed_at < Some(wanted_at) {
                self.list(member, &mut peer).await;
            }
            self.take(member, &mut peer, name).await
        }));
        loop {
            if let Some(asset) = attempts.next().await? {
                return Some(asset);
            }
        }
    }

    fn copies(&self) -> MutexGuard<'_, HashMap<String, (Arc<Asset>, Instant)>> {
        let mut copies = self.copies.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        copies.retain(|_, (_, until)| *until > now);
        copies
    }

    fn copy(&self, name: &str) -> Option<Arc<Asset>> {
        self.copies().get(name).map(|(asset, _)| asset.clone())
    }

    fn peers(&self) -> BTreeMap<NodeName, Arc<tokio::sync::Mutex<PeerListing>>> {
        let members = self.node.members().into_iter().filter(|member| *member.name != *self.node.id());
        let mut peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        *peers = members.map(|it| (it.name.clone(), peers.get(&it.name).cloned().unwrap_or_default())).collect();
        peers.clone()
    }

    async fn ask(&self, member: &NodeName, request: Value, time: Duration) -> Option<Bytes> {
        timeout(time, self.node.users()?.ask_for_files(member, request.to_string().into())).await.ok()?
    }

    async fn list(&self, member: &NodeName, peer: &mut PeerListing) {
        if let Some(due_at) = peer.due_at {
            sleep_until(due_at).await;
        }
        let asked_at = Instant::now();
        let due_at = peer.due_at.insert(asked_at + LISTING_PAUSE);
        let answer = self.ask(member, Value::Null, ANSWER_TIMES.0).await;
        // A large directory must not keep the other node busy.
        if answer.is_some() {
            *due_at += (asked_at.elapsed() * 8).min(ANSWER_TIMES.0);
        }
        peer.listing = answer.and_then(|json| plain_json::from_slice(&json).ok()).unwrap_or_default();
        peer.listed_at = Some(asked_at);
    }

    /// Copies a file of a peer's listing, unless there is a copy.
    async fn take(&self, member: &NodeName, peer: &mut PeerListing, name: &str) -> Option<Arc<Asset>> {
        if let Some(copy) = self.copy(name) {
            return Some(copy);
        }
        let (length, seconds) = *peer.listing.get(name).filter(|(length, _)| *length <= IN_MEMORY_BYTES_MAX)?;
        let until = Instant::now() + KEPT.min(Duration::from_secs(seconds));
        let mut bytes = Vec::with_capacity(length as usize);
        loop {
            let piece = self.ask(member, json!([name, length, bytes.len()]), ANSWER_TIMES.1).await;
            let Some(piece) = piece.filter(|piece| piece.len() == PIECE_BYTES.min(length as usize - bytes.len()))
            else {
                peer.listing.remove(name);
                return None;
            };
            bytes.extend_from_slice(&piece);
            if bytes.len() as u64 == length {
                break;
            }
        }
        let owned = name.to_owned();
        let asset = Arc::new(spawn_blocking(move || Asset::of_bytes(&owned, bytes.into())).await.ok()?);
        // The next copy needs a new listing, or two nodes could renew each other's copies for ever.
        peer.listing.remove(name);
        let mut copies = self.copies();
        while copies.values().map(|(copy, _)| copy.cost()).sum::<usize>() + asset.cost() > KEPT_BYTES_MAX {
            let oldest = copies.iter().min_by_key(|(_, (_, until))| *until)?.0.clone();
            copies.remove(&oldest);
        }
        copies.insert(name.to_owned(), (asset.clone(), until));
        Some(asset)
    }

    /// Answers another node's request: `null` for the listing, or a name, a length and an offset. This blocks.
    fn answer(&self, request: &[u8]) -> Option<Bytes> {
        let Some((name, length, offset)) = plain_json::from_slice::<Option<(String, u64, usize)>>(request).ok()? else {
            let left = |until: &Instant| until.saturating_duration_since(Instant::now()).as_secs();
            let mut listing: Listing =
                self.copies().iter().map(|(name, (copy, until))| (name.clone(), (copy.length, left(until)))).collect();
            let own = self.local.folder.list().into_iter().filter(|(name, _)| is_shared(name));
            listing.extend(own.map(|(name, length)| (name, (length, KEPT.as_secs()))));
            return Some(json!(listing).to_string().into());
        };
        let asset = is_shared(&name).then(|| self.local.get(&name).or_else(|| self.copy(&name)))??;
        let bytes = asset.bytes().filter(|bytes| asset.length == length && offset <= bytes.len())?;
        Some(bytes.slice(offset..bytes.len().min(offset + PIECE_BYTES)))
    }
}

/// Copies the files that this node lacks, smallest first, once it has joined its cluster.
async fn copy_all(borrowed: Weak<Borrowed>) -> Option<()> {
    loop {
        let serves = borrowed.upgrade()?.node.serves(Duration::from_secs(1));
        if serves.await.is_ok() {
            break;
        }
        sleep(LISTING_PAUSE).await;
    }
    let borrowed = borrowed.upgrade()?;
    let local = borrowed.local.clone();
    let own: BTreeMap<String, u64> = spawn_blocking(move || local.folder.list()).await.ok()?.into_iter().collect();
    let mut left = KEPT_BYTES_MAX as u64 / 2;
    for (member, peer) in borrowed.peers() {
        let mut lacking = {
            let mut peer = peer.lock().await;
            borrowed.list(&member, &mut peer).await;
            Vec::from_iter(peer.listing.iter().map(|(name, (length, _))| (*length, name.clone())))
        };
        lacking.retain(|(_, name)| !own.contains_key(name) && borrowed.copy(name).is_none());
        lacking.sort();
        for (length, name) in lacking {
            let Some(rest) = left.checked_sub(length) else { break };
            let begun = Instant::now();
            match borrowed.take(&member, &mut *peer.lock().await, &name).await {
                Some(_) => left = rest,
                None if begun.elapsed() >= ANSWER_TIMES.1 => break,
                // The listing includes files that their node refuses to serve.
                None => {}
            }
        }
    }
    Some(())
}
