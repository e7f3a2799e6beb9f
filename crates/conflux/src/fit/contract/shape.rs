//! The shapes of JSON values, and the rules by which the values of one shape suit the reader of another.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Deserialize;
use serde_json::Value;

/// A union of forms. A value has the shape if it has any of them.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub(super) struct Shape(pub(super) Vec<Form>);

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(from = "WrittenForm")]
pub(super) enum Form {
    Plain(Plain),
    /// One string, number or boolean.
    Literal(Value),
    /// The strings of a template type, such as `item-${number}`.
    Pattern(String),
    Array(Parts<usize>),
    Object(Parts<String>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Plain {
    String,
    Number,
    Boolean,
    Null,
    /// The field or the argument is left out.
    Absent,
    /// The type is unknown, so nothing is compared.
    Any,
}

/// The items of an array, or the fields of an object.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Parts<Key> {
    pub(super) named: BTreeMap<Key, Shape>,
    /// The shape of all further parts, if there may be any.
    pub(super) rest: Option<Shape>,
}

/// A form as a contract's JSON has it.
#[derive(Deserialize)]
#[serde(untagged)]
enum WrittenForm {
    Plain(Plain),
    Compound(Compound),
}

/// An object has `fields`, a literal has `is`, a template has `pattern`, and everything else is an array. Separate variants would make the parser read
/// a nested shape once for each of them.
#[derive(Deserialize)]
struct Compound {
    is: Option<Value>,
    pattern: Option<String>,
    fields: Option<BTreeMap<String, Shape>>,
    #[serde(default)]
    items: Vec<Shape>,
    rest: Option<Shape>,
}

impl From<WrittenForm> for Form {
    fn from(written: WrittenForm) -> Form {
        match written {
            WrittenForm::Plain(plain) => Form::Plain(plain),
            WrittenForm::Compound(Compound { is: Some(value), .. }) => Form::Literal(value),
            WrittenForm::Compound(Compound { pattern: Some(pattern), .. }) => Form::Pattern(pattern),
            WrittenForm::Compound(Compound { fields: Some(named), rest, .. }) => Form::Object(Parts { named, rest }),
            WrittenForm::Compound(Compound { items, rest, .. }) => {
                Form::Array(Parts { named: items.into_iter().enumerate().collect(), rest })
            }
        }
    }
}

/// The place of a value in a call, which decides whether the old page sends or reads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    /// The old page sends the value, and the new code reads it.
    Argument,
    /// The new code sends the value, and the old page reads it.
    Value,
}

/// The key of a part, which a path can name.
pub(super) trait Key: Ord {
    /// The step in a path that stands for all further parts.
    const REST: &str;

    fn after(&self, path: &str) -> String;
}

impl Key for usize {
    const REST: &str = "[]";

    fn after(&self, path: &str) -> String {
        format!("{path}[{self}]")
    }
}

impl Key for String {
    const REST: &str = ".*";

    fn after(&self, path: &str) -> String {
        let is_word = !self.is_empty() && self.chars().all(|letter| letter.is_alphanumeric() || letter == '_');
        if is_word { format!("{path}.{self}") } else { format!("{path}[{self:?}]") }
    }
}

impl Shape {
    pub(super) fn has(&self, plain: Plain) -> bool {
        self.0.iter().any(|form| matches!(form, Form::Plain(own) if *own == plain))
    }

    /// Returns whether no value has this shape, so that the place is always empty.
    pub(super) fn is_absent(&self) -> bool {
        self.0.iter().all(|form| matches!(form, Form::Plain(Plain::Absent)))
    }

    fn objects(&self) -> impl Iterator<Item = &Parts<String>> {
        self.0.iter().filter_map(|form| if let Form::Object(parts) = form { Some(parts) } else { None })
    }

    /// Returns the shape that a field has in those objects of the union in which it is present.
    fn field(&self, key: &str) -> Shape {
        let forms = self.objects().filter_map(|object| object.named.get(key)).flat_map(|shape| &shape.0);
        Shape(forms.filter(|form| !matches!(form, Form::Plain(Plain::Absent))).cloned().collect())
    }

    /// Returns whether the type of the value, or of any part of it, is unknown.
    pub(super) fn has_any(&self) -> bool {
        self.0.iter().any(|form| match form {
            Form::Plain(plain) => *plain == Plain::Any,
            Form::Literal(_) | Form::Pattern(_) => false,
            Form::Array(parts) => parts.shapes().any(Shape::has_any),
            Form::Object(parts) => parts.shapes().any(Shape::has_any),
        })
    }
}

impl<K: Ord> Parts<K> {
    /// Returns whether a named part can have a value.
    fn uses(&self, key: &K) -> bool {
        self.named.get(key).is_some_and(|shape| !shape.is_absent())
    }

    fn shapes(&self) -> impl Iterator<Item = &Shape> {
        self.named.values().chain(&self.rest)
    }

    /// Returns the shape of a part that is not named.
    fn unnamed(&self) -> Shape {
        let forms = self.rest.iter().flat_map(|rest| rest.0.iter().cloned());
        Shape(forms.chain([Form::Plain(Plain::Absent)]).collect())
    }
}

impl fmt::Display for Form {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Form::Literal(value) => return value.fmt(f),
            Form::Pattern(pattern) => return write!(f, "any {pattern:?}"),
            Form::Plain(Plain::String) => "any string",
            Form::Plain(Plain::Number) => "any number",
            Form::Plain(Plain::Boolean) => "any boolean",
            Form::Plain(Plain::Null) => "null",
            Form::Plain(Plain::Absent) => "missing",
            Form::Plain(Plain::Any) => "anything",
            Form::Array(_) => "an array",
            Form::Object(_) => "an object",
        })
    }
}

/// Lists the reasons why a value of the shape `sent` may not suit code that was written for `read`.
pub(super) fn misfits(sent: &Shape, read: &Shape, path: &str, side: Side) -> Vec<String> {
    if sent.has(Plain::Any) || read.has(Plain::Any) {
        return Vec::new();
    }
    let mut found = match side {
        Side::Argument => Vec::new(),
        Side::Value => misfits_across_forms(sent, read, path),
    };
    for form in &sent.0 {
        let closest = closest_misfits(form, read, path, side);
        if !closest.is_empty() && !fits_by_cases(form, read, side) {
            found.extend(closest);
        }
    }
    // Several forms of a union can share a changed field.
    found.sort();
    found.dedup();
    found
}

/// Like [`misfits`], for one form. If the reader knows several forms of its kind, the most similar one names the change best.
fn closest_misfits(sent: &Form, read: &Shape, path: &str, side: Side) -> Vec<String> {
    let closest = read.0.iter().filter_map(|other| misfits_of_form(sent, other, path, side)).min_by_key(Vec::len);
    closest.unwrap_or_else(|| vec![unknown_form(sent, path, side)])
}

/// Returns whether an object such as `{ kind: 'a' | 'b' }` fits a union that has an object for each choice of one field.
fn fits_by_cases(sent: &Form, read: &Shape, side: Side) -> bool {
    let Form::Object(object) = sent else { return false };
    let is_tag = |shape: &Shape| shape.0.len() > 1 && shape.0.iter().all(|form| matches!(form, Form::Literal(_)));
    let fits_with = |key: &String, choice: &Form| {
        let mut case = object.clone();
        case.named.insert(key.clone(), Shape(vec![choice.clone()]));
        closest_misfits(&Form::Object(case), read, "", side).is_empty()
    };
    let mut tags = object.named.iter().filter(|(_, shape)| is_tag(shape));
    read.objects().count() > 1 && tags.any(|(key, shape)| shape.0.iter().all(|choice| fits_with(key, choice)))
}

/// Lists the changes of the fields that only some objects of a union have.
///
/// A new object may fit an old one that lacks such a field. The page then still looks for the field, and reads it if it is there.
fn misfits_across_forms(new: &Shape, old: &Shape, path: &str) -> Vec<String> {
    let mut found = Vec::new();
    let keys = BTreeSet::from_iter(old.objects().flat_map(|object| object.named.keys()));
    for key in keys {
        let is_in_all = old.objects().all(|object| object.uses(key));
        let old_field = old.field(key);
        if is_in_all || old_field.0.is_empty() || new.objects().next().is_none() {
            continue;
        }
        let new_field = new.field(key);
        if !new_field.0.is_empty() {
            found.extend(misfits(&new_field, &old_field, &key.after(path), Side::Value));
        } else if new.objects().all(|object| object.rest.is_none()) {
            found.push(format!("{} is gone", key.after(path)));
        }
    }
    found
}

/// Like [`misfits`], for two forms. Returns `None` if they are of different kinds.
fn misfits_of_form(sent: &Form, read: &Form, path: &str, side: Side) -> Option<Vec<String>> {
    let is_known = match (sent, read) {
        (Form::Array(sent), Form::Array(read)) => return Some(misfits_of_parts(sent, read, path, side)),
        (Form::Object(sent), Form::Object(read)) => return Some(misfits_of_parts(sent, read, path, side)),
        (Form::Plain(sent), Form::Plain(read)) => sent == read,
        (Form::Literal(sent), Form::Literal(read)) => sent == read,
        (Form::Pattern(_), Form::Plain(Plain::String)) => true,
        (Form::Pattern(sent), Form::Pattern(read)) => sent == read || is_covered(sent, read),
        (Form::Literal(Value::String(sent)), Form::Pattern(read)) => is_covered(sent, read),
        (Form::Literal(sent), Form::Plain(Plain::String)) => sent.is_string(),
        (Form::Literal(sent), Form::Plain(Plain::Number)) => sent.is_number(),
        (Form::Literal(sent), Form::Plain(Plain::Boolean)) => sent.is_boolean(),
        _ => false,
    };
    is_known.then(Vec::new)
}

/// Returns whether a pattern admits every continuation of the start of `text`. Other patterns are not matched, so a change to one
/// of them is a finding.
fn is_covered(text: &str, pattern: &str) -> bool {
    pattern.strip_suffix("${string}").is_some_and(|start| text.starts_with(start))
}

fn misfits_of_parts<K: Key>(sent: &Parts<K>, read: &Parts<K>, path: &str, side: Side) -> Vec<String> {
    let (old, new) = match side {
        Side::Argument => (sent, read),
        Side::Value => (read, sent),
    };
    let mut found = Vec::new();
    for key in BTreeSet::from_iter(sent.named.keys().chain(read.named.keys())) {
        let place = key.after(path);
        // TypeScript's assignability would allow this for an optional part, although its data is lost.
        if old.uses(key) && !new.named.contains_key(key) && new.rest.is_none() {
            found.push(format!("{place} is gone"));
            continue;
        }
        match (sent.named.get(key), read.named.get(key)) {
            (Some(sent), Some(read)) => found.extend(misfits(sent, read, &place, side)),
            (None, Some(read)) => found.extend(misfits(&sent.unnamed(), read, &place, side)),
            (Some(sent), None) if read.rest.is_some() => found.extend(misfits(sent, &read.unnamed(), &place, side)),
            // An old page ignores a part that it does not know.
            (_, None) => {}
        }
    }

    let place = format!("{path}{}", K::REST);
    match (&sent.rest, &read.rest) {
        (Some(sent), Some(read)) => found.extend(misfits(sent, read, &place, side)),
        _ if old.rest.as_ref().is_some_and(|rest| !rest.has(Plain::Any)) => found.push(format!("{place} is gone")),
        _ => {}
    }
    found
}

/// Describes a form that the reader does not know.
fn unknown_form(form: &Form, path: &str, side: Side) -> String {
    match (form, side) {
        (Form::Plain(Plain::Absent), Side::Argument) => format!("{path} is now required"),
        (_, Side::Argument) => format!("{path} may no longer be {form}"),
        (_, Side::Value) => format!("{path} may now be {form}"),
    }
}
