//! Mutual TLS between nodes. Each side presents a certificate for its node name, signed by the CA that all nodes share.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig,
    SignatureScheme,
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::certificates::{CertificateName, TlsError, TlsFiles, certificate_name};
use super::handshake::close_gracefully;
use super::layout::{Refusal, RefusalKind};
use crate::base::crypto::provider;
use crate::base::pem::{self, PemError};
use crate::base::secret;
use crate::base::text_file::{self, CERTIFICATES_BYTES_MAX};
use crate::channel::Name;
use crate::channel::stream::Stream;

/// Whether a node validates its own certificate as its peers will.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OwnCertificateCheck {
    /// Validate it, so that a bad certificate is reported locally instead of through refusals.
    AsOthers,
    /// Skip validation, to test how peers handle a bad certificate.
    #[cfg(test)]
    Nothing,
}

/// The chain that the other side presented: its own certificate, then any intermediates.
pub(super) type Certificates = Vec<CertificateDer<'static>>;

/// The loaded TLS configuration for accepting and dialling.
pub(super) struct MutualTls {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
    file: PathBuf,
    own: CertificateDer<'static>,
}

impl MutualTls {
    pub(super) fn load(files: &TlsFiles, check: OwnCertificateCheck) -> Result<MutualTls, TlsError> {
        let certs = certificates(&files.cert, "certificate")?;
        let pem = |what, file: &Path, error: String| TlsError::Pem { file: file.into(), what, error };
        let key = secret::read(&files.key, CERTIFICATES_BYTES_MAX).map_err(|error| TlsError::Read {
            file: files.key.clone(),
            what: "key",
            error,
        })?;
        let key = pem::private_key(&key).map_err(|error| pem("key", &files.key, error.to_string()))?;
        let mut roots = RootCertStore::empty();
        for root in certificates(&files.ca, "certificate of an authority")? {
            let added = roots.add(root);
            added.map_err(|error| pem("certificate of an authority", &files.ca, error.to_string()))?;
        }
        let roots = Arc::new(roots);

        let provider = provider();
        let from_nodes = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
            .build()
            .expect("there is an authority, and no revocation list");
        let of_nodes = Arc::new(SignedByAuthority { roots, provider: provider.clone() });
        let own = certs.first().expect("an empty list was refused").clone();
        if check == OwnCertificateCheck::AsOthers {
            let now = UnixTime::now();
            let accepted = from_nodes.verify_client_cert(&own, &certs[1..], now).map(|_| ());
            accepted.and_then(|()| of_nodes.verify(&own, &certs[1..], now)).map_err(|error| TlsError::NotAccepted {
                cert: files.cert.clone(),
                ca: files.ca.clone(),
                reason: rustls_text(&error, "it"),
            })?;
        }

        let bad_pair = |error: rustls::Error| match error {
            rustls::Error::InconsistentKeys(_) => {
                TlsError::KeyMismatch { key: files.key.clone(), cert: files.cert.clone() }
            }
            rustls::Error::InvalidCertificate(_) => pem("certificate", &files.cert, error.to_string()),
            _ => pem("key", &files.key, error.to_string()),
        };
        let mut serving = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has what TLS 1.3 needs")
            .with_client_cert_verifier(from_nodes)
            .with_single_cert(certs.clone(), key.clone_key())
            .map_err(bad_pair)?;
        // Disable resumption: a resumed session would skip certificate checks and ignore reloaded files.
        serving.session_storage = Arc::new(NoServerSessionStorage {});
        serving.send_tls13_tickets = 0;
        let mut dialling = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has what TLS 1.3 needs")
            .dangerous()
            .with_custom_certificate_verifier(of_nodes)
            .with_client_auth_cert(certs, key)
            .map_err(bad_pair)?;
        dialling.resumption = Resumption::disabled();
        dialling.enable_sni = false;
        Ok(MutualTls {
            acceptor: Arc::new(serving).into(),
            connector: Arc::new(dialling).into(),
            file: files.cert.clone(),
            own,
        })
    }

    pub(super) async fn connect(&self, stream: TcpStream) -> io::Result<(Box<dyn Stream>, Certificates)> {
        // The name is a placeholder. `check_name` verifies the peer later, when it can be told about a mismatch.
        let name = ServerName::try_from("node").expect("a DNS name");
        opened(self.connector.connect(name, stream).into_fallible().await.map(TlsStream::Client)).await
    }

    pub(super) async fn accept(&self, stream: TcpStream) -> io::Result<(Box<dyn Stream>, Certificates)> {
        opened(self.acceptor.accept(stream).into_fallible().await.map(TlsStream::Server)).await
    }

    /// Checks that the other side's already verified certificate is issued for `node`.
    pub(super) fn check_name(&self, shown: &Certificates, node: &Name) -> Result<(), Refusal> {
        let shown = shown.first().expect("TLS asked for a certificate");
        check_name(shown, node).map_err(|error| Refusal { kind: RefusalKind::Certificate, reason: error.to_string() })
    }

    /// Checks that this node's own certificate is issued for its name.
    pub(super) fn check_own_name(&self, node: &str) -> Result<(), TlsError> {
        check_name(&self.own, node)
            .map_err(|error| TlsError::WrongName { cert: self.file.clone(), reason: error.to_string() })
    }
}

/// The reason why a certificate does not identify `node`.
#[derive(Debug, thiserror::Error)]
enum CertificateNameError {
    /// The certificate does not parse.
    #[error("the certificate of {node:?} cannot be read")]
    Unreadable { node: String },
    /// The certificate lists `names`, and lacks `expected`.
    #[error(
        "the certificate of {node:?} is for {names}: it must have the {kind} {expected} among its subject alternative \
         names"
    )]
    Mismatch { node: String, names: String, kind: &'static str, expected: String },
}

/// Checks that a certificate is issued for `node`.
fn check_name(certificate: &CertificateDer<'_>, node: &str) -> Result<(), CertificateNameError> {
    // A verified certificate always parses. If it does not, it matches no name.
    let Ok(certificate) = webpki::EndEntityCert::try_from(certificate) else {
        return Err(CertificateNameError::Unreadable { node: node.into() });
    };
    let dns: Vec<&str> = certificate.valid_dns_names().collect();
    let uris: Vec<&str> = certificate.valid_uri_names().collect();
    let expected = certificate_name(node);
    let (found, kind, expected) = match &expected {
        CertificateName::Dns(name) => (dns.iter().any(|dns| dns.eq_ignore_ascii_case(name)), "DNS name", name),
        CertificateName::Uri(name) => (uris.contains(&name.as_str()), "URI", name),
    };
    if found {
        return Ok(());
    }
    let names = if dns.is_empty() && uris.is_empty() { "nobody".into() } else { [dns, uris].concat().join(", ") };
    Err(CertificateNameError::Mismatch { node: node.into(), names, kind, expected: expected.clone() })
}

/// Accepts any server certificate signed by a trusted CA, regardless of the names in it.
#[derive(Debug)]
struct SignedByAuthority {
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
}

impl SignedByAuthority {
    fn verify(
        &self,
        shown: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let algorithms = self.provider.signature_verification_algorithms.all;
        let shown = ParsedCertificate::try_from(shown)?;
        verify_server_cert_signed_by_trust_anchor(&shown, &self.roots, between, now, algorithms)
    }
}

impl ServerCertVerifier for SignedByAuthority {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.verify(shown, between, now).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, shown, signed, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, shown, signed, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// Reads the certificates in a file, which must contain at least one.
fn certificates(file: &Path, what: &'static str) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let bytes = text_file::read_bytes(file, CERTIFICATES_BYTES_MAX).map_err(|error| TlsError::Read {
        file: file.into(),
        what,
        error,
    })?;
    let bad = |error: PemError| TlsError::Pem { file: file.into(), what, error: error.to_string() };
    pem::certificates(&bytes).map_err(bad)
}

/// Completes a handshake. On failure, closes the connection so that the other side can read the TLS alert.
async fn opened(
    handshake: Result<TlsStream<TcpStream>, (io::Error, TcpStream)>,
) -> io::Result<(Box<dyn Stream>, Certificates)> {
    match handshake {
        Ok(stream) => {
            let shown = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
            Ok((Box::new(stream), shown))
        }
        Err((error, mut stream)) => {
            close_gracefully(&mut stream).await;
            Err(error)
        }
    }
}

/// Describes a connection error in human-readable form.
pub(super) fn explain(error: &io::Error) -> String {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    inner.map_or_else(|| error.to_string(), |error| rustls_text(error, "the other side's certificate"))
}

fn rustls_text(error: &rustls::Error, certificate: &str) -> String {
    use CertificateError as Bad;
    let what = match error {
        rustls::Error::AlertReceived(alert) => match alert {
            AlertDescription::UnknownCA => "does not know the authority that signed this node's certificate",
            AlertDescription::DecryptError => {
                "cannot verify this node's certificate: another authority of the same name may have signed it"
            }
            AlertDescription::CertificateExpired => "says that this node's certificate has expired",
            AlertDescription::CertificateRequired => "requires a certificate, but this node presents none",
            AlertDescription::BadCertificate
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::AccessDenied => "does not accept this node's certificate",
            _ => return format!("the other side ended TLS: {alert:?}"),
        },
        rustls::Error::InvalidCertificate(bad) => {
            return match bad {
                Bad::UnknownIssuer | Bad::BadSignature => {
                    format!("{certificate} was signed by an authority that this node does not know")
                }
                Bad::Expired | Bad::ExpiredContext { .. } => {
                    format!("{certificate} has expired, or this machine's clock is ahead")
                }
                Bad::NotValidYet | Bad::NotValidYetContext { .. } => {
                    format!("{certificate} is not valid yet, or this machine's clock is behind")
                }
                Bad::InvalidPurpose | Bad::InvalidPurposeContext { .. } => format!(
                    "{certificate} must allow both ends of a connection: serverAuth and clientAuth in its extended key \
                     usage"
                ),
                Bad::UnsupportedSignatureAlgorithmContext { .. }
                | Bad::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => format!(
                    "{certificate} was signed in a way that is not supported: an authority's key must be ECDSA on the curve \
                     P-256 or P-384, Ed25519, or RSA of 2048 bits or more"
                ),
                // The webpki error is boxed, so match on its text.
                Bad::Other(_) if error.to_string().contains("CaUsedAsEndEntity") => format!(
                    "{certificate} is a CA certificate, not a node's: put the node's certificate first in the file, \
                     followed by any intermediate certificates"
                ),
                _ => format!("{certificate} cannot be used: {error}"),
            };
        }
        rustls::Error::InvalidMessage(_) => "does not speak TLS: give all nodes certificates, or none",
        rustls::Error::NoCertificatesPresented => "presents no certificate",
        _ => return format!("TLS failed: {error}"),
    };
    format!("the other side {what}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_has_one_certificate_form() {
        for dns in ["a", "node-1", "1a", "db.example.com", "x--y", &format!("{0}.{0}.{0}.b", "a".repeat(63))] {
            assert_eq!(certificate_name(dns), CertificateName::Dns(dns.into()));
        }
        let uris = [
            ("A", "conflux:A"),
            ("node a", "conflux:node%20a"),
            ("-a", "conflux:-a"),
            ("a-", "conflux:a-"),
            ("a..b", "conflux:a..b"),
            ("a_b", "conflux:a_b"),
            ("10.0.0.1", "conflux:10.0.0.1"),
            ("7", "conflux:7"),
            ("*.example", "conflux:%2A.example"),
            ("é%", "conflux:%C3%A9%25"),
        ];
        for (name, uri) in uris {
            assert_eq!(certificate_name(name), CertificateName::Uri(uri.into()));
        }
        let long = "a".repeat(64);
        assert_eq!(certificate_name(&long), CertificateName::Uri(format!("conflux:{long}")));
    }
}
