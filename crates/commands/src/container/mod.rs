//! Loads and instantiates the container that a command runs: the application's initial state, methods and reducer.

pub(crate) mod bundle;
pub(crate) mod factory;
pub(crate) mod invariant;
#[cfg(feature = "scripts")]
pub(crate) mod script;
#[cfg(test)]
pub(crate) mod test_container;
