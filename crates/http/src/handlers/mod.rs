//! The handlers of the routes.

pub(crate) mod admin;
pub(crate) mod edit;
pub(crate) mod editions;
pub(crate) mod events;
pub(crate) mod failures;
pub(crate) mod history;
pub(crate) mod jobs;
pub(crate) mod metrics;
pub(crate) mod perform;
pub(crate) mod read;
pub(crate) mod repair;
pub(crate) mod socket;
pub(crate) mod tables;
pub(crate) mod vitals;
