//! Places calls on a timeline.

use std::ops::Range;

use leasehold_conformance::Call;

/// Returns the columns that each call covers, and the number of all columns.
///
/// Each request and each response has its own column, so two calls overlap exactly if they did in
/// the run. A call without a response lasts until the end.
pub(super) fn spans(calls: &[Call]) -> (Vec<Range<usize>>, usize) {
    let times = |call: &Call| [call.start, call.end.unwrap_or(u64::MAX)];
    let mut events: Vec<u64> = calls.iter().flat_map(times).collect();
    events.sort_unstable();
    events.dedup();
    let span = |call| {
        let [start, end] = times(call).map(|time| events.partition_point(|event| *event < time));
        start..end + 1
    };
    (calls.iter().map(span).collect(), events.len())
}
