//! Implements `Container` for `Arc<C>`, so that several nodes in one process can share a container.

use std::io::Read;
use std::sync::Arc;

use crate::api::container::{BatchContext, Container, Reduction};
use crate::api::hints;
use crate::base::failure::Failure;
use crate::base::payload_error::PayloadError;

fn share<C>(_: &Arc<C>, container: C) -> Arc<C> {
    Arc::new(container)
}

crate::forward_runtime!(C, Arc<C>, Arc::<C>::as_ref, share);

#[deny(clippy::missing_trait_methods)]
impl<C: Container> Container for Arc<C> {
    crate::forward_container!(C, Arc::<C>::as_ref, share);

    fn initial(&self) -> C::State {
        (**self).initial()
    }

    fn restore(&self, input: &mut dyn Read) -> Result<C::State, PayloadError> {
        (**self).restore(input)
    }

    fn reduce_batch(
        &self,
        state: &mut C::State,
        batch: &BatchContext,
        actions: &[Reduction<'_, C::Action>],
    ) -> Result<(), Failure> {
        (**self).reduce_batch(state, batch, actions)
    }

    fn copies_at_once(&self) -> bool {
        hints::copies_at_once(&**self)
    }
}
