//! Reads PEM certificates and private keys (RFC 7468), including ones reformatted by users, Windows or environment
//! variables.
//!
//! PEM libraries require the original line structure, and their errors quote the lines that they cannot parse. Here a
//! section is the text between its two markers, regardless of line breaks, and errors give a line number but never key
//! material. Text outside the sections may be in any encoding, because tools write names there.

use std::fmt;

use conflux_core::text;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::base::crypto::provider;

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";

/// How [`BEGIN`] appears in a PEM file that was base64-encoded as a whole, as Kubernetes secrets are.
const BEGIN_IN_BASE64: &str = "LS0tLS1CRUdJTi";

/// Descriptions of known PEM section labels, for error messages. A label read from a file is never shown, because it
/// would include key material if its closing dashes were missing.
const KINDS: [(&str, &str); 13] = [
    ("CERTIFICATE", "a certificate"),
    ("X509 CERTIFICATE", "a certificate"),
    ("TRUSTED CERTIFICATE", "a certificate with OpenSSL's trust settings, which `openssl x509 -in FILE` removes"),
    ("PRIVATE KEY", "a private key"),
    ("EC PRIVATE KEY", "a private key"),
    ("RSA PRIVATE KEY", "a private key"),
    ("ENCRYPTED PRIVATE KEY", "a private key with a passphrase"),
    ("DSA PRIVATE KEY", "a DSA key, which TLS does not use any more"),
    ("OPENSSH PRIVATE KEY", "an OpenSSH key, which cannot be used with certificates"),
    ("PUBLIC KEY", "a public key"),
    ("CERTIFICATE REQUEST", "a request for a certificate, which an authority has yet to sign"),
    ("X509 CRL", "a list of revoked certificates, which nodes do not check"),
    ("PKCS7", "a PKCS #7 bundle, which `openssl pkcs7 -print_certs -in FILE` unpacks"),
];

/// An error from reading certificates or a key from a PEM file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PemError {
    /// There is no section of the required kind.
    #[error("there is no -----BEGIN {wanted}----- in it{}", Instead(.found))]
    Missing {
        /// The required section label.
        wanted: &'static str,
        /// Descriptions of what the file contains instead.
        found: Vec<&'static str>,
    },
    /// A section has no end marker.
    #[error("line {line} begins a section that has no end: the file seems to be cut off")]
    Cut {
        /// The line at which the section begins, from 1.
        line: usize,
    },
    /// A section holds certificates in an unsupported form. Skipping it would silently omit them.
    #[error(
        "the section that begins at line {line} is not a plain certificate and cannot be read: it is {found}. Convert \
         or remove it"
    )]
    NotRead {
        /// The line at which the section begins, from 1.
        line: usize,
        /// A description of the section.
        found: &'static str,
    },
    /// The contents of a section are invalid.
    #[error("the section that begins at line {line} is damaged: copy the file again")]
    Damaged {
        /// The line at which the section begins, from 1.
        line: usize,
    },
    /// The key is encrypted, and a node cannot ask for a passphrase.
    #[error(
        "the key has a passphrase, and a node cannot ask for it: write the key without one, using `openssl pkey -in \
         FILE -out NEW`, and let only the node's user read it"
    )]
    Passphrase,
    /// The cryptography provider does not accept the key.
    #[error("{0}: a key must be ECDSA on the curve P-256 or P-384, Ed25519, or RSA of 2048 to 4096 bits")]
    Unsupported(&'static str),
}

/// Displays what a file contains instead of the required section.
struct Instead<'a>(&'a [&'static str]);

impl fmt::Display for Instead<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            [] => f.write_str("; if it is in another format, such as DER, convert it to PEM"),
            found => write!(f, "; it contains {}", found.join(" and ")),
        }
    }
}

/// The text between a BEGIN marker and its END marker.
struct Section<'a> {
    line: usize,
    label: &'a str,
    content: &'a str,
}

fn sections(text: &str) -> Result<Vec<Section<'_>>, PemError> {
    let mut sections = Vec::new();
    let mut at = 0;
    let mut line = 1;
    while let Some(offset) = text[at..].find(BEGIN) {
        let begin = at + offset;
        line += text[at..begin].matches('\n').count();
        let rest = &text[begin + BEGIN.len()..];
        let cut = PemError::Cut { line };
        let (label, rest) = rest.split_once(DASHES).ok_or(cut.clone())?;
        let end = format!("-----END {label}-----");
        let (content, rest) = rest.split_once(&end).ok_or(cut)?;
        sections.push(Section { line, label, content });
        at = text.len() - rest.len();
        line += text[begin..at].matches('\n').count();
    }
    Ok(sections)
}

impl Section<'_> {
    /// Whether the key needs a passphrase, according to its label or OpenSSL's legacy header.
    fn is_encrypted(&self) -> bool {
        self.label == "ENCRYPTED PRIVATE KEY"
            || self.content.contains("Proc-Type:") && self.content.contains("ENCRYPTED")
    }

    fn kind(&self) -> Option<&'static str> {
        KINDS.iter().find(|(label, _)| *label == self.label).map(|(_, kind)| *kind)
    }

    /// Rewrites the section in the standard form that every library reads, under the given label.
    fn plain(&self, label: &str) -> String {
        // A variable that was printed verbatim may contain line breaks as two-character escapes.
        let content = self.content.replace("\\r", "").replace("\\n", "");
        let content: String = content.split_whitespace().collect();
        format!("{BEGIN}{label}{DASHES}\n{content}\n-----END {label}-----\n")
    }
}

fn missing(wanted: &'static str, text: &str, sections: &[Section<'_>]) -> PemError {
    let mut found: Vec<&str> = sections.iter().filter_map(Section::kind).collect();
    found.dedup();
    if text.trim_start().starts_with(BEGIN_IN_BASE64) {
        found.push("PEM data encoded with base64 once more, which `base64 -d FILE` undoes");
    }
    PemError::Missing { wanted, found }
}

/// Parses all certificates in a PEM file. Returns at least one.
///
/// # Errors
/// Fails if there is no certificate, or if one is damaged.
pub fn certificates(bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let text = text::decode_lossy(bytes);
    let sections = sections(&text)?;
    let (certificates, others): (Vec<_>, Vec<_>) =
        sections.iter().partition(|section| matches!(section.label, "CERTIFICATE" | "X509 CERTIFICATE"));
    // Keys and revocation lists are safe to ignore, but certificates in another form would be silently omitted.
    let holds_more = |section: &Section<'_>| matches!(section.label, "TRUSTED CERTIFICATE" | "PKCS7");
    if let Some(section) = others.iter().find(|section| !certificates.is_empty() && holds_more(section)) {
        let found = section.kind().unwrap_or("of an unsupported kind");
        return Err(PemError::NotRead { line: section.line, found });
    }
    let read = certificates.into_iter().map(|section| {
        let certificate = CertificateDer::from_pem_slice(section.plain("CERTIFICATE").as_bytes());
        certificate.map_err(|_| PemError::Damaged { line: section.line })
    });
    let read = read.collect::<Result<Vec<_>, _>>()?;
    if read.is_empty() { Err(missing("CERTIFICATE", &text, &sections)) } else { Ok(read) }
}

/// Parses the first private key in a PEM file.
///
/// # Errors
/// Fails if there is no key, or if the key is damaged, has a passphrase, or is of an unsupported kind.
pub fn private_key(bytes: &[u8]) -> Result<PrivateKeyDer<'static>, PemError> {
    let text = text::decode_lossy(bytes);
    let sections = sections(&text)?;
    let labels = ["PRIVATE KEY", "EC PRIVATE KEY", "RSA PRIVATE KEY", "ENCRYPTED PRIVATE KEY"];
    let Some(section) = sections.iter().find(|section| labels.contains(&section.label)) else {
        return Err(missing("PRIVATE KEY", &text, &sections));
    };
    if section.is_encrypted() {
        return Err(PemError::Passphrase);
    }
    let key = PrivateKeyDer::from_pem_slice(section.plain(section.label).as_bytes())
        .map_err(|_| PemError::Damaged { line: section.line })?;
    // Replace the library's error, which refers to its internal types.
    match provider().key_provider.load_private_key(key.clone_key()) {
        Ok(_) => Ok(key),
        Err(_) => Err(PemError::Unsupported(kind_of(key.secret_der()))),
    }
}

/// Explains why a key was rejected, based on the object identifiers in it (RFC 5480, RFC 8410, RFC 8017).
fn kind_of(der: &[u8]) -> &'static str {
    let kinds: [(&[u8], &str); 4] = [
        (&[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x23], "the key is on the curve P-521, which is not supported"),
        (&[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x0a], "the key is on the curve secp256k1, which is not supported"),
        (&[0x06, 0x03, 0x2b, 0x65, 0x71], "the key is an Ed448 key, which is not supported"),
        (
            &[0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x01],
            "the RSA key is damaged, or of a length that is not supported",
        ),
    ];
    let found = kinds.iter().find(|(id, _)| der.windows(id.len()).any(|bytes| bytes == *id));
    found.map_or("the key is damaged, or of a kind that is not supported", |(_, what)| *what)
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};

    use super::*;

    fn key() -> String {
        KeyPair::generate().expect("it can be made").serialize_pem()
    }

    fn certificate() -> String {
        let params = CertificateParams::new(vec!["a".into()]).expect("the name is good");
        params.self_signed(&KeyPair::generate().expect("it can be made")).expect("it can be signed").pem()
    }

    fn content(pem: &str) -> String {
        pem.lines().filter(|line| !line.starts_with('-')).collect()
    }

    #[test]
    fn a_key_parses_regardless_of_line_breaks() {
        let pem = key();
        let same = private_key(pem.as_bytes()).expect("it is whole");
        let marked = format!("\u{feff}{pem}");
        for saved in [
            pem.replace('\n', "\r\n").into_bytes(),
            pem.replace('\n', " ").into_bytes(),
            pem.replace('\n', "\\n").into_bytes(),
            pem.trim_end().replace('\n', "\n    ").into_bytes(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.clone().into_bytes(),
            [b"    friendlyName: M\xfcller\n", pem.as_bytes()].concat(),
        ] {
            assert_eq!(private_key(&saved), Ok(same.clone_key()), "{}", String::from_utf8_lossy(&saved).len());
        }
    }

    #[test]
    fn no_certificate_in_a_bundle_is_skipped() {
        let one = certificate();
        let other = certificate();
        let both = certificates(format!("{one}{other}").as_bytes()).expect("both are whole");
        assert_eq!(both.len(), 2);
        let joined = format!("\u{feff}{}{}", one.trim_end(), other.trim_end());
        assert_eq!(certificates(joined.as_bytes()), Ok(both.clone()));
        assert_eq!(certificates(format!("{one}{}{other}", key()).as_bytes()), Ok(both));
        for label in ["TRUSTED CERTIFICATE", "PKCS7"] {
            let unread = other.replace("CERTIFICATE", label);
            let error = certificates(format!("{one}{unread}").as_bytes()).expect_err(label).to_string();
            let line = one.lines().count() + 1;
            assert!(
                error.contains(&format!("begins at line {line} is not a plain certificate and cannot be read")),
                "{error}"
            );
        }
    }

    #[test]
    fn errors_name_the_problem_without_revealing_the_key() {
        let pem = key();
        let secret = content(&pem);
        let damaged = pem.replacen(&secret[20..30], "?", 1);
        let section =
            |label: &str, content: &str| format!("-----BEGIN {label}-----\n{content}\n-----END {label}-----\n");
        let old = format!("Proc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\n{secret}");
        let cases = [
            (pem.replace("-----END PRIVATE KEY-----", ""), "line 1 begins a section that has no end"),
            (pem.replacen("KEY-----", "KEY", 1), "line 1 begins a section that has no end"),
            (format!("\n{damaged}"), "line 2 is damaged"),
            (section("ENCRYPTED PRIVATE KEY", &secret), "the key has a passphrase"),
            (section("EC PRIVATE KEY", &old), "the key has a passphrase"),
            // Only the identifier of the curve.
            (section("PRIVATE KEY", "MAcGBSuBBAAj"), "the curve P-521, which is not supported: a key must be"),
            (section("PRIVATE KEY", &secret[..40]), "the key is damaged, or of a kind"),
            (
                section("OPENSSH PRIVATE KEY", &secret),
                "no -----BEGIN PRIVATE KEY----- in it; it contains an OpenSSH key",
            ),
            (certificate(), "no -----BEGIN PRIVATE KEY----- in it; it contains a certificate"),
            (secret.clone(), "no -----BEGIN PRIVATE KEY----- in it"),
            ("LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0t".into(), "once more, which `base64 -d FILE` undoes"),
        ];
        for (file, expected) in cases {
            let error = private_key(file.as_bytes()).expect_err(expected);
            assert!(error.to_string().contains(expected), "{error}");
            let shown = format!("{error} {error:?}");
            assert!(
                !secret.as_bytes().windows(6).any(|part| shown.contains(&*String::from_utf8_lossy(part))),
                "{shown}"
            );
        }
        let error = private_key(b"\x30\x81\x87\x02").expect_err("it is DER").to_string();
        assert!(error.contains("convert it to PEM"), "{error}");
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_input_causes_no_panic(text in "((-----(BEGIN|END) ?)?(PRIVATE KEY|CERTIFICATE)?(-----)?[A-Za-z0-9+/=\\\\\n ]{0,12}){0,8}") {
            let _ = (private_key(text.as_bytes()), certificates(text.as_bytes()));
        }
    }
}
