//! Extracts the script files stored in a backup.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Component, Path, PathBuf};

use serde::Deserialize;

use crate::process::new_file;
use crate::ui::exit::Refusal;

/// The files of a script. No file name escapes their directory.
#[derive(Deserialize)]
pub(crate) struct CarriedScript {
    entry: String,
    files: BTreeMap<String, String>,
}

impl CarriedScript {
    pub(crate) fn of_edition(edition: &[u8]) -> Result<CarriedScript, Refusal> {
        let script: CarriedScript = conflux::plain_json::from_slice(edition)
            .map_err(|error| Refusal::new(format!("cannot read the script in the backup: {error}")))?;
        let is_inside = |name: &str| Path::new(name).components().all(|part| matches!(part, Component::Normal(_)));
        match script.files.keys().find(|name| !is_inside(name)) {
            Some(name) => Err(Refusal::new(format!(
                "the script in the backup has a file outside of its directory, {name:?}: pass your copy of the script \
                 after the backup file"
            ))),
            None => Ok(script),
        }
    }

    /// Writes the files without overwriting any. Returns the path of the entry file.
    pub(crate) fn write(&self, directory: &Path) -> Result<PathBuf, Refusal> {
        for (name, text) in &self.files {
            let path = directory.join(name);
            let parent = path.parent().unwrap_or(directory);
            fs::create_dir_all(parent).map_err(|error| Refusal::of_file(parent, &error))?;
            new_file::write(&path, &[text], false)?;
        }
        Ok(directory.join(&self.entry))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn names_that_leave_the_directory_are_refused() {
        let is_taken = |name: &str| {
            let edition = json!({"entry": "app.js", "files": {"app.js": "", name: ""}});
            CarriedScript::of_edition(edition.to_string().as_bytes()).is_ok()
        };
        assert_eq!(["lib/a.js", "../a.js", "lib/../../a.js", "/a.js"].map(is_taken), [true, false, false, false]);
    }
}
