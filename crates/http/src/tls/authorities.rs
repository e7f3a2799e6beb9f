//! The certificate authorities that this process trusts when it calls other servers.

use std::path::Path;
use std::sync::LazyLock;

use conflux::{pem, text_file};
use rustls::pki_types::CertificateDer;

use crate::tls::crypto::PEM_BYTES_MAX;

/// The variables that name a file of further authorities: that of OpenSSL, and that of Node.
const VARIABLES: [&str; 2] = ["SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"];

/// The public authorities, and those in the files of [`VARIABLES`].
pub(crate) static TRUSTED: LazyLock<Vec<CertificateDer<'static>>> = LazyLock::new(|| {
    let mut trusted = webpki_root_certs::TLS_SERVER_ROOT_CERTS.to_vec();
    for variable in VARIABLES {
        let Some(file) = std::env::var_os(variable).filter(|file| !file.is_empty()) else { continue };
        match read(file.as_ref()) {
            Ok(certificates) => trusted.extend(certificates),
            Err(why) => tracing::warn!("the authorities in {variable} ({}) are not trusted: {why}", file.display()),
        }
    }
    trusted
});

/// Returns the settings of a blocking client that trusts [`TRUSTED`].
#[cfg(any(feature = "jwt", feature = "s3"))]
pub(crate) fn blocking_client_config() -> ureq::tls::TlsConfig {
    let roots = TRUSTED.iter().map(|der| ureq::tls::Certificate::from_der(der));
    ureq::tls::TlsConfig::builder()
        .root_certs(roots.into())
        .unversioned_rustls_crypto_provider(crate::tls::crypto::provider())
        .build()
}

fn read(file: &Path) -> Result<Vec<CertificateDer<'static>>, Box<dyn std::error::Error>> {
    Ok(pem::certificates(&text_file::read_bytes(file, PEM_BYTES_MAX)?)?)
}

/// Returns the text of a connection's error, with the remedy for an unknown authority.
pub(crate) fn explained(error: impl ToString) -> String {
    let text = error.to_string();
    let remedy = "; to trust a private authority, set SSL_CERT_FILE to the file with its certificate";
    if text.contains("UnknownIssuer") { text + remedy } else { text }
}
