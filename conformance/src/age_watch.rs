//! Runs the cases for old and idle keys beside all other cases, for as long as they last.

use std::{
    pin::pin,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::future::{FutureExt, join, join_all, select};
use leasehold_core::{Clock, SystemClock};

use crate::{CaseReport, Options, Subject, cases, cleanup::Cleanup, run_case::run_and_clean_up};

/// The first case renews a key during the run. The second leaves keys idle, and races at its end.
const CASES: [&str; 2] =
    ["age_is_at_most_the_time_since_the_write", "concurrent_put_if_match_has_one_winner"];

/// A time limit that no run reaches.
const NO_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The time between two checks whether a case has exceeded its time.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Awaits `others`, which returns `false` if the run has ended early.
///
/// Returns the results of the cases that the options ask for.
pub(crate) async fn watch_ages_during(
    subject: &Subject,
    options: &Options,
    stop: impl Future<Output = ()>,
    others: impl Future<Output = bool>,
) -> Vec<(CaseReport, Option<Cleanup>)> {
    let Some(min_duration) = options.min_age_watch else {
        others.await;
        return Vec::new();
    };
    let mut cases = cases();
    cases.retain(|case| CASES.contains(&case.name) && options.includes(case));
    let (earliest_end, end) =
        (SystemClock.monotonic().saturating_add(min_duration), Arc::new(OnceLock::new()));
    let mut watch = options.clone().timeout(NO_TIMEOUT);
    watch.age_watch_end = Some(end.clone());
    let others = async {
        let earliest_end = if others.await { earliest_end } else { Duration::ZERO };
        end.get_or_init(|| earliest_end.max(SystemClock.monotonic()));
    };
    let overdue = async {
        while end.get().is_none_or(|end| SystemClock.monotonic() < end.saturating_add(options.timeout)) {
            SystemClock.sleep(CHECK_INTERVAL).await;
        }
    };
    let stop = async {
        select(pin!(stop), pin!(overdue)).await;
    };
    let stop = Box::pin(stop).shared();
    let mut runs = Vec::new();
    for case in &cases {
        runs.push(Box::pin(run_and_clean_up(subject, case, &watch, stop.clone())));
    }
    join(join_all(runs), others).await.0
}
