//! Builds the message with the changes of a page's views and the answers to its calls.

use std::borrow::Cow;

use conflux_core::Index;
use conflux_core::runtime::ViewValue;

use crate::pages::view::{Rendered, ViewContent};

/// A value of at most this size is sent whole. Its patch would be about as long, and takes longer to compute.
pub(super) const SHORT_VALUE: usize = 256;

/// The name (`value`, `patch` or `error`) and the JSON of the field that updates a view's previous result, or `None` if
/// it is unchanged.
pub(super) type ViewChange<'a> = Option<(&'static str, Cow<'a, str>)>;

pub(super) fn change<'a>(before: Option<&Rendered>, now: &'a Rendered) -> ViewChange<'a> {
    // A shared result may have another page's id for the same error. An update would only reveal that the state has changed.
    if let Some(reported) = now.reported()
        && before.and_then(Rendered::reported).is_some_and(|earlier| earlier.error == reported.error)
    {
        return None;
    }
    let text = |json: Vec<u8>| Cow::Owned(String::from_utf8_lossy(&json).into_owned());
    let patch = match (before.map(|before| &before.content), &now.content) {
        (Some(ViewContent::Value(ViewValue::Text(old))), ViewContent::Value(ViewValue::Text(new)))
        | (Some(ViewContent::Error(old, _)), ViewContent::Error(new, _))
            if old == new =>
        {
            return None;
        }
        (Some(ViewContent::Value(old)), ViewContent::Value(new))
            if matches!(new, ViewValue::Shared(_)) || new.bytes() > SHORT_VALUE =>
        {
            match new.patch_from(old) {
                Some(patch) if patch == b"[]" => return None,
                // Prefer a patch that is slightly longer, because the page applies it faster.
                patch => patch.filter(|patch| patch.len() <= new.bytes() + 1024),
            }
        }
        (Some(ViewContent::State(old)), ViewContent::State(new)) => new.patch_from(&**old),
        _ => None,
    };
    match (patch, &now.content) {
        (Some(patch), _) => Some(("patch", text(patch))),
        (None, ViewContent::Value(value)) => Some(("value", value.json())),
        (None, ViewContent::Error(error, _)) => Some(("error", error.into())),
        (None, ViewContent::State(state)) => {
            let mut json = Vec::new();
            state.write(&mut json);
            Some(("value", text(json)))
        }
    }
}

/// The numbers of the latest calls of a page and of its outbox that a state includes.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LastCalls {
    pub(super) page: Option<u64>,
    pub(super) outbox: Option<u64>,
}

impl LastCalls {
    /// Keeps the numbers that are above those in `reported`.
    pub(super) fn beyond(self, reported: LastCalls) -> LastCalls {
        LastCalls {
            page: self.page.filter(|_| self.page > reported.page),
            outbox: self.outbox.filter(|_| self.outbox > reported.outbox),
        }
    }

    /// Takes the missing numbers from `other`.
    pub(super) fn or(self, other: LastCalls) -> LastCalls {
        LastCalls { page: self.page.or(other.page), outbox: self.outbox.or(other.outbox) }
    }
}

/// Builds the `update` message from the JSON of changed views and of answers. `last` has the numbers that have changed. `index`
/// is given only for an operator.
pub(super) fn message(views: &str, answers: &[String], last: LastCalls, index: Option<Index>) -> String {
    let mut last_digits = itoa::Buffer::new();
    let mut outbox_digits = itoa::Buffer::new();
    let mut index_digits = itoa::Buffer::new();
    let answers = match answers {
        [only] => Cow::Borrowed(&**only),
        _ => answers.join(",").into(),
    };
    let fields = [
        [r#","views":["#, views, "]"],
        [r#","answers":["#, &answers, "]"],
        [r#","last":"#, last.page.map_or("", |last| last_digits.format(last)), ""],
        [r#","outbox":"#, last.outbox.map_or("", |last| outbox_digits.format(last)), ""],
        [r#","index":"#, index.map_or("", |index| index_digits.format(index.0)), ""],
    ];
    let fields = fields.iter().filter(|[_, value, _]| !value.is_empty()).flatten().copied();
    let parts = [r#"{"type":"update""#].into_iter().chain(fields).chain(["}"]);
    // With spare capacity, the conversion to `Bytes` would need another allocation.
    let mut text = String::with_capacity(parts.clone().map(str::len).sum());
    text.extend(parts);
    text
}
