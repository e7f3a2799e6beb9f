//! What is simulated: a container, and what is asked of it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use conflux::container::sampled;
use conflux::panics::caught;
use conflux::{Container, Failure, Random};

use crate::program::Program;
use crate::wrong::{Promise, Wrong};

type Make<C> = Arc<dyn Fn() -> Result<Arc<C>, String> + Send + Sync>;
type Fatal = Arc<dyn Fn(&Failure) -> bool + Send + Sync>;
type Draw<C> = Arc<dyn Fn(&mut Random) -> <C as Container>::Method + Send + Sync>;

/// A container, made as often as there are nodes, and calls of it.
pub(crate) struct Subject<C: Container> {
    make: Make<C>,
    /// Where they are not the container's own samples.
    pub(crate) draw: Option<Draw<C>>,
    /// Failures of calls by which a run ends.
    pub(crate) fatal: Option<Fatal>,
    /// In two runs of three, an operator upgrades the cluster now and then.
    pub(crate) has_upgrades: bool,
    /// Nobody waits for it any more.
    pub(crate) stopped: Arc<AtomicBool>,
}

impl<C: Container> Clone for Subject<C> {
    fn clone(&self) -> Self {
        Subject {
            make: self.make.clone(),
            draw: self.draw.clone(),
            fatal: self.fatal.clone(),
            has_upgrades: self.has_upgrades,
            stopped: self.stopped.clone(),
        }
    }
}

impl<C: Container> Subject<C> {
    /// `make` is called for each node, and each time it is opened.
    pub(crate) fn new(make: impl Fn() -> Result<Arc<C>, String> + Send + Sync + 'static) -> Self {
        Subject { make: Arc::new(make), draw: None, fatal: None, has_upgrades: false, stopped: Arc::default() }
    }

    /// The program that founds the cluster in the run of a seed.
    pub(crate) fn founded_by(&self, seed: u64) -> Program {
        if self.has_upgrades { Program::of_seed(seed) } else { Program::Fixed }
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    pub(crate) fn is_fatal(&self, failure: &Failure) -> bool {
        self.fatal.as_ref().is_some_and(|fatal| fatal(failure))
    }

    pub(crate) fn make(&self) -> Result<Arc<C>, String> {
        (self.make)()
    }

    /// A call, drawn; `None` when there is nothing to call this time.
    pub(crate) fn call(&self, container: &C, random: &mut Random) -> Result<Option<C::Method>, Wrong> {
        let broken = |error: String| Wrong::new(Promise::Samples, error);
        match &self.draw {
            Some(draw) => {
                caught("drawing a call", || draw(random)).map(Some).map_err(|failure| broken(failure.to_string()))
            }
            None => sampled(container, random).map_err(broken),
        }
    }
}
