//! Who can read what this process writes to standard error.

/// Whether standard error is the system's journal, or a file that other users can read.
#[cfg(unix)]
pub(crate) fn is_log_shared() -> bool {
    use std::fs::{self, File};
    use std::os::fd::AsFd;
    use std::os::unix::fs::MetadataExt;
    use std::path::{Path, PathBuf};

    let stream = std::io::stderr().as_fd().try_clone_to_owned();
    let Ok(log) = stream.and_then(|stream| File::from(stream).metadata()) else { return true };
    // A terminal that a service has started inherits the variable, so it must name this stream.
    if std::env::var("JOURNAL_STREAM").is_ok_and(|journal| journal == format!("{}:{}", log.dev(), log.ino())) {
        return true;
    }
    let keeps_others_out = |folder: &Path| folder.metadata().is_ok_and(|folder| folder.mode() & 0o011 == 0);
    let is_enclosed = |path: PathBuf| path.ancestors().skip(1).any(keeps_others_out);
    log.is_file() && log.mode() & 0o044 != 0 && !fs::read_link("/proc/self/fd/2").is_ok_and(is_enclosed)
}

/// A file in a user's profile is private by default.
#[cfg(not(unix))]
pub(crate) fn is_log_shared() -> bool {
    false
}
