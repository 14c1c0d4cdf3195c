//! The verdicts for a sound server behind a proxy that plants a rare bug.
//!
//! The bugs strike at fixed intervals, and a verdict needs a multiple of that interval in checked
//! calls. So no result depends on chance.

use std::time::Duration;

use leasehold_conformance::{
    Amount, Effort, Measure, Options, Report, Subject, Use, Verdict, Violation, run,
};
use leasehold_core::{BoxFuture, Store};
use leasehold_fault_proxy::{Bug, FaultProxy};
use leasehold_memory::Memory;
use leasehold_s3::{S3, collect_response_ids};
use leasehold_s3_server::S3Server;

const RARE: u64 = 200;

fn request_ids(call: BoxFuture<'_, ()>) -> BoxFuture<'_, Vec<String>> {
    Box::pin(async {
        collect_response_ids(call).await.1.into_iter().filter_map(|ids| ids.request_id).collect()
    })
}

fn options() -> Options {
    Options::default().timeout(Duration::from_secs(3000)).request_ids(request_ids)
}

async fn report(bug: Bug, one_in: u64, options: Options) -> Report {
    let server = S3Server::new(Store::new(Memory::new())).anonymous().bucket("bucket");
    let server = server.bind("127.0.0.1:0").await.unwrap();
    let proxy = FaultProxy::start(server.address());
    proxy.plant(bug, one_in);
    let bucket = S3::bucket("bucket").region("us-east-1").endpoint(proxy.url()).anonymous();
    run(&Subject::shared(Store::new(bucket.await.unwrap())).trusting_outcomes(), &options).await
}

/// Checks that the least test which can find a store safe for locks finds `bug`.
async fn expect_unsafe_for_locks(bug: Bug, violation: Violation) {
    let report = report(bug, RARE, options().effort(Effort::Light).only_for(Use::Locks)).await;
    for purpose in [Use::Locks, Use::Counters, Use::Combined] {
        assert_eq!(report.verdict(purpose).is_safe(), Some(false), "{purpose}:\n{report}");
    }
    let is_read_wrong = violation != Violation::SecondWinner;
    assert_eq!(report.verdict(Use::Values).is_safe(), is_read_wrong.then_some(false), "{report}");

    let case = report.failures().find(|case| case.violation == Some(violation));
    let calls = &case.unwrap_or_else(|| panic!("{report}")).calls;
    assert!((1..=3).contains(&calls.len()), "{calls:#?}");
    assert!(calls.iter().any(|call| !call.request_ids.is_empty()), "{calls:#?}");
    for call in calls {
        assert!(call.time.is_some() && call.key.as_ref().unwrap().starts_with("_conformance/"), "{call:?}");
    }
}

#[tokio::test]
async fn rarely_ignored_if_match_is_unsafe_for_locks() {
    expect_unsafe_for_locks(Bug::IgnoresIfMatch, Violation::SecondWinner).await;
}

#[tokio::test]
async fn ignored_if_match_of_larger_values_is_unsafe_for_locks() {
    expect_unsafe_for_locks(Bug::IgnoresIfMatchUnlessSmall, Violation::SecondWinner).await;
}

#[tokio::test]
async fn rarely_ignored_if_none_match_is_unsafe_for_locks() {
    expect_unsafe_for_locks(Bug::IgnoresIfNoneMatch, Violation::SecondWinner).await;
}

#[tokio::test]
async fn rarely_lost_write_is_unsafe_for_locks_and_values() {
    expect_unsafe_for_locks(Bug::LosesWrite, Violation::MissedWrite).await;
}

#[tokio::test]
async fn rarely_stale_read_is_unsafe_for_locks_and_values() {
    expect_unsafe_for_locks(Bug::ReadsStaleValue, Violation::MissedWrite).await;
}

#[tokio::test]
async fn rarely_flipped_bit_is_unsafe_for_locks_and_values() {
    expect_unsafe_for_locks(Bug::FlipsBit, Violation::WrongValue).await;
}

#[tokio::test]
async fn rarely_hidden_dot_key_is_unsafe_for_locks_and_values() {
    expect_unsafe_for_locks(Bug::HidesDotKey, Violation::MissedWrite).await;
}

#[tokio::test]
async fn rarely_hidden_change_is_unsafe_for_locks_and_values() {
    expect_unsafe_for_locks(Bug::HidesChange, Violation::MissedWrite).await;
}

#[tokio::test]
async fn race_on_an_idle_key_is_unsafe_for_locks_and_counters() {
    let options = options().effort(Effort::Light).filter("concurrent_put_if_match");
    let options = options.watch_ages(Duration::from_secs(4));
    let (faulty, sound) = tokio::join!(
        report(Bug::RacesOnIdleKey, 1, options.clone()),
        report(Bug::RacesOnIdleKey, u64::MAX, options)
    );
    for purpose in [Use::Locks, Use::Counters] {
        assert_eq!(faulty.verdict(purpose).is_safe(), Some(false), "{faulty}");
        let is_idle_time = |it: &Amount| it.measure == Measure::IdleSeconds && it.count >= 1;
        assert!(sound.passed() && sound.tested(purpose).iter().any(is_idle_time), "{sound}");
    }
}

#[tokio::test]
async fn wrong_last_modified_is_unsafe_for_locks() {
    for (bug, one_in) in
        [(Bug::KeepsLastModified, 1), (Bug::BackdatesValue, RARE), (Bug::PostdatesResponse, 1000)]
    {
        let report = report(bug, one_in, options().effort(Effort::Full).filter("C15")).await;
        let why = report.verdict(Use::Locks).why().unwrap();
        assert!(
            matches!(report.verdict(Use::Locks), Verdict::Unsafe(_)) && why.contains("its age is"),
            "{report}"
        );
    }
}

#[tokio::test]
async fn last_modified_that_freezes_late_is_unsafe_for_locks() {
    // The watch ends at the first wrong age.
    let options = options().effort(Effort::Light).filter("C15").watch_ages(Duration::from_secs(60));
    let report = report(Bug::FreezesLastModifiedLate, 1, options).await;
    assert!(matches!(report.verdict(Use::Locks), Verdict::Unsafe(_)), "{report}");
    assert!(report.amount(Measure::RenewalSeconds).count >= 3, "{report}");
}

#[tokio::test]
async fn server_whose_bug_never_strikes_is_safe_for_locks() {
    let report =
        report(Bug::IgnoresIfMatch, u64::MAX, options().effort(Effort::Light).only_for(Use::Locks)).await;
    assert!(matches!(report.verdict(Use::Locks), Verdict::Safe), "{report}");
    let is_enough = |it: &Amount| it.measure == Measure::CheckedAges && it.count >= 1000;
    assert!(report.tested(Use::Locks).iter().any(is_enough), "{report}");
}
