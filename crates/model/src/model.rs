//! The model's configuration. Its transitions are in `step`.

use crate::bounds::Bounds;
use crate::mutant::Mutant;

/// The configuration of a model check: the bounds, and the protocol rule to omit, if any.
#[derive(Clone, Debug)]
pub struct Model {
    /// The bounds of the state space.
    pub bounds: Bounds,
    /// Which rule is left out.
    pub mutant: Mutant,
    /// If set, the only property that is checked.
    pub only: Option<&'static str>,
}

impl Model {
    /// Creates a model of the unmodified protocol.
    #[must_use]
    pub fn new(bounds: Bounds) -> Model {
        Model { bounds, mutant: Mutant::None, only: None }
    }
}
