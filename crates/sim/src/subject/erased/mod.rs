//! Hides the types of the user's container, so that the simulation and its nodes are compiled only once.
//!
//! [`Erased`] has the methods that the simulation calls on the user's container. Most of those for upgrades are missing, because
//! [`Observed`](super::observed::Observed) simulates upgrades by itself.

mod typed;
mod values;

use std::io::{Read, Write};
use std::sync::Arc;

use conflux::container::SampleScene;
use conflux::runtime::{Runtime, RuntimeRef};
use conflux::{
    BatchContext, CallError, Container, Context, Digest, Failure, PayloadError, Random, Reduction, RoomAccess, Table,
    Users, Wake,
};
use serde_json::Value;

use self::typed::Typed;
use self::values::Types;
pub(crate) use self::values::{AnyAction, AnyMethod, AnyRejection, AnyState};

/// The user's container.
pub(crate) struct Erased {
    container: Arc<dyn Container<State = AnyState, Method = AnyMethod, Action = AnyAction, Rejection = AnyRejection>>,
    runtime: Arc<dyn Runtime<Erased> + Send + Sync>,
}

impl Erased {
    /// Wraps a container, and makes this thread decode values as those of that container.
    pub(crate) fn new<C: Container>(container: Arc<C>) -> Erased {
        Types::select::<C>();
        let typed = Arc::new(Typed(container));
        Erased { container: typed.clone(), runtime: typed }
    }
}

impl Container for Erased {
    type State = AnyState;
    type Method = AnyMethod;
    type Action = AnyAction;
    type Rejection = AnyRejection;

    fn initial(&self) -> AnyState {
        self.container.initial()
    }

    fn decide(
        &self,
        state: &AnyState,
        method: AnyMethod,
        context: &Context<'_>,
    ) -> Result<Option<AnyAction>, AnyRejection> {
        self.container.decide(state, method, context)
    }

    fn reduce(&self, state: &mut AnyState, action: &AnyAction, context: &Context<'_>) {
        self.container.reduce(state, action, context);
    }

    fn reduce_batch(
        &self,
        state: &mut AnyState,
        batch: &BatchContext,
        actions: &[Reduction<'_, AnyAction>],
    ) -> Result<(), Failure> {
        self.container.reduce_batch(state, batch, actions)
    }

    fn wake(&self, state: &AnyState) -> Option<Wake<AnyMethod>> {
        self.container.wake(state)
    }

    fn users(&self) -> Users<AnyState, AnyMethod> {
        self.container.users()
    }

    fn rooms(&self) -> Option<&dyn RoomAccess<AnyState, AnyMethod, AnyAction>> {
        self.container.rooms()
    }

    fn tables(&self) -> Vec<Table> {
        self.container.tables()
    }

    fn invariant(&self, state: &AnyState) -> Result<(), String> {
        self.container.invariant(state)
    }

    fn sample_in(&self, scene: SampleScene<'_, AnyState>, random: &mut Random) -> Result<Option<AnyMethod>, String> {
        self.container.sample_in(scene, random)
    }

    fn version(&self) -> u32 {
        self.container.version()
    }

    fn migrate(&self, from_version: u32, state: &mut AnyState) {
        self.container.migrate(from_version, state);
    }

    fn code(&self) -> Digest {
        self.container.code()
    }

    fn earlier_codes(&self) -> Vec<Digest> {
        self.container.earlier_codes()
    }

    fn methods(&self) -> Vec<String> {
        self.container.methods()
    }

    fn method(&self, name: &str, arguments: Vec<Value>) -> Result<AnyMethod, CallError> {
        self.container.method(name, arguments)
    }

    fn save(&self, state: &AnyState, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        self.container.save(state, output)
    }

    fn restore(&self, input: &mut dyn Read) -> Result<AnyState, PayloadError> {
        self.container.restore(input)
    }

    fn runtime(&self) -> RuntimeRef<'_, Self> {
        RuntimeRef::Own(&*self.runtime)
    }
}
