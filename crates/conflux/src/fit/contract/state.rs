//! Compares states with their type in a contract.

use std::collections::BTreeSet;

use serde_json::Value;

use super::shape::{Form, Key, Parts, Plain, Shape};

/// A place at which a state lacks the expected shape. Its path has `.*` and `[]` for the parts of collections.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mismatch {
    Missing(String),
    Type { path: String, found: &'static str, expected: String },
}

/// The type of one kind's state in the new contract, and in the earlier one if that has it.
pub(crate) struct StateTypes {
    pub(super) earlier: Option<Shape>,
    pub(super) next: Shape,
}

pub(crate) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "a list",
        Value::Object(_) => "an object",
    }
}

impl StateTypes {
    /// Returns the mismatches of the `converted` state, except for those that the `stored` one has with the earlier type.
    pub(crate) fn new_mismatches(&self, stored: &Value, converted: &Value) -> BTreeSet<Mismatch> {
        let mut found = mismatches(&self.next, converted, "");
        match &self.earlier {
            _ if found.is_empty() => {}
            Some(earlier) => found = &found - &mismatches(earlier, stored, ""),
            // Any of them may be old. A missing field is worth the risk of a false alarm.
            None => found.retain(|mismatch| matches!(mismatch, Mismatch::Missing(_))),
        }
        found
    }

    /// Returns the required fields below the top level that the earlier type lacks.
    pub(crate) fn new_required_fields(&self) -> BTreeSet<Mismatch> {
        let mut found = BTreeSet::new();
        if let Some(earlier) = &self.earlier {
            find_new_fields(earlier, &self.next, "", &mut found);
        }
        found
    }
}

impl Form {
    /// Returns the [`type_name`] of the values of this form, or `None` if it has none or any.
    fn type_name(&self) -> Option<&'static str> {
        match self {
            Form::Literal(value) => Some(type_name(value)),
            Form::Pattern(_) | Form::Plain(Plain::String) => Some("a string"),
            Form::Plain(Plain::Number) => Some("a number"),
            Form::Plain(Plain::Boolean) => Some("a boolean"),
            Form::Plain(Plain::Null) => Some("null"),
            Form::Array(_) => Some("a list"),
            Form::Object(_) => Some("an object"),
            Form::Plain(Plain::Absent | Plain::Any) => None,
        }
    }

    /// Returns whether a field with one fixed value, such as `kind: 'circle'`, shows that an object has another form.
    fn contradicts(&self, value: &Value) -> bool {
        let Form::Object(object) = self else { return false };
        let differs = |(key, shape): (&String, &Shape)| matches!(&shape.0[..], [Form::Literal(tag)] if value.get(key) != Some(tag));
        object.named.iter().any(differs)
    }
}

fn is_required(shape: &Shape) -> bool {
    !shape.0.is_empty() && !shape.has(Plain::Absent) && !shape.has(Plain::Any)
}

fn mismatches(shape: &Shape, value: &Value, path: &str) -> BTreeSet<Mismatch> {
    let expected = BTreeSet::from_iter(shape.0.iter().filter_map(Form::type_name));
    if expected.is_empty() || shape.has(Plain::Any) {
        return BTreeSet::new();
    }
    let found = type_name(value);
    let candidates = shape.0.iter().filter(|form| form.type_name() == Some(found));
    let by_form = candidates.map(|form| (form.contradicts(value), mismatches_of_parts(form, value, path)));
    match by_form.min_by_key(|(contradicts, mismatches)| (*contradicts, mismatches.len())) {
        Some((_, closest)) => closest,
        None => [Mismatch::Type { path: path.into(), found, expected: Vec::from_iter(expected).join(" or ") }].into(),
    }
}

fn mismatches_of_parts(form: &Form, value: &Value, path: &str) -> BTreeSet<Mismatch> {
    match (form, value) {
        (Form::Object(parts), Value::Object(fields)) => {
            let mut found = mismatches_of_present(parts, fields.iter().map(|(key, field)| (key.clone(), field)), path);
            let missing = parts.named.iter().filter(|(key, shape)| is_required(shape) && !fields.contains_key(*key));
            found.extend(missing.map(|(key, _)| Mismatch::Missing(key.after(path))));
            found
        }
        (Form::Array(parts), Value::Array(items)) => mismatches_of_present(parts, items.iter().enumerate(), path),
        _ => BTreeSet::new(),
    }
}

fn mismatches_of_present<'a, K: Key>(
    parts: &Parts<K>,
    values: impl Iterator<Item = (K, &'a Value)>,
    path: &str,
) -> BTreeSet<Mismatch> {
    let rest_path = format!("{path}{}", K::REST);
    let mut found = BTreeSet::new();
    for (key, value) in values {
        match (parts.named.get(&key), &parts.rest) {
            (Some(shape), _) => found.extend(mismatches(shape, value, &key.after(path))),
            (None, Some(shape)) => found.extend(mismatches(shape, value, &rest_path)),
            (None, None) => {}
        }
    }
    found
}

/// Compares two types at the places where each has only one object or list. Only values can show which forms of a union correspond.
fn find_new_fields(earlier: &Shape, next: &Shape, path: &str, found: &mut BTreeSet<Mismatch>) {
    fn compounds(shape: &Shape) -> Vec<&Form> {
        shape.0.iter().filter(|form| matches!(form, Form::Object(_) | Form::Array(_))).collect()
    }
    match (&compounds(earlier)[..], &compounds(next)[..]) {
        ([Form::Object(earlier)], [Form::Object(next)]) => {
            for (key, shape) in &next.named {
                match earlier.named.get(key) {
                    Some(earlier) => find_new_fields(earlier, shape, &key.after(path), found),
                    None if is_required(shape) && earlier.rest.is_none() && !path.is_empty() => {
                        found.insert(Mismatch::Missing(key.after(path)));
                    }
                    None => {}
                }
            }
            find_new_fields_of_rest(earlier, next, path, found);
        }
        ([Form::Array(earlier)], [Form::Array(next)]) => find_new_fields_of_rest(earlier, next, path, found),
        _ => {}
    }
}

fn find_new_fields_of_rest<K: Key>(earlier: &Parts<K>, next: &Parts<K>, path: &str, found: &mut BTreeSet<Mismatch>) {
    if let (Some(earlier), Some(next)) = (&earlier.rest, &next.rest) {
        find_new_fields(earlier, next, &format!("{path}{}", K::REST), found);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn players(fields: Value) -> Shape {
        serde_json::from_value(json!([{"fields": {"players": [{"fields": {}, "rest": [{"fields": fields}]}]}}]))
            .unwrap()
    }

    #[test]
    fn only_a_new_required_field_is_missing() {
        let earlier = Some(players(json!({"name": ["string"], "age": ["number"]})));
        let next =
            players(json!({"name": ["string"], "age": ["number"], "wins": ["number"], "team": ["absent", "string"]}));
        let types = StateTypes { earlier, next };
        let state = json!({"players": {"anna": {"name": "Anna"}}});
        let expected = BTreeSet::from([Mismatch::Missing(".players.*.wins".into())]);
        assert_eq!(types.new_mismatches(&state, &state), expected);
        assert_eq!(types.new_required_fields(), expected);
        assert!(types.new_mismatches(&state, &json!({"players": {"anna": {"name": "Anna", "wins": 0}}})).is_empty());
    }

    #[test]
    fn an_object_is_compared_with_the_form_that_its_tag_names() {
        let circle = json!({"fields": {"kind": [{"is": "circle"}], "radius": ["number"], "color": ["string"]}});
        let shape = serde_json::from_value(json!([{"fields": {"kind": [{"is": "dot"}]}}, circle])).unwrap();
        let found = mismatches(&shape, &json!({"kind": "circle", "radius": "1"}), "");
        let radius = Mismatch::Type { path: ".radius".into(), found: "a string", expected: "a number".into() };
        assert_eq!(found, [Mismatch::Missing(".color".into()), radius].into());
    }
}
