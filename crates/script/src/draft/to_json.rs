//! Serializes script values directly to JSON, without building a tree. Used for actions, which are small and
//! frequent.

use crate::base::rules::DEPTH_MAX;
use crate::draft::ffi::{JsValueKind, OwnedValue};
use crate::draft::finalize::{Settling, ValueRefusal};
use crate::tree::{self, push_number, push_quoted};

impl Settling<'_> {
    /// Appends the JSON of `value`, which is nested `depth` levels deep. It stops soon after `text` has more than `bytes_max` bytes.
    pub(super) fn write(
        &mut self,
        value: &OwnedValue,
        depth: usize,
        text: &mut Vec<u8>,
        bytes_max: usize,
    ) -> Result<(), ValueRefusal> {
        self.steps(1)?;
        if text.len() > bytes_max {
            return Err(ValueRefusal::TooLarge);
        }
        match value.kind() {
            JsValueKind::Null => text.extend_from_slice(b"null"),
            JsValueKind::Bool(flag) => text.extend_from_slice(if flag { b"true" } else { b"false" }),
            JsValueKind::Number(number) if number.is_finite() => push_number(text, number + 0.0),
            JsValueKind::Text => {
                let length = text.len();
                let is_whole = self.engine.with_text(value, |string| {
                    if length + string.len() > bytes_max {
                        return Err(ValueRefusal::TooLarge);
                    }
                    push_quoted(text, string);
                    Ok(self.accepts(string))
                })??;
                self.takes(text.len() - length)?;
                return if is_whole { Ok(()) } else { Err(ValueRefusal::NotJson) };
            }
            // A part of the state.
            JsValueKind::Object if let Some(view) = self.drafts.view(value) => {
                view.note_listing();
                self.value(value, depth)?.append_text_within(text, bytes_max).map_err(|_| ValueRefusal::TooLarge)?;
            }
            JsValueKind::Object if depth >= DEPTH_MAX || self.engine.is_function(value) => {
                return Err(ValueRefusal::NotJson);
            }
            JsValueKind::Object if self.engine.is_array(value) => {
                let mut separator = b'[';
                for nth in (0..).take(self.length(value)?) {
                    text.push(std::mem::replace(&mut separator, b','));
                    self.write(&self.engine.item(value, nth)?, depth + 1, text, bytes_max)?;
                }
                text.extend_from_slice(if separator == b'[' { b"[]" } else { b"]" });
            }
            JsValueKind::Object => {
                let mut separator = b'{';
                for name in self.names(value)? {
                    let inner = self.engine.property(value, &name)?;
                    if inner.kind() == JsValueKind::Undefined {
                        continue;
                    }
                    text.push(std::mem::replace(&mut separator, b','));
                    self.named(&name, |name| push_quoted(text, name))?;
                    text.push(b':');
                    self.write(&inner, depth + 1, text, bytes_max)?;
                }
                text.extend_from_slice(if separator == b'{' { b"{}" } else { b"}" });
            }
            JsValueKind::Undefined | JsValueKind::Number(_) | JsValueKind::Other => return Err(ValueRefusal::NotJson),
        }
        Ok(())
    }
}

/// Replaces the lone surrogates in JSON text with U+FFFD. Of keys that become equal, the last one wins.
pub(super) fn well_formed(mut json: Vec<u8>) -> Result<String, ValueRefusal> {
    for at in 0..json.len() {
        // The engine writes a lone surrogate as three bytes, as UTF-8 would if it allowed them.
        if let [0xED, 0xA0..=0xBF, _, ..] = json[at..] {
            json[at..at + 3].copy_from_slice("\u{FFFD}".as_bytes());
        }
    }
    let tree = std::str::from_utf8(&json).ok().and_then(|json| tree::read(json).ok());
    tree.and_then(|tree| String::from_utf8(tree.to_json()).ok()).ok_or(ValueRefusal::NotJson)
}
