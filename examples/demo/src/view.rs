//! Prints the progress of a run to stderr: a line for each event, and on a terminal live lines
//! below them.

use std::{
    io::{self, Write},
    time::Duration,
};

use indicatif::{ProgressBar, ProgressStyle};

use crate::state::State;

/// The template of the live lines.
///
/// The carriage return moves the cursor away from the right edge of the terminal. Otherwise the
/// `^C` that the terminal prints for Ctrl-C would wrap to the next line, and one live line would
/// not be removed.
const TEMPLATE: &str = "{msg}\n  {pos}/{len} files {wide_bar}\r";

#[derive(Debug)]
pub(crate) struct View(ProgressBar);

impl View {
    pub(crate) fn new(files: usize) -> Self {
        let style = ProgressStyle::with_template(TEMPLATE).expect("the template is valid");
        let bar = ProgressBar::new(files as u64).with_style(style);
        bar.enable_steady_tick(Duration::from_millis(100));
        Self(bar)
    }

    /// Returns the time since the start of the run.
    pub(crate) fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }

    /// Prints a line above the live lines.
    pub(crate) fn print(&self, text: &str) {
        let line = format!("{:6.2} s  {text}", self.elapsed().as_secs_f64());
        // A closed stderr does not end the demo.
        self.0.suspend(|| drop(writeln!(io::stderr(), "{line}")));
    }

    /// Shows `state` in the live lines.
    pub(crate) fn update(&self, state: &State) {
        let running = state.processes.iter().filter(|process| !process.is_killed);
        let lines =
            running.map(|process| format!("  {:<8} {:>3} shards", process.name, process.shards.len()));
        self.0.set_message(lines.collect::<Vec<_>>().join("\n"));
        self.0.set_position(state.shards.iter().map(|shard| shard.done as u64).sum());
    }

    /// Removes the live lines.
    pub(crate) fn clear(&self) {
        self.0.finish_and_clear();
    }
}
