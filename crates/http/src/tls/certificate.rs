//! A server's certificate, which follows its files.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conflux::{Digest, pem, secret, text_file};
use rustls::ServerConfig;
use tokio_rustls::TlsAcceptor;

use crate::tls::crypto::{PEM_BYTES_MAX, provider};

const RELOAD_PAUSE: Duration = Duration::from_secs(1);

/// The certificate and key with which the users' port speaks TLS.
///
/// A running server reads both files every second, and uses a new pair for new connections. It keeps the last pair while
/// the files are unusable, as they are halfway through a renewal.
#[derive(Clone, Debug)]
pub struct Certificate(Arc<CertificateFiles>);

/// The files of a certificate and its key, and the acceptor that was last loaded from them.
struct CertificateFiles {
    chain: PathBuf,
    key: PathBuf,
    acceptor: Mutex<TlsAcceptor>,
    /// The contents of the files when they were last loaded, or found unusable.
    seen: Mutex<[Option<Digest>; 2]>,
}

/// An unusable certificate or key. The text never includes the key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CertificateError(String);

impl Certificate {
    /// Reads a chain of certificates, beginning with the server's, and its private key. Both files are in PEM.
    ///
    /// # Errors
    /// Fails if a file is unusable, or if the key is not that of the certificate.
    pub fn from_files(chain: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Result<Certificate, CertificateError> {
        let chain = chain.into();
        let key = key.into();
        let seen = Mutex::new(digests(&chain, &key));
        Ok(Certificate(Arc::new(CertificateFiles { acceptor: Mutex::new(load(&chain, &key)?), chain, key, seen })))
    }

    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        self.0.acceptor.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Reloads the files whenever they change. It never returns.
    pub(crate) async fn follow(self) {
        loop {
            tokio::time::sleep(RELOAD_PAUSE).await;
            let files = self.0.clone();
            let _ = tokio::task::spawn_blocking(move || files.reload()).await;
        }
    }
}

impl CertificateFiles {
    fn reload(&self) {
        let now = digests(&self.chain, &self.key);
        if std::mem::replace(&mut *self.seen.lock().unwrap_or_else(PoisonError::into_inner), now) == now {
            return;
        }
        match load(&self.chain, &self.key) {
            Ok(acceptor) => {
                *self.acceptor.lock().unwrap_or_else(PoisonError::into_inner) = acceptor;
                tracing::info!("the users' port has a new certificate from {}", self.chain.display());
            }
            Err(error) => tracing::warn!("the users' port keeps its certificate: {error}"),
        }
    }
}

impl fmt::Debug for CertificateFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.chain.fmt(f)
    }
}

fn digests(chain: &Path, key: &Path) -> [Option<Digest>; 2] {
    // A pipe can be read only once.
    let read = |file: &Path| file.is_file().then(|| text_file::read_bytes(file, PEM_BYTES_MAX).ok())?;
    [chain, key].map(|file| read(file).map(|bytes| Digest::of_bytes(&bytes)))
}

fn load(chain: &Path, key: &Path) -> Result<TlsAcceptor, CertificateError> {
    let bad =
        |file: &Path, why: &dyn fmt::Display| CertificateError(format!("cannot use {}: {why}", secret::shown(file)));
    let bytes = text_file::read_bytes(chain, PEM_BYTES_MAX).map_err(|why| bad(chain, &why))?;
    let certificates = pem::certificates(&bytes).map_err(|why| bad(chain, &why))?;
    let bytes = secret::read(key, PEM_BYTES_MAX).map_err(|why| bad(key, &why))?;
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("the provider has what TLS needs")
        .with_no_client_auth()
        .with_single_cert(certificates, pem::private_key(&bytes).map_err(|why| bad(key, &why))?)
        .map_err(|why| {
            bad(key, &format!("it must be the key of the first certificate in {} ({why})", chain.display()))
        })?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config).into())
}
