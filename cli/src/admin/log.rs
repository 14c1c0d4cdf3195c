//! The log of a server: one line on stderr for each event, as text or as JSON.

mod line;
mod rate_limit;

use std::{
    io::{self, Write},
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use clap::ValueEnum;
use leasehold::{Clock, SystemClock};
use tracing::{Event, Level, Subscriber, callsite};
use tracing_subscriber::{
    filter::{LevelFilter, Targets, filter_fn},
    layer::{Context, Layer, SubscriberExt},
    util::SubscriberInitExt,
};

use self::{line::Line, rate_limit::RateLimit};
use crate::{events, output};

/// The target of the event that the S3 server has for each request.
const REQUESTS: &str = "leasehold_s3_server::requests";
/// The time between two searches for omitted lines that are due.
const OMITTED_INTERVAL: Duration = Duration::from_secs(1);

/// The limit of each place in the code. The omitted lines are kept with their format.
static LIMIT: Mutex<RateLimit<callsite::Identifier, (Line, LogFormat)>> = Mutex::new(RateLimit::new());

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    Text,
    Json,
}

/// The settings of the log that depend on the command.
#[derive(Clone, Copy)]
pub(crate) struct LogSettings {
    pub(crate) format: LogFormat,
    /// Whether each request has a line.
    pub(crate) has_requests: bool,
}

/// Prints the events of Leasehold's crates from here on.
pub(crate) fn start(LogSettings { format, has_requests }: LogSettings, is_verbose: bool) {
    match format {
        // This also shows spans and targets, as for all other commands.
        LogFormat::Text if is_verbose => return events::print(true),
        LogFormat::Text => {}
        LogFormat::Json => output::send_messages_as_events(),
    }
    let level = match (is_verbose, output::is_quiet()) {
        (true, _) => LevelFilter::DEBUG,
        (_, true) => LevelFilter::ERROR,
        _ => LevelFilter::INFO,
    };
    let requests = if has_requests || is_verbose { LevelFilter::INFO } else { LevelFilter::OFF };
    let targets = Targets::new().with_target("leasehold", level).with_target(REQUESTS, requests);
    let log = Log { format, is_limited: !is_verbose }.with_filter(filter_fn(|metadata| !metadata.is_span()));
    tracing_subscriber::registry().with(log).with(targets).init();
}

/// Prints the last omitted line of each kind when it is due, until the future is dropped.
pub(super) async fn print_omitted_lines() {
    loop {
        tokio::time::sleep(OMITTED_INTERVAL).await;
        print_omitted(SystemClock.monotonic());
    }
}

/// Prints the last omitted line of each kind, also if it is not due.
pub(super) fn flush() {
    print_omitted(Duration::MAX);
}

struct Log {
    format: LogFormat,
    is_limited: bool,
}

impl<S: Subscriber> Layer<S> for Log {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let metadata = event.metadata();
        let mut line = Some((Line::new(event, SystemClock.wall()), self.format));
        if self.is_limited && metadata.target() != REQUESTS && *metadata.level() != Level::ERROR {
            line = line.and_then(|line| limit().admit(metadata.callsite(), line, SystemClock.monotonic()));
        }
        if let Some((line, format)) = line {
            print(&line, format);
        }
    }
}

fn print_omitted(now: Duration) {
    let omitted = limit().take_omitted(now);
    for ((line, format), others) in omitted {
        print(&line.with_omitted(others), format);
    }
}

fn limit() -> MutexGuard<'static, RateLimit<callsite::Identifier, (Line, LogFormat)>> {
    LIMIT.lock().expect("no thread panics with the lock")
}

fn print(line: &Line, format: LogFormat) {
    let text = match format {
        LogFormat::Text => line.to_text(),
        LogFormat::Json => line.to_json(),
    };
    // A line that cannot be written is lost. Reporting that on stderr would fail again.
    _ = io::stderr().write_all((text + "\n").as_bytes());
}
