//! Tests when an open view runs, and when the node skips it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use conflux::pages::Pages;
use conflux::{Container, Context, InRoom, MemoryChannel, Never, Node, Rooms, Users};
use conflux_core::Random;
use conflux_core::runtime::{Liveness, Reader, ViewValue};
use futures_util::FutureExt;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::common::pages::open_page;
use crate::common::table::room;

/// Has two counters, and a view of the first. The view records its read as that of a script does, and counts its runs.
struct Counters(Arc<AtomicUsize>);

#[derive(Clone, Serialize, Deserialize)]
enum Method {
    Increment(usize),
}

impl Container for Counters {
    type State = [u64; 2];
    type Method = Method;
    type Action = usize;
    type Rejection = Never;

    fn initial(&self) -> [u64; 2] {
        [0; 2]
    }

    fn decide(&self, _: &[u64; 2], Method::Increment(nth): Method, _: &Context<'_>) -> Result<Option<usize>, Never> {
        Ok(Some(nth))
    }

    fn reduce(&self, counters: &mut [u64; 2], nth: &usize, _: &Context<'_>) {
        counters[*nth] += 1;
    }

    fn users(&self) -> Users<[u64; 2], Method> {
        let runs = self.0.clone();
        let users = Users::new(|_| true).reader(Reader::View, "first", move |counters: &[u64; 2], viewer, _| {
            runs.fetch_add(1, Ordering::Relaxed);
            if matches!(viewer.liveness(), Liveness::Live(_)) {
                viewer.record(Arc::new(counters[0]));
            }
            Ok(ViewValue::Text(counters[0].to_string()))
        });
        users.skipping(|counters, _, reads| reads.downcast_ref() == Some(&counters[0]))
    }
}

#[tokio::test(start_paused = true)]
async fn a_view_that_kept_changing_is_skipped_again_after_two_runs() {
    let runs = Arc::new(AtomicUsize::new(0));
    let builder = Node::builder(Counters(runs.clone()), "a").cluster_size(1).channel(MemoryChannel::new());
    let node = builder.open().await.unwrap();
    let mut page = open_page(&Pages::new(Arc::new(node.clone())), Some("anna"), 1, 1).await;
    assert!(page.open_view(1, None, "first".into(), Vec::new()));
    page.next().await.unwrap();
    for (changes, extra_runs) in [(3, 0), (20, 2), (5, 0), (9, 2)] {
        runs.store(0, Ordering::Relaxed);
        for nth in [vec![0; changes], vec![1; 5]].concat() {
            node.perform(Method::Increment(nth)).await.unwrap();
            let update = tokio::time::timeout(Duration::from_millis(50), page.next()).await;
            assert_eq!(update.is_ok(), nth == 0);
        }
        assert_eq!(runs.load(Ordering::Relaxed), changes + extra_runs, "after {changes} changes");
    }
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn pages_that_read_at_random_times_end_with_the_last_value() {
    // A room keeps up to 16 views listed while they are stale.
    for (seed, viewers) in [1, 4, 16, 17, 40].into_iter().enumerate() {
        let random = &mut Random::new(seed as u64);
        let builder = Node::builder(Rooms::new(Counters(Arc::default())), "a").cluster_size(1);
        let node = builder.channel(MemoryChannel::new()).open().await.unwrap();
        let all = Pages::new(Arc::new(node.clone()));
        let mut pages = Vec::new();
        let mut first = 0;
        for key in 1..=viewers {
            let mut page = open_page(&all, Some(&format!("user {key}")), key, 1).await;
            assert!(page.open_view(1, Some(room("r")), "first".into(), Vec::new()));
            pages.push((page, Value::Null));
        }
        for step in 1..=200 {
            let nth = usize::from(random.below(8) == 0);
            first += u64::from(nth == 0);
            node.perform(InRoom::new(&room("r"), Method::Increment(nth))).await.unwrap();
            let is_checked = step % 25 == 0;
            for _ in 0..if is_checked { 4 } else { 1 } {
                tokio::time::sleep(Duration::from_millis(5)).await;
                for (page, value) in pages.iter_mut().filter(|_| is_checked || random.below(4) > 0) {
                    while let Some(update) = page.next().now_or_never() {
                        *value = update.unwrap().parse::<Value>().unwrap()["views"][0]["value"].take();
                    }
                }
            }
            assert!(!is_checked || pages.iter().all(|(_, value)| *value == json!(first)), "seed {seed}, step {step}");
        }
        node.close().await;
    }
}
