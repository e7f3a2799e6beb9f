//! This node's own static files, with a cache of their digests and compressed forms.

use std::collections::HashMap;
use std::fs::Metadata;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, SystemTime};

use crate::www::asset::Asset;
use crate::www::folder::Folder;

/// Above this size, the cache drops the files that no response is sending.
const CACHE_BYTES_MAX: usize = 64 << 20;

/// A file's times may be this coarse, so a file that has changed more recently can change again unnoticed.
const SETTLED: Duration = Duration::from_secs(2);

/// Differs whenever a file has changed: its length, its inode, the time of the change, and whether that has settled.
type Stamp = (u64, u64, Option<SystemTime>, bool);

/// Concurrent requests for one file wait for the first to read it.
type AssetSlot = Arc<OnceLock<Option<Arc<Asset>>>>;

/// The static files in this node's own folder, with a cache.
pub(super) struct LocalFiles {
    pub(super) folder: Folder,
    /// By real path, and by name in lower case: some file systems accept any case.
    cache: Mutex<HashMap<(PathBuf, String), (Stamp, AssetSlot)>>,
}

impl LocalFiles {
    pub(super) fn new(folder: Folder) -> LocalFiles {
        LocalFiles { folder, cache: Mutex::default() }
    }

    /// Returns a public file. This blocks.
    pub(super) fn get(&self, name: &str) -> Option<Arc<Asset>> {
        let path = self.folder.find(name)?;
        let stamp = stamp_of(&path.metadata().ok()?);
        let key = (path.clone(), name.to_lowercase());
        let lock = || self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        let slot = {
            let mut cache = lock();
            if cache.get(&key).is_none_or(|(known, _)| *known != stamp) {
                let cost = |(_, slot): &(Stamp, AssetSlot)| Some(slot.get()?.as_ref()?.cost());
                let mut bytes: usize = cache.values().filter_map(cost).sum();
                cache.retain(|_, entry| {
                    let is_idle = entry.1.get().is_some_and(|asset| asset.as_ref().is_none_or(|it| it.is_idle()));
                    let is_dropped = bytes > CACHE_BYTES_MAX && is_idle;
                    bytes = bytes.saturating_sub(cost(entry).filter(|_| is_dropped).unwrap_or(0));
                    !is_dropped
                });
                cache.insert(key.clone(), (stamp, AssetSlot::default()));
            }
            cache[&key].1.clone()
        };
        let asset = slot.get_or_init(|| Asset::read(name, &path).ok().map(Arc::new)).clone();
        if asset.is_none() {
            lock().remove(&key);
        }
        asset
    }
}

fn stamp_of(metadata: &Metadata) -> Stamp {
    // A build can set the time of modification, but not that of the inode's change.
    #[cfg(unix)]
    let (inode, changed) = {
        use std::os::unix::fs::MetadataExt;
        let since = Duration::new(metadata.ctime().unsigned_abs(), metadata.ctime_nsec() as u32);
        (metadata.ino(), SystemTime::UNIX_EPOCH.checked_add(since))
    };
    #[cfg(not(unix))]
    let (inode, changed) = (0, metadata.modified().ok().max(metadata.created().ok()));
    (metadata.len(), inode, changed, changed.is_some_and(|time| time.elapsed().is_ok_and(|age| age > SETTLED)))
}
