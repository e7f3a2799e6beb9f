//! The continuous backup: an encrypted stream in a bucket, from which any past state can be restored.
//!
//! The stream consists of *bases*, which are whole backups, and of the batches that were committed after them. The leader
//! uploads it in the background, so no call waits for the bucket. This needs the feature `keep`.
//!
//! ```no_run
//! # use conflux::keep::{ContinuousBackup, DirectoryBucket, Keys};
//! # use conflux::{Container, FileDisk, MemoryChannel, Node, Recovery};
//! # async fn f<C: Container + Clone>(container: C) -> Result<(), Box<dyn std::error::Error>> {
//! let backup = ContinuousBackup::new(DirectoryBucket::new("/mnt/backups/shop"), Keys::load("keep.key")?);
//! let builder = Node::builder(container.clone(), "a").cluster_size(1).channel(MemoryChannel::new());
//! let node = builder.disk(FileDisk::new("data")).keep(backup.clone()).open().await?;
//! node.close().await;
//!
//! // On another machine, after the first one is lost:
//! let scratch = FileDisk::new("scratch");
//! let past = backup.read(container.clone().into(), None, &scratch, &mut |_, _| {})?;
//! Recovery::new(container, "a").restore_past(&FileDisk::new("data"), &past)?;
//! # Ok(()) }
//! ```

mod bucket;
#[cfg(feature = "keep")]
mod cipher;
#[cfg(not(feature = "keep"))]
#[path = "cipher_missing.rs"]
mod cipher;
pub(crate) mod doubt;
mod error;
mod keys;
pub(crate) mod names;
pub(crate) mod objects;
mod replay;
pub(crate) mod stream;
mod verify;
pub(crate) mod walk;

pub use self::bucket::{Bucket, BucketError, DirectoryBucket, OBJECT_BYTES_MAX};
pub use self::error::{KeepError, RebuildError, format_time, parse_time};
pub use self::keys::Keys;
#[doc(hidden)]
pub use self::objects::fuzz_objects;
pub use self::replay::PastState;
pub use self::stream::ContinuousBackup;
pub use self::verify::Verified;
pub use self::walk::{BackupPoint, Progress};
