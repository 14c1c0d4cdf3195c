//! The verdicts for stores with known defects.

use std::time::Duration;

use leasehold_conformance::{
    Effort, Measure, Options, Report, Subject, Use, Verdict, Violation, broken::Defect, run,
};
use leasehold_coordination::{Leases, Node};
use leasehold_core::Store;
use leasehold_memory::Memory;

use crate::altered::Altered;

fn options() -> Options {
    Options::default().effort(Effort::Light).timeout(Duration::from_secs(300))
}

/// Returns the verdict for `purpose`. A case may need several attempts to find a race condition.
async fn verdict(
    defect: Defect,
    purpose: Use,
    options: Options,
    expects_safe: bool,
) -> (Option<bool>, Report) {
    let (options, mut attempts) = (options.only_for(purpose), if expects_safe { 1 } else { 50 });
    loop {
        let report = run(&defect.subject(), &options).await;
        let is_safe = report.verdict(purpose).is_safe();
        attempts -= 1;
        if is_safe == Some(false) || attempts == 0 {
            return (is_safe, report);
        }
    }
}

/// Returns the use that `defect` must make unsafe, or `None` if it leaves no evidence or is
/// harmless.
fn unsafe_use(defect: Defect) -> Option<Use> {
    use Defect::*;
    Some(match defect {
        IgnoresIfAbsent
        | IgnoresIfMatch
        | ChecksThenWrites
        | IgnoresUnclaimedPreconditions
        | ContentVersions
        | TornWrites
        | TruncatesFirst
        | CachesReads
        | AcknowledgesEarly
        | ExaggeratesAges
        | ReportsProcessesEnded => Use::Locks,
        LosesIncrements | WrapsIncrements | IncrementsWithoutAttributes => Use::Counters,
        UnorderedLists | InclusiveStartAfter | WholeSegmentPrefixes => Use::Lists,
        IgnoresIfMatchOnDelete => Use::Combined,
        LeaksLocks | MarksConflictsIndeterminate | NeverNotifies | NotifiesOwnHandleOnly => return None,
        _ => Use::Values,
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn each_defect_makes_its_use_unsafe() {
    for (defect, names) in Defect::ALL {
        let Some(purpose) = unsafe_use(*defect) else { continue };
        // One broken case decides the verdict, so the others need not run.
        let filter = if purpose == Use::Locks { "" } else { names[0] };
        let (is_safe, report) = verdict(*defect, purpose, options().filter(filter), false).await;
        assert_eq!(is_safe, Some(false), "{purpose}:\n{report}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn other_defects_are_safe_for_locks_and_accepted_by_them() {
    for (defect, _) in Defect::ALL.iter().filter(|(defect, _)| unsafe_use(*defect) != Some(Use::Locks)) {
        let (is_safe, report) = verdict(*defect, Use::Locks, options(), true).await;
        let store = defect.add_to(Store::new(Memory::new()));
        let is_accepted = Leases::connect(store, Node::new("node").unwrap()).await.is_ok();
        let expected = match defect {
            Defect::MarksConflictsIndeterminate => (None, false),
            _ => (Some(true), true),
        };
        assert_eq!((is_safe, is_accepted), expected, "{report}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn ignored_condition_is_explained_with_the_race() {
    let (_, report) = verdict(Defect::IgnoresIfAbsent, Use::Locks, options().clients(20), false).await;
    let Verdict::Unsafe(case) = report.verdict(Use::Locks) else { panic!("{report}") };
    assert_eq!(case.outcome.why(), Some("of 20 writers with the same condition, 20 succeeded"));
    // Two winners prove it. The evidence has more only if they were concurrent.
    assert!((2..=20).contains(&case.calls.len()), "{:?}", case.calls);
    assert!(
        case.calls
            .iter()
            .all(|call| call.request.ends_with("if absent") && call.response.starts_with("written"))
    );

    let history = &report.cases.last().unwrap().history;
    assert!((2..=10).contains(&history.len()), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn broken_list_in_a_case_about_keys_does_not_concern_values() {
    let report = run(&Defect::UnorderedLists.subject(), &options().filter("keys_that_sort")).await;
    assert_eq!(
        [Use::Values, Use::Lists].map(|purpose| report.verdict(purpose).is_safe()),
        [None, Some(false)]
    );
    let report = run(&Defect::FoldsCase.subject(), &options().filter("similar_keys")).await;
    assert_eq!(
        [Use::Values, Use::Lists].map(|purpose| report.verdict(purpose).is_safe()),
        [Some(false), None]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn case_that_is_left_out_prevents_a_safe_verdict() {
    let (name, options) = ("put_if_match_old_version_conflicts", options().only_for(Use::Locks));
    let report = run(&Subject::memory(), &options).await;
    assert!(matches!(report.verdict(Use::Locks), Verdict::Safe), "{report}");
    assert!(matches!(report.verdict(Use::Lists), Verdict::Incomplete(_)), "{report}");
    let report = run(&Subject::memory(), &options.skip(name, "known failure")).await;
    assert!(
        matches!(report.verdict(Use::Locks), Verdict::Incomplete(missing) if missing == name),
        "{report}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn violation_in_any_case_concerns_the_uses_of_its_operation() {
    for (defect, name, violation, values) in [
        (Defect::IgnoresIfMatch, "put_if_match_unknown_version", Violation::SecondWinner, None),
        (Defect::IgnoresIfAbsent, "conflict_error_names_the_key", Violation::SecondWinner, None),
        (Defect::LosesIncrements, "concurrent_increments_are_all_applied", Violation::LostUpdate, None),
        (Defect::AcknowledgesEarly, "list_returns_keys_in_byte_order", Violation::MissedWrite, Some(false)),
    ] {
        let report = run(&defect.subject(), &options().effort(Effort::Full).filter(name)).await;
        assert_eq!(report.cases[0].violation, Some(violation), "{report}");
        let verdicts =
            [Use::Locks, Use::Counters, Use::Values].map(|purpose| report.verdict(purpose).is_safe());
        assert_eq!(verdicts, [Some(false), Some(false), values], "{report}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn ignored_condition_of_deletes_does_not_concern_locks() {
    let report = run(&Defect::IgnoresIfMatchOnDelete.subject(), &options().filter("delete")).await;
    let verdicts = [Use::Locks, Use::Combined].map(|purpose| report.verdict(purpose).is_safe());
    assert_eq!(verdicts, [None, Some(false)], "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn late_lists_concern_only_the_uses_with_lists() {
    let late = Altered { has_empty_lists: true, ..Altered::NOTHING };
    let subject = Subject::memory().layered("late lists", move |store| Ok(late.add_to(store)));
    let report = run(&subject, &options().jobs(4).until_decided()).await;
    let verdicts = Use::ALL.iter().map(|purpose| report.verdict(*purpose).name());
    assert_eq!(Vec::from_iter(verdicts), ["safe", "safe", "safe", "unsafe", "unsafe"], "{report}");

    let case = report.cases.iter().find(|case| case.name == "keys_that_sort_around_a_slash_coexist").unwrap();
    let requests = Vec::from_iter(case.calls.iter().map(|call| call.request.as_str()));
    assert!(requests.contains(&r#"put "a""#), "{requests:?}");
    assert!(requests.ends_with(&[r#"list """#, r#"head "a""#]), "{requests:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn too_little_is_not_decided_unless_cases_are_repeated() {
    let report = run(&Subject::memory(), &options().jobs(4)).await;
    let why =
        "only 192 racing creates were tested, and a yes needs 1,000 racing creates; let the run last longer";
    let verdict = report.verdict(Use::Locks);
    assert_eq!((verdict.is_safe(), verdict.why().as_deref()), (None, Some(why)), "{report}");

    let report = run(&Subject::memory(), &options().only_for(Use::Locks)).await;
    assert!(matches!(report.verdict(Use::Locks), Verdict::Safe), "{report}");
    assert!(report.amount(Measure::RacingUpdates).count >= 1000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn history_names_the_time_and_key_of_its_calls() {
    let report = run(&Defect::IgnoresIfAbsent.subject(), &options().filter("history_of_a_lock")).await;
    let history = &report.cases[0].history;
    assert!(!history.is_empty() && history.iter().all(|call| call.time.is_some()), "{report}");
    assert!(history.iter().all(|call| call.key.is_some() && call.key == history[0].key), "{history:?}");
}
