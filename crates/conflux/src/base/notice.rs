//! A human-readable warning about an ongoing problem of a node, which tasks can watch for changes.

use crate::base::watch;

/// Holds the warning about one ongoing problem, or `None` while the problem is absent.
pub(crate) struct Notice(watch::Sender<Option<String>>);

impl Default for Notice {
    fn default() -> Self {
        Notice(watch::channel(None).0)
    }
}

impl Notice {
    pub(crate) fn get(&self) -> Option<String> {
        self.0.borrow().clone()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Option<String>> {
        self.0.subscribe()
    }

    /// Sets or clears the notice. Returns `true` if it changed.
    pub(crate) fn set(&self, notice: Option<String>) -> bool {
        self.0.modify(|current| {
            let is_news = *current != notice;
            *current = notice;
            is_news
        })
    }

    /// Sets the notice and wakes all watchers, even if it is unchanged.
    pub(crate) fn set_and_wake(&self, notice: String) {
        self.0.modify(|current| {
            *current = Some(notice);
            true
        });
    }

    /// Sets the notice to `words()` when `is_so` becomes true, and clears it when `is_so` becomes false. Returns `Some`
    /// of the new value if this call changed it.
    pub(crate) fn set_while(&self, is_so: bool, words: impl FnOnce() -> String) -> Option<Option<String>> {
        let mut news = None;
        self.0.modify(|current| {
            if current.is_some() == is_so {
                return false;
            }
            *current = is_so.then(words);
            news = Some(current.clone());
            true
        });
        news
    }
}
