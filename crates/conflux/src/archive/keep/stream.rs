//! The location, keys and settings of a continuous backup.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::archive::keep::bucket::{Bucket, BucketError};
use crate::archive::keep::error::KeepError;
use crate::archive::keep::keys::Keys;
use crate::archive::keep::names::{BASES, BATCHES, Base, Batches, ORDER, PARTS, SERIES_FOLDER, Series};
use crate::archive::keep::{cipher, objects};
use crate::base::clock::WallClock;
use crate::base::options::BadOption;
use crate::disk::history::segment::BatchKey;

const EVERY_MIN: Duration = Duration::from_millis(100);
const EVERY_MAX: Duration = Duration::from_secs(3600);
const PERIOD_MIN: Duration = Duration::from_secs(10);

/// The number of empty objects whose list shows that the bucket sorts by name.
const PROBES: usize = 8;

/// A continuous backup. Give it to [`NodeBuilder::keep`](crate::NodeBuilder::keep), or [read](Self::read) a state from it.
#[derive(Clone)]
pub struct ContinuousBackup {
    pub(crate) bucket: Arc<dyn Bucket>,
    pub(crate) keys: Keys,
    pub(crate) every: Duration,
    pub(crate) period: Duration,
    /// The size of a part of a base, and the approximate limit of an object with batches. The other limits are multiples of it.
    pub(crate) part_bytes: usize,
    /// The clock with which a reader compares the times in the backup.
    pub(crate) reader_clock: WallClock,
}

impl fmt::Debug for ContinuousBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ContinuousBackup").field("location", &self.location()).finish_non_exhaustive()
    }
}

impl ContinuousBackup {
    /// Describes the backup in `bucket`. Makes no request.
    pub fn new(bucket: impl Bucket, keys: Keys) -> ContinuousBackup {
        let every = Duration::from_secs(1);
        let period = Duration::from_secs(14 * 86_400);
        ContinuousBackup {
            bucket: Arc::new(bucket),
            keys,
            every,
            period,
            part_bytes: 16 << 20,
            reader_clock: WallClock::system(),
        }
    }

    /// Sets how often the leader uploads the newly committed batches. Defaults to 1 s, and may be 100 ms to one hour.
    #[must_use]
    pub fn every(self, every: Duration) -> ContinuousBackup {
        ContinuousBackup { every, ..self }
    }

    /// Sets how long a past state can be restored. Defaults to 14 days, and must be at least 10 s.
    #[must_use]
    pub fn keep_for(self, period: Duration) -> ContinuousBackup {
        ContinuousBackup { period, ..self }
    }

    /// Scales down the objects, and with them the queue and the distance between bases. For tests.
    #[doc(hidden)]
    #[must_use]
    pub fn part_bytes(self, part_bytes: usize) -> ContinuousBackup {
        ContinuousBackup { part_bytes, ..self }
    }

    /// Replaces the system's clock for reading. `now_ms` returns milliseconds since 1970. For tests.
    #[doc(hidden)]
    #[must_use]
    pub fn reader_clock(self, now_ms: impl Fn() -> u64 + Send + Sync + 'static) -> ContinuousBackup {
        ContinuousBackup { reader_clock: WallClock::of(now_ms), ..self }
    }

    /// Returns the bucket's address.
    #[must_use]
    pub fn location(&self) -> String {
        self.bucket.location()
    }

    /// Returns the earliest time that can be restored, in milliseconds since 1970, or `None` if there is no backup yet. Blocks.
    ///
    /// # Errors
    /// Fails if the bucket cannot be listed.
    pub fn earliest_ms(&self) -> Result<Option<u64>, BucketError> {
        Ok(self.bases()?.iter().map(|base| base.place.time_ms).min())
    }

    /// Returns the size of the batches that a node holds for the bucket: 128 MiB.
    pub(crate) fn queue_bytes_max(&self) -> usize {
        8 * self.part_bytes
    }

    pub(crate) fn check(&self) -> Result<(), BadOption> {
        if let Some(why) = cipher::MISSING {
            return Err(BadOption::new("keep", self.location(), why));
        }
        if !(EVERY_MIN..=EVERY_MAX).contains(&self.every) {
            return Err(BadOption::time("keep_every", self.every, "it must be 100 ms to one hour"));
        }
        if self.period < PERIOD_MIN {
            return Err(BadOption::time("keep_for", self.period, "it must be at least 10 s"));
        }
        Ok(())
    }

    // The following methods block.

    /// Seals and stores an object. Returns its size.
    pub(crate) fn put(&self, name: &str, content: &[u8]) -> Result<usize, BucketError> {
        let object = objects::seal(&self.keys, name, content);
        self.bucket.put(name, &object).map(|()| object.len())
    }

    pub(crate) fn get(&self, name: &str) -> Result<Vec<u8>, KeepError> {
        objects::open(&self.keys, name, self.bucket.get(name)?)
    }

    /// Passes the names in `folder` that follow `after` to `visit`, until that returns `false`.
    pub(crate) fn scan(&self, folder: &str, after: String, visit: impl FnMut(&str) -> bool) -> Result<(), BucketError> {
        visit_pages(|after| self.bucket.list(folder, after), after, visit)
    }

    /// Like [`scan`](Self::scan), for the [hidden](Bucket::list_hidden) names.
    pub(crate) fn scan_hidden(
        &self,
        folder: &str,
        after: String,
        until: Option<&str>,
        visit: impl FnMut(&str) -> bool,
    ) -> Result<(), BucketError> {
        visit_pages(|after| self.bucket.list_hidden(folder, after, until), after, visit)
    }

    fn list_all<T>(&self, folder: &str, parse: fn(&str) -> Option<T>) -> Result<Vec<T>, BucketError> {
        let mut found = Vec::new();
        self.scan(folder, String::new(), |name| {
            found.extend(parse(name));
            true
        })?;
        Ok(found)
    }

    /// Returns the number of probes. Fails if their list is unsorted, which a list that starts after a name might not show.
    pub(crate) fn check_order(&self) -> Result<usize, BucketError> {
        Ok(self.list_all(ORDER, |_| Some(()))?.len())
    }

    /// Tests the bucket's lists, and records that a series begins.
    pub(crate) fn begin(&self, series: Series) -> Result<(), BucketError> {
        if self.check_order()? < PROBES {
            (0..PROBES).rev().try_for_each(|digit| self.bucket.put(&format!("{ORDER}/{digit}"), &[]))?;
            if self.check_order()? < PROBES {
                return Err(BucketError("it does not list the objects that were just uploaded".into()));
            }
        }
        self.bucket.put(&series.name(), &[])
    }

    /// Returns whether all parts of a base are listed.
    pub(crate) fn has_parts(&self, base: &Base) -> Result<bool, BucketError> {
        let mut count = 0;
        self.scan(PARTS, base.before_parts(), |name| {
            let next = base.part(count);
            count += u64::from(name == next);
            count < base.parts && name <= next.as_str()
        })?;
        Ok(count == base.parts)
    }

    /// Lists the complete bases, oldest first.
    pub(crate) fn bases(&self) -> Result<Vec<Base>, BucketError> {
        self.list_all(BASES, Base::parse)
    }

    /// Lists the series that have ever begun a base.
    pub(crate) fn series(&self) -> Result<Vec<Series>, BucketError> {
        self.list_all(SERIES_FOLDER, Series::parse)
    }

    /// Lists the objects of a series that have batches after `position`. With `until`, the list ends with the first one that
    /// starts there or later.
    pub(crate) fn batches_after(
        &self,
        series: Series,
        position: BatchKey,
        until: Option<BatchKey>,
    ) -> Result<Vec<Batches>, BucketError> {
        let mut found = Vec::new();
        self.scan(BATCHES, series.after(BATCHES, position), |name| {
            let Some(batches) = Batches::parse(name) else { return true };
            found.extend((batches.series == series).then_some(batches));
            batches.series == series && until.is_none_or(|until| batches.from < until)
        })?;
        Ok(found)
    }
}

/// Passes the names that follow `after` to `visit`, until that returns `false`. `list` returns the page after a name.
fn visit_pages(
    list: impl Fn(&str) -> Result<Vec<String>, BucketError>,
    mut after: String,
    mut visit: impl FnMut(&str) -> bool,
) -> Result<(), BucketError> {
    loop {
        let names = list(&after)?;
        if names.is_empty() {
            return Ok(());
        }
        for name in names {
            // An unsorted list would make a restore end early, and pruning delete the wrong objects.
            if name <= after {
                return Err(BucketError("it does not list its objects in the order of their names".into()));
            }
            if !visit(&name) {
                return Ok(());
            }
            after = name;
        }
    }
}
