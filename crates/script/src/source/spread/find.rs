//! Finds the expressions that copy objects or arrays, such as spreads, in a program's syntax tree, and produces the
//! edits that rewrite them into function calls.

use std::ops::ControlFlow;

use tree_sitter::{Node, ParseOptions, Parser, TreeCursor};

use super::GLOBAL;
use super::edits::TextEdit;

/// Maximum number of items in a rewritten literal, because the engine keeps call arguments on its stack.
const ITEMS_MAX: usize = 64;
/// Maximum number of calls that replace one literal.
const CALLS_MAX: usize = 8;
/// Expressions deeper than this in the syntax tree are not rewritten: calls nest deeper than literals, and QuickJS's
/// parser recurses.
const DEPTH_MAX: usize = 300;

/// The syntactic position of an expression, which determines whether a call may replace it or its start.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SyntaxPosition {
    Free,
    /// The constructor after `new`, which would take the call's arguments as its own.
    Class,
    /// An assignment target, even an invalid one.
    Target,
}

/// Returns the edits that rewrite a program's spreads and other copying expressions into calls, or `None` if any part
/// is not understood. `is_quiet` means that reading a property never runs script code.
pub(super) fn edits(text: &str, is_quiet: bool) -> Option<Vec<TextEdit>> {
    let mut parser = Parser::new();
    parser.set_language(&tree_sitter_javascript::LANGUAGE.into()).ok()?;
    let mut stop_at_error = |state: &tree_sitter::ParseState| match state.has_error() {
        true => ControlFlow::Break(()),
        false => ControlFlow::Continue(()),
    };
    let bytes = text.as_bytes();
    let options = ParseOptions::new().progress_callback(&mut stop_at_error);
    let tree = parser.parse_with_options(&mut |at, _| bytes.get(at..).unwrap_or_default(), None, Some(options))?;
    if tree.root_node().has_error() {
        return None;
    }
    let mut finder = Finder { text, is_quiet, edits: Vec::new() };
    finder.walk(&mut tree.walk()).then_some(finder.edits)
}

struct Finder<'t> {
    text: &'t str,
    is_quiet: bool,
    edits: Vec<TextEdit>,
}

/// An element of an object or array literal.
enum Item<'n> {
    Spread(Node<'n>),
    /// A value, with its key-value pair if it is an object property that is not shorthand.
    Value(Node<'n>, Option<Node<'n>>),
}

impl Finder<'_> {
    /// Walks the tree iteratively, because programs may nest deeply. Returns `false` if the program is unsafe to
    /// rewrite.
    fn walk(&mut self, cursor: &mut TreeCursor<'_>) -> bool {
        let mut around = vec![("", SyntaxPosition::Free)];
        loop {
            let node = cursor.node();
            let (parent_kind, parent_place) = *around.last().expect("one for each level");
            let place = place(cursor.field_name(), parent_kind, parent_place);
            match node.kind() {
                // HTML comments are valid only in some programs, `with` can turn names into properties, and the
                // engine lacks JSX.
                "html_comment" | "with_statement" | "jsx_element" | "jsx_self_closing_element" => return false,
                _ if around.len() > DEPTH_MAX => {}
                "object" if place == SyntaxPosition::Free => self.attempt(|it| it.object(node)),
                "array" if place == SyntaxPosition::Free => self.attempt(|it| it.array(node)),
                "call_expression" => self.attempt(|it| it.assign(node)),
                "lexical_declaration" | "variable_declaration" if cursor.field_name() != Some("initializer") => {
                    let mut parts = node.walk();
                    let is_exported = around.last().is_some_and(|(around, _)| *around == "export_statement");
                    for part in node.named_children(&mut parts) {
                        self.attempt(|it| it.rest(part));
                        if is_exported {
                            self.attempt(|it| it.initial(part));
                        }
                    }
                }
                _ => {}
            }
            if cursor.goto_first_child() {
                around.push((node.kind(), place));
                continue;
            }
            while !cursor.goto_next_sibling() {
                if !cursor.goto_parent() {
                    return true;
                }
                around.pop();
            }
        }
    }

    /// Runs `rewrite`, and discards the edits that it made if it returns `None`.
    fn attempt(&mut self, rewrite: impl FnOnce(&mut Self) -> Option<()>) {
        let before = self.edits.len();
        if rewrite(self).is_none() {
            self.edits.truncate(before);
        }
    }

    fn object(&mut self, object: Node<'_>) -> Option<()> {
        let mut items = Vec::new();
        for part in parts(object)? {
            items.push(match part.kind() {
                "spread_element" => Item::Spread(part),
                "shorthand_property_identifier" if !self.of(part).contains('\\') => Item::Value(part, None),
                "pair" => {
                    let key = part.child_by_field_name("key")?;
                    let value = part.child_by_field_name("value")?;
                    self.is_plain_key(key).then_some(())?;
                    // An anonymous function takes its name from its key.
                    (!is_nameless(value)).then_some(())?;
                    Item::Value(value, Some(part))
                }
                _ => return None,
            });
        }
        if !matches!(items.first()?, Item::Spread(_)) || items.len() > ITEMS_MAX {
            return None;
        }
        if self.is_quiet && self.set(object, &items).is_some() {
            return Some(());
        }
        let mut calls = Vec::new();
        // Number of values that the current call can still take.
        let mut space = 0;
        for (nth, item) in items.iter().enumerate() {
            if space == 0 || matches!(item, Item::Spread(_)) {
                let run = items[nth..].iter().take_while(|item| item.has_plain_key(self.text)).count();
                calls.push(match (item, run) {
                    (Item::Spread(_), _) if nth == 0 => "copy",
                    (Item::Spread(_), _) => "all",
                    // An object used as a key is converted after its value is evaluated, and before the next value
                    // is.
                    (_, 0) => "at",
                    (_, 1) => "put",
                    (_, 2) => "put2",
                    _ => "puts",
                });
                space = run.max(1);
                if let Some(before) = nth.checked_sub(1) {
                    self.close_after(&items[before]);
                }
            }
            space -= 1;
            match item {
                Item::Spread(spread) => {
                    self.edit(spread.start_byte()..spread.start_byte() + 3, "");
                    space = 0;
                }
                Item::Value(..) => self.value(item)?,
            }
        }
        (calls.len() <= CALLS_MAX).then_some(())?;
        self.open(object.start_byte()..object.start_byte() + 1, &calls, "");
        self.edit(object.end_byte() - 1..object.end_byte(), ")");
        Some(())
    }

    /// Rewrites `{ ...a, k: v }`, with one or two values, to a single call, if evaluating the values before copying `a`
    /// is unobservable.
    fn set(&mut self, object: Node<'_>, items: &[Item<'_>]) -> Option<()> {
        let [Item::Spread(spread), values @ ..] = items else { return None };
        let call = *["set", "set2"].get(values.len().checked_sub(1)?)?;
        for value in values {
            let Item::Value(value, pair) = value else { return None };
            is_still(pair.unwrap_or(*value)).then_some(())?;
        }
        for value in values {
            self.value(value)?;
        }
        self.edit(spread.start_byte()..spread.start_byte() + 3, "");
        self.open(object.start_byte()..object.start_byte() + 1, &[call], "");
        self.edit(object.end_byte() - 1..object.end_byte(), ")");
        Some(())
    }

    fn array(&mut self, array: Node<'_>) -> Option<()> {
        let items: Vec<_> = parts(array)?
            .into_iter()
            .map(|part| match part.kind() {
                "spread_element" => Item::Spread(part),
                _ => Item::Value(part, None),
            })
            .collect();
        if items.len() > ITEMS_MAX || !items.iter().any(|item| matches!(item, Item::Spread(_))) {
            return None;
        }
        let mut calls = Vec::new();
        for (nth, item) in items.iter().enumerate() {
            let before = nth.checked_sub(1).map(|before| &items[before]);
            match (before, item) {
                (None, Item::Value(..)) => calls.push(""),
                (None, Item::Spread(_)) => calls.push("list"),
                (Some(Item::Value(..)), Item::Value(..)) => continue,
                (Some(before), item) => {
                    match calls[..] {
                        [""] => self.edit(before.end()..before.end(), "]"),
                        _ => self.close_after(before),
                    }
                    let is_alone = !matches!(items.get(nth + 1), Some(Item::Value(..)));
                    calls.push(match item {
                        Item::Spread(_) => "append",
                        Item::Value(..) if is_alone => "push",
                        Item::Value(..) => "pushes",
                    });
                }
            }
            if let Item::Spread(spread) = item {
                self.edit(spread.start_byte()..spread.start_byte() + 3, "");
            }
        }
        (calls.len() <= CALLS_MAX).then_some(())?;
        let first = if calls[0].is_empty() { "[" } else { "" };
        self.open(array.start_byte()..array.start_byte() + 1, &calls, first);
        self.edit(array.end_byte() - 1..array.end_byte(), ")");
        Some(())
    }

    /// Rewrites `Object.assign({}, ...)`, also with another name for `Object`, as in Immer. Whether the function is the
    /// real `Object.assign` is checked at run time.
    fn assign(&mut self, call: Node<'_>) -> Option<()> {
        let function = call.child_by_field_name("function")?;
        let arguments = call.child_by_field_name("arguments")?;
        let object = function.child_by_field_name("object")?;
        let name = function.child_by_field_name("property")?;
        let is_meant = function.kind() == "member_expression"
            && object.kind() == "identifier"
            && self.of(name) == "assign"
            && function.child_by_field_name("optional_chain").is_none()
            && call.child_by_field_name("optional_chain").is_none()
            && arguments.kind() == "arguments";
        let first = is_meant.then(|| arguments.named_child(0)).flatten()?;
        if first.kind() != "object" || first.named_child_count() > 0 {
            return None;
        }
        let receiver = format!("{},", self.of(object));
        self.open(call.start_byte()..call.start_byte(), &["assign"], &receiver);
        self.edit(arguments.start_byte()..arguments.start_byte() + 1, ",[");
        self.edit(arguments.end_byte() - 1..arguments.end_byte(), "])");
        Some(())
    }

    /// Wraps the value in `initialState = ...` in a call that stores a large state only once. Applies only if the value
    /// is an object, an array or a call.
    fn initial(&mut self, declarator: Node<'_>) -> Option<()> {
        let name = declarator.child_by_field_name("name")?;
        let value = declarator.child_by_field_name("value")?;
        let is_new = matches!(value.kind(), "object" | "array" | "call_expression");
        (self.of(name) == "initialState" && is_new).then_some(())?;
        self.open(value.start_byte()..value.start_byte(), &["initial"], "");
        self.edit(value.end_byte()..value.end_byte(), ")");
        Some(())
    }

    /// Rewrites a declaration with a rest pattern, such as `{ [id]: gone, ...rest } = state`.
    fn rest(&mut self, declarator: Node<'_>) -> Option<()> {
        let pattern = declarator.child_by_field_name("name")?;
        let value = declarator.child_by_field_name("value")?;
        if pattern.kind() != "object_pattern" || pattern.start_position().row != value.end_position().row {
            return None;
        }
        let parts = parts(pattern)?;
        let (rest, keys) = parts.split_last()?;
        if rest.kind() != "rest_pattern" || keys.len() > 2 {
            return None;
        }
        let mut edits = Vec::new();
        let mut names = String::new();
        let mut is_computed = false;
        for (nth, part) in keys.iter().enumerate() {
            let start = part.start_byte();
            match part.kind() {
                "shorthand_property_identifier_pattern" if !self.of(*part).contains('\\') => {
                    edits.push((start..start, format!("{nth}:")));
                    names += &format!(",'{}'", self.of(*part));
                }
                "pair_pattern" => {
                    let key = part.child_by_field_name("key")?;
                    // A nested pattern or default would be evaluated between the reads of two properties.
                    (part.child_by_field_name("value")?.kind() == "identifier").then_some(())?;
                    edits.push((key.byte_range(), format!("{nth} ")));
                    if key.kind() == "computed_property_name" {
                        // The key is moved, so any edits inside it would be lost.
                        let inner = key.named_child(0).filter(|inner| nth == 0 && is_chain(*inner))?;
                        is_computed = true;
                        names += &format!(",( {})", self.of(inner));
                    } else {
                        self.is_plain_key(key).then_some(())?;
                        names += &match key.kind() {
                            "property_identifier" => format!(", '{}'", self.of(key)),
                            _ => format!(",({})", self.of(key)),
                        };
                    }
                }
                _ => return None,
            }
        }
        edits.push((rest.start_byte()..rest.start_byte() + 3, format!("{}:", keys.len())));
        for (place, with) in edits {
            self.edit(place, with);
        }
        let take = ["take0", "take1", "take2"][keys.len()];
        // The source value must be checked before a computed key is evaluated.
        let calls = if is_computed { &["some", take][..] } else { &[take] };
        self.open(value.start_byte()..value.start_byte(), calls, "");
        let closed = if is_computed { ")" } else { "" };
        self.edit(value.end_byte()..value.end_byte(), format!("{closed}{names})"));
        Some(())
    }

    /// Rewrites a property into two arguments, key and value.
    fn value(&mut self, item: &Item<'_>) -> Option<()> {
        match item {
            Item::Spread(_) => None,
            Item::Value(_, Some(pair)) => self.key(*pair),
            Item::Value(value, None) => {
                let name = format!("'{}',", self.of(*value));
                self.edit(value.start_byte()..value.start_byte(), name);
                Some(())
            }
        }
    }

    /// Rewrites a pair's key into an argument. Each kind of key has a distinct form, so that the original is
    /// recoverable.
    fn key(&mut self, pair: Node<'_>) -> Option<()> {
        let mut parts = pair.walk();
        let colon = pair.children(&mut parts).find(|part| part.kind() == ":")?;
        let key = pair.child_by_field_name("key")?;
        let start = key.start_byte();
        let end = key.end_byte();
        match key.kind() {
            "property_identifier" => {
                self.edit(start..start, "'");
                self.edit(end..end, "'");
            }
            "computed_property_name" => {
                self.edit(start..start + 1, "( ");
                self.edit(end - 1..end, ")");
            }
            "string" => {
                self.edit(start..start, "(");
                self.edit(end..end, ")");
            }
            _ => {}
        }
        self.edit(colon.byte_range(), " ,");
        Some(())
    }

    /// Returns whether a key can be passed as an argument.
    fn is_plain_key(&self, key: Node<'_>) -> bool {
        match key.kind() {
            "property_identifier" | "string" => {
                let text = self.of(key);
                !text.contains('\\') && !matches!(text.trim_matches(['"', '\'']), "__proto__")
            }
            "number" | "computed_property_name" => true,
            _ => false,
        }
    }

    /// Replaces the byte range `place` with the opening text of nested calls, followed by `then`. For `calls` of `f`
    /// and `g`, that is `g(f(`, with each name qualified by `GLOBAL`.
    fn open(&mut self, place: std::ops::Range<usize>, calls: &[&str], then: &str) {
        let before = self.text[..place.start].chars().next_back();
        let mut with = String::new();
        if before.is_some_and(|c| c.is_alphanumeric() || matches!(c, '_' | '$') || !c.is_ascii()) {
            // Separates the call from a preceding word, as in `return{`.
            with += "/**/";
        }
        for call in calls.iter().rev().filter(|call| !call.is_empty()) {
            with += &format!("{GLOBAL}.{call}(");
        }
        with += then;
        self.edit(place, with);
    }

    /// Closes the call after its `last` argument.
    fn close_after(&mut self, last: &Item<'_>) {
        self.edit(last.end()..last.end(), ")");
    }

    fn edit(&mut self, place: std::ops::Range<usize>, with: impl Into<String>) {
        self.edits.push(TextEdit { place, with: with.into() });
    }

    fn of(&self, node: Node<'_>) -> &str {
        &self.text[node.byte_range()]
    }
}

impl Item<'_> {
    /// Returns whether the item's key is a literal name or number, so that `object[key] = value` can set it.
    fn has_plain_key(&self, text: &str) -> bool {
        match self {
            Item::Spread(_) => false,
            Item::Value(value, None) => &text[value.byte_range()] != "__proto__",
            Item::Value(_, Some(pair)) => pair.child_by_field_name("key").is_some_and(|key| {
                let mut parts = key.walk();
                key.kind() != "computed_property_name"
                    || key.named_children(&mut parts).any(|part| part.kind() == "number")
            }),
        }
    }

    fn end(&self) -> usize {
        match self {
            Item::Spread(node) | Item::Value(node, _) => node.end_byte(),
        }
    }
}

/// Returns the elements of a literal, or `None` if it has a hole.
fn parts(literal: Node<'_>) -> Option<Vec<Node<'_>>> {
    let mut cursor = literal.walk();
    let mut parts = Vec::new();
    let mut expects_part = true;
    for child in literal.children(&mut cursor).filter(|child| !child.is_extra()) {
        match child.kind() {
            "{" | "[" | "}" | "]" => {}
            "," if expects_part => return None,
            "," => expects_part = true,
            _ => {
                parts.push(child);
                expects_part = false;
            }
        }
    }
    Some(parts)
}

/// Returns the syntactic position of a node, given its field name and its parent's kind and position.
fn place(part: Option<&str>, kind: &str, place: SyntaxPosition) -> SyntaxPosition {
    match (kind, part) {
        ("new_expression", Some("constructor")) => SyntaxPosition::Class,
        ("member_expression" | "subscript_expression", Some("object")) | ("call_expression", Some("function"))
            if place == SyntaxPosition::Class =>
        {
            place
        }
        ("assignment_expression" | "augmented_assignment_expression" | "for_in_statement", Some("left"))
        | ("update_expression", Some("argument")) => SyntaxPosition::Target,
        ("parenthesized_expression", _) if place == SyntaxPosition::Target => place,
        _ => SyntaxPosition::Free,
    }
}

fn within_parentheses(mut node: Node<'_>) -> Node<'_> {
    while node.kind() == "parenthesized_expression" {
        let mut cursor = node.walk();
        let Some(inner) = node.named_children(&mut cursor).find(|part| !part.is_extra()) else { break };
        node = inner;
    }
    node
}

fn is_nameless(value: Node<'_>) -> bool {
    let value = within_parentheses(value);
    matches!(value.kind(), "arrow_function" | "function_expression" | "generator_function" | "class")
        && value.child_by_field_name("name").is_none()
}

/// Returns whether `node` is a simple value or a chain of property accesses on one, such as `a.b.c`.
fn is_chain(mut node: Node<'_>) -> bool {
    while node.kind() == "member_expression" && node.child_by_field_name("optional_chain").is_none() {
        let Some(object) = node.child_by_field_name("object") else { return false };
        node = object;
    }
    matches!(node.kind(), "identifier" | "string" | "number" | "this")
}

/// Returns whether an expression has no side effects and calls nothing, assuming that property reads and conversions
/// never run script code.
fn is_still(expression: Node<'_>) -> bool {
    let mut cursor = expression.walk();
    let mut left = 200;
    loop {
        let node = cursor.node();
        left -= 1;
        let is_still = match node.kind() {
            "object"
            | "pair"
            | "shorthand_property_identifier"
            | "computed_property_name"
            | "property_identifier"
            | "array"
            | "identifier"
            | "undefined"
            | "this"
            | "string"
            | "string_fragment"
            | "escape_sequence"
            | "template_string"
            | "template_substitution"
            | "number"
            | "true"
            | "false"
            | "null"
            | "comment"
            | "member_expression"
            | "subscript_expression"
            | "optional_chain"
            | "parenthesized_expression"
            | "unary_expression"
            | "binary_expression"
            | "ternary_expression" => true,
            // Meant for object spreads: a list may be asked for properties that it lacks.
            "spread_element" => true,
            "delete" | "instanceof" => false,
            _ => !node.is_named(),
        };
        if !is_still || left == 0 {
            return false;
        }
        if cursor.goto_first_child() {
            continue;
        }
        while !cursor.goto_next_sibling() {
            if !cursor.goto_parent() {
                return true;
            }
        }
    }
}
