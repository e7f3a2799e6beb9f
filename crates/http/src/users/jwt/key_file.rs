//! Reads an issuer's keys from a file: JWK, PEM, or a shared secret. Errors never include key material.

use std::io;
use std::path::Path;

use conflux::{secret, text, text_file};
use serde_json::Value;

use super::key::{self, UnusableKey, VerificationKey, decode_base64};

const FILE_BYTES_MAX: u64 = 256 << 10;

const BEGIN: &str = "-----BEGIN ";

/// DER tags.
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const SEQUENCE: u8 = 0x30;

/// The contents of the `AlgorithmIdentifier` of each kind of key (RFC 3279, 5480 and 8410).
const RSA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x05\x00";
const P256: &[u8] = b"\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
const P384: &[u8] = b"\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x22";
const ED25519: &[u8] = b"\x06\x03\x2b\x65\x70";

/// The reason why an issuer's key file cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum IssuerKeysError {
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error(transparent)]
    Unusable(#[from] UnusableKey),

    // A JWK or a JWK set.
    #[error("it starts with {{ like a JWK, but is not valid JSON: {0}")]
    InvalidJson(#[source] serde_json::Error),
    #[error("it holds a private key, which only the issuer needs; remove `d`, `p`, `q`, `dp`, `dq` and `qi`")]
    PrivateJwk,
    #[error("{}", key::none_usable(skipped))]
    NoneUsable { skipped: Vec<String> },

    // PEM.
    #[error("a PEM section is damaged or cut off; copy the file again")]
    DamagedPem,
    #[error(
        "it holds a private key, which only the issuer needs; extract the public key with `openssl pkey -in FILE \
         -pubout`"
    )]
    PrivatePem,
    #[error("it holds a certificate; extract the public key with `openssl x509 -in FILE -pubkey -noout`")]
    Certificate,
    #[error("it has a PEM section other than -----BEGIN PUBLIC KEY-----; remove or convert that")]
    OtherPem,
    #[error("the key is not RSA, P-256, P-384 or Ed25519; for RSA-PSS, use a JWK with `alg`")]
    UnknownAlgorithm,

    // Other text, which must not be taken for a shared secret.
    #[error(
        "it holds a key in base64, not a shared secret; put a public key between the lines -----BEGIN PUBLIC KEY----- \
         and -----END PUBLIC KEY-----"
    )]
    Base64Key,
    #[error("it holds a token, or PEM or JSON in base64, not a shared secret; decode a key with `base64 -d FILE`")]
    Base64Text,
    #[error("it holds a URL, not a key; save the keys from that URL in the file, or omit the file to use discovery")]
    Url,
    #[error(
        "it holds a public key in an unsupported form; convert it to PEM, a JWK, or a JWK set ({{\"keys\": [...]}})"
    )]
    UnsupportedForm,
    #[error("it has several lines, but is neither PEM nor a JWK; write a shared secret on one line")]
    SeveralLines,
}

pub(super) fn read(path: &Path) -> Result<Vec<VerificationKey>, IssuerKeysError> {
    let keys = parse(&text_file::read(path, FILE_BYTES_MAX)?)?;
    // This read warns if other users can read the file, which is harmless for a public key. A pipe has only one read.
    if keys.iter().any(VerificationKey::is_secret) && path.is_file() {
        secret::read_text(path, FILE_BYTES_MAX)?;
    }
    Ok(keys)
}

pub(super) fn parse(text: &str) -> Result<Vec<VerificationKey>, IssuerKeysError> {
    let text = text::trimmed(text);
    if text.starts_with('{') {
        from_json(text)
    } else if text.contains("PRIVATE KEY") {
        Err(IssuerKeysError::PrivatePem)
    } else if text.contains(BEGIN) {
        text.split(BEGIN).skip(1).map(from_pem).collect()
    } else if let Some(error) = not_a_secret(text) {
        Err(error)
    } else {
        if is_decorated(text) {
            tracing::warn!(
                "the issuer's key file looks like NAME=SECRET or has quotes, and all of it counts as the secret; if no \
                 user can sign in, leave only the secret in the file"
            );
        }
        Ok(vec![VerificationKey::secret(text.as_bytes().to_vec())?])
    }
}

/// Returns whether a secret seems to be copied from a file of variables. Base64 has `=` only at its end.
fn is_decorated(text: &str) -> bool {
    let is_name = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || "_ ".contains(c));
    text.trim_end_matches('=').split_once('=').is_some_and(|(name, _)| is_name(name))
        || ['"', '\''].iter().any(|quote| text.starts_with(*quote) && text.ends_with(*quote))
}

fn from_json(text: &str) -> Result<Vec<VerificationKey>, IssuerKeysError> {
    let json: Value = conflux::plain_json::from_str(text).map_err(IssuerKeysError::InvalidJson)?;
    let set = json["keys"].as_array().map_or(std::slice::from_ref(&json), Vec::as_slice);
    if set.iter().any(|jwk| jwk.get("d").is_some()) {
        return Err(IssuerKeysError::PrivateJwk);
    }
    let (keys, skipped) = key::from_set(set, true);
    if keys.is_empty() {
        return Err(IssuerKeysError::NoneUsable { skipped });
    }
    for why in skipped {
        tracing::warn!("the issuer's key file has a key that is not used ({why})");
    }
    Ok(keys)
}

/// Parses the text that follows one [`BEGIN`].
fn from_pem(section: &str) -> Result<VerificationKey, IssuerKeysError> {
    let (label, rest) = section.split_once("-----").ok_or(IssuerKeysError::DamagedPem)?;
    let (content, _) = rest.split_once("-----END ").ok_or(IssuerKeysError::DamagedPem)?;
    // A variable that was printed verbatim may contain line breaks as two-character escapes.
    let der = decode_base64(&content.replace("\\r", "").replace("\\n", "")).ok_or(IssuerKeysError::DamagedPem);
    match label {
        "PUBLIC KEY" => from_key_info(&der?),
        "RSA PUBLIC KEY" => from_pkcs1(&der?),
        "CERTIFICATE" => Err(IssuerKeysError::Certificate),
        _ => Err(IssuerKeysError::OtherPem),
    }
}

/// Parses a `SubjectPublicKeyInfo` (RFC 5280).
fn from_key_info(der: &[u8]) -> Result<VerificationKey, IssuerKeysError> {
    let (info, _) = element(der, SEQUENCE).ok_or(IssuerKeysError::DamagedPem)?;
    let (algorithm, rest) = element(info, SEQUENCE).ok_or(IssuerKeysError::DamagedPem)?;
    // A bit string starts with the number of unused bits.
    let key =
        element(rest, BIT_STRING).and_then(|(bits, _)| bits.strip_prefix(b"\0")).ok_or(IssuerKeysError::DamagedPem)?;
    match algorithm {
        RSA => from_pkcs1(key),
        P256 => Ok(VerificationKey::point("P-256", key.to_vec())?),
        P384 => Ok(VerificationKey::point("P-384", key.to_vec())?),
        ED25519 => Ok(VerificationKey::point("Ed25519", key.to_vec())?),
        _ => Err(IssuerKeysError::UnknownAlgorithm),
    }
}

/// Parses an `RSAPublicKey` (RFC 8017).
fn from_pkcs1(der: &[u8]) -> Result<VerificationKey, IssuerKeysError> {
    let (numbers, _) = element(der, SEQUENCE).ok_or(IssuerKeysError::DamagedPem)?;
    let (n, rest) = element(numbers, INTEGER).ok_or(IssuerKeysError::DamagedPem)?;
    let (e, _) = element(rest, INTEGER).ok_or(IssuerKeysError::DamagedPem)?;
    Ok(VerificationKey::rsa(n, e, "RS256")?)
}

/// Returns the contents of the first DER element if it has this tag, and the bytes after it.
fn element(der: &[u8], tag: u8) -> Option<(&[u8], &[u8])> {
    let (length, rest) = match der.strip_prefix(&[tag])? {
        [length @ 0..=0x7f, rest @ ..] | [0x81, length, rest @ ..] => (usize::from(*length), rest),
        [0x82, high, low, rest @ ..] => (usize::from(u16::from_be_bytes([*high, *low])), rest),
        _ => return None,
    };
    rest.split_at_checked(length)
}

/// Returns an error if `text` looks like a public value, such as a URL or a public key. If that were used as
/// the shared secret, anyone could sign tokens.
fn not_a_secret(text: &str) -> Option<IssuerKeysError> {
    let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| text.starts_with(prefix));
    let is_der = |bytes: Vec<u8>| {
        element(&bytes, SEQUENCE).is_some_and(|(inner, rest)| {
            rest.is_empty() && element(inner, SEQUENCE).or(element(inner, INTEGER)).is_some()
        })
    };
    Some(if decode_base64(text.trim_matches(['"', '\''])).is_some_and(is_der) {
        IssuerKeysError::Base64Key
    } else if starts(&["LS0tLS1CRUdJTi", "eyJ", "ewog"]) {
        IssuerKeysError::Base64Text
    } else if starts(&["http://", "https://"]) {
        IssuerKeysError::Url
    } else if starts(&["ssh-", "ecdsa-sha2-"])
        || ["PUBLIC KEY", "kty\"", "<RSAKeyValue"].iter().any(|it| text.contains(it))
    {
        IssuerKeysError::UnsupportedForm
    } else if text.contains(['\n', '\r']) {
        IssuerKeysError::SeveralLines
    } else {
        return None;
    })
}
