//! The options of the continuous backup.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Args;
use conflux::keep::{BackupPoint, ContinuousBackup, parse_time};
use conflux_core::Index;
use conflux_http::bucket::backup_at;

use crate::args::history::age;
use crate::args::values::{duration, path};
use crate::ui::exit::Refusal;

/// The options with which `node` writes a continuous backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct KeepOptions {
    /// Send a continuous, encrypted backup to s3://BUCKET/PREFIX or to a directory. The AWS_ variables give the credentials, the
    /// region and the endpoint. Give all voters the same location
    #[arg(long, value_name = "LOCATION")]
    pub(crate) keep: Option<String>,
    /// A file with the key of that backup, which `openssl rand -hex 32` generates. Further lines are older keys. Store a copy
    /// elsewhere: nothing can be restored without it
    #[arg(long, value_name = "FILE")]
    pub(crate) keep_key_file: Option<PathBuf>,
    /// How often the leader uploads the newly committed calls [default: 1s]
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) keep_every: Option<Duration>,
    /// How far back a restore can go: 12h, 30d [default: 14d]
    #[arg(long, value_name = "AGE", value_parser = age)]
    pub(crate) keep_for: Option<Duration>,
}

impl KeepOptions {
    /// Returns these options, with those of `defaults` in place of missing ones.
    pub(crate) fn or(self, defaults: KeepOptions) -> KeepOptions {
        KeepOptions {
            keep: self.keep.or(defaults.keep),
            keep_key_file: self.keep_key_file.or(defaults.keep_key_file),
            keep_every: self.keep_every.or(defaults.keep_every),
            keep_for: self.keep_for.or(defaults.keep_for),
        }
    }

    /// Returns the key file, and the backup's location as a path.
    pub(crate) fn private_files(&self) -> impl Iterator<Item = PathBuf> {
        self.keep_key_file.clone().into_iter().chain(self.keep.as_ref().map(PathBuf::from))
    }

    /// Reads the keys and the credentials. `data` is the node's data directory.
    pub(crate) fn load(&self, data: Option<&Path>) -> Result<Option<ContinuousBackup>, Refusal> {
        let Some(location) = &self.keep else {
            let message =
                "--keep-key-file, --keep-every and --keep-for require a location: pass --keep s3://BUCKET/PREFIX";
            return if *self == KeepOptions::default() { Ok(None) } else { Err(Refusal::new(message)) };
        };
        let absolute = |path: &Path| std::path::absolute(path).ok();
        if absolute(location.as_ref()).zip(data.and_then(absolute)).is_some_and(|(keep, data)| keep.starts_with(data)) {
            return Err(Refusal::new(format!(
                "--keep {location} is inside the data directory: use a bucket or another disk"
            )));
        }
        let backup = open(location, self.keep_key_file.as_deref())?;
        let backup = self.keep_every.into_iter().fold(backup, ContinuousBackup::every);
        Ok(Some(self.keep_for.into_iter().fold(backup, ContinuousBackup::keep_for)))
    }
}

/// The options of the commands that read a continuous backup.
#[derive(Clone, Debug, Args)]
pub(crate) struct ReadOptions {
    /// The file with the keys of the continuous backup
    #[arg(long, value_name = "FILE", value_parser = path())]
    pub(crate) keep_key_file: Option<PathBuf>,
    /// Where to put the sleeping rooms of the continuous backup meanwhile [default: beside the data directory of a restore, and
    /// otherwise the system's temporary directory]
    #[arg(long, value_name = "DIR", value_parser = path(), requires = "keep_key_file")]
    pub(crate) scratch: Option<PathBuf>,
}

pub(crate) fn open(location: &str, key_file: Option<&Path>) -> Result<ContinuousBackup, Refusal> {
    let message = "--keep-key-file is missing: pass the file with the key that encrypts the backup. Only if there is no backup \
        yet, `openssl rand -hex 32` generates one";
    backup_at(location, key_file.ok_or_else(|| Refusal::new(message))?, &|name| std::env::var(name).ok())
        .map_err(Refusal::new)
}

/// Parses the value of `--time` into milliseconds since 1970.
pub(crate) fn past_time(text: &str) -> Result<u64, String> {
    parse_time(text, SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64)
}

/// Parses an index, or a time as `--time` takes it.
pub(crate) fn past_point(text: &str) -> Result<BackupPoint, String> {
    match text.parse() {
        Ok(index) => Ok(BackupPoint::Index(Index(index))),
        Err(_) => past_time(text).map(BackupPoint::Time).map_err(|why| format!("{why}. A plain number is an index")),
    }
}

/// Returns the point that `--time` or `--index` names.
pub(crate) fn point_of(time_ms: Option<u64>, index: Option<u64>) -> BackupPoint {
    let by_index = index.map(|index| BackupPoint::Index(Index(index)));
    time_ms.map(BackupPoint::Time).or(by_index).unwrap_or(BackupPoint::Latest)
}
