//! Sign-in with JSON Web Tokens. See `docs/internals/decisions/0047-verifying-tokens.md`.

mod discovery;
mod issuer;
mod key;
mod key_file;
mod token;

use std::sync::Arc;
use std::time::SystemTime;

use conflux::Caller;
use futures_core::future::BoxFuture;

use self::discovery::Discovery;
use self::key::Key;
use self::token::{Token, shown};
use crate::users::options::{Authenticate, SignInError, SignedIn};

pub use issuer::{Issuer, JwtError};

/// Verifies JSON Web Tokens from a list of issuers.
///
/// A token needs a valid signature and the claims `iss`, `aud`, `exp` and `sub`. The caller's id is the issuer's name,
/// a colon and `sub`. The caller's claims are the token's payload.
///
/// Each key has one algorithm: RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, EdDSA, or HS256 for a secret in
/// a [key file](Issuer::key_file). An RSA key is for RS256 unless its JWK has another `alg`.
///
/// An issuer without a key file is asked for its keys by OpenID Connect discovery: at the first sign-in, every ten
/// minutes after that, and when a token names an unknown key. The last keys stay valid while the issuer is down. Clones
/// share these keys.
///
/// ```
/// use conflux_http::users::{Issuer, Jwt, UserOptions};
///
/// let jwt = Jwt::new(vec![Issuer::parse("https://login.example")?], "shop")?;
/// let options = UserOptions::default().authenticate(jwt);
/// # Ok::<(), conflux_http::users::JwtError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Jwt {
    issuers: Vec<Trusted>,
    audience: String,
}

#[derive(Clone, Debug)]
struct Trusted {
    name: String,
    url: String,
    keys: Keys,
}

#[derive(Clone, Debug)]
enum Keys {
    File(Vec<Key>),
    Discovered(Arc<Discovery>),
}

impl Jwt {
    /// Accepts the tokens of these issuers whose `aud` is or includes `audience`. It needs no runtime and makes no
    /// request.
    ///
    /// # Errors
    /// Fails if there is no issuer, if two have the same name or URL, or if the audience is empty. Also fails if an
    /// issuer without a key file uses `http` and is not on this machine.
    pub fn new(issuers: Vec<Issuer>, audience: &str) -> Result<Jwt, JwtError> {
        if issuers.is_empty() {
            return Err(JwtError("there is no issuer; give the URL that tokens have in `iss`".into()));
        }
        if audience.trim().is_empty() {
            return Err(JwtError("the audience is empty; give the value that tokens have in `aud`".into()));
        }
        let mut trusted: Vec<Trusted> = Vec::new();
        for Issuer { name, url, keys } in issuers {
            if trusted.iter().any(|other| other.url == url) {
                return Err(JwtError(format!("the issuer {url} is listed twice; remove one")));
            }
            if let Some(other) = trusted.iter().find(|other| other.name == name) {
                return Err(JwtError(format!(
                    "the issuers {} and {url} are both named {name:?}, so their users could have the same ids; give \
                     each its own name with NAME=URL",
                    other.url
                )));
            }
            let keys = match keys {
                Some(keys) => Keys::File(keys),
                None => Keys::Discovered(Arc::new(Discovery::new(&url)?)),
            };
            trusted.push(Trusted { name, url, keys });
        }
        Ok(Jwt { issuers: trusted, audience: audience.to_owned() })
    }

    async fn verify(&self, text: &str) -> Result<SignedIn, SignInError> {
        let token = Token::parse(text).map_err(SignInError::Refused)?;
        let Some(issuer) = self.issuers.iter().find(|issuer| issuer.url == token.issuer) else {
            let expected: Vec<String> = self.issuers.iter().map(|issuer| shown(&issuer.url)).collect();
            let (found, expected) = (shown(&token.issuer), expected.join(" or "));
            return Err(SignInError::Refused(format!("the token's `iss` is {found}; expected exactly {expected}")));
        };
        match &issuer.keys {
            Keys::File(keys) => key::verify(keys, &token).map_err(|mismatch| SignInError::Refused(mismatch.why))?,
            Keys::Discovered(discovery) => discovery.verify(&token).await?,
        }
        let claims = token.claims(&self.audience, SystemTime::now()).map_err(SignInError::Refused)?;
        let caller = Caller::new(&format!("{}:{}", issuer.name, claims.subject))
            .and_then(|caller| caller.with_claims(&claims.all))
            .map_err(|error| SignInError::Refused(error.to_string()))?;
        Ok(SignedIn::new(caller).until(claims.expires))
    }
}

impl Authenticate for Jwt {
    fn authenticate(&self, token: String) -> BoxFuture<'_, Result<SignedIn, SignInError>> {
        Box::pin(async move { self.verify(&token).await })
    }
}

/// Fuzzing hook: parses a key file and a token, checks the signature and the claims, and discards the results.
pub fn fuzz_jwt(key_text: &str, token_text: &str) {
    let keys = key_file::parse(key_text).unwrap_or_default();
    if let Ok(token) = Token::parse(token_text) {
        let _ = key::verify(&keys, &token);
        let _ = token.claims("a", SystemTime::UNIX_EPOCH);
    }
}
