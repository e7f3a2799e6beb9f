//! Effects: work outside the cluster, such as sending a mail, that a state asks the leader to do.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::base::failure::Failure;
use crate::reflect::call::CallError;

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
    /// Set if the state counts the attempts.
    pub count: Option<AttemptCount<M>>,
}

/// Builds the call that begins the attempt with a number or, if there are parts, that records its progress.
type AttemptMethod<M> = dyn Fn(u32, Vec<Value>) -> Result<M, CallError> + Send + Sync;

/// The count of an effect's attempts, which the leader commits before each attempt.
#[doc(hidden)]
pub struct AttemptCount<M> {
    /// The number of the last attempt that has begun, under any leader.
    pub last: u32,
    /// The number of the attempt after which the leader gives up.
    pub max: Option<u32>,
    /// Whether the effect has a mutation that takes parts.
    pub takes_parts: bool,
    /// Builds the calls of an attempt. A call without an action means that the attempt must end.
    pub method: Arc<AttemptMethod<M>>,
}

impl<M: 'static> AttemptCount<M> {
    /// Converts the calls for a wrapper with another method type.
    #[must_use]
    pub fn map<N>(self, wrap: impl Fn(M) -> N + Send + Sync + 'static) -> AttemptCount<N> {
        let AttemptCount { last, max, takes_parts, method } = self;
        AttemptCount { last, max, takes_parts, method: Arc::new(move |number, parts| method(number, parts).map(&wrap)) }
    }
}

/// An open effect that cannot run. It does not affect the others.
#[doc(hidden)]
pub struct InvalidEffect {
    /// Its key in the state, which need not be a UUID.
    pub id: Arc<str>,
    /// Its kind, if it has a valid one.
    pub kind: Option<Arc<str>>,
    /// What is wrong with it.
    pub failure: Failure,
}

/// A container's own record of the effects that it has listed. With it, the next listing needs only the changes.
#[doc(hidden)]
pub type Bookmark = Arc<dyn Any + Send + Sync>;

/// The part of a list of effects that does not depend on the method type. The default describes a whole list.
#[doc(hidden)]
#[derive(Default)]
pub struct Listing {
    /// The effects that cannot run.
    pub invalid: Vec<InvalidEffect>,
    /// Whether only the effects that are new or changed since the given bookmark are listed.
    pub is_changes: bool,
    /// The effects that were removed since the given bookmark.
    pub closed: Vec<Arc<str>>,
    /// Whether further effects or changes follow in the next listing, even if the state stays the same.
    pub has_more: bool,
    /// The failure of a timer that waits for another attempt. It is reported, but holds up no other work.
    pub failed_timer: Option<Failure>,
    /// The bookmark for the next listing.
    pub bookmark: Option<Bookmark>,
}

/// Collects the open effects of a state. See [`Container::effects`](crate::Container::effects).
pub struct Effects<M>(Mode<M>);

enum Mode<M> {
    List {
        effects: Vec<Effect<M>>,
        listing: Listing,
        since: Option<Bookmark>,
    },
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

    /// Lets a state with many open effects list only their changes.
    ///
    /// Pass a cheap copy of the collection that holds the effects, such as a persistent map. If this returns `None`, add
    /// all effects. Otherwise it returns the copy from the previous listing: then add only the effects that are new or
    /// have changed, and pass the others that are gone to [`remove`](Self::remove).
    ///
    /// The copy must cover all effects of the state. Pass a tuple if they are in several collections.
    ///
    /// # Panics
    /// Panics if it is called twice in one listing. The leader then reports that `effects` fails.
    pub fn since<T: Any + Send + Sync>(&mut self, copy: T) -> Option<Arc<T>> {
        let Mode::List { listing, since, .. } = &mut self.0 else { return None };
        assert!(listing.bookmark.is_none(), "`Effects::since` was called twice: pass all collections as one tuple");
        let before = since.take().and_then(|before| before.downcast().ok());
        listing.bookmark = Some(Arc::new(copy) as Bookmark);
        listing.is_changes = before.is_some();
        before
    }

    /// Reports that an effect is no longer open. It is needed only after [`since`](Self::since) has returned a copy.
    pub fn remove(&mut self, id: &str) {
        if let Mode::List { listing, .. } = &mut self.0 {
            listing.closed.push(id.into());
        }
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
            Mode::List { effects, listing, .. } => match serde_json::to_string(arguments) {
                Ok(arguments) => {
                    let id: Arc<str> = id.into();
                    let own = id.clone();
                    let method = Box::new(move |outcome| method(own.to_string(), outcome));
                    effects.push(Effect { id, kind: kind.into(), arguments, until, method, count: None });
                }
                Err(error) => {
                    let message = format!("the arguments of the effect {id:?} are not JSON: {error}");
                    let failure = Failure { message, at: None };
                    listing.invalid.push(InvalidEffect { id: id.into(), kind: Some(kind.into()), failure });
                }
            },
        }
    }

    /// Adds a whole list of effects, from a container with its own runtime.
    pub(crate) fn extend(&mut self, listed: Vec<Effect<M>>, invalid: Vec<InvalidEffect>) {
        match &mut self.0 {
            Mode::Find { id, is_found } => *is_found |= listed.iter().any(|effect| effect.id == *id),
            Mode::List { effects, listing, .. } => {
                effects.extend(listed);
                listing.invalid.extend(invalid);
            }
        }
    }

    /// Returns the effects that `fill` adds.
    pub(crate) fn list(since: Option<Bookmark>, fill: impl FnOnce(&mut Effects<M>)) -> (Vec<Effect<M>>, Listing) {
        let mut effects = Effects(Mode::List { effects: Vec::new(), listing: Listing::default(), since });
        fill(&mut effects);
        if let Mode::List { effects, listing, .. } = effects.0 { (effects, listing) } else { Default::default() }
    }

    /// Returns whether `fill` adds an effect with this id.
    pub(crate) fn contains(id: &Arc<str>, fill: impl FnOnce(&mut Effects<M>)) -> bool {
        let mut effects = Effects(Mode::Find { id: id.clone(), is_found: false });
        fill(&mut effects);
        matches!(effects.0, Mode::Find { is_found: true, .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "`Effects::since` was called twice")]
    fn a_second_bookmark_in_one_listing_panics() {
        Effects::<()>::list(None, |effects| drop([effects.since(1), effects.since(2)]));
    }
}
