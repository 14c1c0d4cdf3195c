//! Captures what a test logs with `tracing`.

use std::{
    io,
    sync::{Arc, OnceLock},
};

use parking_lot::Mutex;
use tracing::{Dispatch, Level, level_filters::LevelFilter, subscriber::DefaultGuard};
use tracing_subscriber::fmt::format::FmtSpan;

/// The events and closed spans of the current thread, from its start until it is dropped.
#[derive(Debug)]
pub struct CapturedLog {
    buffer: Buffer,
    _subscriber: DefaultGuard,
}

impl CapturedLog {
    /// Starts to capture everything at `level` or a more severe one.
    pub fn start(level: Level) -> Self {
        // While only one subscriber exists, `tracing` asks the first thread that reaches an event
        // whether it is enabled, and keeps the result for all threads. That thread may run another
        // test, which has no subscriber. With two subscribers, `tracing` asks both.
        static DISABLED: OnceLock<Dispatch> = OnceLock::new();
        DISABLED.get_or_init(|| tracing_subscriber::fmt().with_max_level(LevelFilter::OFF).finish().into());

        let buffer = Buffer::default();
        let writer = buffer.clone();
        let subscriber = tracing_subscriber::fmt()
            .with_max_level(level)
            .with_span_events(FmtSpan::CLOSE)
            .with_ansi(false)
            .with_writer(move || writer.clone())
            .finish();
        Self { buffer, _subscriber: tracing::subscriber::set_default(subscriber) }
    }

    /// Returns a line for each event or span so far.
    pub fn text(&self) -> String {
        String::from_utf8(self.buffer.0.lock().clone()).unwrap()
    }
}

#[derive(Clone, Debug, Default)]
struct Buffer(Arc<Mutex<Vec<u8>>>);

impl io::Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_that_another_thread_reached_first_is_captured() {
        let emit = |thread: &str| tracing::info!(thread);
        let log = CapturedLog::start(Level::INFO);
        std::thread::spawn(move || emit("other")).join().unwrap();
        emit("own");
        let text = log.text();
        assert!(text.contains("own") && !text.contains("other"), "{text}");
    }
}
