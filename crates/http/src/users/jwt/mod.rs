//! Sign-in with JSON Web Tokens. See `docs/internals/decisions/0047-verifying-tokens.md`.

mod discovery;
mod issuer;
mod key;
mod key_file;
mod token;

use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use conflux::Caller;
use futures_core::future::BoxFuture;

use self::discovery::Discovery;
use self::key::VerificationKey;
use self::token::{TENANT, Token, shown};
use crate::users::options::{Authenticate, SignInError, SignedIn};

pub use issuer::{Issuer, JwtError};

/// Verifies JSON Web Tokens from a list of issuers.
///
/// A token needs a valid signature and the claims `iss`, `exp`, `sub` and, by default, `aud`. The caller's id is the
/// issuer's name, a colon and `sub`. The caller's claims are the token's payload.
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
    issuers: Vec<(Issuer, IssuerKeys)>,
}

/// The source of an issuer's keys.
#[derive(Clone, Debug)]
enum IssuerKeys {
    File(Vec<VerificationKey>),
    Discovered(Arc<Discovery>),
}

impl Jwt {
    /// Accepts the tokens of these issuers whose `aud` is or includes `audience`, unless an issuer has its own
    /// [settings](Issuer::parse) for that. It needs no runtime and makes no request.
    ///
    /// # Errors
    /// Fails if there is no issuer, if two have the same name or URL, or if the audience is empty. Also fails if an
    /// issuer's keys would be fetched by `http` from another machine.
    pub fn new(issuers: Vec<Issuer>, audience: &str) -> Result<Jwt, JwtError> {
        Jwt::with_audiences(issuers, &[audience])
    }

    /// Like [`new`](Self::new), with any number of audiences. It takes none if each issuer has its own.
    ///
    /// # Errors
    /// Fails like `new`, if nothing binds an issuer's tokens to this application, or if no issuer uses the audiences.
    pub fn with_audiences(issuers: Vec<Issuer>, audiences: &[&str]) -> Result<Jwt, JwtError> {
        if issuers.is_empty() {
            return Err(JwtError("there is no issuer; give the URL that tokens have in `iss`".into()));
        }
        if audiences.iter().any(|audience| audience.trim().is_empty()) {
            return Err(JwtError("the audience is empty; give the value that tokens have in `aud`".into()));
        }
        if !audiences.is_empty() && issuers.iter().all(Issuer::is_bound) {
            return Err(JwtError(format!(
                "the audience {:?} would not be checked, because each issuer has its own setting; move it there as aud=...",
                audiences[0]
            )));
        }
        let mut trusted: Vec<(Issuer, IssuerKeys)> = Vec::new();
        for mut issuer in issuers {
            for (other, _) in &trusted {
                check_distinct(other, &issuer)?;
            }
            bind(&mut issuer, audiences)?;
            let keys = keys_of(&mut issuer)?;
            trusted.push((issuer, keys));
        }
        Ok(Jwt { issuers: trusted })
    }

    /// Reads the options of the program and of the npm package. The key file is that of the only issuer, or of the one
    /// with `jwks=file`.
    #[doc(hidden)]
    pub fn from_options(issuers: &[String], audiences: &[String], key_file: Option<&Path>) -> Result<Jwt, JwtError> {
        let mut issuers = issuers.iter().map(|text| Issuer::parse(text)).collect::<Result<Vec<_>, _>>()?;
        if let Some(file) = key_file {
            let count = issuers.len();
            let mut owners = Vec::from_iter(issuers.iter_mut().filter(|issuer| count == 1 || issuer.wants_key_file()));
            let [owner] = &mut owners[..] else {
                return Err(JwtError(format!(
                    "the key file is for exactly one of the {count} issuers; add jwks=file to that one"
                )));
            };
            **owner = owner.clone().key_file(file)?;
        }
        Jwt::with_audiences(issuers, &Vec::from_iter(audiences.iter().map(String::as_str)))
    }

    /// Returns the issuer that a token names. One that is listed by itself takes precedence over a tenant of another.
    fn issuer_of(&self, token: &Token<'_>) -> Result<&(Issuer, IssuerKeys), SignInError> {
        let is_named = |issuer: &Issuer| issuer.spellings().any(|id| token.is_from(id));
        let named = self.issuers.iter().filter(|(issuer, _)| is_named(issuer));
        named.min_by_key(|(issuer, _)| issuer.has_tenants()).ok_or_else(|| {
            let expected = Vec::from_iter(self.issuers.iter().map(|(issuer, _)| shown(&issuer.id))).join(" or ");
            let hint = match token.tenant.as_ref().filter(|tenant| token.issuer.contains(*tenant)) {
                Some(tenant) => format!(
                    "; the issuer for many tenants is {} with tid=...",
                    shown(&token.issuer.replace(tenant, TENANT))
                ),
                None => String::new(),
            };
            refused(format!("the token's `iss` is {}; expected exactly {expected}{hint}", shown(&token.issuer)))
        })
    }

    async fn verify(&self, text: &str, now: SystemTime) -> Result<SignedIn, SignInError> {
        let token = Token::parse(text).map_err(refused)?;
        let (issuer, keys) = self.issuer_of(&token)?;
        match keys {
            IssuerKeys::File(keys) => key::verify(keys, &token, issuer.has_tenants())
                .map_err(|mismatch| SignInError::Refused(mismatch.why))?,
            IssuerKeys::Discovered(discovery) => discovery.verify(&token).await?,
        }
        let claims = token.claims(&issuer.rules, now).map_err(refused)?;
        // A subject is unique only within its tenant.
        let tenant = issuer.has_tenants().then(|| format!("{}:", token.tenant.unwrap_or_default()));
        let caller = Caller::new(&format!("{}:{}{}", issuer.name, tenant.unwrap_or_default(), claims.subject))
            .and_then(|caller| caller.with_claims(&claims.all))
            .map_err(refused)?;
        Ok(SignedIn::new(caller).until(claims.expires))
    }
}

fn refused(reason: impl ToString) -> SignInError {
    SignInError::Refused(reason.to_string())
}

fn check_distinct(one: &Issuer, other: &Issuer) -> Result<(), JwtError> {
    if let Some(id) = one.spellings().find(|id| other.spellings().any(|it| it == *id)) {
        return Err(JwtError(format!(
            "the issuer {id} is listed twice; remove one, and list its audiences as aud=A,B"
        )));
    }
    if one.name == other.name {
        return Err(JwtError(format!(
            "the issuers {} and {} are both named {:?}, so their users could have the same ids; give each its own name \
             with NAME=URL",
            one.id, other.id, one.name
        )));
    }
    Ok(())
}

/// Gives an issuer the common audiences, unless it has its own setting.
fn bind(issuer: &mut Issuer, audiences: &[&str]) -> Result<(), JwtError> {
    if !issuer.is_bound() {
        if audiences.is_empty() {
            return Err(JwtError(format!(
                "the issuer {0} requires an audience, so that tokens for other applications are refused: give the `aud` \
                 of your tokens (--audience NAME), or another claim, as in '{0} azp=CLIENT'. If it serves only this \
                 application, write '{0} aud=*'",
                issuer.id
            )));
        }
        issuer.rules.push(("aud".into(), Some(audiences.iter().map(|it| (*it).to_owned()).collect())));
    }
    if let [(claim, Some(values))] = &issuer.rules[..]
        && claim == "aud"
        && issuer.id.contains("/realms/")
        && values.iter().any(|value| value == "account")
    {
        tracing::warn!(
            "the audience \"account\" admits every client of a Keycloak realm; use '{} azp=CLIENT' instead",
            issuer.id
        );
    }
    Ok(())
}

fn keys_of(issuer: &mut Issuer) -> Result<IssuerKeys, JwtError> {
    let problem = match (issuer.keys.take(), issuer.jwks.as_deref()) {
        (Some(keys), None | Some("file")) => return Ok(IssuerKeys::File(keys)),
        (Some(_), Some(_)) => "has both a key file and jwks=URL; remove one",
        (None, Some("file")) => "has jwks=file, but no key file is given (--issuer-key)",
        (None, jwks) => return Ok(IssuerKeys::Discovered(Arc::new(Discovery::new(&issuer.id, jwks)?))),
    };
    Err(JwtError(format!("the issuer {} {problem}", issuer.id)))
}

impl Authenticate for Jwt {
    fn authenticate(&self, token: String) -> BoxFuture<'_, Result<SignedIn, SignInError>> {
        self.authenticate_at(token, SystemTime::now())
    }

    fn authenticate_at(&self, token: String, now: SystemTime) -> BoxFuture<'_, Result<SignedIn, SignInError>> {
        Box::pin(async move { self.verify(&token, now).await })
    }
}

/// Fuzzing hook: parses a key file and a token, checks the signature and the claims, and discards the results.
pub fn fuzz_jwt(key_text: &str, token_text: &str) {
    let _ = Issuer::parse(key_text);
    let keys = key_file::parse(key_text).unwrap_or_default();
    if let Ok(token) = Token::parse(token_text) {
        let _ = key::verify(&keys, &token, true);
        let _ = token.claims(&[("aud".into(), Some(vec!["a".into()]))], SystemTime::UNIX_EPOCH);
    }
}
