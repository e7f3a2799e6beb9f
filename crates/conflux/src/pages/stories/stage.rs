//! The cores of both tasks, whose steps a story takes one at a time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::{Caller, RoomName};
use serde_json::Value;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use crate::api::json::Principal;
use crate::pages::account::{Account, Unlimited};
use crate::pages::backlog::PageId;
use crate::pages::borrowing::{Borrowing, OFFER_PAUSE};
use crate::pages::command::{PageCommand, PageEvent};
use crate::pages::lending::{LenderMessage, Lending};
use crate::pages::rounds::Rounds;
use crate::pages::selects::Selects;
use crate::pages::state_task::LendingRules;
use crate::pages::stories::world::{CounterViews, Counters, World};
use crate::pages::tab::PageLink;
use crate::pages::turns::ROUND_MAX;
use crate::pages::view::{ViewRequest, Watch};

pub(super) fn room(name: &str) -> RoomName {
    RoomName::new(name).unwrap()
}

/// Returns the rooms whose counters differ, and makes `seen` equal to `now`.
fn catch_up(seen: &mut Counters, now: &Counters) -> Vec<RoomName> {
    let changed = now.iter().filter(|(room, counter)| seen.get(*room) != Some(counter));
    let changed = Vec::from_iter(changed.map(|(room, _)| room.clone()));
    seen.clone_from(now);
    changed
}

pub(super) struct Stage {
    pub(super) world: Arc<World>,
    pub(super) committed: Counters,
    /// The state of the writer's last pass.
    written: Counters,
    links: BTreeMap<PageId, Arc<PageLink>>,
    /// The pages whose rooms the task for the committed state is reading.
    pub(super) reading: Vec<PageId>,

    pub(super) of_state: Rounds,
    seen_by_state: Counters,
    lending: Lending,

    pub(super) of_tables: Rounds,
    seen_by_tables: Counters,
    to_tables: UnboundedReceiver<LenderMessage>,
    borrowing: Borrowing,
    selects: Selects,
}

impl Stage {
    pub(super) fn new() -> Stage {
        let world = World::new();
        let now = world.now();
        let (borrower, to_tables) = unbounded_channel();
        let (lender, to_state) = unbounded_channel();
        Stage {
            committed: Counters::new(),
            written: Counters::new(),
            links: BTreeMap::new(),
            reading: Vec::new(),
            of_state: Rounds::new(world.clone(), now),
            seen_by_state: Counters::new(),
            lending: Lending::new(borrower, to_state),
            of_tables: Rounds::new(world.clone(), now),
            seen_by_tables: Counters::new(),
            to_tables,
            borrowing: Borrowing::new(lender, now),
            selects: Selects::new(now),
            world,
        }
    }

    pub(super) fn send(&mut self, id: PageId, event: PageEvent) {
        self.lending.route(PageCommand { id, event }, &mut self.of_state);
    }

    /// Opens a page of a user of its own.
    pub(super) fn open(&mut self, id: PageId) {
        self.open_with(id, Arc::new(Unlimited));
    }

    pub(super) fn open_with(&mut self, id: PageId, account: Arc<dyn Account>) {
        let link = Arc::new(PageLink::new(id.into(), id, 0, account));
        self.links.insert(id, link.clone());
        let principal = Principal::User(Caller::new(&format!("user{id}")).unwrap());
        self.send(id, PageEvent::Open { link, principal });
    }

    pub(super) fn watch(&mut self, id: PageId, view: u32, name: &str, in_room: &str) {
        let key = ViewRequest::new(Some(room(in_room)), name.into(), Vec::new(), Watch::Present);
        self.send(id, PageEvent::OpenView { view, key: Some(key), watch: Watch::Present });
    }

    /// Commits a call that raises the counter of a room, and returns the new counter.
    pub(super) fn commit(&mut self, in_room: &str) -> u64 {
        let counter = self.committed.entry(room(in_room)).or_default();
        *counter += 1;
        *counter
    }

    /// Commits a call of a page. Its answer is the room and the new counter.
    pub(super) fn call(&mut self, id: PageId, in_room: &str) {
        let text = format!(r#""{in_room}{}""#, self.commit(in_room));
        self.send(id, PageEvent::Answer { room: Some(room(in_room)), text });
    }

    pub(super) fn wait(&self, time: Duration) {
        self.world.facts().elapsed += time;
    }

    /// Runs a pass of the writer of the tables.
    pub(super) fn pass(&mut self) {
        let mut facts = self.world.facts();
        facts.served = facts.requested;
        self.written.clone_from(&self.committed);
    }

    /// Runs one iteration of the task for the committed state.
    pub(super) fn step_state(&mut self) {
        self.lending.receive_all(&mut self.of_state);
        self.of_state.advance_to(self.world.now());
        self.of_state.mark_stale(Some(&catch_up(&mut self.seen_by_state, &self.committed)));
        let plan = self.of_state.plan(ROUND_MAX, &|_| None);
        let state = CounterViews { world: self.world.clone(), counters: self.committed.clone(), has_tables: false };
        let mut rules = LendingRules(|| self.world.facts().are_tables_behind);
        let output = self.of_state.run(&plan, Box::new(state), &mut rules, &*self.world);
        self.reading.extend(output.reads.into_iter().map(|(id, _)| id));
        for (id, tab) in output.handed_over {
            self.lending.lend(id, tab);
        }
    }

    /// Runs one iteration of the task for the tables.
    pub(super) fn step_tables(&mut self) {
        while let Ok(message) = self.to_tables.try_recv() {
            self.borrowing.receive(message, &mut self.of_tables, &*self.world);
        }
        self.borrowing.advance_to(self.world.now(), &mut self.of_tables, &*self.world);
        self.of_tables.advance_to(self.world.now());
        self.of_tables.mark_stale(Some(&catch_up(&mut self.seen_by_tables, &self.written)));
        let plan = self.of_tables.plan(ROUND_MAX, &|_| None);
        let state = CounterViews { world: self.world.clone(), counters: self.written.clone(), has_tables: true };
        let output = self.of_tables.run(&plan, Box::new(state), &mut self.selects, &*self.world);
        for (id, _) in output.reads {
            self.of_tables.end_reading(id);
        }
    }

    /// Takes all steps in turn, often enough for a page to go to the other task and back.
    pub(super) fn settle(&mut self) {
        for _ in 0..4 {
            self.step_state();
            self.step_tables();
            self.pass();
            self.step_tables();
            self.wait(OFFER_PAUSE);
        }
    }

    /// Takes a page's update as its connection does, and returns its JSON.
    pub(super) fn take_json(&mut self, id: PageId) -> Option<Value> {
        let mut shared = self.links[&id].lock();
        let update = shared.update.take()?;
        shared.is_busy = false;
        let was_skipped = std::mem::take(&mut shared.was_skipped);
        drop(shared);
        if was_skipped {
            self.send(id, PageEvent::Ready);
        }
        Some(conflux_core::plain_json::from_str(&update).unwrap())
    }

    /// Takes a page's update, and describes it like `0=7 1=behind answer a7`. The text is empty if there is none.
    pub(super) fn take(&mut self, id: PageId) -> String {
        let update = self.take_json(id).unwrap_or_default();
        let views = update["views"].as_array().into_iter().flatten();
        let views =
            views.map(|view| format!("{}={}", view["id"], view.get("value").unwrap_or(&view["error"]["reason"])));
        let answers = update["answers"].as_array().into_iter().flatten().map(|answer| format!("answer {answer}"));
        Vec::from_iter(views.chain(answers)).join(" ").replace('"', "")
    }
}
