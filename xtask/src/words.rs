//! Appends the README word by word to a three-node cluster and checks the result.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use crate::examples::{built, read};
use crate::steps::{Failure, feed};

/// A long text with punctuation, quotes and code.
const TEXT: &str = "README.md";

/// Calls `append` for each word, then checks that all nodes hold the words in input order.
pub(crate) fn check(root: &Path) -> Result<(), Failure> {
    let text = read(&root.join(TEXT))?;
    // Split like `tr -s ' ' '\n'`.
    let words: Vec<String> = text.split([' ', '\n']).filter(|word| !word.is_empty()).map(json).collect();
    let mut input: String = words.iter().map(|word| format!("append {word}\n")).collect();
    // A node that has answered a call has applied all earlier ones. A rejected call ensures that without changing the
    // state.
    input.push_str(":state\n@b append 0\n@b :state\n@c append 0\n@c :state\n");
    let ran = feed(root, &built(root, "conflux"), &["dev", "examples/words/app.js"], &input, Duration::from_secs(120))?;
    if ran.status != Some(0) {
        return Err(format!("`conflux dev examples/words/app.js` exited with {:?}\n{}", ran.status, ran.stderr));
    }
    let states: Vec<&str> = ran.stdout.lines().filter(|line| line.starts_with("{\"state\":")).collect();
    let expected = format!("{{\"state\":[{}],\"index\":{}}}", words.join(","), words.len());
    for (node, nth) in [("a", 0), ("b", 1), ("c", 2)] {
        match states.get(nth) {
            Some(state) if *state == expected => {}
            state => {
                return Err(format!(
                    "the words of node {node} differ from the input\nexpected {expected}\ngot      {state:?}"
                ));
            }
        }
    }
    println!("     {} words, the same list on all nodes", words.len());
    Ok(())
}

/// Encodes a string as JSON, exactly as `conflux` does.
fn json(text: &str) -> String {
    let mut json = String::from("\"");
    for c in text.chars() {
        match c {
            '"' => json.push_str("\\\""),
            '\\' => json.push_str("\\\\"),
            '\u{8}' => json.push_str("\\b"),
            '\t' => json.push_str("\\t"),
            '\u{c}' => json.push_str("\\f"),
            '\r' => json.push_str("\\r"),
            c if c < ' ' => write!(json, "\\u{:04x}", u32::from(c)).expect("writing to memory"),
            c => json.push(c),
        }
    }
    json.push('"');
    json
}
