//! Tests that the leader postpones the calls from an address whose call has blocked it.

use std::sync::Arc;
use std::time::Duration;

use conflux::pages::{Call, Page, Pages};
use conflux::{Container, Context, MemoryChannel, Never, Node, Users};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::common::pages::open_page;

/// Blocks in its method, as a script does until its time limit.
struct Sleeper;

#[derive(Clone, Serialize, Deserialize)]
enum Method {
    Sleep(u64),
}

impl Container for Sleeper {
    type State = ();
    type Method = Method;
    type Action = ();
    type Rejection = Never;

    fn initial(&self) {}

    #[expect(clippy::disallowed_methods, reason = "the leader measures real time")]
    fn decide(&self, (): &(), Method::Sleep(millis): Method, _: &Context<'_>) -> Result<Option<()>, Never> {
        std::thread::sleep(Duration::from_millis(millis));
        Ok(None)
    }

    fn reduce(&self, (): &mut (), (): &(), _: &Context<'_>) {}

    fn users(&self) -> Users<(), Method> {
        Users::new(|_| true).view("nothing", |(): &(), _, ()| Ok(()))
    }

    fn may_take_long(&self) -> bool {
        true
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_call_postpones_the_calls_of_its_address_only() {
    let node = Node::builder(Sleeper, "a").cluster_size(1).channel(MemoryChannel::new()).open().await.unwrap();
    node.perform(Method::Sleep(0)).await.unwrap();
    let pages = Pages::new(Arc::new(node.clone()));
    let open = async |key, source| open_page(&pages, Some("guest"), key, source).await;
    let call = |page: &mut Page, millis: u64| {
        let since = node.time();
        let method = "Sleep".into();
        let args = vec![millis.into()];
        assert!(page.call(Call { number: 1, oldest: 1, since, again: false, room: None, method, args }));
    };
    let outcome = async |page: &mut Page| {
        serde_json::from_str::<Value>(&page.next().await.unwrap()).unwrap()["answers"][0]["outcome"].clone()
    };
    let mut slow = open(1, 1).await;
    let mut neighbour = open(2, 1).await;
    let mut stranger = open(3, 2).await;
    // The address owes four times as long as the call took.
    call(&mut slow, 1000);
    assert_eq!(outcome(&mut slow).await, "done");
    call(&mut neighbour, 0);
    call(&mut stranger, 0);
    assert_eq!(outcome(&mut stranger).await, "done");
    assert_eq!(outcome(&mut neighbour).await, "retry");
    assert!(node.metrics().delayed_calls.contains(&("address", 1)));
    node.close().await;
}
