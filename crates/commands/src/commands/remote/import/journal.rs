//! The progress file. It has a line of JSON for the import, and then one for each step.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Seek, Write};
use std::path::{Path, PathBuf};

use conflux::platform::{create_private_file, sync_directory};
use conflux_core::Digest;
use conflux_core::ids::PageSeries;
use conflux_http::client::random_request_id;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::process::git;
use crate::ui::exit::Refusal;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Identity {
    /// The random text from which the cluster derives the request ids.
    pub(super) import: String,
    /// The digest of the plan, followed by [`WIDE`] for the series of imports.
    calls: String,
    cluster: String,
}

/// Wide rounds have other lines. With this mark, a release that does not know them refuses the file.
const WIDE: &str = " wide";

impl Identity {
    /// Identifies a new import.
    pub(super) fn new(plan: Digest, series: PageSeries, cluster: String) -> Identity {
        let mark = if series == PageSeries::Import { WIDE } else { "" };
        Identity { import: random_request_id(), calls: format!("{plan}{mark}"), cluster }
    }

    /// Returns the series with which the import has begun. It stays when the cluster's format level rises.
    pub(super) fn series(&self) -> PageSeries {
        if self.calls.ends_with(WIDE) { PageSeries::Import } else { PageSeries::Page }
    }

    pub(super) fn has_plan(&self, digest: Digest) -> bool {
        self.plan() == digest.to_string()
    }

    fn plan(&self) -> &str {
        self.calls.trim_end_matches(WIDE)
    }
}

/// How far an import is. A step is on the disk before the calls of its round are sent.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Step {
    /// The number of rounds whose calls all have an outcome.
    pub(super) rounds: u64,
    /// The cluster's time before the next round was first sent, if it may have been sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) since: Option<String>,
    /// The lines of that round that have an outcome.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) answered: BTreeSet<u64>,
    /// The reports of the calls that were not done, since the previous step.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) reports: Vec<Value>,
}

pub(super) struct Journal {
    path: PathBuf,
    file: File,
}

impl Journal {
    /// Opens or creates the file, and passes its steps to `replay`. `identity` becomes the stored one, whose plan may also
    /// be `parallel_plan`.
    pub(super) fn open(
        path: &Path,
        identity: &mut Identity,
        parallel_plan: Digest,
        replay: impl FnMut(Step) -> Result<(), Refusal>,
    ) -> Result<Journal, Refusal> {
        let failed =
            |error| Refusal::new(format!("{}; choose another file with --progress", Refusal::of_file(path, &error)));
        let created = create_private_file(path).map(drop);
        created
            .or_else(|error| if error.kind() == ErrorKind::AlreadyExists { Ok(()) } else { Err(error) })
            .map_err(failed)?;
        let file = File::options().read(true).write(true).open(path).map_err(failed)?;
        if let Err(std::fs::TryLockError::WouldBlock) = file.try_lock() {
            return Err(Refusal::naming(path, &"another process is running this import"));
        }
        let mut journal = Journal { path: path.to_owned(), file };
        if journal.file.metadata().map_err(failed)?.len() > 0 {
            journal.read(identity, parallel_plan, replay)?;
        } else {
            git::ignore(path);
            journal.append(identity)?;
            let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
            sync_directory(directory.unwrap_or(Path::new("."))).map_err(failed)?;
        }
        Ok(journal)
    }

    fn read(
        &mut self,
        identity: &mut Identity,
        parallel_plan: Digest,
        mut replay: impl FnMut(Step) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        let failed = |error| Refusal::of_file(&self.path, &error);
        let refused = |why| {
            Refusal::naming(&self.path, &format!("{why}. To import all lines, also those that are done, delete it"))
        };
        let mut reader = BufReader::new(&self.file);
        let mut line = Vec::new();
        let mut length = reader.read_until(b'\n', &mut line).map_err(failed)? as u64;
        let Ok(stored) = conflux::plain_json::from_slice::<Identity>(&line) else {
            return Err(Refusal::naming(&self.path, &"it is not a progress file; choose another one with --progress"));
        };
        if stored.plan() != identity.plan() && !stored.has_plan(parallel_plan) {
            return Err(refused(
                "it has the progress of other lines or options. Put new or corrected lines into another file",
            ));
        }
        if stored.cluster != identity.cluster {
            return Err(refused("it has the progress in another cluster, or from before a restore"));
        }
        *identity = stored;
        line.clear();
        // The calls of a step that was not written completely have not been sent.
        while reader.read_until(b'\n', &mut line).map_err(failed)? > 0 && line.ends_with(b"\n") {
            replay(conflux::plain_json::from_slice(&line).map_err(|_| refused("it is damaged"))?)?;
            length += std::mem::take(&mut line).len() as u64;
        }
        self.file.set_len(length).and_then(|()| self.file.seek(io::SeekFrom::End(0))).map(drop).map_err(failed)
    }

    pub(super) fn append(&mut self, record: &impl Serialize) -> Result<(), Refusal> {
        let line = serde_json::to_string(record).expect("a record is plain JSON") + "\n";
        let written = self.file.write_all(line.as_bytes()).and_then(|()| self.file.sync_data());
        written.map_err(|error| Refusal::of_file(&self.path, &error))
    }
}
