//! Tests against a real Redis server. They need `redis-server` on the `PATH`, so `cargo xtask check` runs them.

use std::path::Path;
use std::process::{Command, Stdio};

use ::redis::Client;
use conflux_testkit::{PATIENCE, Running, free_port, until};

use crate::channel::redis::*;
use crate::channel::shared::tests::{WithServer, key, wait_for_frame};
use crate::channel::testing::{attach, reach};
use crate::channel::{Trouble, contract};

/// A server on its own port, stopped when dropped.
struct RunningServer {
    _process: Running,
    port: u16,
}

impl RunningServer {
    async fn start() -> RunningServer {
        Self::start_at(free_port()).await
    }

    async fn start_at(port: u16) -> RunningServer {
        Self::start_with(port, &["--port", &port.to_string()]).await
    }

    /// Starts a server with additional command-line options.
    async fn start_with(port: u16, options: &[&str]) -> RunningServer {
        let mut command = Command::new("redis-server");
        command.args(["--bind", "127.0.0.1", "--save", "", "--appendonly", "no"]).args(options);
        command.current_dir(std::env::temp_dir()).stdin(Stdio::null()).stdout(Stdio::null());
        let process = Running::start(&mut command);
        let connect_error = || std::net::TcpStream::connect(("127.0.0.1", port)).err();
        until(connect_error, Option::is_none).await;
        RunningServer { _process: process, port }
    }

    /// A channel in the given database; an empty string means database 0.
    fn channel_in(&self, database: &str, channel: &str) -> RedisChannel {
        let address = format!("redis://127.0.0.1:{}/{database}?channel={channel}", self.port);
        RedisChannel::new(RedisOptions::new(address).key(key())).expect("the options are good")
    }

    fn channel(&self, channel: &str) -> RedisChannel {
        self.channel_in("", channel)
    }
}

async fn fresh() -> Arc<dyn Channel> {
    let server = RunningServer::start().await;
    Arc::new(WithServer { channel: server.channel("words"), _server: server })
}

contract::test_each_check!(keeps_the_contract, fresh);

#[tokio::test]
async fn nodes_reconnect_after_a_server_restart() {
    let server = RunningServer::start().await;
    let channel = server.channel("words");
    let mut a = attach(&channel, "a").await;
    let mut b = attach(&channel, "b").await;
    reach(&a, &mut b).await;
    let port = server.port;
    drop(server);
    let is_cut = |status: &SharedStatus| !status.connected && status.trouble.is_some();
    until(|| channel.status(), |nodes| nodes.iter().all(is_cut)).await;
    let _again = RunningServer::start_at(port).await;
    reach(&a, &mut b).await;
    reach(&b, &mut a).await;
}

#[tokio::test]
async fn channels_are_isolated_and_ignore_other_publishers() {
    let server = RunningServer::start().await;
    let words = server.channel("words");
    let games = server.channel("games");
    let a = attach(&words, "a").await;
    let mut b = attach(&words, "b").await;
    let mut other_b = attach(&games, "b").await;
    let c = attach(&games, "c").await;
    reach(&a, &mut b).await;
    reach(&c, &mut other_b).await;
    a.port.broadcast("for the words only".into());

    let client = Client::open(format!("redis://127.0.0.1:{}/", server.port)).expect("it is an address");
    let mut stranger = client.get_multiplexed_async_connection().await.expect("it is up");
    for channel in ["words", "words\nb"] {
        for payload in [b"".to_vec(), b"hello".to_vec(), vec![1; 200], vec![1; ENVELOPE_BYTES_MAX + 1]] {
            let published = ::redis::cmd("PUBLISH").arg(channel).arg(payload).query_async::<()>(&mut stranger).await;
            published.expect("it is up");
        }
    }
    wait_for_frame(&mut b, "for the words only").await;
    reach(&a, &mut b).await;
    assert!(words.status().iter().all(|status| status.connected && status.refused >= 2), "{words:?}");
    assert!(reach(&c, &mut other_b).await.is_empty());
}

#[tokio::test]
async fn clusters_in_different_databases_are_isolated() {
    let server = RunningServer::start().await;
    let production = server.channel("words");
    let staging = server.channel_in("2", "words");
    assert_eq!(staging.address(), format!("redis://127.0.0.1:{}/2?channel=words", server.port));
    let a = attach(&production, "a").await;
    let mut b = attach(&production, "b").await;
    // The same name is free in the other database.
    let staged_a = attach(&staging, "a").await;
    let mut staged_b = attach(&staging, "b").await;
    reach(&a, &mut b).await;
    reach(&staged_a, &mut staged_b).await;
    staged_a.port.broadcast("staged".into());
    staged_a.port.send(&"b".into(), "staged".into());
    a.port.broadcast("from production".into());
    assert_eq!(reach(&a, &mut b).await, ["from production"]);
    assert!(production.status().iter().chain(&staging.status()).all(|status| status.refused == 0), "{staging:?}");
}

/// Messages in database 0 stay compatible with nodes of earlier releases.
#[tokio::test]
async fn database_0_keeps_its_names_and_signatures() {
    let server = RunningServer::start().await;
    let client = Client::open(format!("redis://127.0.0.1:{}/", server.port)).expect("it is an address");
    let mut receiver = client.get_async_pubsub().await.expect("it is up");
    receiver.subscribe("words").await.expect("it is up");
    for database in ["", "0"] {
        let channel = server.channel_in(database, "words");
        let _a = attach(&channel, "a").await;
        let received =
            timeout(PATIENCE, receiver.on_message().next()).await.expect("it claims its name").expect("it is up");
        let bytes = Bytes::copy_from_slice(received.get_payload_bytes());
        let signer = Signer::new(b"the key of all our nodes", "words");
        let claim = crate::channel::shared::envelope::Envelope::decode(bytes, &signer).expect("it is signed for words");
        assert_eq!(&*claim.from, "a");
        channel.close().await;
        while timeout(Duration::from_millis(50), receiver.on_message().next()).await.is_ok() {}
    }
}

#[tokio::test]
async fn a_node_connected_to_a_replica_warns() {
    let primary = RunningServer::start().await;
    let port = free_port();
    let of = primary.port.to_string();
    let own = port.to_string();
    let replica = RunningServer::start_with(port, &["--port", &own, "--replicaof", "127.0.0.1", &of]).await;
    let good = primary.channel("words");
    let poor = replica.channel("words");
    let a = attach(&good, "a").await;
    let b = attach(&poor, "b").await;
    let statuses = || [good.status(), poor.status()].concat();
    until(statuses, |nodes| nodes.iter().all(|status| status.connected)).await;
    assert_eq!(a.port.troubles(), []);
    let troubles = b.port.troubles();
    assert!(
        matches!(&*troubles, [Trouble { peer: None, why }] if why.contains(&format!("127.0.0.1:{port} is a replica")))
    );
}

#[tokio::test]
async fn a_tls_server_is_verified_by_its_certificate() {
    let certified = rcgen::generate_simple_self_signed(vec!["localhost".into()]).expect("it can be made");
    let directory = tempfile::tempdir().expect("it can be made");
    let write = |name: &str, text: String| {
        let path = directory.path().join(name);
        std::fs::write(&path, text).expect("it is writable");
        path.to_str().expect("it is text").to_owned()
    };
    let cert = write("cert.pem", certified.cert.pem());
    let cert_key = write("key.pem", certified.signing_key.serialize_pem());
    for version in ["TLSv1.2", "TLSv1.3"] {
        let port = free_port();
        let tls = ["--port", "0", "--tls-port", &port.to_string(), "--tls-protocols", version];
        let files = ["--tls-cert-file", &cert, "--tls-key-file", &cert_key, "--tls-ca-cert-file", &cert];
        let _server = RunningServer::start_with(port, &[&tls[..], &files].concat()).await;
        let options = || RedisOptions::new(format!("rediss://localhost:{port}/?channel=words")).key(key());
        let anonymous = RedisChannel::new(options().ca(Path::new(&cert))).expect("the options are good");
        assert!(anonymous.attach("d".into()).await.is_err(), "Redis requires a client certificate by default");
        let channel = options().ca(Path::new(&cert)).client_certificate(&cert, &cert_key);
        let channel = RedisChannel::new(channel).expect("the options are good");
        assert_eq!(channel.address(), format!("rediss://localhost:{port}/?channel=words"));
        let a = attach(&channel, "a").await;
        let mut b = attach(&channel, "b").await;
        reach(&a, &mut b).await;
        let stranger = RedisChannel::new(options()).expect("the options are good");
        let error = stranger.attach("c".into()).await.err().expect("no authority of the web signed it").to_string();
        assert!(error.contains("certificate"), "{error}");
    }
}

#[tokio::test]
async fn an_error_names_the_unreachable_server() {
    let port = free_port();
    let options = RedisOptions::new(format!("redis://user:secret@127.0.0.1:{port}/?channel=words"));
    let channel = RedisChannel::new(options.clone()).expect("the options are good");
    let error = channel.attach("a".into()).await.err().expect("nobody is there").to_string();
    assert!(error.contains(&format!("127.0.0.1:{port}: ")) && error.contains("refused"), "{error}");
    assert!(!format!("{error} {options:?} {channel:?}").contains("secret"));
}

#[test]
fn option_errors_give_actual_and_allowed_values() {
    let cases = [
        ("redis://127.0.0.1/", "without ?channel="),
        ("redis://127.0.0.1/?db=1", "without ?channel="),
        ("redis://127.0.0.1/?channel=", "\"channel=\""),
        ("redis://127.0.0.1/?channel=two%20words", "\"channel=two%20words\""),
        ("redis://127.0.0.1/?channel=words&password=hunter2", "\"channel=words&...\""),
        ("http://127.0.0.1/?channel=words", "\"http\""),
        ("redis://127.0.0.1/-1?channel=words", "\"database -1\""),
        ("user:secret@127.0.0.1/?channel=words", "without redis://"),
    ];
    for (address, expected) in cases {
        let error = RedisChannel::new(RedisOptions::new(address)).expect_err(address).to_string();
        assert!(error.contains(expected) && error.contains("redis://127.0.0.1/?channel=words"), "{error}");
    }
    let far = || RedisOptions::new("redis://redis.example/?channel=words");
    let error = RedisChannel::new(far()).expect_err("there is no key").to_string();
    assert!(error.contains("redis.example is not this machine") && error.contains("--cluster-key-file"), "{error}");
    RedisChannel::new(far().insecure(true)).expect("everybody is trusted");
}

#[tokio::test]
async fn a_non_redis_server_gives_a_one_line_error() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let port = listener.local_addr().expect("it is bound").port();
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.expect("somebody comes");
            let mut first = [0; 64];
            let _ = stream.read(&mut first).await;
            let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\n\r\n").await;
        }
    });
    let options = RedisOptions::new(format!("redis://127.0.0.1:{port}/?channel=words")).key(key());
    let attached = RedisChannel::new(options).expect("the options are good").attach("a".into()).await;
    let Err(ChannelError::Unreachable { reason }) = attached else { panic!("nobody is there") };
    assert_eq!(reason, format!("127.0.0.1:{port}: the server at that address is not a Redis server"));
}
