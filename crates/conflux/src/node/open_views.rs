//! Samples the views that users' pages have open, so that new code can be tried with real arguments and callers.
//!
//! A page is listed once, by a weak reference. The node reads its views only for a sample, and keeps no copy of them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;
use conflux_core::codec::{CodecError, Reader, Writer};
use conflux_core::{Caller, NodeName, RoomName, ViewUse, plain_json};
use futures_util::future::join_all;
use serde_json::{Map, Value};
use smol_str::SmolStr;
use tokio::time::timeout;

use crate::base::process;
use crate::message::Message;
use crate::node::handle::Handle;
use crate::wire::{Arrival, kind};

/// The maximum number of uses of one view in a sample.
const USES_PER_VIEW_MAX: usize = 16;

/// The maximum total size of the uses in a sample.
const SAMPLE_BYTES_MAX: usize = 1 << 20;

/// An upper bound for the flag and the lengths in the encoding of a use.
const USE_OVERHEAD_BYTES: usize = 32;

/// A sample lets other tasks run after it has read this many pages.
const PAGES_PER_TURN: usize = 256;

/// An open view of a user's page. Its clones share their texts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldView {
    pub(crate) room: Option<RoomName>,
    pub(crate) name: SmolStr,
    /// The text of a JSON array.
    pub(crate) arguments: SmolStr,
    pub(crate) caller: Caller,
}

/// A page that has views open.
pub trait ViewHolder: Send + Sync {
    /// Returns the views and selects that are open now. A page can open any name, so some may not exist.
    fn held_views(&self) -> Vec<HeldView>;
}

/// A sample of the views that are open in the cluster.
#[derive(Debug)]
pub(crate) struct OpenViewSample {
    /// Some uses of each view, with different rooms, callers and arguments where possible.
    pub(crate) uses: Vec<ViewUse>,
    /// The number of open views on the members that have answered.
    pub(crate) total: usize,
    /// The members that have not answered.
    pub(crate) silent: Vec<NodeName>,
}

/// The pages of this node's users.
pub(crate) struct OpenViewRegistry {
    node: Arc<Handle>,
    /// The pages, in the order in which they have connected. Some may be gone.
    pages: Mutex<Vec<Weak<dyn ViewHolder>>>,
}

impl OpenViewRegistry {
    pub(super) fn new(node: Arc<Handle>) -> OpenViewRegistry {
        OpenViewRegistry { node, pages: Mutex::default() }
    }

    fn pages(&self) -> MutexGuard<'_, Vec<Weak<dyn ViewHolder>>> {
        self.pages.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lists a page until it is dropped.
    pub(crate) fn list(&self, page: Weak<dyn ViewHolder>) {
        let mut pages = self.pages();
        if pages.len() == pages.capacity() {
            pages.retain(|page| page.strong_count() > 0);
            // With as many free places as pages, this cleaning takes constant time for each page on average.
            let count = pages.len();
            pages.shrink_to(2 * count);
            pages.reserve(count);
        }
        pages.push(page);
    }

    /// Takes a sample from all members. It waits for one election timeout at most.
    pub(crate) async fn gather(&self) -> OpenViewSample {
        let others = self.node.other_members();
        let answers = join_all(others.iter().map(|member| self.ask(member))).await;

        let mut sampler = self.sample_own_pages().await;
        let mut silent = Vec::new();
        for (member, answer) in others.into_iter().zip(answers) {
            match answer {
                Some(sample) => sampler.merge(sample),
                None => silent.push(member),
            }
        }
        let NodeSample { views, total } = sampler.finish();
        OpenViewSample { uses: views.into_iter().filter_map(HeldView::into_use).collect(), total, silent }
    }

    async fn ask(&self, member: &NodeName) -> Option<NodeSample> {
        let request = self.node.request(member, kind::OPEN_VIEWS, Bytes::new());
        let answer = timeout(self.node.options.timing.election_timeout_max, request).await.ok()?.ok()?;
        NodeSample::decode(&answer).ok()
    }

    pub(super) fn answer(self: &Arc<Self>, arrival: Arrival) {
        let Some(reply) = arrival.reply else { return };
        let registry = self.clone();
        process::spawn(async move {
            let sample = registry.sample_own_pages().await.finish();
            reply.send(sample.encode());
        });
    }

    async fn sample_own_pages(&self) -> Sampler {
        let mut sampler = Sampler::new(self.node.replica.view_names());
        let pages = self.pages().clone();
        for turn in pages.chunks(PAGES_PER_TURN) {
            for view in turn.iter().filter_map(Weak::upgrade).flat_map(|page| page.held_views()) {
                sampler.add(view);
            }
            tokio::task::yield_now().await;
        }
        sampler
    }
}

impl HeldView {
    /// Returns an upper bound for the size of the encoding.
    fn bytes(&self) -> usize {
        let room = self.room.as_deref().unwrap_or_default();
        let texts = [room, self.name.as_str(), self.arguments.as_str(), self.caller.id(), self.caller.claims_json()];
        USE_OVERHEAD_BYTES + texts.iter().map(|text| text.len()).sum::<usize>()
    }

    /// Counts how many of this use's room, caller and arguments occur in none of the `others`.
    fn novelty<'a>(&self, others: impl Iterator<Item = &'a HeldView>) -> usize {
        let mut is_new = [true; 3];
        for other in others {
            is_new[0] &= other.room != self.room;
            is_new[1] &= other.caller.id() != self.caller.id();
            is_new[2] &= other.arguments != self.arguments;
        }
        is_new.into_iter().map(usize::from).sum()
    }

    /// Returns `None` if the arguments cannot be parsed, in which case no code could run the view.
    fn into_use(self) -> Option<ViewUse> {
        let arguments = plain_json::from_str(&self.arguments).ok()?;
        Some(ViewUse { room: self.room, name: self.name.to_string(), arguments, caller: self.caller })
    }
}

/// The uses that a sample has of one view.
struct ViewSample {
    /// The kind of room, if the container has kinds.
    kind: Option<String>,
    name: String,
    uses: Vec<HeldView>,
    /// The novelty and the position of the use that adds the least variety. Set once `uses` is full.
    weakest: Option<(usize, usize)>,
}

impl ViewSample {
    fn is_for(&self, view: &HeldView) -> bool {
        let kind = view.room.as_ref().map(RoomName::kind);
        self.name == view.name.as_str() && (self.kind.is_none() || self.kind.as_deref() == kind)
    }

    fn offer(&mut self, view: HeldView) {
        match self.weakest {
            None if !self.uses.contains(&view) => self.uses.push(view),
            Some((novelty, position)) if view.novelty(self.uses.iter()) > novelty => self.uses[position] = view,
            _ => return,
        }
        if self.uses.len() == USES_PER_VIEW_MAX {
            self.weakest = (0..USES_PER_VIEW_MAX).map(|position| (self.novelty_at(position), position)).min();
        }
    }

    fn novelty_at(&self, position: usize) -> usize {
        let others = self.uses[..position].iter().chain(&self.uses[position + 1..]);
        self.uses[position].novelty(others)
    }
}

/// Selects a varied sample from any number of uses, in bounded memory.
struct Sampler {
    views: Vec<ViewSample>,
    total: usize,
}

impl Sampler {
    /// Takes the kind and the name of each view of the running code. Uses of other names are ignored.
    fn new(names: Vec<(Option<String>, String)>) -> Sampler {
        let views = names.into_iter().map(|(kind, name)| ViewSample { kind, name, uses: Vec::new(), weakest: None });
        Sampler { views: views.collect(), total: 0 }
    }

    fn sample_for(&mut self, view: &HeldView) -> Option<&mut ViewSample> {
        self.views.iter_mut().find(|sample| sample.is_for(view))
    }

    fn add(&mut self, view: HeldView) {
        if let Some(sample) = self.sample_for(&view) {
            sample.offer(view);
            self.total += 1;
        }
    }

    fn merge(&mut self, other: NodeSample) {
        self.total = self.total.saturating_add(other.total);
        for view in other.views {
            if let Some(sample) = self.sample_for(&view) {
                sample.offer(view);
            }
        }
    }

    fn finish(self) -> NodeSample {
        // Each view gets its smallest use before any view gets a second one, so large arguments displace no other view.
        let mut ranked = Vec::new();
        for mut sample in self.views {
            sample.uses.sort_by_key(HeldView::bytes);
            ranked.extend(sample.uses.into_iter().enumerate());
        }
        ranked.sort_by_key(|(rank, view)| (*rank, view.bytes()));

        let mut views = Vec::new();
        let mut bytes_left = SAMPLE_BYTES_MAX;
        for (_, view) in ranked {
            if let Some(rest) = bytes_left.checked_sub(view.bytes()) {
                bytes_left = rest;
                views.push(view);
            }
        }
        NodeSample { views, total: self.total }
    }
}

/// The answer to [`kind::OPEN_VIEWS`].
#[derive(Debug, PartialEq, Eq)]
struct NodeSample {
    views: Vec<HeldView>,
    /// The number of views from which `views` were selected.
    total: usize,
}

impl Message for NodeSample {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_varint(self.total as u64);
        bytes.put_varint(self.views.len() as u64);
        for HeldView { room, name, arguments, caller } in &self.views {
            bytes.put_u8(u8::from(room.is_some()));
            if let Some(room) = room {
                bytes.put_bytes(room.as_bytes());
            }
            for text in [name.as_str(), arguments.as_str(), caller.id(), caller.claims_json()] {
                bytes.put_bytes(text.as_bytes());
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let total = usize::try_from(reader.varint("the number of open views")?).unwrap_or(usize::MAX);
        let count = reader.count("the sampled views", 5)?;
        if reader.left() > SAMPLE_BYTES_MAX {
            return Err(CodecError::invalid("the size of the sampled views", reader.left()));
        }
        let views = (0..count).map(|_| read_view(reader)).collect::<Result<_, _>>()?;
        Ok(NodeSample { views, total })
    }
}

fn read_view(reader: &mut Reader<'_>) -> Result<HeldView, CodecError> {
    let room = if reader.flag("whether a view has a room")? { Some(RoomName::read(reader)?) } else { None };
    let name = reader.text("a view's name", SAMPLE_BYTES_MAX)?.into();
    let arguments = reader.text("a view's arguments", SAMPLE_BYTES_MAX)?.into();
    let id = reader.text("a caller", SAMPLE_BYTES_MAX)?;
    let claims = plain_json::from_str::<Map<String, Value>>(reader.text("a caller's claims", SAMPLE_BYTES_MAX)?)
        .map_err(|error| CodecError::invalid("a caller's claims", error))?;
    let caller = Caller::new(id)
        .and_then(|caller| caller.with_claims(&claims))
        .map_err(|error| CodecError::invalid("a caller", error))?;
    Ok(HeldView { room, name, arguments, caller })
}

#[cfg(test)]
mod tests {
    use conflux_core::{Container, Context, Never, Users};
    use proptest::proptest;
    use serde_json::json;

    use super::*;
    use crate::Node;
    use crate::channel::MemoryChannel;
    use crate::pages::{Hello, Page, Pages, Principal, Unlimited, Watch};

    fn user(id: &str, role: &str) -> Caller {
        let claims = Map::from_iter([("role".to_owned(), json!(role))]);
        Caller::new(id).unwrap().with_claims(&claims).unwrap()
    }

    fn held(room: &str, name: &str, arguments: &str, caller: &str) -> HeldView {
        let room = RoomName::new(room).ok();
        HeldView { room, name: name.into(), arguments: arguments.into(), caller: user(caller, "guest") }
    }

    fn sampler() -> Sampler {
        Sampler::new(["shop", "cart"].map(|kind| (Some(kind.to_owned()), "items".to_owned())).into())
    }

    #[test]
    fn rare_uses_displace_common_ones() {
        let mut sampler = sampler();
        for nth in 0..100 {
            sampler.add(held("shop/1", "items", "[]", &format!("u{nth}")));
        }
        let rare = [
            held("shop/2", "items", "[]", "ann"),
            held("shop/1", "items", "[7]", "bob"),
            held("cart/1", "items", "[]", "u1"),
        ];
        for view in &rare {
            sampler.add(view.clone());
        }
        sampler.add(held("shop/1", "missing", "[]", "u1"));
        sampler.add(held("missing/1", "items", "[]", "u1"));

        let NodeSample { views, total } = sampler.finish();
        assert_eq!((views.len(), total), (USES_PER_VIEW_MAX + 1, 103));
        assert!(rare.iter().all(|view| views.contains(view)), "{views:?}");
    }

    #[test]
    fn large_arguments_displace_no_other_view() {
        let mut sampler = sampler();
        let large = json!(["x".repeat(SAMPLE_BYTES_MAX / 4)]).to_string();
        for nth in 0..USES_PER_VIEW_MAX {
            sampler.add(held("shop/1", "items", &large, &format!("u{nth}")));
        }
        let other = held("cart/1", "items", &large, "ann");
        sampler.add(other.clone());

        let sample = sampler.finish();
        assert_eq!(sample.views.len(), 3);
        assert!(sample.views.contains(&other));
        assert!(NodeSample::decode(&sample.encode()).is_ok());
    }

    #[test]
    fn a_sample_round_trips_unless_it_is_too_large() {
        let view = held("shop/1", "items", "[1]", "ann");
        let sample = NodeSample { views: vec![HeldView { room: None, ..view.clone() }, view], total: 9 };
        assert_eq!(NodeSample::decode(&sample.encode()), Ok(sample));

        let large = held("shop/1", "items", &"1".repeat(SAMPLE_BYTES_MAX / 2), "ann");
        let sample = NodeSample { views: vec![large; 2], total: 2 };
        assert!(NodeSample::decode(&sample.encode()).is_err());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes: Vec<u8>) {
            let _ = NodeSample::decode(&bytes);
        }
    }

    struct Viewed;

    impl Container for Viewed {
        type State = u64;
        type Method = u64;
        type Action = u64;
        type Rejection = Never;

        fn initial(&self) -> u64 {
            0
        }

        fn decide(&self, _: &u64, _: u64, _: &Context<'_>) -> Result<Option<u64>, Never> {
            Ok(None)
        }

        fn reduce(&self, _: &mut u64, _: &u64, _: &Context<'_>) {}

        fn users(&self) -> Users<u64, u64> {
            Users::<u64, u64>::new(|_| true).view("plus", |state, _, (more,): (u64,)| Ok(state + more))
        }
    }

    async fn page_at(node: &Node<Viewed>, caller: Caller) -> Page {
        let hello =
            Hello { key: 1, principal: Principal::User(caller), sent: 0, source: 0, account: Arc::new(Unlimited) };
        Pages::new(Arc::new(node.clone())).open(hello).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_sample_has_the_open_views_of_all_members() {
        let channel = MemoryChannel::new();
        let mut nodes = Vec::new();
        for name in ["a", "b", "c"] {
            nodes.push(Node::builder(Viewed, name).cluster_size(3).channel(channel.clone()).open().await.unwrap());
        }
        for node in &nodes {
            node.perform(1).await.unwrap();
        }
        let mut near = page_at(&nodes[0], user("ann", "guest")).await;
        let mut far = page_at(&nodes[1], user("bob", "guest")).await;
        assert!(near.open_view(1, None, "plus".into(), vec![json!(1)]));
        assert!(near.watch_view(2, None, "plus".into(), Vec::new(), Watch::Signals));
        assert!(far.open_view(1, None, "plus".into(), vec![json!(2)]));
        assert!(far.renew(user("bob", "admin")));

        let registry = nodes[0].core().open_views.clone();
        let OpenViewSample { uses, total, silent } = registry.gather().await;
        let found = Vec::from_iter(uses.into_iter().map(|it| (it.caller, it.arguments)));
        assert_eq!(found, [(user("ann", "guest"), vec![json!(1)]), (user("bob", "admin"), vec![json!(2)])]);
        assert_eq!((total, silent.len()), (2, 0));

        near.close_view(1);
        drop(far);
        nodes.remove(2).close().await;
        let OpenViewSample { uses, total, silent } = registry.gather().await;
        assert_eq!((uses.len(), total), (0, 0));
        assert_eq!(silent, [NodeName::from("c")]);
    }
}
