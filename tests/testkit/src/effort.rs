//! The number of seeds and cases that simulations, models and matrices run.
//!
//! | variable | effect |
//! |---|---|
//! | `LEASEHOLD_EFFORT` | `light` runs a fixed sample; `full`, the default, runs everything |
//! | `LEASEHOLD_SEED` | runs only this seed |
//! | `LEASEHOLD_SEEDS` | runs this number of seeds |
//! | `LEASEHOLD_SECONDS` | ends each series of seeds or cases after this time |

use std::{env, iter, time::Duration};

use leasehold_core::{Clock, SystemClock};

/// Returns whether the effort is full.
pub fn is_full() -> bool {
    match env::var("LEASEHOLD_EFFORT").as_deref() {
        Ok("full") | Err(_) => true,
        Ok("light") => false,
        Ok(other) => panic!("LEASEHOLD_EFFORT must be full or light, not {other:?}"),
    }
}

/// Returns the value for the current effort.
pub fn choose<T>(light: T, full: T) -> T {
    if is_full() { full } else { light }
}

/// Returns the seed that the user repeats.
pub fn given_seed() -> Option<u64> {
    number("LEASEHOLD_SEED")
}

/// Returns the seed of a test with one run, and prints it. Only the full effort draws a new one.
pub fn seed() -> u64 {
    let seed = given_seed().unwrap_or_else(|| choose(1, fastrand::u32(..).into()));
    println!("LEASEHOLD_SEED={seed} repeats the random choices of this test");
    seed
}

/// Returns `light` or `full` consecutive seeds. The time limit ends only those after `light`.
pub fn seeds(first: u64, light: usize, full: usize) -> impl Iterator<Item = u64> {
    let (first, count) = match given_seed() {
        Some(seed) => (seed, 1),
        None => (first, number("LEASEHOLD_SEEDS").unwrap_or(choose(light, full) as u64)),
    };
    until_time_limit("seeds", light, (first..first + count).collect())
}

/// Returns the first `light` cases, and with the full effort further ones until the time limit.
pub fn first<T>(light: usize, cases: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
    until_time_limit("cases", light, cases.into_iter().take(choose(light, usize::MAX)).collect())
}

/// Returns the cells of a matrix for which `is_sampled` returns `true`.
///
/// With the full effort, returns all cells until the time limit. Their order is then random, so
/// that each run reaches other ones.
pub fn cells<T>(
    all: impl IntoIterator<Item = T>,
    is_sampled: impl Fn(usize, &T) -> bool,
) -> impl Iterator<Item = T> {
    let chosen = all.into_iter().enumerate().filter(|(index, cell)| is_full() || is_sampled(*index, cell));
    let mut cells: Vec<T> = chosen.map(|(_, cell)| cell).collect();
    if is_full() {
        fastrand::Rng::with_seed(seed()).shuffle(&mut cells);
    }
    until_time_limit("cells", choose(cells.len(), 1), cells)
}

fn until_time_limit<T>(unit: &'static str, min: usize, all: Vec<T>) -> impl Iterator<Item = T> {
    let limit = number("LEASEHOLD_SECONDS").map_or(Duration::MAX, Duration::from_secs);
    limited(unit, min, all, limit)
}

/// Returns at least `min` items, and no further one after `limit`. Prints their number at the end.
fn limited<T>(unit: &'static str, min: usize, all: Vec<T>, limit: Duration) -> impl Iterator<Item = T> {
    assert!(!all.is_empty(), "a test without {unit} checks nothing");
    let (total, started, mut rest) = (all.len(), SystemClock.monotonic(), all.into_iter());
    let next = move || {
        let count = total - rest.len();
        let has_time = count < min || SystemClock.monotonic().saturating_sub(started) < limit;
        let next = if has_time { rest.next() } else { None };
        if next.is_none() {
            // `scripts/check-release` adds up these lines.
            println!("ran {count} of {total} {unit}");
        }
        next
    };
    iter::from_fn(next).fuse()
}

fn number(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} must be a number, not {text:?}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_limit_ends_only_the_items_after_the_minimum() {
        let run = |limit| Vec::from_iter(limited("cases", 2, vec![1, 2, 3], limit));
        assert_eq!(run(Duration::ZERO), [1, 2]);
        assert_eq!(run(Duration::MAX), [1, 2, 3]);
    }
}
