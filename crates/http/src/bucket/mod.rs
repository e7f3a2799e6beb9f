//! Buckets for the [continuous backup](conflux::keep) that speak the protocol of S3. This needs the feature `s3`.

mod connection;
mod refusal;
mod s3;
mod settings;
#[cfg(test)]
mod tests;
mod xml;

use std::path::Path;

use conflux::keep::{ContinuousBackup, DirectoryBucket, Keys};

pub use self::s3::S3Bucket;
#[doc(hidden)]
pub use self::xml::fuzz_answer;

/// Describes the continuous backup at `location`, which is `s3://BUCKET/PREFIX` or a directory. `variable` returns the value of an
/// environment variable. Makes no request.
///
/// # Errors
/// Fails if the location, the key file or the [variables for S3](S3Bucket::from_env) are invalid.
pub fn backup_at(
    location: &str,
    key_file: &Path,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<ContinuousBackup, String> {
    let keys = Keys::load(key_file)?;
    match location.split_once("://") {
        None if location.trim().is_empty() => {
            Err("the location is empty: pass s3://BUCKET/PREFIX or a directory".into())
        }
        None if !location.starts_with("s3:") => Ok(ContinuousBackup::new(DirectoryBucket::new(location), keys)),
        _ => Ok(ContinuousBackup::new(S3Bucket::new(location, variable)?, keys)),
    }
}
