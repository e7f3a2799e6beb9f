//! The certificates in use, which can be reloaded at run time.

use std::sync::{Arc, Mutex};

use super::certificates::{TlsError, TlsFiles};
use super::tls::{MutualTls, OwnCertificateCheck};
use crate::channel::lock::lock;

impl TlsFiles {
    /// Checks that the named node can use these files now: they are readable, they belong together, they have not
    /// expired, and the certificate is issued for the node.
    ///
    /// # Errors
    /// Returns the problem, with the name of the file.
    pub fn check(&self, node: &str) -> Result<(), TlsError> {
        MutualTls::load(self, OwnCertificateCheck::AsOthers)?.check_own_name(node)
    }
}

pub(super) struct TlsSlot {
    files: Option<TlsFiles>,
    current: Mutex<Option<Arc<MutualTls>>>,
}

impl TlsSlot {
    pub(super) fn load(files: Option<TlsFiles>) -> Result<TlsSlot, TlsError> {
        let tls = files.as_ref().map(|files| MutualTls::load(files, OwnCertificateCheck::AsOthers)).transpose()?;
        Ok(TlsSlot { files, current: Mutex::new(tls.map(Arc::new)) })
    }

    pub(super) fn current(&self) -> Option<Arc<MutualTls>> {
        lock(&self.current).clone()
    }

    /// Reloads the files. On error, the previous certificates stay in use.
    pub(super) fn reload(&self, node: Option<&str>) -> Result<(), TlsError> {
        let files = self.files.as_ref().ok_or(TlsError::NotConfigured)?;
        let tls = MutualTls::load(files, OwnCertificateCheck::AsOthers)?;
        if let Some(node) = node {
            tls.check_own_name(node)?;
        }
        self.replace(tls);
        Ok(())
    }

    pub(super) fn replace(&self, tls: MutualTls) {
        *lock(&self.current) = Some(Arc::new(tls));
    }
}
