//! A container wrapper that checks the invariant after each action.

use std::io::{Read, Write};
use std::sync::{Arc, Mutex, PoisonError};

use conflux_core::container::holds;
use conflux_core::{
    BatchContext, Call, CallError, Container, Context, Decided, Digest, Failure, Index, NodeName, Payload,
    PayloadError, Random, Reduction, Shape, Wake,
};
use serde_json::Value;

use crate::container::factory::{Factory, Made};
use crate::ui::exit::Refusal;

/// Wraps each container of another factory in `Guarded`.
pub(crate) struct Guarding<F: Factory> {
    factory: F,
    made: Made<Guarded<F::Container>>,
}

/// A container that records invariant violations after each applied action.
pub(crate) struct Guarded<C> {
    container: C,
    seen: Mutex<Seen>,
}

#[derive(Default)]
struct Seen {
    /// The invariant's last error, kept so that it is reported only once.
    said: Option<String>,
    broken: Vec<Broken>,
}

/// A new violation: the previous state satisfied the invariant, or violated it with another message.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Broken {
    pub(crate) by: By,
    pub(crate) said: String,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum By {
    /// The initial state.
    Nothing,
    /// A state restored from saved data.
    Saving,
    Action {
        index: Index,
        action: String,
        origin: NodeName,
    },
}

impl<F: Factory> Guarding<F> {
    pub(crate) fn new(factory: F) -> Self {
        Guarding { factory, made: Made::new() }
    }
}

impl<F: Factory> Factory for Guarding<F> {
    type Container = Arc<Guarded<F::Container>>;

    fn make(&self) -> Result<Self::Container, Refusal> {
        Ok(self.made.add(Guarded { container: self.factory.make()?, seen: Mutex::default() }))
    }

    fn name(&self) -> String {
        self.factory.name()
    }

    fn findings(&self) -> Vec<String> {
        let name = self.name();
        let say = |Broken { by, said }| match by {
            By::Nothing => format!("the initial state broke the invariant ({name}): {said}"),
            By::Saving => format!("the saved state broke the invariant ({name}): {said}"),
            By::Action { index, action, .. } => {
                format!("the action {action} at {index} broke the invariant ({name}): {said}")
            }
        };
        let broken = self.made.news(|container| container.take_broken().into_iter().map(say).collect());
        [broken, self.factory.findings()].concat()
    }

    fn advice(&self) -> Vec<String> {
        self.factory.advice()
    }
}

impl<C: Container> Guarded<C> {
    pub(crate) fn take_broken(&self) -> Vec<Broken> {
        std::mem::take(&mut self.seen.lock().unwrap_or_else(PoisonError::into_inner).broken)
    }

    fn ask(&self, state: &C::State, by: impl FnOnce() -> By) {
        let said = holds(&self.container, state).err();
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(said) = said.clone().filter(|_| seen.said != said) {
            seen.broken.push(Broken { by: by(), said });
        }
        seen.said = said;
    }
}

impl<C: Container> Container for Guarded<C> {
    type State = C::State;
    type Method = C::Method;
    type Action = C::Action;
    type Rejection = C::Rejection;

    fn initial(&self) -> C::State {
        let state = self.container.initial();
        self.ask(&state, || By::Nothing);
        state
    }

    fn decide(
        &self,
        state: &C::State,
        method: C::Method,
        context: &Context<'_>,
    ) -> Result<Option<C::Action>, C::Rejection> {
        self.container.decide(state, method, context)
    }

    fn reduce(&self, state: &mut C::State, action: &C::Action, context: &Context<'_>) {
        self.container.reduce(state, action, context);
    }

    fn version(&self) -> u32 {
        self.container.version()
    }

    fn migrate(&self, from_version: u32, state: &mut C::State) {
        self.container.migrate(from_version, state);
    }

    fn code(&self) -> Digest {
        self.container.code()
    }

    fn edition(&self) -> Option<Arc<[u8]>> {
        self.container.edition()
    }

    fn of_edition(&self, edition: &[u8]) -> Result<Self, String> {
        Ok(Guarded { container: self.container.of_edition(edition)?, seen: Mutex::default() })
    }

    fn for_history(&self, version: u32, code: Digest) -> Option<Self> {
        Some(Guarded { container: self.container.for_history(version, code)?, seen: Mutex::default() })
    }

    fn other_version(&self) -> Option<Self> {
        Some(Guarded { container: self.container.other_version()?, seen: Mutex::default() })
    }

    fn fingerprint(&self, method: &C::Method) -> Result<Digest, PayloadError> {
        self.container.fingerprint(method)
    }

    fn shape(&self) -> Shape {
        self.container.shape()
    }

    fn judge(
        &self,
        state: &C::State,
        method: C::Method,
        context: &Context<'_>,
    ) -> Result<Result<Option<C::Action>, C::Rejection>, Failure> {
        self.container.judge(state, method, context)
    }

    fn take_over(&self, before: &Self, state: &mut C::State, is_trial: bool) -> Result<(), Failure> {
        self.container.take_over(&before.container, state, is_trial)
    }

    fn ignored_version(&self) -> Option<u32> {
        self.container.ignored_version()
    }

    fn migrates(&self) -> bool {
        self.container.migrates()
    }

    fn extends(&self, earlier: &C::State, state: &C::State) -> bool {
        self.container.extends(earlier, state)
    }

    fn earlier_codes(&self) -> Vec<Digest> {
        self.container.earlier_codes()
    }

    fn may_take_long(&self) -> bool {
        self.container.may_take_long()
    }

    fn tells_when_long(&self) -> bool {
        self.container.tells_when_long()
    }

    // Make the leader reduce committed actions too, so that every node checks each of them.
    fn copies_at_once(&self) -> bool {
        false
    }

    fn wake(&self, state: &C::State) -> Option<Wake<C::Method>> {
        self.container.wake(state)
    }

    fn methods(&self) -> Vec<String> {
        self.container.methods()
    }

    fn method(&self, name: &str, arguments: Vec<Value>) -> Result<C::Method, CallError> {
        self.container.method(name, arguments)
    }

    fn sample(&self, random: &mut Random) -> Result<Option<C::Method>, String> {
        self.container.sample(random)
    }

    fn invariant(&self, state: &C::State) -> Result<(), String> {
        self.container.invariant(state)
    }

    fn save(&self, state: &C::State, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        self.container.save(state, output)
    }

    fn restore(&self, input: &mut dyn Read) -> Result<C::State, PayloadError> {
        let state = self.container.restore(input)?;
        self.ask(&state, || By::Saving);
        Ok(state)
    }

    fn decide_batch(&self, state: &mut C::State, batch: &BatchContext, calls: Vec<Call<C::Method>>) -> Decided<Self> {
        let Decided { decisions, damaged } = self.container.decide_batch(state, batch, calls);
        Decided { decisions, damaged }
    }

    fn try_reduce(
        &self,
        state: &mut C::State,
        batch: &BatchContext,
        action: &Reduction<'_, C::Action>,
    ) -> Result<(), Failure> {
        self.container.try_reduce(state, batch, action)
    }

    fn reduce_batch(
        &self,
        state: &mut C::State,
        batch: &BatchContext,
        actions: &[Reduction<'_, C::Action>],
    ) -> Result<(), Failure> {
        for reduction in actions {
            self.container.reduce_batch(state, batch, std::slice::from_ref(reduction))?;
            self.ask(state, || By::Action {
                index: reduction.index,
                action: reduction
                    .action
                    .to_json()
                    .map_or_else(|_| format!("{:?}", reduction.action), |action| action.to_string()),
                origin: reduction.session.node.clone(),
            });
        }
        Ok(())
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
    fn the_action_that_breaks_it_is_told_once() {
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
    fn a_saved_state_that_breaks_it_is_told() {
        let factory = Guarding::new(SharedFactory::new(Words::default(), "words".into()));
        let node = factory.make().expect("it is made");
        let mut bytes = Vec::new();
        node.save(&vec!["bad".into()], &mut bytes).expect("it is written");
        let mut state = node.restore(&mut &*bytes).expect("it is read");
        take(&node, &mut state, &["bad"]);
        assert_eq!(factory.findings(), ["the saved state broke the invariant (words): there is a bad word"]);
    }
}
