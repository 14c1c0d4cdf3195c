//! Measures contenders in turns, and reads the settings that all benchmarks share.

#![expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]

mod comparison;

use std::{collections::BTreeSet, path::PathBuf, sync::Mutex};

pub use comparison::{Comparison, Metric, cpu_time, median};

/// The names that were passed to [`is_selected`].
static PARTS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Returns whether the command line selects the part `name` of a benchmark. Without arguments, all
/// parts are selected.
#[must_use]
pub fn is_selected(name: &str) -> bool {
    PARTS.lock().expect("no thread panics with the lock").insert(name.to_owned());
    selected_names().next().is_none() || selected_names().any(|selected| selected == name)
}

/// Prints the last line of a benchmark. Exits with 2 if the command line names an unknown part.
pub fn print_summary(all_goals_met: bool) {
    let parts = PARTS.lock().expect("no thread panics with the lock");
    if let Some(unknown) = selected_names().find(|name| !parts.contains(name)) {
        eprintln!("error: the benchmark has no part {unknown:?}; its parts are {parts:?}");
        std::process::exit(2);
    }
    match all_goals_met {
        _ if is_smoke_test() => println!("\nthe smoke test has passed; its figures mean nothing"),
        true => println!("\nall goals met"),
        false => println!("\na goal was MISSED"),
    }
}

/// Returns whether the variable `SMOKE_TEST` is set. A benchmark then only shows that it can run.
#[must_use]
pub fn is_smoke_test() -> bool {
    std::env::var_os("SMOKE_TEST").is_some()
}

/// Returns `size`, or a hundredth of it in a smoke test.
#[must_use]
pub fn scaled(size: usize) -> usize {
    if is_smoke_test() { size.div_ceil(100) } else { size }
}

fn selected_names() -> impl Iterator<Item = String> {
    // `cargo bench` adds the option `--bench`.
    std::env::args().skip(1).filter(|argument| !argument.starts_with('-'))
}

/// Returns the path in the environment variable `variable`, or `default` if it is not set.
#[must_use]
pub fn directory_from_env(variable: &str, default: &str) -> PathBuf {
    std::env::var_os(variable).map_or_else(|| PathBuf::from(default), PathBuf::from)
}
