//! The user's models of the receivers of effects.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use conflux::{EffectCall, EffectError};
use serde_json::Value;

/// The receiver of one kind of effect during one run, for a container with the state `T`.
pub(crate) trait Receiver<T>: Send {
    fn receive(&mut self, call: &EffectCall) -> Result<Value, EffectError>;

    /// Checks what was received against the container's final state.
    fn check(&self, state: &T) -> Result<(), String>;
}

/// Creates a receiver for each run.
pub(crate) struct ReceiverFactory<T> {
    make: Box<dyn Fn() -> Box<dyn Receiver<T>> + Send + Sync>,
    was_used: Arc<AtomicBool>,
}

struct Model<S, R, K> {
    memory: S,
    functions: Arc<(R, K)>,
    was_used: Arc<AtomicBool>,
}

impl<T, S, R, K> Receiver<T> for Model<S, R, K>
where
    S: Send,
    R: Fn(&mut S, &EffectCall) -> Result<Value, EffectError> + Send + Sync,
    K: Fn(&S, &T) -> Result<(), String> + Send + Sync,
{
    fn receive(&mut self, call: &EffectCall) -> Result<Value, EffectError> {
        self.was_used.store(true, Ordering::Relaxed);
        (self.functions.0)(&mut self.memory, call)
    }

    fn check(&self, state: &T) -> Result<(), String> {
        (self.functions.1)(&self.memory, state)
    }
}

impl<T: 'static> ReceiverFactory<T> {
    pub(crate) fn new<S: Default + Send + 'static>(
        receive: impl Fn(&mut S, &EffectCall) -> Result<Value, EffectError> + Send + Sync + 'static,
        check: impl Fn(&S, &T) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        let functions = Arc::new((receive, check));
        let was_used = Arc::new(AtomicBool::new(false));
        let shared = was_used.clone();
        let make = move || -> Box<dyn Receiver<T>> {
            Box::new(Model { memory: S::default(), functions: functions.clone(), was_used: shared.clone() })
        };
        ReceiverFactory { make: Box::new(make), was_used }
    }

    pub(crate) fn make(&self) -> Box<dyn Receiver<T>> {
        (self.make)()
    }

    /// Returns whether any run's receiver has got an effect.
    pub(crate) fn was_used(&self) -> bool {
        self.was_used.load(Ordering::Relaxed)
    }
}
