//! Random streams that are equal on all replicas.

use std::cell::{Cell, RefCell};
use std::fmt;

use chacha20::ChaCha20Rng;
use chacha20::rand_core::{Rng, SeedableRng};

use crate::base::bugs::{self, Bug};

/// The secret from which the calls of one batch draw their random numbers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct RandomKey(pub [u8; 32]);

impl fmt::Debug for RandomKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RandomKey(..)")
    }
}

thread_local! {
    /// The seed and random key of the batch running on this thread. This is a thread-local because a new field would
    /// break the public `BatchContext`, which is all that wrapper containers pass on.
    static RUNNING: Cell<Option<(u64, RandomKey)>> = const { Cell::new(None) };
    /// See [`with_kept_seeds`].
    static KEPT: RefCell<Vec<(usize, MethodSeed)>> = const { RefCell::new(Vec::new()) };
    /// Whether `KEPT` has seeds. This flag has no destructor, so it is much cheaper to read.
    static HAS_KEPT: Cell<bool> = const { Cell::new(false) };
}

impl RandomKey {
    /// Runs `work`. Meanwhile, contexts created on this thread for the batch with this `seed` draw their random numbers
    /// from this key.
    pub fn scope<R>(self, seed: u64, work: impl FnOnce() -> R) -> R {
        scope(seed, Some(self), work)
    }

    /// Returns the key that an enclosing `scope` call on this thread set for the batch with this `seed`, if any.
    #[must_use]
    pub fn in_scope(seed: u64) -> Option<RandomKey> {
        RUNNING.get().filter(|(running, _)| *running == seed).map(|(_, key)| key)
    }
}

/// Like [`RandomKey::scope`], for a batch that may have no key.
pub(crate) fn scope<R>(seed: u64, key: Option<RandomKey>, work: impl FnOnce() -> R) -> R {
    struct Restore(Option<(u64, RandomKey)>);
    impl Drop for Restore {
        fn drop(&mut self) {
            RUNNING.set(self.0);
        }
    }
    let _restore = Restore(RUNNING.replace(key.map(|key| (seed, key))));
    work()
}

/// The source of a method's random numbers: a batch, and the position of the call in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MethodSeed {
    /// The batch's seed.
    pub seed: u64,
    /// The batch's key.
    pub key: Option<RandomKey>,
    /// The position.
    pub nth: usize,
}

/// Runs `work`. Meanwhile, the methods at the given positions of a batch draw from these seeds, which must be sorted by their
/// positions. The log does not record that, because only the leader runs methods.
pub fn with_kept_seeds<R>(seeds: Vec<(usize, MethodSeed)>, work: impl FnOnce() -> R) -> R {
    struct Restore(Vec<(usize, MethodSeed)>);
    impl Drop for Restore {
        fn drop(&mut self) {
            HAS_KEPT.set(!self.0.is_empty());
            KEPT.set(std::mem::take(&mut self.0));
        }
    }
    HAS_KEPT.set(!seeds.is_empty());
    let _restore = Restore(KEPT.replace(seeds));
    work()
}

/// Returns the seeds of an enclosing [`with_kept_seeds`].
#[must_use]
pub fn kept_seeds() -> Vec<(usize, MethodSeed)> {
    KEPT.with_borrow(Vec::clone)
}

impl MethodSeed {
    /// Returns the seed of the `nth` call of the batch that runs on this thread.
    #[inline]
    pub(crate) fn of(seed: u64, nth: usize) -> MethodSeed {
        let kept = if HAS_KEPT.get() { MethodSeed::kept(nth) } else { None };
        kept.unwrap_or_else(|| MethodSeed { seed, key: RandomKey::in_scope(seed), nth })
    }

    #[cold]
    fn kept(nth: usize) -> Option<MethodSeed> {
        KEPT.with_borrow(|kept| Some(kept[kept.binary_search_by_key(&nth, |(at, _)| *at).ok()?].1))
    }
}

/// The value from which one random stream is generated.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Seed {
    Plain(u64),
    /// A ChaCha20 key and stream number.
    Keyed(RandomKey, u64),
}

impl Seed {
    /// Returns the seed of the method's or the reducer's random stream for the `nth` call of a batch.
    #[inline]
    pub(crate) fn of(batch_seed: u64, nth: usize, stream: RandomStream) -> Seed {
        let MethodSeed { seed, key, nth } = match stream {
            RandomStream::Decide => MethodSeed::of(batch_seed, nth),
            RandomStream::Reduce => MethodSeed { seed: batch_seed, key: RandomKey::in_scope(batch_seed), nth },
        };
        match key {
            Some(key) => Seed::Keyed(key, nth as u64 * 2 + stream as u64),
            None => Seed::Plain(stream_seed(seed, nth as u64, stream)),
        }
    }

    pub(crate) fn stream(self) -> Random {
        match self {
            Seed::Plain(seed) => Random::new(seed),
            Seed::Keyed(key, number) => {
                let mut generator = ChaCha20Rng::from_seed(key.0);
                generator.set_stream(number);
                Random(Generator::ChaCha(Box::new(generator)))
            }
        }
    }
}

/// A random stream. Its algorithms never change, because replicas must agree on its values.
///
/// The stream of a [`Context`](crate::Context) is ChaCha20 with a key for each batch. Batches below
/// [format level](crate::log::level) 3 and [`Random::new`] use SplitMix64 (Steele et al. 2014), in which two values
/// reveal all others.
#[derive(Debug)]
pub struct Random(Generator);

#[derive(Debug)]
enum Generator {
    SplitMix(u64),
    ChaCha(Box<ChaCha20Rng>),
}

impl Clone for Random {
    fn clone(&self) -> Random {
        Random(match &self.0 {
            Generator::SplitMix(state) => Generator::SplitMix(*state),
            Generator::ChaCha(it) => Generator::ChaCha(Box::new(ChaCha20Rng::deserialize_state(&it.serialize_state()))),
        })
    }
}

impl Random {
    /// Creates a predictable stream from a seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Random(Generator::SplitMix(seed))
    }

    /// Converts the unused stream of a call to that of its `nth` method or part. `random.js` numbers them in the same way.
    #[doc(hidden)]
    #[must_use]
    pub fn of_part(mut self, nth: usize) -> Random {
        match &mut self.0 {
            _ if nth == 0 || bugs::is(Bug::PartsShareRandomness) => {}
            Generator::SplitMix(state) => *state = stream_seed(*state, nth as u64, RandomStream::Decide),
            Generator::ChaCha(generator) => generator.set_stream(generator.get_stream() + ((nth as u64) << 21)),
        }
        self
    }

    /// 64 random bits.
    pub fn next_u64(&mut self) -> u64 {
        let state = match &mut self.0 {
            Generator::SplitMix(state) => state,
            Generator::ChaCha(generator) => return generator.next_u64(),
        };
        *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = *state;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number in `0..bound` (by multiplication; the bias is below 2^-32 for bounds below 2^32).
    ///
    /// # Panics
    /// When `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "Random::below: the bound is 0, so there is no number to choose");
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// A number in `[0, 1)`, with 53 random bits.
    #[expect(clippy::cast_precision_loss, reason = "53 bits fit a double")]
    pub fn unit(&mut self) -> f64 {
        (self.next_u64() >> 11) as f64 / (1u64 << 53) as f64
    }

    /// Returns a version 4 UUID in lower case. It uses the upper 32 bits of four random values, to match containers
    /// written in JavaScript.
    pub fn uuid(&mut self) -> String {
        let [a, b, c, d] = [(); 4].map(|()| self.next_u64() >> 32);
        format!(
            "{a:08x}-{:04x}-4{:03x}-{:04x}-{:04x}{d:08x}",
            b >> 16,
            b & 0xfff,
            c >> 16 & 0x3fff | 0x8000,
            c & 0xffff
        )
    }
}

/// Selects one of a call's two random streams: the method's or the reducer's.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RandomStream {
    Decide,
    Reduce,
}

/// Derives the seed of a call's random stream from the batch's seed, for batches without a `RandomKey`.
fn stream_seed(batch_seed: u64, nth: u64, stream: RandomStream) -> u64 {
    Random::new(batch_seed ^ (nth * 2 + stream as u64).wrapping_mul(0xd6e8_feb8_6659_fd93)).next_u64()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stream_matches_its_golden_values() {
        // The published test vector of SplitMix64 with seed 1234567.
        let mut random = Random::new(1_234_567);
        assert_eq!(random.next_u64(), 6_457_827_717_110_365_317);
        assert_eq!(random.next_u64(), 3_203_168_211_198_807_973);
        // The third value is 9,817,491,932,198,370,423. The results derived from it must not change either.
        assert_eq!(random.clone().below(1000), 532);
        assert_eq!(random.unit().to_bits(), 0.532_207_304_062_419_2_f64.to_bits());
    }

    #[test]
    fn a_keyed_stream_is_chacha20() {
        // The published key stream for a zero key starts with 76 b8 e0 ad a0 f1 3d 90, and with nonce 1 with ef 3f df d6 c6 15 78 fb.
        let first = |stream| RandomKey([0; 32]).scope(7, || Seed::of(7, 0, stream).stream().next_u64());
        assert_eq!(
            [RandomStream::Decide, RandomStream::Reduce].map(first),
            [0x903d_f1a0_ade0_b876, 0xfb78_15c6_d6df_3fef]
        );
    }

    #[test]
    fn a_key_applies_only_to_its_batch() {
        let key = RandomKey([1; 32]);
        assert_eq!(key.scope(7, || [7, 8].map(RandomKey::in_scope)), [Some(key), None]);
        std::panic::catch_unwind(|| key.scope(7, || panic!("a reducer"))).expect_err("it panics");
        assert_eq!(RandomKey::in_scope(7), None);
    }

    #[test]
    fn a_uuid_has_version_and_variant() {
        assert_eq!(Random::new(1_234_567).uuid()[..19], *"599ed017-2c73-4084-");
        assert!((0..50).map(|seed| Random::new(seed).uuid()).all(|id| id.len() == 36 && "89ab".contains(&id[19..20])));
    }

    #[test]
    fn streams_of_a_batch_differ() {
        let seeds: Vec<u64> = (0..100)
            .flat_map(|nth| [stream_seed(7, nth, RandomStream::Decide), stream_seed(7, nth, RandomStream::Reduce)])
            .collect();
        let mut unique = seeds.clone();
        unique.sort_unstable();
        unique.dedup();
        assert_eq!(unique.len(), seeds.len());
    }
}
