//! Receipts, which answer the repeated calls of an outbox after their request ids have expired.
//!
//! An outbox is the list of calls that a browser stores until it has their answers, which can take days. Its receipt has no
//! data of the user, so a purge keeps it. Receipts never expire. They displace each other within their bucket, and the
//! [key](crate::ids::outbox_key) of an outbox confines each user to one bucket.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::base::bugs::{self, Bug};
use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::digest::Digest;
use crate::base::ids::{BUCKET_BITS, PageCall};
use crate::log::batch::{elapsed, put_elapsed};

/// The number of receipts that a bucket keeps from one batch to the next.
const BUCKET_RECEIPTS_MAX: usize = 64;

/// All that a receipt keeps of a call's outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mark {
    /// The number was skipped, or the receipt is newer than the call, or too many calls have followed it.
    NotKnown,
    Done,
    NoEffect,
}

/// The marks of the last [`PageCall::WINDOW`] calls of an outbox. Bit `n` is for the call `n` places before the last.
#[derive(Clone, Copy, Debug, Default)]
struct Marks {
    done: u16,
    no_effect: u16,
}

const _: () = assert!(u16::BITS as u64 == PageCall::WINDOW);

#[derive(Clone, Copy, Debug)]
struct Receipt {
    outbox: u128,
    last: u64,
    /// The elapsed time at which the call `last` was decided.
    decided: Duration,
    marks: Marks,
}

impl Receipt {
    /// Returns the mark of a call, or `None` if its number is above the last.
    fn mark(&self, number: u64) -> Option<Mark> {
        let bit = shifted(1, self.last.checked_sub(number)?);
        Some(if self.marks.done & bit != 0 {
            Mark::Done
        } else if self.marks.no_effect & bit != 0 || bugs::is(Bug::UnknownReadAsNoEffect) {
            Mark::NoEffect
        } else {
            Mark::NotKnown
        })
    }
}

/// Moves bits towards older calls, and drops those that leave the window.
fn shifted(bits: u16, places: u64) -> u16 {
    if places < PageCall::WINDOW { bits << places } else { 0 }
}

#[derive(Clone, Debug, Default)]
struct Bucket {
    /// The receipt that has been idle longest is first.
    receipts: Vec<Receipt>,
    /// The time of the last call of the newest receipt that was displaced.
    forgotten: Duration,
}

/// The receipts of all outboxes. A copy shares the buckets that do not change.
#[derive(Clone, Debug, Default)]
pub(crate) struct Receipts {
    buckets: BTreeMap<u16, Arc<Bucket>>,
    /// The buckets that have grown since the last call of [`shrink`](Self::shrink).
    grown: Vec<u16>,
}

fn bucket_of(outbox: u128) -> u16 {
    (outbox >> (u128::BITS - BUCKET_BITS)) as u16
}

impl Receipts {
    pub(crate) fn is_empty(&self) -> bool {
        self.buckets.is_empty()
    }

    fn receipt(&self, outbox: u128) -> Option<&Receipt> {
        let bucket = self.buckets.get(&bucket_of(outbox))?;
        bucket.receipts.iter().rfind(|receipt| receipt.outbox == outbox)
    }

    /// Returns the number of an outbox's last decided call.
    pub(crate) fn last(&self, outbox: u128) -> Option<u64> {
        Some(self.receipt(outbox)?.last)
    }

    /// Returns the mark of a call, or `None` unless the outbox has a receipt that reaches its number.
    pub(crate) fn mark(&self, outbox: u128, number: u64) -> Option<Mark> {
        self.receipt(outbox)?.mark(number)
    }

    /// Returns the elapsed time up to which a call of this outbox may have been decided without a trace here.
    pub(crate) fn forgotten(&self, outbox: u128) -> Duration {
        match self.buckets.get(&bucket_of(outbox)) {
            Some(bucket) if self.receipt(outbox).is_none() => bucket.forgotten,
            _ => Duration::ZERO,
        }
    }

    /// Records a call whose number is above the last.
    pub(crate) fn record(&mut self, outbox: u128, number: u64, mark: Mark, now: Duration) {
        let bucket = Arc::make_mut(self.buckets.entry(bucket_of(outbox)).or_default());
        let mut marks = Marks::default();
        if let Some(position) = bucket.receipts.iter().rposition(|receipt| receipt.outbox == outbox) {
            let earlier = bucket.receipts.remove(position);
            assert!(earlier.last < number, "a number that a receipt reaches is decided only as a repeat");
            marks.done = shifted(earlier.marks.done, number - earlier.last);
            marks.no_effect = shifted(earlier.marks.no_effect, number - earlier.last);
        } else {
            // Doubling the capacity of a full bucket would double the size of the table.
            bucket.receipts.reserve_exact(1);
            self.grown.push(bucket_of(outbox));
        }
        marks.done |= u16::from(mark == Mark::Done);
        marks.no_effect |= u16::from(mark == Mark::NoEffect);
        bucket.receipts.push(Receipt { outbox, last: number, decided: now, marks });
        if bugs::is(Bug::BucketShrinksInBatch) {
            self.shrink();
        }
    }

    /// Drops the receipts that exceed their buckets. Call this only between batches: the leader marks a call as a repeat by the
    /// receipts from before its batch, and an earlier call of that batch must not displace the one that it has seen.
    pub(crate) fn shrink(&mut self) {
        let receipts_max = bugs::bucket_size().unwrap_or(BUCKET_RECEIPTS_MAX);
        for number in self.grown.drain(..) {
            let bucket = Arc::make_mut(self.buckets.get_mut(&number).expect("a bucket is never removed"));
            let excess = bucket.receipts.len().saturating_sub(receipts_max);
            let newest = bucket.receipts.drain(..excess).next_back();
            if let Some(newest) = newest.filter(|_| !bugs::is(Bug::DisplacementLeavesNoTrace)) {
                bucket.forgotten = bucket.forgotten.max(newest.decided);
            }
            bucket.receipts.shrink_to(receipts_max + 1);
        }
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_varint(self.buckets.len() as u64);
        for bucket in self.buckets.values() {
            put_elapsed(bytes, bucket.forgotten);
            bytes.put_varint(bucket.receipts.len() as u64);
            for Receipt { outbox, last, decided, marks } in &bucket.receipts {
                bytes.put_digest(Digest(*outbox));
                bytes.put_varint(*last);
                put_elapsed(bytes, *decided);
                bytes.put_u32(u32::from(marks.done) << 16 | u32::from(marks.no_effect));
            }
        }
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Receipts, CodecError> {
        let mut buckets = BTreeMap::new();
        for _ in 0..reader.count("the buckets of receipts", 8)? {
            let forgotten = elapsed(reader)?;
            let count = reader.count("the receipts of a bucket", 16)?;
            if !(1..=BUCKET_RECEIPTS_MAX).contains(&count) {
                return Err(CodecError::invalid("the number of receipts in a bucket", count));
            }
            let receipts = (0..count).map(|_| decode_receipt(reader)).collect::<Result<Vec<_>, _>>()?;
            let number = bucket_of(receipts[0].outbox);
            let is_misplaced = |(position, receipt): (usize, &Receipt)| {
                bucket_of(receipt.outbox) != number || receipts[..position].iter().any(|it| it.outbox == receipt.outbox)
            };
            if buckets.contains_key(&number) || receipts.iter().enumerate().any(is_misplaced) {
                return Err(CodecError::invalid("the receipts of the bucket", number));
            }
            buckets.insert(number, Arc::new(Bucket { receipts, forgotten }));
        }
        Ok(Receipts { buckets, grown: Vec::new() })
    }
}

fn decode_receipt(reader: &mut Reader<'_>) -> Result<Receipt, CodecError> {
    let Digest(outbox) = reader.digest("the key of an outbox")?;
    let last = reader.varint("the last number of an outbox")?;
    let decided = elapsed(reader)?;
    let bits = reader.u32("the marks of a receipt")?;
    Ok(Receipt { outbox, last, decided, marks: Marks { done: (bits >> 16) as u16, no_effect: bits as u16 } })
}
