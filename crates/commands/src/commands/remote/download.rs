//! Saves a file that a node sends.

use std::error::Error;
use std::fs::File;
use std::io;
use std::path::Path;

use conflux_http::client::{Client, ClientError};

use crate::commands::remote::exit_status::RemoteError;
use crate::commands::remote::progress::with_progress;
use crate::process::git;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::tell;
use crate::ui::progress::waiting;

/// Downloads a file from a node. Writes it under a temporary name first, so that `path` is never incomplete. `validate`
/// checks the file and describes it.
pub(super) fn keep<E: Error>(
    client: &Client,
    path: &Path,
    download: impl FnOnce(&Client, &File) -> Result<io::Result<()>, ClientError>,
    validate: impl FnOnce(&Path) -> io::Result<Result<String, E>>,
) -> Result<Exit, RemoteError> {
    let refused = |problem: &str| Err(Refusal::new(format!("{}: {problem}", path.display())).into());
    if path.as_os_str() == "-" {
        return refused("writing to standard output is not supported; name a file, or ./- if that is its name");
    }
    if path.is_dir() {
        return refused("it is a directory; name a file in it");
    }
    if path.symlink_metadata().is_ok() {
        return refused("already exists and is never overwritten; choose another name");
    }
    let of_file = |error| Refusal::of_file(path, &error);
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // Create the temporary file first, so that a missing directory causes no work on the nodes. The file is private to
    // its owner and is deleted unless persisted.
    std::fs::metadata(directory).map_err(of_file)?;
    let part = tempfile::Builder::new()
        .prefix(".conflux-")
        .suffix(".part")
        .make_in(directory, conflux::platform::create_private_file);
    // The original error message contains the temporary name.
    let part = part.map_err(|error| of_file(error.kind().into()))?;
    let length = || part.as_file().metadata().map_or(0, |it| it.len());
    let progress = || Some(length() >> 20).filter(|size| *size > 0).map(|size| format!("received {size} MiB"));
    with_progress(progress, || download(client, part.as_file()))?.map_err(of_file)?;
    let bytes = length();
    // Do not keep a damaged download.
    let summary = waiting("checking the file", || validate(part.path())).map_err(of_file)?.map_err(|error| {
        let address = client.addresses().next().unwrap_or_default().to_owned();
        ClientError::BadAnswer { address, problem: error.to_string() }
    })?;
    part.as_file().sync_all().map_err(of_file)?;
    git::ignore(path);
    part.persist_noclobber(path).map_err(|kept| of_file(kept.error))?;
    conflux::platform::sync_directory(directory).map_err(of_file)?;
    tell!("{}: {summary}, {bytes} bytes", path.display());
    Ok(Exit::Good)
}
