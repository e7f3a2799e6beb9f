//! Inspects users' types through serde: shapes, sample values and calls by name.

pub mod call;
pub(crate) mod sample;
pub mod shape;
pub(crate) mod shape_probe;
