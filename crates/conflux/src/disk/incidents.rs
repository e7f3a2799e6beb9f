//! Incident files: dumps of a node's data for replaying a failure, which the node writes when an error stops it.
//!
//! ```text
//! incident-0001764040000000    what `conflux replay FILE APP.js` reads; the number is when it was taken, in milliseconds
//!                              since 1970
//! ```

use std::path::PathBuf;

use bytes::Bytes;

use super::DiskError;
use super::directory::Directory;

const PREFIX: &str = "incident-";

const KEPT_MAX: usize = 4;

fn name_of(taken_ms: u64) -> String {
    format!("{PREFIX}{taken_ms:016}")
}

/// Parses the capture time from an incident file name. Returns `None` for other names.
pub(super) fn taken_of(name: &str) -> Option<u64> {
    let taken_ms = name.strip_prefix(PREFIX)?.parse().ok()?;
    (name_of(taken_ms) == name).then_some(taken_ms)
}

/// Writes `pieces` as one incident file, and removes the oldest such files so that at most `KEPT_MAX` remain.
pub(super) fn keep(directory: &Directory, taken_ms: u64, pieces: &[Bytes]) -> Result<PathBuf, DiskError> {
    let name = name_of(taken_ms);
    let list = directory.list()?;
    let mut others: Vec<u64> = list.iter().filter_map(|name| taken_of(name)).filter(|of| *of != taken_ms).collect();
    others.sort_unstable();
    // Remove first, because an almost full disk may have no space for an extra file.
    for older in others.iter().take((others.len() + 1).saturating_sub(KEPT_MAX)) {
        directory.remove(&name_of(*older))?;
    }
    directory.write(&name, pieces)?;
    directory.put_in_place(&name).inspect_err(|_| {
        // If this fails, the next open removes the file.
        let _ = directory.files.remove(&directory.temporary(&name));
    })?;
    Ok(directory.file(&name))
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::path::Path;
    use std::time::Duration;

    use super::super::{Disk, FileDisk, Files, SimulatedFiles};
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn saved_incidents_are_bounded_complete_and_survive_reopening() {
        let files = SimulatedFiles::new(0);
        let directory = Path::new("/data");
        let disk = FileDisk::simulated(files.clone(), directory, Duration::ZERO);
        let (_, journal) = disk.open("a").expect("it is new");
        let incidents = journal.incidents().expect("there is a directory");
        let kept = || {
            let mut names = files.list(directory).expect("it is there");
            names.retain(|name| name.starts_with(PREFIX));
            names.sort_unstable();
            names
        };
        for taken_ms in [5, 1, 2, 30, 4] {
            let pieces = [Bytes::from_static(b"an "), Bytes::from_static(b"incident")];
            let path = incidents.keep(taken_ms, &pieces).expect("nothing fails");
            assert_eq!(files.content(&path).as_deref(), Some(&b"an incident"[..]));
        }
        assert_eq!(kept(), [2, 4, 5, 30].map(name_of));
        // An incident with the same timestamp replaces the earlier one.
        incidents.keep(30, &[Bytes::from_static(b"another")]).expect("nothing fails");
        assert_eq!(kept(), [2, 4, 5, 30].map(name_of));
        // Whichever operation fails, no partial incident remains.
        for nth in 1..=6 {
            files.fail(nth, ErrorKind::StorageFull);
            let failed = incidents.keep(40 + nth, &[Bytes::from_static(b"lost")]);
            files.heal();
            for name in kept() {
                let content = files.content(&directory.join(&name)).expect("it was listed");
                assert!(taken_of(&name).is_some() && !content.is_empty(), "{nth}: {failed:?} left {name}");
            }
        }
        drop(journal);
        let before = kept();
        assert!(!before.is_empty());
        drop(disk.open("a").expect("they are known"));
        assert_eq!(kept(), before);
    }
}
