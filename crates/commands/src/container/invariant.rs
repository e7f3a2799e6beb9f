//! A container wrapper that checks the invariant after each action.

use std::collections::BTreeSet;
use std::io::Read;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conflux_core::container::holds;
use conflux_core::room_access::changed_rooms;
use conflux_core::{
    BatchContext, Container, Failure, Index, NodeName, Payload, PayloadError, Reduction, hints, on_copy,
};

use crate::container::factory::{Factory, Instances};
use crate::ui::exit::Refusal;

/// A factory that wraps each container of another factory in `Guarded`, to check its invariant.
pub(crate) struct Guarding<F: Factory> {
    factory: F,
    is_checking: bool,
    instances: Instances<Guarded<F::Container>>,
}

/// A container that records invariant violations after each applied action.
///
/// A node also reduces past actions again, between new ones, to rebuild earlier states. A finding therefore depends only
/// on the states before and after its action, so that a repetition yields the same finding, which `Instances` drops.
/// Time travel, dry runs and edited actions bypass the check.
pub(crate) struct Guarded<C> {
    container: C,
    /// If this is false, the wrapper only forwards.
    is_checking: bool,
    seen: Mutex<Violations>,
}

/// The violations of the invariant that have been found.
#[derive(Default)]
struct Violations {
    /// The errors of the invariant that have been recorded.
    reported: BTreeSet<String>,
    broken: Vec<NewViolation>,
}

/// A new violation of the invariant: the previous state satisfied it, or violated it with another message.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct NewViolation {
    pub(crate) by: By,
    pub(crate) message: String,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum By {
    /// The initial state already violates the invariant.
    Nothing,
    /// A state restored from saved data violates the invariant.
    Saving,
    Action {
        index: Index,
        action: String,
        origin: NodeName,
    },
}

impl<F: Factory> Guarding<F> {
    pub(crate) fn new(factory: F) -> Self {
        Guarding { factory, is_checking: true, instances: Instances::new() }
    }

    /// Creates a factory that checks nothing. Its containers have the same type as those of [`new`](Self::new), so a
    /// program that uses both compiles the node only once.
    pub(crate) fn switched_off(factory: F) -> Self {
        Guarding { is_checking: false, ..Guarding::new(factory) }
    }
}

impl<F: Factory> Factory for Guarding<F> {
    type Container = Arc<Guarded<F::Container>>;

    fn make(&self) -> Result<Self::Container, Refusal> {
        let container = self.factory.make()?;
        Ok(self.instances.add(Guarded { container, is_checking: self.is_checking, seen: Mutex::default() }))
    }

    fn name(&self) -> String {
        self.factory.name()
    }

    fn findings(&self) -> Vec<String> {
        let name = self.name();
        let describe = |NewViolation { by, message }| match by {
            By::Nothing => format!("the initial state broke the invariant ({name}): {message}"),
            By::Saving => format!("the saved state broke the invariant ({name}): {message}"),
            By::Action { index, action, .. } => {
                format!("the action {action} at {index} broke the invariant ({name}): {message}")
            }
        };
        let broken = self.instances.news(|container| container.take_broken().into_iter().map(describe).collect());
        [broken, self.factory.findings()].concat()
    }

    fn advice(&self) -> Vec<String> {
        self.factory.advice()
    }
}

impl<C: Container> Guarded<C> {
    /// Wraps another version of the container in the same way.
    fn around(&self, container: C) -> Self {
        Guarded { container, is_checking: self.is_checking, seen: Mutex::default() }
    }

    fn inner(&self) -> &C {
        &self.container
    }

    pub(crate) fn take_broken(&self) -> Vec<NewViolation> {
        std::mem::take(&mut self.seen().broken)
    }

    fn seen(&self) -> MutexGuard<'_, Violations> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the invariant's error. If possible, checks only the rooms that `action` changes.
    fn violation(&self, state: &C::State, action: Option<&C::Action>) -> Option<String> {
        let in_room = self.container.rooms().zip(action).and_then(|(rooms, action)| {
            let results = changed_rooms(rooms, action).map(|room| rooms.invariant_in(state, room));
            Some(results.collect::<Option<Vec<_>>>()?.into_iter().collect::<Result<(), _>>())
        });
        in_room.unwrap_or_else(|| holds(&self.container, state)).err()
    }

    /// Checks a state that no action has produced here. A known violation is not recorded again.
    fn check_loaded(&self, state: &C::State, by: By) {
        if !self.is_checking {
            return;
        }
        let Some(message) = self.violation(state, None) else { return };
        let mut seen = self.seen();
        if seen.reported.insert(message.clone()) {
            seen.broken.push(NewViolation { by, message });
        }
    }
}

conflux_core::forward_runtime!(C, Guarded<C>, Guarded::inner, Guarded::around);

#[deny(clippy::missing_trait_methods)]
impl<C: Container> Container for Guarded<C> {
    conflux_core::forward_container!(C, Guarded::inner, Guarded::around);

    fn initial(&self) -> C::State {
        let state = self.container.initial();
        self.check_loaded(&state, By::Nothing);
        state
    }

    fn restore(&self, input: &mut dyn Read) -> Result<C::State, PayloadError> {
        let state = self.container.restore(input)?;
        self.check_loaded(&state, By::Saving);
        Ok(state)
    }

    fn reduce_batch(
        &self,
        state: &mut C::State,
        batch: &BatchContext,
        actions: &[Reduction<'_, C::Action>],
    ) -> Result<(), Failure> {
        if !self.is_checking || on_copy::is_active() {
            return self.container.reduce_batch(state, batch, actions);
        }
        for reduction in actions {
            // Until the first violation, every state is known to satisfy the invariant.
            let is_sound = self.seen().reported.is_empty();
            let before = if is_sound { None } else { self.violation(state, Some(reduction.action)) };
            self.container.reduce_batch(state, batch, std::slice::from_ref(reduction))?;
            let after = self.violation(state, Some(reduction.action));
            let Some(message) = after.filter(|message| before.as_ref() != Some(message)) else { continue };
            let by = By::Action {
                index: reduction.index,
                action: reduction
                    .action
                    .to_json()
                    .map_or_else(|_| format!("{:?}", reduction.action), |action| action.to_string()),
                origin: reduction.session.node.clone(),
            };
            let mut seen = self.seen();
            seen.reported.insert(message.clone());
            seen.broken.push(NewViolation { by, message });
        }
        Ok(())
    }

    // While checking, the leader reduces committed actions too, so that every node checks each of them.
    fn copies_at_once(&self) -> bool {
        !self.is_checking && hints::copies_at_once(&self.container)
    }
}

#[cfg(test)]
mod tests {
    use conflux_core::{CallNumber, Incarnation, SessionId, Stamps};

    use super::*;
    use crate::container::factory::SharedFactory;
    use crate::container::test_container::{Action, Words};

    /// Appends each word; an empty one clears the state.
    fn take(node: &impl Container<State = Vec<String>, Action = Action>, state: &mut Vec<String>, words: &[&str]) {
        let session = SessionId { node: "a".into(), incarnation: Incarnation(1), number: 1 };
        let batch = BatchContext { base: Index(0), stamps: Stamps::default(), seed: 1 };
        let action = |word: &&str| match *word {
            "" => Action::Clear,
            word => Action::Append { word: word.into() },
        };
        let actions: Vec<Action> = words.iter().map(action).collect();
        let reduction = |(nth, action)| Reduction {
            action,
            index: Index(nth as u64 + 1),
            nth,
            session: &session,
            number: CallNumber::FIRST,
        };
        let reductions: Vec<_> = actions.iter().enumerate().map(reduction).collect();
        node.reduce_batch(state, &batch, &reductions).expect("it is reduced");
    }

    #[test]
    fn a_violating_action_is_reported_once() {
        let factory = Guarding::new(SharedFactory::new(Words::default(), "words".into()));
        let nodes = [factory.make().expect("it is made"), factory.make().expect("it is made")];
        for node in &nodes {
            let mut state = node.initial();
            take(node, &mut state, &["good", "bad", "bad", "", "worse", "", "good"]);
            assert_eq!(state, ["good"]);
        }
        let findings = factory.findings();
        assert_eq!(findings.len(), 2, "{findings:?}");
        let bad = r#"the action {"type":"APPEND","word":"bad"} at 2 broke the invariant (words): there is a bad word"#;
        assert_eq!(findings[0], bad);
        let panicked = r#"{"type":"APPEND","word":"worse"} at 5 broke the invariant (words): the invariant panicked: "#;
        assert!(findings[1].contains(panicked) && findings[1].contains("nobody likes it"), "{findings:?}");
        assert!(factory.findings().is_empty());
    }

    #[test]
    fn rebuilding_past_states_blames_no_other_action() {
        let factory = Guarding::new(SharedFactory::new(Words::default(), "words".into()));
        let node = factory.make().expect("it is made");
        let mut state = node.initial();
        take(&node, &mut state, &["good", "bad"]);
        assert_eq!(factory.findings().len(), 1);
        take(&node, &mut node.initial(), &["good", "bad"]);
        take(&node, &mut node.initial(), &["good"]);
        take(&node, &mut state, &["innocent"]);
        assert_eq!(factory.findings(), Vec::<String>::new());
    }

    #[test]
    fn a_guard_that_is_switched_off_checks_nothing() {
        let factory = Guarding::switched_off(SharedFactory::new(Words::default(), "words".into()));
        let node = factory.make().expect("it is made");
        let mut bytes = Vec::new();
        node.save(&vec!["bad".into()], &mut bytes).expect("it is written");
        let mut state = node.restore(&mut &*bytes).expect("it is read");
        take(&node, &mut state, &["", "bad"]);
        assert_eq!(state, ["bad"]);
        assert_eq!(factory.findings(), Vec::<String>::new());
    }

    #[test]
    fn work_on_a_copy_is_not_checked() {
        let factory = Guarding::new(SharedFactory::new(Words::default(), "words".into()));
        let node = factory.make().expect("it is made");
        let mut state = node.initial();
        on_copy::run(|| take(&node, &mut state, &["bad"]));
        assert_eq!((state, factory.findings()), (vec!["bad".to_owned()], Vec::new()));
    }

    #[test]
    fn a_violating_saved_state_is_reported() {
        let factory = Guarding::new(SharedFactory::new(Words::default(), "words".into()));
        let node = factory.make().expect("it is made");
        let mut bytes = Vec::new();
        node.save(&vec!["bad".into()], &mut bytes).expect("it is written");
        let mut state = node.restore(&mut &*bytes).expect("it is read");
        take(&node, &mut state, &["bad"]);
        assert_eq!(factory.findings(), ["the saved state broke the invariant (words): there is a bad word"]);
    }
}
