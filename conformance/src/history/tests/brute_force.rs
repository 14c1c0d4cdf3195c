//! Compares the search with one that tries every sequence.

use std::{collections::HashSet, fmt::Debug};

use super::{
    A, CheckResult, HistoryOptions, R, Record, check,
    generated::{Mix, change_reply},
};

/// A stored number and its version, if a reply has returned it.
type ObservedState = Option<(i64, Option<String>)>;

/// Returns `true` if any sequence of the calls explains all replies.
fn is_linearizable(records: &[Record]) -> bool {
    search(records, 0, None, &mut HashSet::new())
}

fn search(
    records: &[Record],
    placed: u64,
    state: ObservedState,
    failed: &mut HashSet<(u64, ObservedState)>,
) -> bool {
    if failed.contains(&(placed, state.clone())) {
        return false;
    }
    let is_remaining = |call: &usize| placed & 1 << call == 0;
    let remaining: Vec<usize> = (0..records.len()).filter(is_remaining).collect();
    let Some(latest) = remaining
        .iter()
        .map(|call| &records[*call])
        .filter(|record| record.reply != R::Unknown)
        .map(|record| record.returned)
        .min()
    else {
        return true;
    };
    for call in remaining.into_iter().filter(|call| records[*call].called < latest) {
        if let Some(after) = apply(&records[call], &state)
            && search(records, placed | 1 << call, after, failed)
        {
            return true;
        }
    }
    failed.insert((placed, state));
    false
}

/// Returns the state after a call, or `None` if its reply is wrong.
fn apply(Record { action, reply, .. }: &Record, state: &ObservedState) -> Option<ObservedState> {
    let version = state.as_ref().map(|(_, version)| version.as_deref());
    let holds = match action {
        A::Create(_) => state.is_none(),
        A::Replace(expected, _) | A::DeleteIf(expected) => version == Some(Some(expected)),
        _ => true,
    };
    if !holds {
        return (*reply == R::Conflict).then(|| state.clone());
    }
    match (action, reply, state) {
        (A::Get, R::Absent, None) => Some(None),
        (A::Get, R::Found(read, returned), Some((value, version)))
            if read == value && version.as_ref().is_none_or(|version| version == returned) =>
        {
            Some(Some((*read, Some(returned.clone()))))
        }
        (A::Put(value) | A::Create(value) | A::Replace(_, value), R::Written(version), _) => {
            Some(Some((*value, Some(version.clone()))))
        }
        (A::Put(value) | A::Create(value) | A::Replace(_, value), R::Unknown, _) => {
            Some(Some((*value, None)))
        }
        (A::Delete | A::DeleteIf(_), R::Deleted | R::Unknown, _) => Some(None),
        (A::Increment(delta), reply, _) => {
            let sum = state.as_ref().map_or(0, |(value, _)| *value).checked_add(*delta)?;
            (*reply == R::Unknown || *reply == R::Sum(sum)).then_some(Some((sum, None)))
        }
        _ => None,
    }
}

/// Formats records for the message of a failed assertion.
pub(super) fn format_records<A: Debug, R: Debug>(records: &[Record<A, R>]) -> String {
    let line = |Record { client, action, reply, called, returned, .. }: &Record<A, R>| {
        format!("\n{called}–{returned} client {client}: {action:?} → {reply:?}")
    };
    records.iter().map(line).collect()
}

#[test]
fn small_histories_match_the_brute_force_search() {
    let histories = crate::Effort::from_environment().rounds(20_000) as u64;
    let mut violations = 0;
    for seed in 0..histories {
        let mut random = fastrand::Rng::with_seed(seed);
        let options = HistoryOptions {
            clients: random.u64(1..5),
            calls: random.u64(2..5),
            max_overlap: random.u64(1..12),
            unknown_ratio: random.f64() * 0.5,
            mix: [Mix::Conditional, Mix::Unconditional, Mix::Counter][random.usize(..3)],
            max_value: [Some(3), Some(2), Some(6), None][random.usize(..4)],
            increment_interval: random.u32(2..12),
        };
        let mut records = options.records(seed);
        for _ in 0..random.u8(..4) {
            change_reply(&mut records, &mut random);
        }
        if random.u8(..4) == 0 {
            for record in &mut records {
                if let A::Increment(delta) = &mut record.action
                    && random.bool()
                {
                    *delta = -*delta;
                }
            }
        }
        let expected = is_linearizable(&records);
        assert_eq!(
            matches!(check(&records), CheckResult::Linearizable),
            expected,
            "seed {seed}, {options:?}: {}",
            format_records(&records)
        );
        violations += u64::from(!expected);
    }
    // The test is meaningful only if both results are frequent.
    let is_balanced = violations > histories / 5 && violations < histories * 4 / 5;
    assert!(is_balanced, "{violations} of {histories} histories are not linearizable");
}
