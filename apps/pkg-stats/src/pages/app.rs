//! The state shared by all page handlers.

use std::sync::Arc;

use conflux::Node;

use super::featured::{Featured, LastFeatured};
use super::lookup::Lookup;
use super::memo::Memo;
use crate::counter::Counter;
use crate::fetcher::Fetcher;
use crate::registry::Registry;
use crate::site::Site;

pub(crate) struct App {
    pub(crate) node: Node<Site>,
    pub(crate) fetcher: Arc<Fetcher>,
    pub(crate) counter: Counter,
    /// READMEs as HTML.
    pub(super) readmes: Memo<str>,
    /// Pages as gzip.
    pub(super) compressed: Memo<[u8]>,
    featured: LastFeatured,
}

impl App {
    pub(crate) fn new(node: Node<Site>, registry: Registry) -> App {
        App {
            fetcher: Arc::new(Fetcher::new(node.clone(), registry)),
            counter: Counter::default(),
            readmes: Memo::new(),
            compressed: Memo::new(),
            featured: LastFeatured::default(),
            node,
        }
    }

    pub(super) fn lookup(&self) -> Lookup {
        let outages = self.fetcher.outages().clone();
        Lookup { state: self.node.state(), now: self.fetcher.now(), has_quorum: self.fetcher.has_quorum(), outages }
    }

    pub(super) fn featured(&self) -> Arc<Featured> {
        self.featured.get(&self.lookup())
    }
}
