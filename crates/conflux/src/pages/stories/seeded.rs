//! Takes the steps of both tasks in a random order, and compares each page with a plain model.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use conflux_core::Random;

use crate::pages::backlog::PageId;
use crate::pages::command::PageEvent;
use crate::pages::stories::stage::{Stage, room};

const PAGES: u64 = 3;

/// The knowledge of a page. All its views and calls are in the room `a`.
#[derive(Default)]
struct PageModel {
    /// The value of each open view, unless it has none yet or is behind.
    views: BTreeMap<u32, Option<u64>>,
    /// The counters that the page's unanswered calls have left.
    unanswered: VecDeque<u64>,
    /// The highest counter that the page has learned of.
    seen: u64,
}

impl PageModel {
    fn take_update(&mut self, stage: &mut Stage, id: PageId) {
        let Some(update) = stage.take_json(id) else { return };
        for view in update["views"].as_array().into_iter().flatten() {
            let number = view["id"].as_u64().unwrap() as u32;
            self.views.entry(number).and_modify(|value| *value = view["value"].as_u64());
        }
        for answer in update["answers"].as_array().into_iter().flatten() {
            let counter = self.unanswered.pop_front().unwrap();
            assert_eq!(*answer, format!("a{counter}"), "the answers come in order");
            self.seen = self.seen.max(counter);
        }
        let mut values = self.views.values().flatten();
        if let Some(first) = values.next() {
            assert!(values.all(|value| value == first), "an update shows one state");
            assert!(*first >= self.seen, "the views include all that the page has learned");
            self.seen = *first;
        }
    }
}

fn run(seed: u64) {
    let mut random = Random::new(seed);
    let mut stage = Stage::new();
    let mut pages = Vec::from_iter((0..PAGES).map(|_| PageModel::default()));
    (0..PAGES).for_each(|id| stage.open(id));
    for number in 0..400 {
        let id = random.below(PAGES);
        let page = &mut pages[id as usize];
        match random.below(16) {
            0 if page.views.len() < 3 => {
                stage.watch(id, number, ["view", "select"][random.below(2) as usize], "a");
                page.views.insert(number, None);
            }
            0 | 1 => {
                page.views.pop_first().into_iter().for_each(|(view, _)| stage.send(id, PageEvent::CloseView(view)))
            }
            2 => {
                stage.call(id, "a");
                page.unanswered.push_back(stage.committed[&room("a")]);
            }
            3 => _ = stage.commit("a"),
            4 => stage.world.facts().are_tables_behind = random.below(4) == 0,
            5 | 6 => stage.wait(Duration::from_millis(random.below(400))),
            7 => stage.pass(),
            8..=10 => stage.step_state(),
            11 | 12 => stage.step_tables(),
            _ => page.take_update(&mut stage, id),
        }
    }

    stage.world.facts().are_tables_behind = false;
    let last = stage.commit("a");
    for _ in 0..4 {
        stage.settle();
        (0..).zip(&mut pages).for_each(|(id, page)| page.take_update(&mut stage, id));
    }
    for (id, page) in (0..).zip(&pages) {
        assert!(page.views.values().all(|value| *value == Some(last)), "each view ends with the last state");
        assert!(page.unanswered.is_empty(), "each call is answered");
        stage.send(id, PageEvent::Close);
    }
    stage.settle();
    assert_eq!(stage.world.facts().granted, 0);
    assert!(stage.of_state.tabs.is_empty() && stage.of_tables.tabs.is_empty());
}

#[test]
fn pages_agree_with_their_models_in_any_order_of_steps() {
    for seed in 0..200 {
        println!("seed {seed}");
        run(seed);
    }
}
