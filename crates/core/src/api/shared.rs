//! Implements `Container` for `Arc<C>`, so that several nodes in one process can share a container.

use std::io::{Read, Write};
use std::sync::Arc;

use crate::api::container::{BatchContext, Call, Container, Decided, Reduction};
use crate::api::wake::Wake;
use crate::base::context::{Context, Random};
use crate::base::digest::Digest;
use crate::base::failure::Failure;
use crate::base::payload_error::PayloadError;
use crate::reflect::call::CallError;
use crate::reflect::shape::Shape;

impl<C: Container> Container for Arc<C> {
    type State = C::State;
    type Method = C::Method;
    type Action = C::Action;
    type Rejection = C::Rejection;

    fn initial(&self) -> C::State {
        (**self).initial()
    }

    fn decide(
        &self,
        state: &C::State,
        method: C::Method,
        context: &Context<'_>,
    ) -> Result<Option<C::Action>, C::Rejection> {
        (**self).decide(state, method, context)
    }

    fn reduce(&self, state: &mut C::State, action: &C::Action, context: &Context<'_>) {
        (**self).reduce(state, action, context);
    }

    fn version(&self) -> u32 {
        (**self).version()
    }

    fn migrate(&self, from_version: u32, state: &mut C::State) {
        (**self).migrate(from_version, state);
    }

    fn code(&self) -> Digest {
        (**self).code()
    }

    fn earlier_codes(&self) -> Vec<Digest> {
        (**self).earlier_codes()
    }

    fn edition(&self) -> Option<Arc<[u8]>> {
        (**self).edition()
    }

    fn of_edition(&self, edition: &[u8]) -> Result<Self, String> {
        (**self).of_edition(edition).map(Arc::new)
    }

    fn other_version(&self) -> Option<Self> {
        (**self).other_version().map(Arc::new)
    }

    fn for_history(&self, version: u32, code: Digest) -> Option<Self> {
        (**self).for_history(version, code).map(Arc::new)
    }

    fn fingerprint(&self, method: &C::Method) -> Result<Digest, PayloadError> {
        (**self).fingerprint(method)
    }

    fn shape(&self) -> Shape {
        (**self).shape()
    }

    fn judge(
        &self,
        state: &C::State,
        method: C::Method,
        context: &Context<'_>,
    ) -> Result<Result<Option<C::Action>, C::Rejection>, Failure> {
        (**self).judge(state, method, context)
    }

    fn take_over(&self, before: &Self, state: &mut C::State, is_trial: bool) -> Result<(), Failure> {
        (**self).take_over(before, state, is_trial)
    }

    fn ignored_version(&self) -> Option<u32> {
        (**self).ignored_version()
    }

    fn migrates(&self) -> bool {
        (**self).migrates()
    }

    fn extends(&self, earlier: &C::State, state: &C::State) -> bool {
        (**self).extends(earlier, state)
    }

    fn may_take_long(&self) -> bool {
        (**self).may_take_long()
    }

    fn tells_when_long(&self) -> bool {
        (**self).tells_when_long()
    }

    fn copies_at_once(&self) -> bool {
        (**self).copies_at_once()
    }

    fn wake(&self, state: &C::State) -> Option<Wake<C::Method>> {
        (**self).wake(state)
    }

    fn methods(&self) -> Vec<String> {
        (**self).methods()
    }

    fn method(&self, name: &str, arguments: Vec<serde_json::Value>) -> Result<C::Method, CallError> {
        (**self).method(name, arguments)
    }

    fn sample(&self, random: &mut Random) -> Result<Option<C::Method>, String> {
        (**self).sample(random)
    }

    fn invariant(&self, state: &C::State) -> Result<(), String> {
        (**self).invariant(state)
    }

    fn save(&self, state: &C::State, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        (**self).save(state, output)
    }

    fn restore(&self, input: &mut dyn Read) -> Result<C::State, PayloadError> {
        (**self).restore(input)
    }

    fn decide_batch(&self, state: &mut C::State, batch: &BatchContext, calls: Vec<Call<C::Method>>) -> Decided<Self> {
        let Decided { decisions, damaged } = (**self).decide_batch(state, batch, calls);
        Decided { decisions, damaged }
    }

    fn reduce_batch(
        &self,
        state: &mut C::State,
        batch: &BatchContext,
        actions: &[Reduction<'_, C::Action>],
    ) -> Result<(), Failure> {
        (**self).reduce_batch(state, batch, actions)
    }

    fn try_reduce(
        &self,
        state: &mut C::State,
        batch: &BatchContext,
        action: &Reduction<'_, C::Action>,
    ) -> Result<(), Failure> {
        (**self).try_reduce(state, batch, action)
    }
}
