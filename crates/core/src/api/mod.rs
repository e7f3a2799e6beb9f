//! The trait that users implement, and the types in its signatures.

#[doc(hidden)]
pub mod addressing;
pub(crate) mod agenda;
pub(crate) mod calls;
pub mod container;
pub mod conversion;
pub(crate) mod effects;
pub mod hints;
pub(crate) mod job;
pub(crate) mod live_view;
pub(crate) mod lookup;
pub(crate) mod reach;
#[doc(hidden)]
pub mod reason;
pub mod reject;
pub mod room_access;
#[doc(hidden)]
pub mod room_kind;
pub mod runtime;
pub(crate) mod sample_scene;
pub mod shared;
pub(crate) mod signals;
pub(crate) mod sql_parts;
pub(crate) mod table_reader;
pub(crate) mod table_rows;
pub(crate) mod tables;
pub(crate) mod unique;
pub(crate) mod unique_check;
pub(crate) mod users;
pub(crate) mod viewer;
pub mod wake;
pub mod wrapper;
