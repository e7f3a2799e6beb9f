//! The trait that users implement, and the types in its signatures.

pub mod container;
pub mod hints;
pub mod reject;
pub mod shared;
pub(crate) mod users;
pub mod wake;
pub mod wrapper;
