//! The hash by which a page notices a deploy. Its upper half is for the container's code, and its lower half for the build
//! that `--www` serves.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux::{Digest, JsonNode};
use ring::digest::{SHA256, digest};
use tokio::time::Instant;

use crate::www::site::Site;

/// Open sockets cause at most one look at the disk in this time.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Release {
    node: Arc<dyn JsonNode>,
    site: Option<Arc<Site>>,
    known: Mutex<CachedRelease>,
}

/// The results that are reused between requests for the release.
#[derive(Default)]
struct CachedRelease {
    /// 0 without a page.
    build: u32,
    checked_at: Option<Instant>,
    /// The upper half, and the version and code for which it was computed.
    hash: Option<(u32, (u32, Digest))>,
}

impl Release {
    pub(super) fn new(node: Arc<dyn JsonNode>, site: Option<Arc<Site>>) -> Arc<Release> {
        Arc::new(Release { node, site, known: Mutex::default() })
    }

    fn lock(&self) -> MutexGuard<'_, CachedRelease> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Looks at the disk. A new page waits for this, or it could take the previous build for its own.
    pub(super) async fn refresh(self: Arc<Self>) {
        let Some(site) = &self.site else { return };
        // The page is missing for a moment while a build is written.
        let Some(build) = site.build().await else { return };
        self.lock().build = build;
    }

    pub(super) fn get(self: &Arc<Self>) -> Option<u64> {
        let users = self.node.users()?;
        let code = users.running_code();
        let mut known = self.lock();
        if self.site.is_some() && known.checked_at.is_none_or(|at| at.elapsed() > CHECK_INTERVAL) {
            known.checked_at = Some(Instant::now());
            tokio::spawn(self.clone().refresh());
        }
        if known.hash.is_none_or(|(_, of)| of != code) {
            // A container in Rust has no digest, and that of one inside Node omits its views.
            let names = users.view_names();
            let text = format!("{} {} {}", code.0, code.1.0, names.join(";"));
            known.hash = Some((u32::from_be_bytes(*digest(&SHA256, text.as_bytes()).as_ref().first_chunk()?), code));
        }
        known.hash.map(|(hash, _)| u64::from(hash) << 32 | u64::from(known.build))
    }
}
