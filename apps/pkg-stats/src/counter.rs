//! Counts views and searches, and reports each to the cluster exactly once.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux::{Node, PerformError};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::site::{Method, Site};

/// How long counts are batched on this node before they are reported.
const INTERVAL: Duration = Duration::from_millis(100);

/// The maximum number of packages per batch. Views of further packages are dropped.
const NAMES_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct Counter {
    counts: Mutex<Counts>,
    news: Notify,
}

#[derive(Default)]
struct Counts {
    views: HashMap<String, u32>,
    searches: u32,
    /// Set on shutdown.
    is_ending: bool,
}

impl Counter {
    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn view(&self, package: &str) {
        let mut counts = self.counts();
        if let Some(count) = counts.views.get_mut(package) {
            *count += 1;
        } else if counts.views.len() < NAMES_MAX {
            counts.views.insert(package.to_owned(), 1);
        }
        drop(counts);
        self.news.notify_one();
    }

    pub(crate) fn search(&self) {
        self.counts().searches += 1;
        self.news.notify_one();
    }

    /// Makes [`run`](Self::run) return after reporting the remaining counts.
    pub(crate) fn end(&self) {
        self.counts().is_ending = true;
        self.news.notify_one();
    }

    /// Reports the counts to the cluster until `end` is called.
    pub(crate) async fn run(&self, node: &Node<Site>) {
        loop {
            self.news.notified().await;
            let is_ending = self.counts().is_ending;
            if !is_ending {
                sleep(INTERVAL).await;
            }
            let (views, searches) = {
                let mut counts = self.counts();
                (std::mem::take(&mut counts.views), std::mem::take(&mut counts.searches))
            };
            if !views.is_empty() || searches > 0 {
                tell(node, Method::Count { views: views.into_iter().collect(), searches }).await;
            }
            if is_ending {
                return;
            }
        }
    }
}

/// Performs the call, retrying with the same request id so that it counts only once.
async fn tell(node: &Node<Site>, method: Method) {
    let request_id = format!("count-{:032x}", rand::random::<u128>());
    while let Err(error) = node.perform(method.clone()).request_id(request_id.clone()).await {
        match error {
            PerformError::NeverProposed { .. } | PerformError::Unknown { .. } => sleep(INTERVAL).await,
            PerformError::NotVisible { .. } => return,
            error => return eprintln!("pkg-stats: views were not counted: {error}"),
        }
    }
}
