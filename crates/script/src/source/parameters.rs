//! Reads the names of a function's parameters from its text.

use std::iter::successors;

use tree_sitter::{Node, Parser};

/// Returns the name of each parameter, or `None` for a destructured one. `text` is the result of the function's `toString`.
///
/// Returns `None` if the text has no source, as for a bound function.
pub(crate) fn names_in(text: &str) -> Option<Vec<Option<String>>> {
    let text = without_checks(text);
    let mut parser = Parser::new();
    parser.set_language(&tree_sitter_javascript::LANGUAGE.into()).expect("the grammar fits the parser");
    // The text of a method is only valid inside an object.
    [format!("({text})"), format!("({{{text}}})")].iter().find_map(|program| {
        let tree = parser.parse(program, None)?;
        let root = tree.root_node();
        if root.has_error() { None } else { names_below(root, program) }
    })
}

/// Returns the text of the inner function of a wrapper from `conflux/checked`, whose own text is `checked(INNER)`.
fn without_checks(mut text: &str) -> &str {
    while let Some(inner) = text.strip_prefix("checked(").and_then(|rest| rest.strip_suffix(')')) {
        text = inner;
    }
    text
}

/// Returns the names of the parameters of the outermost function.
fn names_below(root: Node<'_>, program: &str) -> Option<Vec<Option<String>>> {
    for node in successors(Some(root), |node| node.named_child(0)) {
        // An arrow function with one parameter needs no parentheses.
        if let Some(only) = node.child_by_field_name("parameter") {
            return Some(vec![name_of(only, program)]);
        }
        if let Some(list) = node.child_by_field_name("parameters") {
            let mut cursor = list.walk();
            let parameters = list.named_children(&mut cursor).filter(|child| !child.is_extra());
            return Some(parameters.map(|parameter| name_of(parameter, program)).collect());
        }
    }
    None
}

fn name_of(parameter: Node<'_>, program: &str) -> Option<String> {
    match parameter.kind() {
        "identifier" => Some(program[parameter.byte_range()].to_owned()),
        "assignment_pattern" | "rest_pattern" => name_of(parameter.named_child(0)?, program),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::names_in;

    #[test]
    fn every_form_of_function_shows_its_parameters() {
        for (text, expected) in [
            ("transfer({ state }, from, to) { return (other) => other }", "? from to"),
            ("'a.b'(call, /* the amount */ cents = f(1, 2), ...more) {}", "call cents more"),
            ("function named(call, [x, y] = [], id) {}", "call ? id"),
            ("(call, id) => ({ id })", "call id"),
            ("call => (id) => id", "call"),
            ("() => 1", ""),
            ("checked((call, id) => f(id))", "call id"),
            ("checked(checked(add(call, id) {}))", "call id"),
            ("checked(call, id) {}", "call id"),
        ] {
            let names = names_in(text).expect(text);
            let shown = Vec::from_iter(names.iter().map(|name| name.as_deref().unwrap_or("?")));
            assert_eq!(shown.join(" "), expected, "{text}");
        }
        assert_eq!(names_in("function bound() {\n    [native code]\n}"), None);
    }
}
