//! Divides the calls into rounds. The same calls always give the same rounds, so a round's number says how far an import is.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Seek, Write};

use conflux_core::Digest;
use conflux_core::ids::{PageCall, PageSeries};

use super::source::Call;

/// Releases before 0.2.0 have spread the rooms over this many sockets, and their progress files count such rounds.
const PARALLEL_LANES: usize = 16;

/// The calls are read in chunks, which end at a barrier or at one of these limits. No round has calls of two chunks.
const CHUNK_CALLS_MAX: usize = 8192;
const CHUNK_BYTES_MAX: usize = 16 << 20;

/// A round with a wide window ends after about this many bytes.
const ROUND_BYTES: usize = 1 << 20;

/// Keeps the checked calls in a temporary file, because the input may be a pipe, or may change.
pub(super) struct Spool {
    file: BufWriter<File>,
    /// The digests of the plans with one lane, and with [`PARALLEL_LANES`].
    digests: [Digest; 2],
    calls: u64,
}

impl Spool {
    pub(super) fn new() -> io::Result<Spool> {
        let digest = |lanes| Digest::of_bytes(format!("{lanes} {CHUNK_CALLS_MAX} {CHUNK_BYTES_MAX}").as_bytes());
        Ok(Spool { file: BufWriter::new(tempfile::tempfile()?), digests: [1, PARALLEL_LANES].map(digest), calls: 0 })
    }

    /// Appends a call, or a barrier for `None`. Returns the length of its JSON.
    pub(super) fn push(&mut self, call: Option<&Call>) -> io::Result<usize> {
        let json = serde_json::to_vec(&call)?;
        self.digests = self.digests.map(|digest| Digest::of_bytes(&[&digest.0.to_le_bytes()[..], &json].concat()));
        self.calls += u64::from(call.is_some());
        self.file.write_all(&json).and_then(|()| self.file.write_all(b"\n")).map(|()| json.len())
    }

    pub(super) fn into_plan(self) -> io::Result<Plan> {
        let mut file = self.file.into_inner()?;
        file.rewind()?;
        let [digest, parallel_digest] = self.digests;
        let queues = vec![VecDeque::new()];
        Ok(Plan { digest, parallel_digest, calls: self.calls, file: BufReader::new(file), queues, rounds: 0 })
    }
}

pub(super) struct Plan {
    /// Identifies the calls and their division into chunks and lanes.
    pub(super) digest: Digest,
    /// The digest that the plan has in the progress file of a parallel import.
    pub(super) parallel_digest: Digest,
    pub(super) calls: u64,
    file: BufReader<File>,
    /// The remaining calls of the chunk with the lengths of their JSON, for each lane.
    queues: Vec<VecDeque<(Call, usize)>>,
    rounds: u64,
}

/// For each lane, the calls that it sends at once, by their numbers on its socket.
pub(super) type ImportRound = Vec<BTreeMap<u64, Call>>;

impl Plan {
    /// Divides the rooms among lanes, to resume an import that has begun in that way. Call it before the first round.
    pub(super) fn make_parallel(&mut self) {
        self.queues.resize_with(PARALLEL_LANES, VecDeque::new);
    }

    /// Returns the number of sockets. Each keeps its calls in order.
    pub(super) fn lanes(&self) -> usize {
        self.queues.len()
    }

    /// Returns the next round. `series` must be the same for all rounds.
    ///
    /// The lanes share one window, because the calls of users wait behind a round. Each still gets that of a page.
    pub(super) fn next_round(&mut self, series: PageSeries) -> io::Result<Option<ImportRound>> {
        if self.queues.iter().all(VecDeque::is_empty) && !self.read_chunk()? {
            return Ok(None);
        }
        let window = series.window();
        let first = self.rounds * window + 1;
        self.rounds += 1;

        let busy_lanes = self.queues.iter().filter(|queue| !queue.is_empty()).count();
        let take = |queue: &mut VecDeque<(Call, usize)>| {
            let mut calls = BTreeMap::new();
            let mut bytes = 0;
            for taken in 0..window {
                let has_its_share = taken >= window / busy_lanes as u64 || bytes >= ROUND_BYTES / busy_lanes;
                let Some((call, length)) = queue.pop_front_if(|_| taken < PageCall::WINDOW || !has_its_share) else {
                    break;
                };
                bytes += length;
                calls.insert(first + taken, call);
            }
            calls
        };
        Ok(Some(self.queues.iter_mut().map(take).collect()))
    }

    /// Returns the lines of the chunk's calls that belong to later rounds.
    pub(super) fn waiting(&self) -> impl Iterator<Item = u64> {
        self.queues.iter().flatten().map(|(call, _)| call.line)
    }

    /// Gives each room of the next chunk to the lane with the fewest calls. Returns `false` at the end.
    fn read_chunk(&mut self) -> io::Result<bool> {
        let mut lanes = BTreeMap::new();
        let mut count = 0;
        let mut bytes = 0;
        let mut json = String::new();
        while count < CHUNK_CALLS_MAX && bytes < CHUNK_BYTES_MAX && self.file.read_line(&mut json)? > 0 {
            match conflux::plain_json::from_str::<Option<Call>>(&json)? {
                None if count > 0 => break,
                None => {}
                Some(call) => {
                    let shortest = || (0..self.queues.len()).min_by_key(|lane| self.queues[*lane].len()).unwrap_or(0);
                    let lane = *lanes.entry(call.room.clone()).or_insert_with(shortest);
                    self.queues[lane].push_back((call, json.len()));
                    count += 1;
                    bytes += json.len();
                }
            }
            json.clear();
        }
        Ok(count > 0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Returns the number of calls in each round, for `count` calls of about `bytes` bytes that take turns in `rooms` rooms.
    fn round_sizes(series: PageSeries, count: u64, rooms: u64, bytes: usize, is_parallel: bool) -> Vec<usize> {
        let mut spool = Spool::new().unwrap();
        for line in 0..count {
            let args = vec!["x".repeat(bytes).into()];
            spool.push(Some(&Call { line, room: Some((line % rooms).to_string()), method: "m".into(), args })).unwrap();
        }
        let mut plan = spool.into_plan().unwrap();
        if is_parallel {
            plan.make_parallel();
        }
        let rounds = std::iter::from_fn(|| plan.next_round(series).unwrap());
        rounds.map(|round| round.iter().map(BTreeMap::len).sum()).collect()
    }

    #[test]
    fn the_order_of_all_lines_costs_no_further_round() {
        for is_parallel in [false, true] {
            assert_eq!(round_sizes(PageSeries::Import, 1100, 1, 10, is_parallel), [512, 512, 76]);
            assert_eq!(round_sizes(PageSeries::Import, 1100, 32, 10, is_parallel), [512, 512, 76]);
            assert_eq!(round_sizes(PageSeries::Import, 40, 1, 100_000, is_parallel), [16, 16, 8]);
            assert_eq!(round_sizes(PageSeries::Import, 40, 1, 35_000, is_parallel), [30, 10]);
        }
    }

    /// The progress files of earlier releases count these rounds.
    #[test]
    fn each_lane_fills_the_window_of_a_page() {
        assert_eq!(round_sizes(PageSeries::Page, 40, 1, 100_000, true), [16, 16, 8]);
        assert_eq!(round_sizes(PageSeries::Page, 600, 32, 10, true), [256, 256, 88]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        /// The room 0 stands for a barrier.
        #[test]
        fn rounds_keep_the_order_of_the_lines(rooms in vec(prop_oneof![1 => Just(0), 80 => 1..3, 40 => 3..40], 0..400), is_wide: bool, is_parallel: bool) {
            let series = if is_wide { PageSeries::Import } else { PageSeries::Page };
            let mut spool = Spool::new()?;
            for (line, room) in (0..).zip(&rooms) {
                let call = Call { line, room: Some(room.to_string()), method: "m".into(), args: Vec::new() };
                spool.push((*room > 0).then_some(&call))?;
            }
            let mut plan = spool.into_plan()?;
            if is_parallel {
                plan.make_parallel();
            }
            let mut places = BTreeMap::new();
            while let Some(round) = plan.next_round(series)? {
                for (lane, calls) in round.into_iter().enumerate() {
                    for (number, call) in calls {
                        prop_assert!(places.insert(call.line as usize, (plan.rounds, lane, number)).is_none());
                    }
                }
            }
            prop_assert!(places.keys().copied().eq((0..rooms.len()).filter(|line| rooms[*line] > 0)));
            for (first, one) in &places {
                for (second, other) in places.range(first + 1..) {
                    let is_in_turn = (one.0, one.1) == (other.0, other.1) && one.2 < other.2;
                    let needs_order = !is_parallel || rooms[*first] == rooms[*second] || rooms[*first..*second].contains(&0);
                    prop_assert!(!needs_order || one.0 < other.0 || (is_in_turn && !rooms[*first..*second].contains(&0)));
                }
            }
        }
    }
}
