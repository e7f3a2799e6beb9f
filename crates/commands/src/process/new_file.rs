//! Creates files without overwriting existing ones.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::Path;

use crate::ui::exit::Refusal;

/// Writes a new file, accessible only to its owner if `is_secret`. Removes a partly written file, which would block a
/// retry.
pub(crate) fn write(path: &Path, pieces: &[impl AsRef<[u8]>], is_secret: bool) -> Result<(), Refusal> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    if is_secret {
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    }
    let written = options.open(path).and_then(|mut file| {
        let written = pieces.iter().try_for_each(|piece| file.write_all(piece.as_ref()));
        written.and_then(|()| file.sync_all()).inspect_err(|_| drop(fs::remove_file(path)))
    });
    written.map_err(|error| Refusal::of_file(path, &error))
}
