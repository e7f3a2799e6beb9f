//! The code that a node was started with. If the history carries its code, the cluster may run other code.

use std::sync::Arc;

use conflux_core::{Container, Digest};

use crate::identity::{Identity, follows};
use crate::message::Source;

/// Properties of the startup container. They are cached because every hello needs them, and reducers hold the store
/// lock.
pub(crate) struct Program {
    /// The source by which the other members know this code.
    pub(crate) source: Source,
    /// Whether the container runs whichever code the history carries.
    pub(crate) follows: bool,
    pub(crate) methods: Vec<String>,
    /// The digest that this release computes for the code.
    pub(crate) code: Digest,
    /// Every digest by which this or an earlier release knows the code.
    pub(crate) codes: Vec<Digest>,
    /// The code itself, if the history can carry it.
    pub(crate) edition: Option<Arc<[u8]>>,
    /// If the program has earlier versions of its container: returns whether a source is one of them.
    pub(crate) is_earlier: Option<Box<dyn Fn(Source) -> bool + Send + Sync>>,
}

impl Program {
    pub(crate) fn of<C: Container>(container: &Arc<C>, identity: &Identity) -> Program {
        let (code, mut codes) = (container.code(), container.earlier_codes());
        // The other members may know only the digest that this node joined with.
        let joined = identity.source.map(|source| source.code).filter(|code| codes.contains(code));
        codes.push(code);
        let is_earlier = container.other_version().map(|_| {
            let container = container.clone();
            Box::new(move |it: Source| container.for_history(it.version, it.code).is_some()) as _
        });
        Program {
            source: Source { version: container.version(), code: joined.unwrap_or(code) },
            follows: follows(&**container),
            methods: container.methods(),
            code,
            codes,
            edition: container.edition(),
            is_earlier,
        }
    }

    /// Returns the source with the digest that this release computes.
    pub(crate) fn own_source(&self) -> Source {
        Source { code: self.code, ..self.source }
    }
}
