//! Runs the test container with sleeping rooms, while an operator holds rooms, puts them back and sets the time back.
//!
//! `selected_seeds_pass` reads the same variables as its namesake in `seeds.rs`.

use super::sleep::sleeping_games;
use super::users::run_selected_seeds;

#[test]
fn selected_seeds_pass() {
    run_selected_seeds(sleeping_games(2).with_repairs());
}

mod full {
    use conflux::Rooms;

    use super::*;
    use crate::tests::game::Game;
    use crate::{FaultKind, Simulation};

    fn with_wrong_clocks() -> Simulation<Rooms<Game>> {
        sleeping_games(2).with_repairs().with_bucket().faults([FaultKind::ClockJump, FaultKind::Transfer])
    }

    #[test]
    fn selected_seeds_pass_with_wrong_clocks() {
        run_selected_seeds(with_wrong_clocks());
    }

    #[test]
    fn seeds_cover_every_event() {
        let simulation = with_wrong_clocks().seeds(0..20);
        let passed = simulation.try_run().unwrap_or_else(|failed| panic!("{failed}"));
        println!("{passed}");
        for what in ["rooms held", "room put back", "time set back"] {
            assert!(passed.tally.get(what) > 0, "{what} never happened:\n{passed}");
        }
    }
}
