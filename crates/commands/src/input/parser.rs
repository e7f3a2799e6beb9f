//! Parses one input line: a method call or a command.

use std::fmt;

use conflux::digits::too_long;
use conflux::plain_json::Literal;
use conflux_core::room_access::NEEDS_ROOM;
use conflux_core::{CallError, Caller};
use conflux_http::json::{self, TooDeep};
use serde_json::Value;

use crate::input::meta_command::{Command, CommandError, VIEW_USAGE};
use crate::input::user::split_user;
use crate::ui::text::WHITE_SPACE;
use crate::ui::text::shortened;

pub(crate) const LINE_BYTES_MAX: usize = 16 << 20;

pub(crate) const AS_USAGE: &str = "as USER CALL [JSON]...";

/// The next step after a call or view without a room.
pub(crate) const ROOM_HINT: &str = "enter `:room NAME` first";

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Line {
    /// The node selected by a leading `@NAME`, for this line only.
    pub(crate) at: Option<String>,
    /// The user named by `as USER` before a call. Only `Line::parse_with_users` sets it.
    pub(crate) caller: Option<Caller>,
    pub(crate) body: Body,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Body {
    Request(MethodCall),
    Command(Command),
}

/// A method's name and its arguments, as a line of input gives them.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MethodCall {
    pub(crate) method: String,
    pub(crate) arguments: Vec<Value>,
}

/// The hint for a stray comma.
const COMMA_HINT: &str = "; arguments are separated by spaces, and decimals have a point, as in 9.50";

#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum LineError {
    #[error("no node follows \"@\"; write a node's name right after it, as in: @b {rest}")]
    NoNode { rest: String },
    #[error("nothing follows \"@{node}\"; write a call after it, as in: @{node} append \"foo\"")]
    NothingAt { node: String },
    #[error("{}: argument {nth} is not JSON at column {column}: {reason}{}", shortened(method, 40), hint.as_deref().unwrap_or_default())]
    Argument { method: String, nth: usize, column: usize, reason: String, hint: Option<String> },
    #[error("{}: an argument {error}", shortened(method, 40))]
    Deep { method: String, error: TooDeep },
    #[error("{}: arguments {nth} and {} touch at column {column}; put a space between them", shortened(method, 40), nth + 1)]
    Touching { method: String, nth: usize, column: usize },
    #[error("{}: a semicolon follows argument {nth} at column {column}; leave it out", shortened(method, 40))]
    Semicolon { method: String, nth: usize, column: usize },
    #[error("arguments follow the name without parentheses or commas, as in: {} \"foo\" 1", shortened(method, 40))]
    Parentheses { method: String },
    #[error(transparent)]
    Command(#[from] CommandError),
    #[error("{}: a comma follows argument {nth} at column {column}{COMMA_HINT}", shortened(method, 40))]
    Comma { method: String, nth: usize, column: usize },
    #[error(
        "{}: argument {nth} has the number {}: JSON readers lose its last digits, so write it in quotes",
        shortened(method, 40),
        shortened(number, 60)
    )]
    LongNumber { method: String, nth: usize, number: String },
    #[error("there is an invisible character ({}) at column {column}; write a plain space", code(*character))]
    Invisible { character: char, column: usize },
    #[error("calls cannot name a user here: leave out `as USER`, or run the line with `dev` or `check`")]
    NoUsers,
    #[error("the line is not {encoding} text at column {column}, as in {sample:?}; save the file as UTF-8")]
    NotText { encoding: &'static str, column: usize, sample: String },
    #[error("the line has a NUL character at column {column}, as in {sample:?}; remove it, or save the file as UTF-8")]
    Nul { column: usize, sample: String },
    #[error("the line is longer than {LINE_BYTES_MAX} bytes and was skipped")]
    TooLong,
    #[error("the line is far longer than {LINE_BYTES_MAX} bytes: the input is not a list of lines, so reading stopped")]
    Endless,
    #[error("the input cannot be read further: {reason}")]
    Unreadable { reason: String },
}

impl LineError {
    /// Returns the method named in the line, if parsing got that far.
    pub(crate) fn method(&self) -> Option<&str> {
        match self {
            LineError::Argument { method, .. }
            | LineError::Touching { method, .. }
            | LineError::Comma { method, .. }
            | LineError::Semicolon { method, .. }
            | LineError::Parentheses { method }
            | LineError::Deep { method, .. }
            | LineError::LongNumber { method, .. } => Some(method),
            _ => None,
        }
    }
}

impl Line {
    /// Parses a line, but rejects `as USER` calls. A command without support for end users would otherwise run them
    /// with an operator's rights.
    #[cfg_attr(not(any(feature = "bench", feature = "sim")), allow(dead_code))]
    pub(crate) fn parse(text: &str) -> Result<Option<Line>, LineError> {
        match Line::parse_with_users(text)? {
            Some(Line { caller: Some(_), .. }) => Err(LineError::NoUsers),
            line => Ok(line),
        }
    }

    /// Parses a line. Returns `None` for a blank line or a comment.
    pub(crate) fn parse_with_users(text: &str) -> Result<Option<Line>, LineError> {
        // Keep the line ending out of an unterminated string.
        let text = text.trim_end_matches(['\r', '\n']);
        let body = text.trim_start_matches(WHITE_SPACE);
        if body.is_empty() || body.starts_with('#') {
            return Ok(None);
        }
        let (at, body) = match body.strip_prefix('@') {
            None => (None, body),
            Some(named) => {
                let (node, rest) = split_word(named);
                if node.is_empty() {
                    let rest = rest.trim_matches(WHITE_SPACE);
                    let rest = if rest.is_empty() || rest.starts_with('#') { "append \"foo\"" } else { rest };
                    return Err(LineError::NoNode { rest: shortened(rest, 40) });
                }
                (Some(node), rest.trim_start_matches(WHITE_SPACE))
            }
        };
        let (first, rest) = split_word(body);
        let (caller, body) = match (at, body.strip_prefix(':')) {
            _ if first == ":view" => (None, Body::Command(parse_view(text, rest)?)),
            (_, Some(command)) => (None, Body::Command(Command::parse(command)?)),
            (Some(node), None) if body.is_empty() || body.starts_with('#') => {
                return Err(LineError::NothingAt { node: shortened(node, 40) });
            }
            (_, None) => match MethodCall::parse(text, body) {
                // A method may be named `as`. Its arguments are all JSON, and the CALL after a USER is not.
                Err(_) if first == "as" => {
                    let (caller, call) = split_user_call(rest, "call", AS_USAGE)?;
                    (Some(caller), Body::Request(MethodCall::parse(text, call)?))
                }
                request => (None, Body::Request(request?)),
            },
        };
        Ok(Some(Line { at: at.map(str::to_owned), caller, body }))
    }
}

/// Parses `rest`, the part of `line` after `:view`.
fn parse_view(line: &str, rest: &str) -> Result<Command, CommandError> {
    let (caller, call) = split_user_call(rest, "view", VIEW_USAGE)?;
    let wrong = |error: LineError| CommandError::Usage { problem: error.to_string(), usage: VIEW_USAGE };
    let MethodCall { method, arguments } = MethodCall::parse(line, call).map_err(wrong)?;
    Ok(Command::View { caller, name: method, arguments })
}

/// Returns the user at the start of `text`, and the rest, which starts with the name of a method or view (`what`).
fn split_user_call<'a>(text: &'a str, what: &str, usage: &'static str) -> Result<(Caller, &'a str), CommandError> {
    let wrong = |problem: String| CommandError::Usage { problem, usage };
    let (caller, call) = split_user(text).map_err(|error| wrong(error.to_string()))?;
    match call.chars().next() {
        None | Some('#') => Err(wrong(format!("a {what} must follow the user {:?}", shortened(caller.id(), 40)))),
        Some('@') => Err(wrong("the node must come first in the line".into())),
        Some(':' | '"' | '[' | '{') => {
            Err(wrong(format!("expected the name of a {what}, got {}", shortened(split_word(call).0, 40))))
        }
        Some(_) => Ok((caller, call)),
    }
}

/// Describes an invalid call. An `as` line without a method is parsed as a call of a method named `as`.
pub(crate) fn invalid_call(error: &CallError) -> String {
    match error {
        CallError::UnknownMethod { name, .. } if name == "as" => {
            format!("a user and a call must follow `as`; usage: {AS_USAGE}")
        }
        CallError::Arguments { message, .. } if message == NEEDS_ROOM => format!("{error}: {ROOM_HINT}"),
        error => error.to_string(),
    }
}

impl MethodCall {
    /// Parses a method name and its JSON arguments from `body`. It is a suffix of `line`, which is used to compute the
    /// columns in errors.
    fn parse(line: &str, body: &str) -> Result<MethodCall, LineError> {
        let (method, rest) = split_word(body);
        let column = |offset: usize| line[..line.len() - rest.len() + offset].chars().count() + 1;
        if let Some((at, character)) = invisible(method) {
            let column = line[..line.len() - body.len() + at].chars().count() + 1;
            return Err(LineError::Invisible { character, column });
        }
        if let Some((name, _)) = method.split_once('(')
            && !name.is_empty()
            && body.trim_end_matches(|c| c == ';' || WHITE_SPACE.contains(&c)).ends_with(')')
        {
            return Err(LineError::Parentheses { method: name.into() });
        }
        let mut arguments = Vec::new();
        let values = json::arguments(rest, 0).map_err(|error| LineError::Deep { method: method.into(), error })?;
        let mut values = values.into_iter::<Literal<Value>>();
        loop {
            let before = values.byte_offset();
            let value = values.next();
            let nth = arguments.len() + 1;
            match value {
                None => return Ok(MethodCall { method: method.into(), arguments }),
                Some(Ok(Literal(value))) => {
                    let end = values.byte_offset();
                    match rest[end..].chars().next() {
                        Some(',') => return Err(LineError::Comma { method: method.into(), nth, column: column(end) }),
                        Some(';') => {
                            return Err(LineError::Semicolon { method: method.into(), nth, column: column(end) });
                        }
                        Some(character) if is_invisible(character) => {
                            return Err(LineError::Invisible { character, column: column(end) });
                        }
                        Some(next) if !WHITE_SPACE.contains(&next) => {
                            return Err(LineError::Touching { method: method.into(), nth, column: column(end) });
                        }
                        _ => {}
                    }
                    if let Some(number) = too_long(&rest[before..end]) {
                        return Err(LineError::LongNumber { method: method.into(), nth, number: number.into() });
                    }
                    arguments.push(value);
                }
                Some(Err(error)) => {
                    let argument = rest[before..].trim_start_matches(WHITE_SPACE);
                    let start = rest.len() - argument.len();
                    let fault = ArgumentMistake::of(&error, rest, start);
                    return Err(LineError::Argument {
                        method: method.into(),
                        nth,
                        column: column(fault.offset),
                        reason: fault.reason,
                        hint: fault.hint,
                    });
                }
            }
        }
    }
}

/// The reason why an argument on the command line is not a JSON value. `position` counts from 1.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ShellArgumentError {
    #[error(
        "argument {position} has the number {}: JSON readers lose its last digits, so write it in double quotes inside \
         the shell's own quotes",
        shortened(number, 60)
    )]
    LongNumber { position: usize, number: String },
    #[error("argument {position} {source}")]
    TooDeep { position: usize, source: TooDeep },
    #[error("argument {position}, {shown}, is not JSON: {}{hint}", reason(source))]
    NotJson { position: usize, shown: String, hint: String, source: serde_json::Error },
}

pub(crate) fn arguments(texts: &[String]) -> Result<Vec<Value>, ShellArgumentError> {
    let read = |(nth, text): (usize, &String)| {
        let position = nth + 1;
        if let Some(number) = too_long(text) {
            return Err(ShellArgumentError::LongNumber { position, number: number.to_owned() });
        }
        let reader = json::arguments(text, 0).map_err(|source| ShellArgumentError::TooDeep { position, source })?;
        json::whole(reader).map_err(|error| {
            let hint = hint(text.trim_start_matches(WHITE_SPACE));
            let hint = match hint {
                Some(hint) => format!("{hint} inside the shell's own quotes"),
                None if text[place(&error, text)..].starts_with(',') => COMMA_HINT.to_owned(),
                None => String::new(),
            };
            let shown = if text.is_empty() { "which is empty".to_owned() } else { shortened(text, 40) };
            ShellArgumentError::NotJson { position, shown, hint, source: error }
        })
    };
    texts.iter().enumerate().map(read).collect()
}

impl fmt::Display for MethodCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.method)?;
        self.arguments.iter().try_for_each(|argument| write!(f, " {argument}"))
    }
}

fn split_word(text: &str) -> (&str, &str) {
    text.split_at(text.find(WHITE_SPACE).unwrap_or(text.len()))
}

/// An error in an argument, and its offset in the text of all arguments.
struct ArgumentMistake {
    offset: usize,
    reason: String,
    hint: Option<String>,
}

impl ArgumentMistake {
    /// Locates and explains a JSON error in the argument that begins at offset `start` of `text`.
    fn of(error: &serde_json::Error, text: &str, start: usize) -> ArgumentMistake {
        let argument = &text[start..];
        let (open, what) = innermost_open(argument);
        let unclosed = |what: &str| ArgumentMistake {
            offset: start + open,
            reason: format!("the {what} that begins there is not closed"),
            hint: None,
        };
        match what {
            Some('"') if error.is_eof() => return unclosed("string"),
            Some('[') if error.is_eof() => return unclosed("array"),
            Some('{') if error.is_eof() => return unclosed("object"),
            _ => {}
        }
        let stopped = place(error, text).max(start);
        let (offset, hint) = match hint(argument) {
            Some(hint) => (start, Some(hint)),
            // Inside an array or an object.
            None if text[stopped..].starts_with(TYPOGRAPHIC_QUOTES) => (stopped, hint(&text[stopped..])),
            None => (stopped, None),
        };
        ArgumentMistake { offset, reason: reason(error), hint }
    }
}

/// Returns the JSON parser's message without its position, which is relative to the arguments and not the line.
fn reason(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let message = text.rfind(" at line ").map_or(text.as_str(), |end| &text[..end]);
    match message {
        "expected ident" | "expected value" => "no JSON value begins like that",
        "EOF while parsing a value" => "a value is missing",
        "lone leading surrogate in hex escape" | "unexpected end of hex escape" => {
            "\\ud800 to \\udfff are surrogates: a high surrogate must be followed by a low one"
        }
        message => message,
    }
    .to_owned()
}

/// Returns the byte offset at which the parser stopped.
fn place(error: &serde_json::Error, text: &str) -> usize {
    let line: usize = text.split_inclusive('\n').take(error.line().saturating_sub(1)).map(str::len).sum();
    text.floor_char_boundary((line + error.column().saturating_sub(1)).min(text.len()))
}

/// Returns the offset and opening character of the innermost unclosed string, array or object.
fn innermost_open(text: &str) -> (usize, Option<char>) {
    let mut open: Vec<(usize, char)> = Vec::new();
    let mut string = None;
    let mut escaped = false;
    for (at, c) in text.char_indices() {
        match (string, c) {
            (Some(_), _) if escaped => escaped = false,
            (Some(_), '\\') => escaped = true,
            (Some(_), '"') => string = None,
            (Some(_), _) => {}
            (None, '"') => string = Some(at),
            (None, '[' | '{') => open.push((at, c)),
            (None, ']' | '}') => drop(open.pop()),
            (None, _) => {}
        }
    }
    match (string, open.last()) {
        (Some(at), _) => (at, Some('"')),
        (None, Some((at, c))) => (*at, Some(*c)),
        (None, None) => (0, None),
    }
}

/// Characters that word processors and chat programs substitute for plain quotes.
pub(crate) const TYPOGRAPHIC_QUOTES: [char; 9] = ['“', '”', '„', '‟', '‘', '’', '‚', '«', '»'];

/// Whether a character is blank or invisible but is not a separator. Web pages and some keyboards produce these.
fn is_invisible(character: char) -> bool {
    character.is_whitespace() && !WHITE_SPACE.contains(&character)
        || matches!(character, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
}

pub(crate) fn invisible(text: &str) -> Option<(usize, char)> {
    text.char_indices().find(|(_, character)| is_invisible(*character))
}

pub(crate) fn code(character: char) -> String {
    format!("U+{:04X}", u32::from(character))
}

/// Suggests a fix for an argument that is not JSON. The most likely mistakes are a bare word and the wrong kind of
/// quotes.
fn hint(argument: &str) -> Option<String> {
    let (word, _) = split_word(argument);
    if let Some(character) = word.chars().next().filter(|character| is_invisible(*character)) {
        return Some(format!("; there is an invisible character ({}): write a plain space", code(character)));
    }
    if word.starts_with('#') {
        return Some("; a comment needs a line of its own".to_owned());
    }
    if word.starts_with("//") || word.starts_with("/*") {
        return Some("; a comment needs a line of its own, which begins with #".to_owned());
    }
    let constants = [("true", "true"), ("false", "false"), ("null", "null"), ("none", "null"), ("undefined", "null")];
    if let Some((_, constant)) = constants.iter().find(|(spelled, _)| word.eq_ignore_ascii_case(spelled)) {
        return Some(format!("; write {constant}, or \"{}\" for a string", shortened(word, 40)));
    }
    if word.starts_with(',') {
        return Some(COMMA_HINT.to_owned());
    }
    let typographic = word.starts_with(TYPOGRAPHIC_QUOTES);
    let bare = word.strip_prefix('\'').map(|word| word.trim_end_matches('\'')).or_else(|| {
        let is_bare = typographic || word.starts_with(|first: char| first.is_alphabetic() || first == '_');
        is_bare.then(|| word.trim_matches(TYPOGRAPHIC_QUOTES))
    })?;
    let quoted = Value::from(shortened(bare, 40));
    let first = word.chars().next().unwrap_or_default();
    Some(match typographic {
        true => format!("; {first} is a typographic quote: write a plain one, as in {quoted}"),
        false => format!("; strings are written in double quotes, as in {quoted}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    fn request(text: &str) -> (Option<String>, String, Value) {
        match Line::parse(text).expect("a good line").expect("not an empty one") {
            Line { at, body: Body::Request(MethodCall { method, arguments }), .. } => (at, method, arguments.into()),
            other => panic!("{other:?} is no request"),
        }
    }

    fn error(text: &str) -> String {
        Line::parse(text).expect_err("a bad line").to_string()
    }

    #[test]
    fn arguments_are_json_values() {
        assert_eq!(request("append \"foo\""), (None, "append".into(), json!(["foo"])));
        assert_eq!(
            request("  put \"a b\" {\"x\": [1, 2]}\t3 \r"),
            (None, "put".into(), json!(["a b", {"x": [1, 2]}, 3]))
        );
        assert_eq!(request("clear"), (None, "clear".into(), json!([])));
        assert_eq!(
            request("@b append \"\u{1f600} # @\""),
            (Some("b".into()), "append".into(), json!(["\u{1f600} # @"]))
        );
    }

    #[test]
    fn as_names_a_user_unless_only_json_follows() {
        for (text, id, claims) in [
            ("as u1 book 12", "u1", "{}"),
            ("@b as 7 book 12", "7", "{}"),
            (r#"as "Anna B" {"role": "admin"} book 12"#, "Anna B", r#"{"role":"admin"}"#),
            (r#"as login:u1{"n":1} book 12"#, "login:u1", r#"{"n":1}"#),
        ] {
            let Ok(Some(Line { caller: Some(caller), body, .. })) = Line::parse_with_users(text) else {
                panic!("{text} names no user")
            };
            assert_eq!((caller.id(), caller.claims_json()), (id, claims));
            assert_eq!(body, Body::Request(MethodCall { method: "book".into(), arguments: vec![json!(12)] }));
            assert_eq!(Line::parse(text), Err(LineError::NoUsers));
        }
        assert_eq!(request(r#"as "u1" {"a": 1} true"#), (None, "as".into(), json!(["u1", {"a": 1}, true])));
    }

    #[test]
    fn errors_in_lines_with_users_name_the_problem() {
        for (line, beginning) in [
            ("as u1", "a call must follow the user \"u1\"; usage: as USER CALL"),
            ("as {} book", "the user is missing"),
            ("as \"\" book", "a caller's id must have 1 to 512 bytes"),
            ("as 'u1' book", "the user \"'u1'\" is not a word"),
            ("as \"u1 book", "the user is not a JSON string"),
            ("as u1 {role: 1} book", "the claims are not a JSON object: key must be a string; usage"),
            ("as u1 @b book", "the node must come first"),
            ("as u1 :state", "expected the name of a call, got :state"),
            ("as u1 book x", "book: argument 1 is not JSON at column 12"),
            (":view", "the user is missing; usage: :view USER NAME"),
            (":view mine", "a view must follow the user \"mine\""),
            (":view u1 seat x", "seat: argument 1 is not JSON at column 15"),
        ] {
            assert!(error(line).starts_with(beginning), "{line}: {}", error(line));
        }
    }

    #[test]
    fn each_command_line_argument_is_one_value() {
        let read = |texts: &[&str]| arguments(&texts.iter().map(|&text| text.to_owned()).collect::<Vec<_>>());
        assert_eq!(read(&["\"foo\"", " {\"a\": 1} ", "-5"]).unwrap(), [json!("foo"), json!({"a": 1}), json!(-5)]);
        let error = |texts: &[&str]| read(texts).expect_err("one is no JSON").to_string();
        assert_eq!(
            error(&["1", "foo"]),
            "argument 2, foo, is not JSON: no JSON value begins like that; strings are written in double quotes, as in \"foo\" inside the \
             shell's own quotes"
        );
        assert!(error(&["“foo”"]).contains("write a plain one, as in \"foo\" inside the shell's own quotes"));
        assert!(
            error(&["1", "[340282366920938463463374607431768211455]"]).starts_with("argument 2 has the number 34028")
        );
        assert!(error(&["1,", "2"]).ends_with(COMMA_HINT) && error(&["9,50"]).ends_with(COMMA_HINT));
        assert_eq!(error(&["1 2"]), "argument 1, 1 2, is not JSON: trailing characters");
        assert_eq!(error(&[""]), "argument 1, which is empty, is not JSON: a value is missing");
    }

    #[test]
    fn empty_lines_and_comments_are_ignored() {
        for text in ["", "   ", "# append \"foo\"", "\t#", "\r"] {
            assert_eq!(Line::parse(text), Ok(None), "{text:?}");
        }
    }

    #[test]
    fn errors_give_the_position_and_a_fix() {
        let own_line = "; a comment needs a line of its own";
        for (line, beginning, end) in [
            ("append foo", "append: argument 1 is not JSON at column 8: no JSON value ", r#"quotes, as in "foo""#),
            ("@b put 1 'x y'", "put: argument 2 is not JSON at column 10: no JSON value ", r#"quotes, as in "x""#),
            (r#"append 1 ["é", "foo\""#, "append: argument 2 is not JSON at column 16: the string ", "not closed"),
            (r#"append {"a": [1, 2}"#, "append: argument 1 is not JSON at column 19: ", "expected `,` or `]`"),
            (r#"append {"é": [1, 2]"#, "append: argument 1 is not JSON at column 8: the object ", "not closed"),
            (r#"append {"é": x}"#, "append: argument 1 is not JSON at column 14: no JSON value ", "begins like that"),
            (r#"append "\ud800""#, "append: argument 1 is not JSON at column 15: ", "must be followed by a low one"),
            ("append “foo”", "append: argument 1 is not JSON at column 8: ", r#"write a plain one, as in "foo""#),
            (
                "append [1, “foo”]",
                "append: argument 1 is not JSON at column 12: ",
                r#"typographic quote: write a plain one, as in "foo”]""#,
            ),
            (r#"append "a""b""#, "append: arguments 1 and 2 touch at column 11; ", "put a space between them"),
            (
                "append 1 [-340282366920938463463374607431768211455]",
                "append: argument 2 has the number -340282366920938463463374607431768211455: ",
                "so write it in quotes",
            ),
            (r#"put "a", 1"#, "put: a comma follows argument 1 at column 8", COMMA_HINT),
            (r#"put "a" , 1"#, "put: argument 2 ", COMMA_HINT),
            (r#"append "foo";"#, "append: a semicolon follows argument 1 at column 13; ", "leave it out"),
            (r#"append "foo" // x"#, "append: argument 2 ", "; a comment needs a line of its own, which begins with #"),
            (r#"append "foo" # Monday"#, "append: argument 2 ", own_line),
            ("append True", "append: argument 1 ", r#"; write true, or "True" for a string"#),
            ("append\u{a0}1", "there is an invisible character (U+00A0) at column 7; ", "write a plain space"),
            ("put \"a\"\u{a0}1", "there is an invisible character (U+00A0) at column 8; ", "write a plain space"),
            ("put \"a\" \u{200b}1", "put: argument 2 ", "(U+200B): write a plain space"),
            ("@ clear 1", r#"no node follows "@"; "#, "write a node's name right after it, as in: @b clear 1"),
            ("@", r#"no node follows "@"; "#, r#"as in: @b append "foo""#),
            ("@b", r#"nothing follows "@b""#, ""),
            ("@b # c", r#"nothing follows "@b""#, ""),
        ] {
            let message = error(line);
            assert!(message.starts_with(beginning) && message.ends_with(end), "{line}: {message}");
        }
        for call in ["append(\"foo\")", "append(\"foo\", 1);", "append()"] {
            let message = "arguments follow the name without parentheses or commas, as in: append \"foo\" 1";
            assert_eq!(error(call), message);
        }
        for open in ["append \"c", "append {\"a", "append [\"x", "append [1", "append {\"a\": 1"] {
            assert!(error(open).ends_with("that begins there is not closed"), "{}", error(open));
            for end in ["\n", "\r\n"] {
                assert_eq!(error(&format!("{open}{end}")), error(open));
            }
        }
    }

    #[test]
    fn long_or_deep_input_gives_a_short_error() {
        let long = error(&format!("{} foo", "m".repeat(10_000)));
        assert!(long.len() < 300, "{long}");
        assert!(error(&format!("append {}", "[".repeat(100_000))).contains("more than 500 levels deep"));
        let deep = format!("{}{}", "[".repeat(500), "]".repeat(500));
        assert!(Line::parse(&format!("append {deep}")).is_ok() && arguments(&[deep]).is_ok());
        let error = arguments(&["[".repeat(100_000)]).expect_err("it is too deep").to_string();
        assert_eq!(error, "argument 1 nests more than 500 levels deep: pass its inner part as a string");
    }

    fn values() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            any::<String>().prop_map(Value::from),
        ];
        leaf.prop_recursive(4, 32, 6, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..6).prop_map(Value::from),
                prop::collection::vec((any::<String>(), inner), 0..6)
                    .prop_map(|entries| Value::Object(entries.into_iter().collect())),
            ]
        })
    }

    proptest! {
        #[test]
        fn arbitrary_lines_cause_no_panic(text in any::<String>()) {
            let _ = Line::parse(&text);
        }

        #[test]
        fn nearly_valid_lines_cause_no_panic(text in "([@:#]|as |:view )?[ a-c\\\\\"'{}\\[\\],:0-9eé|\u{1f600}-]{0,40}") {
            let _ = Line::parse(&text);
        }

        #[test]
        fn formatted_calls_round_trip(
            at in prop::option::of("[^ \t\r\n]{1,8}"),
            method in "[^ \t\r\n@:#][^ \t\r\n]{0,12}".prop_filter("it can be seen", |name| invisible(name).is_none()),
            arguments in prop::collection::vec(values(), 0..4),
        ) {
            let request = MethodCall { method, arguments };
            let text = at.as_ref().map_or_else(|| request.to_string(), |at| format!("@{at} {request}"));
            prop_assert_eq!(Line::parse(&text), Ok(Some(Line { at, caller: None, body: Body::Request(request) })));
        }
    }
}
