//! Limits the number of steps that the search tries for large histories.

use super::{
    HistoryOptions, Record,
    generated::{Mix, change_reply},
    locks,
};
use crate::{
    Effort,
    history::{Lock, Register, checker::search_records, search::SearchResult},
};

/// Checks that the search decides every history with at most `max_steps` steps for each call.
fn check_cost(options: HistoryOptions, seeds: u64, max_steps: u64) {
    // Fewer may have no violation.
    let seeds = Effort::from_environment().rounds(seeds as usize).max(seeds.min(10) as usize) as u64;
    let (mut most_steps, mut violations) = (0, 0);
    for seed in 0..seeds {
        let mut records = options.records(seed);
        let (result, steps) = search_history(&records);
        assert_eq!(result, SearchResult::Found, "{options:?}, seed {seed}: {steps} steps");
        change_reply(&mut records, &mut fastrand::Rng::with_seed(seed));
        let (result, changed_steps) = search_history(&records);
        assert_ne!(
            result,
            SearchResult::LimitReached,
            "{options:?}, seed {seed}: {changed_steps} steps, changed"
        );
        violations += u64::from(result == SearchResult::NotFound);
        most_steps = most_steps.max(steps).max(changed_steps);
    }
    assert!(most_steps <= max_steps * options.clients * options.calls, "{options:?}: {most_steps} steps");
    assert!(violations > 0, "{options:?}: no changed history has a violation");
}

fn search_history(records: &[Record]) -> (SearchResult, u64) {
    search_records(&Register, &records.iter().collect::<Vec<_>>())
}

#[test]
fn pending_calls_without_preconditions_are_decided() {
    for unknown_ratio in [0.08, 0.14, 0.2] {
        for max_overlap in [6, 20, 60] {
            check_cost(
                HistoryOptions {
                    unknown_ratio,
                    max_overlap,
                    mix: Mix::Unconditional,
                    ..HistoryOptions::default()
                },
                30,
                500,
            );
        }
    }
}

#[test]
fn pending_calls_with_preconditions_are_decided() {
    for unknown_ratio in [0.08, 0.14, 0.2] {
        for max_overlap in [6, 20, 60] {
            check_cost(HistoryOptions { unknown_ratio, max_overlap, ..HistoryOptions::default() }, 30, 500);
        }
    }
}

#[test]
fn pending_increments_of_equal_amounts_are_decided() {
    for unknown_ratio in [0.1, 0.3] {
        let options = HistoryOptions {
            unknown_ratio,
            mix: Mix::Counter,
            increment_interval: 2,
            max_overlap: 20,
            ..HistoryOptions::default()
        };
        check_cost(HistoryOptions { max_value: Some(2), ..options }, 10, 100);
    }
}

const LARGE: HistoryOptions = HistoryOptions {
    clients: 10,
    calls: 5000,
    max_overlap: 10,
    unknown_ratio: 0.0,
    mix: Mix::Conditional,
    max_value: None,
    increment_interval: 10,
};

#[test]
fn large_histories_are_decided() {
    check_cost(LARGE, 4, 2);
}

#[test]
fn large_histories_with_pending_calls_are_decided() {
    check_cost(HistoryOptions { unknown_ratio: 0.02, calls: 200, ..LARGE }, 8, 100);
    let calls = Effort::from_environment().rounds(LARGE.calls as usize) as u64;
    let (result, steps) = search_history(&HistoryOptions { unknown_ratio: 0.02, calls, ..LARGE }.records(1));
    assert_eq!(result, SearchResult::Found, "{steps} steps");
}

/// The fractions of calls with an unknown outcome and of grants that expire.
const UNKNOWN_AND_EXPIRING_RATIOS: [(f64, f64); 3] = [(0.0, 0.0), (0.05, 0.1), (0.2, 0.3)];

#[test]
fn exclusive_lock_histories_are_decided() {
    for (unknown_ratio, expiring_ratio) in UNKNOWN_AND_EXPIRING_RATIOS {
        for (calls, max_overlap, seeds) in [(600, 6, 20), (600, 40, 20), (50_000, 10, 1)] {
            let (permits, shared_ratio) = (u32::MAX, 0.0);
            let options = locks::LockHistoryOptions {
                clients: 10,
                calls,
                max_overlap,
                unknown_ratio,
                expiring_ratio,
                permits,
                shared_ratio,
            };
            check_lock_cost(options, seeds, 20);
        }
    }
}

#[test]
fn shared_lock_histories_are_decided() {
    for (permits, shared_ratio) in [(u32::MAX, 0.8), (5, 0.9)] {
        for (unknown_ratio, expiring_ratio) in UNKNOWN_AND_EXPIRING_RATIOS {
            let options = locks::LockHistoryOptions {
                clients: 6,
                calls: 200,
                max_overlap: 10,
                unknown_ratio,
                expiring_ratio,
                permits,
                shared_ratio,
            };
            check_lock_cost(options, 10, 500);
        }
    }
}

/// Checks histories of locks like [`check_cost`].
fn check_lock_cost(options: locks::LockHistoryOptions, seeds: u64, max_steps: u64) {
    let model = Lock::semaphore(options.permits);
    for seed in 0..seeds {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut records = options.records(&mut random);
        let (result, steps) = search_records(&model, &records.iter().collect::<Vec<_>>());
        assert_eq!(result, SearchResult::Found, "{options:?}, seed {seed}: {steps} steps");
        locks::change_reply(&mut records, &mut random);
        let (result, changed_steps) = search_records(&model, &records.iter().collect::<Vec<_>>());
        assert_ne!(
            result,
            SearchResult::LimitReached,
            "{options:?}, seed {seed}: {changed_steps} steps, changed"
        );
        let most_steps = steps.max(changed_steps);
        assert!(
            most_steps <= max_steps * options.calls as u64,
            "{options:?}, seed {seed}: {most_steps} steps"
        );
    }
}
