//! A script's state: a tree that the script sees as a JavaScript value.

use std::fmt;
use std::io::{self, Write};
use std::sync::{Arc, OnceLock};

use conflux_core::json_patch::{Diff, patch_between};
use conflux_core::{CallError, Digest, Payload, PayloadError};
use serde_json::Value;
use xxhash_rust::xxh3::Xxh3;

use crate::tree::{Name, Tree};

/// The state of a script. Cloning takes constant time, and clones share their unchanged parts.
#[derive(Clone, Default)]
pub struct ScriptState {
    tree: Tree,
    /// The JSON text, cached on first use.
    text: OnceLock<Arc<str>>,
}

impl ScriptState {
    pub(crate) fn new(tree: Tree) -> ScriptState {
        ScriptState { tree, text: OnceLock::new() }
    }

    pub(crate) fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Changes the tree and clears the cached JSON. Unshared parts are changed in place.
    pub(crate) fn change<R>(&mut self, change: impl FnOnce(&mut Tree) -> R) -> R {
        self.text = OnceLock::new();
        change(&mut self.tree)
    }

    /// Returns the state as JSON text, with keys in order. The text is cached on first use.
    ///
    /// # Errors
    /// Never fails.
    pub fn json(&self) -> Result<Arc<str>, PayloadError> {
        if let Some(text) = self.text.get() {
            return Ok(text.clone());
        }
        let text = String::from_utf8(self.tree.to_json()).map_err(PayloadError::new)?;
        Ok(self.text.get_or_init(|| text.into()).clone())
    }

    /// Streams the JSON text to `output`, and returns its digest.
    fn pass(&self, output: &mut dyn Write) -> io::Result<Digest> {
        let mut hashing = Hashing { output, hasher: Xxh3::new() };
        self.tree.write_json(&mut hashing)?;
        Ok(Digest(hashing.hasher.digest128()))
    }
}

/// A writer that hashes the bytes that it forwards.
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

/// Encoded as its JSON text.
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
        conflux_core::plain_json::from_str(&self.json()?).map_err(PayloadError::new)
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

    fn json_at(&self, path: &[String]) -> Option<Option<Vec<u8>>> {
        let value = path.iter().try_fold(&self.tree, |tree, key| match tree.is_list() {
            true => tree.item(key.parse().ok()?),
            false => tree.get(Name::new(key.as_bytes())),
        });
        Some(value.map(Tree::to_json))
    }

    fn from_call(name: &str, _: Vec<Value>) -> Result<Self, CallError> {
        Err(CallError::Arguments { name: name.into(), message: "a state is made by reducing, not by a call".into() })
    }
}
