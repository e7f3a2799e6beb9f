//! The smallest container.

use conflux::{Container, Context, Never};

/// The least a container can do: it adds.
pub(crate) struct Counter;

impl Container for Counter {
    type State = u64;
    type Method = u64;
    type Action = u64;
    type Rejection = Never;

    fn initial(&self) -> u64 {
        0
    }

    fn decide(&self, _: &u64, number: u64, _: &Context<'_>) -> Result<Option<u64>, Never> {
        Ok(Some(number))
    }

    fn reduce(&self, count: &mut u64, number: &u64, _: &Context<'_>) {
        *count = count.wrapping_add(*number);
    }
}
