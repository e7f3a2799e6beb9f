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

/// Runs a row on a server of its own. The balances come with it.
pub(crate) async fn measure(
    work: &Arc<Workload>,
    callers: usize,
    connections: usize,
    length: Length,
) -> Result<(Row, Vec<i64>), String> {
    let server = Database::start(connections + 10)?;
    let control = server.connect().await?;
    control.batch_execute(SCHEMA).await.map_err(error_message)?;
    let fill = "INSERT INTO accounts SELECT id, $2 FROM generate_series(0, $1 - 1) AS id";
    control.execute(fill, &[&(work.accounts as i32), &BALANCE]).await.map_err(error_message)?;
    // Each by itself: a VACUUM is no part of a transaction.
    for line in ["VACUUM ANALYZE accounts", "CHECKPOINT"] {
        control.batch_execute(line).await.map_err(error_message)?;
    }
    let mut clients = Vec::new();
    for _ in 0..connections {
        let client = server.connect().await?;
        let transfer = client.prepare("SELECT transfer($1, $2, $3)").await.map_err(error_message)?;
        clients.push(Arc::new((client, transfer)));
    }
    let pids = "SELECT pid FROM pg_stat_activity WHERE backend_type <> 'autovacuum worker'";
    let pids = control.query(pids, &[]).await.map_err(error_message)?;
    let pids: Vec<u32> = pids.iter().map(|row| row.get::<_, i32>(0) as u32).chain([server.process.id()]).collect();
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

/// Ends with its handle.
struct Database {
    process: Server,
    programs: PathBuf,
    user: Option<(u32, u32)>,
    /// Goes when the server has ended.
    directory: TempDir,
}

impl Database {
    fn start(connections: usize) -> Result<Database, String> {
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
        let mut initdb = command(&programs.join("initdb"), user, directory.path());
        initdb.args(["--username=postgres", "--auth=trust", "--no-locale", "--encoding=UTF8", "--pgdata"]).arg(&data);
        let output = initdb.output().map_err(failed)?;
        if !output.status.success() {
            return Err(format!("initdb failed: {}", String::from_utf8_lossy(&output.stderr).trim()));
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
