//! Decides whether the stamps of a backup show which batches precede a time.
//!
//! Between two batches, `time` advances at least as much as `elapsed`, and more if the cluster was down. Each stamp thus
//! bounds the true time of all other batches. A clock was wrong if a batch's own stamp violates those bounds.

use crate::disk::history::segment::HistoryPoint;

/// Stamps may violate their bounds by less than this many milliseconds.
const SLACK_MS: i128 = 10_000;

/// Clocks that agree never make the time stand still for this many milliseconds.
const STILL_MS: i128 = 5000;

/// The monotonic clocks may run faster than the true time by one part in this many.
const DRIFT_PARTS: i128 = 10_000;

fn elapsed_ms(point: HistoryPoint) -> i128 {
    i128::from(point.key.elapsed_ns / 1_000_000)
}

/// Returns the least true time that can have passed while `elapsed` advanced by `served_ms`.
fn at_least(served_ms: i128) -> i128 {
    served_ms - served_ms / DRIFT_PARTS
}

/// Returns the earliest true time of `point`, if the stamp of the `earlier` one is correct.
fn continued(earlier: HistoryPoint, point: HistoryPoint) -> i128 {
    i128::from(earlier.time_ms) + at_least(elapsed_ms(point) - elapsed_ms(earlier))
}

/// The stamp of a later batch. The name of an object gives only a range for the `elapsed` of its first batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct LaterStamp {
    pub(super) time_ms: u64,
    pub(super) elapsed_ns_min: u64,
    pub(super) elapsed_ns_max: u64,
}

impl From<HistoryPoint> for LaterStamp {
    fn from(point: HistoryPoint) -> LaterStamp {
        let elapsed_ns = point.key.elapsed_ns;
        LaterStamp { time_ms: point.time_ms, elapsed_ns_min: elapsed_ns, elapsed_ns_max: elapsed_ns }
    }
}

impl LaterStamp {
    /// Returns the least and the most time that the cluster has served between `point` and this stamp.
    fn served_since(self, point: HistoryPoint) -> (i128, i128) {
        let since = |elapsed_ns: u64| (i128::from(elapsed_ns / 1_000_000) - elapsed_ms(point)).max(0);
        (since(self.elapsed_ns_min), since(self.elapsed_ns_max))
    }
}

/// The reason to distrust the stamps around a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    /// A clock was behind. The batches after this point are stamped before the time, but may have followed it.
    Behind(HistoryPoint),
    /// A clock was ahead. The batches up to this `elapsed` may have preceded the time, whatever their stamps.
    Ahead { until_elapsed_ns: u64 },
}

/// Follows the stamps up to a time.
pub(crate) struct StampCheck {
    time_ms: i128,
    /// The last point that is stamped at or before the time.
    last: Option<HistoryPoint>,
    /// The point that gives the latest lower bound for the following ones.
    highest: HistoryPoint,
    /// The last point whose lower bound is not after the time.
    certain: HistoryPoint,
    /// The point before the last rise of `time - elapsed`.
    before_rise: Option<HistoryPoint>,
}

impl StampCheck {
    pub(crate) fn new(time_ms: u64) -> StampCheck {
        let start = HistoryPoint::default();
        StampCheck { time_ms: time_ms.into(), last: None, highest: start, certain: start, before_rise: None }
    }

    pub(super) fn last(&self) -> Option<HistoryPoint> {
        self.last
    }

    /// Takes in the next base or batch that counts as before the time.
    pub(crate) fn observe(&mut self, point: HistoryPoint) {
        // An operator has confirmed the time that follows a reset.
        let is_confirmed = self.last.is_none_or(|last| point.time_ms < last.time_ms);
        self.before_rise = if is_confirmed { None } else { self.rise_before(point) };
        if is_confirmed || i128::from(point.time_ms) >= continued(self.highest, point) {
            self.highest = point;
        }
        if is_confirmed || continued(self.highest, point) <= self.time_ms {
            self.certain = point;
        }
        self.last = Some(point);
    }

    /// Returns the point before the last rise, if `point` follows the observed ones.
    fn rise_before(&self, point: HistoryPoint) -> Option<HistoryPoint> {
        let last = self.last?;
        let rise_ms = i128::from(point.time_ms) - i128::from(last.time_ms) - (elapsed_ms(point) - elapsed_ms(last));
        if rise_ms >= SLACK_MS { Some(last) } else { self.before_rise }
    }

    /// Judges the cut between the observed points and `next`, which is the first batch that is stamped after the time. `later`
    /// has stamps from `next` on, and ends with the last batch of the backup. `now_ms` is the reader's clock.
    pub(super) fn doubt(&self, next: Option<HistoryPoint>, later: &[LaterStamp], now_ms: u64) -> Option<Doubt> {
        let last = self.last?;
        let now_ms = i128::from(now_ms);
        let upper_bound = |point: HistoryPoint| {
            let bounds = later.iter().map(|stamp| i128::from(stamp.time_ms) - at_least(stamp.served_since(point).0));
            let by_reader = now_ms - later.last().map_or(0, |end| at_least(end.served_since(point).0));
            bounds.fold(by_reader, i128::min)
        };

        let lower_bound = continued(self.highest, last);
        let has_fallen = lower_bound - i128::from(last.time_ms) >= SLACK_MS;
        if has_fallen && lower_bound > self.time_ms && upper_bound(last) > self.time_ms {
            return Some(Doubt::Behind(self.certain));
        }

        let next = next?;
        let end = *later.last()?;
        let is_still = |stamp: &LaterStamp| {
            stamp.time_ms == end.time_ms && end.served_since(next).0 - stamp.served_since(next).1 >= STILL_MS
        };
        let ends_wrong = later.iter().any(is_still) || i128::from(end.time_ms) - now_ms >= SLACK_MS;
        let rises_later = later
            .iter()
            .any(|stamp| i128::from(stamp.time_ms) - i128::from(next.time_ms) - stamp.served_since(next).1 >= SLACK_MS);
        let without_rise = self.rise_before(next).map(|before| continued(before, next));

        // If the backup ends with a wrong time, no later stamp is a bound, and the last rise may be all of the error.
        let upper = upper_bound(next);
        let suspected = if ends_wrong && !rises_later { without_rise.map_or(upper, |it| it.min(upper)) } else { upper };
        if suspected > self.time_ms || i128::from(next.time_ms) - suspected < SLACK_MS {
            return None;
        }
        let earliest = without_rise.map_or(upper, |it| it.min(upper));
        let until_ns = (elapsed_ms(next) + self.time_ms - earliest + 1) * 1_000_000;
        Some(Doubt::Ahead { until_elapsed_ns: until_ns.try_into().unwrap_or(u64::MAX) })
    }
}

#[cfg(test)]
mod tests {
    use conflux_core::{Index, Random};

    use super::*;
    use crate::disk::history::segment::BatchKey;

    const START: u64 = 1_800_000_000_000;
    const HOUR: i64 = 3_600_000;

    /// Returns the true time and the point of each batch. The cluster is down once. In the middle, its clock has an `error`.
    fn history(random: &mut Random, error: i64, resets: bool) -> Vec<(u64, HistoryPoint)> {
        let wrong = 20 + random.below(20)..45 + random.below(20);
        let mut batches = Vec::new();
        let (mut elapsed, mut stamp) = (0, 0);
        for index in 0..100 {
            elapsed += 1000 + random.below(20_000);
            let time = START + elapsed + if index >= 10 { 600_000 } else { 0 };
            let clock = time.saturating_add_signed(if wrong.contains(&index) { error } else { 0 });
            stamp = if resets && index == 80 { clock } else { clock.max(stamp) };
            let key = BatchKey { elapsed_ns: elapsed * 1_000_000, ..BatchKey::default() };
            batches.push((time, HistoryPoint { key, index: Index(index), time_ms: stamp }));
        }
        batches
    }

    #[test]
    fn a_cut_is_right_or_its_doubt_includes_the_right_one() {
        for seed in 0..400 {
            let mut random = Random::new(seed);
            let error = [0, 3 * HOUR, 9000 * HOUR, -3 * HOUR, 120_000][seed as usize % 5];
            let batches = history(&mut random, error, seed % 2 == 0);
            let now_ms = batches[99].0 + [1000, 5 * HOUR as u64][random.below(2) as usize];
            for time_ms in (batches[0].0..batches[99].0).step_by(7001) {
                let mut check = StampCheck::new(time_ms);
                let cut = batches.iter().take_while(|(_, point)| point.time_ms <= time_ms).count();
                batches[..cut].iter().for_each(|(_, point)| check.observe(*point));
                let later = Vec::from_iter(batches[cut..].iter().map(|(_, point)| LaterStamp::from(*point)));
                let doubt = check.doubt(batches.get(cut).map(|(_, point)| *point), &later, now_ms);

                let right = batches.partition_point(|(time, _)| *time <= time_ms) - 1;
                let holds = match doubt {
                    None => {
                        let is_near = |(time, _): &(u64, _)| time.abs_diff(time_ms) <= SLACK_MS as u64 + 100;
                        batches[cut.min(right + 1)..cut.max(right + 1)].iter().all(is_near)
                    }
                    Some(_) if error == 0 => false,
                    Some(Doubt::Behind(certain)) => certain.index.0 <= right as u64 + 1 && right < cut,
                    Some(Doubt::Ahead { until_elapsed_ns }) => batches[right].1.key.elapsed_ns <= until_elapsed_ns,
                };
                assert!(holds, "seed {seed}, time {}: cut at {cut}, right is {right}, {doubt:?}", time_ms - START);
            }
        }
    }
}
