//! The code that a node was started with. A cluster that replicates its script may run different code.

use std::sync::Arc;

use conflux_core::{Container, Digest};

use crate::identity::{Identity, replicates_code};
use crate::message::Source;
use crate::tables::NewDeclaration;

/// Properties of the container that the node was started with. They are cached because every `Hello` message needs
/// them, and a running reducer holds the lock on the state.
pub(crate) struct StartedProgram {
    /// The container version and code digest by which the other members know this code.
    pub(crate) source: Source,
    /// Whether the container can switch to whichever script the cluster replicates.
    pub(crate) replicates_code: bool,
    pub(crate) methods: Vec<String>,
    /// The digest that this release of conflux computes for the code.
    pub(crate) code: Digest,
    /// Every digest by which this or an earlier release knows the code.
    pub(crate) codes: Vec<Digest>,
    /// The code itself, if it can be replicated; `None` if it is compiled into the program.
    pub(crate) edition: Option<Arc<[u8]>>,
    /// A declaration for which a deploy of this code waits until the cluster has this release's format level.
    pub(crate) new_declaration: Option<NewDeclaration>,
    /// Set if the program includes earlier versions of its container. Returns whether a version and code digest belong
    /// to one of them.
    pub(crate) is_earlier: Option<Box<dyn Fn(Source) -> bool + Send + Sync>>,
}

impl StartedProgram {
    pub(crate) fn of<C: Container>(container: &Arc<C>, identity: &Identity) -> StartedProgram {
        let code = container.code();
        let mut codes = container.earlier_codes();
        // The other members may know only the digest that this node joined with.
        let joined = identity.source.map(|source| source.code).filter(|code| codes.contains(code));
        codes.push(code);
        let is_earlier = container.other_version().map(|_| {
            let container = container.clone();
            Box::new(move |it: Source| container.runtime().for_history(it.version, it.code).is_some()) as _
        });
        StartedProgram {
            source: Source { version: container.version(), code: joined.unwrap_or(code) },
            replicates_code: replicates_code(&**container),
            methods: container.methods(),
            code,
            codes,
            edition: container.edition(),
            new_declaration: NewDeclaration::of(&**container),
            is_earlier,
        }
    }

    /// Returns the container version with the code digest that this release computes. `source` may instead hold an
    /// earlier release's digest.
    pub(crate) fn own_source(&self) -> Source {
        Source { code: self.code, ..self.source }
    }
}
