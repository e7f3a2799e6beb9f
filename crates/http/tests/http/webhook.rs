//! Webhooks, against a receiver on this machine.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Path};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use base64::prelude::{BASE64_STANDARD, Engine};
use conflux::{EffectCall, EffectError};
use conflux_http::Options;
use conflux_http::webhook::{Webhook, WebhookSecret};
use ring::hmac;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::world::Server;

const KEY: [u8; 32] = [7; 32];

fn secret() -> WebhookSecret {
    WebhookSecret::parse(&format!("whsec_{}\n", BASE64_STANDARD.encode(KEY))).unwrap()
}

fn call(arguments: &Value) -> EffectCall {
    EffectCall::new("id-1", "mail", Some("r1".parse().unwrap()), arguments)
}

/// Checks the signature, and describes the request.
async fn describe(ConnectInfo(peer): ConnectInfo<SocketAddr>, headers: HeaderMap, body: String) -> String {
    let header = |name: &str| headers[name].to_str().unwrap().to_owned();
    let signed = format!("{}.{}.{body}", header("webhook-id"), header("webhook-timestamp"));
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &KEY), signed.as_bytes());
    assert_eq!(header("webhook-signature"), format!("v1,{}", BASE64_STANDARD.encode(signature)));
    json!({"port": peer.port(), "key": header("webhook-id"), "user": header("authorization"), "body": body}).to_string()
}

/// Answers with the status in the path, and with the effect's arguments as the body.
async fn echo_status(Path(status): Path<u16>, body: String) -> (StatusCode, [(&'static str, &'static str); 2], String) {
    let text = serde_json::from_str::<Value>(&body).unwrap()["data"].as_str().unwrap().to_owned();
    (StatusCode::from_u16(status).unwrap(), [("retry-after", "7"), ("location", "/status/200")], text)
}

async fn receiver() -> Server {
    let routes = Router::new().route("/describe", post(describe)).route("/status/{status}", post(echo_status));
    Server::of(routes, Options::default()).await
}

#[tokio::test]
async fn requests_are_signed_and_share_a_connection() {
    let server = receiver().await;
    let webhook = Webhook::new(&format!("http://anna:a%40b@{}/describe", server.address), secret()).unwrap();
    let first = webhook.send(call(&json!([1]))).await.unwrap();
    assert_eq!(first["body"], r#"{"type":"mail","id":"id-1","room":"r1","data":[1]}"#);
    assert_eq!(first["key"], call(&Value::Null).key());
    assert_eq!(first["user"], format!("Basic {}", BASE64_STANDARD.encode("anna:a@b")));
    assert_eq!(webhook.send(call(&json!([1]))).await, Ok(first), "the port is the same");
}

fn unusable(flaw: &str) -> Result<Value, EffectError> {
    let message = format!("the work was done, but its result is unusable: the body of the response {flaw}");
    Err(EffectError::permanent(message))
}

#[tokio::test]
async fn the_response_decides_between_result_retry_and_end() {
    let server = receiver().await;
    let send = async |status: u16, body: &str| {
        let url = format!("http://anna:hunter2@{}/status/{status}?key=hunter2", server.address);
        Webhook::new(&url, secret()).unwrap().send(call(&json!(body))).await
    };
    assert_eq!(send(201, r#"{"a": 1}"#).await, Ok(json!({"a": 1})));
    let private = json!({"$serde_json::private::RawValue": "[1]"});
    assert_eq!(send(200, &private.to_string()).await, Ok(private));
    let deep = "[".repeat(33) + &"]".repeat(33);
    let long = json!(["x".repeat(70_000)]).to_string();
    for body in ["", "OK"] {
        assert_eq!(send(200, body).await, Ok(Value::Null), "{body}");
    }
    for (body, flaw) in
        [(&*deep, "nests more than 32 levels deep"), (&long, "exceeds 64 KiB"), (r#"{"fee": NaN}"#, "is not JSON")]
    {
        assert_eq!(send(200, body).await, unusable(flaw), "{body:.50}");
    }
    let answered = |status: u16| format!("the receiver answered {status}");
    assert_eq!(send(410, "\n").await, Err(EffectError::permanent(answered(410))));
    let quoted = format!("{}: no such {}", answered(422), "é".repeat(192));
    assert_eq!(send(422, &format!("no\r\nsuch\0{}", "é".repeat(300))).await, Err(EffectError::permanent(quoted)));
    assert_eq!(send(500, "hunter2").await, Err(EffectError::retry(answered(500))));
    let declined = format!("{}: ***?*** needs a card", answered(402));
    assert_eq!(send(402, "/status/402?key=hunter2 needs a card").await, Err(EffectError::retry(declined)));
    assert_eq!(send(429, "").await, Err(EffectError::retry_after(answered(429), Duration::from_secs(7))));
    assert!(send(307, "").await.unwrap_err().to_string().contains("redirects are not followed"));
}

/// Answers the first request on each connection in full, and the second with `response`. It then closes the connection,
/// unless it `stalls`. Returns a webhook, and the number of requests.
async fn faulty_receiver(response: String, stalls: bool) -> (Webhook, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let webhook = Webhook::new(&format!("http://{}/", listener.local_addr().unwrap()), secret()).unwrap();
    let requests = Arc::new(AtomicUsize::new(0));
    let counter = requests.clone();
    tokio::spawn(async move {
        let mut stalled = Vec::new();
        'connections: while let Ok((mut stream, _)) = listener.accept().await {
            for response in ["HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n1", &response] {
                // Only the body of the request has a brace.
                loop {
                    match stream.read_u8().await {
                        Ok(b'}') => break,
                        Ok(_) => {}
                        Err(_) => continue 'connections,
                    }
                }
                counter.fetch_add(1, Ordering::SeqCst);
                stream.write_all(response.as_bytes()).await.unwrap();
            }
            stalled.extend(stalls.then_some(stream));
        }
    });
    (webhook, requests)
}

#[tokio::test]
async fn the_status_holds_whatever_follows_it() {
    let gone = Err(EffectError::permanent("the receiver answered 410: no such user."));
    let busy = Err(EffectError::retry_after("the receiver answered 429", Duration::from_secs(7)));
    for (response, stalls, expected) in [
        ("200 OK\r\ncontent-length: 3\r\n\r\n{}", false, unusable("was cut off")),
        ("200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\n12\r\n", false, unusable("was cut off")),
        ("202 OK\r\ntransfer-encoding: chunked\r\n\r\nnot a chunk\r\n", true, unusable("was cut off")),
        ("200 OK\r\ncontent-type: text/html\r\ncontent-length: 9\r\n\r\n<p>", false, Ok(Value::Null)),
        ("200 OK\r\nnot a header\r\ncontent-length: 1\r\n\r\n2", false, Ok(json!(2))),
        ("410 Gone\r\ncontent-length: 99\r\n\r\nno such user.", false, gone.clone()),
        ("410 Gone\r\ncontent-length: 99\r\n\r\nno such user.", true, gone),
        ("429 Slow\r\nretry-after: 7\r\ncontent-length: 99\r\n\r\n", false, busy),
    ] {
        let (webhook, requests) = faulty_receiver(format!("HTTP/1.1 {response}"), stalls).await;
        assert_eq!(webhook.send(call(&Value::Null)).await, Ok(json!(1)));
        assert_eq!(webhook.send(call(&Value::Null)).await, expected, "{response}");
        assert_eq!(requests.load(Ordering::SeqCst), 2, "{response}");
        assert_eq!(webhook.send(call(&Value::Null)).await, Ok(json!(1)), "a new connection follows {response}");
    }
}

#[tokio::test]
async fn a_reused_connection_repeats_only_an_unanswered_request() {
    for (response, is_repeated) in [("", true), ("not HTTP\r\n\r\n", false)] {
        let (webhook, requests) = faulty_receiver(response.into(), false).await;
        webhook.send(call(&Value::Null)).await.unwrap();
        assert_eq!(webhook.send(call(&Value::Null)).await.is_ok(), is_repeated);
        assert_eq!(requests.load(Ordering::SeqCst), 2 + usize::from(is_repeated));
    }
}

#[tokio::test]
async fn errors_show_no_credentials_query_or_secret() {
    // The receiver does not speak TLS.
    let server = receiver().await;
    let webhook = Webhook::new(&format!("https://anna:hunter2@{}/hunter2?hunter2", server.address), secret()).unwrap();
    let mut texts = vec![webhook.send(call(&Value::Null)).await.unwrap_err().to_string(), format!("{webhook:?}")];
    for url in ["hunter2", "ftp://a/hunter2", "http://anna:hunter2/x@a", "http://a:99999/?hunter2", "http://a/ hunter2"]
    {
        texts.push(Webhook::new(url, secret()).unwrap_err().to_string());
    }
    for text in ["hunter2", "whsec_hunter2!", "whsec_hunter2A"] {
        texts.push(WebhookSecret::parse(text).unwrap_err().to_string());
    }
    assert!(texts.iter().all(|text| !text.contains("hunter2")), "{texts:#?}");
    let generated = WebhookSecret::generate().expose();
    assert_eq!(WebhookSecret::parse(&generated).unwrap().expose(), generated);
}
