//! A stub that replaces TLS between nodes in builds without the `tls` feature.

use std::io;

use tokio::net::TcpStream;

use super::certificates::{TlsError, TlsFiles};
use super::layout::Refusal;
use crate::channel::Name;
use crate::channel::stream::Stream;

pub(super) enum OwnCertificateCheck {
    AsOthers,
}

pub(super) type Certificates = ();

/// Uninhabited: `load` always fails.
pub(super) enum MutualTls {}

impl MutualTls {
    pub(super) fn load(_: &TlsFiles, _: OwnCertificateCheck) -> Result<MutualTls, TlsError> {
        Err(TlsError::WithoutTls)
    }

    #[expect(clippy::unused_async, reason = "as where there is TLS")]
    pub(super) async fn connect(&self, _: TcpStream) -> io::Result<(Box<dyn Stream>, Certificates)> {
        match *self {}
    }

    #[expect(clippy::unused_async, reason = "as where there is TLS")]
    pub(super) async fn accept(&self, _: TcpStream) -> io::Result<(Box<dyn Stream>, Certificates)> {
        match *self {}
    }

    pub(super) fn check_name(&self, (): &Certificates, _: &Name) -> Result<(), Refusal> {
        match *self {}
    }

    pub(super) fn check_own_name(&self, _: &str) -> Result<(), TlsError> {
        match *self {}
    }
}

pub(super) fn explain(error: &io::Error) -> String {
    error.to_string()
}
