//! Tests of connections that break, stall and recover.

use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::*;
use crate::channel::Trouble;

/// A proxy whose connections all break when `cuts` changes.
async fn pass_on(proxy_listener: TcpListener, target: SocketAddr, cuts: watch::Receiver<()>) {
    let mut connections = JoinSet::new();
    loop {
        let (mut from, _) = proxy_listener.accept().await.expect("it listens");
        let Ok(mut to) = TcpStream::connect(target).await else { continue };
        let mut cuts = cuts.clone();
        cuts.mark_unchanged();
        connections.spawn(async move {
            tokio::select! {
                biased;
                _ = cuts.changed() => {}
                _ = tokio::io::copy_bidirectional(&mut from, &mut to) => {}
            }
        });
    }
}

#[tokio::test]
async fn order_holds_while_connections_are_cut() {
    let proxy_listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let address = proxy_listener.local_addr().expect("it is bound").to_string();
    // Advertise the proxy, or the peer would bypass it when it fails.
    let channel_b = bind(loopback().advertise(&address)).await;
    let cut = watch::Sender::new(());
    tokio::spawn(pass_on(proxy_listener, channel_b.local_address(), cut.subscribe()));
    let channel_a = bind(loopback().peer("b", address)).await;
    let a = attach(&channel_a, "a").await;
    let mut b = attach(&channel_b, "b").await;
    reach(&a, &mut b).await;
    let mut received = Vec::new();
    for number in 0..4000_u32 {
        let mut frame = b"number ".to_vec();
        frame.extend(number.to_be_bytes());
        frame.resize(11 + 100 * (number as usize % 7), 0);
        a.port.send(b.port.name(), frame.into());
        match number % 1000 {
            // The frames between these two waits meet no cut, so they arrive however long the backoff has taken.
            400 | 600 => received.extend(reach(&a, &mut b).await),
            999 => cut.send_replace(()),
            _ => {}
        }
        if number % 50 == 0 {
            tokio::task::yield_now().await;
        }
        while let Some(message) = b.inbox.try_recv() {
            received.push(message.frame);
        }
    }
    received.extend(reach(&a, &mut b).await);
    received.retain(|frame| frame.starts_with(b"number "));
    let numbers: Vec<_> = received.iter().map(|frame| frame.slice(7..11)).collect();
    assert!(numbers.len() > 500, "only {} arrived", numbers.len());
    assert!(numbers.is_sorted_by(|earlier, later| earlier < later), "out of order, or twice");
    assert!(status(&channel_a, "b").is_some_and(|status| status.connections > 2), "it was never cut");
}

#[tokio::test]
async fn a_restarted_peer_reconnects_immediately() {
    let ((channel_a, mut a), (channel_b, mut b)) = pair(reserved).await;
    reach(&a, &mut b).await;
    reach(&b, &mut a).await;
    let address = channel_b.local_address().to_string();
    for _ in 0..3 {
        drop(b);
        channel_b.close().await;
        until(&channel_a, "b", |status| !status.sends && !status.hears).await;
        trouble(&channel_a, "b", "refused").await;
        let again = bind(TcpOptions::new(&address).peer("a", channel_a.local_address().to_string())).await;
        b = attach(&again, "b").await;
        let begun = std::time::Instant::now();
        until(&channel_a, "b", |status| status.sends && status.hears).await;
        // The restarted node dials its peer, which dials back without waiting for its backoff to end.
        assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
        assert!(reach(&a, &mut b).await.is_empty(), "what was sent while it was away was lost");
        reach(&b, &mut a).await;
        drop(b);
        again.close().await;
        b = attach(&bind(TcpOptions::new(&address)).await, "b").await;
        reach(&a, &mut b).await;
    }
}

#[tokio::test]
async fn both_sides_drop_a_silent_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let address = listener.local_addr().expect("it is bound").to_string();
    let channel = bind(short_keep_alive().peer("b", address)).await;
    let _a = attach(&channel, "a").await;
    let _dialled = answer_as_b(&listener).await;
    let (_dialling, welcome) = Raw::greet(&channel, "b", "a", 1, 1).await;
    assert!(matches!(welcome, Opening::Welcome(_)));
    until(&channel, "b", |status| status.connections == 1 && !status.sends && !status.hears).await;
    // The operating system accepts the next connection, but nothing answers on it.
    trouble(&channel, "b", "sent nothing").await;
}

/// Accepts a connection from `a`, acting as `b`.
async fn answer_as_b(listener: &TcpListener) -> Raw {
    let mut raw = Raw::of(listener.accept().await.expect("it listens").0);
    let hello = raw.hello().await;
    assert_eq!((&*hello.from, &*hello.to), ("a", "b"));
    raw.write(&Opening::Welcome(layout::Welcome { life: 1, name: "b".into() }).encode()).await;
    raw
}

#[tokio::test]
async fn idle_connections_stay_open() {
    let ((channel_a, mut a), (channel_b, mut b)) = pair(short_keep_alive).await;
    reach(&a, &mut b).await;
    reach(&b, &mut a).await;
    // Three times the silence timeout.
    tokio::time::sleep(Duration::from_millis(1500)).await;
    assert_eq!(status(&channel_a, "b").map(|status| (status.sends, status.connections)), Some((true, 1)));
    assert_eq!(status(&channel_b, "a").map(|status| (status.sends, status.connections)), Some((true, 1)));
}

#[tokio::test]
async fn frames_overflowing_a_stalled_peers_queue_are_dropped() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let limits = QueueLimits { frames_max: 1000, bytes_max: 1024 * 1024 };
    let address = listener.local_addr().expect("it is bound").to_string();
    let channel = bind(loopback().queue(limits).peer("b", address)).await;
    let a = attach(&channel, "a").await;
    let mut raw = answer_as_b(&listener).await;
    until(&channel, "b", |status| status.sends).await;
    // More than the socket buffers and the queue can hold.
    for _ in 0..200 {
        for _ in 0..10 {
            a.port.send(&"b".into(), vec![1; 64 * 1024].into());
        }
        tokio::task::yield_now().await;
    }
    let status = until(&channel, "b", |status| status.frames_lost > 0).await;
    assert!(status.frames_waiting <= 16, "{status:?}");
    // The frames that do arrive are intact and in order.
    let mut bytes = 0;
    while bytes < 1024 * 1024 {
        match raw.record().await {
            Some(Record::Frame(frame)) => bytes += frame.len(),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn a_frame_over_the_limit_is_not_sent() {
    let ((channel_a, a), (_channel_b, mut b)) = pair(loopback).await;
    reach(&a, &mut b).await;
    a.port.send(b.port.name(), vec![0; layout::FRAME_BYTES_MAX + 1].into());
    assert!(reach(&a, &mut b).await.is_empty());
    assert_eq!(status(&channel_a, "b").map(|status| status.connections), Some(1));
}

#[tokio::test]
async fn a_peer_is_reached_on_its_new_port() {
    let configured = free_address();
    let channel_a = bind(loopback().peer("b", &configured)).await;
    let mut a = attach(&channel_a, "a").await;
    let message = trouble(&channel_a, "b", "refused").await;
    assert!(message.starts_with(&configured), "{message}");
    assert_eq!(a.port.troubles(), [Trouble::new(Some("b".into()), message)]);
    assert!(!a.port.reaches(&"b".into()));
    let channel_b = bind(loopback().peer("a", channel_a.local_address().to_string())).await;
    let mut b = attach(&channel_b, "b").await;
    reach(&a, &mut b).await;
    reach(&b, &mut a).await;
    assert!(a.port.reaches(&"b".into()));
    assert_eq!(a.port.troubles(), []);
    let there = status(&channel_a, "b").expect("it is known");
    assert_eq!((there.address, there.learned), (channel_b.local_address().to_string(), false));
    // When the peer returns to its configured address, it is found there.
    drop(b);
    channel_b.close().await;
    let back = bind(TcpOptions::new(&configured)).await;
    let mut b = attach(&back, "b").await;
    reach(&a, &mut b).await;
    assert_eq!(status(&channel_a, "b").expect("it is known").address, configured);
}

#[tokio::test]
async fn a_refused_impostor_cannot_change_a_peers_address() {
    let channel_a = bind(loopback()).await;
    let mut a = attach(&channel_a, "a").await;
    let channel_b = bind(loopback().peer("a", channel_a.local_address().to_string())).await;
    let mut b = attach(&channel_b, "b").await;
    reach(&b, &mut a).await;
    // The impostor advertises port 1, and the first b answers the liveness probe.
    let (_, refused) = Raw::greet(&channel_a, "b", "a", 7, 1).await;
    assert_eq!(refusal(refused).kind, layout::RefusalKind::NameTaken);
    let (_c, welcome) = Raw::greet(&channel_a, "c", "a", 1, 1).await;
    assert!(matches!(welcome, Opening::Welcome(_)));
    let announced =
        lock(&channel_a.shared.state).attached.upgrade().expect("it is attached").introductions(&"c".into());
    assert_eq!(announced, [("b".into(), channel_b.local_address().to_string())]);
    reach(&a, &mut b).await;
}

#[tokio::test]
async fn moved_peers_are_redialled_and_removed_peers_are_not() {
    let channel_a = bind(loopback().peer("b", free_address())).await;
    let a = attach(&channel_a, "a").await;
    trouble(&channel_a, "b", "refused").await;
    let channel_b = bind(loopback()).await;
    let mut b = attach(&channel_b, "b").await;
    channel_a.set_peer("b", channel_b.local_address().to_string()).expect("it is good");
    reach(&a, &mut b).await;
    assert!(channel_b.remove_peer("a"));
    assert!(channel_a.remove_peer("b"));
    assert!(!channel_a.remove_peer("b"));
    assert_eq!(status(&channel_a, "b"), None);
    assert!(channel_a.set_peer("b", "nowhere").is_err());
}
