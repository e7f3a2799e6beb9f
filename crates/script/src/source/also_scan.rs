//! Finds calls of `also`. The search goes by syntax, so it can mistake an application's own function for it.

use tree_sitter::{Node, Parser};

/// Returns whether a file calls `also` with a room and a method.
pub(super) fn is_called_in(text: &str) -> bool {
    let mut parser = Parser::new();
    if parser.set_language(&tree_sitter_javascript::LANGUAGE.into()).is_err() {
        return false;
    }
    let Some(tree) = parser.parse(text, None) else { return false };
    let mut open = vec![tree.root_node()];
    let mut cursor = tree.walk();
    while let Some(node) = open.pop() {
        if node.kind() == "call_expression" && is_also(node, text) {
            return true;
        }
        open.extend(node.named_children(&mut cursor));
    }
    false
}

fn is_also(call: Node<'_>, text: &str) -> bool {
    let Some(function) = call.child_by_field_name("function") else { return false };
    let name = function.child_by_field_name("property").unwrap_or(function);
    let argument_count = call.child_by_field_name("arguments").map_or(0, |list| list.named_child_count());
    &text[name.byte_range()] == "also" && argument_count >= 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_calls_with_two_arguments_count() {
        for text in ["({ also }) => also('a', 'add')", "(context) => context.also(room, 'add', [1])"] {
            assert!(is_called_in(text), "{text}");
        }
        for text in ["list.also(print)", "// also('a', 'add')", "item.also"] {
            assert!(!is_called_in(text), "{text}");
        }
    }
}
