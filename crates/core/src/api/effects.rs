//! Effects: work outside the cluster, such as sending a mail, that a state asks the leader to do.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::base::failure::Failure;

/// How an effect ended. Its JSON is `{"result": ...}` or `{"error": "..."}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EffectOutcome {
    /// The effect succeeded with this value.
    Result(Value),
    /// The leader gave up. An earlier attempt may still have succeeded, for example under another leader.
    Error(String),
}

/// An open effect of a state.
#[doc(hidden)]
pub struct Effect<M> {
    /// A UUID.
    pub id: Arc<str>,
    /// The name of the function or webhook that runs the effect.
    pub kind: Arc<str>,
    /// The arguments as JSON text.
    pub arguments: String,
    /// The elapsed time at which the leader gives up.
    pub until: Option<Duration>,
    /// Builds the call that records the outcome.
    pub method: Box<dyn Fn(EffectOutcome) -> M + Send + Sync>,
}

/// Collects the open effects of a state. See [`Container::effects`](crate::Container::effects).
pub struct Effects<M>(Mode<M>);

enum Mode<M> {
    List(Result<Vec<Effect<M>>, Failure>),
    /// Only checks for one id, without the cost of serializing arguments.
    Find {
        id: Arc<str>,
        is_found: bool,
    },
}

impl<M: 'static> Effects<M> {
    /// Adds an effect that is retried until it succeeds.
    ///
    /// `id` must be a UUID from [`Context::uuid`](crate::Context::uuid). `kind` names the function that runs the effect
    /// with `arguments`. The leader then performs `method(id, outcome)`, whose action must remove the effect.
    pub fn add(&mut self, id: &str, kind: &str, arguments: &impl Serialize, method: fn(String, EffectOutcome) -> M) {
        self.push(id, kind, arguments, method, None);
    }

    /// Like [`add`](Self::add), but the outcome is an error if no attempt has succeeded by the
    /// [elapsed time](crate::Context::elapsed) `until`.
    pub fn add_until(
        &mut self,
        id: &str,
        kind: &str,
        arguments: &impl Serialize,
        method: fn(String, EffectOutcome) -> M,
        until: Duration,
    ) {
        self.push(id, kind, arguments, method, Some(until));
    }

    /// Returns the only id that matters, if the leader just checks whether that effect is open. A state with thousands of
    /// open effects can then look it up, instead of adding all of them for each outcome.
    #[must_use]
    pub fn wanted(&self) -> Option<&str> {
        if let Mode::Find { id, .. } = &self.0 { Some(id) } else { None }
    }

    fn push(
        &mut self,
        id: &str,
        kind: &str,
        arguments: &impl Serialize,
        method: fn(String, EffectOutcome) -> M,
        until: Option<Duration>,
    ) {
        match &mut self.0 {
            Mode::Find { id: wanted, is_found } => *is_found |= **wanted == *id,
            Mode::List(Ok(list)) => match serde_json::to_string(arguments) {
                Ok(arguments) => {
                    let id: Arc<str> = id.into();
                    let own = id.clone();
                    let method = Box::new(move |outcome| method(own.to_string(), outcome));
                    list.push(Effect { id, kind: kind.into(), arguments, until, method });
                }
                Err(error) => {
                    let message = format!("the arguments of the effect {id:?} are not JSON: {error}");
                    self.0 = Mode::List(Err(Failure { message, at: None }));
                }
            },
            Mode::List(Err(_)) => {}
        }
    }

    /// Returns the effects that `fill` adds.
    pub(crate) fn list(fill: impl FnOnce(&mut Effects<M>)) -> Result<Vec<Effect<M>>, Failure> {
        let mut effects = Effects(Mode::List(Ok(Vec::new())));
        fill(&mut effects);
        if let Mode::List(list) = effects.0 { list } else { Ok(Vec::new()) }
    }

    /// Returns whether `fill` adds an effect with this id.
    pub(crate) fn contains(id: &Arc<str>, fill: impl FnOnce(&mut Effects<M>)) -> bool {
        let mut effects = Effects(Mode::Find { id: id.clone(), is_found: false });
        fill(&mut effects);
        matches!(effects.0, Mode::Find { is_found: true, .. })
    }
}
