//! Sign-in with JSON Web Tokens, by key files and by discovery from a mock issuer.
//!
//! The tests of discovery pause tokio's clock, which does not advance during a fetch.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use conflux_http::users::{Authenticate, Issuer, Jwt, JwtError, SignInError};
use futures_util::FutureExt;
use futures_util::future::join_all;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RsaEncoding, RsaKeyPair, RsaPublicKeyComponents};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

/// Never contacted: it is used only with key files.
const ISSUER: &str = "https://login.example";
const SECRET: &str = "hunter2-hunter2-hunter2-hunter2!";

fn encoded(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs()
}

/// Returns the object with the fields of `changes`. A null removes the field.
fn with(mut object: Value, changes: &Value) -> Value {
    let fields = object.as_object_mut().unwrap();
    fields.extend(changes.as_object().unwrap().clone());
    fields.retain(|_, value| !value.is_null());
    object
}

fn claims(issuer: &str) -> Value {
    json!({"iss": issuer, "aud": "shop", "sub": "anna", "exp": now() + 3600})
}

type Sign = Box<dyn Fn(&[u8]) -> Vec<u8>>;

struct Signer {
    algorithm: &'static str,
    jwk: Value,
    /// The public key, as the base64 of a PEM section.
    public: String,
    sign: Sign,
}

impl Signer {
    fn new(algorithm: &'static str) -> Signer {
        let random = SystemRandom::new();
        // Each prefix is the start of what `openssl pkey -pubout` writes for such a key.
        let (jwk, prefix, public, sign): (Value, &str, Vec<u8>, Sign) = match algorithm {
            "EdDSA" => {
                let pair =
                    Ed25519KeyPair::from_pkcs8(Ed25519KeyPair::generate_pkcs8(&random).unwrap().as_ref()).unwrap();
                let public = pair.public_key().as_ref().to_vec();
                let jwk = json!({"kty": "OKP", "crv": "Ed25519", "x": encoded(&public)});
                (jwk, "MCowBQYDK2VwAyEA", public, Box::new(move |text: &[u8]| pair.sign(text).as_ref().to_vec()))
            }
            "ES256" | "ES384" => {
                let (kind, curve, prefix) = if algorithm == "ES256" {
                    (&signature::ECDSA_P256_SHA256_FIXED_SIGNING, "P-256", "MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgA=")
                } else {
                    (&signature::ECDSA_P384_SHA384_FIXED_SIGNING, "P-384", "MHYwEAYHKoZIzj0CAQYFK4EEACIDYgA=")
                };
                let private = EcdsaKeyPair::generate_pkcs8(kind, &random).unwrap();
                let pair = EcdsaKeyPair::from_pkcs8(kind, private.as_ref(), &random).unwrap();
                let public = pair.public_key().as_ref().to_vec();
                let (x, y) = public[1..].split_at(public.len() / 2);
                let jwk = json!({"kty": "EC", "crv": curve, "x": encoded(x), "y": encoded(y)});
                (jwk, prefix, public, Box::new(move |text: &[u8]| pair.sign(&random, text).unwrap().as_ref().to_vec()))
            }
            _ => {
                let padding: &'static dyn RsaEncoding = match algorithm {
                    "RS256" => &signature::RSA_PKCS1_SHA256,
                    "RS384" => &signature::RSA_PKCS1_SHA384,
                    "RS512" => &signature::RSA_PKCS1_SHA512,
                    "PS256" => &signature::RSA_PSS_SHA256,
                    "PS384" => &signature::RSA_PSS_SHA384,
                    _ => &signature::RSA_PSS_SHA512,
                };
                // ring cannot generate RSA keys. This one protects nothing.
                let private: String = include_str!("rsa_test_key.txt").split_whitespace().collect();
                let pair = RsaKeyPair::from_pkcs8(&BASE64_STANDARD.decode(private).unwrap()).unwrap();
                let RsaPublicKeyComponents { n, e } = RsaPublicKeyComponents::<Vec<u8>>::from(pair.public());
                let jwk = json!({"kty": "RSA", "alg": algorithm, "n": encoded(n), "e": encoded(e)});
                let public = pair.public().as_ref().to_vec();
                let sign = move |text: &[u8]| {
                    let mut signature = vec![0; 256];
                    pair.sign(padding, &random, text, &mut signature).unwrap();
                    signature
                };
                (jwk, "MIIBIjANBgkqhkiG9w0BAQEFAAOCAQ8A", public, Box::new(sign))
            }
        };
        let public = BASE64_STANDARD.encode([BASE64_STANDARD.decode(prefix).unwrap(), public].concat());
        Signer { algorithm, jwk, public, sign }
    }

    fn secret(secret: &str) -> Signer {
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        let sign = Box::new(move |text: &[u8]| hmac::sign(&key, text).as_ref().to_vec());
        Signer { algorithm: "HS256", jwk: json!({"kty": "oct", "k": encoded(secret)}), public: String::new(), sign }
    }

    fn named(mut self, id: &str) -> Signer {
        self.jwk["kid"] = json!(id);
        self
    }

    fn pem(&self) -> String {
        let (first, second) = self.public.split_at(40);
        format!("-----BEGIN PUBLIC KEY-----\n{first}\n{second}\n-----END PUBLIC KEY-----\n")
    }

    fn token(&self, claims: &Value) -> String {
        self.token_with(&json!({}), claims)
    }

    fn token_with(&self, header: &Value, claims: &Value) -> String {
        let header = with(json!({"alg": self.algorithm, "kid": self.jwk["kid"]}), header);
        let signed = format!("{}.{}", encoded(header.to_string()), encoded(claims.to_string()));
        format!("{signed}.{}", encoded((self.sign)(signed.as_bytes())))
    }
}

fn with_file(issuer: &str, contents: &str) -> Result<Issuer, JwtError> {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(contents.as_bytes()).unwrap();
    Issuer::parse(issuer)?.key_file(file.path())
}

fn trusting(contents: &str) -> Jwt {
    Jwt::new(vec![with_file(ISSUER, contents).unwrap()], "shop").unwrap()
}

async fn id(jwt: &Jwt, token: String) -> String {
    jwt.authenticate(token).await.unwrap().caller.id().to_owned()
}

async fn assert_refused(jwt: &Jwt, token: String, part: &str) {
    let result = jwt.authenticate(token.clone()).await;
    let Err(SignInError::Refused(why)) = &result else { panic!("expected {part:?}, got {result:?}") };
    assert!(why.contains(part), "expected {part:?}, got {why:?}");
    assert!(token.split('.').all(|part| part.len() < 16 || !why.contains(part)), "{why}");
    assert!(!why.contains("hunter2") && !why.contains('\n') && why.len() < 600, "{why}");
}

async fn assert_unavailable(jwt: &Jwt, token: String, part: &str) {
    let result = jwt.authenticate(token).await;
    assert!(matches!(&result, Err(SignInError::Unavailable(why)) if why.contains(part)), "{part:?}: {result:?}");
}

#[tokio::test]
async fn each_algorithm_verifies_with_a_jwk_or_pem() {
    for algorithm in ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA"] {
        let signer = Signer::new(algorithm);
        let mut files = vec![signer.jwk.to_string(), json!({"keys": [{"kty": "new"}, signer.jwk]}).to_string()];
        if algorithm == "RS256" || algorithm.starts_with('E') {
            files.push(format!("\u{feff}{}", signer.pem().replace('\n', "\r\n")));
        }
        let token = signer.token(&claims(ISSUER));
        let mut parts: Vec<String> = token.split('.').map(str::to_owned).collect();
        parts[1] = encoded(with(claims(ISSUER), &json!({"sub": "bob"})).to_string());
        for file in files {
            let jwt = trusting(&file);
            assert_eq!(id(&jwt, token.clone()).await, "login.example:anna");
            assert_refused(&jwt, parts.join("."), "signature does not match").await;
        }
    }
}

#[tokio::test]
async fn a_valid_token_gives_id_claims_and_expiry() {
    let jwt = trusting(&format!("\u{feff}{SECRET}\r\n"));
    let signer = Signer::secret(SECRET);
    let expires = now() + 3600;
    let payload =
        with(claims(ISSUER), &json!({"aud": ["mail", "shop"], "exp": expires, "nbf": now() + 10, "role": "admin"}));
    let signed_in = jwt.authenticate(signer.token(&payload)).await.unwrap();
    assert_eq!(signed_in.caller.id(), "login.example:anna");
    assert_eq!(Some(signed_in.caller.claims()), payload.as_object());
    assert_eq!(signed_in.expires, Some(SystemTime::UNIX_EPOCH + Duration::from_secs(expires)));
    let endless = signer.token(&with(payload, &json!({"exp": 1e300})));
    assert_eq!(id(&trusting(&signer.jwk.to_string()), endless).await, "login.example:anna");
    assert!(!format!("{jwt:?}").contains("104, 117") && !format!("{jwt:?}").contains("hunter2"));
}

#[tokio::test]
async fn a_token_with_wrong_claims_is_refused() {
    let jwt = trusting(SECRET);
    let signer = Signer::secret(SECRET);
    for (changes, part) in [
        (json!({"exp": now() - 1}), "expired"),
        (json!({"exp": -1e300}), "expired"),
        (json!({"exp": null}), "`exp` is missing"),
        (json!({"exp": "9999999999"}), "expected seconds"),
        (json!({"nbf": now() + 1800}), "not valid for another"),
        (json!({"nbf": "now"}), "`nbf` is \"now\""),
        (json!({"aud": "mail"}), "`aud` is \"mail\"; expected \"shop\""),
        (json!({"aud": ["shops"]}), "`aud` is [\"shops\"]"),
        (json!({"aud": null}), "`aud` is missing"),
        (json!({"iss": "https://login.example/"}), "expected exactly \"https://login.example\""),
        (json!({"iss": "a\n".repeat(1000)}), "`iss` is \"a\\na"),
        (json!({"iss": [ISSUER]}), "has no `iss`"),
        (json!({"iss": null}), "has no `iss`"),
        (json!({"sub": ""}), "`sub` is \"\""),
        (json!({"sub": 7}), "`sub` is 7"),
        (json!({"sub": null}), "`sub` is missing"),
        (json!({"sub": "a".repeat(600)}), "1 to 512 bytes"),
        (json!({"notes": "a".repeat(20_000)}), "at most 16384"),
    ] {
        assert_refused(&jwt, signer.token(&with(claims(ISSUER), &changes)), part).await;
    }
}

#[tokio::test]
async fn a_token_cannot_choose_its_algorithm_or_key() {
    let signer = Signer::new("RS256");
    let stranger = Signer::new("ES256");
    let payload = claims(ISSUER);
    let jwt = trusting(&signer.pem());
    let valid = signer.token(&payload);
    let unsigned = format!("{}.{}.", encoded(r#"{"alg":"none"}"#), encoded(payload.to_string()));
    for (token, part) in [
        (unsigned, "not signed"),
        (signer.token_with(&json!({"alg": "None"}), &payload), "not signed"),
        (valid[..=valid.rfind('.').unwrap()].to_owned(), "not signed"),
        (Signer::secret(&signer.pem()).token(&payload), "`alg` is \"HS256\", but the issuer's key is for RS256"),
        (Signer::new("PS256").token(&payload), "is for RS256"),
        (signer.token_with(&json!({"alg": "RS512"}), &payload), "is for RS256"),
        (signer.token_with(&json!({"crit": ["b64"], "b64": true}), &payload), "`crit`"),
        (signer.token_with(&json!({"alg": null}), &payload), "has no `alg`"),
        (format!("Bearer {valid}"), "the token alone"),
        (format!("{valid}.a.b"), "three parts"),
        (format!("{valid}="), "signature is malformed"),
        (String::new(), "three parts"),
        ("é.é.é".to_owned(), "header is malformed"),
    ] {
        assert_refused(&jwt, token, part).await;
    }
    let own_key = stranger.token_with(&json!({"jwk": stranger.jwk}), &payload);
    assert_refused(&trusting(&Signer::new("ES256").pem()), own_key, "signature does not match").await;
}

#[tokio::test]
async fn an_issuer_signs_in_only_its_own_users() {
    let first = Signer::new("EdDSA");
    let second = Signer::new("EdDSA");
    let other = "http://staff.example/realm=1";
    let issuers = [with_file(ISSUER, &first.pem()), with_file(&format!("staff={other}"), &second.pem())];
    let jwt = Jwt::new(issuers.map(Result::unwrap).into(), "shop").unwrap();
    assert_eq!(id(&jwt, second.token(&claims(other))).await, "staff:anna");
    assert_refused(&jwt, first.token(&claims(other)), "signature does not match").await;
}

#[test]
fn invalid_issuers_are_refused_with_advice() {
    for (texts, part) in [
        ("", "there is no issuer"),
        ("login.example", "not a URL"),
        ("ftp://login.example", "not a URL"),
        ("https://login.example:99999", "not a URL"),
        ("https://me:hunter2@login.example", "password"),
        ("https://login.example?key=hunter2", "query"),
        ("https://login.example/.well-known/openid-configuration", "without /.well-known"),
        ("guest=https://login.example", "reserved"),
        ("https://GUEST", "reserved"),
        ("a:b=https://login.example", "without colons"),
        ("=https://login.example", "NAME=URL"),
        ("http://[::1]:8080", "NAME=URL"),
        ("http://login.example", "use https"),
        ("https://login.example/a https://login.example/b", "both named \"login.example\""),
        ("a=https://login.example b=https://login.example", "twice"),
    ] {
        let issuers: Result<Vec<Issuer>, JwtError> = texts.split_whitespace().map(Issuer::parse).collect();
        let error = issuers.and_then(|issuers| Jwt::new(issuers, "shop")).unwrap_err().to_string();
        assert!(error.contains(part) && !error.contains("hunter2"), "{texts}: {error}");
    }
    assert!(Jwt::new(vec![Issuer::parse(ISSUER).unwrap()], "").unwrap_err().to_string().contains("audience"));
}

#[test]
fn unsafe_key_files_are_refused_with_advice() {
    let signer = Signer::new("ES256");
    let rsa = Signer::new("RS256");
    for (contents, part) in [
        (String::new(), "at least 32 bytes, got 0"),
        (SECRET[..31].to_owned(), "got 31"),
        (Signer::secret("hunter2").jwk.to_string(), "got 7"),
        (format!("{SECRET}\n{SECRET}"), "one line"),
        (signer.pem().replace("PUBLIC", "PRIVATE"), "-pubout"),
        (signer.pem().replace("PUBLIC KEY", "CERTIFICATE"), "-pubkey"),
        (signer.pem()[..60].to_owned(), "cut off"),
        (with(signer.jwk.clone(), &json!({"d": SECRET})).to_string(), "private key"),
        (with(signer.jwk.clone(), &json!({"alg": "HS256"})).to_string(), "only for ES256"),
        (with(signer.jwk.clone(), &json!({"use": "enc"})).to_string(), "no key for signatures"),
        (with(rsa.jwk.clone(), &json!({"n": encoded([255_u8; 128])})).to_string(), "1024 bits"),
        (signer.jwk.to_string()[..60].to_owned(), "not valid JSON"),
        (json!([signer.jwk]).to_string(), "unsupported form"),
        (format!("ssh-ed25519 {SECRET}"), "unsupported form"),
        (signer.public.clone(), "-----BEGIN PUBLIC KEY-----"),
        (rsa.public.clone(), "-----BEGIN PUBLIC KEY-----"),
        (BASE64_STANDARD.encode(signer.pem()), "base64 -d"),
        (format!("{ISSUER}/.well-known/jwks.json"), "holds a URL"),
    ] {
        let error = with_file(ISSUER, &contents).unwrap_err().to_string();
        assert!(error.contains(part) && !error.contains("hunter2"), "{contents}: {error}");
    }
    let error = Issuer::parse(ISSUER).unwrap().key_file(SECRET.as_ref()).unwrap_err().to_string();
    assert!(error.contains("not the name of a file") && !error.contains("hunter2"), "{error}");
}

/// An issuer on loopback.
struct Mock {
    url: String,
    state: Arc<Mutex<MockState>>,
}

struct MockState {
    /// The status of every response. `None` accepts requests and never answers.
    status: Option<u16>,
    document: Value,
    keys: Vec<Value>,
    /// The number of requests for the discovery document.
    fetches: usize,
}

impl Mock {
    fn start(signer: &Signer) -> (Mock, Jwt) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/realm/", listener.local_addr().unwrap());
        let document = json!({"issuer": url, "jwks_uri": format!("{url}keys")});
        let state = MockState { status: Some(200), document, keys: vec![signer.jwk.clone()], fetches: 0 };
        let mock = Mock { url, state: Arc::new(Mutex::new(state)) };
        let state = mock.state.clone();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().map_while(Result::ok) {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                let mut state = state.lock().unwrap();
                let body = match head.first().and_then(|line| line.split(' ').nth(1)) {
                    Some("/realm/.well-known/openid-configuration") => {
                        state.fetches += 1;
                        state.document.to_string()
                    }
                    Some("/realm/keys") => json!({"keys": state.keys}).to_string(),
                    _ => String::new(),
                };
                let status = state.status;
                drop(state);
                let _ = match status {
                    Some(status) => {
                        let head = format!("HTTP/1.1 {status} X\r\nlocation: /realm/keys\r\nconnection: close");
                        write!(stream, "{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
                    }
                    None => std::io::copy(&mut stream, &mut std::io::sink()).map(drop),
                };
            }
        });
        let jwt = Jwt::new(vec![Issuer::parse(&format!("mock={}", mock.url)).unwrap()], "shop").unwrap();
        (mock, jwt)
    }

    fn state(&self) -> MutexGuard<'_, MockState> {
        self.state.lock().unwrap()
    }

    fn token(&self, signer: &Signer) -> String {
        signer.token(&claims(&self.url))
    }
}

#[tokio::test(start_paused = true)]
async fn a_rotated_key_replaces_the_old_one() {
    let [old, new] = ["old", "new"].map(|id| Signer::new("ES256").named(id));
    let (mock, jwt) = Mock::start(&old);
    for _ in 0..3 {
        assert_eq!(id(&jwt, mock.token(&old)).await, "mock:anna");
    }
    assert_eq!(mock.state().fetches, 1);
    mock.state().keys = vec![new.jwk.clone()];
    assert_eq!(id(&jwt, mock.token(&new)).await, "mock:anna");
    assert_refused(&jwt, mock.token(&old), "`kid` is \"old\", but the issuer's usable keys are [\"new\"]").await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_key_expires_without_any_sign_in() {
    let [old, new] = ["old", "new"].map(|id| Signer::new("EdDSA").named(id));
    let (mock, jwt) = Mock::start(&old);
    assert_eq!(id(&jwt, mock.token(&old)).await, "mock:anna");
    mock.state().keys = vec![new.jwk.clone()];
    sleep(Duration::from_secs(660)).await;
    assert_refused(&jwt, mock.token(&old), "`kid` is \"old\"").await;
    let fetches = mock.state().fetches;
    drop(jwt);
    sleep(Duration::from_secs(3600)).await;
    assert_eq!(mock.state().fetches, fetches, "the task ends with the verifier");
}

#[tokio::test(start_paused = true)]
async fn unknown_keys_share_one_delayed_fetch() {
    let [known, unknown] = ["known", "unknown"].map(|id| Signer::new("EdDSA").named(id));
    let (mock, jwt) = Mock::start(&known);
    let began = Instant::now();
    // This sign-in is cancelled while it waits.
    assert!(jwt.authenticate(mock.token(&known)).now_or_never().is_none());
    assert_eq!(id(&jwt, mock.token(&known)).await, "mock:anna");
    join_all((0..20).map(|_| assert_refused(&jwt, mock.token(&unknown), "`kid` is \"unknown\""))).await;
    assert_eq!(mock.state().fetches, 2);
    assert!(began.elapsed() >= Duration::from_secs(3));
}

#[tokio::test(start_paused = true)]
async fn cached_keys_work_while_the_issuer_is_down() {
    let [old, new] = ["old", "new"].map(|id| Signer::new("EdDSA").named(id));
    let (mock, jwt) = Mock::start(&old);
    mock.state().status = None;
    assert_unavailable(&jwt, mock.token(&old), "cannot get the keys").await;
    mock.state().status = Some(200);
    assert_eq!(id(&jwt, mock.token(&old)).await, "mock:anna");
    mock.state().status = Some(503);
    sleep(Duration::from_secs(700)).await;
    assert!(jwt.authenticate(mock.token(&old)).now_or_never().is_some_and(|result| result.is_ok()));
    assert_unavailable(&jwt, mock.token(&new), "503").await;
}

#[tokio::test(start_paused = true)]
async fn an_untrustworthy_discovery_yields_no_keys() {
    type Change = fn(&mut MockState);
    let signer = Signer::new("EdDSA").named("key");
    let cases: [(Change, &str); 7] = [
        (|state| state.status = Some(302), "redirects are not followed"),
        (|state| state.document["issuer"] = json!(ISSUER), "must be exactly equal"),
        (|state| state.document["jwks_uri"] = json!(null), "no `jwks_uri`"),
        (|state| state.document["jwks_uri"] = json!("/realm/keys"), "not a URL"),
        (|state| state.keys[0]["padding"] = json!("a".repeat(300_000)), "larger than"),
        (|state| state.keys[0]["d"] = json!("AA"), "private key"),
        (|state| state.keys[0] = Signer::secret(SECRET).jwk, "shared secret"),
    ];
    for (change, part) in cases {
        let (mock, jwt) = Mock::start(&signer);
        change(&mut mock.state());
        assert_unavailable(&jwt, mock.token(&signer), part).await;
        assert_refused(&jwt, mock.token(&Signer::secret(SECRET)), "needs a key file").await;
    }
}
