//! Per-thread handles to a node, so that callers do not contend on one reference count.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use conflux_core::Container;

use crate::node::instance::Instance;

/// The number of handles. Few machines run more threads at once; further threads share handles.
const THREADS: usize = 16;

/// A reference-counted handle to a node. Every call clones and drops one. With a single `Arc`, the count's cache line
/// would move between cores on every call.
pub(crate) struct ThreadHandle<C: Container>(Arc<Apart<C>>);

/// Aligned so that no two reference counts share a cache line.
#[repr(align(64))]
struct Apart<C: Container>(Instance<C>);

impl<C: Container> Clone for ThreadHandle<C> {
    fn clone(&self) -> Self {
        ThreadHandle(self.0.clone())
    }
}

impl<C: Container> Deref for ThreadHandle<C> {
    type Target = Instance<C>;

    fn deref(&self) -> &Instance<C> {
        &self.0.0
    }
}

/// A pool of handles. Each thread always uses the same one.
pub(crate) struct ThreadHandles<C: Container>([ThreadHandle<C>; THREADS]);

impl<C: Container> ThreadHandles<C> {
    pub(crate) fn new(instance: &Instance<C>) -> Self {
        ThreadHandles(std::array::from_fn(|_| ThreadHandle(Arc::new(Apart(instance.clone())))))
    }

    pub(crate) fn here(&self) -> ThreadHandle<C> {
        static BEGUN: AtomicUsize = AtomicUsize::new(0);
        thread_local! { static NTH: usize = BEGUN.fetch_add(1, Ordering::Relaxed) % THREADS }
        self.0[NTH.with(|nth| *nth)].clone()
    }
}
