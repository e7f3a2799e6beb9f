//! A TCP proxy between two processes. It can be cut, stalled and slowed, and has the latency and bandwidth of the run's
//! weather.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::weather::Line;

/// The read timeout, after which the proxy checks whether the link was cut.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The maximum size of a forwarded chunk.
const CHUNK_BYTES: usize = 16 << 10;

/// The maximum number of chunks in flight. This is more than a node sends during the longest delay.
const UNDER_WAY_MAX: usize = 1024;

/// How a link treats traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Pass,
    /// Existing and new connections are closed.
    Cut,
    /// Chunks are held back, and connections stay open.
    Stall,
    /// Each chunk is delayed by this much.
    Slow(Duration),
}

/// The traffic counters of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) passed_bytes: u64,
    /// Connections closed or refused because the link was cut.
    pub(super) broken: u64,
    /// Chunks held back by a stall.
    pub(super) stalled: u64,
    /// Chunks delayed by a slow link.
    pub(super) slowed: u64,
}

impl Counts {
    pub(super) fn plus(self, other: Counts) -> Counts {
        Counts {
            passed_bytes: self.passed_bytes + other.passed_bytes,
            broken: self.broken + other.broken,
            stalled: self.stalled + other.stalled,
            slowed: self.slowed + other.slowed,
        }
    }
}

/// A proxy that accepts connections on [`port`](Link::port). It stops on drop.
pub(super) struct Link {
    port: u16,
    shared: Arc<Shared>,
}

struct Shared {
    to: SocketAddr,
    line: Line,
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    mode: Mode,
    ended: bool,
    counts: Counts,
}

impl State {
    /// Whether connections are to be closed.
    fn closes(&self) -> bool {
        self.ended || self.mode == Mode::Cut
    }
}

impl Link {
    /// Listens on a free local port and forwards to the local port `to`.
    pub(super) fn open(to: u16, line: Line) -> std::io::Result<Link> {
        let listener = TcpListener::bind(("127.0.0.1", 0))?;
        let port = listener.local_addr()?.port();
        let shared = Arc::new(Shared {
            to: SocketAddr::from(([127, 0, 0, 1], to)),
            line,
            state: Mutex::new(State { mode: Mode::Pass, ended: false, counts: Counts::default() }),
            changed: Condvar::new(),
        });
        let accepting = shared.clone();
        std::thread::spawn(move || accept(&accepting, &listener));
        Ok(Link { port, shared })
    }

    pub(super) fn port(&self) -> u16 {
        self.port
    }

    pub(super) fn set(&self, mode: Mode) {
        self.shared.lock().mode = mode;
        self.shared.changed.notify_all();
    }

    pub(super) fn counts(&self) -> Counts {
        self.shared.lock().counts
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.shared.lock().ended = true;
        self.shared.changed.notify_all();
        // Wake the accepting thread.
        let _ = TcpStream::connect(("127.0.0.1", self.port));
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether connections are to be closed.
    fn closes(&self) -> bool {
        self.lock().closes()
    }

    /// Waits until `moment`. Returns `false` if connections must be closed first.
    fn wait_until(&self, moment: Instant) -> bool {
        let left = moment.saturating_duration_since(Instant::now());
        let waited = self.changed.wait_timeout_while(self.lock(), left, |now| !now.closes());
        !waited.unwrap_or_else(PoisonError::into_inner).0.closes()
    }

    /// Waits until a chunk may pass. Returns `false` if its connection must be closed.
    fn admit(&self) -> bool {
        let mut state = self.lock();
        if state.mode == Mode::Stall {
            state.counts.stalled += 1;
        }
        while state.mode == Mode::Stall && !state.ended {
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        if let Mode::Slow(delay) = state.mode {
            state.counts.slowed += 1;
            // Stop waiting if the mode changes.
            let waited =
                self.changed.wait_timeout_while(state, delay, |now| now.mode == Mode::Slow(delay) && !now.ended);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        !state.closes()
    }
}

fn accept(shared: &Arc<Shared>, listener: &TcpListener) {
    for from in listener.incoming() {
        if shared.lock().ended {
            return;
        }
        let Ok(from) = from else { continue };
        let shared = shared.clone();
        // Connecting can be slow, so do it on another thread.
        std::thread::spawn(move || carry(&shared, &from));
    }
}

/// Forwards one connection until it ends.
fn carry(shared: &Arc<Shared>, from: &TcpStream) {
    // Establishing a connection takes one round trip.
    if !shared.wait_until(Instant::now() + shared.line.delay * 2) || !shared.admit() {
        shared.lock().counts.broken += 1;
        return;
    }
    // If the target is down, the client sees its connection close.
    let Ok(to) = TcpStream::connect_timeout(&shared.to, Duration::from_secs(1)) else { return };
    std::thread::scope(|scope| {
        let back = scope.spawn(|| pump(shared, &to, from));
        let cut = pump(shared, from, &to);
        let cut = back.join().expect("pumping does not panic") || cut;
        if cut {
            shared.lock().counts.broken += 1;
        }
    });
}

/// Forwards data until either side closes. Returns `true` if the link was cut.
fn pump(shared: &Shared, from: &TcpStream, to: &TcpStream) -> bool {
    let close = || {
        let _ = from.shutdown(Shutdown::Both);
        let _ = to.shutdown(Shutdown::Both);
    };
    let (line, under_way) = sync_channel(UNDER_WAY_MAX);
    let cut = std::thread::scope(|scope| {
        scope.spawn(move || deliver(shared, &under_way, to));
        let cut = collect(shared, from, &line);
        // Closing the channel ends the delivery thread, unless it is blocked on a peer that does not read.
        drop(line);
        if cut {
            close();
        }
        cut
    });
    close();
    cut
}

/// A chunk with its arrival time.
type UnderWay = (Instant, Vec<u8>);

/// Reads chunks at the link's bandwidth until the stream ends. Returns `true` if the link was cut.
fn collect(shared: &Shared, mut from: &TcpStream, line: &SyncSender<UnderWay>) -> bool {
    let mut chunk = vec![0; CHUNK_BYTES];
    if from.set_read_timeout(Some(POLL_INTERVAL)).is_err() {
        return false;
    }
    loop {
        if shared.closes() {
            return true;
        }
        match from.read(&mut chunk) {
            Ok(0) => return false,
            Ok(length) => {
                if !shared.admit() {
                    return true;
                }
                if let Some(bytes_per_second) = shared.line.bytes_per_second {
                    let takes = Duration::from_secs(length as u64) / bytes_per_second;
                    if !shared.wait_until(Instant::now() + takes) {
                        return true;
                    }
                }
                if line.send((Instant::now() + shared.line.delay, chunk[..length].to_vec())).is_err() {
                    return false;
                }
            }
            Err(error) if matches!(error.kind(), std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut) => {}
            Err(_) => return false,
        }
    }
}

/// Writes each chunk at its arrival time.
fn deliver(shared: &Shared, under_way: &Receiver<UnderWay>, mut to: &TcpStream) {
    // Send small chunks immediately.
    if to.set_nodelay(true).is_err() {
        return;
    }
    for (arrives, chunk) in under_way {
        if !shared.wait_until(arrives) || to.write_all(&chunk).is_err() {
            return;
        }
        shared.lock().counts.passed_bytes += chunk.len() as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts an echo server and returns its port.
    fn echo() -> u16 {
        let listener = TcpListener::bind(("127.0.0.1", 0)).expect("there is a loopback");
        let port = listener.local_addr().expect("it is bound").port();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                std::thread::spawn(move || std::io::copy(&mut &stream, &mut &stream));
            }
        });
        port
    }

    fn dial(link: &Link) -> TcpStream {
        let stream = TcpStream::connect(("127.0.0.1", link.port())).expect("the link listens");
        stream.set_read_timeout(Some(Duration::from_secs(10))).expect("it is a time");
        stream
    }

    fn round_trip(mut stream: &TcpStream, word: &[u8; 2]) -> std::io::Result<[u8; 2]> {
        stream.write_all(word)?;
        let mut back = [0; 2];
        stream.read_exact(&mut back).map(|()| back)
    }

    #[test]
    fn a_link_passes_stalls_slows_and_cuts() {
        let link = Link::open(echo(), Line::default()).expect("there is a loopback");
        let stream = dial(&link);
        assert_eq!(round_trip(&stream, b"ab").expect("it passes"), *b"ab");
        link.set(Mode::Slow(Duration::from_millis(30)));
        let begun = std::time::Instant::now();
        assert_eq!(round_trip(&stream, b"cd").expect("it is slow"), *b"cd");
        assert!(begun.elapsed() >= Duration::from_millis(60), "there and back");
        assert!(link.counts().slowed >= 2);

        link.set(Mode::Stall);
        stream.set_read_timeout(Some(Duration::from_millis(100))).expect("it is a time");
        round_trip(&stream, b"ef").expect_err("nothing comes through");
        assert_eq!(link.counts().stalled, 1);
        link.set(Mode::Pass);
        stream.set_read_timeout(Some(Duration::from_secs(10))).expect("it is a time");
        let mut late = [0; 2];
        (&stream).read_exact(&mut late).expect("it was held, not lost");
        assert_eq!(late, *b"ef");

        link.set(Mode::Cut);
        assert_eq!((&stream).read(&mut late).unwrap_or(0), 0, "the connection is closed");
        assert!(round_trip(&dial(&link), b"gh").is_err(), "and so is a new one");
        link.set(Mode::Pass);
        assert_eq!(round_trip(&dial(&link), b"ij").expect("it passes again"), *b"ij");
        // A connection is counted only after its threads have ended.
        let begun = Instant::now();
        while link.counts().broken < 2 {
            assert!(begun.elapsed() < Duration::from_secs(10), "{:?}", link.counts());
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    #[test]
    fn a_far_link_adds_latency_without_blocking() {
        let delay = Duration::from_millis(100);
        let link = Link::open(echo(), Line { delay, bytes_per_second: None }).expect("there is a loopback");
        let stream = dial(&link);
        round_trip(&stream, b"ab").expect("it passes");
        let begun = Instant::now();
        for _ in 0..10 {
            (&stream).write_all(b"cd").expect("it passes");
            std::thread::sleep(Duration::from_millis(10));
        }
        let mut back = [0; 20];
        (&stream).read_exact(&mut back).expect("it passes");
        let took = begun.elapsed();
        assert!(took >= delay * 2 && took < delay * 10, "{took:?}");
    }

    #[test]
    fn a_narrow_link_delays_data_by_size() {
        let line = Line { delay: Duration::ZERO, bytes_per_second: Some(1_000_000) };
        let link = Link::open(echo(), line).expect("there is a loopback");
        let stream = dial(&link);
        let begun = Instant::now();
        let mut back = vec![0; 300_000];
        std::thread::scope(|scope| {
            scope.spawn(|| (&stream).write_all(&vec![7; 300_000]).expect("it passes"));
            (&stream).read_exact(&mut back).expect("it passes");
        });
        assert!(begun.elapsed() >= Duration::from_millis(300), "{:?}", begun.elapsed());
        assert!(back.iter().all(|byte| *byte == 7));
    }
}
