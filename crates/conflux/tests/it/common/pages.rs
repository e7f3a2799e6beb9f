//! Opens pages without a socket.

use std::sync::Arc;

use conflux::Caller;
use conflux::pages::{Hello, Page, Pages, Principal, Unlimited};

/// Opens the page `key` of `user`, or of an operator, from the address `source`.
pub(crate) async fn open_page(pages: &Pages, user: Option<&str>, key: u128, source: u64) -> Page {
    let caller = user.map(|user| Caller::new(user).unwrap());
    let principal = caller.map_or(Principal::Operator, Principal::User);
    let hello = Hello { key, principal, sent: 0, source, account: Arc::new(Unlimited) };
    pages.open(hello).await.unwrap()
}
