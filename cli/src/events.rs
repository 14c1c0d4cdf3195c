//! Prints the events of Leasehold's crates to stderr, for a command that is not a server.

use std::{fmt, io};

use tracing::{Event, Level};
use tracing_subscriber::{
    Registry,
    filter::{LevelFilter, Targets},
    fmt::{
        FmtContext, FormatEvent, FormatFields,
        format::{DefaultFields, Writer},
    },
    layer::{Layer, SubscriberExt},
    util::SubscriberInitExt,
};

/// Prints the warnings. If `is_verbose`, prints all events, with their times and modules.
pub(crate) fn print(is_verbose: bool) {
    // An event that cannot be written is lost. Reporting that on stderr would fail again.
    let events = tracing_subscriber::fmt::layer().with_writer(io::stderr).log_internal_errors(false);
    if is_verbose {
        let all = Targets::new().with_target("leasehold", LevelFilter::DEBUG);
        return tracing_subscriber::registry().with(events.with_filter(all)).init();
    }
    let warnings = Targets::new()
        .with_target("leasehold", LevelFilter::WARN)
        // The commands report the end of a lease themselves.
        .with_target("leasehold_coordination", LevelFilter::ERROR)
        .with_target("leasehold_coordination::outage", LevelFilter::WARN)
        .with_target("leasehold_coordination::preflight", LevelFilter::WARN);
    tracing_subscriber::registry().with(events.event_format(AsMessage).with_filter(warnings)).init();
}

/// The form that the command's own errors and warnings have.
struct AsMessage;

impl FormatEvent<Registry, DefaultFields> for AsMessage {
    fn format_event(
        &self,
        context: &FmtContext<'_, Registry, DefaultFields>,
        mut line: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let level = if *event.metadata().level() == Level::WARN { "warning: " } else { "" };
        write!(line, "leasehold: {level}")?;
        context.format_fields(line.by_ref(), event)?;
        writeln!(line)
    }
}
