//! The results of a view that stays open. They let a node skip runs, and skip the unchanged parts of a value.

use std::any::Any;
use std::borrow::Cow;
use std::sync::Arc;

use crate::value::json_patch::patch_between_texts;

/// A runtime's record of the parts of a state that one run of a view has read.
pub type Reads = Arc<dyn Any + Send + Sync>;

/// A JSON value that shares parts with the state, so that two values are compared without visiting those parts.
pub trait SharedJson: Any + Send + Sync {
    /// Returns the length of the JSON text.
    fn bytes(&self) -> usize;

    /// Returns the JSON text.
    fn json(&self) -> String;

    /// Returns the JSON patch from an `earlier` value, or `None` if the whole value should be sent.
    fn patch_from(&self, earlier: &dyn SharedJson) -> Option<Vec<u8>>;
}

/// The value of a view.
#[derive(Clone)]
pub enum ViewValue {
    /// JSON text.
    Text(String),
    /// A large value of a runtime with persistent states.
    Shared(Arc<dyn SharedJson>),
}

impl ViewValue {
    /// Returns the length of the JSON text.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            ViewValue::Text(text) => text.len(),
            ViewValue::Shared(value) => value.bytes(),
        }
    }

    /// Returns the JSON text.
    #[must_use]
    pub fn json(&self) -> Cow<'_, str> {
        match self {
            ViewValue::Text(text) => text.into(),
            ViewValue::Shared(value) => value.json().into(),
        }
    }

    /// Converts the value to its JSON text.
    #[must_use]
    pub fn into_json(self) -> String {
        match self {
            ViewValue::Text(text) => text,
            ViewValue::Shared(value) => value.json(),
        }
    }

    /// Returns the JSON patch from an `earlier` value, or `None` if the whole value should be sent.
    #[must_use]
    pub fn patch_from(&self, earlier: &ViewValue) -> Option<Vec<u8>> {
        match (earlier, self) {
            (ViewValue::Shared(earlier), ViewValue::Shared(value)) => value.patch_from(&**earlier),
            _ => patch_between_texts(&earlier.json(), &self.json()),
        }
    }
}

/// The kind of a run of a view.
#[derive(Clone, Copy)]
pub enum Liveness<'a> {
    /// The result is used once, as text.
    Once,
    /// The view stays open. It has this value, if it had one before.
    Live(Option<&'a ViewValue>),
}
