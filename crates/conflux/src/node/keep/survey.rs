//! Finds out what the bucket has, and whether this cluster may write there.

use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use tokio::time::sleep;

use super::error::{UploadError, UploadStep, WriteRefusal};
use super::term::UploadTerm;
use super::uploader::Uploader;
use crate::archive::keep::names::{self, Base, Series};
use crate::archive::keep::{BucketError, ContinuousBackup, KeepError, objects};
use crate::disk::history::segment::Lineage;

/// A restored cluster takes over a backup only once that has not grown for this long, plus one interval between uploads. A
/// cluster that only waits for a timer uploads every 10 s.
const QUIET_TIME: Duration = Duration::from_secs(12);

/// The restored cluster watches for at least this long, plus one interval, because the other cluster's clock may be slow.
const WATCH_TIME_MIN: Duration = Duration::from_millis(500);

/// A longer interval between uploads counts as this one, because nothing is uploaded during the watch.
const WATCHED_INTERVAL_MAX: Duration = Duration::from_secs(30);

/// The contents of the bucket, as last listed.
pub(super) struct Survey {
    pub(super) bases: Vec<Base>,
    /// The series that this cluster writes.
    pub(super) series: Series,
    /// The time of the last purge when the bases were listed.
    pub(super) purged_before: u64,
    /// The last base, if it belongs to this cluster and all its parts are listed.
    pub(super) whole_base: Option<Base>,
    /// Whether that base was sealed with the key that seals new objects.
    pub(super) has_current_key: bool,
}

impl Survey {
    /// Returns the last base, if it belongs to this cluster.
    pub(super) fn own_base(&self) -> Option<Base> {
        self.bases.last().copied().filter(|base| base.series == self.series)
    }
}

/// The reason why there is no survey.
#[derive(Debug, thiserror::Error)]
pub(super) enum SurveyError {
    /// A step has failed.
    #[error(transparent)]
    Failed(#[from] UploadError),
    /// This cluster must not write to the bucket.
    #[error(transparent)]
    Refused(#[from] WriteRefusal),
}

/// The right of this cluster to replace the backup of its original, or of a copy.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum LocationClaim {
    /// A restored cluster may replace a backup that no longer grows.
    #[default]
    IfQuiet,
    /// The backup grew while a leader of this cluster watched it. A later pause proves nothing.
    Lost,
    /// An operator has ordered this cluster to take the location.
    Ordered,
}

/// Lists the bases, and makes the term continue after the last uploaded batch.
pub(super) async fn survey(term: &UploadTerm<'_>, claim: &mut LocationClaim) -> Result<Survey, SurveyError> {
    let uploader = term.uploader;
    let Uploader { node, backup, .. } = uploader;
    uploader.catch_up().await?;
    let news = node.published.news_now();
    let lineage = Lineage { cluster: node.cluster(), generation: news.generation };
    check_release(uploader, lineage.generation)?;

    let list = |backup: &ContinuousBackup| {
        let bases = backup.bases()?;
        let marker = bases.last().map(|last| backup.bucket.get(&last.name())).transpose()?;
        Ok::<_, BucketError>((bases, marker.flatten()))
    };
    let (bases, marker) = uploader.request(UploadStep::ListBases, list).await?;
    let last = bases.last().copied();
    let marker_error = last.and_then(|last| objects::open(&backup.keys, &last.name(), marker.clone()).err());
    let own = last.filter(|last| last.series.lineage() == lineage);
    let foreign = last.filter(|_| own.is_none());
    if let Some(foreign) = foreign {
        check_succession(uploader, lineage, foreign, marker_error, claim).await?;
    } else if let Some(error @ KeepError::Key(_)) = marker_error {
        tracing::warn!("{error}. Unless you have replaced that key, give all nodes the same key file");
    }

    let number = foreign.map_or(1, |last| last.series.number + 1);
    let begun = term.series().filter(|series| series.number >= number);
    let Lineage { cluster, generation } = lineage;
    let series = own.map(|last| last.series).or(begun).unwrap_or(Series { number, cluster, generation });
    if term.series() != Some(series) && !term.resume(series, own).await? {
        return Err(WriteRefusal::BucketIsAhead.into());
    }
    let is_whole = match own {
        Some(base) => uploader.request(UploadStep::ListParts, move |backup| backup.has_parts(&base)).await?,
        None => false,
    };
    if own.is_some() {
        *claim = LocationClaim::IfQuiet;
    }
    Ok(Survey {
        bases,
        series,
        purged_before: news.purged_before,
        whole_base: own.filter(|_| is_whole),
        has_current_key: marker.is_some_and(|marker| objects::has_first_key(&backup.keys, &marker)),
    })
}

fn check_release(uploader: &Uploader, generation: u64) -> Result<(), WriteRefusal> {
    let is_released = generation == 0 || uploader.node.options.settings.release_effects() == Some(generation);
    if is_released || bugs::is(Bug::CopyUploads) {
        return Ok(());
    }
    Err(WriteRefusal::NotReleased { generation })
}

/// Checks that this cluster may begin a series after `last`, which is the base of another cluster.
async fn check_succession(
    uploader: &Uploader,
    lineage: Lineage,
    last: Base,
    marker_error: Option<KeepError>,
    claim: &mut LocationClaim,
) -> Result<(), SurveyError> {
    let other = last.series.cluster;

    // The bases of this cluster may have been deleted by its successor.
    let is_earlier = |series: &Series| series.lineage() == lineage && series.number <= last.series.number;
    let all_series = uploader.request(UploadStep::ListSeries, ContinuousBackup::series).await?;
    let own_position = all_series.iter().position(is_earlier);
    let is_replaced = own_position.is_some();
    if let Some(own_position) = own_position.filter(|_| *claim != LocationClaim::Ordered) {
        let is_other_older = all_series[..own_position].iter().any(|it| it.lineage() == last.series.lineage());
        let refusal =
            if is_other_older { WriteRefusal::TakenBack { other } } else { WriteRefusal::TakenOver { other } };
        return Err(refusal.into());
    }
    if !is_replaced && lineage.generation == 0 {
        return Err(WriteRefusal::OtherCluster { other }.into());
    }
    if let Some(error) = marker_error.filter(|_| !is_replaced) {
        return Err(WriteRefusal::OtherApplication(Box::new(error)).into());
    }
    if *claim == LocationClaim::IfQuiet && is_lost(uploader, lineage, last).await? {
        *claim = LocationClaim::Lost;
    }
    if *claim == LocationClaim::Lost {
        return Err(WriteRefusal::StillWriting { other }.into());
    }
    Ok(())
}

/// Returns whether the cluster of `last` has been seen writing. The bucket has a record of that, which outlasts a restart.
async fn is_lost(uploader: &Uploader, lineage: Lineage, last: Base) -> Result<bool, UploadError> {
    let was_refused = move |backup: &ContinuousBackup| backup.bucket.get(&names::refusal(lineage));
    if uploader.request(UploadStep::CheckForCopy, was_refused).await?.is_some() {
        return Ok(true);
    }
    let has_grown = grows(uploader, last).await?;
    if has_grown {
        let record = move |backup: &ContinuousBackup| backup.bucket.put(&names::refusal(lineage), &[]);
        if let Err(why) = uploader.request(UploadStep::RecordCopy, record).await {
            tracing::warn!("the bucket has no record that this cluster is a copy: {why}");
        }
    }
    Ok(has_grown)
}

/// Watches the series of the bucket's last base. Returns whether its cluster uploads anything meanwhile.
async fn grows(uploader: &Uploader, last: Base) -> Result<bool, UploadError> {
    let list = move |backup: &ContinuousBackup| backup.batches_after(last.series, last.place.key, None);
    let objects = uploader.request(UploadStep::CheckForCopy, list).await?;
    let end = objects.last().map_or(last.place.key, |object| object.to);
    let written_ms = objects.last().map_or(0, |object| object.first_time_ms).max(last.place.time_ms);
    let age = Duration::from_millis(uploader.node.clock.now_ms().saturating_sub(written_ms));
    let interval = uploader.backup.every.min(WATCHED_INTERVAL_MAX);
    sleep(QUIET_TIME.saturating_sub(age).max(WATCH_TIME_MIN) + interval).await;

    let has_grown = move |backup: &ContinuousBackup| {
        let has_batches = !backup.batches_after(last.series, end, Some(end))?.is_empty();
        Ok::<_, BucketError>(has_batches || backup.bases()?.last() != Some(&last))
    };
    uploader.request(UploadStep::CheckForCopy, has_grown).await
}
