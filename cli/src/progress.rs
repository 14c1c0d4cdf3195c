//! Shows the progress of a large value or of long work on stderr.

use std::{
    io::{self, IsTerminal},
    time::Duration,
};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use leasehold::{Clock, SystemClock};
use leasehold_operations::Meter;

use crate::output;

/// The time before a progress bar appears. Most values are transferred earlier.
const DELAY: Duration = Duration::from_secs(1);
/// The time between two lines of progress if stderr is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// Returns a meter for a step of an operation. A description also appears in the log of a timer.
pub(crate) fn meter() -> Meter {
    use leasehold_operations::Progress::{Bytes, Keys, Text};
    let (mut shown, mut last_line) = (None, SystemClock.monotonic());
    Box::new(move |progress| match progress {
        Keys(done, what) => shown.get_or_insert_with(|| Progress::of_keys(what)).set(done),
        Bytes(done, total) => shown.get_or_insert_with(|| Progress::new(total)).set(done),
        Text(text) if io::stderr().is_terminal() => {
            let line = shown.get_or_insert_with(|| Progress::with_template(None, "{elapsed}  {msg}"));
            line.add(0);
            line.bar.set_message(text);
        }
        Text(text) if SystemClock.monotonic() >= last_line + LINE_INTERVAL => {
            last_line = SystemClock.monotonic();
            output::print_note(&format!("so far: {text}"));
        }
        Text(_) => {}
    })
}

/// A progress bar on stderr, if that is a terminal. Dropping it removes the bar.
pub(crate) struct Progress {
    bar: ProgressBar,
    /// Set until the bar appears, and never with `--quiet`.
    is_pending: bool,
}

impl Progress {
    /// Creates a progress bar for `size` bytes, if the size is known.
    pub(crate) fn new(size: Option<u64>) -> Self {
        let template = match size {
            Some(_) => "{bytes} of {total_bytes}  {wide_bar}  {bytes_per_sec}, {eta} left",
            None => "{bytes}  {bytes_per_sec}",
        };
        Self::with_template(size, template)
    }

    /// Creates a counter of keys. `what` follows the number, such as `values copied`.
    pub(crate) fn of_keys(what: &str) -> Self {
        Self::with_template(None, &format!("{{human_pos}} {what}  {{elapsed}}"))
    }

    fn with_template(size: Option<u64>, template: &str) -> Self {
        let bar = ProgressBar::with_draw_target(size, ProgressDrawTarget::hidden())
            .with_style(ProgressStyle::with_template(template).expect("the template is valid"))
            .with_finish(ProgressFinish::AndClear);
        Self { bar, is_pending: !output::is_quiet() }
    }

    fn set(&mut self, done: u64) {
        self.add(done.saturating_sub(self.bar.position()) as usize);
    }

    /// Adds transferred bytes.
    pub(crate) fn add(&mut self, bytes: usize) {
        self.bar.inc(bytes as u64);
        if self.is_pending && self.bar.elapsed() > DELAY {
            self.is_pending = false;
            self.bar.set_draw_target(ProgressDrawTarget::stderr());
        }
    }
}
