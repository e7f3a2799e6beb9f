//! The state shared by all page handlers.

use std::sync::Arc;

use conflux::Node;

use super::answer::Cache;
use super::known::{Known, Lists};
use crate::counter::Counter;
use crate::fetcher::Fetcher;
use crate::registry::Registry;
use crate::site::Site;

pub(crate) struct App {
    pub(crate) node: Node<Site>,
    pub(crate) fetcher: Arc<Fetcher>,
    pub(crate) counter: Counter,
    pub(super) cache: Cache,
    known: Lists,
}

impl App {
    pub(crate) fn new(node: Node<Site>, registry: Registry) -> App {
        App {
            fetcher: Arc::new(Fetcher::new(node.clone(), registry)),
            counter: Counter::default(),
            cache: Cache::default(),
            known: Lists::default(),
            node,
        }
    }

    /// Returns the lists of cached packages.
    pub(super) fn known(&self) -> Arc<Known> {
        self.known.of(|| self.node.state(), self.fetcher.now().day())
    }
}
