//! SQLite behind a small HTTP server in Node, as `bench/sqlite` has it. Each caller keeps a connection.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Mutex;

use super::accounts::BALANCE;
use super::workload::Workload;
use crate::load::{Length, Row, load};
use crate::server::Server;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/sqlite");

const LISTENS: &str = "listens at ";

/// Runs a row on a server of its own. The balances come with it.
pub(super) async fn measure(work: &Arc<Workload>, callers: usize, length: Length) -> Result<(Row, Vec<i64>), String> {
    let data = tempfile::Builder::new().prefix("sqlite-").tempdir().map_err(|error| error.to_string())?;
    let (server, address) = start(&data.path().join("accounts.db"), work.accounts)?;
    let mut connections = Vec::new();
    for _ in 0..callers {
        connections.push(Arc::new(Mutex::new(Connection::open(&address).await?)));
    }
    let row = load(callers, length, &[server.0.id()], |caller| {
        let connection = connections[caller].clone();
        let (work, mut transfers) = (work.clone(), work.transfers(caller, callers));
        move || {
            let (work, connection, transfer) = (work.clone(), connection.clone(), transfers());
            async move {
                let body = serde_json::to_string(&transfer).expect("numbers can be written");
                let answer = match connection.lock().await.ask("POST", "/transfer", &body).await {
                    Ok((200, _)) => Ok(true),
                    Ok((409, _)) => Ok(false),
                    Ok((status, reply)) => Err(format!("{status} {reply}")),
                    Err(error) => Err(error.to_string()),
                };
                work.note(&transfer, answer)
            }
        }
    })
    .await;
    let mut connection = Connection::open(&address).await?;
    let (_, balances) = connection.ask("GET", "/balances", "").await.map_err(|error| error.to_string())?;
    Ok((row, serde_json::from_str(&balances).map_err(|error| error.to_string())?))
}

/// Starts the server, and gives the address that it listens at.
fn start(file: &Path, accounts: u32) -> Result<(Server, String), String> {
    let process = Command::new("node")
        .arg("server.js")
        .arg(file)
        .args([accounts.to_string(), BALANCE.to_string()])
        .current_dir(DIRECTORY)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn();
    let mut server = Server(process.map_err(|error| format!("cannot run node: {error}"))?);
    let mut line = String::new();
    let output = server.0.stdout.take().expect("the stream is piped");
    BufReader::new(output).read_line(&mut line).map_err(|error| error.to_string())?;
    let address = line.trim().strip_prefix(LISTENS);
    let address = address.ok_or("the SQLite server did not start; run `npm install --prefix bench/sqlite`")?.to_owned();
    Ok((server, address))
}

/// A connection that is kept. It understands as much of HTTP as the server uses.
struct Connection {
    stream: TcpStream,
    received: Vec<u8>,
}

impl Connection {
    async fn open(address: &str) -> Result<Connection, String> {
        let stream = TcpStream::connect(address).await.map_err(|error| error.to_string())?;
        stream.set_nodelay(true).map_err(|error| error.to_string())?;
        Ok(Connection { stream, received: Vec::new() })
    }

    /// Sends a request. The answer's status and body.
    async fn ask(&mut self, method: &str, path: &str, body: &str) -> std::io::Result<(u16, String)> {
        let request =
            format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        self.stream.write_all(request.as_bytes()).await?;
        self.received.clear();
        loop {
            if self.stream.read_buf(&mut self.received).await? == 0 {
                return Err(std::io::ErrorKind::UnexpectedEof.into());
            }
            if let Some(answer) = whole(&self.received) {
                return Ok(answer);
            }
        }
    }
}

/// An answer, if all of it has come.
fn whole(received: &[u8]) -> Option<(u16, String)> {
    let text = std::str::from_utf8(received).ok()?;
    let (head, body) = text.split_once("\r\n\r\n")?;
    let status = head.split(' ').nth(1)?.parse().ok()?;
    let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: "))?.parse::<usize>().ok()?;
    (body.len() == length).then(|| (status, body.to_owned()))
}
