//! The transfers that callers ask for, and the balances that must come of them.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::accounts::{BALANCE, Transfer};

/// The exponent of the Zipf distribution.
pub(super) const EXPONENT: f64 = 1.5;

/// One transfer of so many asks for more money than there is.
pub(super) const SHORT_EVERY: usize = 100;

/// How many pairs of accounts are drawn in advance. Callers begin at different ones, and start over at the end.
const PAIRS: usize = 1 << 20;

/// The same on every run: all stores are asked for the same transfers.
const SEED: u64 = 2016;

/// The transfers of one row.
pub(crate) struct Workload {
    pub(super) accounts: u32,
    pairs: Vec<(u32, u32)>,
    /// How much each account gained by the transfers that were answered.
    gains: Vec<AtomicI64>,
    /// The first answer that was missing or wrong.
    wrong: Mutex<Option<String>>,
}

impl Workload {
    pub(crate) fn new(accounts: u32, hot: bool) -> Workload {
        // The weights of the accounts, summed up to each of them.
        let mut sum = 0.0;
        let sums: Vec<f64> = (1..=accounts)
            .map(|rank| {
                sum += if hot { f64::from(rank).powf(-EXPONENT) } else { 1.0 };
                sum
            })
            .collect();
        let draw = |random: &mut StdRng| {
            let point = random.random::<f64>() * sum;
            sums.partition_point(|sum| *sum <= point).min(sums.len() - 1) as u32
        };
        Workload::drawn(accounts, |random| (draw(random), draw(random)))
    }

    /// Draws the two accounts of each transfer by `draw`.
    pub(crate) fn drawn(accounts: u32, draw: impl Fn(&mut StdRng) -> (u32, u32)) -> Workload {
        let mut random = StdRng::seed_from_u64(SEED);
        let mut pairs = Vec::with_capacity(PAIRS);
        while pairs.len() < PAIRS {
            let (from, to) = draw(&mut random);
            if from != to {
                pairs.push((from, to));
            }
        }
        let gains = (0..accounts).map(|_| AtomicI64::new(0)).collect();
        Workload { accounts, pairs, gains, wrong: Mutex::default() }
    }

    /// The transfers of one of `callers` callers, without an end.
    pub(crate) fn transfers(
        self: &Arc<Self>,
        caller: usize,
        callers: usize,
    ) -> impl FnMut() -> Transfer + Send + use<> {
        let work = self.clone();
        let mut next = caller * (PAIRS / callers.max(1));
        move || {
            let (from, to) = work.pairs[next % PAIRS];
            next += 1;
            let amount = if next.is_multiple_of(SHORT_EVERY) { work.money() + 1 } else { 1 };
            Transfer { from, to, amount }
        }
    }

    /// Notes whether a transfer was carried out or refused, or why there was no answer. `true` if that is right.
    pub(crate) fn note(&self, transfer: &Transfer, answer: Result<bool, String>) -> bool {
        let expected = transfer.amount <= self.money();
        let wrong = match answer {
            Ok(done) if done == expected => {
                if done {
                    self.gains[transfer.from as usize].fetch_sub(transfer.amount, Ordering::Relaxed);
                    self.gains[transfer.to as usize].fetch_add(transfer.amount, Ordering::Relaxed);
                }
                return true;
            }
            Ok(true) => format!("{transfer:?} succeeded despite an insufficient balance"),
            Ok(false) => format!("{transfer:?} was refused despite a sufficient balance"),
            Err(why) => format!("{transfer:?} was not answered: {why}"),
        };
        self.wrong.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(wrong);
        false
    }

    /// Returns the balances that the answered transfers lead to.
    pub(crate) fn expected(&self) -> Vec<i64> {
        self.gains.iter().map(|gain| BALANCE + gain.load(Ordering::Relaxed)).collect()
    }

    /// Compares the balances of a store with those that the answered transfers lead to.
    pub(crate) fn check(&self, balances: &[i64]) -> Result<(), String> {
        if let Some(wrong) = self.wrong.lock().unwrap_or_else(PoisonError::into_inner).take() {
            return Err(wrong);
        }
        if balances.len() != self.gains.len() {
            return Err(format!("there are {} accounts instead of {}", balances.len(), self.gains.len()));
        }
        let sum: i64 = balances.iter().sum();
        if sum != self.money() {
            return Err(format!("the balances sum to {sum} instead of {}", self.money()));
        }
        for (account, (balance, expected)) in balances.iter().zip(self.expected()).enumerate() {
            if *balance != expected || *balance < 0 {
                return Err(format!("account {account} holds {balance} instead of {expected}"));
            }
        }
        Ok(())
    }

    /// How much all accounts hold together, always.
    fn money(&self) -> i64 {
        i64::from(self.accounts) * BALANCE
    }

    /// In which share of the transfers the account takes part that is in most of them.
    #[cfg(test)]
    fn hottest(&self) -> f64 {
        self.pairs.iter().filter(|(from, to)| *from == 0 || *to == 0).count() as f64 / PAIRS as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hot_account_takes_part_in_most_transfers() {
        // The report says so.
        assert_eq!((Workload::new(100_000, true).hottest() * 100.0).round(), 57.0);
        assert!(Workload::new(100_000, false).hottest() < 0.0001);
    }

    #[test]
    fn check_finds_lost_and_invented_money() {
        let work = Arc::new(Workload::new(2, false));
        let mut transfers = work.transfers(0, 1);
        let transfer = transfers();
        assert!(work.note(&transfer, Ok(true)));
        let mut balances = [BALANCE; 2];
        assert!(work.check(&balances).is_err(), "the transfer left no trace");
        balances[transfer.from as usize] -= 1;
        assert!(work.check(&balances).is_err(), "money is lost");
        balances[transfer.to as usize] += 1;
        assert_eq!(work.check(&balances), Ok(()));
        let short = (2..SHORT_EVERY).map(|_| transfers()).last().map(|_| transfers()).expect("there is one");
        assert!(work.note(&short, Ok(false)), "it has to be refused: {short:?}");
        assert!(!work.note(&short, Ok(true)));
        assert!(work.check(&balances).is_err());
    }
}
