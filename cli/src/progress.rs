//! Shows the progress of a large value or of long work on stderr.

use std::{
    io::{self, IsTerminal},
    pin::pin,
    time::Duration,
};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use tokio::time;

use crate::output;

/// The time before a progress bar appears. Most values are transferred earlier.
const DELAY: Duration = Duration::from_secs(1);
/// The interval at which a bar follows a counter.
const INTERVAL: Duration = Duration::from_millis(100);
/// The time between two lines of progress if stderr is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// Runs `work`, and shows the text of `describe` meanwhile, also in the log of a timer.
pub(crate) async fn with_progress<T>(work: impl Future<Output = T>, describe: impl Fn() -> String) -> T {
    let is_terminal = io::stderr().is_terminal();
    let mut line = Progress::with_template(None, "{elapsed}  {msg}");
    let show = || match is_terminal {
        true => {
            line.add(0);
            line.bar.set_message(describe());
        }
        false => output::print_note(&format!("so far: {}", describe())),
    };
    with_ticks(pin!(work), if is_terminal { INTERVAL } else { LINE_INTERVAL }, show).await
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

    /// Runs `work`, and shows the number that `done` returns in the meantime.
    pub(crate) async fn follow<T>(mut self, work: impl Future<Output = T>, done: impl Fn() -> u64) -> T {
        let show = || self.add(done().saturating_sub(self.bar.position()) as usize);
        with_ticks(pin!(work), INTERVAL, show).await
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

async fn with_ticks<F: Future + Unpin>(mut work: F, interval: Duration, mut tick: impl FnMut()) -> F::Output {
    loop {
        match time::timeout(interval, &mut work).await {
            Ok(result) => return result,
            Err(_) => tick(),
        }
    }
}
