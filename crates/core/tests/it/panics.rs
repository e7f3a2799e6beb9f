//! Tests that a panic hook installed by the program records where a container panicked.

use std::panic;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::common::{Action, Board, Method, State, place_of, session};
use conflux_core::*;

#[test]
fn a_failure_has_its_location_and_other_panics_still_print() {
    static LOUD: AtomicUsize = AtomicUsize::new(0);
    let before = panic::take_hook();
    panic::set_hook(Box::new(|info| {
        if !panics::note(info) {
            LOUD.fetch_add(1, Ordering::Relaxed);
        }
    }));
    let origin = Origin { session: session("a", 1), number: CallNumber::FIRST };
    let batch = BatchContext { base: Index(0), stamps: Stamps::default(), seed: 1 };
    let decide = |method| {
        let call = Call { method, origin: origin.clone() };
        match Board.decide_batch(&mut State::default(), &batch, vec![call]).decisions.pop() {
            Some(Decision::Failed(failure)) => failure,
            _ => panic!("it fails"),
        }
    };
    let broken = decide(Method::Panic);
    let poisoned = decide(Method::PanicInReducer);
    let Origin { session, number } = &origin;
    let reduction = Reduction { action: &Action::Poison, index: Index(1), nth: 0, session, number: *number };
    let reduced = Board.reduce_batch(&mut State::default(), &batch, &[reduction]).expect_err("it fails");
    let quiet = LOUD.load(Ordering::Relaxed);
    let _ = panic::catch_unwind(|| panic!("elsewhere"));
    let loud = LOUD.load(Ordering::Relaxed);
    panic::set_hook(before);
    let planned = place_of("Method::Panic => panic!(");
    let halfway = place_of("Action::Poison => panic!(");
    assert_eq!((&*broken.message, &broken.at), ("the method panicked: planned, 0", &planned));
    assert_eq!((&*poisoned.message, &poisoned.at), ("the reducer panicked: planned, halfway", &halfway));
    assert!(planned.is_some() && halfway.is_some() && reduced.at == halfway);
    assert_eq!((quiet, loud), (0, 1));
}
