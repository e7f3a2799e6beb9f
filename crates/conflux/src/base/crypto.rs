//! The cryptography provider for TLS.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// Returns the `ring` provider, which every TLS connection uses. The application may use another one for itself.
#[expect(deprecated, reason = "what else there is for rustls is built in C")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
