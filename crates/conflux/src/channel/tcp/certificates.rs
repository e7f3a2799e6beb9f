//! A node's certificate files, how a certificate names a node, and the related errors.

use std::fmt::Write as _;
use std::io;
use std::path::PathBuf;

use crate::base::secret;

/// Paths of the PEM files with a node's certificate, its key, and the CA that signs the certificates of all nodes.
///
/// The certificate must be issued for the node's name: see [`certificate_name`]. If it has an extended key usage, that
/// must include both `serverAuth` and `clientAuth`. `conflux tls init` creates such files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// The node's certificate, followed by any intermediate certificates.
    pub cert: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
    /// The certificates of the trusted CAs. List several while one CA replaces another.
    pub ca: PathBuf,
}

impl TlsFiles {
    /// Creates the set from the three paths.
    pub fn new(cert: impl Into<PathBuf>, key: impl Into<PathBuf>, ca: impl Into<PathBuf>) -> TlsFiles {
        TlsFiles { cert: cert.into(), key: key.into(), ca: ca.into() }
    }
}

/// The subject alternative name that identifies a node in its certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateName {
    /// A DNS name: the node's name, unchanged.
    Dns(String),
    /// A URI: `conflux:` followed by the node's name. Every byte except letters, digits, `-`, `.`, `_` and `~` is
    /// written as `%` and two upper-case hexadecimal digits.
    Uri(String),
}

/// Returns the subject alternative name that a node's certificate must contain.
///
/// A node's name can be any string, but a name in a certificate cannot. A node name that is a valid DNS name
/// (lower-case letters, digits and hyphens, with dots between labels) is used as one, so that certificates from
/// ordinary CAs work. Any other name becomes a URI. A DNS name must match in full: a wildcard matches no node.
///
/// ```
/// use conflux::channel::tcp::{CertificateName, certificate_name};
///
/// assert_eq!(certificate_name("node-a.example"), CertificateName::Dns("node-a.example".into()));
/// assert_eq!(certificate_name("Node A"), CertificateName::Uri("conflux:Node%20A".into()));
/// ```
pub fn certificate_name(node: &str) -> CertificateName {
    let is_label = |label: &str| {
        let good = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        (1..=63).contains(&label.len()) && label.bytes().all(good) && !label.starts_with('-') && !label.ends_with('-')
    };
    // A numeric last label would look like an IP address.
    let is_address = node.rsplit('.').next().is_some_and(|label| label.bytes().all(|byte| byte.is_ascii_digit()));
    if node.len() <= 253 && node.split('.').all(is_label) && !is_address {
        return CertificateName::Dns(node.into());
    }
    let mut uri = String::from("conflux:");
    for byte in node.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => uri.push(char::from(byte)),
            byte => write!(uri, "%{byte:02X}").expect("a string takes everything"),
        }
    }
    CertificateName::Uri(uri)
}

/// An error from loading or validating certificates.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file cannot be read.
    #[error("{}: {error}; specify the file with the {what}", secret::shown(.file))]
    Read {
        /// The file.
        file: PathBuf,
        /// The expected contents.
        what: &'static str,
        /// The I/O error.
        error: io::Error,
    },
    /// A file does not have the expected contents.
    #[error("{}: cannot be used as {what}: {error}", .file.display())]
    Pem {
        /// The file.
        file: PathBuf,
        /// The expected contents.
        what: &'static str,
        /// Why the contents cannot be used.
        error: String,
    },
    /// The key does not match the certificate.
    #[error("{}: not the key of the certificate in {}: use a matching key and certificate", .key.display(), .cert.display())]
    KeyMismatch {
        /// The key's file.
        key: PathBuf,
        /// The certificate's file.
        cert: PathBuf,
    },
    /// The other nodes would reject the certificate.
    #[error("{}: {reason} (the authority's certificate is in {})", .cert.display(), .ca.display())]
    NotAccepted {
        /// The certificate's file.
        cert: PathBuf,
        /// The CA's file.
        ca: PathBuf,
        /// Why the certificate would be rejected.
        reason: String,
    },
    /// The certificate is for another node.
    #[error("{}: {reason}", .cert.display())]
    WrongName {
        /// The certificate's file.
        cert: PathBuf,
        /// The names in the certificate, and the required name.
        reason: String,
    },
    /// A reload was requested, but the channel was opened without certificates.
    #[error(
        "the channel was opened without certificates, and cannot enable TLS while it runs: restart the node with them"
    )]
    NotConfigured,
    /// Certificates were given, but the library was built without the `tls` feature.
    #[error("this program was built without TLS: build `conflux` with its feature `tls`")]
    WithoutTls,
}
