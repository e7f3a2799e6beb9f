//! Keys that verify signatures, each with exactly one algorithm (RFC 8725, section 3.1), and their JWK form (RFC 7517).

use std::fmt;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ring::hmac;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;

use super::token::{Token, shown};

/// RFC 7518, section 3.2, requires a secret at least as long as the hash.
const SECRET_BYTES_MIN: usize = 32;

/// A key that verifies the signatures of one algorithm.
#[derive(Clone)]
pub(super) struct VerificationKey {
    /// The key's id (`kid`). A key without one is tried for every token.
    id: Option<String>,
    /// The only `iss` for which the key signs. Entra publishes the keys of all tenants together, and marks them so.
    issuer: Option<String>,
    algorithm: &'static str,
    material: Material,
}

#[derive(Clone)]
enum Material {
    Rsa(&'static RsaParameters, RsaPublicKeyComponents<Vec<u8>>),
    Point(&'static dyn VerificationAlgorithm, Vec<u8>),
    Secret(Vec<u8>),
}

/// The reason why a key cannot verify tokens. It never contains key material.
#[derive(Debug, thiserror::Error)]
pub(super) enum UnusableKey {
    #[error("it is a private key, so anyone who reads it can sign")]
    Private,
    #[error("its `kty` is not RSA, EC, OKP or oct")]
    UnknownType,
    #[error("its `{name}` is missing or not base64")]
    InvalidField { name: &'static str },
    #[error("its `alg` is {}, which is not an RSA signature algorithm", shown(algorithm))]
    NotForRsa { algorithm: String },
    #[error("its `alg` is {}, but such a key is supported only for {supported}", shown(algorithm))]
    OtherAlgorithm { algorithm: String, supported: &'static str },
    #[error("it has {bits} bits, and an RSA key must have 2048 to 8192")]
    RsaSize { bits: usize },
    #[error("its curve is {}; use P-256, P-384 or Ed25519", shown(curve))]
    UnknownCurve { curve: String },
    #[error("it has {bytes} bytes, and an uncompressed {curve} key has {expected}")]
    PointSize { curve: String, bytes: usize, expected: usize },
    #[error(
        "a shared secret needs at least {SECRET_BYTES_MIN} bytes, got {bytes}; create one with `openssl rand -hex 32`"
    )]
    ShortSecret { bytes: usize },
}

/// The reason that no key verified a token.
pub(super) struct Mismatch {
    pub(super) why: String,
    /// Whether the token may be signed with a key that the issuer published after these keys were fetched.
    pub(super) may_be_new: bool,
}

/// Checks the token's signature. Its header only selects among the keys.
pub(super) fn verify(keys: &[VerificationKey], token: &Token<'_>, has_tenants: bool) -> Result<(), Mismatch> {
    let may_match = |key: &&VerificationKey| key.id.is_none() || token.key_id.is_none() || key.id == token.key_id;
    let is_for_tenant =
        |key: &&VerificationKey| !has_tenants || key.issuer.as_ref().is_none_or(|issuer| token.is_from(issuer));
    let candidates: Vec<&VerificationKey> = keys.iter().filter(is_for_tenant).filter(may_match).collect();
    let algorithm = canonical(&token.algorithm);
    if candidates.iter().any(|key| key.algorithm == algorithm && key.verifies(token)) {
        return Ok(());
    }
    let why = match candidates.first() {
        None => {
            let ids: Vec<&str> = keys.iter().filter(is_for_tenant).filter_map(|key| key.id.as_deref()).collect();
            format!("the token's `kid` is {}, but the issuer's usable keys are {}", shown(&token.key_id), shown(&ids))
        }
        Some(first) if candidates.iter().all(|key| key.algorithm != algorithm) => format!(
            "the token's `alg` is {}, but the issuer's key is for {}; a key has one algorithm, which `alg` in its JWK sets",
            shown(algorithm),
            first.algorithm
        ),
        Some(_) => "the token's signature does not match the issuer's key".to_owned(),
    };
    let is_named = token.key_id.is_some() && candidates.iter().any(|key| key.id == token.key_id);
    Err(Mismatch { why, may_be_new: !is_named })
}

/// Returns the single name used here for an algorithm. RFC 9864 adds `Ed25519` as a second name for `EdDSA`.
fn canonical(algorithm: &str) -> &str {
    if algorithm == "Ed25519" { "EdDSA" } else { algorithm }
}

/// Returns the usable keys of a JWK set, and the reason for skipping each other key. Keys for encryption are omitted.
pub(super) fn from_set(set: &[Value], are_secrets_allowed: bool) -> (Vec<VerificationKey>, Vec<String>) {
    let mut keys = Vec::new();
    let mut skipped = Vec::new();
    for (number, jwk) in (1_usize..).zip(set) {
        let lacks_verify = |operations: &Vec<Value>| operations.iter().all(|it| it.as_str() != Some("verify"));
        if jwk["use"].as_str().is_some_and(|it| it != "sig") || jwk["key_ops"].as_array().is_some_and(lacks_verify) {
            continue;
        }
        match VerificationKey::from_jwk(jwk) {
            Ok(key) if key.is_secret() && !are_secrets_allowed => {
                skipped.push(format!("key {number}: it is a shared secret, so anyone who reads it can sign"));
            }
            Ok(key) => keys.push(key),
            Err(why) => skipped.push(format!("key {number}: {why}")),
        }
    }
    (keys, skipped)
}

/// Describes a JWK set for which [`from_set`] returned no key.
pub(super) fn none_usable(skipped: &[String]) -> String {
    match skipped.first() {
        Some(first) => format!("it has no usable key ({first})"),
        None => "it has no key for signatures".to_owned(),
    }
}

/// Decodes base64 in either alphabet, with or without padding and line breaks.
pub(super) fn decode_base64(text: &str) -> Option<Vec<u8>> {
    let text = text.split_whitespace().collect::<String>().replace('+', "-").replace('/', "_");
    BASE64_URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

impl VerificationKey {
    /// Creates an RSA key from its big-endian modulus and exponent.
    pub(super) fn rsa(n: &[u8], e: &[u8], algorithm: &str) -> Result<VerificationKey, UnusableKey> {
        let (algorithm, parameters) = match algorithm {
            "RS256" => ("RS256", &signature::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => ("RS384", &signature::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => ("RS512", &signature::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => ("PS256", &signature::RSA_PSS_2048_8192_SHA256),
            "PS384" => ("PS384", &signature::RSA_PSS_2048_8192_SHA384),
            "PS512" => ("PS512", &signature::RSA_PSS_2048_8192_SHA512),
            other => return Err(UnusableKey::NotForRsa { algorithm: other.to_owned() }),
        };
        let [n, e] = [n, e].map(|number| number.iter().copied().skip_while(|byte| *byte == 0).collect::<Vec<u8>>());
        let bits = n.len() * 8;
        if !(2048..=8192).contains(&bits) {
            return Err(UnusableKey::RsaSize { bits });
        }
        Ok(VerificationKey {
            id: None,
            issuer: None,
            algorithm,
            material: Material::Rsa(parameters, RsaPublicKeyComponents { n, e }),
        })
    }

    /// Creates a key from a point on a curve. Points on the NIST curves are in the uncompressed form of SEC 1.
    pub(super) fn point(curve: &str, point: Vec<u8>) -> Result<VerificationKey, UnusableKey> {
        let (algorithm, verifier, bytes): (&'static str, &'static dyn VerificationAlgorithm, usize) = match curve {
            "P-256" => ("ES256", &signature::ECDSA_P256_SHA256_FIXED, 65),
            "P-384" => ("ES384", &signature::ECDSA_P384_SHA384_FIXED, 97),
            "Ed25519" => ("EdDSA", &signature::ED25519, 32),
            other => return Err(UnusableKey::UnknownCurve { curve: other.to_owned() }),
        };
        if point.len() != bytes {
            return Err(UnusableKey::PointSize { curve: curve.to_owned(), bytes: point.len(), expected: bytes });
        }
        Ok(VerificationKey { id: None, issuer: None, algorithm, material: Material::Point(verifier, point) })
    }

    pub(super) fn secret(secret: Vec<u8>) -> Result<VerificationKey, UnusableKey> {
        if secret.len() < SECRET_BYTES_MIN {
            return Err(UnusableKey::ShortSecret { bytes: secret.len() });
        }
        Ok(VerificationKey { id: None, issuer: None, algorithm: "HS256", material: Material::Secret(secret) })
    }

    pub(super) fn is_secret(&self) -> bool {
        matches!(self.material, Material::Secret(_))
    }

    fn from_jwk(jwk: &Value) -> Result<VerificationKey, UnusableKey> {
        if jwk.get("d").is_some() {
            return Err(UnusableKey::Private);
        }
        let bytes =
            |name: &'static str| jwk[name].as_str().and_then(decode_base64).ok_or(UnusableKey::InvalidField { name });
        let algorithm = jwk["alg"].as_str().map(canonical);
        let curve = jwk["crv"].as_str().unwrap_or_default();
        let key = match jwk["kty"].as_str() {
            // RS256 is the default of OpenID Connect.
            Some("RSA") => VerificationKey::rsa(&bytes("n")?, &bytes("e")?, algorithm.unwrap_or("RS256")),
            Some("EC") => VerificationKey::point(curve, [vec![4], bytes("x")?, bytes("y")?].concat()),
            Some("OKP") => VerificationKey::point(curve, bytes("x")?),
            Some("oct") => VerificationKey::secret(bytes("k")?),
            _ => Err(UnusableKey::UnknownType),
        }?;
        if let Some(other) = algorithm.filter(|it| *it != key.algorithm) {
            return Err(UnusableKey::OtherAlgorithm { algorithm: other.to_owned(), supported: key.algorithm });
        }
        Ok(VerificationKey {
            id: jwk["kid"].as_str().map(str::to_owned),
            issuer: jwk["issuer"].as_str().map(str::to_owned),
            ..key
        })
    }

    fn verifies(&self, token: &Token<'_>) -> bool {
        let message = token.signed.as_bytes();
        let signature = token.signature.as_slice();
        let verified = match &self.material {
            Material::Rsa(parameters, key) => key.verify(parameters, message, signature),
            Material::Point(verifier, point) => UnparsedPublicKey::new(*verifier, point).verify(message, signature),
            Material::Secret(secret) => hmac::verify(&hmac::Key::new(hmac::HMAC_SHA256, secret), message, signature),
        };
        verified.is_ok()
    }
}

/// Omits the material, which may be a secret.
impl fmt::Debug for VerificationKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Key").field("id", &self.id).field("algorithm", &self.algorithm).finish_non_exhaustive()
    }
}
