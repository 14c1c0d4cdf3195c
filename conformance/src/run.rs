//! Runs the cases of the suite.

use std::future::pending;

use futures_util::{
    FutureExt, StreamExt,
    future::{Shared, join_all},
    stream::FuturesUnordered,
};
use leasehold_core::{Clock, Result, SystemClock};

use crate::{
    Case, CaseReport, Effort, Measure, Options, Outcome, Promise, Report, Subject, Use, Verdict, Violation,
    age_watch::watch_ages_during,
    call::describe,
    cases,
    cleanup::Cleanup,
    run_case::{run_and_clean_up, with_timeout},
};

/// The part of the timeout after which a case that is repeated for a verdict runs fewer rounds.
const BUDGETS_PER_TIMEOUT: u32 = 30;

/// Runs the suite and returns the report.
///
/// Call it in a tokio runtime with several threads. With a single thread, the concurrent cases find
/// fewer defects.
pub async fn run(subject: &Subject, options: &Options) -> Report {
    run_each(subject, options, |_, _| {}, |_| {}).await
}

/// Runs the suite like [`run()`] and reports the progress.
///
/// `on_start` is called before each case with the total number of cases. `on_end` is called after
/// each case. If [cases are repeated](Options::duration), it is called again only for a worse
/// outcome.
pub async fn run_each(
    subject: &Subject,
    options: &Options,
    on_start: impl FnMut(&Case, usize),
    on_end: impl FnMut(&CaseReport),
) -> Report {
    run_until(subject, options, pending(), on_start, on_end).await
}

/// Runs the suite like [`run_each`] until `stop` is ready, and then deletes its values.
///
/// The cases that have not ended by then are not decided.
pub async fn run_until(
    subject: &Subject,
    options: &Options,
    stop: impl Future<Output = ()>,
    mut on_start: impl FnMut(&Case, usize),
    mut on_end: impl FnMut(&CaseReport),
) -> Report {
    let end = SystemClock.monotonic().saturating_add(options.duration);
    let capabilities = async { Ok(subject.prepare().await?.open().await?.capabilities()) };
    let capabilities = with_timeout(options, capabilities).await.ok();
    let report = Report::new(subject.name(), capabilities, options.seed);
    let mut run = Run { subject, stop: Box::pin(stop).shared(), report };
    let mut selected: Vec<Case> = cases().into_iter().filter(|case| options.includes(case)).collect();
    let order: Vec<&str> = selected.iter().map(|case| case.name).collect();
    let stop = run.stop.clone();
    let passes = Box::pin(async {
        run.pass(&selected, options, &|| false, &mut on_start, &mut on_end).await;
        let is_over = || SystemClock.monotonic() >= end;
        for pass in 1.. {
            selected.retain(|case| run.case(case).is_some_and(is_worth_repeating));
            if selected.is_empty() || is_over() || run.is_stopped() {
                break;
            }
            let options = options.clone().seed(options.seed.wrapping_add(pass));
            run.pass(&selected, &options, &is_over, &mut on_start, &mut on_end).await;
        }
        !run.is_stopped()
    });
    for (report, cleanup) in watch_ages_during(subject, options, stop, passes).await {
        let needs_cleanup = report.unsettled_writes > 0 || report.cleanup_error.is_some();
        run.add(report, &mut on_end);
        run.clean_up(cleanup.filter(|_| needs_cleanup).as_slice(), options).await;
        // An interruption can have ended the watch.
        run.is_stopped();
    }
    if options.repeats_until_decided {
        run.repeat_until_decided(options, &mut on_start, &mut on_end).await;
    }
    run.report.cases.sort_by_key(|case| order.iter().position(|name| *name == case.name));
    run.report
}

/// Checks that a value can be written to a store of `subject`, and deletes it.
///
/// If this fails, no case can be decided. Call it first to get one error instead of one for each
/// case.
///
/// # Errors
///
/// Returns the error of the store, or [`Timeout`](leasehold_core::ErrorKind::Timeout) after the
/// time limit for a case.
pub async fn check_access(subject: &Subject, options: &Options) -> Result<()> {
    let check = async {
        let fixture = subject.prepare().await?;
        let store = fixture.open().await?;
        // A read comes first, because its failure leaves nothing behind.
        store.get("access").await?;
        store.put("access", "").await?;
        store.delete("access").await?;
        store.flush().await
    };
    with_timeout(options, Box::pin(check)).await
}

/// A run in progress.
struct Run<'a, F: Future> {
    subject: &'a Subject,
    stop: Shared<F>,
    report: Report,
}

impl<F: Future<Output = ()>> Run<'_, F> {
    /// Runs each of `cases` once, unless the run is stopped or `is_over`.
    async fn pass(
        &mut self,
        cases: &[Case],
        options: &Options,
        is_over: &impl Fn() -> bool,
        on_start: &mut impl FnMut(&Case, usize),
        on_end: &mut impl FnMut(&CaseReport),
    ) {
        let (mut waiting, mut running, mut cleanups) = (cases.iter(), FuturesUnordered::new(), Vec::new());
        let mut needs_access_check = false;
        loop {
            // The check waits for the running cases, whose time limits would expire meanwhile.
            if needs_access_check && running.is_empty() && !self.is_stopped() {
                needs_access_check = false;
                let error = check_access(self.subject, options).await.err();
                self.report.stopped =
                    error.map(|error| format!("the store cannot be used: {}", describe(&error)));
            }
            while running.len() < options.jobs && !needs_access_check && !self.is_stopped() && !is_over() {
                let Some(case) = waiting.next() else { break };
                on_start(case, cases.len());
                running.push(Box::pin(run_and_clean_up(self.subject, case, options, self.stop.clone())));
            }
            let Some((report, cleanup)) = running.next().await else { break };
            needs_access_check |= matches!(report.outcome, Outcome::Undecided(_)) && waiting.len() > 0;
            // A call that was dropped or has timed out may be applied after the cleanup, so that
            // runs again at the end.
            let has_dropped_calls =
                report.promise == Promise::C13 || report.outcome.is_failure() || report.unsettled_writes > 0;
            cleanups.extend(cleanup.filter(|_| has_dropped_calls || report.cleanup_error.is_some()));
            self.add(report, on_end);
        }
        if self.is_stopped() {
            for case in waiting.filter(|case| self.case(case).is_none()).collect::<Vec<_>>() {
                let outcome = Outcome::Undecided("the run ended before this case".to_owned());
                self.report.cases.push(CaseReport::new(case, options.seed, outcome));
            }
        }
        self.clean_up(&cleanups, options).await;
    }

    /// Repeats the cases that add to an amount which is too small for a verdict.
    async fn repeat_until_decided(
        &mut self,
        options: &Options,
        on_start: &mut impl FnMut(&Case, usize),
        on_end: &mut impl FnMut(&CaseReport),
    ) {
        let end = SystemClock.monotonic().saturating_add(options.timeout);
        let is_over = || SystemClock.monotonic() >= end;
        let budget = options.time_budget.unwrap_or(options.timeout / BUDGETS_PER_TIMEOUT);
        let options = options.clone().effort(Effort::Full).time_budget(budget);
        for pass in 1.. {
            let lacking = Use::ALL.iter().filter_map(|purpose| match self.report.verdict(*purpose) {
                Verdict::TooLittle(amount) => Some(amount.measure),
                _ => None,
            });
            let lacking: Vec<Measure> = lacking.collect();
            let adds = |report: &CaseReport| {
                is_worth_repeating(report) && lacking.iter().any(|measure| report.tally.get(*measure) > 0)
            };
            let mut selected = cases();
            // The races of large values write much and count little.
            selected.retain(|case| self.case(case).is_some_and(adds) && !case.name.contains("multipart"));
            if selected.is_empty() || is_over() || self.is_stopped() {
                return;
            }
            let options = options.clone().seed(options.seed.wrapping_sub(pass));
            self.pass(&selected, &options, &is_over, on_start, on_end).await;
        }
    }

    /// Adds the report of a case. It replaces an earlier one only if it is worse.
    fn add(&mut self, report: CaseReport, on_end: &mut impl FnMut(&CaseReport)) {
        let is_interrupted = self.stop.peek().is_some();
        let Some(earlier) = self.report.cases.iter_mut().find(|earlier| earlier.name == report.name) else {
            on_end(&report);
            return self.report.cases.push(report);
        };
        let (runs, unsettled_writes) = (earlier.runs + 1, earlier.unsettled_writes + report.unsettled_writes);
        let (mut tally, has_wrong_list) = (earlier.tally, earlier.has_wrong_list || report.has_wrong_list);
        tally.add_all(&report.tally);
        match (&report.outcome, &earlier.outcome) {
            (Outcome::Undecided(_), _) if is_interrupted => return,
            (_, Outcome::Failed(_)) if report.violation == Some(Violation::WrongList) => {}
            (Outcome::Failed(_), _) | (Outcome::Undecided(_), Outcome::Passed) => {
                on_end(&report);
                *earlier = report;
            }
            _ => {}
        }
        (earlier.runs, earlier.unsettled_writes) = (runs, unsettled_writes);
        (earlier.tally, earlier.has_wrong_list) = (tally, has_wrong_list);
    }

    async fn clean_up(&mut self, cleanups: &[Cleanup], options: &Options) {
        let results = join_all(cleanups.iter().map(|cleanup| with_timeout(options, cleanup.run()))).await;
        if let Some(error) = results.into_iter().find_map(Result::err) {
            self.report.cleanup_error.get_or_insert_with(|| describe(&error));
        }
        self.report.remaining_keys.extend(cleanups.iter().flat_map(Cleanup::remaining_keys));
    }

    fn case(&self, case: &Case) -> Option<&CaseReport> {
        self.report.cases.iter().find(|report| report.name == case.name)
    }

    /// Returns `true` if no further case may start, and notes an interruption in the report.
    fn is_stopped(&mut self) -> bool {
        if self.stop.clone().now_or_never().is_some() {
            self.report.stopped = Some("the run was interrupted".to_owned());
        }
        self.report.stopped.is_some()
    }
}

fn is_worth_repeating(report: &CaseReport) -> bool {
    // After a wrong list, the other calls of the case still count for the uses without lists.
    matches!(report.outcome, Outcome::Passed | Outcome::Undecided(_))
        || report.violation == Some(Violation::WrongList)
}
