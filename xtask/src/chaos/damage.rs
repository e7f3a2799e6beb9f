//! Flips bits in a file of sleeping rooms.

use std::fs;
use std::path::Path;

/// A key in the states of the applications whose files are damaged, and that key with one bit flipped.
const KEY: (&[u8], &[u8]) = (b"\"here\"", b"\"hure\"");

/// The key is damaged in one of this many places.
const EVERY: usize = 5;

/// Damages the file of a node that is down, and returns the number of flipped bits. `offset` selects the places.
pub(super) fn flip(file: &Path, offset: usize) -> Result<u64, String> {
    // The file exists only once a room has slept.
    let Ok(mut bytes) = fs::read(file) else { return Ok(0) };
    let places = Vec::from_iter((0..bytes.len()).filter(|at| bytes[*at..].starts_with(KEY.0)));
    let places = Vec::from_iter(places.iter().copied().skip(offset % places.len().clamp(1, EVERY)).step_by(EVERY));
    for at in &places {
        bytes[*at..][..KEY.1.len()].copy_from_slice(KEY.1);
    }
    fs::write(file, bytes).map_err(|error| format!("cannot write {}: {error}", file.display()))?;
    Ok(places.len() as u64)
}

fn contains(file: &Path, key: &[u8]) -> bool {
    fs::read(file).is_ok_and(|bytes| bytes.windows(key.len()).any(|window| window == key))
}

/// Returns whether a file has a place that [`flip`] would damage.
pub(super) fn has_target(file: &Path) -> bool {
    contains(file, KEY.0)
}

/// Returns whether a file has damage that [`flip`] has caused.
pub(super) fn remains(file: &Path) -> bool {
    contains(file, KEY.1)
}
