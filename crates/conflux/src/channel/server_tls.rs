//! TLS to a server that is not a node: a proxy in front of a relay, or a Redis server.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::shared::SharedError;
use super::stream::Stream;
use crate::base::text_file::{self, CERTIFICATES_BYTES_MAX};
use crate::base::{pem, secret};

/// The TLS client configuration for one server.
pub(super) struct ServerTls {
    connector: TlsConnector,
    name: ServerName<'static>,
}

impl ServerTls {
    /// Configures TLS to the server called `name`. `ca` is the file of trusted CA certificates; the default is the web
    /// PKI roots. `identity` holds the files of a client certificate and its key.
    pub(super) fn new(
        ca: Option<&PathBuf>,
        identity: Option<&(PathBuf, PathBuf)>,
        name: String,
        bad_name: impl FnOnce() -> SharedError,
    ) -> Result<ServerTls, SharedError> {
        let mut roots = RootCertStore::empty();
        match ca {
            None => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
            Some(file) => {
                let bytes =
                    text_file::read_bytes(file, CERTIFICATES_BYTES_MAX).map_err(|error| bad_file(file, &error))?;
                for certificate in pem::certificates(&bytes).map_err(|error| bad_file(file, &error))? {
                    roots.add(certificate).map_err(|error| bad_file(file, &error))?;
                }
            }
        }
        let config = ClientConfig::builder_with_provider(crate::base::crypto::provider())
            .with_protocol_versions(&[&TLS13, &TLS12])
            .expect("the provider has what TLS needs")
            .with_root_certificates(roots);
        let config = match identity {
            None => config.with_no_client_auth(),
            Some((cert, key)) => {
                let chain =
                    text_file::read_bytes(cert, CERTIFICATES_BYTES_MAX).map_err(|error| bad_file(cert, &error))?;
                let chain = pem::certificates(&chain).map_err(|error| bad_file(cert, &error))?;
                let secret = secret::read(key, CERTIFICATES_BYTES_MAX).map_err(|error| bad_file(key, &error))?;
                let secret = pem::private_key(&secret).map_err(|error| bad_file(key, &error))?;
                config.with_client_auth_cert(chain, secret).map_err(|error| bad_file(key, &error))?
            }
        };
        let name = ServerName::try_from(name).map_err(|_| bad_name())?;
        Ok(ServerTls { connector: Arc::new(config).into(), name })
    }

    /// Performs the TLS handshake.
    pub(super) async fn connect(&self, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        let connected = self.connector.connect(self.name.clone(), stream).await;
        Ok(Box::new(connected.map_err(with_advice)?))
    }
}

fn bad_file(file: &Path, error: &dyn Display) -> SharedError {
    SharedError::File { file: secret::shown(file), reason: error.to_string() }
}

/// Replaces the error for an unknown authority by one that names the remedy.
fn with_advice(error: io::Error) -> io::Error {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
    if !matches!(cause, Some(rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer))) {
        return error;
    }
    io::Error::new(
        error.kind(),
        "the server's certificate was signed by an authority that this node does not know: specify the file with \
         that authority's certificate (--tls-ca)",
    )
}
