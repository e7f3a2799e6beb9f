//! The internal side of a container.

pub use crate::api::calls::Submission;
pub use crate::api::container::{Derived, Judgement, Runtime, RuntimeRef};
pub use crate::api::live_view::{Liveness, Reads, SharedJson, ViewValue};
pub use crate::api::signals::Reader;
pub use crate::api::users::{LiveRun, NamedSelect, Trace};
