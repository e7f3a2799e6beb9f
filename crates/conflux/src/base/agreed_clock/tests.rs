use conflux_core::Random;

use super::*;

const TRUE: i64 = 1_800_000_000_000;
const HOUR: i64 = 3_600_000;
const YEAR: i64 = 365 * 24 * HOUR;
const WEEK: Duration = Duration::from_secs(7 * 86_400);

/// Returns the agreement of a voter whose last stamp is an hour old.
fn started() -> Agreement {
    Agreement { is_voter: true, last_stamp: TRUE - HOUR, ..Agreement::default() }
}

/// Runs a round at `now`. Each clock is given by its error, and a silent voter by `None`. Returns the error of a reading.
fn round(agreement: &mut Agreement, now: i64, own: i64, others: &[Option<i64>]) -> i64 {
    for (number, error) in others.iter().enumerate() {
        let sample = agreement.others.entry(number.to_string().into()).or_default();
        *sample = error.map(|error| Sample { offset: TRUE + error, at: now }).or(*sample);
    }
    agreement.judge(TRUE + own, now);
    agreement.read(TRUE + own, now) - now - TRUE
}

fn deletion_error(agreement: &Agreement, period: Duration) -> Option<i64> {
    agreement.for_deletion(period).map(|time| time - agreement.followed.at - TRUE)
}

#[test]
fn a_close_clock_is_used_and_a_wrong_one_is_outvoted() {
    assert_eq!(round(&mut started(), 0, 1500, &[Some(0), Some(-100)]), 1500);
    assert_eq!(round(&mut started(), 0, YEAR, &[Some(0), Some(-100)]), 0);
    assert_eq!(round(&mut started(), 0, -YEAR, &[Some(0), Some(100)]), 0);
}

#[test]
fn a_jump_between_two_rounds_is_not_read() {
    let mut agreement = started();
    round(&mut agreement, 0, 0, &[Some(0), Some(0)]);
    assert_eq!(agreement.read(TRUE + YEAR, 500), TRUE + 500);
}

#[test]
fn of_two_voters_the_one_that_has_not_jumped_wins() {
    for (own, other) in [(YEAR, 0), (0, YEAR), (-HOUR / 2, 0), (0, -HOUR / 2)] {
        let mut agreement = started();
        round(&mut agreement, 0, 0, &[Some(0)]);
        assert_eq!(round(&mut agreement, 1000, own, &[Some(other)]), 0);
        assert_eq!(deletion_error(&agreement, WEEK), None);
    }
}

#[test]
fn a_start_takes_the_earliest_clock_after_the_last_stamp() {
    for (own, other) in [(YEAR, 0), (0, YEAR), (-YEAR, 0), (0, -YEAR)] {
        assert_eq!(round(&mut started(), 0, own, &[Some(other)]), 0);
    }
    assert_eq!(round(&mut started(), 0, -YEAR, &[Some(-2 * HOUR)]), -2 * HOUR);
}

#[test]
fn silent_voters_prevent_deletion() {
    let mut agreement = started();
    assert_eq!(round(&mut agreement, 0, YEAR, &[None, None]), YEAR);
    assert_eq!(deletion_error(&agreement, WEEK), None);
}

#[test]
fn deletion_keeps_its_course_after_a_start_and_a_jump() {
    let mut agreement = started();
    let minute = Duration::from_secs(60);
    round(&mut agreement, 0, 0, &[]);
    assert_eq!(deletion_error(&agreement, minute), Some(-HOUR));
    assert_eq!(round(&mut agreement, 25 * HOUR, YEAR, &[]), YEAR);
    assert_eq!(deletion_error(&agreement, minute), Some(0));
    round(&mut agreement, 48 * HOUR, YEAR, &[]);
    assert_eq!([minute, WEEK].map(|period| deletion_error(&agreement, period)), [Some(YEAR), Some(0)]);
    round(&mut agreement, 49 * HOUR, YEAR, &[]);
    assert_eq!(deletion_error(&agreement, WEEK), Some(YEAR));
}

/// A minority of the clocks jumps at random, and answers are lost at random.
#[test]
fn a_wrong_minority_never_moves_the_time() {
    for seed in 0..500 {
        let mut random = Random::new(seed);
        let voters = 3 + random.below(5) as usize;
        let first_wrong = random.below(voters as u64) as usize;
        let is_wrong = |node: usize| (node + voters - first_wrong) % voters < (voters - 1) / 2;
        let mut agreement = started();
        for second in 0..200 {
            let mut clocks = Vec::new();
            for node in 0..voters {
                let span = if is_wrong(node) { [3000, 10_000, YEAR][random.below(3) as usize] } else { 900 };
                let error = random.below(2 * span as u64) as i64 - span;
                let is_silent = node > 0 && second > 0 && second % 50 < 30 && random.below(4) > 0;
                clocks.push((!is_silent).then_some(error));
            }
            let error = round(&mut agreement, second * 1000, clocks[0].unwrap(), &clocks[1..]);
            let deletion = deletion_error(&agreement, Duration::ZERO).unwrap_or(0);
            // A reading is close to the median, which is close to a correct clock.
            assert!(
                error < 4900 && (error > -4900 || !agreement.is_agreed) && deletion < 3000,
                "seed {seed}, second {second}: {error}, {deletion}"
            );
        }
    }
}
