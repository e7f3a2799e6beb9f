//! Names, random choices and violations, which all other folders use.

pub(crate) mod display;
pub(crate) mod names;
pub(crate) mod random;
pub(crate) mod violation;
