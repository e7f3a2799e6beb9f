//! Parses a token in the compact form of RFC 7515, and checks its claims (RFC 7519).

use std::time::{Duration, SystemTime};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use conflux::text;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// How far the issuer's clock may be ahead of the node's. `exp` has no leeway, because the socket ends at that time.
const LEEWAY_SECONDS: f64 = 30.0;

/// The end of the year 9999. A later `exp` is cut to this, which every system can represent.
const EXPIRY_SECONDS_MAX: f64 = 253_402_300_799.0;

const SHOWN_CHARS_MAX: usize = 200;

/// Stands for the claim `tid` in the `iss` of a provider with many tenants.
pub(super) const TENANT: &str = "{tenantid}";

/// A claim that tokens must have, and its accepted values. `None` means that the operator has waived the check.
pub(super) type Rule = (String, Option<Vec<String>>);

/// A token whose signature has not been checked.
pub(super) struct Token<'a> {
    pub(super) algorithm: String,
    pub(super) key_id: Option<String>,
    pub(super) issuer: String,
    /// The claim `tid`, if it is fit to be part of a user's id.
    pub(super) tenant: Option<String>,
    /// The text that the signature covers.
    pub(super) signed: &'a str,
    pub(super) signature: Vec<u8>,
    payload: String,
}

/// The claims of a token that is for this application and valid now.
pub(super) struct Claims {
    pub(super) subject: String,
    pub(super) expires: SystemTime,
    pub(super) all: Map<String, Value>,
}

/// The reason why a text is not a signed token.
#[derive(Debug, thiserror::Error)]
pub(super) enum MalformedToken {
    #[error("the token starts with \"Bearer \"; the page must pass the token alone")]
    BearerPrefix,
    #[error(
        "the token is not a signed JWT, which has three parts separated by dots; configure the issuer to issue JWTs \
         instead of opaque or encrypted tokens"
    )]
    NotAJwt,
    #[error("the token's header is malformed, or has no `alg`")]
    Header,
    #[error("the token is not signed")]
    Unsigned,
    #[error("the token's header requires extensions (`crit`), and none is supported")]
    Extensions,
    #[error("the token's payload is malformed, or has no `iss`")]
    Payload,
    #[error("the token's signature is malformed")]
    Signature,
}

/// The reason why the claims of a signed token are not accepted.
#[derive(Debug, thiserror::Error)]
pub(super) enum ClaimError {
    #[error("the token's payload is invalid: {0}")]
    Payload(#[source] serde_json::Error),
    #[error("the token's `{name}` is {found}; expected {expected}")]
    Unexpected { name: String, found: String, expected: String },
    #[error("the token expired {seconds:.0} s ago, by the cluster's clocks")]
    Expired { seconds: f64 },
    #[error("the token is not valid for another {seconds:.0} s (`nbf`); check this node's clock")]
    NotYetValid { seconds: f64 },
}

/// A token's header. `jwk`, `jku`, `x5c` and `x5u` are deliberately not read: a token must not choose its own key.
#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<IgnoredAny>,
}

/// The token's issuer and tenant, which are the only claims read before the signature is checked.
#[derive(Deserialize)]
struct Origin {
    iss: String,
    #[serde(default)]
    tid: Value,
}

impl<'a> Token<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Token<'a>, MalformedToken> {
        if text.starts_with("Bearer ") {
            return Err(MalformedToken::BearerPrefix);
        }
        let parts: Vec<&str> = text.splitn(4, '.').collect();
        let [header, payload, signature] = parts[..] else {
            return Err(MalformedToken::NotAJwt);
        };
        let signed = &text[..header.len() + 1 + payload.len()];
        let (Header { alg, kid, crit }, _) = object::<Header>(header).ok_or(MalformedToken::Header)?;
        if alg.eq_ignore_ascii_case("none") || signature.is_empty() {
            return Err(MalformedToken::Unsigned);
        }
        if crit.is_some() {
            return Err(MalformedToken::Extensions);
        }
        let (Origin { iss, tid }, payload) = object::<Origin>(payload).ok_or(MalformedToken::Payload)?;
        let signature = BASE64_URL_SAFE_NO_PAD.decode(signature).map_err(|_| MalformedToken::Signature)?;
        let is_plain =
            |tid: &&str| !tid.is_empty() && tid.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        let tenant = tid.as_str().filter(is_plain).map(str::to_owned);
        Ok(Token { algorithm: alg, key_id: kid, issuer: iss, tenant, signed, signature, payload })
    }

    /// Returns whether the token's `iss` is `issuer`, in which [`TENANT`] stands for the token's own tenant.
    pub(super) fn is_from(&self, issuer: &str) -> bool {
        match issuer.contains(TENANT) {
            true => self.tenant.as_ref().is_some_and(|tenant| issuer.replace(TENANT, tenant) == self.issuer),
            false => issuer == self.issuer,
        }
    }

    /// Checks the claims. The caller must have checked the signature.
    pub(super) fn claims(&self, rules: &[Rule], now: SystemTime) -> Result<Claims, ClaimError> {
        let all: Map<String, Value> = conflux::plain_json::from_str(&self.payload).map_err(ClaimError::Payload)?;
        let wrong = |name: &str, expected: &str| {
            let found = all.get(name).map_or_else(|| "missing".to_owned(), shown);
            ClaimError::Unexpected { name: name.to_owned(), found, expected: expected.to_owned() }
        };
        for (name, values) in rules.iter().filter_map(|(name, values)| Some((name, values.as_ref()?))) {
            if !all.get(name).is_some_and(|claim| values.iter().any(|value| has_value(claim, value))) {
                let hint = if name == "aud" { audience_hint(&all, values) } else { String::new() };
                let expected = Vec::from_iter(values.iter().map(shown)).join(" or ") + &hint;
                return Err(wrong(name, &expected));
            }
        }
        let seconds =
            |name: &str| all.get(name).and_then(Value::as_f64).ok_or_else(|| wrong(name, "seconds since 1970"));
        let now = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        let expires = seconds("exp")?;
        if expires <= now {
            return Err(ClaimError::Expired { seconds: now - expires });
        }
        let early = if all.contains_key("nbf") { seconds("nbf")? - now } else { 0.0 };
        if early > LEEWAY_SECONDS {
            return Err(ClaimError::NotYetValid { seconds: early });
        }
        let subject = all.get("sub").and_then(Value::as_str).filter(|subject| !subject.is_empty());
        let subject = subject.ok_or_else(|| wrong("sub", "a string that is not empty"))?.to_owned();
        let expires = SystemTime::UNIX_EPOCH + Duration::from_secs_f64(expires.min(EXPIRY_SECONDS_MAX));
        Ok(Claims { subject, expires, all })
    }
}

/// Returns the remedy for a token whose `aud` is not among the `expected` ones, if its claims suggest one.
fn audience_hint(claims: &Map<String, Value>, expected: &[String]) -> String {
    let client = ["azp", "client_id", "cid", "appid"].into_iter().find(|name| claims.contains_key(*name));
    let is_general = claims.get("aud").is_none_or(|aud| has_value(aud, "account"));
    match client {
        Some(name) if is_general => {
            format!(
                ". Its `aud` names no application; if its `{name}`, {}, is yours, add {name}=... to the issuer in place of the audience",
                shown(&claims[name])
            )
        }
        None if !claims.contains_key("aud") => {
            ". If the issuer serves only this application, add aud=* to it in place of the audience".into()
        }
        _ if expected.iter().any(|it| it.contains(',')) => ". For several audiences, repeat the option".into(),
        _ => String::new(),
    }
}

/// Returns whether a claim is or includes `wanted`.
fn has_value(claim: &Value, wanted: &str) -> bool {
    match claim {
        Value::Array(items) => items.iter().any(|item| item.as_str() == Some(wanted)),
        Value::Bool(flag) => wanted.parse() == Ok(*flag),
        _ => claim.as_str() == Some(wanted),
    }
}

/// Decodes a part of a token that holds a JSON object. Also returns the JSON text.
fn object<T: DeserializeOwned>(part: &str) -> Option<(T, String)> {
    let json = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(part).ok()?).ok()?;
    let fields = conflux::plain_json::from_str(&json).ok()?;
    // serde also reads a struct from an array.
    json.trim_start().starts_with('{').then_some((fields, json))
}

/// Formats an untrusted value for the log: as JSON, on one line, and shortened.
pub(super) fn shown<T: Serialize + ?Sized>(value: &T) -> String {
    let mut json = serde_json::to_string(value).unwrap_or_default();
    if let Some((end, _)) = json.char_indices().nth(SHOWN_CHARS_MAX) {
        json.truncate(end);
        json.push('…');
    }
    text::one_line(&json).into_owned()
}
