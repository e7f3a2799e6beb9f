//! Basics that all other modules use: node names, message formatting, random choices and violations.

pub(crate) mod display;
pub(crate) mod names;
pub(crate) mod random;
pub(crate) mod violation;
