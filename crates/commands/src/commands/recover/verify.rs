//! `conflux verify`: tests a continuous backup by restoring it, and says what it has not tested.

use std::sync::Arc;

use clap::Args;
use conflux::BaseRequest;
use conflux::keep::{KeepError, PastState, Verified, format_time};
use conflux::text::one_line;
use conflux_core::{Container, Index};
use conflux_http::NodeReport;
use conflux_http::client::Client;

use crate::args::keep::ReadOptions;
use crate::commands::recover::kept::BackupSource;
use crate::commands::remote::{At, RemoteError, finish};
use crate::container::factory::Factory;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::{say, tell};
use crate::ui::progress::waiting;

pub(crate) const VERIFY_HELP: &str = "\
Replays the calls between the last two bases and compares the digests, and then restores the latest state into a scratch
directory. It starts no node, and prints what it has not checked. With --at, it also checks that the backup has every call that
the leader has uploaded. If calls are missing, the leader reads the backup back, and repairs it with a new base.

Examples:
  conflux verify s3://bucket/shop --keep-key-file keep.key
  conflux verify s3://bucket/shop --keep-key-file keep.key --at 127.0.0.1:8001     also compare with the running cluster

Exit status: 0 the checked parts are good, 1 one is not, 2 usage or file error.";

/// Options of `verify`.
#[derive(Clone, Debug, Args)]
pub(crate) struct VerifyOptions {
    /// The continuous backup: s3://BUCKET/PREFIX or a directory
    #[arg(value_name = "LOCATION")]
    location: String,
    /// Check all bases and all calls, back to the earliest time
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    read: ReadOptions,
    #[command(flatten)]
    at: At,
}

/// A running cluster, as it was before the backup was read.
struct Cluster {
    client: Client,
    /// The report of the leader, if that is among the addresses.
    report: NodeReport,
}

impl Cluster {
    fn ask(at: &At) -> Result<Cluster, RemoteError> {
        let client = at.client()?;
        let leader = client.each().filter_map(|client| client.report().ok()).find(uploads);
        let report = leader.map_or_else(|| client.report(), Ok)?;
        Ok(Cluster { client, report })
    }

    /// Returns the index that the backup must reach.
    fn uploaded_index(&self) -> Option<Index> {
        self.report.backup.as_ref()?.uploaded_index
    }

    /// Makes the leader look for the damage that this command has found, so that its status shows it.
    fn report_damage(&self) -> Result<(), Refusal> {
        match waiting("the leader reads the backup back", || self.client.take_base(BaseRequest::IfDamaged)) {
            Ok(()) => {
                say!(
                    "the leader has read its own backup back: `conflux status` shows whether it has found damage and uploaded a new base"
                )
            }
            Err(error) => {
                say!("the leader has not repaired the backup: {}. Run `conflux base`", one_line(&error.to_string()))
            }
        }
    }

    /// Compares the backup's latest state with the cluster. Returns whether no problem was found. If uploaded calls are
    /// missing, it also asks the leader to check its backup, and to upload a new base if the backup is damaged.
    fn compare<C: Container>(&self, latest: &PastState<C>) -> Result<bool, RemoteError> {
        let index = latest.index();
        let mut problems = Vec::new();
        let is_same_cluster = self.report.status.cluster == Some(format!("{:x}", latest.cluster()));
        let missing_up_to = self.uploaded_index().filter(|uploaded| is_same_cluster && *uploaded > index);
        if !is_same_cluster {
            problems.push("the backup belongs to another cluster than the running one".to_owned());
        } else if let Some(uploaded) = missing_up_to {
            problems.push(format!(
                "the backup ends at index {index}, but the leader has uploaded the calls up to {uploaded}"
            ));
        } else {
            problems.extend(self.compare_digests(latest)?);
        }
        if is_same_cluster && self.uploaded_index().is_none() {
            say!(
                "not checked: whether the last calls are missing, because no node of --at says how far it has uploaded"
            )?;
            if !uploads(&self.report) && self.report.status.index > index {
                let advice = "pass the address of the leader, which must have --keep";
                problems.push(format!("the backup may be out of date, because no node of --at uploads it: {advice}"));
            }
        }
        let troubles = self.report.troubles.iter().filter(|trouble| trouble.kind == "backup");
        problems.extend(troubles.map(|trouble| format!("{}. {}", trouble.problem, trouble.next_step)));
        for problem in &problems {
            say!("problem: {}", one_line(problem))?;
        }
        if missing_up_to.is_some() {
            self.report_damage()?;
        }
        Ok(problems.is_empty())
    }

    /// Returns the problem, if there is one.
    fn compare_digests<C: Container>(&self, latest: &PastState<C>) -> Result<Option<String>, RemoteError> {
        let index = latest.index();
        match self.client.digest(index) {
            Ok(digest) if digest == latest.store().digest().map_err(Refusal::new)?.to_string() => {
                say!("at index {index}, the running cluster has the same digest")?;
            }
            Ok(_) => {
                return Ok(Some(format!(
                    "at index {index}, the running cluster has another state: run `conflux check`"
                )));
            }
            Err(error) if error.code() == Some("not_held") => {
                say!(
                    "not checked: the digest, because the running cluster no longer holds the state at index {index}"
                )?;
            }
            Err(error) => return Err(error.into()),
        }
        Ok(None)
    }
}

/// Returns whether a node is the leader and has the backup. Only that node knows whether the backup fails or lags.
fn uploads(report: &NodeReport) -> bool {
    report.backup.as_ref().is_some_and(|backup| backup.lag_ms.is_some())
}

/// Implements `verify`. `name` is the program's name.
pub(crate) fn verify<F: Factory>(name: &str, factory: &F, options: &VerifyOptions) -> Result<Exit, Refusal> {
    let source = BackupSource::open(&options.location, &options.read, None)?;
    let container = Arc::new(factory.make()?);
    // The cluster is asked first, so that the backup must have everything that it reports as uploaded.
    let cluster = (!options.at.addresses.is_empty()).then(|| Cluster::ask(&options.at));

    let verified =
        match source.run(|scratch, progress| source.backup.verify(&container, options.all, scratch, progress)) {
            Ok(verified) => verified,
            Err(error) => {
                tell!("{name}: {}: {error}", source.backup.location());
                match cluster {
                    _ if !matches!(error, KeepError::Gap { .. } | KeepError::Object { .. } | KeepError::Empty) => {}
                    Some(Ok(cluster)) => cluster.report_damage()?,
                    _ => tell!("if the cluster still runs, `conflux base` uploads its whole state again"),
                }
                return Ok(Exit::BadLines);
            }
        };
    describe(&verified)?;
    let exit = if let Some(cluster) = cluster {
        let is_good = cluster.and_then(|cluster| cluster.compare(&verified.latest));
        finish(name, is_good.map(|is_good| if is_good { Exit::Good } else { Exit::BadLines }))?
    } else {
        say!("not checked: whether the last calls are missing. Pass --at with the address of the leader")?;
        Exit::Good
    };
    Ok(if verified.problems.is_empty() { exit } else { Exit::BadLines })
}

fn describe<C: Container>(verified: &Verified<C>) -> Result<(), Refusal> {
    let latest = &verified.latest;
    let rooms = latest.store().room_count().map(|count| format!(", with {count} rooms")).unwrap_or_default();
    say!("the backup reaches from {} to {}", format_time(verified.earliest_ms), format_time(latest.time_ms()))?;
    say!("restored index {}{rooms}, after reading {} objects", latest.index(), verified.objects)?;
    for index in &verified.compared {
        say!("at index {index}, the replayed calls give the same digest as the next base")?;
    }
    for note in &verified.notes {
        say!("note: {note}")?;
    }
    for problem in &verified.problems {
        say!("problem: {problem}")?;
    }
    if verified.skipped_bases > 0 {
        say!(
            "not checked: the times before the last two bases (earlier bases: {}). Pass --all",
            verified.skipped_bases
        )?;
    }
    Ok(())
}
