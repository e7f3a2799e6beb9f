//! The uploads of one term: the batches as they are committed, and a base on request.
//!
//! Leaders need no lock. Each uploads only committed batches, so their objects may overlap but never conflict. A base starts at
//! a batch of its leader's own term, so no two leaders write the same one.

use std::io::Read;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use futures_util::future::join;
use tokio::time::{Instant, sleep, sleep_until};

use super::error::{UploadError, UploadStep};
use super::report::UploadTask;
use super::uploader::{POLL, Uploader};
use crate::archive::backup::BackupReader;
use crate::archive::keep::names::{self, Base, Batches, Series};
use crate::archive::keep::{ContinuousBackup, objects};
use crate::base::process;
use crate::disk::history::segment::BatchKey;
use crate::node::mailbox::marks::Mark;

/// The longest pause before batches are sent again.
const SEND_PAUSE_MAX: Duration = Duration::from_secs(5);

/// The number of attempts for each object of a base, before the base is given up.
const ATTEMPTS: u32 = 3;

/// Each object weighs `1 / OBJECTS_PER_PART` of a part more than its content, for the request that a restore needs.
const OBJECTS_PER_PART: u64 = 256;

/// How far the uploads of a term have come.
#[derive(Default)]
struct UploadCursor {
    /// `None` until the bucket has been listed, and while this cluster must not write to it.
    series: Option<Series>,
    /// The position up to which batches are uploaded. `None` from a gap until the next base begins.
    sent: Option<BatchKey>,
    /// The position of the latest base. An object ends there, so that a purge can delete all earlier batches.
    cut: Option<BatchKey>,
    /// The weight of the objects since the last base.
    weight: u64,
}

/// The uploads of one term as the leader.
pub(super) struct UploadTerm<'a> {
    pub(super) uploader: &'a Uploader,
    number: u64,
    cursor: Mutex<UploadCursor>,
}

impl<'a> UploadTerm<'a> {
    pub(super) fn new(uploader: &'a Uploader, number: u64) -> UploadTerm<'a> {
        UploadTerm { uploader, number, cursor: Mutex::default() }
    }

    fn cursor(&self) -> MutexGuard<'_, UploadCursor> {
        self.cursor.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the series to which batches are uploaded.
    pub(super) fn series(&self) -> Option<Series> {
        self.cursor().series
    }

    /// Returns the position up to which batches are uploaded, unless the next ones are lost.
    pub(super) fn sent(&self) -> Option<BatchKey> {
        self.cursor().sent
    }

    /// Returns the weight of the objects since the last base.
    pub(super) fn weight(&self) -> u64 {
        self.cursor().weight
    }

    /// Stops the uploads until the next [`resume`](Self::resume).
    pub(super) fn stop(&self) {
        *self.cursor() = UploadCursor::default();
    }

    /// Uploads the batches until it is dropped.
    pub(super) async fn run(&self) {
        let Uploader { backup, unsent, report, hurry, .. } = self.uploader;
        let watch = async {
            loop {
                report.update_notice();
                // A long interval between uploads must not overflow the queue.
                if unsent.bytes() >= backup.part_bytes && !report.is_failing(UploadTask::Batches) {
                    hurry.notify_one();
                }
                sleep(POLL).await;
            }
        };
        join(self.keep_sending(), watch).await;
    }

    async fn keep_sending(&self) {
        let Uploader { backup, report, hurry, .. } = self.uploader;
        let mut pause = POLL;
        loop {
            let next = Instant::now() + backup.every;
            let error = self.send_all().await.err();
            report.set_failure(UploadTask::Batches, error.clone());
            pause = if error.is_some() { (2 * pause).min(SEND_PAUSE_MAX) } else { POLL };
            tokio::select! {
                biased;
                () = sleep_until(if error.is_some() { Instant::now() + pause } else { next }) => {}
                () = hurry.notified() => sleep(POLL / 10).await,
            }
        }
    }

    /// Returns the position after which the queue continues the bucket. Records a gap if it no longer does.
    fn check_gap(&self, cursor: &mut UploadCursor) -> Option<BatchKey> {
        let Uploader { unsent, report, .. } = self.uploader;
        let waiting_since = unsent.waiting_since();
        cursor.sent.take_if(|sent| !unsent.continue_after(*sent));
        if cursor.sent.is_none() {
            report.facts().gap_since.get_or_insert(waiting_since.unwrap_or_else(Instant::now));
        }
        cursor.sent
    }

    /// Uploads the batches that wait, except those of later terms.
    pub(super) async fn send_all(&self) -> Result<(), UploadError> {
        let Uploader { backup, unsent, .. } = self.uploader;
        loop {
            let (object, run) = {
                let cursor = &mut *self.cursor();
                let Some(series) = cursor.series else { return Ok(()) };
                let Some(from) = self.check_gap(cursor) else { return Ok(()) };
                let cut = cursor.cut.filter(|cut| *cut > from);
                let is_wanted = |to: BatchKey| to.term <= self.number && cut.is_none_or(|cut| to <= cut);
                let Some(run) = unsent.run(from, is_wanted, backup.part_bytes) else { return Ok(()) };
                (Batches { series, from, to: run.to, first_time_ms: run.first_time_ms }, run)
            };
            let bytes: u64 = run.batches.iter().map(|batch| batch.len() as u64).sum();
            let put = move |backup: &ContinuousBackup| backup.put(&object.name(), &objects::join_batches(&run.batches));
            self.uploader.report.count_upload(self.uploader.request(UploadStep::UploadBatches, put).await?);
            let cursor = &mut *self.cursor();
            if cursor.sent == Some(object.from) {
                cursor.sent = Some(object.to);
                cursor.weight += bytes + backup.part_bytes as u64 / OBJECTS_PER_PART;
                self.check_gap(cursor);
            }
            if !run.is_cut {
                return Ok(());
            }
        }
    }

    /// Continues after the last batch that follows `base`. Returns `false` if the bucket is ahead of the cluster.
    pub(super) async fn resume(&self, series: Series, base: Option<Base>) -> Result<bool, UploadError> {
        let mut cursor = UploadCursor { series: Some(series), ..UploadCursor::default() };
        if let Some(start) = base.map(|base| base.place.key) {
            let list = move |backup: &ContinuousBackup| backup.batches_after(series, start, None);
            let objects = self.uploader.request(UploadStep::ListBatches, list).await?;
            // Afterwards this node has every batch that any leader can have uploaded before the list.
            self.uploader.catch_up().await?;
            if objects.last().map_or(start, |last| last.to) > self.uploader.unsent.head() {
                return Ok(false);
            }
            cursor.sent = Some(names::chain(start, &objects).last().map_or(start, |last| last.to));
            cursor.weight = objects.len() as u64 * self.uploader.backup.part_bytes as u64 / OBJECTS_PER_PART;
        }
        self.uploader.report.facts().gap_since = None;
        self.check_gap(&mut cursor);
        *self.cursor() = cursor;
        self.uploader.hurry.notify_one();
        Ok(true)
    }

    /// Uploads the present state. `is_first` says that the series has no base yet.
    pub(super) async fn take_base(&self, series: Series, is_first: bool) -> Result<(), UploadError> {
        let Uploader { node, mailbox, backup, report, hurry, .. } = self.uploader;
        if is_first {
            self.uploader.request(UploadStep::BeginSeries, move |backup| backup.begin(series)).await?;
        }
        let is_marked = mailbox.commit_mark(self.number, Mark::default(), node.options.deadline).await;
        let mut store = node.replica.freeze();
        let place = store.place();
        let purged_before = store.purged_before();
        if !is_marked || place.key.term != self.number {
            return Err(UploadError::NotCommitted);
        }
        let follows_gap = {
            let cursor = &mut *self.cursor();
            self.check_gap(cursor);
            cursor.sent = cursor.sent.or(Some(place.key));
            cursor.cut = Some(place.key);
            cursor.weight = 0;
            report.facts().gap_since.is_some()
        };
        hurry.notify_one();
        let saved = process::off_task(move || {
            // The base then has nothing from before its time, so a purge can keep it.
            store.erase_outcomes();
            store.save()
        });
        let saved = saved.await.map_err(|error| UploadError::interrupted(UploadStep::SaveState, error))?;
        let saved = saved.map_err(UploadError::SaveState)?;
        let input = BackupReader::new(series.cluster, series.generation, place.index, saved);
        let base = Base { series, place, purged_before, parts: input.length.div_ceil(backup.part_bytes as u64) };
        if bugs::is(Bug::BaseCompleteEarly) {
            self.put(UploadStep::CompleteBase, base.name(), vec![follows_gap.into()]).await?;
        }
        let mut uploaded = Vec::new();
        let is_ready = async {
            self.put_parts(&base, input, &mut uploaded).await?;
            // Pruning may follow at once, so no earlier batch may be uploaded afterwards.
            self.wait_for_batches(place.key).await
        };
        if let Err(why) = is_ready.await {
            // Each attempt has other names, so a base that always fails would fill the bucket.
            let _ = self.uploader.request(UploadStep::DeleteParts, move |backup| backup.bucket.delete(&uploaded)).await;
            return Err(why);
        }
        let is_before_gap = self.cursor().sent.is_none();
        self.put(UploadStep::CompleteBase, base.name(), vec![(follows_gap || is_before_gap).into()]).await?;
        if self.cursor().sent.is_some() {
            report.facts().gap_since = None;
        }
        Ok(())
    }

    /// Waits until the batches up to `position` are uploaded or lost. Fails if they keep failing, as they do in a full bucket.
    async fn wait_for_batches(&self, position: BatchKey) -> Result<(), UploadError> {
        // The cause of earlier failures may be gone, so only a new attempt counts.
        let begun = Instant::now();
        self.uploader.hurry.notify_one();
        while self.sent().is_some_and(|sent| sent < position) {
            if let Some(failing) = self.uploader.report.lasting_failure(UploadTask::Batches).filter(|it| it.at > begun)
            {
                return Err(failing.why);
            }
            sleep(POLL / 10).await;
        }
        Ok(())
    }

    /// Uploads the parts of a base, and adds their names to `uploaded`.
    async fn put_parts(
        &self,
        base: &Base,
        mut input: BackupReader,
        uploaded: &mut Vec<String>,
    ) -> Result<(), UploadError> {
        let length = self.uploader.backup.part_bytes as u64;
        for number in 0..base.parts {
            let read = process::off_task(move || {
                let mut part = Vec::with_capacity(length.min(input.length) as usize);
                input.by_ref().take(length).read_to_end(&mut part).map(|_| (input, part))
            });
            let part;
            let read = read.await.map_err(|error| UploadError::interrupted(UploadStep::ReadRooms, error))?;
            (input, part) = read.map_err(|error| UploadError::ReadRooms(Arc::new(error)))?;
            self.put(UploadStep::UploadPart, base.part(number), part).await?;
            uploaded.push(base.part(number));
        }
        Ok(())
    }

    /// Uploads an object of a base.
    async fn put(&self, step: UploadStep, name: String, content: Vec<u8>) -> Result<(), UploadError> {
        let content = bytes::Bytes::from(content);
        let mut attempt = 1;
        loop {
            let name = name.clone();
            let content = content.clone();
            match self.uploader.request(step, move |backup| backup.put(&name, &content)).await {
                Err(_) if attempt < ATTEMPTS => sleep(POLL * attempt).await,
                result => return result.map(|bytes| self.uploader.report.count_upload(bytes)),
            }
            attempt += 1;
        }
    }
}
