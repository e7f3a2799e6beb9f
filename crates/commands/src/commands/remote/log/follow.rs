//! `conflux log --follow`: polls for new calls, across restarts of nodes and of the cluster.

use std::thread;
use std::time::{Duration, Instant};

use conflux::text::one_line;
use conflux::timeline::{LogPage, LogQuery};
use conflux_core::Index;
use conflux_http::client::{Client, ClientError};

use crate::commands::remote::exit_status::RemoteError;
use crate::commands::remote::log::printer::{Printer, gap_note};
use crate::ui::exit::Exit;
use crate::ui::output::tell;

/// The maximum number of calls in one request.
pub(super) const PAGE: usize = 2_000;

/// The pause between requests once all calls are printed.
const EVERY: Duration = Duration::from_millis(250);

/// The timeout for one request, across all addresses.
const REQUEST_TIME: Duration = Duration::from_secs(10);

/// How long all nodes may be unreachable before the command fails, as for `watch`.
const PATIENCE: Duration = Duration::from_secs(60);

/// Identifies the history in which the ids of calls are valid. The generation alone does not: a cluster that restarts
/// without data has the same generation again.
#[derive(PartialEq, Eq)]
pub(super) struct HistoryIdentity {
    /// The cluster's id; `None` while the node belongs to no cluster.
    cluster: Option<String>,
    generation: u64,
}

impl HistoryIdentity {
    pub(super) fn of(client: &Client) -> Result<HistoryIdentity, ClientError> {
        let status = client.status()?;
        Ok(HistoryIdentity { cluster: status.cluster, generation: status.generation })
    }
}

/// Asks a node repeatedly for the calls after the last one that was printed.
pub(super) struct LogFollower {
    client: Client,
    /// The next request. Its `after` is the position up to which calls have been printed.
    query: LogQuery,
    identity: HistoryIdentity,
    /// The highest index that a node has reported for `identity`.
    reached: Index,
    /// The address of the node that answered last.
    address: String,
}

impl LogFollower {
    /// Creates a follower for the calls after `printed`.
    pub(super) fn new(
        client: Client,
        mut query: LogQuery,
        identity: HistoryIdentity,
        printed: LogPage,
        address: String,
    ) -> LogFollower {
        query.after = Some(printed.end);
        query.oldest = true;
        query.limit = Some(PAGE);
        LogFollower { client: client.within(REQUEST_TIME), query, identity, reached: printed.history.last, address }
    }

    /// Prints calls until an error occurs that waiting does not fix.
    pub(super) fn run(mut self, printer: &mut Printer) -> Result<Exit, RemoteError> {
        let mut outage: Option<Instant> = None;
        loop {
            let page = match self.poll() {
                Ok(page) => {
                    if outage.take().is_some() {
                        tell!("reconnected");
                    }
                    page
                }
                Err(error) if is_temporary(&error, outage) => {
                    if outage.is_none() {
                        tell!("{}; reconnecting", one_line(&error.to_string()));
                        outage = Some(Instant::now());
                    }
                    None
                }
                Err(error) => return Err(error.into()),
            };
            if let Some(page) = &page {
                if page.missed {
                    tell!(
                        "some calls are missing here, because the node no longer retains them: it keeps more with {}",
                        if page.history.on_disk { "a higher --history" } else { "--history" }
                    );
                }
                printer.print(page)?;
            }
            if !page.is_some_and(|page| page.more) {
                thread::sleep(EVERY);
            }
        }
    }

    /// Returns the next calls, and moves past them. Returns `None` if the node cannot continue from this position yet.
    fn poll(&mut self) -> Result<Option<LogPage>, ClientError> {
        let page = match self.client.log_with_address(&self.query) {
            Err(error @ ClientError::Unreachable { .. }) => return Err(error),
            // A node may refuse the position because it belongs to another history.
            page => page,
        };
        // The identity is requested after the page, so that an unchanged one vouches for the page.
        let identity = HistoryIdentity::of(&self.client)?;
        if identity.cluster.is_none() {
            return Ok(None);
        }
        if identity != self.identity {
            self.restart(identity);
            return Ok(None);
        }
        let (page, address) = page?;
        // A node that lags, or is replaying its log, must not move the position back.
        if page.history.last < self.reached || page.history.generation != identity.generation {
            return Ok(None);
        }
        if address != self.address {
            tell!("now answered by {address}");
            self.address = address;
        }
        for gap in page.history.gaps.iter().filter(|(_, last)| *last >= self.reached) {
            tell!("{}", gap_note(*gap));
        }
        self.reached = page.history.last;
        self.query.after = page.next.clone().filter(|_| page.more).or_else(|| Some(page.end.clone()));
        Ok(Some(page))
    }

    /// Continues with the oldest call of another history.
    fn restart(&mut self, identity: HistoryIdentity) {
        let before = self.identity.generation;
        let now = identity.generation;
        match &self.identity.cluster {
            None => {}
            Some(_) if before == now => tell!("the node belongs to a new cluster: the history starts again"),
            Some(_) => tell!("the generation changed from {before} to {now}: the history starts again"),
        }
        self.identity = identity;
        self.reached = Index(0);
        self.query.after = None;
    }
}

/// Whether to retry after an error. `outage` is the time of the first of consecutive errors.
fn is_temporary(error: &ClientError, outage: Option<Instant>) -> bool {
    match error {
        // The node is starting, busy or closing.
        ClientError::Refused { refusal, .. } => refusal.status == 503,
        // A gateway that cannot reach its node causes a bad answer.
        ClientError::Unreachable { .. } | ClientError::BadAnswer { .. } => {
            outage.is_none_or(|begun| begun.elapsed() < PATIENCE)
        }
        _ => false,
    }
}
