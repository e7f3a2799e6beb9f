//! Computes a browser tab's views of one state, and builds the message with their changes.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use conflux::json::JsonViews;
use conflux::json_patch::patch_between_texts;
use conflux::{Caller, VIEW_BYTES_MAX, ViewError};
use serde_json::{Value, json};

use crate::protocol::refusals;

/// The maximum total size of one browser tab's view results. The node keeps their last values to compute patches.
const PAGE_BYTES_MAX: usize = 4 * VIEW_BYTES_MAX;

/// The time limit for computing all views of one browser tab on one state. After that, its remaining views fail.
const PAGE_TIME_MAX: Duration = Duration::from_secs(2);

/// A view's name and its arguments as JSON text. Parsed arguments would take many times the memory.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct ViewKey(Arc<(String, String)>);

impl ViewKey {
    pub(super) fn new(name: String, arguments: Vec<Value>) -> ViewKey {
        ViewKey(Arc::new((name, Value::Array(arguments).to_string())))
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.1.len()
    }
}

/// A view's result, serialized for the browser: `Ok` holds the value's JSON, and `Err` the error's.
pub(super) type Rendered = Arc<Result<String, String>>;

/// The JSON field (`value`, `patch` or `error`) that updates a view's previous result, or `None` if it is unchanged.
type Change = Option<Arc<str>>;

#[derive(Clone)]
pub(super) struct OpenView {
    /// The view's name and arguments; `None` if the arguments were too large to keep, in which case the view fails.
    pub(super) key: Option<ViewKey>,
    /// The last result that was sent.
    pub(super) sent: Option<Rendered>,
}

/// Computes the views of many browser tabs on one state, and reuses results that do not depend on the user.
pub(super) struct Round {
    pub(super) state: JsonViews,
    /// The cached results of views that did not look at the user, and so are the same for everyone.
    shared: HashMap<ViewKey, Rendered>,
    /// Caches the change from an old result to a new shared one, keyed by their pointers. The entry holds the old
    /// result, so that its pointer is not reused.
    changes: HashMap<(usize, usize), (Option<Rendered>, Change)>,
}

fn failed() -> Rendered {
    Arc::new(Err(r#"{"code":"failed"}"#.into()))
}

impl Round {
    pub(super) fn new(state: JsonViews) -> Round {
        Round { state, shared: HashMap::new(), changes: HashMap::new() }
    }

    /// Runs the views, stores their results, and returns the JSON items for those that changed.
    pub(super) fn changes(&mut self, caller: &Caller, views: &mut BTreeMap<u32, OpenView>) -> String {
        let (mut items, mut bytes, began) = (String::new(), 0, Instant::now());
        for (id, view) in views {
            let is_over = |bytes| bytes > PAGE_BYTES_MAX || began.elapsed() > PAGE_TIME_MAX;
            let key = view.key.as_ref().filter(|_| !is_over(bytes));
            let (mut now, mut is_shared) = key.map_or_else(|| (failed(), false), |key| self.run(key, caller));
            let (Ok(text) | Err(text)) = &*now;
            bytes += text.len();
            if key.is_none() || bytes > PAGE_BYTES_MAX {
                refusals::record(
                    "user_view",
                    "the views of one page exceed the limit for their size, arguments or time",
                );
                (now, is_shared) = (failed(), false);
            }
            let before = view.sent.replace(now.clone());
            let change = if is_shared {
                let key = (before.as_ref().map_or(0, |it| Arc::as_ptr(it).addr()), Arc::as_ptr(&now).addr());
                self.changes.entry(key).or_insert_with(|| (before.clone(), change(before.as_ref(), &now))).1.clone()
            } else {
                change(before.as_ref(), &now)
            };
            if let Some(change) = change {
                let comma = if items.is_empty() { "" } else { "," };
                let _ = write!(items, r#"{comma}{{"id":{id},{change}}}"#);
            }
        }
        items
    }

    /// Returns a view's result, and whether all users share it.
    fn run(&mut self, key: &ViewKey, caller: &Caller) -> (Rendered, bool) {
        if let Some(shared) = self.shared.get(key) {
            return (shared.clone(), true);
        }
        let (name, arguments) = &*key.0;
        let Ok(arguments) = serde_json::from_str::<Vec<Value>>(arguments) else { return (failed(), false) };
        let run = (self.state.run)(name, caller, &arguments);
        let rendered = match run.value {
            Ok(json) => Arc::new(Ok(json)),
            Err(ViewError::Rejected(rejection)) => {
                let mut error = json!({"code": "rejected", "message": rejection.message});
                if let Some(data) = rejection.data {
                    error["data"] = data;
                }
                Arc::new(Err(error.to_string()))
            }
            Err(error) => {
                refusals::record("user_view", &format!("the view {name:?} failed: {error}"));
                failed()
            }
        };
        if run.is_shared {
            self.shared.insert(key.clone(), rendered.clone());
        }
        (rendered, run.is_shared)
    }
}

fn change(before: Option<&Rendered>, now: &Rendered) -> Change {
    let field = match (before.map(|before| &**before), &**now) {
        (Some(before), now) if before == now => return None,
        (_, Err(error)) => format!(r#""error":{error}"#),
        (before, Ok(value)) => {
            let patch = before.and_then(|before| patch_between_texts(before.as_ref().ok()?, value));
            match patch.and_then(|patch| String::from_utf8(patch).ok()) {
                // Prefer a patch that is slightly longer, because the page keeps the identity of unchanged parts.
                Some(patch) if patch.len() <= value.len() + 1024 => format!(r#""patch":{patch}"#),
                _ => format!(r#""value":{value}"#),
            }
        }
    };
    Some(field.into())
}

/// Builds the `update` message from the JSON of changed views and of answers. `last` is the number of the tab's latest
/// call that the views include, if it has changed.
pub(super) fn message(views: &str, answers: &[String], last: Option<u64>) -> String {
    let mut text = r#"{"type":"update""#.to_owned();
    if !views.is_empty() {
        let _ = write!(text, r#","views":[{views}]"#);
    }
    if !answers.is_empty() {
        let _ = write!(text, r#","answers":[{}]"#, answers.join(","));
    }
    if let Some(last) = last {
        let _ = write!(text, r#","last":{last}"#);
    }
    text + "}"
}
