//! Factories that create a container (the application's initial state, methods and reducer) for each node.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use conflux::Node;
use conflux_core::Container;
use conflux_core::conversion::ConversionError;

use crate::ui::exit::Refusal;

pub(crate) trait Factory: Send + Sync + 'static {
    type Container: Container;

    /// Creates a container for one node. It shares no state with earlier ones that could hide a divergence between
    /// nodes.
    fn make(&self) -> Result<Self::Container, Refusal>;

    /// Makes [`findings`](Self::findings) and [`advice`](Self::advice) also cover the code that `node` runs after an upgrade.
    fn follow(&self, _node: Weak<Node<Self::Container>>) {}

    /// Returns the container's name for messages.
    fn name(&self) -> String;

    /// Returns the names of the container's views and selects. A factory overrides this if `make` is expensive or can fail.
    fn views(&self) -> Vec<String> {
        self.make().map(|container| view_names(&container)).unwrap_or_default()
    }

    /// Whether the container has rooms. A factory overrides this if `make` is expensive or can fail.
    fn has_rooms(&self) -> bool {
        self.make().is_ok_and(|container| container.rooms().is_some())
    }

    /// Returns the container's [`call_noun`]. A factory overrides this if `make` is expensive or can fail.
    fn call_noun(&self) -> &'static str {
        self.make().map_or("method", |container| call_noun(&container))
    }

    /// Returns the container's source files. A Rust container has none.
    fn files(&self) -> Vec<PathBuf> {
        Vec::new()
    }

    /// Fails if the user named no script and the backup or incident `file` contains none (`carries_code` is false).
    fn check_code(&self, file: &Path, carries_code: bool) -> Result<(), Refusal> {
        if carries_code || !self.is_of_the_data() {
            return Ok(());
        }
        Err(Refusal::new(format!("{}: the file contains no script; pass APP.js after FILE", file.display())))
    }

    /// Fails if the container's version is lower than `_saved_by`, the version of the code that saved the state.
    fn check_version(&self, _saved_by: u32) -> Result<(), Refusal> {
        Ok(())
    }

    /// Whether the user named no script, so that the one stored in a backup or incident file is to run.
    fn is_of_the_data(&self) -> bool {
        false
    }

    /// Returns the problems, such as nondeterminism or a broken invariant, found since this was last called. Each is
    /// returned only once.
    fn findings(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the mistakes that the container's source shows.
    fn likely_mistakes(&self) -> Vec<LikelyMistake> {
        Vec::new()
    }

    /// Returns suggestions for improving the containers' code, each only once.
    fn advice(&self) -> Vec<String> {
        Vec::new()
    }
}

/// A mistake in a container's source.
pub(crate) struct LikelyMistake {
    /// The place, the mistake and its remedy.
    pub(crate) text: String,
    /// Whether the code cannot be meant as it is.
    pub(crate) is_certain: bool,
}

/// Fails if `version`, which `subject` has, is below that of the code that has saved the state.
pub(crate) fn check_version(subject: &str, version: u32, saved_by: u32) -> Result<(), Refusal> {
    if version >= saved_by {
        return Ok(());
    }
    Err(Refusal::new(ConversionError::LowerVersion { subject: subject.into(), version, present: saved_by }))
}

/// Returns what messages call the functions that a container offers to callers.
pub(crate) fn call_noun(container: &impl Container) -> &'static str {
    if conflux_core::sleep::has_mutations(container) { "mutation" } else { "method" }
}

pub(crate) fn view_names(container: &impl Container) -> Vec<String> {
    container.users().views_and_selects().map(str::to_owned).collect()
}

/// Tracks the containers of running nodes, and the messages already reported.
pub(crate) struct Instances<C> {
    alive: Mutex<Vec<Instance<C>>>,
    reported: Mutex<BTreeSet<String>>,
}

/// Returns a container for as long as it, or its node, exists.
type Instance<C> = Box<dyn Fn() -> Option<Arc<C>> + Send>;

impl<C: Container> Instances<C> {
    pub(crate) fn new() -> Self {
        Instances { alive: Mutex::default(), reported: Mutex::default() }
    }

    pub(crate) fn add(&self, container: C) -> Arc<C> {
        let container = Arc::new(container);
        let weak = Arc::downgrade(&container);
        self.track(Box::new(move || weak.upgrade()));
        container
    }

    /// Tracks whichever container `node` runs.
    #[cfg(feature = "scripts")]
    pub(crate) fn follow(&self, node: Weak<Node<Arc<C>>>) {
        self.track(Box::new(move || Some(Arc::clone(&*node.upgrade()?.container()))));
    }

    fn track(&self, instance: Instance<C>) {
        let mut alive = self.alive.lock().unwrap_or_else(PoisonError::into_inner);
        alive.retain(|instance| instance().is_some());
        alive.push(instance);
    }

    /// Collects messages from each live container with `messages_of`, and returns those not returned before. Every node
    /// finds the same problems, so duplicates are dropped.
    pub(crate) fn news(&self, messages_of: impl Fn(&C) -> Vec<String>) -> Vec<String> {
        let alive = self.alive.lock().unwrap_or_else(PoisonError::into_inner);
        let message = alive.iter().filter_map(|instance| instance()).flat_map(|container| messages_of(&container));
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        message.filter(|message| reported.insert(message.clone())).collect()
    }
}

/// A factory for a Rust container. All nodes share the same value.
pub(crate) struct SharedFactory<C> {
    container: Arc<C>,
    name: String,
}

impl<C: Container> SharedFactory<C> {
    pub(crate) fn new(container: C, name: String) -> Self {
        SharedFactory { container: Arc::new(container), name }
    }
}

impl<C: Container> Factory for SharedFactory<C> {
    type Container = Arc<C>;

    fn make(&self) -> Result<Arc<C>, Refusal> {
        Ok(self.container.clone())
    }

    fn name(&self) -> String {
        self.name.clone()
    }
}
