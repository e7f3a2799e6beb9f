//! An operator's requests for a new base. Any node accepts one, and the leader carries it out.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::error::OrderError;

/// The leader remembers this many orders, so that a repeated request finds its outcome.
const ORDERS_MAX: usize = 16;

/// The kinds of request for [`Node::take_base`](crate::Node::take_base).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum BaseRequest {
    /// Upload a new base. This also ends the trouble about earlier damage.
    #[default]
    Always,
    /// Read back everything that the latest state needs, and upload a base only if something is damaged.
    IfDamaged,
    /// Upload a new base even if a copy of this cluster, or its original, writes to the location. That cluster then stops
    /// its uploads.
    TakeOver,
}

/// The position in this list is the byte that stands for a request in a message.
const REQUESTS: [BaseRequest; 3] = [BaseRequest::Always, BaseRequest::IfDamaged, BaseRequest::TakeOver];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Order {
    /// A random number, which is the same in each repetition of the request.
    pub(super) id: u64,
    pub(super) request: BaseRequest,
}

impl Order {
    pub(super) fn encode(self) -> Vec<u8> {
        let request = REQUESTS.iter().position(|it| *it == self.request).expect("the list has all requests");
        [&self.id.to_le_bytes()[..], &[request as u8]].concat()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Order> {
        let (id, &[request]) = bytes.split_first_chunk()? else { return None };
        Some(Order { id: u64::from_le_bytes(*id), request: *REQUESTS.get(usize::from(request))? })
    }
}

/// The answer to an order.
pub(super) type OrderOutcome = Result<(), OrderError>;

/// Each order, with its outcome once it has one.
type OrderQueue = VecDeque<(Order, Option<OrderOutcome>)>;

/// The orders of one term, oldest first. They are carried out in that order.
#[derive(Default)]
pub(super) struct Orders(Mutex<OrderQueue>);

impl Orders {
    fn queue(&self) -> MutexGuard<'_, OrderQueue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds an order unless it is known. Returns its outcome once it has one.
    pub(super) fn place(&self, order: Order) -> Option<OrderOutcome> {
        let mut queue = self.queue();
        if let Some((_, outcome)) = queue.iter().find(|(known, _)| *known == order) {
            return outcome.clone();
        }
        if queue.len() == ORDERS_MAX && queue.pop_front_if(|(_, outcome)| outcome.is_some()).is_none() {
            return Some(Err(OrderError::TooMany { waiting: ORDERS_MAX }));
        }
        queue.push_back((order, None));
        None
    }

    /// Returns the oldest order without an outcome.
    pub(super) fn next(&self) -> Option<Order> {
        self.queue().iter().find(|(_, outcome)| outcome.is_none()).map(|(order, _)| *order)
    }

    pub(super) fn finish(&self, order: Order, outcome: OrderOutcome) {
        if let Some((_, slot)) = self.queue().iter_mut().find(|(known, _)| *known == order) {
            *slot = Some(outcome);
        }
    }

    /// Forgets all orders at the end of a term. Their nodes send them to the next leader.
    pub(super) fn clear(&self) {
        self.queue().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_order_finds_its_outcome() {
        let orders = Orders::default();
        let order = |id| Order { id, request: BaseRequest::Always };
        assert!((0..ORDERS_MAX as u64).all(|id| orders.place(order(id)).is_none()));
        assert!(matches!(orders.place(order(99)), Some(Err(OrderError::TooMany { .. }))));

        assert_eq!(orders.next(), Some(order(0)));
        orders.finish(order(0), Ok(()));
        assert!(matches!(orders.place(order(0)), Some(Ok(()))));
        assert_eq!(orders.next(), Some(order(1)));
        assert!(orders.place(order(99)).is_none());
    }

    proptest::proptest! {
        #[test]
        fn only_encoded_orders_are_decoded(id: u64, request in 0..4u8, rest in 0..2usize) {
            let bytes = [&id.to_le_bytes()[..], &[request], &vec![0; rest]].concat();
            let expected = (request < 3 && rest == 0).then(|| bytes.clone());
            assert_eq!(Order::decode(&bytes).map(Order::encode), expected);
        }
    }
}
