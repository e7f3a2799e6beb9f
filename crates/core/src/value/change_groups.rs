//! Summarizes all differences between JSON values in few lines, none of which hides another part of the values.
//!
//! The summary descends through all values at once. Where they differ under few keys, each key gets lines of its own. Where
//! they differ under many, the keys are taken for ids, and their values are described together under `[*]`, as those of a list are.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::base::plain_json::{entries, items};
use crate::value::alignment::unequal_pairs;
use crate::value::difference::{excerpts, member};
use crate::value::stack::deep;

/// More differing keys than this are taken for ids, except at the top of a value.
const FIELDS_MAX: usize = 16;

/// The number of paths that a summary may have. Beyond it, fewer keys count as ids.
const PATHS_MAX: usize = 1024;

/// The number of characters shown of a value.
const SHOWN_CHARS: usize = 120;

/// The places at which values differ in the same way: something is added, removed or replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeGroup {
    /// The path without the root, such as `.jobs[*].owner`. `[*]` stands for several indexes or keys.
    pub path: String,
    /// The number of places.
    pub count: u64,
    /// The position of the first place's values among the compared ones.
    pub source: usize,
    /// The start of the earlier value at the first place, or `None` if there was none.
    pub before: Option<String>,
    /// The start of the later value at the first place, or `None` if there is none.
    pub after: Option<String>,
}

/// The JSON texts at one place. At least one exists, and they differ.
#[derive(Clone, Copy)]
struct DifferingTexts<'a> {
    source: usize,
    before: Option<&'a str>,
    after: Option<&'a str>,
}

/// The places one level below some others.
#[derive(Default)]
struct Children<'a> {
    /// By their keys.
    of_objects: BTreeMap<Cow<'a, str>, Vec<DifferingTexts<'a>>>,
    /// Each with its index.
    of_lists: Vec<(usize, DifferingTexts<'a>)>,
}

impl<'a> Children<'a> {
    /// Adds the differing parts of a place. Returns `false` if it has none that could be named.
    fn add(&mut self, DifferingTexts { source, before, after }: DifferingTexts<'a>) -> bool {
        let mut has_parts = false;
        if let (Some(before), Some(after)) = (before.and_then(entries), after.and_then(entries)) {
            let mut after = BTreeMap::from_iter(after);
            let kept = Vec::from_iter(before.into_iter().map(|(key, text)| (after.remove(&key), Some(text), key)));
            let added = after.into_iter().map(|(key, text)| (Some(text), None, key));
            for (after, before, key) in kept.into_iter().chain(added).filter(|(after, before, _)| before != after) {
                self.of_objects.entry(key).or_default().push(DifferingTexts { source, before, after });
                has_parts = true;
            }
        } else if let (Some(before), Some(after)) = (before.and_then(items), after.and_then(items)) {
            for (i, j) in unequal_pairs(&before, &after, usize::MAX) {
                let place = DifferingTexts { source, before: i.map(|i| before[i]), after: j.map(|j| after[j]) };
                self.of_lists.push((j.or(i).unwrap_or_default(), place));
                has_parts = true;
            }
        }
        has_parts
    }
}

/// Returns groups that cover every difference within each pair of JSON texts. A missing text stands for a missing value.
#[must_use]
pub fn change_groups<'a>(pairs: impl IntoIterator<Item = (Option<&'a str>, Option<&'a str>)>) -> Vec<ChangeGroup> {
    let places =
        pairs.into_iter().enumerate().map(|(source, (before, after))| DifferingTexts { source, before, after });
    let places = Vec::from_iter(places.filter(|place| place.before != place.after));
    let mut groups = Vec::new();
    deep(|| describe("", places, PATHS_MAX, &mut groups));
    groups
}

/// Adds the groups for the `places` that share a path. They may divide into about `paths_max` further paths.
fn describe(path: &str, places: Vec<DifferingTexts<'_>>, paths_max: usize, groups: &mut Vec<ChangeGroup>) {
    let mut children = Children::default();
    let mut ends = Vec::new();
    for place in places {
        if !children.add(place) {
            ends.push(place);
        }
    }
    // Removals are first, because they matter most.
    for sides in [(true, false), (true, true), (false, true)] {
        let mut alike = ends.iter().filter(|place| (place.before.is_some(), place.after.is_some()) == sides);
        let Some(first) = alike.next() else { continue };
        let [before, after] = excerpts([first.before, first.after], SHOWN_CHARS);
        groups.push(ChangeGroup {
            path: path.into(),
            count: 1 + alike.count() as u64,
            source: first.source,
            before,
            after,
        });
    }

    let Children { mut of_objects, of_lists } = children;
    let fields_max = if path.is_empty() { paths_max } else { FIELDS_MAX.min(paths_max) };
    let is_one_index = of_lists.iter().all(|(index, _)| *index == of_lists[0].0);
    let mut step =
        of_lists.first().filter(|_| is_one_index).map_or_else(|| "[*]".into(), |(index, _)| format!("[{index}]"));
    let mut members = Vec::from_iter(of_lists.into_iter().map(|(_, place)| place));
    if of_objects.len() > fields_max {
        step = "[*]".into();
        members.extend(std::mem::take(&mut of_objects).into_values().flatten());
    }
    let share = (paths_max / (of_objects.len() + usize::from(!members.is_empty())).max(1)).max(1);
    for (key, places) in of_objects {
        describe(&format!("{path}{}", member(&key)), places, share, groups);
    }
    if !members.is_empty() {
        describe(&format!("{path}{step}"), members, share, groups);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::Random;

    fn lines(pairs: &[(Value, Value)]) -> Vec<String> {
        let texts = Vec::from_iter(pairs.iter().map(|(before, after)| (before.to_string(), after.to_string())));
        let groups = change_groups(texts.iter().map(|(before, after)| (Some(&**before), Some(&**after))));
        let side = |text: Option<String>| text.unwrap_or_else(|| "nothing".into());
        groups
            .into_iter()
            .map(|it| format!("{} {}: {} | {}", it.count, it.path, side(it.before), side(it.after)))
            .collect()
    }

    #[test]
    fn many_changes_in_one_part_do_not_hide_another() {
        let by_id = |value: Value| Value::from_iter((0..500).map(|id| (format!("c{id}"), value.clone())));
        let before = json!({"customers": by_id(json!({"name": "A"})), "invoices": [1, 2, 3], "tags": ["a", "b"]});
        let after = json!({"customers": by_id(json!({"names": ["A"]})), "invoices": [], "tags": ["a", "c"], "new": 0});
        let expected = [
            r#"500 .customers[*].name: "A" | nothing"#,
            r#"500 .customers[*].names: nothing | ["A"]"#,
            "3 .invoices[*]: 1 | nothing",
            "1 .new: nothing | 0",
            r#"1 .tags[1]: "b" | "c""#,
        ];
        assert_eq!(lines(&[(before, after)]), expected);
    }

    #[test]
    fn the_ids_of_all_rooms_count_together() {
        let room = |id: u32| (json!({"jobs": {format!("j{id}"): {"due": 1}}}), json!({"jobs": {format!("j{id}"): {}}}));
        assert_eq!(lines(&Vec::from_iter((0..100).map(room))), ["100 .jobs[*].due: 1 | nothing"]);
        assert_eq!(lines(&[room(1)]), ["1 .jobs.j1.due: 1 | nothing"]);
    }

    /// Returns two objects with the same keys, and the number of values in which they differ.
    fn draw(random: &mut Random, depth: u32) -> (Value, Value, u64) {
        if depth == 0 || random.below(5) == 0 {
            let after = random.below(2);
            return (json!(0), json!(after), after);
        }
        let mut before = json!({});
        let mut after = json!({});
        let mut count = 0;
        for _ in 0..random.below(24) {
            let key = format!("k{}", random.below(40));
            if before.get(&key).is_none() {
                let inner = draw(random, depth - 1);
                before[&key] = inner.0;
                after[&key] = inner.1;
                count += inner.2;
            }
        }
        (before, after, count)
    }

    #[test]
    fn the_groups_count_every_difference_once() {
        for seed in 0..100 {
            let (before, after, count) = draw(&mut Random::new(seed), 3);
            let groups = change_groups([(Some(&*before.to_string()), Some(&*after.to_string()))]);
            assert_eq!(groups.iter().map(|group| group.count).sum::<u64>(), count, "seed {seed}");
        }
    }
}
