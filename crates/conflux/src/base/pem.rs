//! Reads PEM certificates and private keys (RFC 7468).
//!
//! The library's errors are discarded, because they can quote a line of a key.

use conflux_core::text;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::base::crypto::provider;

/// The markers of all sections that hold certificates. The library reads only the first kind.
const CERTIFICATE_MARKERS: [&str; 4] =
    ["BEGIN CERTIFICATE-", "BEGIN X509 CERTIFICATE-", "BEGIN TRUSTED CERTIFICATE-", "BEGIN PKCS7-"];

/// An error from reading certificates or a key from a PEM file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PemError {
    /// The file has no certificate.
    #[error(
        "no line in it begins with -----BEGIN CERTIFICATE-----; if it has a certificate in another format, such as \
         DER, convert it with `openssl x509 -in FILE -out NEW`"
    )]
    NoCertificate,
    /// The file has certificates that the library skips.
    #[error(
        "{skipped} of its certificate sections cannot be read: each must have -----BEGIN CERTIFICATE----- at the start \
         of a line. Convert other forms with `openssl x509 -in FILE` or `openssl pkcs7 -print_certs -in FILE`"
    )]
    SkippedCertificates {
        /// The number of sections that were skipped.
        skipped: usize,
    },
    /// A section of a file with certificates is invalid.
    #[error("a section is damaged or cut off, or has lost its line breaks: copy the file again")]
    DamagedCertificate,
    /// The file has no private key that can be read without a passphrase.
    #[error(
        "no line in it begins with -----BEGIN PRIVATE KEY-----; if it has a key with a passphrase or in another \
         format, such as DER, convert it with `openssl pkey -in FILE -out NEW`"
    )]
    NoKey,
    /// A section of a file with a key is invalid, or is encrypted in OpenSSL's legacy form.
    #[error(
        "a section is damaged or cut off, or has lost its line breaks: copy the file again. If the key has a \
         passphrase, remove that with `openssl pkey -in FILE -out NEW`"
    )]
    DamagedKey,
    /// The cryptography provider does not accept the key.
    #[error(
        "the key is damaged or of an unsupported kind: it must be ECDSA on the curve P-256 or P-384, Ed25519, or RSA \
         of 2048 to 4096 bits"
    )]
    UnsupportedKey,
}

/// Decodes a file. Text outside the sections may be in any encoding, because tools write names there.
fn decoded(bytes: &[u8]) -> String {
    // Files that were concatenated have a byte-order mark at the start of each part.
    text::decode_lossy(bytes).replace('\u{feff}', "")
}

/// Parses all certificates in a PEM file. Returns at least one.
///
/// # Errors
/// Fails if there is no certificate, or if one cannot be read.
pub fn certificates(bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let text = decoded(bytes);
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let certificates = certificates.map_err(|_| PemError::DamagedCertificate)?;
    // The library silently skips a section that is indented or has another label, which would shorten a chain.
    let sections: usize = CERTIFICATE_MARKERS.into_iter().map(|marker| text.matches(marker).count()).sum();
    if sections > certificates.len() {
        return Err(PemError::SkippedCertificates { skipped: sections - certificates.len() });
    }
    if certificates.is_empty() {
        return Err(PemError::NoCertificate);
    }
    Ok(certificates)
}

/// Parses the first private key in a PEM file.
///
/// # Errors
/// Fails if there is no key, or if the key is damaged, has a passphrase, or is of an unsupported kind.
pub fn private_key(bytes: &[u8]) -> Result<PrivateKeyDer<'static>, PemError> {
    let key = PrivateKeyDer::from_pem_slice(decoded(bytes).as_bytes()).map_err(|error| match error {
        pem::Error::NoItemsFound => PemError::NoKey,
        _ => PemError::DamagedKey,
    })?;
    provider().key_provider.load_private_key(key.clone_key()).map_err(|_| PemError::UnsupportedKey)?;
    Ok(key)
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
    fn a_key_parses_however_its_file_was_saved() {
        let pem = key();
        let same = private_key(pem.as_bytes()).expect("it is whole");
        let marked = format!("\u{feff}{pem}");
        for saved in [
            pem.replace('\n', "\r\n").into_bytes(),
            pem.trim_end().as_bytes().to_vec(),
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
        let joined = format!("\u{feff}{one}\u{feff}{other}");
        assert_eq!(certificates(joined.as_bytes()), Ok(both.clone()));
        assert_eq!(certificates(format!("{one}{}{other}", key()).as_bytes()), Ok(both));
        let labels = ["X509 CERTIFICATE", "TRUSTED CERTIFICATE", "PKCS7"];
        let mut bundles = labels.map(|label| format!("{one}{}", other.replace("CERTIFICATE", label))).to_vec();
        bundles.push(format!("{one}  {other}"));
        bundles.push(format!("{}{other}", one.trim_end()));
        for bundle in bundles {
            assert_eq!(certificates(bundle.as_bytes()), Err(PemError::SkippedCertificates { skipped: 1 }), "{bundle}");
        }
        let cut = format!("{one}{}", &other[..100]);
        assert_eq!(certificates(cut.as_bytes()), Err(PemError::DamagedCertificate));
        assert_eq!(certificates(key().as_bytes()), Err(PemError::NoCertificate));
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
            (pem.replace("-----END PRIVATE KEY-----", ""), "damaged or cut off"),
            (pem.replacen("KEY-----", "KEY", 1), "damaged or cut off"),
            (damaged, "damaged or cut off"),
            (pem.replace('\n', " "), "has lost its line breaks"),
            (pem.replace('\n', "\\n"), "has lost its line breaks"),
            (section("ENCRYPTED PRIVATE KEY", &secret), "a key with a passphrase"),
            (section("EC PRIVATE KEY", &old), "the key has a passphrase"),
            // Only the identifier of the curve P-521.
            (section("PRIVATE KEY", "MAcGBSuBBAAj"), "it must be ECDSA on the curve P-256"),
            (section("PRIVATE KEY", &secret[..40]), "the key is damaged"),
            (section("OPENSSH PRIVATE KEY", &secret), "in another format"),
            (certificate(), "no line in it begins with -----BEGIN PRIVATE KEY-----"),
            (secret.clone(), "no line in it begins with -----BEGIN PRIVATE KEY-----"),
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
        assert_eq!(private_key(b"\x30\x81\x87\x02"), Err(PemError::NoKey));
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_input_causes_no_panic(text in "((-----(BEGIN|END) ?)?(PRIVATE KEY|CERTIFICATE)?(-----)?[A-Za-z0-9+/=\\\\\n ]{0,12}){0,8}") {
            let _ = (private_key(text.as_bytes()), certificates(text.as_bytes()));
        }
    }
}
