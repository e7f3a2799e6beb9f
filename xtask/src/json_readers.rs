//! Checks that the libraries read JSON through `conflux_core::plain_json`. An application can enable features of
//! `serde_json` that make its own functions misread some keys. Clippy would also forbid them in tests.

use std::path::Path;

use crate::selects::each_source;

/// The crates that applications link.
const CRATES: [&str; 6] = ["core", "conflux", "script", "http", "sim", "commands"];

const FORBIDDEN: [&str; 3] = ["serde_json::from_", "serde_json::value::from_", "Value::deserialize("];

/// The files that implement the replacements.
const ALLOWED: [&str; 2] = ["core/src/base/plain_json.rs", "core/src/base/reserved_keys.rs"];

/// Returns the numbers of the lines before the tests that call a forbidden function.
fn forbidden_lines(text: &str) -> Vec<usize> {
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let is_forbidden = |line: &str| !line.starts_with("//") && FORBIDDEN.iter().any(|name| line.contains(name));
    (1..).zip(code.lines()).filter(|(_, line)| is_forbidden(line.trim_start())).map(|(number, _)| number).collect()
}

#[test]
fn libraries_read_json_through_the_core() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates");
    let mut found = Vec::new();
    for name in CRATES {
        let mut look = |file: &str, text: &str| {
            if !file.contains("test") && !ALLOWED.iter().any(|allowed| Path::new(allowed) == Path::new(file)) {
                found.extend(forbidden_lines(text).into_iter().map(|line| format!("crates/{file}:{line}")));
            }
        };
        each_source(&root, &root.join(name).join("src"), &mut look).expect("the sources can be read");
    }
    assert!(found.is_empty(), "use `conflux_core::plain_json` instead of `serde_json` at {found:#?}");
}

#[test]
fn calls_are_found_outside_comments_and_tests() {
    let call = "serde_json::from_str(text)";
    assert_eq!(forbidden_lines(&format!("// {call}\n{call}\n#[cfg(test)]\nmod tests {{\n{call}\n}}")), [2]);
}
