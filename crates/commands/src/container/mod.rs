//! Makes the container that a command runs.

pub(crate) mod bundle;
pub(crate) mod factory;
pub(crate) mod invariant;
#[cfg(feature = "scripts")]
pub(crate) mod script;
#[cfg(test)]
pub(crate) mod test_container;
