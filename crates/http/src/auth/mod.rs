//! Checks the token, host and origin of a request.

pub(crate) mod guard;
