//! Creates files without overwriting existing ones.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use crate::process::git;
use crate::ui::exit::Refusal;

/// Writes a new file, which only its owner can read and git ignores if `is_secret`. Removes a partly written file, which
/// would block a retry.
pub(crate) fn write(path: &Path, pieces: &[impl AsRef<[u8]>], is_secret: bool) -> Result<(), Refusal> {
    let created = if is_secret { conflux::platform::create_private_file(path) } else { File::create_new(path) };
    let written = created.and_then(|mut file| {
        let written = pieces.iter().try_for_each(|piece| file.write_all(piece.as_ref()));
        written.and_then(|()| file.sync_all()).inspect_err(|_| drop(fs::remove_file(path)))
    });
    written.map_err(|error| Refusal::of_file(path, &error))?;
    if is_secret {
        git::ignore(path);
    }
    Ok(())
}
