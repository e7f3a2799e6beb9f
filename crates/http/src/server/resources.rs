//! The file descriptors and the memory of this process, and their limits.

use std::sync::atomic::{AtomicUsize, Ordering};

pub use conflux::memory::Memory;
#[cfg(unix)]
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// File descriptors reserved for disks, peers and connections that are being refused.
const RESERVED_FILES: usize = 256;

static CONNECTIONS: AtomicUsize = AtomicUsize::new(0);

/// Raises the soft limit of open files as far as the system allows.
pub fn raise_file_limit() {
    #[cfg(unix)]
    {
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        // macOS refuses more than 10,240, whatever its hard limit is.
        let mut higher = [1 << 20, 10_240].into_iter().map(|wanted| maximum.map_or(wanted, |hard| hard.min(wanted)));
        higher.any(|it| {
            current.is_none_or(|soft| soft >= it)
                || setrlimit(Resource::Nofile, Rlimit { current: Some(it), maximum }).is_ok()
        });
    }
}

/// Returns how many HTTP connections the limit of open files allows. Each counts twice, as it may also hold a static
/// file open.
pub(crate) fn connections_allowed() -> usize {
    #[cfg(unix)]
    let files = getrlimit(Resource::Nofile).current.and_then(|files| usize::try_from(files).ok());
    #[cfg(not(unix))]
    let files: Option<usize> = None;
    files.map_or(usize::MAX, |files| (files.saturating_sub(RESERVED_FILES) / 2).max(files / 8))
}

/// Like [`connections_allowed`], for a public port. A quarter of the connections is reserved for the operator API.
pub(crate) fn public_connections_allowed() -> usize {
    connections_allowed() / 4 * 3
}

/// Returns the number of HTTP connections of all servers of this process.
pub(crate) fn connections() -> usize {
    CONNECTIONS.load(Ordering::Relaxed)
}

/// A guard that counts as one open HTTP connection until it is dropped.
pub(crate) struct Counted(());

impl Counted {
    pub(crate) fn within(allowed: usize) -> Option<Counted> {
        let counted = Counted(());
        (CONNECTIONS.fetch_add(1, Ordering::Relaxed) < allowed).then_some(counted)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        CONNECTIONS.fetch_sub(1, Ordering::Relaxed);
    }
}
