//! Remembers the results of slow computations by their whole input, so that a result is never stale.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A memo is emptied when its results exceed this size.
const BYTES_MAX: usize = 32 << 20;

pub(super) struct Memo<T: ?Sized> {
    hasher: RandomState,
    results: Mutex<Results<T>>,
}

struct Results<T: ?Sized> {
    by_hash: HashMap<u64, Arc<T>>,
    bytes: usize,
}

impl<T: ?Sized> Memo<T> {
    pub(super) fn new() -> Memo<T> {
        Memo { hasher: RandomState::new(), results: Mutex::new(Results { by_hash: HashMap::new(), bytes: 0 }) }
    }

    /// Returns the result for `input`. It awaits `compute` only if the result is not remembered.
    pub(super) async fn get(&self, input: impl Hash, compute: impl Future<Output = Arc<T>>) -> Arc<T> {
        let hash = self.hasher.hash_one(input);
        if let Some(result) = self.results().by_hash.get(&hash) {
            return result.clone();
        }
        let result = compute.await;
        let mut results = self.results();
        if results.bytes > BYTES_MAX {
            results.by_hash.clear();
            results.bytes = 0;
        }
        results.bytes += size_of_val(&*result);
        results.by_hash.insert(hash, result.clone());
        result
    }

    fn results(&self) -> MutexGuard<'_, Results<T>> {
        self.results.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
