//! The states, methods, actions and rejections of any container, without their types.

use std::any::Any;
use std::cell::Cell;
use std::fmt::{self, Debug, Display};
use std::io::Write;
use std::sync::Arc;

use conflux::{CallError, CallName, Container, Digest, Payload, PayloadError, Shape};
use serde_json::Value;

/// The functions of a container's types that [`Payload`] calls without a value.
#[derive(Clone, Copy)]
pub(super) struct Types {
    state: TypeFunctions<AnyState>,
    method: TypeFunctions<AnyMethod>,
    action: TypeFunctions<AnyAction>,
    rejection: TypeFunctions<AnyRejection>,
}

/// The functions of one of a container's types that need no value.
struct TypeFunctions<V> {
    decode: fn(&[u8]) -> Result<V, PayloadError>,
    shape: fn() -> Shape,
}

impl<V> Clone for TypeFunctions<V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<V> Copy for TypeFunctions<V> {}

thread_local! {
    /// The types of the container that this thread simulates. All nodes of a run share one thread, and one container type.
    static TYPES: Cell<Option<Types>> = const { Cell::new(None) };
}

impl Types {
    /// Makes this thread decode values as those of `C`.
    pub(super) fn select<C: Container>() {
        TYPES.set(Some(Types {
            state: TypeFunctions { decode: |bytes| C::State::decode(bytes).map(AnyState::new), shape: C::State::shape },
            method: TypeFunctions {
                decode: |bytes| C::Method::decode(bytes).map(AnyMethod::new),
                shape: C::Method::shape,
            },
            action: TypeFunctions {
                decode: |bytes| C::Action::decode(bytes).map(AnyAction::new),
                shape: C::Action::shape,
            },
            rejection: TypeFunctions {
                decode: |bytes| C::Rejection::decode(bytes).map(AnyRejection::new),
                shape: C::Rejection::shape,
            },
        }));
    }

    fn selected() -> Types {
        TYPES.get().expect("a thread creates a container before it decodes the container's values")
    }
}

/// The methods of [`Payload`] that take a value.
trait AnyPayload: Any + Send + Sync {
    fn encode_value(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError>;
    fn write_value(&self, output: &mut dyn Write) -> Result<Digest, PayloadError>;
    fn value_json(&self) -> Result<Value, PayloadError>;
    fn value_digest(&self) -> Result<Digest, PayloadError>;
    fn value_call_name(&self) -> Option<CallName>;
}

impl<T: Payload> AnyPayload for T {
    fn encode_value(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.encode(bytes)
    }

    fn write_value(&self, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        self.write(output)
    }

    fn value_json(&self) -> Result<Value, PayloadError> {
        self.to_json()
    }

    fn value_digest(&self) -> Result<Digest, PayloadError> {
        self.digest()
    }

    fn value_call_name(&self) -> Option<CallName> {
        self.call_name()
    }
}

/// The user's state, without its type.
trait StatePayload: AnyPayload {
    fn clone_state(&self) -> AnyState;
}

impl<T: Payload + Clone> StatePayload for T {
    fn clone_state(&self) -> AnyState {
        AnyState::new(self.clone())
    }
}

/// The user's action, without its type.
trait ActionPayload: AnyPayload + Debug {
    fn action_patch_length(&self) -> Option<usize>;
    fn action_result(&self) -> Option<&str>;
    fn action_without_patches(&self) -> Option<AnyAction>;
}

impl<T: Payload + Debug> ActionPayload for T {
    fn action_patch_length(&self) -> Option<usize> {
        self.patch_length()
    }

    fn action_result(&self) -> Option<&str> {
        self.mutation_result()
    }

    fn action_without_patches(&self) -> Option<AnyAction> {
        self.without_patches().map(AnyAction::new)
    }
}

trait Rejection: AnyPayload + Debug + Display {}

impl<T: Payload + Debug + Display> Rejection for T {}

pub(crate) struct AnyState(Box<dyn StatePayload>);

#[derive(Clone)]
pub(crate) struct AnyMethod(Arc<dyn AnyPayload>);

pub(crate) struct AnyAction(Box<dyn ActionPayload>);

pub(crate) struct AnyRejection(Box<dyn Rejection>);

const SAME_TYPES: &str = "all values of a run belong to one container type";

impl AnyState {
    pub(crate) fn new<S: Payload + Clone>(state: S) -> Self {
        AnyState(Box::new(state))
    }

    pub(crate) fn get<S: Any>(&self) -> &S {
        (&*self.0 as &dyn Any).downcast_ref().expect(SAME_TYPES)
    }

    pub(super) fn get_mut<S: Any>(&mut self) -> &mut S {
        (&mut *self.0 as &mut dyn Any).downcast_mut().expect(SAME_TYPES)
    }
}

impl AnyMethod {
    pub(crate) fn new<M: Payload>(method: M) -> Self {
        AnyMethod(Arc::new(method))
    }

    pub(crate) fn get<M: Any>(&self) -> &M {
        (&*self.0 as &dyn Any).downcast_ref().expect(SAME_TYPES)
    }
}

impl AnyAction {
    pub(crate) fn new<A: Payload + Debug>(action: A) -> Self {
        AnyAction(Box::new(action))
    }

    pub(crate) fn get<A: Any>(&self) -> &A {
        (&*self.0 as &dyn Any).downcast_ref().expect(SAME_TYPES)
    }
}

impl AnyRejection {
    pub(crate) fn new<R: Payload + Debug + Display>(rejection: R) -> Self {
        AnyRejection(Box::new(rejection))
    }
}

impl Clone for AnyState {
    fn clone(&self) -> Self {
        (*self.0).clone_state()
    }
}

impl Debug for AnyAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Debug::fmt(&*self.0, f)
    }
}

impl Debug for AnyRejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Debug::fmt(&*self.0, f)
    }
}

impl Display for AnyRejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Display::fmt(&*self.0, f)
    }
}

/// Implements [`Payload`] for a wrapper, whose entry in [`Types`] is `$entry`. Further methods may follow.
macro_rules! forward_payload {
    ($wrapper:ty, $entry:ident $(, $method:item)*) => {
        impl Payload for $wrapper {
            $($method)*

            fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
                (*self.0).encode_value(bytes)
            }

            fn write(&self, output: &mut dyn Write) -> Result<Digest, PayloadError> {
                (*self.0).write_value(output)
            }

            fn decode(bytes: &[u8]) -> Result<Self, PayloadError> {
                (Types::selected().$entry.decode)(bytes)
            }

            fn to_json(&self) -> Result<Value, PayloadError> {
                (*self.0).value_json()
            }

            fn digest(&self) -> Result<Digest, PayloadError> {
                (*self.0).value_digest()
            }

            fn shape() -> Shape {
                (Types::selected().$entry.shape)()
            }

            fn call_name(&self) -> Option<CallName> {
                (*self.0).value_call_name()
            }

            fn from_call(name: &str, _: Vec<Value>) -> Result<Self, CallError> {
                let message = "only the simulated container can build a call".into();
                Err(CallError::Arguments { name: name.into(), message })
            }
        }
    };
}

forward_payload!(AnyState, state);
forward_payload!(AnyMethod, method);
forward_payload!(
    AnyAction,
    action,
    fn patch_length(&self) -> Option<usize> {
        (*self.0).action_patch_length()
    },
    fn mutation_result(&self) -> Option<&str> {
        (*self.0).action_result()
    },
    fn without_patches(&self) -> Option<Self> {
        (*self.0).action_without_patches()
    }
);
forward_payload!(AnyRejection, rejection);
