//! Captures the log output of a test's thread.

use std::io;
use std::sync::{Arc, Mutex};

use tracing::Level;
use tracing::subscriber::DefaultGuard;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::fmt::format::FmtSpan;
use tracing_subscriber::layer::SubscriberExt;

#[derive(Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().expect("no test panicked").extend(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Log {
    /// Logs until the guard goes: performs on their way, and all else that people see. A span is logged as it begins.
    pub(crate) fn begin() -> (Log, DefaultGuard) {
        let log = Log::default();
        let writer = log.clone();
        let layer = tracing_subscriber::fmt::layer().with_ansi(false).with_span_events(FmtSpan::NEW);
        let wanted = filter_fn(|of| *of.level() <= Level::INFO || of.target() == "conflux::perform");
        let layer = layer.with_writer(move || writer.clone()).with_filter(wanted);
        (log, tracing::subscriber::set_default(tracing_subscriber::registry().with(layer)))
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8(self.0.lock().expect("no test panicked").clone()).expect("logs are text")
    }
}
