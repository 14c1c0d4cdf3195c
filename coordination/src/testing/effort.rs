//! The number of cases that simulations, models and property tests check.

use leasehold_testkit::effort::choose;

/// Returns how many of `full` rounds to run.
pub(crate) fn rounds(full: u64) -> u64 {
    choose(full.div_ceil(10), full)
}
