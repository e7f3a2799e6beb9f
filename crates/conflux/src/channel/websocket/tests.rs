use std::net::SocketAddr;
use std::time::Duration;

use conflux_testkit::{PATIENCE, free_address};
use rustls::version::TLS12;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;
use crate::channel::contract;
use crate::channel::shared::tests::{WithServer, key, wait_for_frame};
use crate::channel::testing::{attach, reach};

const WORDS: &str = "the token of the words";
const GAMES: &str = "the token of the games";

async fn relay() -> Relay {
    Relay::bind(RelayOptions::new("127.0.0.1:0")).await.expect("a port is free")
}

fn options(address: SocketAddr) -> WebsocketOptions {
    WebsocketOptions::new(format!("ws://{address}/words"))
}

fn channel(options: WebsocketOptions) -> WebsocketChannel {
    WebsocketChannel::new(options).expect("the options are good")
}

/// Waits until the status of some node satisfies `wanted`.
async fn until(channel: &WebsocketChannel, wanted: impl Fn(&SharedStatus) -> bool) -> SharedStatus {
    let status = conflux_testkit::until(|| channel.status(), |nodes| nodes.iter().any(&wanted)).await;
    status.into_iter().find(wanted).expect("it was wanted")
}

async fn fresh() -> Arc<dyn Channel> {
    let relay = relay().await;
    let channel = channel(options(relay.local_address()).key(key()));
    Arc::new(WithServer { channel, _server: relay })
}

contract::test_each_check!(keeps_the_contract, fresh);

#[tokio::test]
async fn nodes_reconnect_after_a_relay_restart() {
    let first = Relay::bind(RelayOptions::new(free_address())).await.expect("the port is free");
    let address = first.local_address();
    let channel = channel(options(address).key(key()));
    let mut a = attach(&channel, "a").await;
    let mut b = attach(&channel, "b").await;
    reach(&a, &mut b).await;
    first.close().await;
    until(&channel, |status| !status.connected && status.trouble.as_ref().is_some_and(|why| why.contains("refused")))
        .await;
    let _second = Relay::bind(RelayOptions::new(address.to_string())).await.expect("the port is free");
    reach(&a, &mut b).await;
    reach(&b, &mut a).await;
    let has_reconnected = |status: &SharedStatus| status.connections >= 2 && status.trouble.is_none();
    conflux_testkit::until(|| channel.status(), |nodes| nodes.iter().all(has_reconnected)).await;
}

#[tokio::test]
async fn relay_groups_are_isolated_and_require_tokens() {
    let groups = RelayOptions::new("127.0.0.1:0").room("/words", WORDS).room("games", GAMES);
    let relay = Relay::bind(groups).await.expect("a port is free");
    let address = relay.local_address();
    let words = channel(options(address).token(WORDS).key(key()));
    let games = WebsocketOptions::new(format!("ws://{address}/games")).token(GAMES).key(key());
    let games = channel(games);
    let a = attach(&words, "a").await;
    let mut b = attach(&words, "b").await;
    // The same name, in another group.
    let mut other_b = attach(&games, "b").await;
    let c = attach(&games, "c").await;
    reach(&a, &mut b).await;
    reach(&c, &mut other_b).await;
    a.port.broadcast("for the words only".into());
    assert!(reach(&c, &mut other_b).await.is_empty());
    for (path, token) in [("words", Some(GAMES)), ("words", None), ("others", Some(WORDS))] {
        let mut options = WebsocketOptions::new(format!("ws://{address}/{path}")).key(key());
        options.token = token.map(String::from);
        let error = channel(options).attach("d".into()).await.err().expect("it is not let in").to_string();
        assert!(error.contains("refuses this node: 401 Unauthorized: the token is not valid for this room"), "{error}");
    }
}

#[tokio::test]
async fn frames_without_the_key_are_dropped() {
    let relay = relay().await;
    let ours = channel(options(relay.local_address()).key(key()));
    let a = attach(&ours, "a").await;
    let mut b = attach(&ours, "b").await;
    reach(&a, &mut b).await;
    let stranger = ClusterKey::new(*b"some other cluster's key").expect("it is long enough");
    for theirs in [options(relay.local_address()).key(stranger), options(relay.local_address())] {
        let theirs = channel(theirs);
        // The name is taken, but a node with another key cannot tell.
        let imposter = attach(&theirs, "a").await;
        imposter.port.send(&"b".into(), "take this".into());
        let refused = until(&ours, |status| &*status.name == "b" && status.refused > 0).await;
        assert!(refused.refusal.is_some_and(
            |why| why.contains("is not signed with this cluster's key") && why.contains("place is \"words\"")
        ));
        assert!(reach(&a, &mut b).await.is_empty());
    }
}

#[tokio::test]
async fn replayed_frames_are_dropped() {
    let relay = relay().await;
    let ours = channel(options(relay.local_address()).key(key()));
    // An eavesdropper without the key, which replays everything it receives.
    let group = WebsocketChannel::new(options(relay.local_address())).expect("the options are good").group;
    // It uses the recipient's name: a client that only listens can choose any name.
    let (mut sink, mut stream) = group.dial(&"b".into()).await.expect("this user is admitted").split();
    let a = attach(&ours, "a").await;
    let mut b = attach(&ours, "b").await;
    reach(&a, &mut b).await;
    a.port.send(b.port.name(), "once".into());
    wait_for_frame(&mut b, "once").await;
    let mut recorded = Vec::new();
    while let Ok(Some(Ok(Message::Binary(bytes)))) = timeout(Duration::from_millis(200), stream.next()).await {
        recorded.push(bytes);
    }
    assert!(recorded.iter().any(|bytes| bytes.windows(4).any(|part| part == b"once")), "it is not encrypted");
    for _ in 0..2 {
        for bytes in &recorded {
            sink.send(Message::Binary(bytes.clone())).await.expect("the relay is there");
        }
        assert!(reach(&a, &mut b).await.is_empty());
        // Also replay to a node that has forgotten the messages.
        drop(b);
        b = attach(&ours, "b").await;
    }
    reach(&a, &mut b).await;
}

#[tokio::test]
async fn queued_frames_are_sent_before_closing() {
    let relay = relay().await;
    let ours = channel(options(relay.local_address()));
    let theirs = channel(options(relay.local_address()));
    let mut a = attach(&ours, "a").await;
    let mut b = attach(&theirs, "b").await;
    reach(&a, &mut b).await;
    for _ in 0..1000 {
        a.port.send(b.port.name(), vec![1; 1000].into());
    }
    a.port.send(b.port.name(), "last".into());
    ours.close().await;
    assert!(a.inbox.recv().await.is_none());
    wait_for_frame(&mut b, "last").await;
    assert_eq!(ours.status(), []);
}

#[tokio::test]
async fn a_closed_channel_stays_closed() {
    let relay = relay().await;
    let ours = channel(options(relay.local_address()).key(key()));
    let mut attaching = Box::pin(ours.attach("a".into()));
    // After connecting to the relay, the node spends half a second claiming its name.
    assert!(timeout(Duration::from_millis(20), &mut attaching).await.is_err());
    ours.close().await;
    assert!(matches!(attaching.await, Err(ChannelError::Closed)));
    assert!(matches!(ours.attach("b".into()).await, Err(ChannelError::Closed)));
    assert_eq!(ours.status(), []);
}

#[tokio::test]
async fn the_relay_survives_garbage_requests_and_bytes() {
    let relay = relay().await;
    let ours = channel(options(relay.local_address()).key(key()));
    let a = attach(&ours, "a").await;
    let mut b = attach(&ours, "b").await;
    for bytes in
        [&b"\0\xff\x01"[..], b"GET /words HTTP/1.1\r\n\r\n", b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", &[b'x'; 40_000]]
    {
        let mut raw = TcpStream::connect(relay.local_address()).await.expect("it listens");
        let _ = raw.write_all(bytes).await;
        let _ = raw.shutdown().await;
        let mut answer = Vec::new();
        let _ = timeout(PATIENCE, raw.read_to_end(&mut answer)).await.expect("it is ended");
    }
    let group = channel(options(relay.local_address())).group;
    for message in [Message::Binary(Bytes::new()), Message::Binary(vec![7; 100].into())] {
        let mut socket = group.dial(&"z".into()).await.expect("this user is admitted");
        socket.send(message).await.expect("the relay is there");
        let ended = async { while let Some(Ok(_)) = socket.next().await {} };
        timeout(PATIENCE, ended).await.expect("it is ended");
    }
    let mut socket = group.dial(&"z".into()).await.expect("this user is admitted");
    // Larger than the relay's limit.
    let _ = socket.send(Message::Binary(vec![1; ENVELOPE_BYTES_MAX + 1].into())).await;
    let ended = async { while let Some(Ok(_)) = socket.next().await {} };
    timeout(PATIENCE, ended).await.expect("it is ended");
    reach(&a, &mut b).await;
}

#[tokio::test]
async fn the_connection_limit_is_enforced() {
    let options_of_relay = RelayOptions::new("127.0.0.1:0").connections_max(2);
    let relay = Relay::bind(options_of_relay).await.expect("a port is free");
    let ours = channel(options(relay.local_address()).key(key()));
    let a = attach(&ours, "a").await;
    let _b = attach(&ours, "b").await;
    assert!(matches!(ours.attach("c".into()).await, Err(ChannelError::Unreachable { .. })));
    drop(a);
    let attached = async { while ours.attach("c".into()).await.is_err() {} };
    timeout(PATIENCE, attached).await.expect("there is room again");
}

#[tokio::test]
async fn option_errors_give_actual_and_allowed_values() {
    let hidden = WebsocketChannel::new(WebsocketOptions::new("ws://127.0.0.1/words?token=hunter2"));
    let error = hidden.expect_err("it has a query").to_string();
    assert!(error.contains("the address is \"ws://...\": it must be ws://HOST:PORT/ROOM"), "{error}");
    for bad in ["words", "http://127.0.0.1/words", "ws://127.0.0.1", "ws:///words"] {
        let error = WebsocketChannel::new(WebsocketOptions::new(bad)).expect_err(bad).to_string();
        assert!(error.contains(&format!("the address is {bad:?}")) && error.contains("ws://HOST:PORT/ROOM"), "{error}");
    }
    let far = || WebsocketOptions::new("wss://relay.example/words");
    let error = WebsocketChannel::new(far()).expect_err("there is no key").to_string();
    assert!(error.contains("relay.example is not this machine") && error.contains("--cluster-key-file"), "{error}");
    channel(far().key(key()));
    channel(far().insecure(true));

    let error = Relay::bind(RelayOptions::new("0.0.0.0:0")).await.expect_err("anybody could come").to_string();
    assert!(error.contains("--token-file") && error.contains("--insecure"), "{error}");
    let directory = tempfile::tempdir().expect("it can be made");
    let path = directory.path().join("tokens");
    for (text, line, problem) in [
        ("# ours\nwords 0123456789abcdef\n\ngames open too\n", 4, "it must be a room, a space, and a token"),
        ("words 0123456789abcdef # ours", 1, "it must be a room"),
        ("words 0123456789#abcdef", 0, ""),
        ("# none yet\n", 1, "the file lists no rooms"),
        ("words 0123456789abcde", 1, "the token has fewer than 16 characters"),
        ("words 0123456789abcdef\n/words 0123456789abcdeF", 2, "the room already has a token"),
    ] {
        std::fs::write(&path, text).expect("it is writable");
        let read = RelayOptions::new("0.0.0.0:0").rooms_from_file(&path);
        match line {
            0 => drop(Relay::bind(read.expect("a room and a token")).await.expect("it has tokens")),
            _ => {
                let error = read.expect_err(problem).to_string();
                assert!(error.contains(&format!("tokens, line {line}: {problem}")), "{error}");
            }
        }
    }
    for short in ["", "open"] {
        let error = Relay::bind(RelayOptions::new("127.0.0.1:0").room("r", short)).await.expect_err("it is short");
        assert!(error.to_string().contains("must have at least 16"), "{error}");
    }
}

/// Sends a request as a browser or another program might, and returns the first line of the response.
async fn ask(relay: &Relay, headers: &str) -> String {
    let mut raw = TcpStream::connect(relay.local_address()).await.expect("it listens");
    let request = format!(
        "GET /words HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
         Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n{headers}\r\n"
    );
    raw.write_all(request.as_bytes()).await.expect("it is taken");
    let mut answer = vec![0; 12];
    timeout(PATIENCE, raw.read_exact(&mut answer)).await.expect("it answers").expect("it answers");
    String::from_utf8(answer).expect("it is text")
}

#[tokio::test]
async fn plain_http_is_answered() {
    let relay = relay().await;
    let get = async |request: &str| {
        let mut raw = TcpStream::connect(relay.local_address()).await.expect("it listens");
        raw.write_all(format!("{request}\r\nHost: x\r\n\r\n").as_bytes()).await.expect("it is taken");
        let mut answer = String::new();
        timeout(PATIENCE, raw.read_to_string(&mut answer)).await.expect("it ends").expect("it is text");
        answer
    };
    let well = get("GET /healthz HTTP/1.1").await;
    assert!(well.starts_with("HTTP/1.1 200 ") && well.ends_with("\r\n\r\n{\"status\":\"ok\"}"), "{well}");
    let head = get("HEAD /healthz HTTP/1.0").await;
    assert!(head.starts_with("HTTP/1.1 200 ") && head.ends_with("\r\n\r\n"), "{head}");
    for request in ["GET /words HTTP/1.1", "POST / HTTP/1.1"] {
        let other = get(request).await;
        assert!(other.starts_with("HTTP/1.1 426 ") && other.contains("\r\nupgrade: websocket\r\n"), "{other}");
        assert!(other.contains("ws://HOST:PORT/ROOM"), "{other}");
    }
    // A connection that does not speak HTTP is closed immediately.
    let mut raw = TcpStream::connect(relay.local_address()).await.expect("it listens");
    raw.write_all(b"\x16\x03\x01").await.expect("it is taken");
    let begun = std::time::Instant::now();
    let _ = timeout(PATIENCE, raw.read_to_end(&mut Vec::new())).await.expect("it ends");
    assert!(begun.elapsed() < Duration::from_secs(4), "{:?}", begun.elapsed());
}

#[tokio::test]
async fn a_relay_without_tokens_admits_only_its_users_direct_nodes() {
    let relay = relay().await;
    let with = |key: &ClusterKey, group| {
        format!("{NODE_HEADER}: 61\r\nAuthorization: Bearer {}\r\n", token_of_user(key, group))
    };
    let own = ClusterKey::of_user().expect("the user has a key");
    assert_eq!(ask(&relay, &with(&own, "words")).await, "HTTP/1.1 101");
    let proxied = with(&own, "words") + "X-Forwarded-For: 192.0.2.1\r\n";
    for headers in [format!("{NODE_HEADER}: 61\r\n"), with(&key(), "words"), with(&own, "games"), proxied] {
        assert_eq!(ask(&relay, &headers).await, "HTTP/1.1 401", "{headers}");
    }
    let far = channel(WebsocketOptions::new("wss://relay.example/words").key(key()));
    assert_eq!(far.group.token, None, "the user's token stays on this machine");
}

#[tokio::test]
async fn nodes_without_a_key_sign_with_that_of_their_user() {
    let relay = relay().await;
    let ours = channel(options(relay.local_address()));
    let a = attach(&ours, "a").await;
    let mut b = attach(&ours, "b").await;
    reach(&a, &mut b).await;
    let keyless = attach(&channel(options(relay.local_address()).insecure(true)), "c").await;
    keyless.port.send(&"b".into(), "take this".into());
    until(&ours, |status| &*status.name == "b" && status.refused > 0).await;
    assert!(reach(&a, &mut b).await.is_empty());
}

#[tokio::test]
async fn browsers_and_unnamed_clients_are_refused() {
    let relay = Relay::bind(RelayOptions::new("127.0.0.1:0").insecure(true)).await.expect("a port is free");
    // "a" in hexadecimal digits.
    let named = format!("{NODE_HEADER}: 61\r\n");
    assert_eq!(ask(&relay, &named).await, "HTTP/1.1 101");
    for origin in ["http://evil.example", "null", "http://127.0.0.1"] {
        assert_eq!(ask(&relay, &format!("{named}Origin: {origin}\r\n")).await, "HTTP/1.1 403", "{origin}");
    }
    assert_eq!(ask(&relay, "").await, "HTTP/1.1 400");
    assert_eq!(ask(&relay, &format!("{NODE_HEADER}: \r\n")).await, "HTTP/1.1 400");
}

#[tokio::test]
async fn silent_connections_do_not_use_up_the_limit() {
    let relay = Relay::bind(RelayOptions::new("127.0.0.1:0").connections_max(2)).await.expect("a port is free");
    let mut silent = Vec::new();
    for _ in 0..8 {
        silent.push(TcpStream::connect(relay.local_address()).await.expect("it listens"));
    }
    let ours = channel(options(relay.local_address()).key(key()));
    let a = attach(&ours, "a").await;
    let mut b = attach(&ours, "b").await;
    reach(&a, &mut b).await;
}

#[tokio::test]
async fn a_full_relay_group_affects_no_other() {
    let options_of_relay = RelayOptions::new("127.0.0.1:0").guests_max(1);
    let relay = Relay::bind(options_of_relay).await.expect("a port is free");
    let ours = channel(options(relay.local_address()).key(key()));
    let _a = attach(&ours, "a").await;
    let error = ours.attach("b".into()).await.err().expect("it is full").to_string();
    assert!(error.contains("503") && error.contains("limit of nodes per room"), "{error}");
    let other = channel(WebsocketOptions::new(format!("ws://{}/games", relay.local_address())).key(key()));
    attach(&other, "b").await;
}

#[tokio::test]
async fn a_tls_relay_is_verified_by_its_certificate() {
    let relay = relay().await;
    let certified = rcgen::generate_simple_self_signed(vec!["localhost".into()]).expect("it can be made");
    let directory = tempfile::tempdir().expect("it can be made");
    let ca = directory.path().join("ca.pem");
    std::fs::write(&ca, certified.cert.pem()).expect("it is writable");
    // Only TLS 1.2, like an older load balancer.
    let config = rustls::ServerConfig::builder_with_provider(crate::base::crypto::provider())
        .with_protocol_versions(&[&TLS12])
        .expect("the provider has what TLS needs")
        .with_no_client_auth()
        .with_single_cert(vec![certified.cert.der().clone()], certified.signing_key.into())
        .expect("the two belong together");
    // The TLS proxy in front of the relay.
    let proxy_listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let address = proxy_listener.local_addr().expect("it is bound");
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let behind = relay.local_address();
    let serving = tokio::spawn(async move {
        loop {
            let (stream, _) = proxy_listener.accept().await.expect("it listens");
            let acceptor = acceptor.clone();
            tokio::spawn(async move {
                if let Ok(mut stream) = acceptor.accept(stream).await {
                    let mut relay = TcpStream::connect(behind).await.expect("it listens");
                    let _ = tokio::io::copy_bidirectional(&mut stream, &mut relay).await;
                }
            });
        }
    });
    let group = || WebsocketOptions::new(format!("wss://localhost:{}/words", address.port())).key(key());
    let trusting = channel(group().ca(&ca));
    let a = attach(&trusting, "a").await;
    let mut b = attach(&trusting, "b").await;
    reach(&a, &mut b).await;
    let error = channel(group()).attach("c".into()).await.err().expect("no authority of the web signed it").to_string();
    assert!(error.contains("certificate"), "{error}");
    serving.abort();
}
