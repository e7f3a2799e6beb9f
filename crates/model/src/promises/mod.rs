//! Conflux's guarantees (the promises), each as a predicate that must hold in every reachable state. Also the states
//! that must be reachable, or else the model is too small to be meaningful.

mod durable;
mod exact_validation;
mod exactly_once;
mod honest_rejections;
mod nothing_contradicts;
mod one_history;
mod provisional;
mod reached;
mod tested_upgrades;

use stateright::Property;

use crate::bounds::Bounds;
use crate::model::Model;

pub(crate) const ONE_HISTORY: &str = "1: one history";
pub(crate) const EXACT_VALIDATION: &str = "2: exact validation";
pub(crate) const DURABLE: &str = "3: durable";
pub(crate) const EXACTLY_ONCE: &str = "4: exactly once, in order";
pub(crate) const HONEST_REJECTIONS: &str = "5: honest rejections";
pub(crate) const PROVISIONAL: &str = "8: provisional state is what it says";
pub(crate) const TESTED_UPGRADES: &str = "an upgrade runs on the edition that it was tested on";
pub(crate) const NOTHING_CONTRADICTS: &str = "no batch contradicts the table";

/// Returns the invariants, and the reachability properties for `bounds`.
pub(crate) fn all(bounds: &Bounds) -> Vec<Property<Model>> {
    let mut all = vec![
        Property::always(ONE_HISTORY, one_history::holds),
        Property::always(EXACT_VALIDATION, exact_validation::holds),
        Property::always(DURABLE, durable::holds),
        Property::always(EXACTLY_ONCE, exactly_once::holds),
        Property::always(HONEST_REJECTIONS, honest_rejections::holds),
        Property::always(PROVISIONAL, provisional::holds),
        Property::always(TESTED_UPGRADES, tested_upgrades::holds),
        Property::always(NOTHING_CONTRADICTS, nothing_contradicts::holds),
    ];
    all.extend(reached::within(bounds));
    all
}
