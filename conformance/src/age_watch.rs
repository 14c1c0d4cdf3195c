//! Runs the case for ages beside all other cases, for as long as they last.

use std::{
    pin::pin,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::future::{join, select};
use leasehold_core::{Clock, SystemClock};

use crate::{CaseReport, Options, Subject, cases, cleanup::Cleanup, run_case::run_and_clean_up};

const CASE: &str = "age_is_at_most_the_time_since_the_write";

/// A time limit that no run reaches.
const NO_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The time between two checks whether the case has exceeded its time.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Awaits `others`, which returns `false` if the run has ended early.
///
/// Returns the result of the case, or `None` if the options do not ask for it.
pub(crate) async fn watch_ages_during(
    subject: &Subject,
    options: &Options,
    stop: impl Future<Output = ()>,
    others: impl Future<Output = bool>,
) -> Option<(CaseReport, Option<Cleanup>)> {
    let case = cases().into_iter().find(|case| case.name == CASE && options.includes(case));
    let Some((case, min_duration)) = case.zip(options.min_age_watch) else {
        others.await;
        return None;
    };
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
    Some(join(Box::pin(run_and_clean_up(subject, &case, &watch, stop)), others).await.0)
}
