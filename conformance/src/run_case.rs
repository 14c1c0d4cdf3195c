//! Runs one case, and judges its result.

use std::{
    future::pending,
    pin::{Pin, pin},
    time::Duration,
};

use futures_util::future::{Either, select};
use leasehold_core::{Clock, Error, ErrorKind, Result, SystemClock};
use tokio::task::JoinSet;

use crate::{
    Case, CaseContext, CaseError, CaseReport, CaseResult, Options, Outcome, Subject, call::describe, cases,
    cleanup::Cleanup, journal::Journal, options::SEED_VARIABLE,
};

/// The key length in bytes that the cases require.
const MIN_KEY_BYTES: usize = 100;

/// The time for which an interrupted case can finish its calls in flight.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs one case on a new store of `subject`.
pub async fn run_case(subject: &Subject, case: &Case, options: &Options) -> CaseReport {
    run_and_clean_up(subject, case, options, pending()).await.0
}

/// Runs the case `name` and panics if it fails. [`conformance_tests!`](crate::conformance_tests)
/// calls it.
///
/// # Panics
///
/// Panics if the case fails, if it is not decided, or if its cleanup fails. The message has the
/// reason and the seed. Also panics if no case has this name.
pub fn test_case(subject: &Subject, name: &str) {
    test_case_with(subject, name, &Options::default());
}

/// Runs the case `name` with options and panics if it fails.
///
/// # Panics
///
/// Panics like [`test_case()`].
pub fn test_case_with(subject: &Subject, name: &str, options: &Options) {
    let case = cases().into_iter().find(|case| case.name == name).expect("a case has this name");
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(4).enable_all().build();
    let runtime = runtime.expect("the runtime starts");
    let report = runtime.block_on(run_case(subject, &case, options));
    // A case that timed out may block its thread permanently, so this does not wait for long.
    runtime.shutdown_timeout(Duration::from_secs(1));
    let why = match (&report.outcome, &report.cleanup_error) {
        (Outcome::Failed(why), _) => why.clone(),
        (Outcome::Undecided(why), _) => format!("not decided: {why}"),
        (_, Some(error)) => format!("the cleanup failed: {error}"),
        (Outcome::Skipped(why), None) => return println!("skipped: {why}"),
        (Outcome::Passed, None) => return,
    };
    let evidence: String = report.evidence().iter().map(|call| format!("\n  {call}")).collect();
    let (subject, seed) = (subject.name(), options.seed);
    panic!("{name} on {subject}: {why}{evidence}\nset {SEED_VARIABLE}={seed} to repeat this run");
}

/// Runs one case until it ends or `stop` is ready. Also returns its cleanup, which can be retried.
pub(crate) async fn run_and_clean_up(
    subject: &Subject,
    case: &Case,
    options: &Options,
    stop: impl Future<Output = ()>,
) -> (CaseReport, Option<Cleanup>) {
    let mut report = CaseReport::new(case, options.seed, Outcome::Passed);
    if let Some(reason) = options.skip_reason(case) {
        report.leave_out(&format!("left out: {reason}"));
        return (report, None);
    }
    let (start, journal, mut cleanup) = (SystemClock.monotonic(), Journal::default(), None);
    let work = Box::pin(async {
        let noted = |error| journal.doubt(describe(&error));
        let fixture = subject.prepare().await.map_err(noted)?;
        cleanup = fixture.cleanup().map(|method| Cleanup::new(method, journal.clone()));
        journal.locate(cleanup.as_ref().and_then(Cleanup::namespace), options.request_ids);
        report.lacks_lost_responses =
            case.name == cases::lost_responses::CASE.name && fixture.lacks_lossy_handles();
        let context = CaseContext::new(fixture, options, journal.clone()).await?;
        let max_key_bytes = context.max_key_bytes();
        if max_key_bytes < MIN_KEY_BYTES {
            report.leave_out(&format!(
                "keys can have at most {max_key_bytes} bytes; the cases need {MIN_KEY_BYTES}"
            ));
            return Ok(());
        }
        run_in_task(case, context).await
    });
    let result = supervise(work, &journal, options, stop).await;
    journal.judge(result, &mut report);
    if let Some(cleanup) = &cleanup {
        report.cleanup_error = with_timeout(options, cleanup.run()).await.err().map(|error| describe(&error));
    }
    report.elapsed = SystemClock.monotonic().saturating_sub(start);
    (report, cleanup)
}

/// Runs the case in its own task, so that a panic in the adapter fails the case and not the run.
async fn run_in_task(case: &Case, context: CaseContext) -> CaseResult {
    if let Some(missing) = case.requires.iter().find(|capability| !context.claims(**capability)) {
        return Err(CaseError::Skipped(format!("the store does not claim {missing}")));
    }
    // The set aborts the task if this future is dropped.
    let mut task = JoinSet::new();
    task.spawn(context.journal().clone().scope((case.run)(context.clone())));
    let joined = task.join_next().await.expect("the set has a task");
    if let Some(key) = context.journal().suspected_key() {
        // The journal sees the result. It shows whether the list is wrong or a write was lost.
        let _ = context.store().head(key).await;
    }
    joined.map_err(|error| CaseError::failed(format!("the case panicked: {error}")))?
}

/// Waits for `work` until it times out or `stop` is ready.
async fn supervise(
    mut work: Pin<Box<impl Future<Output = CaseResult>>>,
    journal: &Journal,
    options: &Options,
    stop: impl Future<Output = ()>,
) -> CaseResult {
    let timed = with_timeout(options, async { Ok(work.as_mut().await) });
    if let Either::Left((result, _)) = select(pin!(timed), pin!(stop)).await {
        return result.map_err(|timeout| journal.doubt(timeout.to_string()))?;
    }
    // A write that is dropped in flight could be applied after the cleanup.
    let interrupted = journal.doubt("the run was interrupted".to_owned());
    journal.close();
    select(work, SystemClock.sleep(STOP_TIMEOUT)).await;
    Err(interrupted)
}

/// Waits for `future`, and fails when the time limit for a case has passed.
pub(crate) async fn with_timeout<T>(options: &Options, future: impl Future<Output = Result<T>>) -> Result<T> {
    match select(pin!(future), SystemClock.sleep(options.timeout)).await {
        Either::Left((result, _)) => result,
        Either::Right(_) => {
            let seconds = options.timeout.as_secs_f64();
            let message = format!(
                "timed out after {seconds} s; a call may be blocked, or the store is too slow for this \
                 effort; set a longer --timeout (Options::timeout in Rust)"
            );
            Err(Error::new(ErrorKind::Timeout, message))
        }
    }
}
