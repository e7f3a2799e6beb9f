//! Finds mistakes in a script's source that would otherwise show only when a call makes them.
//!
//! The search follows names, and no values, so it misses mistakes. Only `conflux check` uses it, and no result depends on it.

use std::collections::{BTreeMap, BTreeSet};

use tree_sitter::{Node, Parser};

/// A likely mistake.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mistake {
    /// A function throws an error that its author may mean as a rejection.
    #[error(
        "a thrown error fails the call, and its user gets a general text. To refuse a call with a message, call `reject`"
    )]
    ThrownError,
    /// A `try` catches the error of `reject`.
    #[error(
        "`reject` ends the call although this `try` catches it. To test a right, use a function that returns a boolean"
    )]
    CaughtRejection,
    /// A function formats or sorts for a locale.
    #[error(
        "{0}() fails the call, because a script cannot use this locale or these options. Format and sort in the page"
    )]
    Locale(String),
    /// The `params` of a select returns nothing.
    #[error("`params` returns no object, so the select admits no user: end it with `return {{}}`")]
    MissingParams,
    /// An effect reports to a public mutation.
    #[error("an effect cannot report to the public mutation {0}: move it to `internalMutations`")]
    PublicReceiver(String),
    /// `schedule` gets a duration.
    #[error("`schedule` takes a time, and not a duration: add `time` to it")]
    DurationAsTime,
    /// `run` gets a duration as `until`.
    #[error("`until` takes a time, and not a duration: add `elapsed` to it")]
    DurationAsUntil,
    /// A public mutation returns its state.
    #[error(
        "the mutation returns its state or a copy of it, which fails a user's call. Change `state`, and return nothing"
    )]
    ReturnedState,
}

impl Mistake {
    /// Returns whether the code cannot be meant as it is. The other mistakes may be deliberate, or be in code that no call runs.
    #[must_use]
    pub fn is_certain(&self) -> bool {
        !matches!(self, Mistake::ThrownError | Mistake::CaughtRejection | Mistake::Locale(_))
    }
}

const FUNCTIONS: [&str; 4] = ["function_declaration", "function_expression", "arrow_function", "method_definition"];

/// These errors stand for bugs, so no author means them as rejections.
const BUG_ERRORS: [&str; 6] = ["TypeError", "RangeError", "ReferenceError", "SyntaxError", "URIError", "EvalError"];

/// These functions have no `reject`.
const WITHOUT_REJECT: [&str; 5] = ["migrate", "invariant", "invariantOfAll", "reduce", "sortRoom"];

/// The languages that the npm package's `localeCompare` knows, as in `collation.js`.
const SORTED_LANGUAGES: [&str; 12] = ["und", "en", "de", "fr", "it", "nl", "pt", "ca", "ga", "id", "ms", "sw"];

/// `schedule.js` has the same bound.
const PLAUSIBLE_TIME_MIN: f64 = 1e11;

/// A constant expression is followed through this many operators and names.
const CONSTANT_DEPTH_MAX: usize = 8;

/// Returns the mistakes in `files`, which are pairs of a name and a text, each with its place. `own_place` returns the place of a
/// file's line, unless that belongs to a package. `is_public` says whether a name is that of a public mutation.
pub(super) fn find(
    files: &[(&str, &str)],
    own_place: &dyn Fn(&str, usize) -> Option<String>,
    is_public: &dyn Fn(&str) -> bool,
) -> Vec<(String, Mistake)> {
    let mut parser = Parser::new();
    parser.set_language(&tree_sitter_javascript::LANGUAGE.into()).expect("the grammar fits the parser");
    let trees = Vec::from_iter(files.iter().filter_map(|(file, text)| Some((*file, *text, parser.parse(text, None)?))));
    let mut all = Vec::new();
    for (file, text, tree) in &trees {
        let root = Syntax { node: tree.root_node(), text };
        let own_statements = root.children().filter(|statement| own_place(file, statement.line()).is_some());
        all.extend(own_statements.flat_map(|statement| statement.descendants(true)).map(|syntax| (*file, syntax)));
    }
    let names = Names::of(all.iter().map(|(_, syntax)| *syntax));
    let mistake_at = |(file, syntax): &(&str, Syntax<'_>)| {
        let mistake = names.mistake_in(*syntax, is_public)?;
        Some((own_place(file, syntax.line())?, mistake))
    };
    all.iter().filter_map(mistake_at).collect()
}

/// The meaning of the names in a script.
struct Names<'a> {
    functions: BTreeMap<&'a str, Syntax<'a>>,
    /// The values of the modules' own variables.
    constants: BTreeMap<&'a str, Syntax<'a>>,
    /// `reject`, and the functions that call it, directly or not.
    rejecting: BTreeSet<&'a str>,
}

impl<'a> Names<'a> {
    fn of(all: impl Iterator<Item = Syntax<'a>>) -> Names<'a> {
        let mut names = Names { functions: BTreeMap::new(), constants: BTreeMap::new(), rejecting: ["reject"].into() };
        for syntax in all {
            let Some(name) = syntax.field("name").map(Syntax::text) else { continue };
            match (syntax.kind(), syntax.field("value")) {
                ("function_declaration", _) => names.functions.insert(name, syntax),
                ("variable_declarator", Some(value)) if value.is_function() => names.functions.insert(name, value),
                ("variable_declarator", Some(value)) if !syntax.ancestors().any(Syntax::is_function) => {
                    names.constants.insert(name, value)
                }
                _ => None,
            };
        }
        loop {
            let known = names.rejecting.len();
            let found = names.functions.iter().filter(|(_, function)| names.rejects(**function));
            let found = Vec::from_iter(found.map(|(name, _)| *name));
            names.rejecting.extend(found);
            if names.rejecting.len() == known {
                return names;
            }
        }
    }

    fn rejects(&self, code: Syntax<'a>) -> bool {
        code.descendants(true).into_iter().filter_map(Syntax::callee).any(|name| self.rejecting.contains(name))
    }

    fn mistake_in(&self, syntax: Syntax<'a>, is_public: &dyn Fn(&str) -> bool) -> Option<Mistake> {
        match syntax.kind() {
            "throw_statement" => throws_rejection(syntax).then_some(Mistake::ThrownError),
            "try_statement" => self.catches_rejection(syntax).then_some(Mistake::CaughtRejection),
            "call_expression" => self.mistake_in_call(syntax, is_public),
            "pair" | "method_definition" if syntax.key() == Some("params") => {
                let is_of_select = syntax.ancestors().next()?.property("sql").is_some();
                let params = syntax.field("value").unwrap_or(syntax);
                (is_of_select && self.returns_nothing(params, CONSTANT_DEPTH_MAX)).then_some(Mistake::MissingParams)
            }
            _ if syntax.is_function() && is_public_mutation(syntax) => {
                syntax.results().into_iter().any(is_state).then_some(Mistake::ReturnedState)
            }
            _ => None,
        }
    }

    fn catches_rejection(&self, statement: Syntax<'a>) -> bool {
        let Some((body, handler)) = statement.field("body").zip(statement.field("handler")) else { return false };
        let rethrows = handler.descendants(false).iter().any(|it| it.kind() == "throw_statement");
        self.rejects(body) && !rethrows && !self.rejects(handler)
    }

    fn mistake_in_call(&self, call: Syntax<'a>, is_public: &dyn Fn(&str) -> bool) -> Option<Mistake> {
        let arguments = Vec::from_iter(call.field("arguments")?.children());
        match (call.callee()?, arguments.as_slice()) {
            ("schedule", [_, time, _, ..]) => self.is_duration(*time).then_some(Mistake::DurationAsTime),
            ("run", [_, _, options]) => {
                let mut receivers = ["done", "progress"].into_iter().filter_map(|key| options.property(key)?.string());
                if let Some(name) = receivers.find(|name| is_public(name)) {
                    return Some(Mistake::PublicReceiver(name.into()));
                }
                self.is_duration(options.property("until")?).then_some(Mistake::DurationAsUntil)
            }
            (name @ ("toLocaleString" | "toLocaleDateString" | "toLocaleTimeString"), [locale, options @ ..]) => {
                // Scripts have the formats of these locales, in UTC. `conflux/zones` adds a zone to one of them.
                let is_known = match (locale.string(), options) {
                    (Some("sv" | "sv-SE" | "en-CA"), []) => true,
                    (Some("sv-SE"), [_]) => name == "toLocaleString",
                    _ => false,
                };
                (!is_known).then(|| Mistake::Locale(name.into()))
            }
            (name @ "localeCompare", [_, locale, ..]) => {
                let language = locale.string()?.split('-').next()?;
                (!SORTED_LANGUAGES.contains(&language)).then(|| Mistake::Locale(name.into()))
            }
            _ => None,
        }
    }

    fn is_duration(&self, value: Syntax<'a>) -> bool {
        self.number(value, CONSTANT_DEPTH_MAX).is_some_and(|number| number > 0.0 && number < PLAUSIBLE_TIME_MIN)
    }

    /// Returns the value of a constant expression.
    fn number(&self, value: Syntax<'a>, depth: usize) -> Option<f64> {
        let of = |part: Syntax<'a>| self.number(part, depth.checked_sub(1)?);
        match value.kind() {
            "number" => value.text().replace('_', "").parse().ok(),
            "parenthesized_expression" => of(value.children().next()?),
            // A name in lower case may be that of a local variable, too.
            "identifier" if !value.text().contains(char::is_lowercase) => of(*self.constants.get(value.text())?),
            "binary_expression" => {
                let left = of(value.field("left")?)?;
                let right = of(value.field("right")?)?;
                match value.field("operator")?.text() {
                    "*" => Some(left * right),
                    "+" => Some(left + right),
                    _ => None,
                }
            }
            _ => None,
        }
    }

    /// Returns whether a function, or the one that a name stands for, never returns a value.
    fn returns_nothing(&self, function: Syntax<'a>, depth: usize) -> bool {
        let named = |name: &str| {
            let function = self.functions.get(name).filter(|_| depth > 0);
            function.is_some_and(|function| self.returns_nothing(*function, depth - 1))
        };
        if !function.is_function() {
            return named(function.text());
        }
        function.results().into_iter().all(|result| result.callee().is_some_and(named))
    }
}

fn throws_rejection(statement: Syntax<'_>) -> bool {
    let class = statement.children().next().and_then(|thrown| thrown.field("constructor"));
    let lacks_reject = |outer: Syntax<'_>| outer.key().is_some_and(|name| WITHOUT_REJECT.contains(&name));
    class.is_some_and(|class| !BUG_ERRORS.contains(&class.text()))
        && statement.ancestors().any(Syntax::is_function)
        && !statement.ancestors().any(lacks_reject)
}

/// Returns whether a function is in `mutations`, and is not inside another function of it.
fn is_public_mutation(function: Syntax<'_>) -> bool {
    // The bundler numbers the variables of several modules.
    let is_table = |name: &str| name.trim_end_matches(|last: char| last.is_ascii_digit()) == "mutations";
    function.ancestors().take_while(|outer| !outer.is_function()).filter_map(Syntax::key).any(is_table)
}

/// Returns whether a value is `state`, or a plain copy of it.
fn is_state(value: Syntax<'_>) -> bool {
    match value.kind() {
        "parenthesized_expression" => value.children().any(|part| names_state(part) || spreads_state(part)),
        "call_expression" if matches!(value.callee(), Some("assign" | "structuredClone")) => {
            value.field("arguments").is_some_and(|arguments| arguments.children().any(names_state))
        }
        _ => names_state(value) || spreads_state(value),
    }
}

fn spreads_state(value: Syntax<'_>) -> bool {
    let mut spreads = value.children().filter(|part| part.kind() == "spread_element");
    value.kind() == "object" && spreads.any(|spread| spread.children().any(names_state))
}

/// Returns whether a value is `state`, or that property of a context.
fn names_state(value: Syntax<'_>) -> bool {
    let is_context = |object: Syntax<'_>| ["c", "call", "context", "ctx"].contains(&object.text());
    match value.field("object") {
        Some(object) => is_context(object) && value.field("property").is_some_and(|name| name.text() == "state"),
        None => value.text() == "state",
    }
}

/// A node of a syntax tree, with the text of its file.
#[derive(Clone, Copy)]
struct Syntax<'a> {
    node: Node<'a>,
    text: &'a str,
}

impl<'a> Syntax<'a> {
    fn kind(self) -> &'a str {
        self.node.kind()
    }

    fn text(self) -> &'a str {
        self.text.get(self.node.byte_range()).unwrap_or_default()
    }

    fn line(self) -> usize {
        self.node.start_position().row + 1
    }

    fn is_function(self) -> bool {
        FUNCTIONS.contains(&self.kind())
    }

    fn field(self, name: &str) -> Option<Syntax<'a>> {
        Some(Syntax { node: self.node.child_by_field_name(name)?, ..self })
    }

    fn children(self) -> impl DoubleEndedIterator<Item = Syntax<'a>> {
        let children = Vec::from_iter(self.node.named_children(&mut self.node.walk()));
        children.into_iter().filter(|node| !node.is_extra()).map(move |node| Syntax { node, ..self })
    }

    fn ancestors(self) -> impl Iterator<Item = Syntax<'a>> {
        std::iter::successors(self.node.parent(), Node::parent).map(move |node| Syntax { node, ..self })
    }

    /// Returns this node and all nodes inside it, in the order of the text.
    fn descendants(self, enters_functions: bool) -> Vec<Syntax<'a>> {
        let mut all = Vec::new();
        let mut waiting = vec![self];
        while let Some(next) = waiting.pop() {
            all.push(next);
            waiting.extend(next.children().rev().filter(|child| enters_functions || !child.is_function()));
        }
        all
    }

    /// Returns the name that a declaration or a property defines.
    fn key(self) -> Option<&'a str> {
        self.field("key").or_else(|| self.field("name")).map(Syntax::text)
    }

    /// Returns the value of a property of an object literal.
    fn property(self, key: &str) -> Option<Syntax<'a>> {
        let property = self.children().find(|part| part.key().unwrap_or_else(|| part.text()) == key)?;
        Some(property.field("value").unwrap_or(property))
    }

    /// Returns the content of a string literal.
    fn string(self) -> Option<&'a str> {
        (self.kind() == "string").then(|| self.text().trim_matches(['"', '\'']))
    }

    /// Returns the name of the function or method that a call names.
    fn callee(self) -> Option<&'a str> {
        let function = self.field("function")?;
        Some(function.field("property").unwrap_or(function).text())
    }

    /// Returns the expressions that a function returns.
    fn results(self) -> Vec<Syntax<'a>> {
        let Some(body) = self.field("body") else { return Vec::new() };
        if body.kind() != "statement_block" {
            return vec![body];
        }
        let returns = body.descendants(false).into_iter().filter(|it| it.kind() == "return_statement");
        returns.filter_map(|statement| statement.children().next()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{Mistake, find};

    const HELPERS: &str =
        "const DAY = 24 * 36e5; function check(c) { c.reject('no') } const admit = (c) => { check(c) };";

    fn mistakes(code: &str) -> Vec<Mistake> {
        let files = [("helpers.js", HELPERS), ("app.js", code)];
        let found = find(&files, &|file, line| Some(format!("{file}:{line}")), &|name| name == "open");
        found.into_iter().map(|(_, mistake)| mistake).collect()
    }

    #[test]
    fn each_mistake_is_found() {
        for (code, mistake) in [
            ("function f() { throw new Error('full') }", Mistake::ThrownError),
            ("function f(c) { try { admit(c) } catch { c.state.n = 0 } }", Mistake::CaughtRejection),
            ("date.toLocaleDateString('en-US', { timeZone })", Mistake::Locale("toLocaleDateString".into())),
            ("date.toLocaleDateString('en-CA', { timeZone })", Mistake::Locale("toLocaleDateString".into())),
            ("const mutations = { set: (call, n) => ({ ...call.state, n }) }", Mistake::ReturnedState),
            ("a.localeCompare(b, 'sv')", Mistake::Locale("localeCompare".into())),
            ("x = { sql, params(viewer) { check(viewer) } }", Mistake::MissingParams),
            ("x = { sql: '', params: (viewer) => admit(viewer) }", Mistake::MissingParams),
            ("x = { sql: '', params: admit }", Mistake::MissingParams),
            ("run('mail', null, { done: 'closed', progress: 'open' })", Mistake::PublicReceiver("open".into())),
            ("c.schedule(id, 30 * DAY, 'erase')", Mistake::DurationAsTime),
            ("run('mail', null, { until: 60_000 })", Mistake::DurationAsUntil),
            ("const mutations = { set: ({ state }, n) => ({ ...state, n }) }", Mistake::ReturnedState),
            ("x = { mutations: { set: ({ state }, n) => Object.assign(state, n) } }", Mistake::ReturnedState),
            ("const mutations2 = { set: checked([], ({ state }) => { return state }) }", Mistake::ReturnedState),
        ] {
            assert_eq!(mistakes(code), [mistake], "{code}");
        }
    }

    #[test]
    fn right_code_has_no_mistake() {
        for code in [
            "function f() { throw new TypeError('a bug') }",
            "export function migrate() { throw new Error('later') }",
            "function f(c) { try { JSON.parse(c.text) } catch { c.reject('no JSON') } }",
            "function f(c) { try { admit(c) } catch (error) { throw error } }",
            "date.toLocaleDateString(); a.localeCompare(b, 'de-CH', { numeric: true })",
            "x = { sql, params(viewer) { check(viewer); return {} } }; y = { params() {} }",
            "x = { sql, params: (viewer) => other(viewer) }",
            "run('mail', null, { done: 'closed', until: elapsed + DAY })",
            "schedule(id, time + DAY, 'erase'); schedule(id, 0, 'step'); schedule(id, 2e12, 'end')",
            "const mutations = { set({ state }) { const all = () => state; return { n: state.n } } }",
            "const internalMutations = { dump: ({ state }) => state }",
            "function broken( { ] try",
        ] {
            assert_eq!(mistakes(code), [], "{code}");
        }
    }
}
