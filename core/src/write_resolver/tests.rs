//! Tests of single decisions.

use super::*;

fn error() -> Error {
    Error::new(ErrorKind::Unavailable, "x")
}

fn conditional() -> WriteResolver {
    WriteResolver::new(&Precondition::Absent, 3)
}

fn plain() -> WriteResolver {
    WriteResolver::new(&Precondition::None, 3)
}

fn unknown(step: WriteStep) -> bool {
    match step {
        WriteStep::Done(Err(WriteError::Unknown { may_still_apply, .. })) => may_still_apply,
        step => panic!("not unknown: {step:?}"),
    }
}

#[test]
fn precondition_failed_other_value_conflicts() {
    for first in [None, Some(SendOutcome::NotApplied(error()))] {
        let mut write = conditional();
        if let Some(first) = first {
            write.sent(first);
        }
        assert!(matches!(write.sent(SendOutcome::PreconditionFailed), WriteStep::ReadBack { .. }));
        assert!(matches!(write.read_back(ReadBack::Other), WriteStep::Done(Err(WriteError::Conflict))));
    }
}

#[test]
fn repeatable_write_is_resent_until_the_last_attempt() {
    let mut write = plain().repeatable(true);
    for outcome in [SendOutcome::NoResponse(error()), SendOutcome::ServerError(error())] {
        write.sent(outcome);
        assert!(matches!(write.read_back(ReadBack::Other), WriteStep::Send { .. }));
    }
    write.sent(SendOutcome::ServerError(error()));
    assert!(unknown(write.read_back(ReadBack::Other)));

    // Another value may have replaced a conditional write, and must stay.
    let mut write = conditional().repeatable(true);
    write.sent(SendOutcome::ServerError(error()));
    assert!(!unknown(write.read_back(ReadBack::Other)));
}

#[test]
fn precondition_failed_own_value_succeeds() {
    let mut write = conditional();
    write.sent(SendOutcome::PreconditionFailed);
    assert!(matches!(write.read_back(ReadBack::Own(Version::new("v"))), WriteStep::Done(Ok(_))));
}

#[test]
fn precondition_failed_after_lost_response_reads_back() {
    for doubt in
        [SendOutcome::Throttled(error()), SendOutcome::ServerError(error()), SendOutcome::NoResponse(error())]
    {
        let mut write = conditional();
        if let WriteStep::ReadBack { .. } = write.sent(doubt) {
            write.read_back(ReadBack::Expected);
        }
        assert!(matches!(write.sent(SendOutcome::PreconditionFailed), WriteStep::ReadBack { .. }));
        assert!(matches!(write.read_back(ReadBack::Own(Version::new("v"))), WriteStep::Done(Ok(_))));
    }
}

#[test]
fn lost_response_resends_only_over_expected_state() {
    let mut write = conditional();
    assert!(matches!(write.sent(SendOutcome::NoResponse(error())), WriteStep::ReadBack { .. }));
    assert!(matches!(
        write.read_back(ReadBack::Expected),
        WriteStep::Send { delay: Some(RetryDelay::Backoff) }
    ));
    assert!(matches!(write.sent(SendOutcome::Applied(Version::new("v"))), WriteStep::Done(Ok(_))));

    let mut write = conditional();
    write.sent(SendOutcome::NoResponse(error()));
    assert!(unknown(write.read_back(ReadBack::Other)));
}

#[test]
fn server_error_cannot_apply_later() {
    let mut write = conditional();
    write.sent(SendOutcome::ServerError(error()));
    assert!(!unknown(write.read_back(ReadBack::Other)));
}

#[test]
fn lost_response_without_precondition_is_not_resent() {
    for lost in [SendOutcome::NoResponse(error()), SendOutcome::ServerError(error())] {
        let mut write = plain();
        assert!(matches!(write.sent(lost), WriteStep::ReadBack { .. }));
        unknown(write.read_back(ReadBack::Other));
    }
    let mut write = plain();
    assert!(matches!(
        write.sent(SendOutcome::Throttled(error())),
        WriteStep::ReadBack { delay: Some(RetryDelay::Throttled) }
    ));
    assert!(matches!(write.read_back(ReadBack::Other), WriteStep::Send { .. }));
}

#[test]
fn throttled_read_back_is_repeated_after_longer_delay() {
    let mut write = plain();
    write.sent(SendOutcome::NoResponse(error()));
    let throttled = ReadBack::Failed(Error::new(ErrorKind::Throttled, "x"));
    let step = write.read_back(throttled);
    assert!(matches!(step, WriteStep::ReadBack { delay: Some(RetryDelay::Throttled) }), "{step:?}");
    let step = write.read_back(ReadBack::Failed(error()));
    assert!(matches!(step, WriteStep::ReadBack { delay: Some(RetryDelay::Backoff) }), "{step:?}");
}

#[test]
fn rejection_after_throttling_is_unknown() {
    let mut write = conditional();
    write.sent(SendOutcome::Throttled(error()));
    unknown(write.sent(SendOutcome::Rejected(error())));
    assert!(matches!(
        conditional().sent(SendOutcome::Rejected(error())),
        WriteStep::Done(Err(WriteError::NotApplied(_)))
    ));
}

#[test]
fn slow_write_is_read_back_repeatedly() {
    for read in [|| ReadBack::Expected, || ReadBack::Other] {
        let mut write = plain().slow();
        assert!(matches!(write.sent(SendOutcome::NoResponse(error())), WriteStep::ReadBack { delay: None }));
        for _ in 0..2 {
            assert!(matches!(
                write.read_back(read()),
                WriteStep::ReadBack { delay: Some(RetryDelay::Backoff) }
            ));
        }
        assert!(!matches!(write.read_back(read()), WriteStep::ReadBack { .. }));
    }
    // A response settles the write, so one read is enough.
    let mut write = conditional().slow();
    write.sent(SendOutcome::PreconditionFailed);
    assert!(matches!(write.read_back(ReadBack::Other), WriteStep::Done(Err(WriteError::Conflict))));
}

#[test]
fn precondition_failed_unreadable_key_is_unknown() {
    let mut write = conditional();
    write.sent(SendOutcome::PreconditionFailed);
    assert!(matches!(write.read_back(ReadBack::Failed(error())), WriteStep::ReadBack { .. }));
    assert!(matches!(write.read_back(ReadBack::Failed(error())), WriteStep::ReadBack { .. }));
    // The response may belong to a second copy of the request.
    assert!(!unknown(write.read_back(ReadBack::Failed(error()))));
}

#[test]
fn throttled_every_time_expected_state_is_not_applied() {
    let throttled = |mut write: WriteResolver| {
        for _ in 0..2 {
            assert!(matches!(write.sent(SendOutcome::Throttled(error())), WriteStep::Send { .. }));
        }
        assert!(matches!(write.sent(SendOutcome::Throttled(error())), WriteStep::ReadBack { .. }));
        write
    };
    assert!(matches!(
        throttled(conditional()).read_back(ReadBack::Expected),
        WriteStep::Done(Err(WriteError::NotApplied(_)))
    ));
    assert!(!unknown(throttled(conditional()).read_back(ReadBack::Other)));
    let ours = throttled(conditional()).read_back(ReadBack::Own(Version::new("v")));
    assert!(matches!(ours, WriteStep::Done(Ok(_))));
    // A copy without a response may still be applied.
    let mut write = conditional();
    write.sent(SendOutcome::NoResponse(error()));
    assert!(unknown(throttled_after(write).read_back(ReadBack::Expected)));
}

fn throttled_after(mut write: WriteResolver) -> WriteResolver {
    write.read_back(ReadBack::Expected);
    write.sent(SendOutcome::Throttled(error()));
    write.sent(SendOutcome::Throttled(error()));
    write
}

#[test]
fn server_rejecting_valid_precondition_is_unexpected() {
    let mut write = conditional();
    for _ in 0..2 {
        write.sent(SendOutcome::PreconditionFailed);
        assert!(matches!(write.read_back(ReadBack::Expected), WriteStep::Send { .. }));
    }
    write.sent(SendOutcome::PreconditionFailed);
    let WriteStep::Done(Err(WriteError::NotApplied(error))) = write.read_back(ReadBack::Expected) else {
        panic!("not over")
    };
    assert_eq!(error.kind(), ErrorKind::Unexpected, "a conflict would make the caller retry without end");
}

#[test]
fn client_retries_other_value_is_unknown() {
    let mut write = conditional().client_retries(true);
    write.sent(SendOutcome::PreconditionFailed);
    assert!(unknown(write.read_back(ReadBack::Other)));
}

#[test]
fn attempts_and_reads_are_bounded() {
    let mut write = conditional();
    write.sent(SendOutcome::NotApplied(error()));
    write.sent(SendOutcome::NotApplied(error()));
    assert!(matches!(
        write.sent(SendOutcome::NotApplied(error())),
        WriteStep::Done(Err(WriteError::NotApplied(_)))
    ));

    let mut write = conditional();
    write.sent(SendOutcome::NoResponse(error()));
    assert!(matches!(write.read_back(ReadBack::Failed(error())), WriteStep::ReadBack { .. }));
    assert!(matches!(write.read_back(ReadBack::Failed(error())), WriteStep::ReadBack { .. }));
    assert!(unknown(write.read_back(ReadBack::Failed(error()))));

    let mut write = conditional();
    for _ in 0..2 {
        write.sent(SendOutcome::NoResponse(error()));
        assert!(matches!(write.read_back(ReadBack::Expected), WriteStep::Send { .. }));
    }
    write.sent(SendOutcome::NoResponse(error()));
    assert!(unknown(write.read_back(ReadBack::Expected)));
}

#[test]
fn write_that_may_still_be_applied_is_not_retryable() {
    for (sent, is_retryable) in
        [(SendOutcome::NoResponse(error()), false), (SendOutcome::ServerError(error()), true)]
    {
        let mut write = plain();
        write.sent(sent);
        let WriteStep::Done(Err(result)) = write.read_back(ReadBack::Other) else { panic!("it is unknown") };
        let error = result.into_error(&Precondition::None);
        assert!(error.is_indeterminate() && error.is_retryable() == is_retryable, "{error}");
    }
}
