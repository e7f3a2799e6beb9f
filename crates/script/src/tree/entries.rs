//! Lets tables read trees. Shared parts are skipped, so the cost of a comparison depends on the size of the change.

use conflux_core::json_patch::Diff;
use conflux_core::tables::Entries;
use serde_json::Value;

use super::{Name, Tree};

fn key_of(name: Name<'_>) -> String {
    String::from_utf8_lossy(name.text()).into_owned()
}

impl Entries for Tree {
    fn is_object(&self) -> bool {
        Tree::is_object(self)
    }

    fn is_null(&self) -> bool {
        matches!(self, Tree::Null)
    }

    fn entry(&self, key: &str) -> Option<&Tree> {
        if self.is_list() { self.item(key.parse().ok()?) } else { self.get(Name::new(key.as_bytes())) }
    }

    fn each_entry(&self, see: &mut dyn FnMut(String, &Tree)) {
        if self.is_list() {
            for (nth, item) in self.items().enumerate() {
                see(nth.to_string(), item);
            }
        }
        self.each_property(|name, entry| see(key_of(name), entry));
    }

    fn changed_keys(&self, earlier: &Tree) -> Option<Vec<String>> {
        let mut keys = Vec::new();
        if self.is_same(earlier) {
            return Some(keys);
        }
        if Tree::is_object(self) && Tree::is_object(earlier) {
            self.each_change(earlier, |name| keys.push(key_of(name)));
            return Some(keys);
        }
        if !(self.is_list() && earlier.is_list()) {
            return None;
        }
        // If the length changes, the shared items at the end have other positions.
        let positions = earlier.aligned_runs(self).into_iter().flat_map(|run| match run.old.len() == run.new.len() {
            true => run.new,
            false => run.new.start..self.len().max(earlier.len()),
        });
        let differs =
            |nth: &usize| !earlier.item(*nth).zip(self.item(*nth)).is_some_and(|(old, new)| old.has_same_json(new));
        Some(positions.filter(differs).map(|nth| nth.to_string()).collect())
    }

    fn to_value(&self) -> Value {
        match self.as_text() {
            Some(text) => String::from_utf8_lossy(text).into(),
            None => conflux_core::plain_json::from_slice(&self.to_json()).unwrap_or_default(),
        }
    }
}
