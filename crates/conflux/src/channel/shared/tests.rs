use conflux_testkit::PATIENCE;
use futures_util::{future, stream};
use tokio::sync::broadcast;

use super::*;
use crate::channel::Channel;

/// A channel together with the server that it needs.
pub(in crate::channel) struct WithServer<C, S> {
    pub(in crate::channel) channel: C,
    pub(in crate::channel) _server: S,
}

impl<C: Channel, S: Send + Sync + 'static> Channel for WithServer<C, S> {
    fn attach(&self, name: Name) -> BoxFuture<'_, Result<Attachment, ChannelError>> {
        self.channel.attach(name)
    }
}

pub(in crate::channel) fn key() -> ClusterKey {
    ClusterKey::new(*b"the key of all our nodes").expect("it is long enough")
}

/// Waits for the given frame, skipping others.
pub(in crate::channel) async fn wait_for_frame(node: &mut Attachment, frame: &str) {
    let received = async { while node.inbox.recv().await.expect("it is attached").frame != frame {} };
    timeout(PATIENCE, received).await.expect("it comes");
}

/// An in-memory medium on which every node hears every other.
struct Air(broadcast::Sender<Bytes>);

impl Air {
    fn new() -> Arc<Air> {
        Arc::new(Air(broadcast::Sender::new(1_024)))
    }
}

impl Medium for Air {
    fn connect<'a>(&'a self, _: &'a Name) -> BoxFuture<'a, Result<MediumLink, LinkError>> {
        let link = MediumLink {
            sender: Box::new(Transmitter(self.0.clone())),
            receiver: stream::unfold(self.0.subscribe(), |mut receiver| async move {
                Some((receiver.recv().await.map_err(LinkError::from), receiver))
            })
            .boxed(),
            caution: None,
        };
        Box::pin(async { Ok(link) })
    }
}

struct Transmitter(broadcast::Sender<Bytes>);

impl LinkSender for Transmitter {
    fn send(&mut self, batch: Vec<(Option<Name>, Bytes)>) -> BoxFuture<'_, Result<(), LinkError>> {
        for (_, bytes) in batch {
            // An error means that there are no receivers.
            let _ = self.0.send(bytes);
        }
        Box::pin(async { Ok(()) })
    }

    fn beat(&mut self) -> BoxFuture<'_, Result<(), LinkError>> {
        Box::pin(async { Ok(()) })
    }

    fn close(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

fn signer() -> Signer {
    Signer::new(&[7; 32], "a room")
}

#[tokio::test(start_paused = true)]
async fn one_of_two_concurrent_name_claims_wins() {
    for apart in [0, 1, 100, 200, 240, 260, 400, 490, 510, 600] {
        let air = Air::new();
        let stations = [Stations::default(), Stations::default()];
        let come = |nth: usize, after| {
            let air = air.clone();
            let station = &stations[nth];
            async move {
                sleep(Duration::from_millis(after)).await;
                station.attach(air, signer(), "a".into()).await
            }
        };
        let (one, other) = future::join(come(0, 0), come(1, apart)).await;
        assert_eq!([&one, &other].iter().filter(|got| got.is_ok()).count(), 1, "{apart} ms apart");
        let refused = one.err().or(other.err()).expect("one of them is refused");
        assert!(matches!(refused, ChannelError::NameTaken { .. }), "{refused}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_replayed_claim_blocks_no_node() {
    let air = Air::new();
    let mut receiver = air.0.subscribe();
    let first = Stations::default();
    first.attach(air.clone(), signer(), "a".into()).await.expect("nobody has the name");
    first.close().await;
    let claim = receiver.recv().await.expect("it claimed its name");
    // Repeat, because either life is equally likely to be the smaller one.
    for _ in 0..16 {
        let stations = Stations::default();
        let again = async {
            loop {
                let _ = air.0.send(claim.clone());
                sleep(Duration::from_millis(10)).await;
            }
        };
        let attached = tokio::select! {
            biased;
            attached = stations.attach(air.clone(), signer(), "a".into()) => attached,
            () = again => unreachable!("it goes on for ever"),
        };
        attached.expect("the one that claimed is gone");
        stations.close().await;
    }
}

#[test]
fn many_forgeries_do_not_flood_the_log() {
    let mut state = StationState::default();
    let begun = Instant::now();
    let reported: Vec<_> = (0..2_000)
        .filter_map(|n| state.refuse(&format!("{n} is not signed"), begun + Duration::from_millis(n * 10)))
        .collect();
    assert_eq!(reported, [0, 999]);
    assert_eq!((state.refused, state.refusal.as_deref()), (2_000, Some("1999 is not signed")));
}
