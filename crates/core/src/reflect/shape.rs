//! The shape (schema) of a container: the variants, fields and value kinds of its types, as serde reads them.
//!
//! Nodes of a cluster decode each other's values, so programs with different shapes must not run together under one
//! [`version`](crate::Container::version). A new variant halts nodes that cannot decode it, and a new state field
//! changes the state's digest.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::digest::Digest;

/// The maximum number of types that one schema describes. Further types count as unknown.
pub(crate) const TYPES_MAX: usize = 2048;

/// The maximum length of a kind, field or variant name in a decoded schema.
const NAME_BYTES_MAX: usize = 1024;

const NAME_SHOWN_CHARS: usize = 80;

const NAMED_MAX: usize = 3;

/// The `Type::kind` of a type whose structure serde cannot reveal, for example because its values live in a script
/// engine.
pub(crate) const UNKNOWN: &str = "unknown";

pub(crate) const CONTAINER: &str = "container";

/// The structure of a type and of all types that it contains. The first type is the root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shape {
    pub(crate) types: Vec<Type>,
}

/// One type of a [`Shape`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Type {
    /// For example "struct", "enum" or "u32".
    pub(crate) kind: String,
    /// The variants, fields or elements, each with its name and the index of its type.
    pub(crate) parts: Vec<(String, usize)>,
}

impl Type {
    pub(crate) fn of_kind(kind: &str) -> Type {
        Type { kind: kind.into(), parts: Vec::new() }
    }
}

impl Default for Shape {
    /// Returns the schema of an unknown type.
    fn default() -> Self {
        Shape { types: vec![Type::of_kind(UNKNOWN)] }
    }
}

impl Shape {
    /// Builds a schema in canonical form, which depends neither on the order of fields and variants nor on which types
    /// share a name. `types` may contain cycles.
    pub(crate) fn new(mut types: Vec<Type>) -> Shape {
        debug_assert!(!types.is_empty() && types.iter().flat_map(|it| &it.parts).all(|(_, at)| *at < types.len()));
        for it in types.iter_mut() {
            it.parts.sort();
        }
        let classes = classes(&types);
        // Number the types in breadth-first order from the root, following the sorted parts.
        let mut places = BTreeMap::from([(classes[0], 0)]);
        let mut order = vec![0];
        let mut built = Vec::new();
        while let Some(at) = order.get(built.len()).copied() {
            let Type { kind, parts } = &types[at];
            let part = |(name, part): &(String, usize)| {
                let next = places.len();
                let place = *places.entry(classes[*part]).or_insert(next);
                if place == next {
                    order.push(*part);
                }
                (name.clone(), place)
            };
            built.push(Type { kind: kind.clone(), parts: parts.iter().map(part).collect() });
        }
        Shape { types: built }
    }

    /// Returns a hash of the schema, so that nodes can cheaply check that their types match. Returns 0 if the schema is
    /// unknown.
    #[must_use]
    pub fn mark(&self) -> u32 {
        let known = self.types.iter().any(|it| it.kind != UNKNOWN && it.kind != CONTAINER);
        if known { (Digest::of_bytes(&self.encode()).0 as u32).max(1) } else { 0 }
    }

    /// Returns whether values can nest without bound, because the type is recursive or accepts any value.
    pub(crate) fn is_endless(&self) -> bool {
        // Detect cycles by topological sort: repeatedly remove types without parents, and see whether any remain.
        let mut parents = vec![0u32; self.types.len()];
        let parts = |at: usize| self.types[at].parts.iter().map(|(_, part)| *part);
        for part in (0..self.types.len()).flat_map(parts) {
            parents[part] += 1;
        }
        let mut free: Vec<usize> = (0..parents.len()).filter(|at| parents[*at] == 0).collect();
        let mut taken = 0;
        while let Some(at) = free.pop() {
            taken += 1;
            for part in parts(at) {
                parents[part] -= 1;
                if parents[part] == 0 {
                    free.push(part);
                }
            }
        }
        taken < self.types.len() || self.types.iter().any(|it| it.kind == "any")
    }

    /// Encodes the schema for sending to another node.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.put_varint(self.types.len() as u64);
        for Type { kind, parts } in &self.types {
            bytes.put_bytes(kind.as_bytes());
            bytes.put_varint(parts.len() as u64);
            for (name, at) in parts {
                bytes.put_bytes(name.as_bytes());
                bytes.put_varint(*at as u64);
            }
        }
        bytes
    }

    /// Decodes the output of [`encode`](Self::encode). The bytes may come from the network.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid shape.
    pub fn decode(bytes: &[u8]) -> Result<Shape, CodecError> {
        let mut reader = Reader::new(bytes);
        let count = reader.count("the types of a shape", 2)?;
        let mut types = Vec::with_capacity(count);
        for _ in 0..count {
            let kind = reader.text("the kind of a type", NAME_BYTES_MAX)?.to_owned();
            let parts = reader.count("the parts of a type", 2)?;
            let part = |_| {
                let name = reader.text("the name of a part", NAME_BYTES_MAX)?.to_owned();
                match reader.varint("the type of a part")? {
                    at if at < count as u64 => Ok((name, at as usize)),
                    at => Err(CodecError::invalid("the type of a part", at)),
                }
            };
            types.push(Type { kind, parts: (0..parts).map(part).collect::<Result<_, _>>()? });
        }
        reader.end()?;
        if types.is_empty() {
            return Err(CodecError::invalid("the types of a shape", 0));
        }
        Ok(Shape { types })
    }

    /// Describes the differences between two schemas, for an error message. `here` and `there` name the programs that
    /// `self` and `other` belong to. Returns an empty string if no difference can be named.
    #[must_use]
    pub fn differences(&self, here: &str, other: &Shape, there: &str) -> String {
        let mut found = Vec::new();
        let mut met = BTreeSet::from([(0, 0)]);
        // In a container, paths start with the role, such as "state" or "action".
        let path = if self.types[0].kind == CONTAINER { vec![] } else { vec!["value"] };
        let mut next = VecDeque::from([(0, 0, path)]);
        while let Some((mine, theirs, path)) = next.pop_front() {
            let mine = &self.types[mine];
            let theirs = &other.types[theirs];
            if mine.kind != theirs.kind {
                let kind = shown(&mine.kind);
                let other = shown(&theirs.kind);
                found.push(format!("the {} is {kind} in {here} and {other} in {there}", place(&path, "")));
                continue;
            }
            let noun = if mine.kind == "enum" { "variant" } else { "field" };
            let at = |it: &Type, name: &str| it.parts.iter().find(|(part, _)| part == name).map(|(_, at)| *at);
            for (has, lacks, who, other_side) in [(mine, theirs, here, there), (theirs, mine, there, here)] {
                let missing = has.parts.iter().filter(|(name, _)| at(lacks, name).is_none());
                found.extend(missing.map(|(name, _)| {
                    let path = [path.as_slice(), &[name.as_str()]].concat();
                    format!("{who} has the {}, which {other_side} lacks", place(&path, noun))
                }));
            }
            for (name, mine) in &mine.parts {
                if let Some(theirs) = at(theirs, name)
                    && met.insert((*mine, theirs))
                {
                    next.push_back((*mine, theirs, [path.as_slice(), &[name.as_str()]].concat()));
                }
            }
        }
        let more = found.len().saturating_sub(NAMED_MAX);
        found.truncate(NAMED_MAX);
        let named = found.join("; ");
        if more == 0 { named } else { format!("{named}; and {more} more") }
    }
}

/// Partitions the types into classes of types that are structurally identical at any depth.
fn classes(types: &[Type]) -> Vec<usize> {
    let mut classes = vec![0; types.len()];
    let mut count = 1;
    loop {
        // Refine by each type's kind and the previous classes of its parts.
        let mut known = BTreeMap::new();
        let mut finer = Vec::with_capacity(types.len());
        for Type { kind, parts } in types {
            let parts: Vec<_> = parts.iter().map(|(name, at)| (name.as_str(), classes[*at])).collect();
            let next = known.len();
            finer.push(*known.entry((kind.as_str(), parts)).or_insert(next));
        }
        if known.len() == count {
            return finer;
        }
        classes = finer;
        count = known.len();
    }
}

/// Formats a path for messages, such as "action variant `Clear`" or "state field `orders.note`".
fn place(path: &[&str], noun: &str) -> String {
    let Some((role, inside)) = path.split_first() else { return CONTAINER.into() };
    // Elements of lists and similar types have no name, and map keys start with `#`.
    let is_named = |name: &&&str| !name.is_empty() && !name.starts_with('#');
    let inside: Vec<String> = inside.iter().filter(is_named).map(|name| shown(name)).collect();
    let role = shown(role);
    match (inside.is_empty(), noun) {
        (true, _) => role,
        (false, "") => format!("{role} `{}`", inside.join(".")),
        (false, noun) => format!("{role} {noun} `{}`", inside.join(".")),
    }
}

/// Truncates and escapes an untrusted name for logging.
fn shown(name: &str) -> String {
    name.chars().take(NAME_SHOWN_CHARS).flat_map(char::escape_debug).collect()
}
