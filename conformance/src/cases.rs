//! The cases of the suite, one file for each topic.

mod atomic_batches;
mod attribute_limits;
mod attributes;
mod batches;
mod cancellation;
mod compare_and_swap;
mod concurrent_reads;
mod concurrent_writes;
mod histories;
mod increments;
mod keys;
mod large_writes;
mod latest;
mod limits;
mod lists;
pub(crate) mod lost_responses;
mod missing_keys;
mod preconditions;
mod random_calls;
mod ranges;
mod store_batches;
mod streams;
mod takeovers;
mod unusual_keys;
mod values;
mod versions;
mod visibility;
mod watches;
mod write_skew;

use crate::Case;

/// Returns all cases, grouped by topic.
pub fn cases() -> Vec<Case> {
    let topics: &[&[Case]] = &[
        visibility::CASES,
        latest::CASES,
        values::CASES,
        streams::CASES,
        concurrent_reads::CASES,
        ranges::CASES,
        preconditions::CASES,
        concurrent_writes::CASES,
        large_writes::CASES,
        lost_responses::CASES,
        missing_keys::CASES,
        versions::CASES,
        attributes::CASES,
        attribute_limits::CASES,
        keys::CASES,
        lists::CASES,
        batches::CASES,
        atomic_batches::CASES,
        write_skew::CASES,
        store_batches::CASES,
        increments::CASES,
        compare_and_swap::CASES,
        limits::CASES,
        cancellation::CASES,
        watches::CASES,
        takeovers::CASES,
        random_calls::CASES,
        histories::CASES,
    ];
    topics.concat()
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::cases;

    #[test]
    fn case_names_are_unique_and_short() {
        let mut seen = HashSet::new();
        for case in cases() {
            assert!(seen.insert(case.name), "{} is used twice", case.name);
            assert!(case.name.len() <= 60, "{} is too long", case.name);
        }
    }
}
