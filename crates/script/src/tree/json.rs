//! Serializes trees to JSON and parses them from it.

use std::io::{self, Write};

use conflux_core::json_patch::TooLarge;

use super::{ObjectBuilder, Tree};
use crate::base::json::{self, BuildResult, Maker, Scalar};
use crate::base::rules::VALUE_WEIGHT;

/// Number of bytes that are buffered before a write.
const PIECE: usize = 64 << 10;

impl Tree {
    /// Returns the same text as `JSON.stringify`.
    pub(crate) fn to_json(&self) -> Vec<u8> {
        let mut text = Vec::new();
        self.append_text(&mut text);
        text
    }

    pub(crate) fn append_text(&self, text: &mut Vec<u8>) {
        self.push_json(text, &mut |_| Ok(())).expect("writing to memory cannot fail");
    }

    /// Like `append_text`, but stops soon after `text` has more than `bytes_max` bytes.
    pub(crate) fn append_text_within(&self, text: &mut Vec<u8>, bytes_max: usize) -> Result<(), TooLarge> {
        // Each value has at least one byte. This check spares a large object the sorting of its keys.
        if self.weight() / VALUE_WEIGHT > bytes_max.saturating_sub(text.len()) as u64 {
            return Err(TooLarge);
        }
        let check = &mut |text: &mut Vec<u8>| match text.len() <= bytes_max {
            true => Ok(()),
            false => Err(io::ErrorKind::FileTooLarge.into()),
        };
        self.push_json(text, check).map_err(|_| TooLarge)
    }

    /// Returns the length of the JSON, without keeping the text.
    pub(crate) fn text_length(&self) -> usize {
        let mut length = 0;
        let count = &mut |text: &mut Vec<u8>| {
            length += text.len();
            text.clear();
            Ok(())
        };
        self.push_json(&mut Vec::new(), count).expect("counting cannot fail");
        length
    }

    /// Like `to_json`, but streams the text to `output`.
    pub(crate) fn write_json(&self, output: &mut dyn Write) -> io::Result<()> {
        let mut text = Vec::with_capacity(PIECE + PIECE / 8);
        self.push_json(&mut text, &mut |text: &mut Vec<u8>| {
            if text.len() >= PIECE {
                output.write_all(text)?;
                text.clear();
            }
            Ok(())
        })?;
        output.write_all(&text)
    }

    fn push_json(&self, text: &mut Vec<u8>, pass_on: &mut dyn FnMut(&mut Vec<u8>) -> io::Result<()>) -> io::Result<()> {
        match self {
            Tree::Null => text.extend_from_slice(b"null"),
            Tree::Bool(true) => text.extend_from_slice(b"true"),
            Tree::Bool(false) => text.extend_from_slice(b"false"),
            Tree::Number(number) => push_number(text, *number),
            Tree::Short(..) | Tree::Text(_) => push_quoted(text, self.as_text().unwrap_or_default()),
            Tree::Record(..) | Tree::Map(..) => {
                let mut separator = b'{';
                let mut done = Ok(());
                self.each_property(|name, value| {
                    if done.is_ok() {
                        text.push(std::mem::replace(&mut separator, b','));
                        push_quoted(text, name.text());
                        text.push(b':');
                        done = value.push_json(text, pass_on);
                    }
                });
                done?;
                text.extend_from_slice(if separator == b'{' { b"{}" } else { b"}" });
            }
            Tree::Row(..) | Tree::Vector(_) => {
                let mut separator = b'[';
                for item in self.items() {
                    text.push(std::mem::replace(&mut separator, b','));
                    item.push_json(text, pass_on)?;
                }
                text.extend_from_slice(if separator == b'[' { b"[]" } else { b"]" });
            }
        }
        pass_on(text)
    }
}

/// Writes a number as JavaScript does.
pub(crate) fn push_number(text: &mut Vec<u8>, number: f64) {
    /// Integers below this are printed as plain digits.
    const WHOLE: f64 = 9_007_199_254_740_992.0;
    #[expect(clippy::cast_possible_truncation, reason = "it is whole, and small enough")]
    let whole = number as i64;
    #[expect(clippy::cast_precision_loss, clippy::float_cmp, reason = "where it is lost, it is not whole")]
    if number.abs() < WHOLE && whole as f64 == number {
        text.extend_from_slice(itoa::Buffer::new().format(whole).as_bytes());
    } else {
        text.extend_from_slice(ryu_js::Buffer::new().format_finite(number).as_bytes());
    }
}

/// Appends a UTF-8 string, quoted as by `JSON.stringify`.
pub(crate) fn push_quoted(text: &mut Vec<u8>, string: &[u8]) {
    let is_escaped = |byte: &u8| *byte < b' ' || matches!(byte, b'"' | b'\\');
    text.push(b'"');
    let mut rest = string;
    // Most strings need no escapes, and a scan without an early exit finds that out faster. It must run only once:
    // repeated for each escape, it takes quadratic time.
    let has_escapes = string.iter().fold(false, |found, byte| found | is_escaped(byte));
    while has_escapes && let Some(at) = rest.iter().position(is_escaped) {
        text.extend_from_slice(&rest[..at]);
        let short = match rest[at] {
            b'\n' => b'n',
            b'\r' => b'r',
            b'\t' => b't',
            8 => b'b',
            12 => b'f',
            mark @ (b'"' | b'\\') => mark,
            control => {
                write!(text, "\\u{control:04x}").expect("writing to memory cannot fail");
                rest = &rest[at + 1..];
                continue;
            }
        };
        text.extend_from_slice(&[b'\\', short]);
        rest = &rest[at + 1..];
    }
    text.extend_from_slice(rest);
    text.push(b'"');
}

/// Parses JSON text into a tree.
pub(crate) fn read(text: &str) -> Result<Tree, serde_json::Error> {
    json::read(text, &mut Trees)
}

pub(super) struct Trees;

impl Maker for Trees {
    type Value = Tree;
    type Object = ObjectBuilder;
    type Name = ();

    fn scalar(&mut self, scalar: Scalar<'_>) -> BuildResult<Tree> {
        Ok(match scalar {
            Scalar::Null => Tree::Null,
            Scalar::Bool(flag) => Tree::Bool(flag),
            Scalar::Number(number) => Tree::number(number),
            Scalar::Text(text) => Tree::text(text.as_bytes()),
        })
    }

    fn list(&mut self, items: Vec<Tree>) -> BuildResult<Tree> {
        Ok(Tree::list(items))
    }

    fn begin(&mut self) -> BuildResult<ObjectBuilder> {
        Ok(ObjectBuilder::default())
    }

    fn name(&mut self, object: &mut ObjectBuilder, name: &str) -> BuildResult<()> {
        object.begin(name.as_bytes());
        Ok(())
    }

    fn add(&mut self, object: &mut ObjectBuilder, (): (), value: Tree) -> BuildResult<()> {
        object.finish(value);
        Ok(())
    }

    fn finish(&mut self, object: ObjectBuilder) -> BuildResult<Tree> {
        Ok(object.build())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn reserved_keys_and_fractions_are_read_unchanged() {
        let text = r#"[{"$serde_json::private::Number":"1"},{"$serde_json::private::RawValue":"[]"},0.5,{},{"a":1}]"#;
        let mut written = Vec::new();
        super::read(text).unwrap().write_json(&mut written).unwrap();
        assert_eq!(String::from_utf8(written).unwrap(), text);
        assert_eq!(super::json::value(text.as_bytes()).unwrap().to_string(), text);
    }
}
