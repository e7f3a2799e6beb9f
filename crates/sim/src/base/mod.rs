//! Basics that all other modules use: node names, message formatting, JSON patches, random choices, errors and violations.

pub(crate) mod display;
pub(crate) mod error;
pub(crate) mod names;
pub(crate) mod patch;
pub(crate) mod random;
pub(crate) mod violation;
