//! The rules of an end user's WebSocket: how the user signs in, and what each message, failure and view costs.

use std::fmt::Write as _;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use conflux::ids::{PageCall, PageSeries};
use conflux::pages::{Account, Call, Hello, Page, Pages, Principal};
use conflux::{Caller, CallerError, JsonNode};
use futures_util::FutureExt;
use ring::digest::{SHA256, digest};
use serde_json::Value;
use tokio::time::{Instant, timeout};

use crate::functions::Payers;
use crate::protocol::refusals;
use crate::socket::debt::FULL_PAUSE;
use crate::socket::messages::{FromPage, Greeting, SocketEnd};
use crate::socket::session::{SIGN_IN_TIME, Visitor, outbox_key, page_key};
use crate::users::limits::{Admitted, Budget, Quotas, source_of};
use crate::users::options::{SignInError, SignedIn, UserOptions};
use crate::users::release::Release;
use crate::www::site::Site;

/// The longest time for which a sign-in is valid. Later expiry times are capped, so that timers do not overflow.
const SIGNED_IN_MAX: Duration = Duration::from_secs(20 * 24 * 3600);

/// The cost of a failed call, in messages. A method that loops stops the whole cluster until its time limit.
const FAILURE_COST: u32 = 100;
/// A failed call that took this long has probably hit its time limit, blocking the cluster meanwhile. The caller's IP
/// address is then throttled further, because a guest can simply take a new identity.
const SLOW_FAILURE: Duration = Duration::from_millis(400);
const SLOW_FAILURE_COST: Duration = Duration::from_secs(2);
/// The extra messages charged to the IP address's rate limit for each of a socket's first 16 calls. Those calls grow
/// the cluster's table of request ids, whereas later ones replace entries.
pub(super) const FIRST_CALL_COST: u32 = 4;
/// The extra messages charged for a call that would create a room, which takes memory on every node.
pub(super) const NEW_ROOM_COST: u32 = 20;

/// The claim with the id that a signed-in user had as a guest. Only the node sets it.
const GUEST_CLAIM: &str = "conflux_guest";

/// The state that all sockets of a port share.
pub(super) struct Port {
    pub(super) node: Arc<dyn JsonNode>,
    pub(super) options: UserOptions,
    pub(super) quotas: Quotas,
    pub(super) pages: Arc<Pages>,
    pub(super) site: Option<Arc<Site>>,
    pub(super) release: Arc<Release>,
}

impl Port {
    /// Verifies a token from `address`. Returns its user, and for how long it is valid.
    pub(super) async fn verify(
        &self,
        token: String,
        address: Option<&Budget>,
    ) -> Result<(Caller, Option<Duration>), SignInError> {
        let Some(authenticate) = &self.options.authenticate else {
            return Err(SignInError::Refused(
                "a page presented a token, but this node has no way to verify one (--issuer)".into(),
            ));
        };
        let late = |_| SignInError::Unavailable(format!("verifying a token took longer than {SIGN_IN_TIME:?}"));
        let now = || SystemTime::UNIX_EPOCH + Duration::from_millis(self.node.agreed_time_ms());
        let result = timeout(SIGN_IN_TIME, authenticate.authenticate_at(token, now())).await.map_err(late).flatten();
        if let (Err(_), Some(address)) = (&result, address) {
            // Slows down guessing, also if the application's check throws on a bad token.
            address.charge(FAILURE_COST / 10);
        }
        match (self.node.users(), &result) {
            (Some(users), Ok(_)) => users.activity().set_sign_in_failure(None),
            (Some(users), Err(SignInError::Unavailable(why))) => users.activity().set_sign_in_failure(Some(why)),
            _ => {}
        }
        let SignedIn { caller, expires } = result?;
        match expires.map(|it| it.duration_since(now()).unwrap_or_default().min(SIGNED_IN_MAX)) {
            Some(Duration::ZERO) => Err(SignInError::Refused("the token has expired".into())),
            left => Ok((caller, left)),
        }
    }
}

/// The account of a user's request, or of a query that a server function makes for a user. It holds no budget, because that
/// would count as a socket.
pub(super) struct RequestAccount {
    pub(super) port: Arc<Port>,
    pub(super) address: Option<IpAddr>,
    pub(super) user: Caller,
}

/// Charges for a failed call. Without an address, the user also pays for the time that a slow call has blocked the cluster.
fn charge_failure(user: Option<&Budget>, address: Option<&Budget>, why: Option<&str>, took: Duration) {
    match why {
        Some(why) => refusals::record("user_call", &format!("a user's call failed: {why}")),
        None => refusals::count("user_call"),
    }
    for budget in user.into_iter().chain(address) {
        budget.charge(FAILURE_COST);
    }
    if took > SLOW_FAILURE
        && let Some(payer) = address.or(user)
    {
        payer.messages.add(SLOW_FAILURE_COST);
    }
}

impl Account for RequestAccount {
    fn charge_failure(&self, why: Option<&str>, took: Duration) {
        let quotas = &self.port.quotas;
        let address = self.address.map(|address| quotas.of_address(address));
        charge_failure(Some(&quotas.of_user(self.user.id())), address.as_deref(), why, took);
    }

    fn reveals_errors(&self) -> bool {
        self.port.options.reveals_errors
    }

    fn charge_views(&self, spent: Duration) -> Option<Instant> {
        let quotas = &self.port.quotas;
        let user = quotas.of_user(self.user.id());
        let payer = self.address.map_or_else(|| user.clone(), |address| quotas.of_address(address));
        payer.charge_views(Some(&user), spent, false)
    }

    fn next_turn(&self) -> Option<Instant> {
        self.port.quotas.of_user(self.user.id()).turn_at()
    }

    fn source(&self) -> u64 {
        self.address.map_or(0, source_of)
    }

    fn log(&self, code: &'static str, message: &str) {
        refusals::record(code, message);
    }
}

impl Payers for Port {
    fn pages(&self) -> &Arc<Pages> {
        &self.pages
    }

    fn source(&self, address: IpAddr) -> u64 {
        source_of(address)
    }

    fn account(self: Arc<Self>, address: Option<IpAddr>, user: Caller) -> Arc<dyn Account> {
        Arc::new(RequestAccount { port: self, address, user })
    }
}

/// Sets [`GUEST_CLAIM`] to the id of `guest`, or removes it.
pub(super) fn with_guest_claim(caller: Caller, guest: Option<&Caller>) -> Result<Caller, CallerError> {
    if guest.is_none() && !caller.claims_json().contains(GUEST_CLAIM) {
        return Ok(caller);
    }
    let mut claims = caller.claims().clone();
    claims.shift_remove(GUEST_CLAIM);
    claims.extend(guest.map(|guest| (GUEST_CLAIM.to_owned(), guest.id().into())));
    caller.with_claims(&claims)
}

/// The budgets of one socket. Its queued calls hold them, so closing the socket neither spares their cost nor frees its
/// place.
struct Budgets {
    admitted: Admitted,
    reveals_errors: bool,
    /// Set when the user has signed in.
    user: OnceLock<Arc<Budget>>,
}

impl Budgets {
    /// Charges the user and the address. Returns the time until which the socket must pause, if any.
    fn charge(&self, messages: u32) -> Option<Instant> {
        self.user.get().and_then(|user| user.charge(messages)).max(self.admitted.address.charge(messages))
    }

    /// Charges the address for views. Returns the time until which no more may run, if any.
    fn charge_work(&self, spent: Duration, is_reserve: bool) -> Option<Instant> {
        let in_debt = self.admitted.address.charge_views(self.user.get().map(|user| &**user), spent, is_reserve);
        let while_full = self.admitted.unsent.is_full(is_reserve).then(|| Instant::now() + FULL_PAUSE);
        in_debt.max(while_full)
    }
}

impl Account for Budgets {
    fn charge_failure(&self, why: Option<&str>, took: Duration) {
        charge_failure(self.user.get().map(|user| &**user), Some(&self.admitted.address), why, took);
    }

    fn charge_views(&self, spent: Duration) -> Option<Instant> {
        self.charge_work(spent, false)
    }

    fn charge_reserve(&self, spent: Duration) -> Option<Instant> {
        self.charge_work(spent, true)
    }

    fn hold_update(&self, bytes: usize) {
        self.admitted.unsent.set(bytes);
    }

    fn next_turn(&self) -> Option<Instant> {
        self.user.get()?.turn_at()
    }

    fn reveals_errors(&self) -> bool {
        self.reveals_errors
    }

    fn log(&self, code: &'static str, message: &str) {
        refusals::record(code, message);
    }
}

/// The user at an admitted socket.
pub(super) struct SocketUser {
    port: Arc<Port>,
    budgets: Arc<Budgets>,
    expires: Option<Instant>,
    /// The number of calls that were ever queued.
    calls: u64,
    /// The guest whose secret the page has shown beside its token.
    former_guest: Option<Caller>,
    /// The number of the last decided call of the page's outbox when the page signed in.
    outbox_last: Option<u64>,
}

impl SocketUser {
    pub(super) fn new(port: Arc<Port>, admitted: Admitted) -> SocketUser {
        let budgets =
            Arc::new(Budgets { admitted, reveals_errors: port.options.reveals_errors, user: OnceLock::new() });
        SocketUser { port, budgets, expires: None, calls: 0, former_guest: None, outbox_last: None }
    }

    fn unauthorized(&self, why: &str) -> SocketEnd {
        refusals::record("user_sign_in", why);
        let why = if self.budgets.reveals_errors { why } else { "the node's log has the reason" };
        SocketEnd::Error("unauthorized", format!("the user could not be signed in; {why}"))
    }

    /// Verifies a token, and adopts its expiry time.
    async fn authenticate(&mut self, token: String) -> Result<Caller, SocketEnd> {
        let verified = self.port.verify(token, Some(&self.budgets.admitted.address)).await;
        let (caller, left) = verified.map_err(|error| match error {
            SignInError::Refused(why) => self.unauthorized(&why),
            SignInError::Unavailable(why) => {
                refusals::record("user_unavailable", &why);
                SocketEnd::unavailable(if self.budgets.reveals_errors {
                    &why
                } else {
                    "the token cannot be verified now"
                })
            }
        })?;
        self.expires = left.map(|left| Instant::now() + left);
        with_guest_claim(caller, self.former_guest.as_ref()).map_err(|error| self.unauthorized(&error.to_string()))
    }
}

impl Visitor for SocketUser {
    const REFUSALS: (&'static str, &'static str) = ("user_message", "user_slow");
    /// Leaves space for the largest claims in any encoding. `users.js` sends no longer token.
    const TOKEN_BYTES_MAX: usize = 64 << 10;

    fn node(&self) -> &dyn JsonNode {
        &*self.port.node
    }

    fn limits(&self) -> (usize, usize) {
        (self.port.options.limits.views_max, self.port.options.limits.message_bytes_max)
    }

    async fn sign_in(&mut self, greeting: Greeting) -> Result<Page, SocketEnd> {
        let Greeting { page, outbox, token, guest, former_guest, sent, .. } = greeting;
        let is_guest = guest.is_some();
        self.former_guest = former_guest.as_deref().map(guest_of);
        let caller = match (token, guest) {
            (Some(token), None) => self.authenticate(token).await?,
            (None, Some(secret)) if self.port.options.guests => guest_of(&secret),
            (None, Some(_)) => return Err(self.unauthorized("guests are not admitted (--guests)")),
            _ => return Err(SocketEnd::bad_message("`hello` must have either `token` or `guest`")),
        };
        let user =
            self.port.quotas.admit_user(caller.id()).ok_or_else(|| busy("this user has too many sockets", ""))?;
        self.budgets.user.get_or_init(|| user);
        let key = page_key(Some(&caller), &page);
        let outbox = outbox.map(|id| outbox_key(&caller, is_guest, &id));
        let source = self.budgets.admitted.source;
        let hello = Hello { key, principal: Principal::User(caller), sent, source, account: self.budgets.clone() };
        self.port.release.clone().refresh().await;
        let mut page = self.port.pages.open(hello).await.map_err(SocketEnd::unavailable)?;
        self.outbox_last = outbox.and_then(|key| page.open_outbox(key));
        Ok(page)
    }

    fn extend_welcome(&self, welcome: &mut Value) {
        if let Some(last) = self.outbox_last {
            welcome["outbox"] = last.into();
        }
        if self.port.options.overlay.is_some() {
            welcome["overlay"] = true.into();
        }
    }

    async fn renew(&mut self, page: &mut Page, token: String) -> Result<(), SocketEnd> {
        let caller = self.authenticate(token).await?;
        if page.renew(caller) {
            Ok(())
        } else {
            Err(SocketEnd::Error("other_user", "the token is for another user".into()))
        }
    }

    fn release(&self) -> Option<u64> {
        // An edit during development needs no new page, so only the lower half counts.
        let mask = if self.port.options.overlay.is_some() { u64::from(u32::MAX) } else { u64::MAX };
        self.port.release.get().map(|release| release & mask)
    }

    fn expires(&self) -> Option<Instant> {
        self.expires
    }

    fn charge(&self, message: Option<&FromPage>, mut cost: u32) -> Option<Instant> {
        // Beyond their own allowance, signals count like other messages.
        if matches!(message, Some(FromPage::Signal(_)))
            && self.budgets.user.get().is_some_and(|user| user.admits_signals(cost))
            && self.budgets.admitted.address.admits_signals(cost)
        {
            return None;
        }
        if let Some(FromPage::Call { call: Call { room: Some(room), .. }, .. }) = message
            && let Some(mut is_new) = self.port.node.users().map(|users| users.is_new_room(room))
        {
            match (&mut is_new).now_or_never() {
                Some(is_new) => cost += u32::from(is_new) * NEW_ROOM_COST,
                // The socket does not wait for the disk, so its next message pays.
                None => {
                    let budgets = self.budgets.clone();
                    tokio::spawn(is_new.map(move |is_new| budgets.charge(u32::from(is_new) * NEW_ROOM_COST)));
                }
            }
        }
        let until = self.budgets.charge(cost);
        if until.is_some() {
            refusals::record("user_rate", "a user or an address sends too fast, so its socket is paused");
        }
        until
    }

    fn call(&mut self, page: &mut Page, call: Call, series: PageSeries) -> Option<String> {
        if page.call_in(series, call) {
            self.calls += 1;
            if self.calls <= PageCall::WINDOW {
                self.budgets.admitted.address.charge(FIRST_CALL_COST);
            }
        }
        None
    }
}

/// Refuses a socket. Only the log gets the `hint`.
pub(super) fn busy(limit: &str, hint: &str) -> SocketEnd {
    refusals::record("user_sockets", &[limit, hint].concat());
    SocketEnd::Error("busy", limit.into())
}

pub(super) fn guest_of(secret: &str) -> Caller {
    let mut id = "guest:".to_owned();
    for byte in digest(&SHA256, secret.as_bytes()).as_ref() {
        let _ = write!(id, "{byte:02x}");
    }
    Caller::new(&id).expect("the id has 70 bytes")
}
