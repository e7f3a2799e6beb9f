//! The error for an invalid setting of a webhook.

/// The error for an invalid URL or secret. It never contains the value, which may be confidential.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct WebhookError(pub(super) String);
