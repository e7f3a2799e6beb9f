//! Finds uses of features that earlier releases lack.
//!
//! Those releases load such a script without complaint. A reducer that calls `uuid()` then stops those of format level 2, and
//! their leader runs no timer that has `time`. Each call of `also` fails below level 5. The search goes by syntax, so it can
//! mistake an application's own names for these.

use conflux_core::reach::ALSO;
use tree_sitter::{Node, Parser};

const UUID: &str = "`uuid()`";
const WALL_CLOCK: &str = "a timer with `time`";

/// Returns a name for each use in a file.
pub(super) fn used_by(text: &str) -> Vec<&'static str> {
    let mut parser = Parser::new();
    let has_language = parser.set_language(&tree_sitter_javascript::LANGUAGE.into()).is_ok();
    let Some(tree) = has_language.then(|| parser.parse(text, None)).flatten() else { return Vec::new() };
    let mut found = Vec::new();
    let mut open = vec![tree.root_node()];
    let mut cursor = tree.walk();
    while let Some(node) = open.pop() {
        let name = |node: Node<'_>| text[node.byte_range()].trim_matches(['"', '\'']);
        let children: Vec<Node<'_>> = node.named_children(&mut cursor).collect();
        let has_key = |key: &str| children.iter().any(|it| name(it.child_by_field_name("key").unwrap_or(*it)) == key);
        let called = || node.child_by_field_name("function")?.child_by_field_name("property");
        let is_also = || {
            let has_two = node.child_by_field_name("arguments").is_some_and(|it| it.named_child_count() >= 2);
            has_two && called().or_else(|| node.child_by_field_name("function")).is_some_and(|it| name(it) == "also")
        };
        match node.kind() {
            "call_expression" if is_also() => found.push(ALSO),
            "object_pattern" if has_key("uuid") => found.push(UUID),
            "call_expression" if called().is_some_and(|property| name(property) == "uuid") => found.push(UUID),
            "object" if has_key("time") && has_key("method") && !has_key("at") && !has_key("type") => {
                found.push(WALL_CLOCK)
            }
            _ => {}
        }
        open.extend(children);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_uses_of_newer_features_are_found() {
        for text in
            ["(s, a, { uuid }) => uuid()", "(s, a, { uuid: draw }) => draw()", "(s, a, context) => context.uuid()"]
        {
            assert_eq!(used_by(text), [UUID], "{text}");
        }
        for text in ["(s) => ({ time: s.due, method: 'close' })", "({ time }) => ({ time, 'method': 'close' })"] {
            assert_eq!(used_by(text), [WALL_CLOCK], "{text}");
        }
        for text in ["({ also }) => also('a', 'add')", "(context) => context.also(room, 'add', [1])"] {
            assert_eq!(used_by(text), [ALSO], "{text}");
        }
        for text in [
            "list.also(print)",
            "// uuid()",
            "item.uuid",
            "const uuid = () => 'uuid'; uuid()",
            "({ at: time, method: 'close' })",
        ] {
            assert!(used_by(text).is_empty(), "{text}");
        }
    }
}
