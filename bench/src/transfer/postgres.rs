//! One server of PostgreSQL, as Debian has it, with data and socket in a directory of its own. The transfer is a function that callers
//! call by a prepared statement.

use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use tempfile::TempDir;
use tokio_postgres::{Client, NoTls};

use super::workload::Workload;
use crate::accounts::BALANCE;
use crate::launcher::{Server, Startup};
use crate::load::{Length, Row, load};

/// How many connections there are at most. More callers share them.
pub(super) const CONNECTIONS_MAX: usize = 64;

/// What differs from the defaults of the package.
pub(super) const SETTINGS: [(&str, &str); 2] = [("shared_buffers", "1GB"), ("max_wal_size", "4GB")];

/// Both rows are locked in the order of their ids, so that no two transfers wait for each other.
const SCHEMA: &str = "
    CREATE TABLE accounts (id integer PRIMARY KEY, balance bigint NOT NULL) WITH (fillfactor = 50);
    CREATE FUNCTION transfer(giver integer, taker integer, amount bigint) RETURNS boolean LANGUAGE plpgsql AS $$
    BEGIN
        IF taker < giver THEN PERFORM 1 FROM accounts WHERE id = taker FOR UPDATE; END IF;
        UPDATE accounts SET balance = balance - amount WHERE id = giver AND balance >= amount;
        IF NOT FOUND THEN RETURN false; END IF;
        UPDATE accounts SET balance = balance + amount WHERE id = taker;
        RETURN true;
    END $$;
";

/// How PostgreSQL is set up for a row.
#[derive(Clone, Copy)]
pub(crate) struct Setup {
    pub(crate) connections: usize,
    /// The number of further servers that receive the log. If there are any, one of them must sync each commit.
    pub(crate) standbys: usize,
}

impl Setup {
    pub(crate) fn alone(connections: usize) -> Setup {
        Setup { connections, standbys: 0 }
    }
}

/// Runs a row on a server of its own. The balances come with it.
pub(crate) async fn measure(
    work: &Arc<Workload>,
    callers: usize,
    Setup { connections, standbys }: Setup,
    length: Length,
) -> Result<(Row, Vec<i64>), String> {
    let server = Database::start(connections + 10, None)?;
    let control = server.connect().await?;
    control.batch_execute(SCHEMA).await.map_err(error_message)?;
    let fill = "INSERT INTO accounts SELECT id, $2 FROM generate_series(0, $1 - 1) AS id";
    control.execute(fill, &[&(work.accounts as i32), &BALANCE]).await.map_err(error_message)?;
    // Each by itself: a VACUUM is no part of a transaction.
    for line in ["VACUUM ANALYZE accounts", "CHECKPOINT"] {
        control.batch_execute(line).await.map_err(error_message)?;
    }
    let standbys = (0..standbys).map(|_| Database::start(connections + 10, Some(&server)));
    let standbys = standbys.collect::<Result<Vec<_>, _>>()?;
    if !standbys.is_empty() {
        require_a_standby(&control, standbys.len()).await?;
    }
    let mut clients = Vec::new();
    for _ in 0..connections {
        let client = server.connect().await?;
        let transfer = client.prepare("SELECT transfer($1, $2, $3)").await.map_err(error_message)?;
        clients.push(Arc::new((client, transfer)));
    }
    let mut pids = server.pids().await?;
    for standby in &standbys {
        pids.extend(standby.pids().await?);
    }
    let row = load(callers, length, &pids, |caller| {
        let client = clients[caller % clients.len()].clone();
        let work = work.clone();
        let mut transfers = work.transfers(caller, callers);
        move || {
            let work = work.clone();
            let client = client.clone();
            let transfer = transfers();
            async move {
                let from = transfer.from as i32;
                let to = transfer.to as i32;
                let answer = client.0.query_one(&client.1, &[&from, &to, &transfer.amount]).await;
                work.note(&transfer, answer.map(|row| row.get(0)).map_err(error_message))
            }
        }
    })
    .await;
    let balances = control.query("SELECT balance FROM accounts ORDER BY id", &[]).await.map_err(error_message)?;
    Ok((row, balances.iter().map(|row| row.get(0)).collect()))
}

/// Makes each commit wait for one standby, and returns once all `count` of them can confirm.
async fn require_a_standby(control: &Client, count: usize) -> Result<(), String> {
    for line in ["ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'", "SELECT pg_reload_conf()"] {
        control.batch_execute(line).await.map_err(error_message)?;
    }
    let startup = Startup::begin();
    let confirming = "SELECT pid FROM pg_stat_replication WHERE state = 'streaming' AND sync_state = 'quorum'";
    while control.query(confirming, &[]).await.map_err(error_message)?.len() < count {
        startup.pause_or(|| "the standbys of PostgreSQL do not stream".to_owned()).await?;
    }
    Ok(())
}

/// Ends with its handle.
struct Database {
    process: Server,
    programs: PathBuf,
    user: Option<(u32, u32)>,
    /// Goes when the server has ended.
    directory: TempDir,
}

impl Database {
    /// Starts an empty server, or a standby of `primary`.
    fn start(connections: usize, primary: Option<&Database>) -> Result<Database, String> {
        let failed = |error: std::io::Error| format!("cannot run PostgreSQL: {error}");
        let programs = programs().ok_or("PostgreSQL is missing: `sudo apt-get install postgresql`")?;
        let directory = tempfile::Builder::new().prefix("postgres-").tempdir().map_err(failed)?;
        // The server refuses to run as root. Debian's package has a user for it.
        let user = match directory.path().metadata().map_err(failed)?.uid() {
            0 => Some(user("postgres").ok_or("PostgreSQL cannot run as root, and the user postgres does not exist")?),
            _ => None,
        };
        if let Some((id, group)) = user {
            chown(directory.path(), Some(id), Some(group)).map_err(failed)?;
        }
        let data = directory.path().join("data");
        let creator = if primary.is_some() { "pg_basebackup" } else { "initdb" };
        let mut create = command(&programs.join(creator), user, directory.path());
        match primary {
            Some(primary) => {
                create.args(["--write-recovery-conf", "--checkpoint=fast", "--host"]).arg(primary.directory.path())
            }
            None => create.args(["--auth=trust", "--no-locale", "--encoding=UTF8"]),
        };
        let output = create.args(["--username=postgres", "--pgdata"]).arg(&data).output().map_err(failed)?;
        if !output.status.success() {
            return Err(format!("{creator} failed: {}", String::from_utf8_lossy(&output.stderr).trim()));
        }
        let mut postgres = command(&programs.join("postgres"), user, directory.path());
        postgres.arg("-D").arg(&data).arg("-k").arg(directory.path()).args(["-c", "listen_addresses="]);
        postgres.args(["-c", &format!("max_connections={connections}")]);
        for (name, value) in SETTINGS {
            postgres.args(["-c", &format!("{name}={value}")]);
        }
        let process = Server::start(&mut postgres).map_err(failed)?;
        Ok(Database { process, programs, user, directory })
    }

    /// Returns the ids of the server's processes.
    async fn pids(&self) -> Result<Vec<u32>, String> {
        let others =
            "SELECT pid FROM pg_stat_activity WHERE backend_type <> 'autovacuum worker' AND pid <> pg_backend_pid()";
        let others = self.connect().await?.query(others, &[]).await.map_err(error_message)?;
        Ok(others.iter().map(|row| row.get::<_, i32>(0) as u32).chain([self.process.id()]).collect())
    }

    /// Connects by the server's socket, as soon as it serves.
    async fn connect(&self) -> Result<Client, String> {
        let startup = Startup::begin();
        let address = format!("host={} user=postgres dbname=postgres", self.directory.path().display());
        loop {
            match tokio_postgres::connect(&address, NoTls).await {
                Ok((client, connection)) => {
                    tokio::spawn(connection);
                    return Ok(client);
                }
                Err(error) => startup.pause_or(|| format!("PostgreSQL is not ready: {error}")).await?,
            }
        }
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        // `pg_ctl` has the server end its own processes. A kill would leave them to themselves.
        let mut stop = command(&self.programs.join("pg_ctl"), self.user, self.directory.path());
        stop.args(["stop", "-m", "immediate", "-D"]).arg(self.directory.path().join("data"));
        // If `pg_ctl` fails, the drop of `process` kills the server.
        let _ = stop.output();
    }
}

fn command(program: &Path, user: Option<(u32, u32)>, directory: &Path) -> Command {
    let mut command = Command::new(program);
    if let Some((id, group)) = user {
        command.uid(id).gid(group);
    }
    command.current_dir(directory).stdin(Stdio::null());
    command
}

/// The newest version's directory of programs. Debian does not put them on the path.
fn programs() -> Option<PathBuf> {
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let version = |path: &PathBuf| path.file_name().and_then(|name| name.to_str()?.parse::<u32>().ok());
    let newest =
        versions.map(|entry| entry.path()).filter(|path| path.join("bin/postgres").exists()).max_by_key(version);
    newest.map(|path| path.join("bin"))
}

/// A user's number, and that of the user's group.
fn user(name: &str) -> Option<(u32, u32)> {
    let users = std::fs::read_to_string("/etc/passwd").ok()?;
    let mut fields = users.lines().map(|line| line.split(':')).find(|fields| fields.clone().next() == Some(name))?;
    Some((fields.nth(2)?.parse().ok()?, fields.next()?.parse().ok()?))
}

/// The server's own words come with their cause only.
fn error_message(error: tokio_postgres::Error) -> String {
    error.as_db_error().map_or_else(|| error.to_string(), ToString::to_string)
}
