//! A state: a tree, which scripts see as one of their own values.

use std::fmt;
use std::io::{self, Write};
use std::sync::{Arc, OnceLock};

use conflux_core::json_patch::{Diff, patch_between};
use conflux_core::{CallError, Digest, Payload, PayloadError};
use serde_json::Value;
use xxhash_rust::xxh3::Xxh3;

use crate::tree::Tree;

/// A state of a script. A copy takes no time, and shares what is not changed since.
#[derive(Clone, Default)]
pub struct ScriptState {
    tree: Tree,
    /// The JSON text, once somebody asked.
    text: OnceLock<Arc<str>>,
}

impl ScriptState {
    pub(crate) fn new(tree: Tree) -> ScriptState {
        ScriptState { tree, text: OnceLock::new() }
    }

    pub(crate) fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Has the tree changed, in place where no one else has it.
    pub(crate) fn change<R>(&mut self, change: impl FnOnce(&mut Tree) -> R) -> R {
        self.text = OnceLock::new();
        change(&mut self.tree)
    }

    /// The state as JSON text. Written once a state, when first asked for; keys keep their order.
    ///
    /// # Errors
    /// None any more.
    pub fn json(&self) -> Result<Arc<str>, PayloadError> {
        if let Some(text) = self.text.get() {
            return Ok(text.clone());
        }
        let text = String::from_utf8(self.tree.to_json()).map_err(PayloadError::new)?;
        Ok(self.text.get_or_init(|| text.into()).clone())
    }

    /// Writes the JSON text piece by piece, and gives its digest.
    fn pass(&self, output: &mut dyn Write) -> io::Result<Digest> {
        let mut hashing = Hashing { output, hasher: Xxh3::new() };
        self.tree.write_json(&mut hashing)?;
        Ok(Digest(hashing.hasher.digest128()))
    }
}

/// Takes the digest of what goes through.
struct Hashing<'a> {
    output: &'a mut dyn Write,
    hasher: Xxh3,
}

impl Write for Hashing<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.output.write_all(bytes)?;
        self.hasher.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

impl fmt::Debug for ScriptState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.json() {
            Ok(text) => f.write_str(&text),
            Err(error) => write!(f, "<{error}>"),
        }
    }
}

/// Two states are equal when their JSON is, the order of keys included.
impl PartialEq for ScriptState {
    fn eq(&self, other: &Self) -> bool {
        self.tree.has_same_json(&other.tree)
    }
}

/// Bytes: its JSON text.
impl Payload for ScriptState {
    fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.tree.write_json(bytes).map_err(PayloadError::new)
    }

    fn write(&self, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        self.pass(output).map_err(PayloadError::new)
    }

    fn decode(_: &[u8]) -> Result<Self, PayloadError> {
        Err(PayloadError::new("a script's state is restored by its container, in its heap: call Container::restore"))
    }

    fn to_json(&self) -> Result<Value, PayloadError> {
        serde_json::from_str(&self.json()?).map_err(PayloadError::new)
    }

    fn write_json(&self, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.encode(text)
    }

    fn digest(&self) -> Result<Digest, PayloadError> {
        self.pass(&mut io::sink()).map_err(PayloadError::new)
    }

    fn shares_parts() -> bool {
        true
    }

    fn patch_from(&self, earlier: &Self) -> Option<Vec<u8>> {
        patch_between(&earlier.tree, &self.tree)
    }

    fn from_call(name: &str, _: Vec<Value>) -> Result<Self, CallError> {
        Err(CallError::Arguments { name: name.into(), message: "a state is made by reducing, not by a call".into() })
    }
}
