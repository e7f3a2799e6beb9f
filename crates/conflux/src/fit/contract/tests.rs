use conflux_core::Random;
use serde_json::{Value, json};

use super::shape::{Form, Parts, Plain, misfits};
use super::*;

fn contract(table: &str, functions: Value) -> String {
    let mut contract = json!({"format": FORMAT, "calls": {}, "views": {}, "signals": {}});
    contract[table] = functions;
    contract.to_string()
}

fn view(value: Value) -> Value {
    json!({"args": [{"items": []}], "value": value})
}

fn compare_views(old: Value, new: Value) -> ContractFindings {
    compare(Some(&contract("views", old)), Some(&contract("views", new)))
}

fn changes(old: Value, new: Value, side: Side) -> Vec<String> {
    let [old, new] = [old, new].map(|shape| serde_json::from_value::<Shape>(shape).unwrap());
    match side {
        Side::Argument => misfits(&old, &new, "x", side),
        Side::Value => misfits(&new, &old, "x", side),
    }
}

#[test]
fn an_optional_field_may_not_vanish() {
    let old = json!([{"fields": {"id": ["number"], "report": ["absent", "string"]}}]);
    let new = json!([{"fields": {"id": ["number"], "text": ["absent", "string"]}}]);
    for side in [Side::Argument, Side::Value] {
        assert_eq!(changes(old.clone(), new.clone(), side), ["x.report is gone"]);
    }
}

#[test]
fn a_field_of_one_object_in_a_union_may_not_change() {
    let union = |key: &str, inner: &str| {
        let id = json!(["number"]);
        json!([{"fields": {"id": id}}, {"fields": {"id": id, key: [{"fields": {inner: ["string"]}}]}}])
    };
    assert_eq!(changes(union("job", "report"), union("task", "report"), Side::Value), ["x.job is gone"]);
    assert_eq!(changes(union("job", "report"), union("job", "text"), Side::Value), ["x.job.report is gone"]);
    // TypeScript infers this form from `isDone ? { report } : {}`.
    let inferred = |key: &str| json!([{"fields": {key: ["absent"]}}, {"fields": {key: ["string"]}}]);
    assert_eq!(changes(inferred("report"), inferred("text"), Side::Value), ["x.report is gone"]);
}

#[test]
fn an_object_equals_the_union_of_its_cases() {
    let merged = json!([{"fields": {"kind": [{"is": "a"}, {"is": "b"}]}}]);
    let cases = |other: &str| json!([{"fields": {"kind": [{"is": "a"}]}}, {"fields": {"kind": [{"is": other}]}}]);
    assert!(changes(merged.clone(), cases("b"), Side::Argument).is_empty());
    assert!(changes(cases("b"), merged.clone(), Side::Value).is_empty());
    assert_eq!(changes(merged, cases("c"), Side::Argument), [r#"x.kind may no longer be "b""#]);
}

#[test]
fn a_template_is_a_narrower_string() {
    let [item, task] = ["item-${string}", "task-${string}"].map(|pattern| json!([{"pattern": pattern}]));
    assert!(changes(json!([{"is": "item-1"}, {"pattern": "item-${number}"}]), item.clone(), Side::Argument).is_empty());
    assert!(changes(json!(["string"]), item.clone(), Side::Value).is_empty());
    assert_eq!(changes(json!(["string"]), item.clone(), Side::Argument), ["x may no longer be any string"]);
    assert_eq!(changes(item, task, Side::Value), [r#"x may now be any "task-${string}""#]);
}

#[test]
fn arguments_may_widen_and_values_may_narrow() {
    let narrow = json!([{"is": "todo"}]);
    let wide = json!([{"is": "todo"}, {"is": "done"}, "null"]);
    assert!(changes(narrow.clone(), wide.clone(), Side::Argument).is_empty());
    assert!(changes(wide.clone(), narrow.clone(), Side::Value).is_empty());
    let lost = changes(wide.clone(), narrow.clone(), Side::Argument);
    assert_eq!(lost, [r#"x may no longer be "done""#, "x may no longer be null"]);
    assert_eq!(changes(narrow, wide, Side::Value), [r#"x may now be "done""#, "x may now be null"]);
}

#[test]
fn a_path_leads_through_lists_and_records() {
    let nested = |leaf: &str| json!([{"rest": [{"fields": {"a b": [{"fields": {}, "rest": [leaf]}]}}]}]);
    assert_eq!(changes(nested("number"), nested("string"), Side::Value), [r#"x[]["a b"].* may now be any string"#]);
}

#[test]
fn untyped_parts_are_listed_and_not_compared() {
    let old =
        json!({"a/list": view(json!(["any"])), "b/list": view(json!(["number"])), "b/sum": view(json!(["number"]))});
    let new =
        json!({"a/list": view(json!(["string"])), "b/list": view(json!(["number"])), "b/sum": view(json!(["number"]))});
    let found = compare_views(old.clone(), new);
    assert!(found.breaks.is_empty() && found.skipped[0].ends_with(": a/list"), "{found:?}");
    assert_eq!(Vec::from_iter(found.typed_views), ["sum"]);

    let found = compare_views(old, json!({"b/*": view(json!(["any"]))}));
    assert_eq!(found.breaks, ["the view a/list would break old pages: it is gone"]);
    assert!(found.skipped[0].ends_with(": b/list, b/sum") && found.typed_views.is_empty(), "{found:?}");
}

#[test]
fn a_missing_contract_is_never_passed_silently() {
    let known = contract("views", json!({}));
    assert_eq!(compare(Some(&known), None).breaks, [DROPPED]);
    let later = known.replace(r#""format":1"#, r#""format":2"#);
    for (running, new) in [(None, None), (None, Some(&*known)), (Some(&*known), Some(&*later)), (Some("["), Some(""))] {
        let found = compare(running, new);
        assert!(found.breaks.is_empty() && found.skipped[0].starts_with(UNCHECKED), "{found:?}");
    }
}

#[test]
fn many_breaks_are_counted() {
    let old = Value::from_iter((0..BREAKS_MAX + 7).map(|nth| (format!("v{nth}"), view(json!(["null"])))));
    let warnings = compare_views(old, json!({})).breaks;
    assert_eq!(warnings[BREAKS_MAX..], ["7 further changes would break old pages"]);
}

const FIELDS: [&str; 2] = ["x", "y"];

fn draw_shape(random: &mut Random, depth: u32) -> Shape {
    Shape((0..=random.below(2)).map(|_| draw_form(random, depth)).collect())
}

fn draw_form(random: &mut Random, depth: u32) -> Form {
    match random.below(if depth == 0 { 6 } else { 10 }) {
        0 => Form::Plain(Plain::String),
        1 => Form::Plain(Plain::Number),
        2 => Form::Plain(Plain::Null),
        3 => Form::Literal("a".into()),
        4 => Form::Literal("b".into()),
        5 => Form::Pattern("a${string}".into()),
        6 => {
            let named = (0..random.below(2) as usize).map(|nth| (nth, draw_shape(random, depth - 1))).collect();
            Form::Array(Parts { named, rest: (random.below(3) > 0).then(|| draw_shape(random, depth - 1)) })
        }
        _ => draw_object(random, depth),
    }
}

fn draw_object(random: &mut Random, depth: u32) -> Form {
    let mut named = BTreeMap::new();
    for key in FIELDS {
        let mut shape = draw_shape(random, depth - 1);
        if random.below(3) == 0 {
            shape.0.push(Form::Plain(Plain::Absent));
        }
        if random.below(3) > 0 {
            named.insert(key.to_owned(), shape);
        }
    }
    Form::Object(Parts { named, rest: (random.below(4) == 0).then(|| draw_shape(random, depth - 1)) })
}

/// Returns a value of a shape. `None` is an absent one.
fn draw_value(random: &mut Random, shape: &Shape) -> Option<Value> {
    Some(match &shape.0[random.below(shape.0.len() as u64) as usize] {
        Form::Plain(Plain::Absent) => return None,
        Form::Plain(Plain::String) => ["a", "c"][random.below(2) as usize].into(),
        Form::Plain(Plain::Number) => 1.into(),
        Form::Plain(_) => Value::Null,
        Form::Literal(value) => value.clone(),
        Form::Pattern(_) => "ab".into(),
        Form::Array(Parts { named, rest }) => {
            let further = rest.iter().cycle().take(random.below(3) as usize);
            named.values().chain(further).filter_map(|item| draw_value(random, item)).collect()
        }
        Form::Object(Parts { named, rest }) => {
            let key = ["x", "y", "z"][random.below(3) as usize].to_owned();
            let further = rest.as_ref().filter(|_| !named.contains_key(&key)).map(|rest| (&key, rest));
            let fields = named.iter().chain(further);
            fields.filter_map(|(key, field)| Some((key.clone(), draw_value(random, field)?))).collect()
        }
    })
}

/// The model: returns whether code for a shape can read a value. Only a page may ignore a part that it does not know.
fn can_read(shape: &Shape, value: Option<&Value>, side: Side) -> bool {
    let can_read_rest = |rest: &Option<Shape>, part: &Value| match rest {
        Some(rest) => can_read(rest, Some(part), side),
        None => side == Side::Value,
    };
    shape.0.iter().any(|form| match (form, value) {
        (Form::Plain(Plain::Absent), None)
        | (Form::Plain(Plain::Null), Some(Value::Null))
        | (Form::Plain(Plain::String), Some(Value::String(_)))
        | (Form::Plain(Plain::Number), Some(Value::Number(_))) => true,
        (Form::Pattern(_), Some(Value::String(text))) => text.starts_with('a'),
        (Form::Literal(literal), Some(value)) => literal == value,
        (Form::Array(Parts { named, rest }), Some(Value::Array(items))) => {
            named.iter().all(|(nth, item)| can_read(item, items.get(*nth), side))
                && items.iter().skip(named.len()).all(|item| can_read_rest(rest, item))
        }
        (Form::Object(Parts { named, rest }), Some(Value::Object(fields))) => {
            named.iter().all(|(key, field)| can_read(field, fields.get(key), side))
                && fields.iter().all(|(key, field)| named.contains_key(key) || can_read_rest(rest, field))
        }
        _ => false,
    })
}

#[test]
fn seeded_changes_that_pass_leave_every_value_readable() {
    let mut passed = 0;
    for seed in 0..30_000 {
        let random = &mut Random::new(seed);
        let side = [Side::Argument, Side::Value][seed as usize % 2];
        let [sent, read] = [(); 2].map(|()| draw_shape(random, 2));
        assert!(misfits(&sent, &sent, "x", side).is_empty(), "seed {seed}: a shape breaks itself");
        if !misfits(&sent, &read, "x", side).is_empty() {
            continue;
        }
        passed += 1;
        for _ in 0..20 {
            let value = draw_value(random, &sent);
            assert!(can_read(&read, value.as_ref(), side), "seed {seed}: {value:?} of {sent:?} for {read:?}");
        }
    }
    assert!(passed > 1000, "only {passed} changes have passed");
}

/// A node compares only with the running script, but a device may have a page from several deploys ago.
#[test]
fn seeded_chains_of_passing_changes_suit_the_first_page() {
    let mut chains = 0;
    for seed in 0..100_000 {
        let random = &mut Random::new(seed);
        let side = [Side::Argument, Side::Value][seed as usize % 2];
        // The first shape is the sender's, which is the oldest for an argument, and the newest for a value.
        let [sent, between, read] = [(); 3].map(|()| Shape(vec![draw_object(random, 1)]));
        if !misfits(&sent, &between, "x", side).is_empty() || !misfits(&between, &read, "x", side).is_empty() {
            continue;
        }
        chains += 1;
        for _ in 0..20 {
            let value = draw_value(random, &sent);
            assert!(can_read(&read, value.as_ref(), side), "seed {seed}: {value:?} of {sent:?} for {read:?}");
        }
    }
    assert!(chains > 200, "only {chains} chains have passed");
}
