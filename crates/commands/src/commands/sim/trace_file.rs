//! The output file of `--trace`. An existing file is untouched until a complete trace replaces it.

use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use crate::ui::exit::Refusal;

pub(super) struct TraceFile {
    named: PathBuf,
    /// The path with symbolic links resolved.
    path: PathBuf,
    /// Whether it is a pipe or a device, which is written directly.
    is_special: bool,
}

impl TraceFile {
    /// Checks that the file is writable before a simulation that may take hours. It must not be one of `inputs`.
    pub(super) fn at(named: &Path, inputs: [Option<&Path>; 2]) -> Result<TraceFile, Refusal> {
        let found = fs::metadata(named);
        if let Ok(found) = &found {
            if found.is_dir() {
                return Err(refusal(named, &ErrorKind::IsADirectory.into()));
            }
            OpenOptions::new().write(true).open(named).map_err(|error| refusal(named, &error))?;
        }
        let path = fs::canonicalize(named).unwrap_or_else(|_| named.to_owned());
        let is_input = |input: &Path| fs::canonicalize(input).is_ok_and(|input| input == path);
        if let Some(input) = inputs.into_iter().flatten().find(|input| is_input(input)) {
            return Err(Refusal::new(format!(
                "--trace {}: it would replace {}, which the simulation reads; name another file",
                named.display(),
                input.display()
            )));
        }
        // A script's imports are inputs too, and a trace never has such an extension.
        let is_script = path.extension().is_some_and(|extension| extension == "js" || extension == "mjs");
        if is_script && found.is_ok() {
            return Err(Refusal::new(format!(
                "--trace {}: it would replace a script; name another file",
                named.display()
            )));
        }
        let trace = TraceFile { named: named.to_owned(), path, is_special: found.is_ok_and(|found| !found.is_file()) };
        if !trace.is_special {
            trace.part()?;
        }
        Ok(trace)
    }

    /// Writes the trace under a temporary name and renames it, so that the file is never incomplete.
    pub(super) fn write(self, view: &str) -> Result<(), Refusal> {
        if self.is_special {
            let written = File::create(&self.path).and_then(|mut file| file.write_all(view.as_bytes()));
            return written.map_err(|error| refusal(&self.named, &error));
        }
        let mut part = self.part()?;
        part.as_file_mut().write_all(view.as_bytes()).map_err(|error| refusal(&self.named, &error))?;
        #[cfg(unix)]
        {
            // The temporary file is private to its owner. Give the finished one ordinary permissions.
            use std::os::unix::fs::PermissionsExt;
            let mode = fs::metadata(&self.path).map_or(0o644, |found| found.permissions().mode());
            let _ = part.as_file().set_permissions(fs::Permissions::from_mode(mode));
        }
        part.persist(&self.path).map_err(|error| refusal(&self.named, &error.error))?;
        Ok(())
    }

    /// Creates a temporary file in the same directory, which is deleted unless persisted.
    fn part(&self) -> Result<tempfile::NamedTempFile, Refusal> {
        let directory = self.path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let part = tempfile::Builder::new().prefix(".conflux-").suffix(".part").tempfile_in(directory);
        // The original error message contains the temporary name.
        part.map_err(|error| refusal(&self.named, &error.kind().into()))
    }
}

fn refusal(named: &Path, error: &std::io::Error) -> Refusal {
    Refusal::new(format!("--trace {}: the trace cannot be written there: {error}", named.display()))
}
